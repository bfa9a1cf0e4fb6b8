//! How a slave applies its master's answers.

use super::java::{Polled, poll_java};
use super::*;
use crate::access_control::AccessControl;
use crate::server::Server;
use crate::tests::message;
use bytes::BytesMut;
use catalog::sync::SyncVersion;
use ha::replica::epochs::EpochHistory;
use node::remoting::ClientOptions;
use proto::body::{DataVersion, DelayOffsetTable, SubscriptionGroupWrapper, TopicConfigSerializeWrapper};
use proto::ha::EpochEntry;
use proto::{BrokerId, Epoch};
use queues::Parts;
use store::StoreThreads;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Pause between two reads of the consume queues.
const LOOK: Duration = Duration::from_millis(5);

fn store(root: &std::path::Path) -> StoreThreads {
    let config = crate::Config {
        store_path_root_dir: Some(root.display().to_string()),
        mapped_file_size_commit_log: 1 << 20,
        mapped_file_size_consume_queue: 20_000,
        enable_controller_mode: true,
        ..crate::Config::default()
    };
    Store::open(config.store()).expect("a store").0
}

fn send(master: &Store, topic: &str) -> Offset {
    crate::tests::append(master, &[message(topic, "")])
}

fn copy(master: &Store, slave: &Store, to: Offset) {
    let from = slave.max_offset();
    let bytes = master.slice(from, (to - from) as usize).expect("the log");
    slave.append_replicated(from, &bytes).expect("copied");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_deleted_when_the_log_has_reached_its_deletion() {
    let (a, b) = (tempfile::tempdir().expect("temp dir"), tempfile::tempdir().expect("temp dir"));
    let (master, slave) = (store(a.path()), store(b.path()));
    master.seal_tail().expect("sealed");
    master.open_writes(Epoch(1));
    let first = send(&master, "T");
    let deleted = BTreeMap::from([("T".to_owned(), send(&master, "T"))]);
    copy(&master, &slave, first);
    delete_topics(&slave, &deleted).await.expect("nothing to do yet");
    assert_eq!(slave.deleted_topics(), []);
    copy(&master, &slave, deleted["T"]);
    delete_topics(&slave, &deleted).await.expect("the log has come");
    assert_eq!(slave.deleted_topics(), [("T".to_owned(), deleted["T"])]);
    // If a topic is created again, only its messages from before the deletion go.
    let new = send(&master, "T");
    copy(&master, &slave, new);
    delete_topics(&slave, &deleted).await.expect("nothing to do");
    slave.set_confirm_offset(i64::MAX);
    slave.seal_tail().expect("sealed");
    assert_eq!(slave.queue_ends().first().map(|it| it.end), Some(3));
    for it in [master, slave] {
        it.shutdown().expect("a clean end");
    }
}

/// Answers like a Java master. `topics` are its topics at each poll. Calls `between` after each answer about topics.
async fn java_master(listener: TcpListener, topics: Vec<Vec<&'static str>>, between: impl Fn(usize)) {
    let (mut socket, _) = listener.accept().await.expect("the slave");
    let (mut buffer, mut asked) = (BytesMut::new(), 0);
    loop {
        while let Some(question) = Frame::decode(&mut buffer).expect("a frame") {
            let mut answer = match question.code {
                request::GET_ALL_TOPIC_CONFIG => {
                    let named = |it: &&str| (it.to_string(), catalog::topics::derived(it.to_string(), 1));
                    let table = TopicConfigSerializeWrapper {
                        topic_config_table: topics[asked].iter().map(named).collect(),
                        data_version: DataVersion { counter: asked as i64 + 1, ..DataVersion::default() },
                        ..TopicConfigSerializeWrapper::default()
                    };
                    between(asked);
                    asked += 1;
                    Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&table))
                }
                request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG => Frame::response(response::SUCCESS)
                    .with_body(proto::json::to_vec(&SubscriptionGroupWrapper::default())),
                _ => Frame::error(response::SYSTEM_ERROR, "nothing"),
            };
            answer.opaque = question.opaque;
            let mut out = BytesMut::new();
            answer.encode(&mut out);
            socket.write_all(&out).await.expect("answered");
        }
        if socket.read_buf(&mut buffer).await.expect("read") == 0 {
            return;
        }
    }
}

