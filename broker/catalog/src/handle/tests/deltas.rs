//! Deltas, on the way to a slave and in the journal.

use super::*;
use proto::Epoch;
use std::fs;

const FILE: &str = "topics.json";
const JOURNAL: &str = "topics.json.journal";

impl Replica {
    /// A master whose tables are large, and whole on disk.
    async fn large() -> Replica {
        let master = Replica::new();
        master.catalog.become_master(Epoch(1)).await.expect("running");
        master.add((0..500).map(|it| format!("old{it}"))).await;
        master.catalog.renew_backups().await;
        master
    }

    /// Creates a topic and a group of each name, as one change.
    async fn add(&self, names: impl IntoIterator<Item = impl AsRef<str>>) {
        let both = |it: &str| [put(it).remove(0), Change::PutGroup(groups::auto_created(it))];
        self.catalog.change(names.into_iter().flat_map(|it| both(it.as_ref())).collect()).await.expect("changed");
    }

    pub(super) async fn slave(&self) -> (Replica, SyncVersion) {
        let slave = Replica::new();
        slave.catalog.follow(Epoch(1)).await.expect("running");
        let has = slave.sync(self, NOTHING).await.expect("everything");
        (slave, has)
    }

    /// As after `kill -9`: the writer does nothing when it ends.
    pub(super) fn restarted(self) -> Replica {
        Replica::on(self.folder)
    }

    pub(super) fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.folder.path().join("config").join(name)).ok()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join("config").join(name), text).expect("written");
    }

    fn tables(&self) -> impl PartialEq + use<> {
        let settings = self.catalog.settings();
        (settings.topics.to_file(), settings.groups.to_file())
    }
}

#[tokio::test]
async fn puts_survive_a_crash_and_a_failover_although_no_table_is_sent_or_written() {
    let master = Replica::large().await;
    let (slave, has) = master.slave().await;
    let files = || [&master, &slave].map(|it| (it.read(FILE), it.read("subscriptionGroup.json")));
    let before = files();
    master.add(["A"]).await;
    master.catalog.change(vec![Change::PutTopic(topics::derived("A".into(), 7))]).await.expect("changed");
    master.add(["B"]).await;
    let (version, body) = master.catalog.delta_since(has).expect("changes");
    assert!(body.topics.is_none() && body.groups.is_none());
    slave.catalog.take(version, body).await.expect("taken");
    assert!(files() == before);
    let tables = master.tables();
    let (master, slave) = (master.restarted(), slave.restarted());
    assert!(master.tables() == tables && slave.tables() == tables);
    slave.catalog.become_master(Epoch(2)).await.expect("running");
    slave.add(["C"]).await;
    let successor = slave.restarted();
    assert_eq!(["A", "B", "C"].map(|it| successor.has(it)), [true; 3]);
}

#[tokio::test]
async fn a_slave_gets_whole_tables_unless_it_asks_for_a_delta_and_lacks_only_recent_puts() {
    let master = Replica::new();
    let first = master.catalog.become_master(Epoch(1)).await.expect("running");
    let is_whole = |it: Option<(_, SyncBody)>| it.is_some_and(|(_, it)| it.topics.is_some() && it.delta.is_none());
    master.add(["A"]).await;
    assert_eq!(master.read(JOURNAL), None, "a small table is written whole");
    assert!(!is_whole(master.catalog.delta_since(first)));
    assert!(is_whole(master.catalog.newer_than(first)), "a slave that has lost its tables");
    assert!(is_whole(master.catalog.delta_since(SyncVersion { master_epoch: Epoch(0), ..first })));
    let removed = master.catalog.change(vec![Change::RemoveGroup("A".into())]).await.expect("changed").version;
    master.add(["B"]).await;
    assert_eq!([first, removed].map(|it| is_whole(master.catalog.delta_since(it))), [true, false]);
    master.add((0..512).map(|it| format!("T{it}"))).await;
    assert!(is_whole(master.catalog.delta_since(removed)));
}

#[tokio::test]
async fn a_slave_refuses_the_delta_of_another_version() {
    let master = Replica::large().await;
    let (slave, _) = master.slave().await;
    let skipped = master.catalog.change(put("A")).await.expect("changed").version;
    master.add(["B"]).await;
    let (version, body) = master.catalog.delta_since(skipped).expect("a change");
    assert_eq!(slave.catalog.take(version, body).await, Err(CatalogError::OtherVersion));
    assert!(!slave.has("B"));
}

#[tokio::test]
async fn the_renewal_of_backups_folds_the_journal_also_after_a_restart() {
    for restarts in [false, true] {
        let master = Replica::large().await;
        master.add(["fresh"]).await;
        let master = if restarts { master.restarted() } else { master };
        master.catalog.renew_backups().await;
        for name in [FILE, "subscriptionGroup.json"] {
            let has = |end| master.read(&format!("{name}{end}")).map(|it| it.contains("fresh"));
            assert_eq!(["", ".bak", ".journal"].map(has), [Some(true), Some(true), None], "{name}");
        }
    }
}

#[tokio::test]
async fn a_torn_last_line_is_dropped_and_other_damage_is_reported() {
    let mut master = Replica::large().await;
    master.add(["A"]).await;
    let first = master.read(JOURNAL).expect("a journal").len();
    master.add(["B"]).await;
    let whole = master.read(JOURNAL).expect("a journal");
    master.write(JOURNAL, &whole.replace("\"A\"", "\"X\""));
    master = master.restarted();
    assert!(master.catalog.is_from_backup() && !master.has("X") && !master.has("B"));
    master.write(JOURNAL, &whole.replace("\"B\"", "\"X\""));
    master = master.restarted();
    assert!(master.catalog.is_from_backup(), "a whole last line was acknowledged");
    let with_hole = whole.replace("\"B\"", "\0\0\0");
    for torn in [&with_hole[..], &whole[..first + 3], &whole[..first + 40], &whole[..whole.len() - 1]] {
        master.write(JOURNAL, torn);
        master = master.restarted();
        assert!(master.has("A") && !master.has("B") && !master.catalog.is_from_backup(), "{torn}");
    }
    master.catalog.become_master(Epoch(2)).await.expect("running");
    master.add(["C"]).await;
    assert!(master.restarted().has("C"), "nothing is appended to the torn line");
}

#[tokio::test]
async fn a_journal_is_replayed_only_onto_the_table_that_it_continues() {
    let mut old = Replica::large().await;
    let restored = old.read(FILE).expect("a table");
    old.add(["A"]).await;
    old.catalog.renew_backups().await;
    let (new, _) = old.slave().await;
    old.add(["Unacknowledged"]).await;
    let journal = old.read(JOURNAL).expect("a journal");
    new.catalog.become_master(Epoch(2)).await.expect("running");
    old.catalog.follow(Epoch(2)).await.expect("running");
    old.sync(&new, NOTHING).await.expect("everything");
    assert_eq!(old.read(JOURNAL), None);
    // A crash before its removal leaves the journal beside the master's table.
    for table in [&old.read(FILE).expect("a table"), &restored, "damaged", "{}"] {
        old.write(FILE, table);
        old.write("topics.json.bak", &restored);
        old.write(JOURNAL, &journal);
        old = old.restarted();
        assert!(!old.has("Unacknowledged"));
    }
}

#[tokio::test]
async fn the_whole_table_is_written_if_its_journal_is_gone() {
    let master = Replica::large().await;
    master.add(["A"]).await;
    fs::remove_file(master.folder.path().join("config").join(JOURNAL)).expect("a journal");
    master.add(["B"]).await;
    let master = master.restarted();
    assert!(master.has("A") && master.has("B"));
}
