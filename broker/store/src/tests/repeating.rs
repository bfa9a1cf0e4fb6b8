//! Which of the log's messages count as the first copy of another one.

use super::*;
use node::clock::{Virtual, simulate};
use proto::Epoch;

fn first_copy(store: &Store, count: usize, body: &str) -> Option<i64> {
    let repeat = message("T", 1, body);
    let copy = store.recent_messages(count).copies(&repeat, store.fingerprint(&repeat)).next()?;
    Some(Record::decode(&copy).unwrap().queue_offset)
}

fn append(store: &Store, body: &str) -> i64 {
    store.append(&[message("T", 0, body)]).unwrap().end
}

#[test]
fn of_many_equal_messages_the_newest_two_are_known() {
    let root = tempfile::tempdir().unwrap();
    let (store, equal) = (master(config(root.path())), message("T", 1, "equal"));
    (0..100).for_each(|_| _ = append(&store, "equal"));
    let recent = store.recent_messages(1000);
    let copies = recent.copies(&equal, store.fingerprint(&equal));
    assert_eq!(Vec::from_iter(copies.map(|it| Record::decode(&it).unwrap().queue_offset)), [98, 99]);
}

#[test]
fn the_window_ends_by_count_and_by_time() {
    let root = tempfile::tempdir().unwrap();
    let (store, now) = (master(config(root.path())), node::clock::wall_ms());
    let after = |ms| simulate(Virtual { monotonic_ms: 0, wall_ms: now + ms });
    after(0);
    (0..100).for_each(|it| _ = append(&store, &it.to_string()));
    let known: Vec<_> = (0..100).filter_map(|it| first_copy(&store, 30, &it.to_string())).collect();
    assert_eq!(known, Vec::from_iter(60..100));
    after(120_000);
    assert_eq!(first_copy(&store, 30, "99"), Some(99));
    after(120_001);
    assert_eq!(first_copy(&store, 30, "99"), None);
    append(&store, "99");
    assert_eq!(first_copy(&store, 30, "99"), Some(100));
}

#[test]
fn the_table_follows_a_cut() {
    let root = tempfile::tempdir().unwrap();
    let store = master(replicated(root.path()));
    let end = append(&store, "kept");
    append(&store, "cut off");
    assert_eq!(first_copy(&store, 10, "cut off"), Some(1));
    store.close_writes("deposed");
    store.truncate(end, Epoch(2)).unwrap();
    store.seal_tail().unwrap();
    store.open_writes(Epoch(3));
    append(&store, "new");
    assert_eq!(["kept", "cut off", "new"].map(|it| first_copy(&store, 10, it)), [Some(0), None, Some(1)]);
}

#[test]
fn a_new_table_reads_only_the_end_of_a_long_log() {
    let root = tempfile::tempdir().unwrap();
    let store = master(StoreConfig { commit_log_file_size: 4 << 20, ..config(root.path()) });
    let body = |it: i64| format!("{it:02}").repeat(50_000);
    (0..30).for_each(|it| _ = append(&store, &body(it)));
    wait_dispatched(&store);
    assert_eq!([0, 20].map(|it| first_copy(&store, 100, &body(it))), [None, Some(20)]);
}

#[test]
fn an_append_continues_the_table_unless_another_came_between() {
    let root = tempfile::tempdir().unwrap();
    let store = master(replicated(root.path()));
    let is_added = |between: Option<&str>, body| {
        let (recent, new) = (store.recent_messages(10), [message("T", 0, body)]);
        between.into_iter().for_each(|it| _ = append(&store, it));
        let appended = store.append(&new).unwrap();
        recent.add(&[store.fingerprint(&new[0])], &appended);
        store.recent.wanted_from(appended.end).is_some()
    };
    assert_eq!([is_added(None, "a"), is_added(Some("b"), "c")], [true, false]);
    assert_eq!(["a", "b", "c"].map(|it| first_copy(&store, 10, it)), [0, 1, 2].map(Some));
}

#[test]
fn dispatch_continues_the_table_but_leaves_no_gap() {
    let root = tempfile::tempdir().unwrap();
    let store = master(config(root.path()));
    let is_added = |body| {
        let end = append(&store, body);
        wait_dispatched(&store);
        let _round_is_over = store.dispatch.lock();
        store.recent.wanted_from(end).is_some()
    };
    drop(store.recent_messages(10));
    assert!(is_added("a"));
    let locked = store.recent_messages(10);
    assert!(!is_added("b"));
    drop(locked);
    assert!(!is_added("c"));
    assert_eq!(["a", "b", "c"].map(|it| first_copy(&store, 10, it)), [0, 1, 2].map(Some));
}
