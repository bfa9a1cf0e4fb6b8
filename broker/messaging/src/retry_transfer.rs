//! Brings a group's retries to where the group reads now. Begin with [`run`].
//!
//! ```text
//! pulled   %RETRY%group  ◀──────▶  %RETRY%group_topic   popped, also by gRPC
//! ```
//! A consumer reads only the retry topic of its own kind, so a group that changes its kind would leave its retries
//! behind. They are copied, and the group passes the originals when the copies are confirmed (S3). Either kind of
//! consumer can take any retry of its group, so a needless transfer does no harm.

use crate::Broker;
use catalog::retry_topics::recorded_owner;
use config::error::OperationError;
use groups::{Reading, created_for, is_of_other_group, retry_topics};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use proto::body::RequestMode;
use proto::message::{Message, Record, sys_flag};
use proto::pop::popped_topic;
use proto::properties;
use proto::topic::{MAX_RETRY_TOPIC, RETRY_PREFIX, dlq_topic, retry_topic};
use queues::{Appends, Delivery, GetStatus, Mastership, ReadLimit};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two looks at the groups, unless one has more retries than a batch.
const INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(10);
/// What is copied of one queue at a time.
const BATCH: usize = 256;
const BATCH_BYTES: usize = 1 << 20;

static ERRORS: LogLimiter = LogLimiter::new();

/// Its progress is the groups' offsets.
#[derive(Default)]
struct Transfers;

pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    broker.replica.deliver::<Transfers>(&broker, broker.replica.masterships(), stop).await;
}

impl Delivery for Transfers {
    type Feature = Broker;
    type Master = Mastership;
    const NEEDS_COMPLETE_QUEUES: bool = true;
    const IS_HANDED_OVER: bool = true;

    async fn round(&mut self, broker: &Arc<Broker>, mastership: &Arc<Mastership>) -> Duration {
        let mut pause = INTERVAL;
        if !broker.replica.has_caught_up() || !broker.pops.is_loaded() {
            return pause;
        }
        for (group, reading) in broker.groups.retry_readers().present(monotonic_ms()) {
            for source in left_behind(broker, &group, &reading) {
                for queue_id in broker.queues.ids(&source) {
                    match transfer(broker, mastership, &group, &source, queue_id).await {
                        Ok(0) => {}
                        Ok(_) => pause = BUSY_INTERVAL,
                        Err(error) => ERRORS.log(|_| {
                            tracing::warn!(%group, source, ?error, "retries cannot be brought to their group yet");
                        }),
                    }
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        pause
    }
}

/// The retry topics of a group that none of its consumers reads.
fn left_behind(broker: &Broker, group: &str, reading: &Reading) -> Vec<String> {
    let pulled = retry_topic(group);
    if recorded_owner(&broker.catalog.settings(), &pulled).is_some() {
        return Vec::new();
    }
    // `None` without heartbeats.
    let subscribes = |topic: &str| broker.groups.clients().consumers(group).map(|it| it.subscribes_to(topic));
    let is_popped = |topic: &str| reading.popped.iter().any(|it| **it == *topic);
    if !reading.pulls_retries {
        let is_read = subscribes(&pulled) == Some(true) || is_popped(&pulled);
        return if is_read { Vec::new() } else { vec![pulled] };
    }
    let settings = broker.catalog.settings();
    let is_pulled = |topic: &str| {
        let is_to_pop = settings.mode(topic, group).is_some_and(|it| it.mode == RequestMode::Pop);
        !is_popped(topic) && !is_to_pop && subscribes(topic) != Some(false)
    };
    let topics = broker.catalog.topics_of(group).into_iter().filter(|it| !it.starts_with(RETRY_PREFIX));
    topics.filter(|it| is_pulled(it)).flat_map(|topic| retry_topics(&broker.replica, group, &topic)).collect()
}

/// Copies some retries of a queue, and returns how many messages the group has passed.
async fn transfer(
    broker: &Broker,
    mastership: &Mastership,
    group: &str,
    source: &str,
    queue_id: i32,
) -> Result<i64, OperationError> {
    let committed = broker.catalog.offset(group, source, queue_id);
    let (min, end) = broker.queues.get(source, queue_id).bounds().unwrap_or_default();
    let from = committed.unwrap_or(min).max(min);
    // What is in flight comes to the queue's end when its time is over.
    if from >= end || broker.pops.in_flight_in(group, source, queue_id) > 0 {
        return Ok(0);
    }
    let limit = ReadLimit { messages: BATCH, bytes: BATCH_BYTES };
    let found = broker.queues.get(source, queue_id).read(group, from, limit, &queues::ByTags(&|_| true));
    if !matches!(found.status, GetStatus::Found | GetStatus::NoMatchedMessage | GetStatus::MessageWasRemoving) {
        return Ok(0);
    }
    let records = found.messages.iter().filter_map(|it| Record::decode(it).ok());
    let own = records.filter(|it| !is_of_other_group(it.properties, source, group));
    let copies: Vec<Message> = own.map(|it| copy(broker, group, source, &it)).collect();
    for copy in &copies {
        broker.topics.ensure_topic(created_for(&broker.replica, group, copy.topic.to_string(), 1)).await?;
    }
    let mut appends = Appends::default();
    for copy in copies {
        let put = mastership.writer.append(&[copy]).map_err(|error| OperationError::Failed(error.to_string()))?;
        appends.add(put);
    }
    if !mastership.writer.all_confirmed(&appends).await {
        return Ok(0);
    }
    mastership.tables.edit(|progress| {
        // An operator or a consumer may have moved the group meanwhile.
        if progress.offsets().get(group, source, queue_id) == committed {
            progress.commit_popped(group, source, queue_id, found.next_begin_offset, None);
        }
    })?;
    Ok(found.next_begin_offset - from)
}

/// The retry for the other kind of consumer. It counts as the same attempt.
fn copy(broker: &Broker, group: &str, source: &str, record: &Record<'_>) -> Message {
    let mut properties = record.properties.to_owned();
    let mut set = |name: &str, value: &str| {
        let more = properties::set(&properties, name, value);
        if more.len() <= properties::MAX_BYTES {
            properties = more;
        }
    };
    set(properties::ORIGIN_GROUP, group);
    let topic = match popped_topic(group, source) {
        Some(topic) => {
            set(properties::RETRY_TOPIC, topic);
            retry_topic(group)
        }
        None => {
            let origin = properties::get(record.properties, properties::RETRY_TOPIC);
            let origin = origin.map(|it| popped_topic(group, it).unwrap_or(it));
            let topic = origin.filter(|it| broker.catalog.settings().topics.get(it).is_some());
            let retry = topic.map(|topic| retry_topics(&broker.replica, group, topic).swap_remove(0));
            // Nobody can pop a retry without its topic.
            retry.filter(|it| it.len() <= MAX_RETRY_TOPIC).unwrap_or_else(|| dlq_topic(group))
        }
    };
    let (sys_flag, store_host) = (record.sys_flag & !sys_flag::TRANSACTION_MASK, broker.replica.store_host);
    Message { topic: topic.into(), queue_id: 0, sys_flag, store_host, properties, ..record.to_message() }
}
