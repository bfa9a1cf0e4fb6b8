//! Copies a master's tables as Java's slaves do: polls them, and applies those that have changed.

use super::{
    FollowedMaster, SyncError, apply, delete_topics, not_undone, parse, raise_queue_ends, succeeded, wait_for_log,
};
use auth::Directory;
use catalog::deleted_topics::DeletedTopics;
use catalog::follower::PendingUpdates;
use catalog::sync::{DELETED_TOPICS, SyncBody, UNDELETED_TOPICS};
use catalog::topics::TopicFile;
use catalog::{Edit, OffsetFile, Update, WITH_POPS, timer_checkpoint};
use messaging::Broker;
use node::remoting::Client;
use proto::Offset;
use proto::body::{
    DelayOffsetTable, KvTable, MessageRequestModeTable, SubscriptionGroupWrapper, TimerProgress, TopicConfig,
    TopicConfigSerializeWrapper, TopicStatsTable,
};
use proto::code::{request, response};
use proto::header::GetTopicStatsInfoRequest;
use proto::remoting::Frame;
use proto::timer::TimerCheckpoint;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use store::{QueueEnd, Store};

const JAVA_PERIOD: Duration = Duration::from_secs(3);
/// Time between two looks whether the logs are compared.
const LINK_PERIOD: Duration = Duration::from_millis(20);
const JAVA_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a slave may need for what its master had when it told its progress.
const LOG_FOLLOWS: Duration = Duration::from_secs(1);
/// Fewer polls in a row may fail while a master starts again.
const FAILURES_UNTIL_WARNING: u32 = 10;

/// What earlier polls of a master have told.
#[derive(Default)]
pub(super) struct Polled {
    /// When the master's process started, as it says.
    master_since: Option<String>,
    /// Where this log ended when the master was asked for its queue ends. `None` before the first whole answer.
    counted: Option<Offset>,
    /// The polls that have brought progress, which stands for the number of an update.
    count: u64,
    pending: PendingUpdates,
}

/// Polls the master until the caller drops this future.
pub(super) async fn follow_java(broker: &Arc<Broker>, client: &Client, following: &FollowedMaster) {
    let (mut polled, mut failures) = (Polled::default(), 0_u32);
    loop {
        let did_copy = broker.replication.copies_master();
        let failed = poll_java(broker, client, following, &mut polled).await.err();
        let has_copied = did_copy && broker.replication.copies_master();
        let awaits_link = !has_copied && matches!(failed, Some(SyncError::NoCopy));
        failures = if failed.is_some() { failures.saturating_add(1) } else { 0 };
        // A master that is down for hours is two lines.
        let (master, what) = (&following.master.address, "topics and offsets are not copied");
        match failed {
            Some(error) if failures == 1 => tracing::info!(master, %error, "{what}"),
            Some(error) if failures == FAILURES_UNTIL_WARNING => tracing::warn!(master, %error, "{what}"),
            _ => {}
        }
        // RocketMQ's master may add this slave to its set as soon as the logs are compared.
        let has_link = async {
            while !broker.replication.copies_master() {
                tokio::time::sleep(LINK_PERIOD).await;
            }
        };
        tokio::select! {
            biased;
            () = has_link, if awaits_link => {}
            () = tokio::time::sleep(JAVA_PERIOD) => {}
        }
    }
}

