//! Replication with real stores, real sockets and a small fake controller: failover, diverged logs, changes of role in
//! both directions, and a RocketMQ slave.

#![expect(clippy::disallowed_methods, reason = "these tests have a store, sockets and real time, and no broker")]

mod cluster;
mod fixed_roles;
mod heartbeats;
mod identity;
mod slave_session;
mod transfer;

use cluster::*;
use ha::{Ack, MaximalSet};
use proto::body::SyncStateSet;
use proto::code::request;
use proto::ha::{MasterPacket, SlaveHandshake, SlaveKind, encode_ack};
use proto::header::NotifyBrokerRoleChangedRequest;
use proto::{BrokerId, Decoded, Epoch, Offset};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_messages_reach_every_member_before_they_are_acknowledged() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    let (master, slave) = if a.is_master() { (&a, &b) } else { (&b, &a) };
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    let mut acks = Vec::new();
    for i in 0..10_000 {
        let (end, ack) = master.send(&format!("message {i}"));
        acks.push((end, tokio::spawn(ack)));
    }
    for (end, ack) in acks {
        assert_eq!(ack.await.unwrap(), Ack::Acknowledged);
        assert!(slave.store.max_offset() >= end, "acknowledged before the slave had it");
    }
    assert_eq!(bytes(&master.store), bytes(&slave.store));
    wait("the slave shows it to consumers, too", || slave.store.confirm_offset() == master.store.max_offset()).await;
    assert_eq!(master.replication.status().in_sync_slaves, 1);
    for it in [a, b] {
        it.stop().await;
    }
}

/// In a reboot the controllers' leader stops together with the master.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_stops_waits_for_the_controllers_next_leader() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let b = Broker::start(&controller, "b").await;
    wait("both are in the set", || controller.set().len() == 2).await;
    controller.lead_only_after(5);
    assert_eq!(a.replication.hand_over(std::time::Duration::from_secs(60)).await, Ok(()));
    wait("b leads", || b.is_master()).await;
    for it in [a, b] {
        it.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_tail_is_cut_at_the_right_byte_and_roles_switch_both_ways() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    let (agreed, ack) = a.send("everyone has this");
    assert_eq!(ack.await, Ack::Acknowledged);

    // Without the slave the master cannot acknowledge what it writes now (S3), and no other replica has it.
    controller.refuse_alterations(true);
    b.stop().await;
    let (_, unacknowledged) = a.send("only a has this, and nobody was told that it is safe");
    let unacknowledged = tokio::spawn(unacknowledged);
    wait("it is appended", || a.store.max_offset() > agreed).await;
    a.stop().await;
    assert_eq!(unacknowledged.await.unwrap(), Ack::Deposed);

    controller.refuse_alterations(false);
    let b = Broker::start(&controller, "b").await;
    controller.elect(b_id, [b_id]);
    wait("b leads", || b.is_master()).await;
    let (_, ack) = b.send("b wrote this at the same place");
    assert_eq!(ack.await, Ack::Acknowledged);

    let a = Broker::start(&controller, "a").await;
    wait("a is back in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    assert_eq!(bytes(&a.store), bytes(&b.store));
    let tails = a.store.truncated_tails();
    assert_eq!(tails.iter().map(|it| it.from).collect::<Vec<_>>(), [agreed], "{tails:?}");
    assert_eq!(a.replication.epochs(), b.replication.epochs());

    // The roles change back, and b steps down without a restart.
    controller.elect(a_id, [a_id, b_id]);
    controller.notify(&[&a, &b]);
    wait("a leads again", || a.is_master() && b.is_slave()).await;
    let (_, ack) = a.send("after the switch");
    assert_eq!(ack.await, Ack::Acknowledged);
    assert_eq!(bytes(&a.store), bytes(&b.store));
    assert!(b.replication.admit().is_err(), "a slave admits no write");
    for it in [a, b] {
        it.stop().await;
    }
}

/// Other controllers know an earlier process at this address. With a promise to them the replica could not lead again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_for_another_process_is_dropped() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let id = a.id().await;
    let header = NotifyBrokerRoleChangedRequest {
        master_address: Some("127.0.0.1:1".into()),
        master_epoch: Some(Epoch(99)),
        sync_state_set_epoch: Some(99),
        master_broker_id: Some(id.next()),
        master_ha_address: None,
        master_boot_id: None,
        broker_name: None,
        boot_id: Some("earlier".into()),
    };
    let set = SyncStateSet { sync_state_set: [id.next()].into(), sync_state_set_epoch: 99, ..Default::default() };
    a.replication.on_role_notification(header, set);
    controller.elect(id, [id]);
    controller.notify(&[&a]);
    wait("a leads the next epoch", || a.is_master() && controller.promised(id) == Some(Epoch(2))).await;
    a.stop().await;
}

