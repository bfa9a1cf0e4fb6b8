//! A real broker without controllers (a single master), asked over a real connection.

use crate::{Config, Running};
use node::remoting::{Client, ClientOptions, Signing};
use proto::body::*;
use proto::code::{request, response};
use proto::header::*;
use proto::message::{Record, records};
use proto::remoting::{Frame, PackedFields};
use proto::{BrokerId, Epoch, batch};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

pub(crate) mod access_control;
mod configuration;
mod consumers;
mod dashboard;
mod deleted_topics;
mod filters;
mod held_writes;
mod large;
mod light_queues;
mod limits;
mod new_groups;
mod packs;
mod pipelines;
mod pop;
mod priorities;
mod queries;
mod redelivery;
mod refusals;
mod relayed_repeats;
mod repeats;
mod replies;
mod resets;
mod retry_topics;
mod second_port;
mod sent_on;
pub(crate) mod settings;
mod signatures;
mod slips;
mod timers;
mod traces;
mod traffic;
mod transactions;
mod undeleted_topics;
mod unread;

/// Generous: the machine may be busy, and no test waits this long unless it fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

pub(crate) struct Fixture {
    running: Option<Running>,
    pub(crate) address: String,
    client: Client,
    stop: CancellationToken,
    pub(crate) root: tempfile::TempDir,
}

pub(crate) fn config(root: &std::path::Path) -> Config {
    catalog::use_small_limits();
    Config {
        broker_name: "broker-a".into(),
        bind_address: "127.0.0.1".into(),
        listen_port: 0,
        store_path_root_dir: Some(root.display().to_string()),
        mapped_file_size_commit_log: 1 << 20,
        mapped_file_size_consume_queue: 20_000,
        disk_space_warning_level_ratio: 100,
        ..Config::default()
    }
}

impl Fixture {
    /// This broker as a slave would know it.
    pub(crate) fn as_master(&self) -> ha::MasterAddress {
        ha::MasterAddress { id: BrokerId(1), address: self.address.clone(), ha_address: None, boot_id: None }
    }

    async fn start() -> Fixture {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: impl FnOnce(&mut Config)) -> Fixture {
        Self::start_on(tempfile::tempdir().expect("temp dir"), change).await
    }

