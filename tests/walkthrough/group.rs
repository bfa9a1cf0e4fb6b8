//! Types the commands of docs/CONTROLLER.md on the cluster of the tutorial, while producers send. The commands in the
//! numbered steps count, too.

use crate::terminal::Terminal;
use crate::{CONTROLLER, IN_SYNC, Pages, SECOND_LINES, TUTORIAL, cluster, coverage, is_in_sync, machine_of};
use baton_tests::cluster::{BROKER_SET, free_port};
use baton_tests::commands::{Commands, wait_same};
use baton_tests::queries::{self, Replicas};
use baton_tests::{Load, TIMEOUT, wait_for, wait_until};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const LIST: &str = "mqadmin listControllers -a \"$CONTROLLERS\"";
/// What `force-new-cluster` and `restore` ask a person to type.
const SENTENCE: &str = "<<< 'the other controllers are gone'";
pub const START_BROKER: &str = "mqbroker -c broker.conf >> broker.log 2>&1 & echo $! > broker.pid";
pub const STOP_BROKER: &str = "kill $(cat broker.pid); wait $(cat broker.pid)";

/// The cluster of the tutorial. Machine `i` has the controller `n{i}`.
struct Scene {
    load: Load,
    pages: Pages,
    machines: Vec<Terminal>,
    /// The lines of the page that stop and start the controller of a machine.
    stop: String,
    start: String,
}

#[test]
fn the_page_on_controllers_can_be_typed_as_it_stands() {
    let folder = tempfile::Builder::new().prefix("baton-group-").tempdir().expect("temporary folder");
    let mut scene = Scene::start(folder.path());
    scene.change_a_setting();
    scene.restart_the_controllers();
    scene.restore_an_old_backup();
    scene.survives_the_death_of_master_and_leader();
    scene.begin_a_new_group_with_the_controller_that_is_left();
    scene.survives_the_death_of_master_and_leader();
    scene.begin_without_a_backup();
    scene.change_the_group(folder.path());
    scene.remove_a_broker();

    let Scene { load, pages, machines: _running, .. } = scene;
    load.stop().check(&pages.here("10.0.0.1:9876"));
    coverage::assert_typed(CONTROLLER, &pages.typed);
    let left: Vec<_> = steps(CONTROLLER).filter(|it| !pages.typed.iter().any(|typed| typed == it)).collect();
    assert!(left.is_empty(), "the page has more commands in its text than this test types: {left:?}");
}

#[test]
fn brokers_can_be_led_to_new_controllers_at_other_addresses() {
    let folder = tempfile::Builder::new().prefix("baton-addresses-").tempdir().expect("temporary folder");
    let mut scene = Scene::start(folder.path());
    scene.lead_the_brokers_to_other_addresses();
    scene.load.stop().check(&scene.pages.here("10.0.0.1:9876"));
}

/// Returns the commands that a text quotes with their options.
pub fn steps(text: &str) -> impl Iterator<Item = &str> {
    let quoted = text.lines().filter(|it| !it.starts_with("```")).flat_map(|it| it.split('`').skip(1).step_by(2));
    quoted.filter(|it| it.starts_with("mq") && it.contains(" -"))
}

/// Returns the machine of an address, counted from 0.
fn machine_at(address: &str) -> usize {
    let host = address.strip_prefix("127.0.0.").and_then(|it| it.split(':').next()?.parse::<usize>().ok());
    host.unwrap_or_else(|| panic!("{address} is no machine of this test")) - 1
}

impl Scene {
    fn start(folder: &Path) -> Scene {
        let mut pages = Pages::new();
        let mut machines = cluster(&mut pages, folder);
        machines[0].types("mqadmin updateTopic -c baton -t load -r 2 -w 2");
        let nameserver = pages.here("10.0.0.1:9876");
        wait_until("the topic has a route", TIMEOUT, || {
            queries::master_address(&nameserver, "load", BROKER_SET).is_some()
        });
        let load = Load::with_our_client(&nameserver, "load", 2);
        load.history.rest(Duration::from_millis(10));
        let restart = pages.block(CONTROLLER, "Restart the controllers", 0);
        let [stop, start] = [0, 1].map(|it| restart.lines().nth(it).expect("a line").to_owned());
        let mut scene = Scene { load, pages, machines, stop, start };
        scene.wait_whole();
        scene
    }

