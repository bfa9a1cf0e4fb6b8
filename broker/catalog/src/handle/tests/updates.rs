//! Updates, on the way to a slave and in the journal.

use super::*;
use crate::{InFlightRun, LockedQueue, OffsetFile, PopChange, PopProgress};
use expect_test::expect;
use proto::Epoch;

const FILE: &str = "consumerOffset.json";
const JOURNAL: &str = "consumerOffset.json.journal";
const RETIRED: &str = "consumerOffset.json.journal.old";

impl Replica {
    async fn master() -> Replica {
        let master = Replica::new();
        master.catalog.lead(Epoch(1), true, || 0);
        master.catalog.become_master(Epoch(1)).await.expect("running");
        master
    }

    async fn journaling(self) -> Replica {
        self.catalog.begin_journal().await;
        assert!(self.catalog.save_offsets(async { true }).await);
        self
    }

    async fn store(&self, needs: Offset, edit: impl FnOnce(&mut Progress)) {
        self.catalog.edit(edit);
        self.catalog.publish(|| needs);
        self.catalog.store_updates().await;
    }

    async fn commit(&self, offset: i64) {
        self.store(0, |progress| _ = progress.commit("G", "T", 0, offset)).await;
    }

    fn committed(&self) -> Option<i64> {
        self.catalog.offset("G", "T", 0)
    }

    fn progress(&self) -> OffsetFile {
        self.catalog.read(Progress::to_file)
    }
}

fn edit_each_table(progress: &mut Progress) {
    let run = InFlightRun { offset: 3, count: 4, ..InFlightRun::default() };
    let popped = PopProgress { next: 7, in_flight: [run].into(), ..PopProgress::default() };
    progress.commit_popped("P", "T", 0, 3, Some(PopChange::whole(popped)));
    let acknowledged = PopProgress { next: 7, ..PopProgress::default() };
    progress.commit_popped("P", "T", 0, 3, Some(PopChange { progress: acknowledged, touched: Some(vec![4..5, 6..7]) }));
    progress.reset("G", "T", 0, 5);
    progress.lock(0, &LockedQueue { group: "G".into(), topic: "T".into(), queue_id: 0 }, "client");
}

#[tokio::test]
async fn master_and_slave_have_each_stored_update_after_a_kill() {
    let master = Replica::master().await.journaling().await;
    let (slave, has) = master.slave().await;
    let slave = slave.journaling().await;
    master.store(0, edit_each_table).await;
    slave.sync(&master, has).await.expect("one update");
    let wanted = master.progress();
    assert_eq!(wanted.pop_table["T@P"][&0].in_flight.len(), 2);
    for replica in [master, slave] {
        assert!(!replica.read(FILE).expect("a table").contains("T@G"));
        assert_eq!(replica.restarted().restarted().progress(), wanted);
    }
}

/// Later releases have to read these lines.
#[tokio::test]
async fn the_format_of_an_update() {
    let master = Replica::master().await;
    master.catalog.shared.ledger.lock().journal_line = Some(100);
    let master = master.journaling().await;
    master.store(900, edit_each_table).await;
    expect![[r#"
        90434a2e{"line":101,"update":{"needs":900,"edits":[{"offset":{"key":"T@P","queue":0,"offset":3,"popped":{"progress":{"next":7,"inFlight":[{"o":3,"n":4,"pt":0,"v":0}]}}}},
        {"offset":{"key":"T@P","queue":0,"offset":3,"popped":{"progress":{"next":7,"inFlight":[]},"touched":[{"start":4,"end":5},{"start":6,"end":7}]}}},
        {"offset":{"key":"T@G","queue":0,"offset":5}},
        {"reset":{"key":"T@G","queue":0,"pending":true}},
        {"lock":{"queue":{"group":"G","topic":"T","queueId":0},"holder":"client"}}]}}
    "#]].assert_eq(&master.read(JOURNAL).expect("a journal").trim_end_matches('\0').replace("}},{", "}},\n{"));
}

#[tokio::test]
async fn a_file_without_a_journal_has_no_locks() {
    let master = Replica::master().await;
    master.store(0, edit_each_table).await;
    assert!(master.catalog.save_offsets(async { true }).await);
    let file = master.read(FILE).expect("a table");
    assert!(file.contains("T@G") && !file.contains("lockTable") && !file.contains("journalLine"), "{file}");
    assert_eq!(master.read(JOURNAL), None);
}

