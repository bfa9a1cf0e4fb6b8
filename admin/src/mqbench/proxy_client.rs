//! A client of `mqproxy` for the demonstration. It knows nothing of failovers: it reads its route once, sends one
//! message after another, and repeats none.

use super::quick_start::QuickStart;
use super::report::millis;
use super::topic;
use anyhow::Context;
use client::{Admin, AdminOptions};
use node::remoting::{Client, ClientOptions};
use proto::code::{request, response};
use proto::header::{SendMessageRequest, SendMessageResponse};
use proto::properties;
use proto::remoting::Frame;
use serde::Serialize;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const TOPIC: &str = "demo-proxy";
/// That of RocketMQ's Java client.
const SEND_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(1);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Ends its proxy when it is dropped.
pub struct ProxyClient {
    _proxy: ProxyProcess,
    /// The proxy's, for both protocols.
    pub address: String,
    sending: JoinHandle<Experience>,
    stop: CancellationToken,
}

struct ProxyProcess(Child);

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// What the client has gone through.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Experience {
    pub acknowledged: u64,
    pub failed: u64,
    pub lost: u64,
    pub stored_twice: u64,
    pub longest_ack_gap_ms: f64,
    #[serde(skip)]
    next_offset: i64,
    /// Failed sends since the last acknowledgement. Each may be in the queue.
    #[serde(skip)]
    doubtful: i64,
}

impl ProxyClient {
    /// Call it from the main task, as [`super::demo::start`].
    pub async fn start(cluster: &QuickStart) -> anyhow::Result<ProxyClient> {
        let namesrv = cluster.ports.namesrv_address();
        topic::ensure(&Admin::new(AdminOptions { namesrv: vec![namesrv.clone()], ..Default::default() }), TOPIC, 1)
            .await?;
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let log_path = cluster.folder.join("logs/proxy.log");
        let log = std::fs::File::create(&log_path)?;
        let program = cluster.programs.join("mqproxy");
        let mut command = std::process::Command::new(&program);
        command.args(["-n", &namesrv, "bindAddress=127.0.0.1"]);
        command.args(["grpcServerPort", "remotingListenPort"].map(|key| format!("{key}={port}")));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        node::parent::kill_with_us(&mut command);
        let proxy = ProxyProcess(command.spawn().with_context(|| format!("cannot start {}", program.display()))?);
        let routed = tokio::time::timeout(START_TIMEOUT, broker_address(port, cluster.form.broker_set())).await;
        let address = routed.with_context(|| format!("the proxy gives no route; see {}", log_path.display()))?;
        let stop = CancellationToken::new();
        Ok(ProxyClient { _proxy: proxy, sending: tokio::spawn(send(address.clone(), stop.clone())), address, stop })
    }

    pub async fn finish(self) -> anyhow::Result<Experience> {
        self.stop.cancel();
        Ok(self.sending.await?)
    }
}

async fn broker_address(proxy_port: u16, broker_set: &str) -> String {
    let through_proxy =
        Admin::new(AdminOptions { namesrv: vec![format!("127.0.0.1:{proxy_port}")], ..Default::default() });
    loop {
        match through_proxy.topic_route(TOPIC).await.ok().and_then(|route| topic::master_of(&route, broker_set)) {
            Some(address) => return address,
            None => tokio::time::sleep(10 * PAUSE).await,
        }
    }
}

async fn send(address: String, stop: CancellationToken) -> Experience {
    let client = Client::new(ClientOptions::default());
    let mut experience = Experience::default();
    let mut last_ack = Instant::now();
    while stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_some() {
        let answer = client.call(&address, message(), SEND_TIMEOUT).await.ok();
        let answer = answer.filter(|answer| answer.code == response::SUCCESS);
        let offset =
            answer.and_then(|answer| answer.header::<SendMessageResponse>().ok()).map(|sent| sent.queue_offset);
        experience.count(offset);
        experience.longest_ack_gap_ms = experience.longest_ack_gap_ms.max(millis(last_ack.elapsed()));
        if offset.is_some() {
            last_ack = Instant::now();
        }
    }
    experience
}

fn message() -> Frame {
    let mut text = String::new();
    properties::push(&mut text, properties::UNIQ_KEY, &node::unique_key::next(Ipv4Addr::LOCALHOST.into()));
    let header = SendMessageRequest {
        producer_group: TOPIC.to_owned(),
        topic: TOPIC.to_owned(),
        born_timestamp: node::clock::wall_ms(),
        properties: Some(text),
        ..Default::default()
    };
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("through the proxy")
}

impl Experience {
    /// Nobody else writes to the queue, so each message has to get the next offset. `None` is a failed send.
    fn count(&mut self, offset: Option<i64>) {
        let Some(offset) = offset else {
            self.failed += 1;
            self.doubtful += 1;
            return;
        };
        self.acknowledged += 1;
        self.lost += (self.next_offset - offset).max(0) as u64;
        self.stored_twice += (offset - self.next_offset - std::mem::take(&mut self.doubtful)).max(0) as u64;
        self.next_offset = offset + 1;
    }

    pub fn text(&self) -> String {
        let rows = [
            ("acknowledged", super::meter::grouped(self.acknowledged)),
            ("failed sends", self.failed.to_string()),
            ("lost", self.lost.to_string()),
            ("stored twice", self.stored_twice.to_string()),
            ("longest time without an ack", format!("{:.1} ms", self.longest_ack_gap_ms)),
        ];
        let rows = rows.map(|(name, value)| format!("  {name:<30} {value:>14}\n")).concat();
        format!("A client of mqproxy that repeats nothing\n{rows}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_show_lost_and_repeated_messages_and_a_failed_send_may_be_stored() {
        let mut experience = Experience::default();
        [Some(0), Some(1), Some(1), Some(3), None, Some(5)].into_iter().for_each(|offset| experience.count(offset));
        let Experience { acknowledged, failed, lost, stored_twice, .. } = experience;
        assert_eq!([acknowledged, failed, lost, stored_twice], [5, 1, 1, 1]);
    }
}