    fn change_a_setting(&mut self) {
        let said = self.machines[0].types(&self.pages.block(CONTROLLER, "Settings", 0));
        assert_eq!(said.lines().filter(|it| it.starts_with("enableElectUncleanMaster  ")).count(), 3, "{said}");
        assert_eq!(said.matches("until the controller is started again").count(), 3, "{said}");
    }

    fn restart_the_controllers(&mut self) {
        let restart = self.pages.block(CONTROLLER, "Restart the controllers", 0);
        let (before, failed) = (self.replicas(), self.load.failed.load(Relaxed));
        for at in 0..3 {
            self.machines[at].types(&restart);
            self.wait_whole();
        }
        assert_eq!(self.replicas().master_epoch, before.master_epoch, "the masters stay");
        assert_eq!(self.load.failed.load(Relaxed), failed, "no send fails");
    }

    fn restore_an_old_backup(&mut self) {
        let [backup] = self.steps_below("Backups");
        self.lead(1);
        self.machines[0].types(&self.stop);
        self.machines[0].types(&backup.replace("FILE", "before.json"));
        let is_marked = |it: &str| it.starts_with("n0\t") && it.ends_with("\tnot heard");
        self.machines[1].until(LIST, |said| said.lines().any(is_marked));
        self.machines[0].types(&self.start);
        self.wait_whole();
        // This change of master is lost with the disks.
        let master = self.kill_master();
        self.machines[master].types(START_BROKER);
        self.wait_whole();

        (0..3).for_each(|it| self.lose_disk(it));
        // Meanwhile the brokers need no controllers (S8).
        self.load.wait_progress(20);
        let [restore] = self.steps_below("All disks are lost, but there is a backup");
        self.machines[0].types(&format!("{restore} {SENTENCE}\nrm before.json"));
        self.start_one_and_add_two();
    }

    fn begin_a_new_group_with_the_controller_that_is_left(&mut self) {
        let [backup, force, list] = self.steps_below("Two of three disks are lost");
        // A leader is not behind the others. Otherwise the page promises less.
        self.lead(0);
        (1..3).for_each(|it| self.lose_disk(it));
        self.load.wait_progress(20);
        self.machines[0].types(&self.stop);
        self.machines[0].types(&backup);
        let said = self.machines[0].types(&format!("{force} {SENTENCE}"));
        assert!(said.contains(BROKER_SET), "it prints the SyncStateSets: {said}");
        self.start_one_and_add_two();
        let roles = |said: &str| ["\tleader\t", "\tvoter\t"].map(|it| said.matches(it).count());
        self.machines[0].until(&list, |said| roles(said) == [1, 2]);
    }

    fn begin_without_a_backup(&mut self) {
        let before = self.replicas();
        (0..3).for_each(|it| self.lose_disk(it));
        for machine in &mut self.machines {
            machine.types(&self.start);
        }
        self.wait_whole();
        assert!(self.replicas().master_epoch > before.master_epoch, "no epoch is used twice");
        let [status, cut] = self.steps_below("Finish a recovery");
        self.machines[0].until(&status.replace("CLUSTER", "baton"), |said| said.contains("#InSyncSlaveNum\t2"));
        self.machines[0].types(&cut.replace("CLUSTER", "baton"));
    }