#[tokio::test]
async fn updates_that_are_ahead_of_the_log_are_dropped_for_good() {
    let mut master = Replica::master().await.journaling().await;
    for offset in [1, 2, 3] {
        master.store(100 * offset, |progress| _ = progress.commit("G", "T", 0, offset)).await;
    }
    // Before the second start the log has grown again, with other messages.
    for log_end in [199, 300] {
        master.catalog = Catalog::open(CatalogOptions { log_end, ..options(&master.folder) }).expect("opened");
        assert_eq!(master.committed(), Some(1));
    }
}

#[tokio::test]
async fn a_kill_while_the_file_is_written_forgets_nothing() {
    let mut master = Replica::master().await.journaling().await;
    for offset in [1, 3] {
        master.commit(offset).await;
        assert!(!master.catalog.save_offsets(async { false }).await);
        master.commit(offset + 1).await;
        master = master.restarted();
        assert_eq!(master.committed(), Some(offset + 1));
    }
    let commits_meanwhile = async {
        master.commit(5).await;
        true
    };
    assert!(master.catalog.save_offsets(commits_meanwhile).await);
    assert_eq!(master.read(RETIRED), None);
    master = master.restarted();
    assert_eq!(master.committed(), Some(5));
    assert!(master.catalog.save_offsets(async { true }).await);
    assert_eq!([JOURNAL, RETIRED].map(|name| master.read(name)), [Some(String::new()), None]);
}

#[tokio::test]
async fn a_replay_ends_at_a_torn_line_at_damage_and_at_a_gap() {
    let mut master = Replica::master().await.journaling().await;
    for offset in [1, 2, 3] {
        master.commit(offset).await;
    }
    let whole = master.read(JOURNAL).expect("a journal");
    let lines: Vec<&str> = whole.split_inclusive('\n').collect();
    let torn = [lines[0], &lines[1][..30]].concat();
    let damaged = whole.replace(r#""offset":2"#, r#""offset":7"#);
    // A power failure may leave a later sector of the zeroes overwritten, and an earlier one not.
    let with_hole = [lines[0], &"\0".repeat(lines[1].len()), lines[2], lines[3]].concat();
    let with_gap = [lines[0], lines[2]].concat();
    for (journal, is_reported) in [(torn, false), (damaged, true), (with_hole, false), (with_gap, false)] {
        master.write(JOURNAL, &journal);
        master = master.restarted();
        assert_eq!((master.committed(), master.catalog.is_from_backup()), (Some(1), is_reported), "{journal}");
        master.commit(9).await;
        master = master.restarted();
        assert_eq!(master.committed(), Some(9), "the journal goes on");
    }
}

#[tokio::test]
async fn a_journal_is_not_replayed_onto_a_file_that_rocketmq_has_written_since() {
    let master = Replica::master().await.journaling().await;
    master.commit(1).await;
    master.write(FILE, r#"{"offsetTable":{"T@G":{0:12}}}"#);
    let master = master.restarted();
    assert_eq!((master.committed(), master.read(JOURNAL)), (Some(12), None));
}

#[tokio::test]
async fn a_successor_takes_no_update_of_the_master_that_it_has_replaced() {
    let old = Replica::master().await;
    let (successor, has) = old.slave().await;
    old.commit(1).await;
    let (version, body) = old.catalog.newer_than(has).expect("one update");
    successor.catalog.lead(Epoch(2), true, || 0);
    assert_eq!(successor.catalog.take(version, body).await, Err(CatalogError::NotMaster));
    assert_eq!(successor.committed(), None);
}

#[tokio::test]
async fn slaves_follow_however_seldom_they_ask() {
    let master = Replica::master().await;
    let mut slaves = Vec::new();
    // The last period is longer than the master's backlog.
    for period in [1, 4, 37] {
        let (slave, has) = master.slave().await;
        slaves.push((period, slave, SyncRequest { has, ..SyncRequest::default() }));
    }
    for step in 1..120 {
        let group = ["G", "H", "P"][step as usize % 3];
        let edit = |progress: &mut Progress| match step % 11 {
            0 => progress.remove_group(group),
            1 => progress.delivered(1, step),
            2 | 7 => edit_each_table(progress),
            3 => _ = progress.read_from("G", "T", 0, 5),
            _ => _ = progress.commit(group, "T", step as i32 % 2, step),
        };
        master.store(0, edit).await;
        for (_, slave, request) in slaves.iter_mut().filter(|(period, ..)| step % period == 0) {
            let (version, body) = master.catalog.lacking(request, || 0).expect("an update");
            slave.catalog.take(version, body).await.expect("taken");
            request.has = version;
            assert_eq!(slave.progress(), master.progress(), "step {step}");
            assert_eq!(slave.catalog.delay_offset(1), master.catalog.delay_offset(1));
        }
    }
}
