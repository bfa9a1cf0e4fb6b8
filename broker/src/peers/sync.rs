//! S13 on a slave: copies the tables from the master. [`Follower`] decides, and this file carries that out.
//!
//! A Baton master answers a long poll ([`catalog::sync`]). A Java master does not know this request,
//! so `java` polls it as Java's slaves do. So does a slave with a fixed role, whichever program its master runs.

mod java;
mod returning_master;

pub(crate) use returning_master::take_over_progress;

use crate::background;
use crate::packs::{Shelves, lacks_any};
use crate::peers::queue_tables::from_table;
use crate::server::Server;
use bytes::{Bytes, BytesMut};
use catalog::follower::{Follower, Input, Log, Next, Output};
use catalog::sync::{Long, MASTER_BOOT_ID, MAX_UNPACKED, Packing, SyncBody, SyncRequest, SyncResponse, Wanted};
use catalog::{PackTable, Update};
use ha::{MasterAddress, Role};
use java::follow_java;
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::Client;
use proto::code::{request, response};
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, Offset};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::{QueueEnd, Store, StoreError};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long the master may hold the poll.
const WAIT: Duration = Duration::from_secs(5);
/// The same while this slave fetches packs. Only its next poll tells that it has them.
const WAIT_WITHOUT_PACKS: Duration = Duration::from_millis(250);
/// How much longer this slave waits for the answer.
const GRACE: Duration = Duration::from_secs(3);
/// An answer of up to so many bytes is decoded faster than another thread is woken.
const SMALL_ANSWER: usize = 32 << 10;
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
    Apply(#[from] catalog::CatalogError),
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

pub async fn run(server: Arc<Server>, client: Client, stop: CancellationToken) {
    let mut role = server.broker.role.clone();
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
            () = follow(&server, &client, following.as_ref()) => {}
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

/// Polls the master until the caller drops this future.
async fn follow(server: &Server, client: &Client, following: Option<&FollowedMaster>) {
    let broker = &server.broker;
    let Some(following) = following else { return std::future::pending().await };
    if broker.catalog.follow(following.epoch).await.is_err() {
        return std::future::pending().await;
    }
    // The long poll needs epochs: by them a slave notices that the versions of a restarted master begin again.
    if !broker.config.has_controllers() {
        return follow_java(broker, client, following).await;
    }
    let mut session = Session::new(broker, client, following);
    let (mut pause, mut failing_since) = (RETRY_FIRST, Instant::now());
    loop {
        let failed = match session.advance(&server.shelves).await {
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

/// Copies the tables of one mastership.
struct Session<'a> {
    broker: &'a Arc<Broker>,
    client: &'a Client,
    following: &'a FollowedMaster,
    follower: Follower,
    next: Next,
    /// Whether the master has listed packs, which the catalog may not have yet.
    has_heard_of_packs: bool,
    /// The list and the beginning of the log with which this replica was last found to lack no pack.
    complete_with: Option<(PackTable, Offset)>,
}

impl<'a> Session<'a> {
    fn new(broker: &'a Arc<Broker>, client: &'a Client, following: &'a FollowedMaster) -> Session<'a> {
        Session {
            broker,
            client,
            following,
            follower: Follower::default(),
            next: Next::FIRST,
            has_heard_of_packs: false,
            complete_with: None,
        }
    }

    /// Such a replica must not join the SyncStateSet.
    fn lacks_packs(&mut self, shelves: &Shelves, applied: u64) -> bool {
        let now = Some((self.broker.queues.pack_table(), self.broker.store.min_offset()));
        if self.complete_with != now {
            self.complete_with = now.filter(|_| !lacks_any(self.broker, shelves));
        }
        self.complete_with.is_none() || (self.has_heard_of_packs && applied == 0)
    }

    /// Polls or waits once, and carries out what follows from that.
    async fn advance(&mut self, shelves: &Shelves) -> Result<(), SyncError> {
        let Broker { store, replication, config, catalog, .. } = &**self.broker;
        let input = match self.next {
            Next::Poll { has, applied, may_be_held } => {
                let lacks_packs = self.lacks_packs(shelves, applied);
                let wait = if lacks_packs { WAIT_WITHOUT_PACKS } else { WAIT };
                let request = SyncRequest {
                    broker_id: self.following.own,
                    has,
                    applied,
                    is_learner: config.async_learner || lacks_packs,
                    wait: if may_be_held { wait.as_millis() as u64 } else { 0 },
                    takes_delta: !catalog.is_lost(),
                    // Only the first answer of a mastership is likely to be no delta, and polls are many.
                    declaration: (has.master_epoch != self.following.epoch && !catalog.is_lost())
                        .then(|| catalog.settings().declaration.attached_version())
                        .flatten(),
                    wants: Wanted::Beginning,
                };
                self.poll(request).await?
            }
            Next::AwaitLog { end, until } => {
                let longest = Duration::from_millis(until.saturating_sub(monotonic_ms()));
                match end {
                    Some(end) => wait_for_log(store, end, longest).await,
                    None => {
                        _ = tokio::time::timeout(longest, replication.log_epoch_reached(self.following.epoch)).await
                    }
                }
                Input::Woken
            }
        };
        if let Input::Answer(_, body) = &input {
            self.has_heard_of_packs |= body.updates.iter().flatten().any(|it| it.lists_packs());
        }
        // The epoch first, because the log is cut before it gets that.
        let has_masters_epoch = replication.log_epoch() >= self.following.epoch;
        let log = Log { begin: store.min_offset(), end: store.max_offset(), has_masters_epoch };
        let mut outputs = Vec::new();
        self.next = self.follower.step(monotonic_ms(), log, input, &mut outputs);
        for output in outputs {
            if let Err(error) = self.carry_out(output).await {
                *self = Session::new(self.broker, self.client, self.following);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Fails unless the answer is one that this replica may take.
    async fn poll(&self, request: SyncRequest) -> Result<Input, SyncError> {
        let Broker { store, replication, config, .. } = &**self.broker;
        let FollowedMaster { master, epoch, .. } = self.following;
        let (SyncResponse { version, packing, .. }, packed) =
            ask_master(self.client, master, &config.broker_name, request).await?;
        if version.master_epoch != *epoch {
            // S2: this replica takes no tables of another mastership. The controllers soon tell it which master counts.
            let remark = format!("tables of epoch {}, want {epoch}", version.master_epoch);
            return Err(SyncError::Refused { code: response::SERVICE_NOT_AVAILABLE, remark });
        }
        // If an operator keeps this log, it needs its own topics and offsets.
        if replication.may_keep_other_log() {
            return Err(SyncError::NoCopy);
        }
        let mut body = decode(packing, packed).await?;
        // This replica would acknowledge progress that it does not have.
        if version != request.has && body.updates.is_none() {
            return Err(SyncError::Unreadable(proto::release::TOO_OLD.to_owned()));
        }
        if !body.users_with_secret.is_empty() {
            let lacks_secret = || SyncError::Unreadable("its users need the shared secret".to_owned());
            body.put_secret(&config.credentials().ok().flatten().ok_or_else(lacks_secret)?.1);
        }
        if let Some(masters) = body.log_file_size.filter(|size| *size != store.log_file_size()) {
            return Err(SyncError::OtherFileSize { own: store.log_file_size(), masters });
        }
        if request.has.master_epoch != *epoch {
            log_undone_deletions(store, &body);
        }
        Ok(Input::Answer(version, body))
    }

    async fn carry_out(&self, output: Output) -> Result<(), SyncError> {
        let Session { broker, following, .. } = *self;
        let store = &broker.store;
        match output {
            Output::DeleteTopics(deleted) => delete_topics(store, &not_undone(broker, deleted)).await,
            Output::Apply { settings, updates } => apply(broker, following.epoch, settings, updates).await.map(drop),
            Output::RaiseQueueEnds(ends) => raise_queue_ends(broker, from_table(ends)).await,
            Output::KeepQueueEnds(ends) => in_store(store, |store| store.keep_queue_ends(&from_table(ends))).await,
            Output::KeepQueueBegins(begins) => {
                in_store(store, |store| store.keep_queue_begins(from_table(begins))).await
            }
            Output::SaveProgress => {
                // All consumers wait for a member, whose files have the set's earlier progress. So have those of a
                // spare, which would never be as fast as the members if it wrote more.
                let has_files = broker.role.borrow().is_member_or_spare();
                if has_files && broker.catalog.save_journal(background::flushed(store)).await {
                    return Ok(());
                }
                background::save_offsets_now(broker).await.then_some(()).ok_or(SyncError::OffsetsNotWritten)?;
                background::save_delays_now(broker).await;
                Ok(())
            }
        }
    }
}

async fn decode(packing: Packing, packed: Bytes) -> Result<Box<SyncBody>, SyncError> {
    if packing == Packing::Plain && packed.len() <= SMALL_ANSWER {
        return parse(&packed);
    }
    let read = move || parse(&packing.unpack(packed).map_err(|error| SyncError::Unreadable(error.to_string()))?);
    node::task::computing(read).await.map_err(|error| SyncError::Unreadable(error.to_string()))?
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

/// Waits until this log reaches `end`, for `longest` at most.
async fn wait_for_log(store: &Store, end: Offset, longest: Duration) {
    let mut own = store.watch_max();
    let _is_behind = tokio::time::timeout(longest, own.wait_for(|it| *it >= end)).await.is_err();
}

/// Applies and persists the master's tables. Returns the topics that they no longer have.
async fn apply(
    broker: &Broker,
    epoch: Epoch,
    settings: Option<Box<SyncBody>>,
    updates: Vec<Arc<Update>>,
) -> Result<Vec<String>, SyncError> {
    let topics_changed = settings.as_ref().is_some_and(|settings| settings.changes_topics());
    let is_reset = updates.iter().any(|update| update.has_reset());
    // An empty answer syncs nothing, and would make an idle slave's disk look faster than the master's.
    let only_syncs_journal =
        settings.is_none() && !updates.is_empty() && updates.iter().all(|update| !update.is_snapshot());
    let began = node::clock::monotonic_ms();
    let removed_topics = broker.catalog.apply(epoch, settings, updates).await?;
    if only_syncs_journal {
        broker.store.count_sync(node::clock::monotonic_ms().saturating_sub(began));
    }
    if is_reset {
        // Consumers may read from this replica.
        broker.groups.long_polling().wake_all();
    }
    if topics_changed {
        broker.topics.register_topics();
    }
    removed_topics.iter().for_each(|it| messaging::forget_deleted(broker, it));
    Ok(removed_topics)
}

/// Deletes the messages of deleted topics, once this log reaches the place where the master's log ended at the
/// deletion.
pub(crate) async fn delete_topics(store: &Arc<Store>, deleted: &BTreeMap<String, Offset>) -> Result<(), SyncError> {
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

/// The deletions that still count. A master names one until its own store has undone it, and a follower remembers it.
fn not_undone(broker: &Broker, mut deleted: BTreeMap<String, Offset>) -> BTreeMap<String, Offset> {
    for (topic, mark) in &broker.catalog.settings().topics.deleted().undeleted {
        if let Some(below) = deleted.get_mut(topic).filter(|below| mark.undoes(**below)) {
            *below = mark.from;
        }
    }
    deleted
}

/// An unclean election or a backup may have brought a topic back. This store cannot take its deletion back.
fn log_undone_deletions(store: &Store, masters: &SyncBody) {
    let Some((table, begin)) = masters.topics.as_ref().zip(masters.log_begin) else { return };
    for (topic, below) in store.deleted_topics() {
        if below > begin
            && table.topic_config_table.contains_key(&topic)
            && !masters.deleted_topics.contains_key(&topic)
            && !table.deleted.undeleted.contains_key(&topic)
        {
            let advice = "to keep them, follow `Copy a replica anew` in docs/RECOVERY.md";
            tracing::error!(topic, advice, "the master serves messages that this replica has deleted with their topic");
        }
    }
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
