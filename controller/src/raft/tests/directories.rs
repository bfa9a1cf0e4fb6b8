//! Tests real data directories, with each engine.

use super::*;
use ::raft::eraftpb::Entry;
use baton_rocksdb::RocksDb;
use database::{Engine, Redb};
use proto::BrokerId;

const ENGINES: [&dyn Engine; 2] = [&RocksDb, &Redb];

pub(super) fn open(engine: &dyn Engine, path: &std::path::Path, identity: &Identity) -> DataDirectory {
    DataDirectory::open(engine, path, identity).unwrap_or_else(|why| panic!("{why:#}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_controller_restarts_with_everything() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let peers = ["n0".to_owned()];
        let identity = Identity::new("g", "n0", &peers);
        for (first, last) in [(1, 30), (31, 60), (61, 75)] {
            let network = Network::default();
            let raft = network.join_founders(1, open(engine, dir.path(), &identity), 20, &["n0"]);
            for id in first..=last {
                assert_eq!(network.apply(BrokerId(id)).await, Outcome::BrokerIdApplied);
            }
            assert_eq!(next_id(&raft).await, Ok(last + 1));
            network.leave(1).await;
        }
    }
}

#[test]
fn a_directory_of_another_controller_is_refused_by_name() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let peers = ["n0".to_owned(), "n1".to_owned(), "n2".to_owned()];
        drop(DataDirectory::open(engine, dir.path(), &Identity::new("g", "n0", &peers)).expect("opens"));
        let why = |identity: Identity| match DataDirectory::open(engine, dir.path(), &identity) {
            Ok(_) => "opened".to_owned(),
            Err(why) => format!("{why:#}").replace(&dir.path().display().to_string(), "DIR"),
        };
        let told = [
            why(Identity::new("g", "n1", &peers)),
            why(Identity::new("other", "n0", &peers)),
            why(Identity::new("g", "n0", &peers[..1])),
            why(Identity::new("g", "n0", &peers)),
        ];
        expect_test::expect![[r#"
            DIR belongs to controller n0 of group g, not to n1 of group g: set controllerStorePath to this controller's own directory, or correct controllerDLegerSelfId and controllerDLegerGroup
            DIR belongs to controller n0 of group g, not to n0 of group other: set controllerStorePath to this controller's own directory, or correct controllerDLegerSelfId and controllerDLegerGroup
            DIR was written by a group of controllers n0, n1, n2, but controllerDLegerPeers names n0: write these ids there (addresses may change). If the file is right, set controllerJoin=true, and follow `One disk is lost` in docs/CONTROLLER.md
            opened
        "#]]
        .assert_eq(&(told.join("\n") + "\n"));
    }
}

#[test]
fn a_list_whose_new_controllers_are_a_majority_is_refused() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let peers = ["n0", "n1", "n2"].map(str::to_owned);
        let refusal = |count| DataDirectory::open(engine, dir.path(), &Identity::new("g", "n0", &peers[..count])).err();
        assert!(refusal(1).is_none() && refusal(2).is_none());
        assert!(refusal(3).is_some_and(|it| it.to_string().contains("could begin a second group")));
    }
}

/// A joining controller that dies before its identity is written must ask for it again.
#[test]
fn a_directory_has_an_identity_once_that_is_written() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let has_identity = || DataDirectory::has_identity(engine, dir.path()).expect("reads");
        assert!(!has_identity());
        drop(engine.open(dir.path()).expect("opens"));
        assert!(!has_identity());
        let identity = Identity::new("g", "n0", &["n0".to_owned()]);
        drop(open(engine, dir.path(), &identity));
        assert!(has_identity());

        // Only a directory without a log may forget it.
        DataDirectory::forget_identity(engine, dir.path()).expect("there is no log");
        assert!(!has_identity());
        // Until it has joined the others, it takes no part in elections.
        let was_refused = |disk: &mut DataDirectory| disk.load().expect("loads").was_refused;
        assert!(was_refused(&mut open(engine, dir.path(), &identity)));
        DataDirectory::forget_identity(engine, dir.path()).expect("there is still no log");
        let joined = Identity { joined_as: Some(4), ..identity };
        let mut disk = open(engine, dir.path(), &joined);
        assert!(!was_refused(&mut disk));
        let entries = [Entry { index: 1, term: 1, ..Default::default() }];
        disk.write(&Batch { entries: &entries, ..Default::default() }).expect("writes");
        drop(disk);
        assert!(DataDirectory::forget_identity(engine, dir.path()).is_err() && has_identity());
    }
}