/// A broker that takes the tables of epoch 1. It writes its own log, so that a test can let that grow.
async fn slave(root: &std::path::Path, stop: &CancellationToken) -> (Arc<Broker>, StoreThreads) {
    catalog::use_small_limits();
    let config = crate::Config {
        broker_name: "b".into(),
        listen_port: 0,
        store_path_root_dir: Some(root.display().to_string()),
        mapped_file_size_commit_log: 1 << 20,
        mapped_file_size_consume_queue: 20_000,
        ..crate::Config::default()
    };
    let (config, store, _, catalog) =
        crate::open(config.named(), None, CancellationToken::new()).await.expect("opened");
    let client = Client::new(ClientOptions::default());
    let ha = config.ha(1).expect("a configuration");
    let replication = ha::Replication::start(ha, store.clone(), client.clone(), stop.clone()).await.expect("started");
    let (address, store_host) = ("127.0.0.1:1".to_owned(), "127.0.0.1:1".parse().expect("an address"));
    let parts = Parts { config, address, store_host, store: store.clone(), replication, catalog };
    let broker = Server::new(parts, AccessControl::default(), client).broker.clone();
    let mut role = broker.role.clone();
    role.wait_for(|it| it.role == Role::Master).await.expect("it writes its own log here");
    broker.catalog.follow(Epoch(1)).await.expect("running");
    (broker, store)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_topic_gets_while_a_java_master_says_that_it_is_gone_stays() {
    let root = tempfile::tempdir().expect("temp dir");
    let stop = CancellationToken::new();
    let (broker, store) = slave(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let old = send(&store, "T");
    while store.dispatched_offset() < old {
        tokio::time::sleep(LOOK).await;
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let master = MasterAddress {
        id: BrokerId(1),
        address: listener.local_addr().expect("bound").to_string(),
        ha_address: None,
        boot_id: None,
    };
    let made_anew = store.clone();
    let master_ends = tokio::spawn(java_master(listener, vec![vec!["T"], vec![]], move |asked| {
        if asked == 1 {
            send(&made_anew, "T");
        }
    }));
    let (following, mut polled) = (FollowedMaster { own: BrokerId(2), master, epoch: Epoch(1) }, Polled::default());
    for _ in 0..2 {
        poll_java(&broker, &client, &following, &mut polled).await.expect("synced");
    }
    assert_eq!(store.deleted_topics(), [("T".to_owned(), old)]);
    let end = store.max_offset();
    while store.dispatched_offset() < end {
        tokio::time::sleep(LOOK).await;
    }
    #[expect(clippy::disallowed_methods, reason = "this slave has only a store")]
    let bounds = store.queue_bounds("T", 0);
    assert_eq!(bounds, Some((1, 2)), "the new message");
    master_ends.abort();
    broker.replication.shutdown().await;
    stop.cancel();
    store.shutdown().expect("a clean end");
}

/// Java's broker with `timerWheelEnable=false` never names a progress, and deletes its old timers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timers_do_not_keep_the_log_under_a_java_master_that_has_none() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let (broker, store) = slave(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let end = send(&broker.store, proto::topic::TIMER_TOPIC);
    while broker.store.dispatched_offset() < end {
        tokio::time::sleep(LOOK).await;
    }
    assert_eq!(broker.timers.first_timer_position().get(), 0);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let master = MasterAddress { id: BrokerId(1), address, ha_address: None, boot_id: None };
    let master_ends = tokio::spawn(java_master(listener, vec![vec![]], |_| {}));
    let following = FollowedMaster { own: BrokerId(2), master, epoch: Epoch(1) };
    poll_java(&broker, &client, &following, &mut Polled::default()).await.expect("synced");
    assert_eq!(broker.timers.first_timer_position().get(), i64::MAX);
    master_ends.abort();
    broker.replication.shutdown().await;
    stop.cancel();
    store.shutdown().expect("a clean end");
}

/// Polls once, and waits until the answer is dealt with.
async fn poll(session: &mut Session<'_>) -> Result<(), SyncError> {
    let shelves = Shelves::new(&session.broker.config);
    session.advance(&shelves).await?;
    while let Next::AwaitLog { .. } = session.next {
        session.advance(&shelves).await?;
    }
    Ok(())
}

/// Answers each poll of a slave with the same tables.
async fn baton_master(listener: TcpListener, version: SyncVersion, body: SyncBody) {
    let (mut socket, _) = listener.accept().await.expect("the slave");
    let (mut buffer, header) = (BytesMut::new(), SyncResponse { version, packing: Packing::Plain, begins: None });
    while socket.read_buf(&mut buffer).await.expect("read") > 0 {
        let Some(question) = Frame::decode(&mut buffer).expect("a frame") else { continue };
        let answer = Frame::response(response::SUCCESS).with_header(&header).with_body(proto::json::to_vec(&body));
        let mut out = BytesMut::new();
        Frame { opaque: question.opaque, ..answer }.encode(&mut out);
        socket.write_all(&out).await.expect("answered");
    }
}

/// A set's first master may be elected after this replica has joined. An operator may then choose this log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_keeps_its_tables_until_its_log_from_the_time_of_fixed_roles_has_matched() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let (broker, store) = slave(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let master = MasterAddress { id: BrokerId(1), address, ha_address: None, boot_id: None };
    let end = send(&broker.store, "T");
    let deleted_topics = [("T".to_owned(), end)].into();
    let (topics, updates) = (Some(Default::default()), Some(Vec::new()));
    let body = SyncBody { topics, updates, deleted_topics, log_end: Some(end), ..SyncBody::default() };
    let master_ends =
        tokio::spawn(baton_master(listener, SyncVersion { master_epoch: Epoch(1), settings: 1, offsets: 0 }, body));
    let following = FollowedMaster { own: BrokerId(2), master, epoch: Epoch(1) };
    let deleted = async |first_epoch_at: Option<Offset>| {
        let history = EpochHistory::from_entries(first_epoch_at.map(|start| EpochEntry { epoch: Epoch(1), start }));
        broker.replication.set_epochs(history.expect("one entry at most"));
        let polled = poll(&mut Session::new(&broker, &client, &following)).await;
        (polled.is_ok(), broker.store.deleted_topics().len())
    };
    assert_eq!([deleted(None).await, deleted(Some(end)).await], [(false, 0); 2]);
    assert_eq!(deleted(Some(0)).await, (true, 1), "an epoch has written this log");
    master_ends.abort();
    broker.replication.shutdown().await;
    stop.cancel();
    store.shutdown().expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_refuses_a_master_that_sends_no_updates() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let (broker, store) = slave(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let master = MasterAddress { id: BrokerId(1), address, ha_address: None, boot_id: None };
    let version = SyncVersion { master_epoch: Epoch(1), settings: 1, offsets: 5 };
    let master_ends = tokio::spawn(baton_master(listener, version, SyncBody::default()));
    let following = FollowedMaster { own: BrokerId(2), master, epoch: Epoch(1) };
    let why = poll(&mut Session::new(&broker, &client, &following)).await.expect_err("refused").to_string();
    assert!(why.ends_with(proto::release::TOO_OLD), "{why}");
    master_ends.abort();
    broker.replication.shutdown().await;
    stop.cancel();
    store.shutdown().expect("a clean end");
}

/// As the next master it would take a delayed message for delivered, whose copy it lacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_takes_no_progress_that_is_ahead_of_its_log() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let (broker, store) = slave(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let master = MasterAddress {
        id: BrokerId(1),
        address: listener.local_addr().expect("bound").to_string(),
        ha_address: None,
        boot_id: None,
    };
    let delays = Box::new(DelayOffsetTable { offset_table: [(3, 7)].into(), ..DelayOffsetTable::default() });
    let update = Arc::new(Update { needs: 1, edits: vec![catalog::Edit::Delays(delays)] });
    let body = SyncBody { updates: Some(vec![update]), log_end: Some(1), ..SyncBody::default() };
    let master_ends =
        tokio::spawn(baton_master(listener, SyncVersion { master_epoch: Epoch(1), settings: 1, offsets: 5 }, body));
    let following = FollowedMaster { own: BrokerId(2), master, epoch: Epoch(1) };
    let mut session = Session::new(&broker, &client, &following);
    let mut delivered = async |log_epoch| {
        let history = EpochHistory::from_entries([EpochEntry { epoch: log_epoch, start: 0 }]);
        broker.replication.set_epochs(history.expect("one entry"));
        poll(&mut session).await.expect("synced");
        broker.catalog.delay_offset(3)
    };
    assert_eq!(delivered(Epoch(1)).await, 0, "the log is too short");
    send(&broker.store, "T");
    assert_eq!(delivered(Epoch(0)).await, 0, "its end is an older master's, and may be cut");
    assert_eq!(delivered(Epoch(1)).await, 7);
    master_ends.abort();
    broker.replication.shutdown().await;
    stop.cancel();
    store.shutdown().expect("a clean end");
}
