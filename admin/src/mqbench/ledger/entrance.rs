//! One client's way to the master, directly or through the proxy. It reads its route again after each failure.

use super::Setup;
use super::book::Path;
use crate::mqbench::topic::master_of;
use anyhow::{Context, ensure};
use client::{Admin, AdminOptions};
use node::remoting::{Client, ClientOptions};
use parking_lot::Mutex;
use proto::code::response;
use proto::remoting::Frame;
use std::time::Duration;

/// That of RocketMQ's Java client.
pub const TIMEOUT: Duration = Duration::from_secs(3);

pub struct Entrance {
    nameserver: Admin,
    client: Client,
    broker_set: String,
    topic: String,
    /// `None` after a failure.
    master: Mutex<Option<String>>,
}

impl Entrance {
    pub fn new(setup: &Setup, path: Path, topic: &str) -> Entrance {
        let namesrv = if path == Path::Direct { &setup.namesrv } else { &setup.proxy_remoting };
        Entrance {
            nameserver: Admin::new(AdminOptions {
                namesrv: vec![namesrv.clone()],
                timeout: TIMEOUT,
                ..Default::default()
            }),
            client: Client::new(ClientOptions::default()),
            broker_set: setup.broker_set.clone(),
            topic: topic.to_owned(),
            master: Mutex::default(),
        }
    }

    pub async fn master_in_route(&self) -> anyhow::Result<String> {
        master_of(&self.nameserver.topic_route(&self.topic).await?, &self.broker_set).context("the route has no master")
    }

    /// Fails unless the answer is a success, or has one of the `other_codes`.
    pub async fn call(&self, request: Frame, other_codes: &[i32]) -> anyhow::Result<Frame> {
        let known = self.master.lock().clone();
        let master = match known {
            Some(master) => master,
            None => self.master_in_route().await?,
        };
        let answer = self.call_at(&master, request, other_codes).await;
        *self.master.lock() = answer.is_ok().then_some(master);
        answer
    }

    async fn call_at(&self, master: &str, request: Frame, other_codes: &[i32]) -> anyhow::Result<Frame> {
        let answer = self.client.call(master, request, TIMEOUT).await?;
        let Frame { code, remark, .. } = &answer;
        let is_expected = *code == response::SUCCESS || other_codes.contains(code);
        ensure!(is_expected, "{master}: code {code}: {}", remark.as_deref().unwrap_or_default());
        Ok(answer)
    }
}
