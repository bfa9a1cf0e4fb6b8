//! Follows those procedures of the manual whose steps are sentences, on the cluster of the tutorial.

use crate::group::{START_BROKER, STOP_BROKER, steps};
use crate::terminal::Terminal;
use crate::{IN_SYNC, OPERATING, Pages, RECOVERY, cluster, is_in_sync, machine_of};
use baton_tests::cluster::{free_broker_port, free_port};
use baton_tests::recovery;

const DISKS: &str = include_str!("../../docs/DISKS.md");
const PROCEDURES: [(&str, &str); 8] = [
    (OPERATING, "Add a replica"),
    (OPERATING, "Retire a replica"),
    (OPERATING, "Change a running broker"),
    (OPERATING, "Add or remove a nameserver"),
    (RECOVERY, "Restore a broker from a backup"),
    (RECOVERY, "Send cut messages again"),
    (DISKS, "Keep messages for longer"),
    (DISKS, "The disk is full now"),
];

struct Scene {
    pages: Pages,
    machines: Vec<Terminal>,
}

#[test]
fn the_procedures_can_be_followed_as_they_stand() {
    let folder = tempfile::Builder::new().prefix("baton-procedures-").tempdir().expect("temporary folder");
    let mut pages = Pages::new();
    let mut scene = Scene { machines: cluster(&mut pages, folder.path()), pages };
    scene.machines[0].until(IN_SYNC, |said| (1..=3).all(|id| is_in_sync(said, id)));
    scene.change_keys();
    scene.allow_a_removed_replica();
    scene.write_a_lost_identity();
    scene.accept_a_lost_log();
    scene.read_an_old_store();
    scene.restore_a_backup();
    scene.remove_a_nameserver();
    let is_typed = |it: &str| scene.pages.typed.iter().any(|typed| typed == it);
    let left: Vec<_> = procedures().flat_map(steps).filter(|it| !is_typed(it)).collect();
    assert!(left.is_empty(), "the page has more commands in its text than this test types: {left:?}");
}

/// Returns the text of each procedure.
fn procedures() -> impl Iterator<Item = &'static str> {
    PROCEDURES.into_iter().map(|(page, heading)| {
        let (_, below) = page.split_once(&format!("# {heading}\n")).expect(heading);
        below.split_once("\n#").map_or(below, |it| it.0)
    })
}

impl Scene {
    /// Returns the first text in backticks that has these words.
    fn quoted(&mut self, words: &str) -> String {
        let mut all = procedures().flat_map(str::lines).flat_map(|it| it.split('`').skip(1).step_by(2));
        let found = all.find(|it| it.contains(words)).unwrap_or_else(|| panic!("the page does not quote `{words}`"));
        self.pages.typed.push(found.to_owned());
        found.replace("CLUSTER", "baton")
    }

    /// Stops a replica, types `lines` on its machine, and starts it. Returns its machine when it is in sync again.
    fn while_stopped(&mut self, id: i64, lines: &str) -> usize {
        assert!(START_BROKER.starts_with(&self.quoted("mqbroker -c")));
        let at = machine_of(&self.machines[0].types(IN_SYNC), id);
        let machine = &mut self.machines[at];
        machine.types(STOP_BROKER);
        machine.until(IN_SYNC, |said| !is_in_sync(said, id));
        machine.types(&format!("{lines}\n{START_BROKER}"));
        machine.until(IN_SYNC, |said| (1..=3).all(|id| is_in_sync(said, id)));
        at
    }

    fn change_keys(&mut self) {
        let full_disk = self.quoted("diskSpaceWarningLevelRatio=");
        let change = self.quoted("-k KEY").replace("KEY -v VALUE", &full_disk.replace('=', " -v "));
        for command in [change, self.quoted("-k fileReservedTime")] {
            self.machines[0].types(&command);
        }
        for machine in &mut self.machines {
            let file = machine.types("cat broker.conf");
            assert!(file.contains(&full_disk) && file.contains("fileReservedTime=168"), "{file}");
        }
    }

