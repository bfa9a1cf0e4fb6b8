//! The kinds of fault: what each does to which process, and how it ends.

use super::Chaos;
use super::servers::Servers;
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Node, cut_power_together};
use baton_tests::interposed::Disk;
use baton_tests::readers::Readers;
use baton_tests::{TIMEOUT, holds_within, loudly, queries, wait_for};
use rand_xoshiro::rand_core::Rng;
use std::collections::BTreeSet;
use std::slice::from_ref;
use std::time::Duration;

/// One kind of fault.
pub struct Fault {
    pub name: &'static str,
    /// Strikes, and adds to [`Chaos::undo`] how the fault ends.
    pub strike: fn(&mut Chaos, &Roles),
    /// Whether it needs a command or a promise that only Baton's servers have.
    pub only_ours: bool,
}

/// The names of the processes, by their roles when a fault strikes.
pub struct Roles {
    master: String,
    slave: String,
    leader: String,
    follower: String,
    brokers: Vec<String>,
    controllers: Vec<String>,
}

/// All kinds of fault.
pub static FAULTS: &[Fault] = &[
    any("kill master", |chaos, at| chaos.kill(from_ref(&at.master))),
    any("kill slave", |chaos, at| chaos.kill(from_ref(&at.slave))),
    any("kill controller leader", |chaos, at| chaos.kill(from_ref(&at.leader))),
    any("kill controller", |chaos, at| chaos.kill(from_ref(&at.follower))),
    any("kill nameserver", |chaos, _| chaos.kill(&["namesrv-0".to_owned()])),
    any("kill master and controller leader", |chaos, at| chaos.kill(&[at.leader.clone(), at.master.clone()])),
    any("kill every broker", |chaos, at| chaos.kill(&at.brokers)),
    any("kill every controller", |chaos, at| chaos.kill(&at.controllers)),
    any("pause master", |chaos, at| chaos.pause(&at.master)),
    any("pause slave", |chaos, at| chaos.pause(&at.slave)),
    any("pause controller leader", |chaos, at| chaos.pause(&at.leader)),
    any("restart master", |chaos, at| chaos.stop(&at.master)),
    any("restart slave", |chaos, at| chaos.stop(&at.slave)),
    any("restart controller leader", |chaos, at| chaos.stop(&at.leader)),
    any("restart brokers in turn", |chaos, at| chaos.restart_in_turn(&at.brokers)),
    any("restart controllers in turn", |chaos, at| chaos.restart_in_turn(&at.controllers)),
    any("isolate master", |chaos, at| chaos.network.isolate(&[&at.master])),
    any("isolate slave", |chaos, at| chaos.network.isolate(&[&at.slave])),
    any("isolate controller leader", |chaos, at| chaos.network.isolate(&[&at.leader])),
    any("isolate master and controller leader", |chaos, at| chaos.network.isolate(&[&at.master, &at.leader])),
    any("isolate master and following controller", |chaos, at| chaos.network.isolate(&[&at.master, &at.follower])),
    any("cut master from controller leader", |chaos, at| chaos.network.part(&[&at.master], &[&at.leader])),
    any("cut master from slave", |chaos, at| chaos.network.part(&[&at.master], &[&at.slave])),
    any("silence slave towards master", |chaos, at| chaos.network.silence(&at.slave, &[&at.master])),
    any("silence master towards controllers", |chaos, at| {
        let controllers: Vec<_> = at.controllers.iter().map(String::as_str).collect();
        chaos.network.silence(&at.master, &controllers);
    }),
    any("silence all towards master", |chaos, at| {
        let network = &chaos.network;
        network.names().filter(|it| *it != at.master).for_each(|it| network.silence(it, &[&at.master]));
    }),
    any("impair master", |chaos, at| chaos.impair(&at.master)),
    any("impair slave", |chaos, at| chaos.impair(&at.slave)),
    any("impair controller leader", |chaos, at| chaos.impair(&at.leader)),
    any("move master away", |chaos, at| chaos.move_away(&at.master)),
    any("move slave away", |chaos, at| chaos.move_away(&at.slave)),
    any("wipe slave", |chaos, at| chaos.wipe(&at.slave)),
    of_ours("a new replica joins", |chaos, _| chaos.join()),
    of_ours("expire files", |chaos, _| chaos.expire_files()),
    of_ours("start slave without its log", |chaos, at| chaos.start_without_log(&at.slave)),
    of_ours("replace every controller", |chaos, at| chaos.replace(&at.controllers)),
    any("delete topics and make them anew", |chaos, at| chaos.make_topics_anew(&at.master)),
    any("step master clock", |chaos, at| chaos.step_clock(&at.master)),
    any("step slave clock", |chaos, at| chaos.step_clock(&at.slave)),
    any("step controller leader clock", |chaos, at| chaos.step_clock(&at.leader)),
    any("fill master disk", |chaos, at| chaos.spoil(&at.master, Disk::Full)),
    any("fill slave disk", |chaos, at| chaos.spoil(&at.slave, Disk::Full)),
    any("fill controller leader disk", |chaos, at| chaos.spoil(&at.leader, Disk::Full)),
    any("break master disk", |chaos, at| chaos.spoil(&at.master, Disk::Fails)),
    any("break slave disk", |chaos, at| chaos.spoil(&at.slave, Disk::Fails)),
    any("break controller leader disk", |chaos, at| chaos.spoil(&at.leader, Disk::Fails)),
    any("slow master disk", |chaos, at| chaos.slow_down(&at.master)),
    any("slow slave disk", |chaos, at| chaos.slow_down(&at.slave)),
    any("slow controller leader disk", |chaos, at| chaos.slow_down(&at.leader)),
    any("slow every broker disk", |chaos, at| at.brokers.iter().for_each(|it| chaos.slow_down(it))),
    of_ours("cut power of master", |chaos, at| chaos.cut_power(from_ref(&at.master))),
    of_ours("cut power of slave", |chaos, at| chaos.cut_power(from_ref(&at.slave))),
    of_ours("cut power of controller leader", |chaos, at| chaos.cut_power(from_ref(&at.leader))),
    of_ours("cut power of every broker", |chaos, at| chaos.cut_power(&at.brokers)),
    of_ours("cut power of every host", |chaos, at| {
        chaos.cut_power(&[&at.brokers[..], &at.controllers, &["namesrv-0".to_owned()]].concat());
    }),
    of_ours("switchover", |chaos, _| chaos.order(&format!("switchover -b {BROKER_SET}"))),
    any("elect master", |chaos, at| {
        let id = chaos.id_of(&at.slave).unwrap_or(1);
        chaos.order(&format!("electMaster -b {id} -bn {BROKER_SET} -c {CLUSTER_NAME}"));
    }),
    of_ours("transfer leadership", |chaos, at| {
        let id = at.follower.trim_start_matches("controller-");
        chaos.order(&format!("transferLeadership -i {id}"));
    }),
];

