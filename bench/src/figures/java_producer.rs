//! A client that keeps using one broker's address, and repeats its requests after the broker was killed.

use crate::measuring::TIMEOUT;
use admin::mqbench::{quick_start::Ports, topic};
use anyhow::bail;
use client::{Admin, AdminOptions};
use proto::code::{request, response};
use proto::header::pull_sys_flag;
use proto::remoting::Frame;
use std::time::{Duration, Instant};

/// This is another topic than that of the load, whose messages are checked.
const TOPIC: &str = "figures-visitor";
const PAUSE: Duration = Duration::from_millis(1);

pub struct JavaProducer {
    admin: Admin,
    address: String,
}

impl JavaProducer {
    /// Creates the topic and the group, so that the later requests can succeed.
    pub async fn new(ports: &Ports, address: &str) -> anyhow::Result<JavaProducer> {
        let options = AdminOptions { namesrv: vec![ports.namesrv_address()], timeout: TIMEOUT, ..Default::default() };
        let admin = Admin::new(options);
        topic::ensure(&admin, TOPIC, 1).await?;
        let visitor = JavaProducer { admin, address: address.to_owned() };
        for request in [send(), pull()] {
            visitor.served(request, Instant::now()).await?; // the first pull creates the group
        }
        Ok(visitor)
    }

    /// Returns how long after `since` this broker acknowledged a send, and delivered a message.
    pub async fn served_again(&self, since: Instant) -> anyhow::Result<(Duration, Duration)> {
        tokio::try_join!(self.served(send(), since), self.served(pull(), since))
    }

    async fn served(&self, request: Frame, since: Instant) -> anyhow::Result<Duration> {
        let mut last = String::new();
        while since.elapsed() < TIMEOUT {
            match self.admin.call(&self.address, request.clone()).await {
                Ok(answer) if answer.code == response::SUCCESS => return Ok(since.elapsed()),
                Ok(answer) => last = format!("code {}: {}", answer.code, answer.remark.unwrap_or_default()),
                Err(error) => last = error.to_string(),
            }
            tokio::time::sleep(PAUSE).await;
        }
        bail!("{}: request {} not served within {} s: {last}", self.address, request.code, TIMEOUT.as_secs())
    }
}

fn pull() -> Frame {
    let numbers = ["queueId", "queueOffset", "commitOffset", "suspendTimeoutMillis", "subVersion"];
    let pull = Frame::request(request::PULL_MESSAGE)
        .with_ext("consumerGroup", "figures-visitor")
        .with_ext("topic", TOPIC)
        .with_ext("maxMsgNums", 1)
        .with_ext("sysFlag", pull_sys_flag::SUBSCRIPTION)
        .with_ext("subscription", "*")
        .with_ext("expressionType", "TAG");
    numbers.into_iter().fold(pull, |pull, name| pull.with_ext(name, 0))
}

fn send() -> Frame {
    let born = node::clock::wall_ms();
    let fields = [("a", "mqbench"), ("b", TOPIC), ("c", "TBW102"), ("d", "4"), ("e", "0"), ("f", "0"), ("h", "0")];
    let with = |request: Frame, (key, value): (&str, &str)| request.with_ext(key, value);
    fields.into_iter().fold(Frame::request(request::SEND_MESSAGE_V2).with_ext("g", born), with).with_body("visitor")
}
