//! Guards the speed of sends, replication, pulls and pops by their allocations, which do not depend on the machine.
//! Servers and client run in this process. Lower a limit when you have saved some.

use broker::BrokerRole;
use client::{Admin, AdminOptions, ConsumerOptions, Message, Producer, ProducerOptions, PullConsumer, SendStatus};
use proto::code::request;
use proto::header::{CreateTopicRequest, PopMessageRequest};
use proto::remoting::Frame;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

const TOPIC: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(60);
const ROUNDS: usize = 50;
/// Single sends are so quick that 50 of them may all fall into the time in which a new slave copies the tables.
const SEND_ROUNDS: usize = 2_000;

struct Counting;

/// Those of the servers' threads, and of the client's.
static ALLOCATIONS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];
thread_local!(static IS_CLIENT: Cell<bool> = const { Cell::new(false) });

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: each call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS[usize::from(IS_CLIENT.get())].fetch_add(1, Ordering::Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        unsafe { System.dealloc(memory, layout) }
    }
}

/// The allocations of servers and client for one request. Timers add some now and then, so the best round counts.
async fn allocations(rounds: usize, mut request: impl AsyncFnMut()) -> [usize; 2] {
    let mut fewest = [usize::MAX; 2];
    for _ in 0..rounds {
        ALLOCATIONS.iter().for_each(|it| it.store(0, Ordering::Relaxed));
        request().await;
        fewest = [0, 1].map(|it| fewest[it].min(ALLOCATIONS[it].load(Ordering::Relaxed)));
    }
    fewest
}

/// Starts a nameserver and brokers with these roles. Returns the list of nameservers, and the brokers.
async fn start(root: &Path, roles: &[BrokerRole], stop: &CancellationToken) -> (Vec<String>, Vec<broker::Running>) {
    let (bind_address, rocketmq_home) = ("127.0.0.1".to_owned(), root.display().to_string());
    let config = namesrv::Config { bind_address, listen_port: 0, rocketmq_home, ..Default::default() };
    let namesrv = namesrv::start(config, stop.clone()).await.expect("a nameserver").address.to_string();
    let mut brokers = Vec::new();
    for (role, id) in roles.iter().zip(0..) {
        let config = broker::Config {
            broker_name: "a".into(),
            broker_id: proto::BrokerId(id),
            broker_role: *role,
            bind_address: "127.0.0.1".into(),
            listen_port: 0,
            namesrv_addr: Some(namesrv.clone()),
            store_path_root_dir: Some(root.join(id.to_string()).display().to_string()),
            mapped_file_size_commit_log: 16 << 20,
            disk_space_warning_level_ratio: 100,
            ..Default::default()
        };
        brokers.push(broker::start(config, stop.clone()).await.expect("a broker"));
    }
    (vec![namesrv], brokers)
}

/// The allocations for a send, a batch of 32, a pull of 32, a pop of 32, and 32 sends at once.
async fn measure(namesrv: Vec<String>, master: &str) -> [[usize; 2]; 5] {
    let admin = Admin::new(AdminOptions { timeout: TIMEOUT, ..Default::default() });
    let (topic, consumer_group) = (TOPIC.to_owned(), "billing".to_owned());
    let create = CreateTopicRequest { topic, read_queue_nums: 1, write_queue_nums: 1, perm: 6, ..Default::default() };
    let create = Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&create);
    let options = ProducerOptions { namesrv: namesrv.clone(), send_timeout: TIMEOUT, ..Default::default() };
    let (producer, messages) = (Producer::start(options), vec![Message::new(TOPIC, vec![b'.'; 1024]); 32]);
    let queue = client::MessageQueue { broker_name: "a".into(), topic: TOPIC.into(), queue_id: 0 };
    let send = async || producer.send_to(&messages[0], &queue).await.is_ok_and(|it| it.status == SendStatus::SendOk);
    while admin.succeed(master, create.clone()).await.is_err() || !send().await {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let consumer = PullConsumer::start(ConsumerOptions { namesrv, timeout: TIMEOUT, ..Default::default() });
    let pull = async |from| consumer.pull(&queue, from, 32, Duration::ZERO).await.map(|it| it.next() - from);
    let (topic, max_msg_nums, invisible_time) = (TOPIC.to_owned(), 32, 600_000);
    let pop = PopMessageRequest { consumer_group, topic, max_msg_nums, invisible_time, ..Default::default() };
    let client = node::remoting::Client::new(Default::default());
    let pop = || Frame::request(request::POP_MESSAGE).with_header(&pop);
    let pop = async || client.call(master, pop(), TIMEOUT).await;

    let sends = allocations(SEND_ROUNDS, async || assert!(send().await)).await;
    let batches =
        allocations(ROUNDS, async || _ = producer.send_batch(&messages, Some(&queue)).await.expect("stored")).await;
    while pull(32 * ROUNDS as i64).await.ok() != Some(32) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let pulls = allocations(ROUNDS, async || assert_eq!(pull(0).await.expect("pulled"), 32)).await;
    let pops = allocations(ROUNDS, async || assert!(pop().await.expect("popped").body.len() > 32 * 1024)).await;
    let at_once = async || futures_util::future::join_all((0..32).map(|_| send())).await;
    let pipelines = allocations(ROUNDS, async || assert_eq!(at_once().await, [true; 32])).await;
    [sends, batches, pulls, pops, pipelines]
}

fn of_set(roles: &[BrokerRole]) -> [[usize; 2]; 5] {
    let (root, stop) = (tempfile::tempdir().expect("a folder"), CancellationToken::new());
    let servers = Runtime::new().expect("threads");
    let (namesrv, brokers) = servers.block_on(start(root.path(), roles, &stop));
    let client = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let measured =
        client.block_on(async { tokio::time::timeout(TIMEOUT, measure(namesrv, &brokers[0].address)).await });
    drop(client);
    stop.cancel();
    brokers.into_iter().for_each(|it| servers.block_on(it.finished()).expect("a clean stop"));
    measured.expect("the set takes and delivers messages")
}

#[test]
fn requests_stay_within_their_allocations() {
    IS_CLIENT.set(true);
    let [send, batch, pull, pop, pipeline] = of_set(&[BrokerRole::AsyncMaster]);
    let [replicated, ..] = of_set(&[BrokerRole::SyncMaster, BrokerRole::Slave]);
    let table = [
        ("send", send, [22, 18]),
        ("replicated send", replicated, [33, 18]),
        ("32 sends at once", pipeline, [545, 595]),
        ("batch of 32", batch, [135, 89]),
        ("pull of 32", pull, [26, 114]),
        ("pop of 32", pop, [56, 7]),
    ];
    for (what, counted, limits) in table {
        println!("{what}: {counted:?} allocations of servers and client, at most {limits:?}");
    }
    assert!(table.iter().all(|(_, counted, limits)| (0..2).all(|it| (1..=limits[it]).contains(&counted[it]))));
}