/// The replica tells the controllers that it cannot lead, and still follows the masters that they choose.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_begin_its_epoch_says_so_and_is_back_once_it_can_write() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;

    // A folder in place of the epoch file's next version makes the write fail, even for root.
    let obstacle = controller.folder.path().join("b/epochFileCheckpoint.tmp");
    std::fs::create_dir(&obstacle).unwrap();
    controller.elect(b_id, [a_id, b_id]);
    controller.notify(&[&a, &b]);
    wait("a hears of b's election", || !a.is_master()).await;
    wait("b says that it cannot lead", || controller.hears_of_a_bad_disk(b_id)).await;
    assert_eq!((b.is_master(), controller.promised(b_id)), (false, Some(Epoch(2))));

    controller.elect(a_id, [a_id]);
    controller.notify(&[&a, &b]);
    wait("b hears of the next master", || a.is_master() && b.is_slave()).await;
    let (_, ack) = a.send("while b cannot write");
    assert_eq!(ack.await, Ack::Acknowledged);
    std::fs::remove_dir(&obstacle).unwrap();
    wait("b is a member again", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    wait("b could lead", || !controller.hears_of_a_bad_disk(b_id)).await;
    assert_eq!(bytes(&a.store), bytes(&b.store));
    for it in [a, b] {
        it.stop().await;
    }
}

/// Controllers that have lost their data may give one epoch to two masters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_logs_with_the_same_history_are_told_apart() {
    let (controller, forgotten) = (FakeController::start().await, FakeController::start().await);
    let root = controller.folder.path().join("b");
    let b = Broker::try_start(&forgotten.address, &root).await.unwrap();
    wait("b leads epoch 1", || b.is_master()).await;
    let (_, ack) = b.send("b wrote this in epoch 1");
    assert_eq!(ack.await, Ack::Acknowledged);
    b.stop().await;
    // Without an id it would compare its log before it connects.
    std::fs::write(root.join("brokerIdentity"), "c#broker-a#2").unwrap();

    let a = Broker::start(&controller, "a").await;
    wait("a leads epoch 1, too", || a.is_master()).await;
    for text in ["a wrote this in epoch 1", "and this"] {
        assert_eq!(a.send(text).1.await, Ack::Acknowledged);
    }
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    assert_eq!(bytes(&a.store), bytes(&b.store));
    assert_eq!(b.store.truncated_tails().len(), 1, "b's own log is kept aside");
    for it in [a, b] {
        it.stop().await;
    }
    assert!(!root.join("hostBootId").exists(), "the next start reports no loss");
}