    fn allow_a_removed_replica(&mut self) {
        let add = self.quoted("addBroker -a");
        self.while_stopped(1, &format!("{}\n{add}", add.replace("addBroker", "removeBroker")));
    }

    fn write_a_lost_identity(&mut self) {
        let write = recovery::block("The identity is damaged or missing", 0);
        let names = "STORE=broker CLUSTER=baton BROKER_NAME=broker-a ID=2";
        self.while_stopped(2, &format!("rm broker/brokerIdentity\n{names}\n{write}"));
    }

    fn accept_a_lost_log(&mut self) {
        let (confirm, status) = (recovery::block("The commit log is lost", 0), self.quoted("haStatus"));
        let at = self.while_stopped(3, &format!("rm -r broker/commitlog\nSTORE=broker\n{confirm}"));
        self.machines[0].until(&status, |said| said.contains(&format!("127.0.0.{}:", at + 1)));
    }

    /// The replica goes on with its store, as if it had copied it anew.
    fn read_an_old_store(&mut self) {
        let at = self.while_stopped(1, "cp -a --sparse=always broker old");
        let (machine, nameserver) = (&mut self.machines[at], free_port().to_string());
        let start = recovery::block("Read a store that was moved away", 0).replace("19876", &nameserver);
        // Servers under test listen on loopback only.
        let start = start.replace("listenPort", "bindAddress=127.0.0.1 listenPort");
        machine.types(&format!("STORE=old BROKER_NAME=broker-a\n{}", recovery::block("Let one log lead", 1)));
        machine.types(&start.replace("20911", &free_broker_port().to_string()));
        let read = format!("mqadmin printMsg -n 127.0.0.1:{nameserver} -t orders");
        machine.until(&read, |said| said.contains("first message"));
        machine.types("kill $(cat old.pid); wait $(cat old.pid)");
    }

    /// All three stores are lost. The backup is of the replica that has copied its log again.
    fn restore_a_backup(&mut self) {
        let (copy, explain) = (self.quoted("cp -a"), self.quoted("mqadmin explain"));
        let at = self.while_stopped(3, &format!("{copy} broker backup"));
        for machine in &mut self.machines {
            machine.types("kill -9 $(cat broker.pid); wait $(cat broker.pid) || true\nrm -r broker");
        }
        let machine = &mut self.machines[at];
        machine.types(&format!("mv backup broker\n{START_BROKER}"));
        let explain = format!("{explain} -a \"$CONTROLLERS\" -b broker-a");
        let advice = |said: &str| said.split('`').find(|it| it.contains("--unclean")).map(str::to_owned);
        let said = machine.until(&explain, |said| advice(said).is_some());
        machine.types(&advice(&said).expect("as above").replace("CONTROLLERS", "\"$CONTROLLERS\""));
        machine.until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
        for other in (0..3).filter(|it| *it != at) {
            self.machines[other].types(START_BROKER);
        }
        self.machines[0].until(IN_SYNC, |said| (3..=5).all(|id| is_in_sync(said, id)));
        for id in [1, 2] {
            self.machines[0].types(&format!("mqadmin removeBroker -a \"$CONTROLLERS\" -b broker-a -i {id}"));
        }
        let cut = self.quoted("truncatedMessages -c");
        self.machines[0].types(&cut);
    }

    fn remove_a_nameserver(&mut self) {
        let removed = self.pages.here("10.0.0.3:9876");
        let list = format!("command mqadmin clusterList -n {removed} || true");
        self.machines[0].until(&list, |said| said.matches("broker-a ").count() == 3);
        for machine in &mut self.machines {
            machine.types(&format!("sed -i 's/;{removed}//' broker.conf\nkill -HUP $(cat broker.pid)"));
        }
        self.machines[0].until(&list, |said| !said.contains("broker-a "));
    }
}
