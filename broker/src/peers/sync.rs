//! S13 on a slave: copies topics, groups and consumer offsets from the master.
//!
//! A Baton master answers a long poll (`metadata/sync_protocol`). A Java master does not know this request,
//! so `java` polls it as Java's slaves do. So does a slave with a fixed role, whichever program its master runs.

mod java;
mod returning_master;
mod withheld;

pub(crate) use returning_master::take_over_progress;

use crate::background;
use bytes::{Bytes, BytesMut};
use ha::{MasterAddress, Role};
use java::{ask_queue_ends, follow_java};
use messaging::Broker;
use messaging::catalog::metadata::sync_protocol::{
    Long, MASTER_BOOT_ID, MAX_UNPACKED, Packing, SyncBody, SyncRequest, SyncResponse, SyncVersion, Wanted,
};
use node::remoting::Client;
use proto::code::{request, response};
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, Offset};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use store::{QueueEnd, Store, StoreError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use withheld::Withheld;

/// How long the master may hold the poll.
const WAIT: Duration = Duration::from_secs(5);
/// How much longer this slave waits for the answer.
const GRACE: Duration = Duration::from_secs(3);
/// How long this slave waits until its log reaches the place where a topic was deleted.
const LOG_ARRIVES: Duration = Duration::from_secs(30);
/// The same wait before this slave takes a newer table. A slave whose log is further behind is in no SyncStateSet.
const LOG_KEEPS_UP: Duration = Duration::from_secs(3);
/// How long this slave waits for the log that belongs to the master's progress, before it withholds the progress.
const LOG_IS_NEAR: Duration = Duration::from_millis(100);
/// Time between two looks whether the log has the master's epoch.
const COMPARED_PERIOD: Duration = Duration::from_millis(2);
/// First pause after a failed poll. It is short, because a slave without its master's settings does not join the
/// SyncStateSet.
const RETRY_FIRST: Duration = Duration::from_millis(20);
const RETRY_MOST: Duration = Duration::from_secs(1);

/// Time between two warnings that the metadata is not synced. The first one also waits this long, because the master
/// may just be changing.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The master that this replica follows.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FollowedMaster {
    own: BrokerId,
    master: MasterAddress,
    epoch: Epoch,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SyncError {
    #[error("the consumer offsets cannot be written")]
    OffsetsNotWritten,
    #[error(transparent)]
    Call(#[from] node::remoting::CallError),
    #[error("code {code}: {remark}")]
    Refused { code: i32, remark: String },
    #[error("unreadable answer: {0}")]
    Unreadable(String),
    #[error(transparent)]
    Apply(#[from] messaging::catalog::metadata::MetadataError),
    #[error("{0}")]
    Store(String),
    /// The master may have lost its tables together with its log.
    #[error("this log is no copy of the master's, or not compared yet; topics and offsets stay as they are")]
    NoCopy,
    /// Copied records would lie across the borders of this log's files. Nothing behind the first border could be read.
    #[error(
        "this replica's commit log has files of {own} bytes, the master's have {masters}: it needs \
         `mappedFileSizeCommitLog={masters}`, and a store keeps its size. Follow `Choose the log that stays` in \
         docs/RECOVERY.md"
    )]
    OtherFileSize { own: u64, masters: u64 },
}

pub async fn run(broker: Arc<Broker>, client: Client, stop: CancellationToken) {
    let mut role = broker.role.clone();
    loop {
        let following = following(&mut role);
        let changed = async {
            // The role state also changes with the SyncStateSet. That is no reason to start over.
            while role.changed().await.is_ok() {
                if self::following(&mut role) != following {
                    return;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = changed => {}
            () = follow(&broker, &client, following.as_ref()) => {}
        }
    }
}

fn following(role: &mut watch::Receiver<ha::RoleState>) -> Option<FollowedMaster> {
    let role = role.borrow_and_update();
    match &role.role {
        Role::Slave { master } if !master.address.is_empty() => {
            Some(FollowedMaster { own: role.broker_id, master: master.clone(), epoch: role.master_epoch })
        }
        _ => None,
    }
}

/// The version of a slave that has nothing from any master. The master's answer then has everything.
const NOTHING: SyncVersion = SyncVersion { master_epoch: -1, settings: 0, offsets: 0 };

/// What this replica has from the master that it follows.
struct Synced {
    has: SyncVersion,
    /// The queue ends that the master has sent cover its log up to here. If this replica's log begins later, it needs
    /// newer ones.
    covered_to: Offset,
    /// Deleted topics, each with the end of the master's log at its deletion.
    deleted: BTreeMap<String, Offset>,
    /// The part of `has` that waits for the log.
    withheld: Withheld,
    /// Whether the last poll has succeeded. Otherwise the tables may be newer than `has`, and no delta would fit them.
    takes_delta: bool,
}

impl Synced {
    fn nothing() -> Synced {
        Synced {
            has: NOTHING,
            covered_to: 0,
            deleted: BTreeMap::new(),
            withheld: Withheld::default(),
            takes_delta: false,
        }
    }

    /// Adds the deleted topics that the master names. A topic that its table lacks proves no deletion: the master may
    /// have lost it, or has yet to delete its messages.
    fn on_named(&mut self, named: BTreeMap<String, Offset>) {
        for (topic, below) in named {
            let known = self.deleted.entry(topic).or_default();
            *known = below.max(*known);
        }
    }
}

/// Polls the master until the caller drops this future.
async fn follow(broker: &Arc<Broker>, client: &Client, following: Option<&FollowedMaster>) {
    let Some(following) = following else { return std::future::pending().await };
    if broker.metadata.follow(following.epoch).await.is_err() {
        return std::future::pending().await;
    }
    // The long poll needs epochs: by them a slave notices that the versions of a restarted master begin again.
    if !broker.config.has_controllers() {
        return follow_java(broker, client, following).await;
    }
    let mut synced = Synced::nothing();
    let (mut pause, mut failing_since) = (RETRY_FIRST, Instant::now());
    loop {
        if broker.store.min_offset() > synced.covered_to {
            synced.has = NOTHING;
        }
        let polled = poll(broker, client, following, &mut synced).await;
        synced.takes_delta = polled.is_ok();
        let failed = match polled {
            Ok(()) => {
                (pause, failing_since) = (RETRY_FIRST, Instant::now());
                continue;
            }
            Err(SyncError::Refused { code: response::REQUEST_CODE_NOT_SUPPORTED, .. }) => {
                tracing::info!(
                    master = following.master.address,
                    "the master is no Baton broker; polling as Java slaves do"
                );
                return follow_java(broker, client, following).await;
            }
            Err(error) => error,
        };
        let master = &following.master.address;
        if failing_since.elapsed() < WARNING_INTERVAL {
            tracing::debug!(master, error = %failed, "metadata not synced, trying again");
        } else {
            failing_since = Instant::now();
            let effect = "this replica joins the SyncStateSet only with its master's topics and offsets";
            tracing::warn!(master, error = %failed, effect, "metadata is not synced; trying again each second");
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_MOST);
    }
}

/// Polls the master once. Its settings are applied and durable when this returns, so that the next poll may
/// acknowledge them. Its progress may be withheld.
async fn poll(
    broker: &Arc<Broker>,
    client: &Client,
    following: &FollowedMaster,
    synced: &mut Synced,
) -> Result<(), SyncError> {
    let has = synced.has;
    // This slave joins the SyncStateSet as soon as its log is there, and needs the progress then.
    if let Some(end) = synced.withheld.first_end() {
        wait_for_shared_log(broker, following.epoch, end).await;
    }
    let wait = if synced.withheld.is_empty() { WAIT.as_millis() as u64 } else { 0 };
    let takes_delta = synced.takes_delta && !broker.metadata.is_lost();
    let request = SyncRequest {
        broker_id: following.own,
        has,
        wait,
        takes: Packing::Zlib,
        takes_delta,
        wants: Wanted::Beginning,
    };
    let (own_begin, own_end) = (broker.store.min_offset(), broker.store.max_offset());
    let (SyncResponse { version, packing, .. }, packed) =
        ask_master(client, &following.master, &broker.config.broker_name, request).await?;
    if version == has && synced.withheld.is_empty() {
        return delete_topics(&broker.store, &synced.deleted).await;
    }
    if version.master_epoch != following.epoch {
        // S2: this replica takes no tables of another mastership. The controllers soon tell it which master counts.
        let remark = format!("tables of epoch {}, want {}", version.master_epoch, following.epoch);
        return Err(SyncError::Refused { code: response::SERVICE_NOT_AVAILABLE, remark });
    }
    // If an operator keeps this log, it needs its own topics and offsets.
    if broker.replication.may_keep_other_log() {
        return Err(SyncError::NoCopy);
    }
    let read = move || parse(&packing.unpack(packed).map_err(|error| SyncError::Unreadable(error.to_string()))?);
    let mut body: SyncBody =
        node::task::computing(read).await.map_err(|it| SyncError::Unreadable(it.to_string()))??;
    if !body.users_with_secret.is_empty() {
        let lacks_secret = || SyncError::Unreadable("its users need the shared secret".to_owned());
        body.put_secret(&broker.config.credentials().ok().flatten().ok_or_else(lacks_secret)?.1);
    }
    let own_size = broker.store.log_file_size();
    if let Some(masters) = body.log_file_size.filter(|it| *it != own_size) {
        return Err(SyncError::OtherFileSize { own: own_size, masters });
    }
    let (ends, log_end) = (std::mem::take(&mut body.queue_ends), body.log_end);
    if has.master_epoch != version.master_epoch {
        log_undone_deletions(&broker.store, &body);
    }
    let begins = from_table(std::mem::take(&mut body.queue_begins));
    if body.has_settings() {
        synced.on_named(std::mem::take(&mut body.deleted_topics));
    }
    // The table that this slave has marks these topics, and the new one does not. If this slave became the master in
    // between, it would not know that it has to finish the deletion.
    let _keeps_up = finish_deletions(&broker.store, &synced.deleted, LOG_KEEPS_UP).await;
    let mut withheld = std::mem::take(&mut synced.withheld);
    if !withheld.is_empty() {
        // If this poll fails, the next one asks for all offsets.
        synced.has.offsets = 0;
    }
    let shared_end = wait_for_shared_log(broker, following.epoch, body.confirm_offset.unwrap_or(0)).await;
    withheld.choose(&mut body, version.offsets, shared_end, &broker.metadata.offsets());
    let (is_whole, has_reset) = (body.whole_offsets, body.has_reset());
    apply(broker, version, body).await?;
    let is_first = has.master_epoch != version.master_epoch;
    if is_first {
        let ends = match log_end {
            Some(_) => from_table(ends),
            None => ask_queue_ends(broker, client, following).await?,
        };
        raise_queue_ends(broker, ends).await?;
        // A log that begins after the master's end is yet to be cut. The maximum keeps this slave from asking for the
        // queue ends again and again.
        synced.covered_to = log_end.unwrap_or(own_end).max(own_begin);
    } else if !ends.is_empty() {
        in_store(&broker.store, move |store| store.keep_queue_ends(&from_table(ends))).await?;
    }
    // Other offsets are written every few seconds. A successor whose file lacks a group would let it begin at the end
    // of its queues.
    if is_first || is_whole || has_reset {
        background::save_offsets_now(broker).await.then_some(()).ok_or(SyncError::OffsetsNotWritten)?;
        background::save_delays_now(broker).await;
    }
    finish_deletions(&broker.store, &synced.deleted, LOG_ARRIVES).await?;
    if !begins.is_empty() {
        in_store(&broker.store, move |store| store.keep_queue_begins(begins)).await?;
    }
    // Nothing of these is left in the log.
    synced.deleted.retain(|_, below| *below > broker.store.min_offset());
    let offsets = withheld.acknowledged(version.offsets);
    (synced.has, synced.withheld) = (SyncVersion { offsets, ..version }, withheld);
    Ok(())
}

/// Sends a request to the master. Returns the whole answer, also if it came in parts.
pub(crate) async fn ask_master(
    client: &Client,
    master: &MasterAddress,
    broker_set: &str,
    request: SyncRequest,
) -> Result<(SyncResponse, Bytes), SyncError> {
    let ask = async |wants| {
        let mut command = Frame::request(request::BATON_METADATA_SYNC)
            .with_header(&SyncRequest { wants, ..request })
            .with_ext(crate::wire::BROKER_SET, broker_set);
        if let Some(boot_id) = &master.boot_id {
            command = command.with_ext(MASTER_BOOT_ID, boot_id);
        }
        succeeded(client.call(&master.address, command, WAIT + GRACE).await?)
    };
    let first = ask(request.wants).await?;
    let header: SyncResponse = first.header().map_err(|error| SyncError::Unreadable(error.to_string()))?;
    let Some(Long { answer, size }) = header.begins else { return Ok((header, first.body)) };
    if !(0..=MAX_UNPACKED as i64).contains(&size) {
        return Err(SyncError::Unreadable(format!("an answer of {size} bytes: want at most {MAX_UNPACKED}")));
    }
    let mut body = BytesMut::from(first.body);
    while (body.len() as i64) < size {
        let part = ask(Wanted::Rest { answer, from: body.len() as i64 }).await?.body;
        if part.is_empty() {
            return Err(SyncError::Unreadable(format!("an answer of {size} bytes ends at {}", body.len())));
        }
        body.extend_from_slice(&part);
    }
    Ok((header, body.freeze()))
}

/// Waits a moment until this log equals that of the master of `epoch` up to `end`. Returns how far it is known to.
/// Until the log has that epoch, its end may be bytes of an older master, which are yet to be cut (S9).
async fn wait_for_shared_log(broker: &Broker, epoch: Epoch, end: Offset) -> Offset {
    let is_compared = || broker.replication.log_epoch() >= epoch;
    let reached = async {
        while end > 0 && !is_compared() {
            tokio::time::sleep(COMPARED_PERIOD).await;
        }
        wait_for_log(&broker.store, end, LOG_IS_NEAR).await;
    };
    let _is_behind = tokio::time::timeout(LOG_IS_NEAR, reached).await;
    if is_compared() { broker.store.max_offset() } else { 0 }
}

/// Waits until this log reaches `end`, for `longest` at most.
async fn wait_for_log(store: &Store, end: Offset, longest: Duration) {
    let mut own = store.watch_max();
    let _is_behind = tokio::time::timeout(longest, own.wait_for(|it| *it >= end)).await.is_err();
}

/// Applies and persists the master's tables. Returns the topics that they no longer have.
async fn apply(broker: &Arc<Broker>, version: SyncVersion, body: SyncBody) -> Result<Vec<String>, SyncError> {
    let topics_changed = body.topics.is_some() || body.delta.as_ref().is_some_and(|it| it.topics.changes_table());
    let is_reset = body.reset_queues.is_some();
    let replaced = broker.metadata.replace(version, body).await?;
    if is_reset {
        // Consumers may read from this replica.
        broker.consumption.long_polling.wake_all();
    }
    if topics_changed {
        broker.register_topics();
    }
    replaced.removed_topics.iter().for_each(|it| messaging::catalog::deletions::forget(broker, it));
    Ok(replaced.removed_topics)
}

/// Deletes the messages of deleted topics, once this log reaches the place where the master's log ended at the
/// deletion.
async fn delete_topics(store: &Arc<Store>, deleted: &BTreeMap<String, Offset>) -> Result<(), SyncError> {
    if deleted.is_empty() {
        return Ok(());
    }
    let known: BTreeMap<String, Offset> = store.deleted_topics().into_iter().collect();
    let (begin, end) = (store.min_offset(), store.max_offset());
    // Below the log's beginning there is nothing left to delete.
    let is_due = |it: &(&String, &Offset)| (begin + 1..=end).contains(it.1) && known.get(it.0) < Some(it.1);
    let mut due: Vec<_> = deleted.iter().filter(is_due).collect();
    // Each deletion reads the log between its offset and the end of the queues, so keep near that end.
    due.sort_by_key(|it| it.1);
    for (topic, below) in due {
        let (topic, below) = (topic.clone(), *below);
        in_store(store, move |store| store.delete_topic_below(&topic, below)).await?;
    }
    Ok(())
}

/// Waits until all deletions are carried out. Only then may this slave acknowledge the master's version. After a
/// promotion it would not know the remaining deletions, and a topic that is created again would have its old messages.
async fn finish_deletions(
    store: &Arc<Store>,
    deleted: &BTreeMap<String, Offset>,
    longest: Duration,
) -> Result<(), SyncError> {
    let (deadline, mut ends) = (tokio::time::Instant::now() + longest, store.watch_max());
    loop {
        let end = store.max_offset();
        delete_topics(store, deleted).await?;
        let Some(next) = deleted.values().copied().filter(|it| *it > end).min() else { return Ok(()) };
        if !tokio::time::timeout_at(deadline, ends.wait_for(|end| *end >= next)).await.is_ok_and(|it| it.is_ok()) {
            return Err(SyncError::Store(format!("the log ends at {end}, a topic was deleted at {next}")));
        }
    }
}

/// An unclean election or a backup may have brought a topic back. This store cannot take its deletion back.
fn log_undone_deletions(store: &Store, masters: &SyncBody) {
    let Some((table, begin)) = masters.topics.as_ref().zip(masters.log_begin) else { return };
    for (topic, below) in store.deleted_topics() {
        if below > begin
            && table.topic_config_table.contains_key(&topic)
            && !masters.deleted_topics.contains_key(&topic)
        {
            let advice = "to keep them, follow `Copy a replica anew` in docs/RECOVERY.md";
            tracing::error!(topic, advice, "the master serves messages that this replica has deleted with their topic");
        }
    }
}

fn from_table(ends: BTreeMap<String, BTreeMap<i32, i64>>) -> Vec<QueueEnd> {
    let of_topic = |(topic, queues): (String, BTreeMap<i32, i64>)| {
        queues.into_iter().map(move |(queue_id, end)| QueueEnd { topic: topic.clone(), queue_id, end })
    };
    ends.into_iter().flat_map(of_topic).collect()
}

async fn raise_queue_ends(broker: &Arc<Broker>, ends: Vec<QueueEnd>) -> Result<(), SyncError> {
    in_store(&broker.store, move |store| store.raise_queue_ends(&ends)).await
}

async fn in_store(
    store: &Arc<Store>,
    work: impl FnOnce(&Store) -> Result<(), StoreError> + Send + 'static,
) -> Result<(), SyncError> {
    let store = store.clone();
    match node::task::blocking(move || work(&store)).await {
        Ok(done) => done.map_err(|error| SyncError::Store(error.to_string())),
        Err(error) => Err(SyncError::Store(error.to_string())),
    }
}

fn succeeded(answer: Frame) -> Result<Frame, SyncError> {
    match answer.code {
        response::SUCCESS => Ok(answer),
        code => Err(SyncError::Refused { code, remark: answer.remark.unwrap_or_default() }),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, SyncError> {
    proto::json::from_slice(body).map_err(|error| SyncError::Unreadable(error.to_string()))
}

#[cfg(test)]
mod tests;