/// The controllers may count it as in sync for as long as nothing is acknowledged without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_has_set_its_log_aside_does_not_lead_before_it_has_copied_it_again() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;

    b.store.note_loss(b.store.max_offset() + 1).unwrap();
    controller.elect(b_id, [a_id, b_id]);
    controller.notify(&[&a, &b]);
    wait("b says that it cannot lead", || !a.is_master() && controller.hears_of_a_bad_disk(b_id)).await;
    assert!(!b.is_master());

    controller.elect(a_id, [a_id]);
    controller.notify(&[&a, &b]);
    wait("b hears of the next master", || a.is_master() && b.is_slave()).await;
    assert_eq!(a.send("what b lacks").1.await, Ack::Acknowledged);
    wait("b could lead", || !controller.hears_of_a_bad_disk(b_id)).await;
    for it in [a, b] {
        it.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_master_at_a_new_epoch_goes_on_and_its_slave_learns_the_epoch() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let b = Broker::start(&controller, "b").await;
    let (a_id, b_id) = (a.id().await, b.id().await);
    wait("both are in the set", || controller.set() == BTreeSet::from([a_id, b_id])).await;
    let before = a.replication.admit().unwrap();
    controller.elect(a_id, [a_id, b_id]);
    controller.notify(&[&a, &b]);
    wait("b has the new epoch", || b.replication.epochs().len() == 2).await;
    assert_eq!(
        a.replication.admit().unwrap().mastership_id,
        before.mastership_id,
        "the mastership was not interrupted"
    );
    let (_, ack) = a.send("at the new epoch");
    assert_eq!(ack.await, Ack::Acknowledged);
    for it in [a, b] {
        it.stop().await;
    }
}

/// S13: a Baton slave needs more than the log to be a successor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_joins_the_set_only_when_it_has_the_metadata_of_this_mastership() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    a.finds_metadata_complete.store(false, Ordering::Relaxed);
    let (end, ack) = a.send("before the slave");
    assert_eq!(ack.await, Ack::Acknowledged);
    let b = Broker::start(&controller, "b").await;
    let id = b.id().await;
    wait("b has the whole log", || a.replication.status().slaves.iter().any(|it| it.ack_offset == end)).await;
    // What b has confirmed to an earlier mastership does not count.
    a.replication.report_metadata(Epoch(0), id, ha::MetadataState::Complete);
    let (end, ack) = a.send("while the slave lacks the topics");
    assert_eq!(ack.await, Ack::Acknowledged);
    wait("b follows", || a.replication.status().slaves.iter().any(|it| it.ack_offset == end)).await;
    assert_eq!(controller.set().len(), 1, "a slave without the topics has joined");
    a.finds_metadata_complete.store(true, Ordering::Relaxed);
    wait("b joins", || controller.set().contains(&id)).await;
    for it in [a, b] {
        it.stop().await;
    }
}