const fn any(name: &'static str, strike: fn(&mut Chaos, &Roles)) -> Fault {
    Fault { name, strike, only_ours: false }
}

const fn of_ours(name: &'static str, strike: fn(&mut Chaos, &Roles)) -> Fault {
    Fault { name, strike, only_ours: true }
}

/// What has to be done for a process when the fault ends. The network heals as a whole.
pub enum Undo {
    Start(String),
    Resume(String),
    SetClock(String),
    /// Repairs the disk while the process runs.
    Mend(String),
    /// Repairs the disk and restarts the process, because its disk has failed.
    MendAndRestart(String),
}

/// How many milliseconds a clock is moved: as time services do, as people do, and as a wrong time zone does.
const CLOCK_STEPS_MS: [i64; 6] = [1_000, 10_000, 60_000, 600_000, 3_600_000, 10_800_000];
/// How many milliseconds a sync of a slow disk takes.
const SYNC_TAKES_MS: [u64; 5] = [20, 200, 500, 1_000, 2_500];

impl Chaos {
    /// Returns the present roles. If there is no master or leader, another process takes its place.
    pub fn roles(&mut self) -> Roles {
        let names = |of: &[Node]| of.iter().map(|it| it.name.clone()).collect::<Vec<_>>();
        let (brokers, controllers) = (names(&self.cluster.brokers), names(&self.cluster.controllers));
        let (master, leader) = (self.cluster.master(), self.cluster.leader());
        let (master, slave) = two_of(brokers.len(), master, self.random.next_u64());
        let (leader, follower) = two_of(controllers.len(), leader, self.random.next_u64());
        Roles {
            master: brokers[master].clone(),
            slave: brokers[slave].clone(),
            leader: controllers[leader].clone(),
            follower: controllers[follower].clone(),
            brokers,
            controllers,
        }
    }