/// Polls all tables once. A Java master's answers have no epoch, so the tables count for the epoch that this replica
/// follows.
pub(super) async fn poll_java(
    broker: &Arc<Broker>,
    client: &Client,
    following: &FollowedMaster,
    polled: &mut Polled,
) -> Result<(), SyncError> {
    // Later messages may belong to a topic that the answer lacks and that has been created again since.
    let (before, log_end) = (broker.store.dispatched_offset(), broker.store.max_offset());
    let master = &following.master.address;
    let topics: TopicConfigSerializeWrapper = ask(client, master, request::GET_ALL_TOPIC_CONFIG).await?;
    let groups: SubscriptionGroupWrapper = ask(client, master, request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG).await?;
    let DeliveryProgress { offsets, delays, timers } = ask_progress(client, master).await?;
    let modes: Option<MessageRequestModeTable> = match ask(client, master, request::GET_ALL_MESSAGE_REQUEST_MODE).await
    {
        Ok(modes) => Some(modes),
        Err(SyncError::Refused { .. }) => None,
        Err(error) => return Err(error),
    };
    let directory = match broker.config.has_users() {
        true => ask_directory(broker, client, following).await?,
        false => None,
    };
    // RocketMQ's tables name no position in the log, so they need all that it had afterwards.
    let (mut needs, mut deleted) = (0, DeletedTopics::default());
    if broker.config.is_fixed_slave() || broker.config.has_controllers() {
        // Not earlier: the tables may come from a new process of the master.
        let mut figures = check_copy(broker, client, master, log_end).await?;
        // This slave may have been away from before a topic's deletion until it was created again.
        if let Some(deleted) = figures.table.get(DELETED_TOPICS) {
            delete_topics(&broker.store, &not_undone(broker, parse(deleted.as_bytes())?)).await?;
        }
        if let Some(undeleted) = figures.table.get(UNDELETED_TOPICS) {
            deleted = parse(undeleted.as_bytes())?;
        }
        let master_since = figures.table.remove("bootTimestamp");
        if polled.master_since != master_since {
            *polled = Polled { master_since, ..Polled::default() };
        }
        needs = log_end_of(&figures).unwrap_or(0);
        wait_for_log(&broker.store, needs, LOG_FOLLOWS).await;
    }
    broker.timers.note_rocketmq();
    let own = broker.catalog.read(|progress| progress.delays().to_file());
    let delays = with_timers(own, delays, timers).map(Box::new).map(Edit::Delays);
    let edits = offsets.map(Box::new).map(Edit::Snapshot).into_iter().chain(delays).collect();
    polled.count += 1;
    polled.pending.push(polled.count, vec![Arc::new(Update { needs, edits })]);
    let mut updates = polled.pending.take_reached(broker.store.max_offset());
    updates.iter_mut().for_each(|update| keep_pops_of_own_messages(&broker.store, Arc::make_mut(update)));
    let settings = broker.catalog.settings();
    let same_topics = settings.topics.version == topics.data_version && *settings.topics.deleted() == deleted;
    let same_groups = settings.groups.version == groups.data_version;
    // A RocketMQ master does not know these topics. If this replica becomes the master, it finishes their deletion.
    let mut being_deleted = settings.topics.being_deleted().clone();
    being_deleted.retain(|name, _| !topics.topic_config_table.contains_key(name));
    let deleted_below = settings.topics.deleted_below().clone();
    let other_sets = settings.topics.other_sets().clone();
    drop(settings);
    // A replica that has lost a table needs all of them.
    let is_lost = broker.catalog.is_lost();
    if !same_topics {
        warn_of_unsupported(&topics);
    }
    let (data_version, topic_config_table) = (topics.data_version, topics.topic_config_table);
    let (deleted, holds) = (Arc::new(deleted), Arc::default());
    let topics =
        TopicFile { data_version, topic_config_table, being_deleted, deleted_below, deleted, holds, other_sets };
    let settings = SyncBody {
        topics: (!same_topics || is_lost).then_some(topics),
        groups: (!same_groups || is_lost).then_some(groups),
        request_modes: modes,
        directory: directory.map(Arc::new),
        ..SyncBody::default()
    };
    let removed = apply(broker, following.epoch, Some(Box::new(settings)), updates).await?;
    if polled.pending.applied() > 0 {
        broker.timers.note_rocketmqs_progress();
    }
    // The first answer of a process proves no deletion: it may have lost its tables.
    if polled.counted.is_some() {
        delete_topics(&broker.store, &removed.into_iter().map(|topic| (topic, before)).collect()).await?;
    }
    // Ask for the queue ends once in each mastership, and again if this log has begun again since.
    let own_end = broker.store.max_offset();
    if polled.counted.is_none_or(|it| broker.store.min_offset() > it) {
        raise_queue_ends(broker, ask_queue_ends(broker, client, following).await?).await?;
        polled.counted = Some(own_end);
    }
    Ok(())
}

