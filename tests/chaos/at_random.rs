//! Random faults under load, one after the other or two at once: `make chaos MINUTES=10 SEED=7`. `make test` runs a few
//! of them, which are always the same.
//!
//! After each fault the cluster has to become whole by itself. At the end every acknowledged message must be there, in
//! order, and have reached its groups, and all logs must have the same bytes. An ERROR in a log fails the run, because
//! a person would have to look at it. The run collects everything that goes wrong, and always ends with its table.

mod applications;
mod checks;
mod errors;
mod faults;
mod groups;
mod old_files;
mod sdk;
mod servers;
mod topics;

use crate::at_random::applications::Applications;
use crate::at_random::errors::Announced;
use crate::at_random::faults::{Fault, Undo};
use crate::at_random::groups::Groups;
use crate::at_random::old_files::fill_old_files;
use crate::at_random::sdk::SdkProducer;
use crate::at_random::servers::Servers;
use crate::at_random::topics::Messages;
use baton_tests::cluster::{Cluster, Node};
use baton_tests::interposed::Disk;
use baton_tests::java::Java;
use baton_tests::netns::Network;
use baton_tests::proxy::Mqproxy;
use baton_tests::readers::Readers;
use baton_tests::{Load, loudly};
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The seed and the number of rounds in `make test`.
const SEED: u64 = 28001;
const ROUNDS: usize = 8;
/// How long each producer pauses after an acknowledgement. There is always a message under way, but an hour's messages
/// fit on the disk, and a wiped replica can copy them all.
const REST: Duration = Duration::from_millis(15);
const LONGEST_FAULT_MS: u64 = 4_000;

/// A cluster under random faults.
struct Chaos {
    servers: Servers,
    /// A replica that joins later.
    late: Option<Node>,
    /// Behind `late`, whose disk has to be unmounted before the cluster's folder is removed.
    cluster: Cluster,
    /// Below this offset the log has no message that the run checks, so those files may expire.
    old_files: i64,
    /// The topics that were deleted and made anew, with the messages that they must have.
    made_anew: BTreeMap<String, Messages>,
    network: Arc<Network>,
    random: Xoshiro256PlusPlus,
    /// Names of the processes that a current fault has stopped, or whose disk it has changed. A second fault leaves
    /// them alone. Faults of the network and of clocks may still strike them.
    struck: BTreeSet<String>,
    /// How to end the current faults.
    undo: Vec<Undo>,
    loads: Vec<Load>,
    readers: Vec<Readers>,
    groups: Option<Groups>,
    applications: Option<Applications>,
    sdk: Option<SdkProducer>,
    /// No fault strikes it, as if it were on its clients' host.
    proxy: Option<Mqproxy>,
    /// The current round. Errors are reported with its number and its faults.
    round: Option<Round>,
    /// What the faults have led to, by their names.
    told: BTreeMap<&'static str, Told>,
    /// By process: the parts of its log that may have errors, because a fault leads to them.
    announced: BTreeMap<String, Vec<Announced>>,
    /// How often the servers did not become whole by themselves.
    helped: usize,
    /// Everything that has gone wrong.
    wrong: Vec<String>,
}

/// The number of a round, and the faults that have struck in it.
struct Round {
    number: usize,
    faults: Vec<&'static str>,
}

/// What one kind of fault has led to.
#[derive(Default)]
struct Told {
    times: usize,
    longest_gap: Duration,
    longest_repair: Duration,
}

/// Which clients send and consume.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    Ours,
    OursAndJavas,
}