    /// Returns false if another fault has already struck the process. Then this one leaves it alone.
    fn takes(&mut self, name: &str) -> bool {
        self.struck.insert(name.to_owned())
    }

    fn kill(&mut self, names: &[String]) {
        for name in names {
            if self.takes(name) {
                self.node(name).kill();
                self.undo.push(Undo::Start(name.clone()));
            }
        }
    }

    fn cut_power(&mut self, names: &[String]) {
        let taken: Vec<_> = names.iter().filter(|name| self.takes(name)).cloned().collect();
        cut_power_together(self.cluster.nodes_mut().filter(|node| taken.contains(&node.name)).collect());
        self.undo.extend(taken.into_iter().map(Undo::Start));
    }

    fn pause(&mut self, name: &str) {
        if self.takes(name) {
            self.node(name).pause();
            self.undo.push(Undo::Resume(name.to_owned()));
        }
    }

    /// Sends SIGTERM. The process is started again when the fault ends.
    fn stop(&mut self, name: &str) {
        if self.takes(name) {
            self.terminate(name);
            self.undo.push(Undo::Start(name.to_owned()));
        }
    }

    fn terminate(&mut self, name: &str) {
        let status = self.node(name).stop();
        // A JVM reports the signal in its exit status.
        if !status.success() && self.servers == Servers::Ours {
            self.report(&format!("{name} after SIGTERM: {status}"));
        }
    }

    /// Restarts the processes in turn, as a person does: with SIGTERM, and the next one only when this one is back. If
    /// one does not return because something else has failed, the others are not restarted. Then the fault does not
    /// count.
    fn restart_in_turn(&mut self, names: &[String]) {
        let mut back = Vec::new();
        for name in names {
            if self.takes(name) {
                self.terminate(name);
                self.node(name).launch();
                self.struck.remove(name);
                if !holds_within(self.servers.back_within(), || self.is_back(name)) {
                    break;
                }
                back.push(name);
            }
        }
        if back.len() < names.len() {
            loudly(&format!("{}: not the whole turn, only {back:?} were restarted and are back", self.moment()));
            self.uncount();
        }
    }

    /// Whether the process has started and is back. A broker has to be a member that has its master's log, and a
    /// controller has to know a leader.
    fn is_back(&self, name: &str) -> bool {
        let is_it = |node: &&Node| node.name == name && node.has_booted();
        if let Some(broker) = self.cluster.brokers.iter().find(is_it) {
            let Some(set) = self.cluster.replicas() else { return false };
            let is_member = set.in_sync.iter().any(|id| set.addresses.get(id) == Some(&broker.address));
            // A broker that was away for a moment is still a member, but may have to copy newer bytes. The master is
            // asked first, because its log grows under load.
            let ends = [&set.master_address, &broker.address].map(|it| queries::epochs(it).map(|it| it.max_offset));
            return is_member && matches!(ends, [Some(of_master), Some(own)] if own >= of_master);
        }
        let controller = self.cluster.controllers.iter().find(is_it);
        controller.is_some_and(|it| queries::leader_according_to(&it.address).is_some())
    }

    /// Delays and loses packets. If the kernel can do neither, nothing happens. That is reported once at the start.
    fn impair(&mut self, name: &str) {
        self.network.impair(name);
    }

    /// Puts a host into a zone that is 30 ms away.
    fn move_away(&mut self, name: &str) {
        self.network.move_away(name).expect("a TAP device");
    }

    /// Kills the broker and removes its store, so it returns without its log and its id.
    fn wipe(&mut self, name: &str) {
        if !self.struck.contains(name) {
            self.kill(&[name.to_owned()]);
            self.node(name).wipe();
        }
    }

    /// Starts the replica that was held back. This happens once in a run. From then on faults strike it, too.
    fn join(&mut self) {
        match self.late.take() {
            Some(mut node) => {
                node.launch();
                self.cluster.brokers.push(node);
            }
            None => self.uncount(),
        }
    }