    /// All controllers move to another port, and so does the nameserver of the third machine.
    fn lead_the_brokers_to_other_addresses(&mut self) {
        const TO_THE_CHILD: &str = "pkill -HUP -P $(cat broker.pid)";
        assert!(CONTROLLER.contains(TO_THE_CHILD));
        let before = self.replicas();
        let master = machine_at(&before.master_address);
        let (supervised, behind) = ((master + 1) % 3, (master + 2) % 3);
        self.machines[supervised].types(STOP_BROKER);
        self.machines[supervised].types(&START_BROKER.replace("mqbroker", "mqbroker --supervised"));
        self.kill(behind, "broker");
        wait_until("one slave has left the SyncStateSet", TIMEOUT, || self.replicas().in_sync.len() == 2);
        self.load.wait_progress(20);

        (0..3).for_each(|it| self.lose_disk(it));
        let (old, new) = (self.pages.here("9878"), free_port().to_string());
        let move_controllers = format!("sed -i 's/:{old}/:{new}/g'");
        let (nameserver, port) = (self.pages.here("10.0.0.3:9876"), free_port());
        self.pages.ports[1].1 = new;
        let controllers = [0, 1, 2].map(|it| self.address(it)).join(";");
        self.machines[2].types(&format!("sed -i 's/^listenPort=.*/listenPort={port}/' namesrv.conf"));
        for machine in &mut self.machines {
            machine.types(&format!("{move_controllers} namesrv.conf\nCONTROLLERS='{controllers}'\n{}", self.start));
        }

        // Steps 1 and 2.
        for machine in &mut self.machines {
            machine.types(&format!("sed -i 's/{nameserver}/127.0.0.3:{port}/' broker.conf"));
        }
        self.machines[master].types("kill -HUP $(cat broker.pid)");
        self.machines[supervised].types(TO_THE_CHILD);
        let shows_master = |line: &str| line.contains(&before.master_address) && line.contains(" 0 ");
        self.machines[0].until(&format!("mqadmin clusterList -n 127.0.0.3:{port}"), |said| {
            said.lines().any(shows_master) && said.matches("broker-a ").count() == 2
        });
        // Steps 3 and 4.
        for machine in &mut self.machines {
            machine.types(&format!("{move_controllers} broker.conf"));
        }
        self.machines[master].types(&format!("{STOP_BROKER}\n{START_BROKER}"));
        let after = self.replicas();
        assert_eq!(after.master_address, before.master_address);
        assert!(after.master_epoch > before.master_epoch, "no epoch is used twice");
        self.machines[behind].types(START_BROKER);
        self.machines[supervised].types(&format!("{STOP_BROKER}\n{START_BROKER}"));
        self.wait_whole();
    }

    fn survives_the_death_of_master_and_leader(&mut self) {
        let before = self.replicas();
        let (master, leader) = (machine_at(&before.master_address), machine_at(&self.leader()));
        self.kill(master, "broker");
        self.kill(leader, "namesrv");
        self.wait_master_after(&before);
        self.machines[leader].types(&self.start);
        self.machines[master].types(START_BROKER);
        self.wait_whole();
    }

    fn change_the_group(&mut self, folder: &Path) {
        // The page removes n2, which must not be the leader.
        self.lead(0);
        let recipe = self.pages.block(TUTORIAL, "A cluster of your own", 0);
        let files = recipe.split("cat > broker.conf").next().expect("the nameserver's file");
        let peers = self.pages.here(";n3-10.0.0.4:9878\ncontrollerJoin=true\ncontrollerDLegerSelfId");
        let mut fourth = Terminal::open(folder, "machine-4");
        fourth
            .types(&files.replace(SECOND_LINES[0], "HERE=127.0.0.4 ID=n3").replace("\ncontrollerDLegerSelfId", &peers));
        fourth.types(&self.start);
        self.machines.push(fourth);

        let staying = [0, 1, 3].map(|it| self.address(it));
        let commands = Commands::start(staying.to_vec());
        commands.wait_progress(20);
        let said = self.machines[0].types(&self.pages.block(CONTROLLER, "Change the group", 0));
        assert!(said.contains(&format!("n3\t{}\tvoter", staying[2])), "{said}");
        assert!(said.contains(&format!("n1\t{}\tleader", staying[1])), "{said}");
        assert!(!self.machines[0].types(LIST).contains("n2\t"));
        // "The removed process ends by itself", and says so.
        let log = self.machines[2].types("while kill -0 $(cat namesrv.pid); do sleep 0.1; done\ntail namesrv.log");
        assert!(log.contains("was removed") || log.contains("not a member any more"), "{log}");

        // The new controller votes, so one of the founders may die.
        self.kill(1, "namesrv");
        commands.wait_progress(20);
        self.machines[1].types(&self.start);
        wait_same(&staying.each_ref().map(String::as_str), &commands.stop());
    }

