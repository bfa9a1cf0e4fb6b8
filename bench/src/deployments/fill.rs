//! Fills the commit log of a broker with messages of 1 KiB, many in each request.

use super::cluster::Cluster;
use crate::rate::{self, Work};
use admin::mqbench::topic;
use anyhow::ensure;
use client::{Message, Producer, ProducerOptions, SendStatus};
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "deployments-log";
const SIZE: usize = 1024;
/// Messages in one request.
const BATCH: usize = 64;
/// The number of requests under way.
const UNDER_WAY: usize = 16;
/// The disk may hold up a request while it writes what came before.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

struct Batches {
    producer: Producer,
    batch: Vec<Message>,
}

impl Work for Batches {
    async fn once(&self, _: usize, _: u64) -> anyhow::Result<u64> {
        let sent = self.producer.send_batch(&self.batch, None).await?;
        ensure!(sent.status == SendStatus::SendOk, "{} answered {:?}", sent.address, sent.status);
        Ok(self.batch.len() as u64)
    }
}

/// Sends messages until the log of an empty broker has `size` bytes. Returns where it ends.
pub(super) async fn fill(cluster: &Cluster, broker: &str, size: u64) -> anyhow::Result<u64> {
    topic::ensure(&cluster.admin, TOPIC, 1).await?;
    let options =
        ProducerOptions { namesrv: cluster.namesrv(), send_timeout: SEND_TIMEOUT, ..ProducerOptions::default() };
    let batch = vec![Message::new(TOPIC, vec![b'x'; SIZE]); BATCH];
    let batches = Arc::new(Batches { producer: Producer::start(options), batch });
    let before = cluster.log_end(broker).await?;
    batches.once(0, 0).await?;
    let each = (cluster.log_end(broker).await? - before).max(1);
    eprintln!("sending {} GiB", size >> 30);
    rate::repeat(batches, UNDER_WAY, size.div_ceil(each)).await?;
    cluster.log_end(broker).await
}