    /// Starts the broker once while the disk of its log is not mounted. It has to refuse. Before the next start the
    /// disk is back.
    fn start_without_log(&mut self, name: &str) {
        if !self.takes(name) {
            return;
        }
        let node = self.node(name);
        node.kill();
        let (log, away) = (node.commit_log(), node.store().join("commitlog-elsewhere"));
        std::fs::rename(&log, &away).expect("a killed broker's log");
        node.launch();
        let refused = wait_for("the broker runs, or refuses to", TIMEOUT, || {
            let refused = node.has_ended_by_itself();
            (refused || node.has_booted()).then_some(refused)
        });
        node.kill();
        if log.exists() {
            std::fs::remove_dir_all(&log).expect("an empty log");
        }
        std::fs::rename(&away, &log).expect("the broker's log");
        node.sync_store();
        if !refused {
            self.report(&format!("{name} ran without its log"));
        }
        self.undo.push(Undo::Start(name.to_owned()));
    }

    /// Replaces the controllers by new ones with empty disks, while the brokers run.
    fn replace(&mut self, controllers: &[String]) {
        if controllers.iter().any(|name| self.struck.contains(name)) {
            return self.uncount();
        }
        // New controllers cannot tell whether a replica with a longer log is missing.
        self.readers.iter().for_each(Readers::allow_repeats);
        self.kill(controllers);
        for name in controllers {
            self.node(name).wipe();
        }
    }

    /// Moves the clock forwards or back until the fault ends. It has no effect on other faults, so they may strike the
    /// same process.
    fn step_clock(&mut self, name: &str) {
        let by = CLOCK_STEPS_MS[self.below(CLOCK_STEPS_MS.len())];
        let by = if self.below(2) == 0 { by } else { -by };
        self.node(name).interposed().set_clock(by);
        self.undo.push(Undo::SetClock(name.to_owned()));
    }

    /// A broker with a full disk need not be restarted. A controller has to, because it cannot put off a write.
    fn spoil(&mut self, name: &str, disk: Disk) {
        if self.takes(name) {
            self.announce(name);
            self.node(name).interposed().set_disk(disk);
            let goes_on = disk == Disk::Full && name.starts_with("broker-");
            self.undo.push(if goes_on { Undo::Mend(name.to_owned()) } else { Undo::MendAndRestart(name.to_owned()) });
        }
    }

    fn slow_down(&mut self, name: &str) {
        let takes = Duration::from_millis(SYNC_TAKES_MS[self.below(SYNC_TAKES_MS.len())]);
        if self.takes(name) {
            self.node(name).interposed().set_disk(Disk::Slow(takes));
            self.undo.push(Undo::Mend(name.to_owned()));
        }
    }

    /// Runs an operator's command. It may be refused if something else has failed.
    fn order(&mut self, arguments: &str) {
        let status = self.cluster.mqadmin(&arguments.split(' ').collect::<Vec<_>>()).status;
        if !matches!(status.code(), Some(0 | 1)) {
            self.report(&format!("mqadmin {arguments}: {status}"));
        }
    }

    fn id_of(&self, broker: &str) -> Option<i64> {
        let address = &self.cluster.brokers.iter().find(|it| it.name == broker)?.address;
        let replicas = self.cluster.replicas()?;
        replicas.in_sync.iter().copied().find(|id| replicas.addresses.get(id) == Some(address))
    }
}

/// Returns the process that leads, if there is one, and another one. The number of random numbers must not depend on
/// what the cluster does. Otherwise the same seed would not give the same faults.
fn two_of(count: usize, leads: Option<usize>, drawn: u64) -> (usize, usize) {
    let one = leads.unwrap_or((drawn >> 32) as usize % count);
    (one, (one + 1 + (drawn % (count as u64 - 1)) as usize) % count)
}

#[test]
fn every_fault_has_a_name_of_its_own() {
    let names: BTreeSet<_> = FAULTS.iter().map(|it| it.name).collect();
    assert_eq!(names.len(), FAULTS.len());
}

#[test]
fn whoever_leads_the_other_is_another() {
    for leads in [None, Some(0), Some(2)] {
        let drawn: BTreeSet<_> = (0..12).map(|it| two_of(3, leads, it << 32 | it)).collect();
        assert!(drawn.iter().all(|(one, other)| one != other && leads.is_none_or(|it| it == *one)), "{drawn:?}");
        assert_eq!(drawn.len(), if leads.is_some() { 2 } else { 6 }, "each of them is drawn: {drawn:?}");
    }
}