/// The controllers may have added the proposed slave to the set already, and may elect it (S3, S13).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_that_was_proposed_counts_for_topics_before_anybody_knows_the_outcome() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let epoch = a.replication.state().borrow().master_epoch;
    let mut required_replicas = a.replication.required_replicas();
    assert!(required_replicas.borrow().as_ref().is_some_and(|it| it.epoch == epoch && it.others.is_empty()));
    controller.fail(Some(request::CONTROLLER_ALTER_SYNC_STATE_SET));
    let b = Broker::start(&controller, "b").await;
    let id = b.id().await;
    let counts =
        |it: &Option<MaximalSet>| it.as_ref().is_some_and(|it| it.others.get(&id) == Some(&Some(SlaveKind::Baton)));
    let proposed = told("b is proposed", &mut required_replicas, counts).await;
    assert_eq!((controller.set().len(), proposed.map(|it| it.committed.members)), (1, Some(1)), "and no member yet");
    controller.elect(id, [id]);
    controller.notify(&[&a, &b]);
    told("a is deposed", &mut required_replicas, Option::is_none).await;
    for it in [a, b] {
        it.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_java_slave_is_served_by_the_bytes_of_the_protocol() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    for i in 0..100 {
        let _unawaited = a.send(&format!("message {i}"));
    }
    let mut java = tokio::net::TcpStream::connect(a.replication.ha_address()).await.unwrap();
    let handshake =
        SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Learner, slave: BrokerId(9), set_digest: 0 }
            .encode();
    for byte in handshake.chunks(5) {
        java.write_all(byte).await.unwrap(); // split as TCP may
    }
    let mut buf = Vec::new();
    let entries = loop {
        match MasterPacket::decode(&buf).unwrap() {
            Decoded::Complete(MasterPacket::Handshake(it), used) => {
                buf.drain(..used);
                break it.entries;
            }
            Decoded::Complete(other, _) => panic!("{other:?}"),
            Decoded::NeedMore(_) => assert!(java.read_buf(&mut buf).await.unwrap() > 0),
        }
    };
    assert_eq!((entries.len(), entries[0].epoch, entries[0].start), (1, Epoch(1), 0));
    java.write_all(&encode_ack(0)).await.unwrap();
    let mut log: Vec<u8> = Vec::new();
    while (log.len() as Offset) < a.store.max_offset() {
        match MasterPacket::decode(&buf).unwrap() {
            Decoded::Complete(MasterPacket::Transfer(it), used) if buf.len() >= used + it.body_size => {
                assert_eq!((it.epoch, it.epoch_start), (Epoch(1), 0));
                if it.body_size > 0 {
                    assert_eq!(it.offset, log.len() as Offset);
                }
                log.extend_from_slice(&buf[used..used + it.body_size]);
                buf.drain(..used + it.body_size);
            }
            _ => assert!(java.read_buf(&mut buf).await.unwrap() > 0),
        }
    }
    assert_eq!(log, bytes(&a.store));
    assert_eq!(controller.set().len(), 1, "a learner never joins the set");

    // An acknowledgement beyond the log's end ends the connection.
    java.write_all(&encode_ack(i64::MAX)).await.unwrap();
    let mut rest = [0; 4096];
    while java.read(&mut rest).await.is_ok_and(|it| it > 0) {}
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_whose_next_bytes_are_deleted_while_it_copies_is_told() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let body = "x".repeat(4000);
    // More than the buffers of the sockets hold.
    for _ in 0..4000 {
        let _unawaited = a.send(&body);
    }
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut slave = socket.connect(a.replication.ha_address().parse().unwrap()).await.unwrap();
    let handshake =
        SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Learner, slave: BrokerId(9), set_digest: 0 };
    slave.write_all(&handshake.encode()).await.unwrap();
    slave.write_all(&encode_ack(0)).await.unwrap();
    let mut buf = vec![0; 4096];
    slave.read_exact(&mut buf).await.unwrap();
    wait("everything is dispatched and on disk", || {
        a.store.dispatched_offset().min(a.store.flushed_offset()) == a.store.max_offset()
    })
    .await;
    while a.store.clean_expired(i64::MAX / 2).unwrap() > 0 {}
    slave.read_to_end(&mut buf).await.unwrap();
    let (mut at, mut last) = (0, None);
    while at < buf.len() {
        let Decoded::Complete(packet, used) = MasterPacket::decode(&buf[at..]).unwrap() else {
            panic!("half a packet")
        };
        at += used;
        if let MasterPacket::Transfer(it) = packet {
            at += it.body_size;
            last = Some((it.offset, it.body_size));
        }
    }
    assert_eq!(last, Some((a.store.min_offset(), 0)));
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_far_behind_keeps_to_the_limit_and_producers_do_not_wait_for_it() {
    let controller = FakeController::start().await;
    let a = Broker::start(&controller, "a").await;
    wait("a leads", || a.is_master()).await;
    let old = "x".repeat(60_000);
    for _ in 0..700 {
        assert_eq!(a.send(&old).1.await, Ack::Acknowledged);
    }
    a.replication.limit_copying(Some(8 << 20));
    let b = Broker::start(&controller, "b").await;
    let progress = || a.replication.status().slaves.first().map(|it| it.progress).unwrap_or_default();
    wait("the master knows when b will have everything", || progress().seconds_left.is_some()).await;
    assert!(progress().bytes_per_second < 12 << 20, "{:?}", progress());
    assert_eq!(a.send("new").1.await, Ack::Acknowledged);
    assert!(b.store.max_offset() < a.store.max_offset(), "the new message has waited for the old ones");

    a.replication.limit_copying(None);
    let both = BTreeSet::from([a.id().await, b.id().await]);
    wait("both are in the set", || controller.set() == both).await;
    assert_eq!(bytes(&a.store), bytes(&b.store));
    for it in [a, b] {
        it.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_brokers_directory_stops_the_start() {
    let controller = FakeController::start().await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("brokerIdentity"), "c#another#1").unwrap();
    let err = Broker::try_start(&controller.address, folder.path()).await.err().unwrap().to_string();
    assert!(err.contains("replica 1 of c/another"), "{err}");
}