    pub(crate) async fn start_on(root: tempfile::TempDir, change: impl FnOnce(&mut Config)) -> Fixture {
        let mut config = config(root.path());
        change(&mut config);
        // With access control the tests ask as the broker's peers do.
        let credentials = config.has_access_control().then(|| config.credentials().expect("readable")).flatten();
        let options = ClientOptions { credentials, signing: Signing::Challenge, ..ClientOptions::default() };
        let (stop, is_slave) = (CancellationToken::new(), config.broker_role == config::BrokerRole::Slave);
        let running = crate::start(config, stop.clone()).await.expect("a broker");
        let client = Client::new(options);
        let fixture = Fixture { address: running.address.clone(), running: Some(running), client, stop, root };
        if is_slave {
            return fixture;
        }
        // Without controllers a broker becomes the master by itself.
        fixture.until(|answer| answer.contains("\"role\":\"master\"")).await;
        // A change without effect ends when this mastership owns the tables. After that no version moves by itself.
        let group = proto::body::SubscriptionGroupConfig { group_name: "TOOLS_CONSUMER".into(), ..Default::default() };
        let same = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP);
        let answer = fixture.call(same.with_body(proto::json::to_vec(&group))).await;
        assert_eq!(answer.code, proto::code::response::SUCCESS, "{:?}", answer.remark);
        fixture
    }

    /// Waits until `holds` accepts /status.json, which the same port serves over HTTP.
    pub(crate) async fn until(&self, holds: impl Fn(&str) -> bool) {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let wait = async {
            loop {
                let mut socket = tokio::net::TcpStream::connect(&self.address).await.expect("connected");
                let ask = b"GET /status.json HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n";
                socket.write_all(ask).await.expect("asked");
                let mut answer = String::new();
                socket.read_to_string(&mut answer).await.expect("answered");
                if holds(&answer) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(DEADLINE, wait).await.expect("the status did not become what it should");
    }

    pub(crate) async fn call(&self, command: Frame) -> Frame {
        self.client.call(&self.address, command, DEADLINE).await.expect("an answer")
    }

    async fn succeed(&self, command: Frame) -> Frame {
        let answer = self.call(command).await;
        assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
        answer
    }

    /// Stores how far the group `CG`, which this creates, has read a queue.
    async fn commit(&self, topic: &str, queue_id: i32, offset: i64) {
        self.create_group("CG", 16).await;
        let commit = Frame::request(request::UPDATE_CONSUMER_OFFSET).with_ext("consumerGroup", "CG");
        self.succeed(commit.with_ext("topic", topic).with_ext("queueId", queue_id).with_ext("commitOffset", offset))
            .await;
    }

    async fn create_group(&self, name: &str, retry_max_times: i32) {
        let group = SubscriptionGroupConfig { group_name: name.into(), retry_max_times, ..Default::default() };
        let create = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP);
        self.succeed(create.with_body(proto::json::to_vec(&group))).await;
    }

    async fn ask(&self, code: i32, header: &impl PackedHeader) -> Frame {
        self.call(Frame::request(code).with_header(header)).await
    }

    pub(crate) fn broker(&self) -> std::sync::Arc<messaging::Broker> {
        self.running.as_ref().and_then(|it| it.broker.upgrade()).expect("the broker runs")
    }

    /// Appends what no client may send.
    fn append(&self, message: proto::message::Message) {
        self.broker().replica.as_master().expect("the master").writer.append(&[message]).expect("appended");
    }

    /// Fails if a group was moved past messages that nobody has given up.
    pub(crate) async fn stop(self) -> tempfile::TempDir {
        assert_eq!(self.broker().groups.recent_skips(), []);
        self.stop_after_skips().await
    }

    pub(crate) async fn stop_after_skips(mut self) -> tempfile::TempDir {
        self.stop.cancel();
        if let Some(running) = self.running.take() {
            running.finished().await.expect("a clean end");
        }
        self.root
    }

    pub(crate) async fn send(&self, topic: &str, queue_id: i32, body: &str) -> Frame {
        self.call(send(topic, queue_id, body, "TAGS\u{1}TagA\u{2}UNIQ_KEY\u{1}k\u{2}")).await
    }

    /// Fills a file of the log, and has the expired ones deleted. Returns whether the log still begins at 0.
    async fn keeps_first_file(&self) -> bool {
        for _ in 0..2 {
            assert_eq!(self.send("T", 0, &"x".repeat(600_000)).await.code, response::SUCCESS);
        }
        self.begins_at_0_after_cleaning().await
    }

    async fn begins_at_0_after_cleaning(&self) -> bool {
        self.until(|it| it.contains("\"dispatchBehind\":0")).await;
        assert_eq!(self.call(Frame::request(request::DELETE_EXPIRED_COMMITLOG)).await.code, response::SUCCESS);
        let info = self.call(Frame::request(request::GET_BROKER_RUNTIME_INFO)).await;
        let info: KvTable = proto::json::from_slice(&info.body).expect("a table");
        info.table["commitLogMinOffset"] == "0"
    }

    pub(crate) async fn pull(
        &self,
        topic: &str,
        offset: i64,
        subscription: &str,
        hold: Duration,
    ) -> (Frame, PullMessageResponse) {
        let answer = self.call(pull(topic, offset, subscription, hold)).await;
        let header = answer.header().expect("a pull answer has all its fields");
        (answer, header)
    }
}

/// Appends to the store of a stopped broker what no client may send.
fn append_offline(root: &std::path::Path, messages: &[proto::message::Message]) {
    let (store, _) = store::Store::open(config(root).store()).expect("the broker's store");
    store.seal_tail().expect("a whole log");
    store.open_writes(Epoch(0));
    crate::tests::append(&store, messages);
    store.shutdown().expect("flushed");
}

pub(crate) fn send_header(topic: &str, queue_id: i32, properties: &str) -> SendMessageRequest {
    SendMessageRequest {
        producer_group: "PG".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 4,
        queue_id,
        born_timestamp: 1,
        properties: Some(properties.into()),
        ..Default::default()
    }
}

fn send(topic: &str, queue_id: i32, body: &str, properties: &str) -> Frame {
    let header = send_header(topic, queue_id, properties);
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body.to_owned())
}

fn pull(topic: &str, offset: i64, subscription: &str, hold: Duration) -> Frame {
    let suspend = if hold.is_zero() { 0 } else { pull_sys_flag::SUSPEND };
    let header = PullMessageRequest {
        consumer_group: "CG".into(),
        topic: topic.into(),
        queue_offset: offset,
        max_msg_nums: 32,
        sys_flag: pull_sys_flag::SUBSCRIPTION | suspend,
        suspend_timeout_millis: hold.as_millis() as i64,
        subscription: Some(subscription.into()),
        ..Default::default()
    };
    Frame::request(request::PULL_MESSAGE).with_header(&header)
}

fn bodies(answer: &Frame) -> Vec<String> {
    let body = |it: Record<'_>| String::from_utf8_lossy(it.body).into_owned();
    records(&answer.body).map(|it| body(it.expect("a whole record"))).collect()
}
