//! Sends and receives by gRPC (`--grpc`), at the masters of a topic. It measures throughput, and follows no failover.

use super::access::Access;
use super::load::Sender;
use super::meter::Meter;
use anyhow::{Context, ensure};
use node::clock::wall_ms;
use node::remoting::ClientOptions;
use proto::MASTER_ID;
use proto::body::TopicRouteData;
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{self, Code, Resource};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

const GROUP: &str = "mqbench-grpc";
pub const INVISIBLE_MS: i64 = 30_000;

pub struct Endpoint {
    client: node::grpc::Client,
    address: String,
    broker_set: String,
    topic: Resource,
    timeout: Duration,
    pub invisible_ms: i64,
}

/// Opens `count` connections, to the masters in turn. Their calls have this `timeout`.
pub(super) async fn connect(
    route: &TopicRouteData,
    topic: &str,
    count: usize,
    timeout: Duration,
    access: &Access,
) -> anyhow::Result<Vec<Endpoint>> {
    let options = access.grpc()?;
    let masters = route.broker_datas.iter().filter_map(|it| Some((&it.broker_name, it.broker_addrs.get(&MASTER_ID)?)));
    let mut all = Vec::new();
    for (number, (broker_set, address)) in masters.cycle().take(count).enumerate() {
        all.push(Endpoint::connect(broker_set, address, topic, number, timeout, &options).await?);
    }
    ensure!(!all.is_empty(), "no broker set of topic {topic} has a master now");
    Ok(all)
}

fn check(status: Option<v2::Status>) -> anyhow::Result<()> {
    let status = status.context("an answer without a status")?;
    ensure!(matches!(status.code(), Code::Ok | Code::MessageNotFound), "{}: {}", status.code, status.message);
    Ok(())
}

impl Sender for Endpoint {
    async fn send(&self, bodies: impl Iterator<Item = Vec<u8>> + Send) -> anyhow::Result<String> {
        let message = |body: Vec<u8>| {
            let system_properties = Some(v2::SystemProperties {
                message_id: node::unique_key::next(Ipv4Addr::LOCALHOST.into()),
                born_timestamp: Some(v2::Timestamp::from_ms(wall_ms())),
                ..Default::default()
            });
            let (topic, body) = (Some(self.topic.clone()), body.into());
            v2::Message { topic, system_properties, body, ..Default::default() }
        };
        let request = v2::SendMessageRequest { messages: bodies.map(message).collect() };
        let answer: v2::StatusResponse =
            tokio::time::timeout(self.timeout, self.client.unary("SendMessage", &request)).await??;
        check(answer.status).map(|()| self.address.clone())
    }
}

impl Endpoint {
    /// `number` tells the clients of this process apart.
    pub async fn connect(
        broker_set: &str,
        address: &str,
        topic: &str,
        number: usize,
        timeout: Duration,
        options: &ClientOptions,
    ) -> anyhow::Result<Endpoint> {
        let id = format!("mqbench@{}@{number}", std::process::id());
        let mut client = node::grpc::Client::connect(address, &id, options).await?;
        client.headers.insert(proto::grpc::TIMEOUT, format!("{}m", timeout.as_millis()).parse()?);
        // The answers depend on the SDK, and most users have this one.
        client.headers.insert(proto::grpc::LANGUAGE, "JAVA".parse()?);
        let topic = Resource::named(topic);
        Ok(Endpoint {
            client,
            address: address.to_owned(),
            broker_set: broker_set.to_owned(),
            topic,
            timeout,
            invisible_ms: INVISIBLE_MS,
        })
    }

    /// Receives and acknowledges one batch. False if there was none within `wait`.
    pub async fn consume(
        &self,
        batch_size: i32,
        wait: Duration,
        size: Option<usize>,
        meter: &Meter,
    ) -> anyhow::Result<bool> {
        let since = Instant::now();
        let messages = self.receive(GROUP, batch_size, wait).await?;
        if messages.is_empty() {
            return Ok(false);
        }
        meter.read(since.elapsed(), messages.iter().map(|message| message.body.len()), size, &self.broker_set);
        self.ack(GROUP, messages.into_iter().map(ack_entry).collect()).await.map(|()| true)
    }

    pub async fn receive(&self, group: &str, batch_size: i32, wait: Duration) -> anyhow::Result<Vec<v2::Message>> {
        let broker = Some(v2::Broker { name: self.broker_set.clone(), ..Default::default() });
        let request = v2::ReceiveMessageRequest {
            group: Some(Resource::named(group)),
            message_queue: Some(v2::MessageQueue { topic: Some(self.topic.clone()), broker, ..Default::default() }),
            batch_size,
            invisible_duration: Some(v2::Duration::from_ms(self.invisible_ms)),
            long_polling_timeout: Some(v2::Duration::from_ms(wait.as_millis() as i64)),
            ..Default::default()
        };
        let mut messages = Vec::new();
        for answer in self.client.streamed::<v2::ReceiveMessageResponse>("ReceiveMessage", &request).await? {
            match answer.content {
                Some(Content::Status(status)) => check(Some(status))?,
                Some(Content::Message(message)) => messages.push(*message),
                _ => {}
            }
        }
        Ok(messages)
    }

    pub async fn ack(&self, group: &str, entries: Vec<v2::AckMessageEntry>) -> anyhow::Result<()> {
        let request =
            v2::AckMessageRequest { group: Some(Resource::named(group)), topic: Some(self.topic.clone()), entries };
        let answer: v2::StatusResponse = self.client.unary("AckMessage", &request).await?;
        check(answer.status)
    }
}

pub fn ack_entry(message: v2::Message) -> v2::AckMessageEntry {
    let system = message.system_properties.unwrap_or_default();
    v2::AckMessageEntry { message_id: system.message_id, receipt_handle: system.receipt_handle.unwrap_or_default() }
}