/// Leaves out the pops of queues in which this slave lacks a popped message. It would take that for expired.
#[expect(clippy::disallowed_methods, reason = "a master of RocketMQ's has no packs")]
fn keep_pops_of_own_messages(store: &Store, update: &mut Update) {
    let Some(Edit::Snapshot(file)) = update.edits.first_mut() else { return };
    for (key, queues) in &mut file.pop_table {
        let topic = proto::topic::split_key(key).unwrap_or_default().0;
        queues.retain(|queue_id, it| store.queue_bounds(topic, *queue_id).is_some_and(|(_, end)| it.next <= end));
    }
}

/// Fails unless this slave's log, which ended at `log_end`, is a copy of the master's. A master whose disk was replaced
/// has no topics. With its tables this slave would delete their messages. Returns the master's figures.
async fn check_copy(broker: &Broker, client: &Client, master: &str, log_end: Offset) -> Result<KvTable, SyncError> {
    let question = Frame::request(request::GET_BROKER_RUNTIME_INFO).with_ext(DELETED_TOPICS, "true");
    let figures: KvTable = parse(&succeeded(client.call(master, question, JAVA_TIMEOUT).await?)?.body)?;
    let is_copy = broker.replication.copies_master() && log_end_of(&figures) >= Some(log_end);
    if is_copy { Ok(figures) } else { Err(SyncError::NoCopy) }
}

fn log_end_of(figures: &KvTable) -> Option<Offset> {
    figures.table.get("commitLogMaxOffset")?.parse().ok()
}

/// Asks for the users and policies of the master, which RocketMQ's own slaves do not copy. `None` if it has none.
async fn ask_directory(
    broker: &Broker,
    client: &Client,
    following: &FollowedMaster,
) -> Result<Option<Directory>, SyncError> {
    let users = ask_list(client, following, request::AUTH_LIST_USER).await?;
    let acls = ask_list(client, following, request::AUTH_LIST_ACL).await?;
    let Some((users, acls)) = users.zip(acls) else { return Ok(None) };
    let secret = broker.config.credentials().ok().flatten();
    Directory::listed(users, acls, secret.as_ref()).map(Some).map_err(|error| SyncError::Unreadable(error.to_string()))
}