#[test]
fn faults_at_random_lose_nothing_acknowledged() {
    let number = |key: &str| std::env::var(key).ok().and_then(|it| it.parse::<u64>().ok());
    let minutes = number("BATON_CHAOS_MINUTES");
    let seed = number("BATON_CHAOS_SEED").unwrap_or_else(|| minutes.map_or(SEED, |_| rand::random_range(1..1_000_000)));
    // JVMs take longer to start than the short run lasts. tests/interop runs them through single faults.
    let clients = if minutes.is_some() { Clients::OursAndJavas } else { Clients::Ours };
    let servers = match std::env::var("BATON_CHAOS_CONTROL").as_deref() {
        Ok("java") => Servers::Java,
        Ok("") | Err(_) => Servers::Ours,
        Ok(other) => panic!("CONTROL={other}: want java, or nothing"),
    };
    let Some(mut chaos) = Chaos::start(servers, clients, seed) else { return };
    let begin = Instant::now();
    let goes_on = |round: usize| match minutes {
        Some(minutes) => begin.elapsed() < Duration::from_secs(minutes * 60),
        None => round < ROUNDS,
    };
    loudly(&format!("chaos: seed {seed}; the same faults again: make chaos SEED={seed}"));
    let mut round = 0;
    while goes_on(round) && chaos.attempt(|it| it.round(round)).is_some() {
        round += 1;
    }
    chaos.verify(seed, begin.elapsed());
}

impl Chaos {
    fn start(servers: Servers, clients: Clients, seed: u64) -> Option<Chaos> {
        let (cluster, late) = servers.start()?;
        let network = cluster.network()?;
        for topic in ["plain", "ours", "proxied"] {
            cluster.create_topic_everywhere(topic, 2);
        }
        if !network.impair("namesrv-0") {
            loudly("chaos: this kernel has neither netem nor tbf, so no packets come late");
        }
        network.heal();
        let old_files = if servers == Servers::Ours { fill_old_files(&cluster) } else { 0 };
        let nameserver = cluster.nameserver();
        let mut loads = vec![Load::start(nameserver, "plain", 2), Load::with_our_client(nameserver, "ours", 2)];
        let mut readers = vec![
            Readers::plain(nameserver, &loads[0].history),
            Readers::with_our_client(nameserver, &loads[1].history),
        ];
        let proxy = (servers == Servers::Ours).then(|| Mqproxy::start(&cluster, &[]));
        if let Some(proxy) = &proxy {
            let load = Load::start(&proxy.remoting, "proxied", 2);
            readers.push(Readers::plain(&proxy.remoting, &load.history));
            loads.push(load);
        }
        let groups = proxy.as_ref().map(|proxy| Groups::start(&cluster, proxy));
        loads.iter().for_each(|load| load.history.rest(REST));
        let java = (clients == Clients::OursAndJavas).then(Java::find).flatten();
        let applications = java.map(|java| Applications::start(java, &cluster));
        // RocketMQ's brokers serve no gRPC.
        let has_sdk = clients == Clients::OursAndJavas && servers == Servers::Ours;
        let sdk = has_sdk.then(|| SdkProducer::start(&cluster)).flatten();
        let random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let (struck, undo, round, told, announced, helped, wrong) = Default::default();
        Some(Chaos {
            servers,
            cluster,
            late,
            old_files,
            made_anew: BTreeMap::new(),
            network,
            random,
            struck,
            undo,
            loads,
            readers,
            groups,
            applications,
            sdk,
            proxy,
            round,
            told,
            announced,
            helped,
            wrong,
        })
    }

    /// Strikes with one fault, or with a second one while the first lasts. Then the cluster has to become whole.
    fn round(&mut self, number: usize) {
        self.round = Some(Round { number, faults: Vec::new() });
        self.becomes_whole();
        self.loads.iter().for_each(|it| _ = it.history.take_longest_gap());
        let faults: Vec<_> = (0..1 + usize::from(self.below(3) == 0)).map(|_| self.any_fault()).collect();
        for fault in faults {
            self.strike(fault);
            // This is the length of the fault. Nothing is awaited here.
            let lasts = self.random.next_u64() % LONGEST_FAULT_MS;
            std::thread::sleep(Duration::from_millis(lasts));
        }
        let healed = Instant::now();
        self.end_faults();
        self.becomes_whole();
        let repair = healed.elapsed();
        self.end_announcements();
        self.verify_topics();
        let gap = self.loads.iter().map(|it| it.history.take_longest_gap()).max().unwrap_or_default();
        loudly(&format!("{:<80} no acknowledgement for {gap:>8.1?}, whole after {repair:>8.1?}", self.moment()));
        for name in self.round.take().map_or(Vec::new(), |it| it.faults) {
            let told = self.told.entry(name).or_default();
            told.longest_gap = told.longest_gap.max(gap);
            told.longest_repair = told.longest_repair.max(repair);
        }
    }