    fn remove_a_broker(&mut self) {
        let gone = machine_of(&self.machines[0].types(IN_SYNC), 3);
        self.kill(gone, "broker");
        self.machines[0].until(IN_SYNC, |said| !is_in_sync(said, 3) && is_in_sync(said, 1) && is_in_sync(said, 2));
        self.machines[0].types(&self.pages.block(CONTROLLER, "Remove brokers", 0));
        assert!(!self.machines[0].types(IN_SYNC).contains("brokerId=3,"));
        self.load.wait_progress(20);
    }

    /// Returns the commands in the text of a section, with the `controllerStorePath` of the tutorial.
    fn steps_below<const N: usize>(&mut self, heading: &str) -> [String; N] {
        let section = CONTROLLER.split("\n## ").find(|it| it.lines().next() == Some(heading)).expect("the heading");
        self.pages.typed.extend(steps(section).map(str::to_owned));
        let here = |it| self.pages.here(it).replace("STORE", "controller").replace("NEW", "controller");
        let found: Vec<String> = steps(section).map(here).collect();
        found.try_into().unwrap_or_else(|it| panic!("`{heading}` has other commands: {it:?}"))
    }

    /// "When it leads, add the other two." Their files stay as they are, without
    /// `controllerJoin`.
    fn start_one_and_add_two(&mut self) {
        self.machines[0].types(&self.start);
        let change = self.pages.block(CONTROLLER, "Change the group", 0);
        let add = change.lines().find(|it| it.contains("addController")).expect("the command");
        self.leader();
        for at in 1..3 {
            self.machines[at].types(&self.start);
        }
        for at in 1..3 {
            let add = add.replace("n3", &format!("n{at}")).replace(&self.address(3), &self.address(at));
            self.machines[at].types(&add);
        }
        // The new group ends the old epoch, and elects anew.
        self.wait_whole();
    }

    fn lose_disk(&mut self, at: usize) {
        self.kill(at, "namesrv");
        self.machines[at].types("rm -r controller");
    }

    fn kill(&mut self, at: usize, server: &str) {
        self.machines[at].types(&format!("kill -9 $(cat {server}.pid); wait $(cat {server}.pid) || true"));
    }

    /// Returns the machine of the killed master, once the set has another one.
    fn kill_master(&mut self) -> usize {
        let before = self.replicas();
        let master = machine_at(&before.master_address);
        self.kill(master, "broker");
        self.wait_master_after(&before);
        master
    }

    fn wait_master_after(&self, before: &Replicas) {
        wait_until("the set has another master", TIMEOUT, || {
            let now = self.replicas();
            now.master_epoch > before.master_epoch && now.master_address != before.master_address
        });
    }

    fn lead(&mut self, at: usize) {
        if self.leader() != self.address(at) {
            self.machines[at].types(&format!("mqadmin transferLeadership -a \"$CONTROLLERS\" --id n{at}"));
        }
    }

    /// Waits until three controllers vote, three replicas are in sync, and the producers get acknowledgements.
    fn wait_whole(&mut self) {
        for address in (0..3).map(|it| self.address(it)) {
            wait_for("the controller knows a leader", TIMEOUT, || queries::leader_according_to(&address));
        }
        let votes = |it: &&str| (it.contains("\tleader\t") || it.contains("\tvoter\t")) && !it.ends_with("not heard");
        self.machines[0].until(LIST, |said| said.lines().filter(votes).count() == 3);
        wait_until("three replicas are in sync", TIMEOUT, || self.replicas().in_sync.len() == 3);
        self.load.wait_progress(20);
    }

    fn address(&self, at: usize) -> String {
        self.pages.here(&format!("10.0.0.{}:9878", at + 1))
    }

    fn ask_leader(&self) -> Option<String> {
        (0..3).map(|it| self.address(it)).find(|it| queries::leader_according_to(it).as_ref() == Some(it))
    }

    fn leader(&self) -> String {
        wait_for("a controller leads", TIMEOUT, || self.ask_leader())
    }

    fn replicas(&self) -> Replicas {
        wait_for("the leader names a master", TIMEOUT, || queries::replicas(&self.ask_leader()?, BROKER_SET))
    }
}