/// An empty list has no body.
async fn ask_list<T: DeserializeOwned>(
    client: &Client,
    following: &FollowedMaster,
    code: i32,
) -> Result<Option<Vec<T>>, SyncError> {
    match succeeded(client.call(&following.master.address, Frame::request(code), JAVA_TIMEOUT).await?) {
        Ok(answer) if answer.body.is_empty() => Ok(Some(Vec::new())),
        Ok(answer) => parse(&answer.body).map(Some),
        Err(SyncError::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// How far a broker's consumers and its own deliveries are. `None` if it has nothing of the kind.
pub(super) struct DeliveryProgress {
    pub offsets: Option<OffsetFile>,
    pub delays: Option<DelayOffsetTable>,
    pub timers: Option<TimerProgress>,
}

pub(super) async fn ask_progress(client: &Client, address: &str) -> Result<DeliveryProgress, SyncError> {
    let question = Frame::request(request::GET_ALL_CONSUMER_OFFSET).with_ext(WITH_POPS, "true");
    let offsets = match succeeded(client.call(address, question, JAVA_TIMEOUT).await?) {
        Ok(answer) => Some(parse(&answer.body)?),
        // Java answers this for an empty table.
        Err(SyncError::Refused { code: response::SYSTEM_ERROR, .. }) => None,
        Err(error) => return Err(error),
    };
    let delays = match ask(client, address, request::GET_ALL_DELAY_OFFSET).await {
        Ok(delays) => Some(delays),
        // Java answers this for a table that was never written.
        Err(SyncError::Refused { code: response::SYSTEM_ERROR, .. }) => None,
        Err(error) => return Err(error),
    };
    Ok(DeliveryProgress { offsets, delays, timers: ask_timers(client, address).await? })
}

/// Asks how far a broker has delivered its timers. `None` if it has none.
async fn ask_timers(client: &Client, address: &str) -> Result<Option<TimerProgress>, SyncError> {
    let command = Frame::request(request::GET_TIMER_CHECK_POINT);
    match succeeded(client.call(address, command, JAVA_TIMEOUT).await?) {
        Ok(answer) => Ok(TimerCheckpoint::decode(&answer.body).as_ref().map(timer_checkpoint::progress)),
        Err(SyncError::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The delay levels with the progress of the timers, which this replica keeps together. A master without timers knows
/// nothing of their progress, so this replica's own stays. `None` if the master has neither.
fn with_timers(
    own: DelayOffsetTable,
    delays: Option<DelayOffsetTable>,
    timers: Option<TimerProgress>,
) -> Option<DelayOffsetTable> {
    if delays.is_none() && timers.is_none() {
        return None;
    }
    // Only a Baton master's table says which timer is the first one that waits, and so which files have to stay.
    let timers = delays.as_ref().and_then(|it| it.timers.clone()).or(timers).or_else(|| own.timers.clone());
    Some(DelayOffsetTable { timers, ..delays.unwrap_or(own) })
}

/// Asks a master for its queue ends, if its answers do not have them: GET_TOPIC_STATS_INFO for each topic.
async fn ask_queue_ends(
    broker: &Arc<Broker>,
    client: &Client,
    following: &FollowedMaster,
) -> Result<Vec<QueueEnd>, SyncError> {
    let topics: Vec<_> = broker.catalog.settings().topics.names().cloned().collect();
    let mut ends = Vec::new();
    for topic in topics {
        let header = GetTopicStatsInfoRequest { topic: topic.to_string() };
        let command = Frame::request(request::GET_TOPIC_STATS_INFO).with_header(&header);
        let answer = match succeeded(client.call(&following.master.address, command, JAVA_TIMEOUT).await?) {
            Ok(answer) => answer,
            // The topic has been deleted meanwhile.
            Err(SyncError::Refused { .. }) => continue,
            Err(error) => return Err(error),
        };
        let stats: TopicStatsTable = parse(&answer.body)?;
        ends.extend(stats.offset_table.into_iter().filter(|it| it.1.max_offset > 0).map(|(queue, offsets)| QueueEnd {
            topic: topic.to_string(),
            queue_id: queue.queue_id,
            end: offsets.max_offset,
        }));
    }
    Ok(ends)
}

async fn ask<T: DeserializeOwned>(client: &Client, address: &str, code: i32) -> Result<T, SyncError> {
    let answer = client.call(address, Frame::request(code), JAVA_TIMEOUT).await?;
    parse(&succeeded(answer)?.body)
}

/// See [`crate::disk::unsupported_topics`].
fn warn_of_unsupported(topics: &TopicConfigSerializeWrapper) {
    let is_compacted = |it: &&TopicConfig| it.attributes.get("cleanup.policy").is_some_and(|it| it == "COMPACTION");
    let compacted = topics.topic_config_table.values().filter(is_compacted).map(|it| &it.topic_name);
    let names: Vec<_> = compacted.chain(topics.topic_queue_mapping_detail_map.keys()).collect();
    if !names.is_empty() {
        let advice = "copy their messages into ordinary topics before this replica becomes the master";
        tracing::error!(?names, advice, "the master has compacted or static topics, which Baton cannot serve");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_without_timers_leaves_their_progress_as_it_is() {
        let progress = |read_to| TimerProgress { read_to, ..TimerProgress::default() };
        let table = |offset, timers| DelayOffsetTable {
            offset_table: [(3, offset)].into(),
            timers,
            ..DelayOffsetTable::default()
        };
        let own = || table(1, Some(progress(10)));
        let both = |offset, read_to| Some(table(offset, Some(progress(read_to))));
        assert_eq!(with_timers(own(), None, None), None);
        assert_eq!(with_timers(own(), Some(table(2, None)), None), both(2, 10));
        assert_eq!(with_timers(own(), None, Some(progress(20))), both(1, 20));
        assert_eq!(with_timers(own(), Some(table(2, None)), Some(progress(20))), both(2, 20));
        assert_eq!(with_timers(own(), both(2, 30), Some(progress(20))), both(2, 30), "the checkpoint tells less");
    }
}