    /// The fault is printed and counted before it strikes, so that its consequences can be traced to it.
    fn strike(&mut self, fault: &'static Fault) {
        self.round.iter_mut().for_each(|it| it.faults.push(fault.name));
        self.told.entry(fault.name).or_default().times += 1;
        loudly(&self.moment());
        let roles = self.roles();
        (fault.strike)(self, &roles);
    }

    /// The last fault did not do what its name says, so it does not count.
    fn uncount(&mut self) {
        let last = self.round.as_ref().and_then(|it| it.faults.last().copied());
        if let Some(told) = last.and_then(|it| self.told.get_mut(it)) {
            told.times -= 1;
        }
    }

    /// Describes the current round and its faults.
    fn moment(&self) -> String {
        let Some(Round { number, faults }) = &self.round else { return "the end".to_owned() };
        let faults = if faults.is_empty() { "before any fault" } else { &faults.join(" + ") };
        format!("round {number}, {faults}")
    }

    /// Runs a step. If it panics, the panic is reported with the other errors.
    fn attempt<T>(&mut self, step: impl FnOnce(&mut Chaos) -> T) -> Option<T> {
        let outcome = catch_unwind(AssertUnwindSafe(|| step(self)));
        outcome.map_err(|panic| self.report(&said(&*panic))).ok()
    }

    fn report(&mut self, what: &str) {
        self.wrong.push(format!("{}: {what}", self.moment()));
    }

    /// Ends all faults. One that cannot be ended is reported, and the others are still ended.
    fn end_faults(&mut self) {
        while let Some(undo) = self.undo.pop() {
            self.attempt(|it| it.end_one(undo));
        }
        self.network.heal();
        self.struck.clear();
    }

    fn end_one(&mut self, undo: Undo) {
        match undo {
            Undo::Start(name) => self.node(&name).launch(),
            Undo::Resume(name) => self.node(&name).resume(),
            Undo::SetClock(name) => self.node(&name).interposed().set_clock(0),
            Undo::Mend(name) => self.node(&name).interposed().set_disk(Disk::Works),
            Undo::MendAndRestart(name) => {
                let node = self.node(&name);
                // The process ends first. Otherwise it could still write what it failed to write before.
                node.kill();
                node.interposed().set_disk(Disk::Works);
                node.launch();
            }
        }
    }

    /// Until the round is over, this process may log errors about its disk.
    fn announce(&mut self, name: &str) {
        let from = self.node(name).log_length();
        self.announced.entry(name.to_owned()).or_default().push(Announced { from, to: u64::MAX });
    }

    /// Errors from here on are not expected any more.
    fn end_announcements(&mut self) {
        let mut announced = std::mem::take(&mut self.announced);
        for (name, of_node) in &mut announced {
            let end = self.node(name).log_length();
            of_node.iter_mut().for_each(|it| it.to = it.to.min(end));
        }
        self.announced = announced;
    }

    fn any_fault(&mut self) -> &'static Fault {
        let faults = self.servers.faults();
        faults[self.below(faults.len())]
    }

    fn below(&mut self, end: usize) -> usize {
        (self.random.next_u64() % end as u64) as usize
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.cluster.nodes_mut().find(|it| it.name == name).expect("a node of the cluster")
    }
}

/// Returns the text of a panic.
fn said(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|it| (*it).to_owned())).unwrap_or_else(|| "a panic".to_owned())
}
