//! Measures memory and start of a broker that has many groups or topics.

use super::Scenario;
use super::broker::{Broker, Clients};
use super::requests::{create_groups, create_topics, send};
use super::sending::{PRODUCERS_AT_WORK, QUEUES};
use crate::rate::{self, Work};
use crate::rounds::Place;
use crate::table::Figures;
use admin::mqbench::report::millis;
use node::remoting::ClientOptions;
use proto::code::request;
use proto::header::UpdateConsumerOffsetRequest;
use proto::remoting::Frame;
use proto::topic::retry_topic;
use std::sync::Arc;

const TOPICS: u64 = 10_000;
/// Groups for the memory of one of them, and those beside 10,000 topics.
const MANY_GROUPS: u64 = 10_000;
const SOME_GROUPS: u64 = 1_000;
/// Topics or groups that one request creates.
const AT_ONCE: u64 = 500;

fn topic(number: u64) -> String {
    format!("features-topic-{number}")
}

fn group(number: u64) -> String {
    format!("features-group-{number}")
}

/// Sends a message to each queue of each topic.
struct Messages(Clients);

impl Work for Messages {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let queues = QUEUES as u64;
        self.0.succeed(worker, send(&topic(number / queues), (number % queues) as i32, "", "x")).await?;
        Ok(1)
    }
}

/// Commits an offset for each group in each queue of the first topic.
struct Offsets(Clients);

impl Work for Offsets {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let queues = QUEUES as u64;
        let commit = UpdateConsumerOffsetRequest {
            consumer_group: group(number / queues),
            topic: topic(0),
            queue_id: (number % queues) as i32,
            commit_offset: 1,
        };
        self.0.succeed(worker, Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&commit)).await?;
        Ok(1)
    }
}

async fn add_topics(clients: &Clients, count: u64) -> anyhow::Result<()> {
    for first in (0..count).step_by(AT_ONCE as usize) {
        let names = (first..count.min(first + AT_ONCE)).map(topic);
        clients.succeed(0, create_topics(names, QUEUES)).await?;
    }
    rate::repeat(Arc::new(Messages(clients.clone())), PRODUCERS_AT_WORK, count * QUEUES as u64).await
}

/// Adds groups that have consumed a topic: each has its retry topic and its offsets.
async fn add_groups(clients: &Clients, count: u64) -> anyhow::Result<()> {
    for first in (0..count).step_by(AT_ONCE as usize) {
        let numbers = || first..count.min(first + AT_ONCE);
        clients.succeed(0, create_groups(numbers().map(group))).await?;
        clients.succeed(0, create_topics(numbers().map(|it| retry_topic(&group(it))), 1)).await?;
    }
    rate::repeat(Arc::new(Offsets(clients.clone())), PRODUCERS_AT_WORK, count * QUEUES as u64).await
}

/// The memory is compared after a restart each time, because a broker that was busy has more.
pub(super) async fn groups(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    add_topics(&broker.clients, 1).await?;
    broker.restart().await?;
    let before = broker.idle_mib().await?;
    add_groups(&broker.clients, MANY_GROUPS).await?;
    broker.restart().await?;
    let after = broker.idle_mib().await?;
    let each = (after - before) * 1024.0 / MANY_GROUPS as f64;
    figures.add(Scenario::Groups, "memory of one", "KiB", each);
    Ok(())
}

pub(super) async fn topics(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    add_topics(&broker.clients, TOPICS).await?;
    add_groups(&broker.clients, SOME_GROUPS).await?;
    let busy = broker.idle_mib().await?;
    let restart = broker.restart().await?;
    let mut add = |name, unit, value| figures.add(Scenario::Topics, name, unit, value);
    add("restart → accepts a send", "ms", millis(restart));
    add("idle RSS after the restart", "MiB", broker.idle_mib().await?);
    add("idle RSS after a message to each queue", "MiB", busy);
    Ok(())
}