#[test]
fn a_damaged_directory_and_one_in_use_are_refused_with_advice() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let identity = Identity::new("g", "n0", &["n0".to_owned()]);
        let disk = DataDirectory::open(engine, dir.path(), &identity).expect("opens");
        let in_use =
            DataDirectory::open(engine, dir.path(), &identity).err().map(|it| it.to_string()).unwrap_or_default();
        assert!(in_use.contains("is in use by another process"), "{in_use}");
        drop(disk);
        std::fs::write(dir.path().join(engine.marker()), "MANIFEST-999999\n").expect("writes");
        let damaged =
            DataDirectory::open(engine, dir.path(), &identity).err().map(|it| it.to_string()).unwrap_or_default();
        assert!(damaged.contains("One disk is lost"), "{damaged}");
    }
}

/// A faulty program may have raised the term before such terms were refused.
#[test]
fn a_term_beyond_reason_is_named_at_the_start_and_left_behind_by_a_new_group() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut disk = open(engine, dir.path(), &Identity::new("g", "n0", &["n0".to_owned()]));
        let hard_state = ::raft::eraftpb::HardState { term: u64::MAX, ..Default::default() };
        disk.write(&Batch { hard_state: Some(&hard_state), ..Default::default() }).expect("writes");
        let refused = log::Log::load(disk.load().expect("loads")).err().expect("is refused").to_string();
        assert!(
            refused.contains("the term is 18446744073709551615") && refused.contains("Two of three disks are lost"),
            "{refused}"
        );
        drop(disk);
        offline::force_new_cluster(engine, dir.path()).expect("begins anew");
        let stored = DataDirectory::open_found(engine, dir.path()).and_then(|mut it| it.load()).expect("loads");
        assert_eq!(stored.hard_state.term, 1);
        assert!(log::Log::load(stored).is_ok());
    }
}

#[test]
fn a_directory_has_what_a_disk_in_memory_has_after_the_same_writes() {
    let entries =
        |term, indexes: std::ops::Range<u64>| indexes.map(move |index| Entry { index, term, ..Default::default() });
    let [first, shorter, installed] =
        [entries(1, 1..300), entries(2, 200..210), entries(3, 501..503)].map(Vec::from_iter);
    let batches = [
        Batch { entries: &first, directory: Some((2, 7)), ..Default::default() },
        Batch { entries: &shorter, ..Default::default() },
        Batch { truncate: Some((100, 1)), directory: Some((3, 8)), ..Default::default() },
        Batch { discard_entries: true, entries: &installed, truncate: Some((500, 3)), ..Default::default() },
    ];
    for engine in ENGINES {
        let (dir, mut memory) = (tempfile::tempdir().expect("temp dir"), MemoryDisk::default());
        let reopened = || open(engine, dir.path(), &Identity::new("g", "n0", &["n0".to_owned()]));
        let content = |it: Stored| (it.entries, it.truncated, it.directories);
        for batch in &batches {
            let mut disk = reopened();
            disk.load().and_then(|_| disk.write(batch)).and_then(|()| memory.write(batch)).expect("writes");
            drop(disk);
            assert_eq!(content(reopened().load().expect("loads")), content(memory.load().expect("loads")));
        }
    }
}

#[test]
fn a_directory_of_the_other_engine_is_not_taken_for_new() {
    let identity = Identity::new("g", "n0", &["n0".to_owned()]);
    for (writer, reader) in ENGINES.into_iter().zip(ENGINES.into_iter().rev()) {
        let dir = tempfile::tempdir().expect("temp dir");
        drop(open(writer, dir.path(), &identity));
        let refused = DataDirectory::open(reader, dir.path(), &identity).err().expect("is refused").to_string();
        assert!(refused.contains("was written by another program"), "{refused}");
        assert!(DataDirectory::has_identity(reader, dir.path()).is_err() && !reader.has_written(dir.path()));
    }
}
