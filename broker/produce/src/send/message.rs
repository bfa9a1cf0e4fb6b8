//! Converts a send into the messages that are appended.

use super::checked::Send;
use super::given;
use crate::Sends;
use bytes::Bytes;
use catalog::attributes::has_priorities;
use config::Config;
use config::error::OperationError;
use node::clock::{monotonic_ms, wall_ms};
use node::unique_key;
use proto::body::TopicConfig;
use proto::light_queue;
use proto::message::{Message, sys_flag};
use proto::properties::{self, Pairs};
use proto::topic::{DLQ_PREFIX, RETRY_PREFIX, TRANS_HALF_TOPIC};
use queues::{DelayLevels, Queues, Replica};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

/// Bytes of properties that the broker may add to a message while it waits.
const ADDED_LATER: usize = 512;

/// What is known of the messages of a send.
pub(super) struct Encoded {
    /// At least 1.
    pub count: usize,
    pub queue_id: i32,
    /// Whether each master chooses the same queue.
    pub has_queue: bool,
    /// Whether the only message waits for the end of its transaction.
    pub is_half: bool,
    /// The UNIQ_KEY of the first message.
    pub unique_key: Option<String>,
    /// See [`super::Stored::added_keys`].
    pub added_keys: Vec<String>,
    /// With this the producer can recall a timer.
    pub recall_handle: Option<String>,
}

/// What a message waits for before it comes to its own topic.
enum Wait {
    Nothing,
    /// The end of its transaction.
    Commit,
    DelayLevel,
    /// The time that its producer has chosen. `now` is in milliseconds since 1970.
    Time {
        now: i64,
    },
}

fn illegal_time(error: timers::BadTime) -> OperationError {
    OperationError::IllegalMessage(format!("timer message illegal: {error}"))
}

/// A message of a lite topic appears in the light queue that stands for it.
fn with_lite_topic<'a>(config: &TopicConfig, given: &'a str) -> Result<Cow<'a, str>, OperationError> {
    if !light_queue::is_parent(config) {
        return Ok(given.into());
    }
    let Some(name) = light_queue::lite_topic(given) else { return Ok(given.into()) };
    let Some(queue) = light_queue::of_lite_topic(&config.topic_name, name) else {
        let remark = format!("the message is illegal: lite topic `{name}`: want 1 to 64 letters, digits, `_` or `-`");
        return Err(OperationError::IllegalMessage(remark));
    };
    Ok(light_queue::naming(given, &queue).into())
}

impl Send {
    /// Adds the send's messages to `messages`. After an error the caller removes them again.
    pub(super) fn encode(
        &self,
        sends: &Sends,
        topic: Arc<str>,
        config: &TopicConfig,
        messages: &mut Vec<Message>,
    ) -> Result<Encoded, OperationError> {
        let replica = &sends.replica;
        let queue_id = self.queue(config)?;
        let properties = &*self.request.properties;
        let batch = if self.request.is_batch { self.inner()? } else { Vec::new() };
        let single = batch.is_empty().then_some((self.request.flag, &self.request.body, properties));
        let of_batch = if batch.is_empty() { Vec::new() } else { given::of_batch(properties) };
        let (mut unique_key, mut added_keys, mut new_queues) = (None, Vec::new(), BTreeSet::new());
        let begin = messages.len();
        messages.reserve(batch.len());
        for (flag, body, properties) in
            batch.iter().map(|message| (message.flag, &message.body, &*message.properties)).chain(single)
        {
            let sent = given::in_batch(properties, &of_batch);
            let sent = with_lite_topic(config, &sent)?;
            let new;
            let (mut given, mut pairs) = (&*sent, Pairs::of(&sent));
            let mut sys_flag = self.request.sys_flag;
            if let Some(without_history) = self.as_new(given, &pairs) {
                new = without_history;
                (given, pairs) = (&new, Pairs::of(&new));
                if !transactions::is_prepared(&pairs) {
                    // Java's client sets this flag for the old property.
                    sys_flag &= !sys_flag::TRANSACTION_MASK;
                }
            }
            self.check_light_queues(&replica.config, &replica.queues, given, &mut new_queues)?;
            self.refuse_unserved(sends, given, &pairs, sys_flag)?;
            let key: Cow<'_, str> = match pairs.get(properties::UNIQ_KEY) {
                Some(key) => key.into(),
                None if self.request.repeat.is_some() => {
                    return Err(OperationError::Unavailable("no master can look up a message without an id".into()));
                }
                None => unique_key::next(replica.store_host.ip()).into(),
            };
            let stored = self.stored(replica, given, &pairs, &key)?;
            self.check_room(&replica.config, &stored)?;
            let wait = self.wait(&replica.delay_levels, &pairs)?;
            // A half message repeats its key as the id of its transaction.
            let added = ADDED_LATER + if matches!(wait, Wait::Commit) { key.len() } else { 0 };
            // The broker could not append such a message again, and it would keep the log from expiring.
            if !matches!(wait, Wait::Nothing) && stored.len() + added > properties::MAX_BYTES {
                let max = properties::MAX_BYTES.saturating_sub(added);
                let remark = format!("the message is illegal: one that waits may have {max} bytes of properties");
                return Err(OperationError::IllegalMessage(remark));
            }
            let message = self.message(
                replica.store_host,
                topic.clone(),
                queue_id,
                (flag, sys_flag),
                config,
                body.clone(),
                stored,
            );
            let file_size = replica.log.file_size();
            // Its commit comes with an op entry, and its copy has a longer topic.
            if !matches!(wait, Wait::Nothing) && (message.encoded_size() + added + ADDED_LATER) as u64 > file_size {
                let remark = format!("the message is illegal: its copy would not fit a log file of {file_size} bytes");
                return Err(OperationError::IllegalMessage(remark));
            }
            messages.push(self.deferred(replica, message, wait)?);
            unique_key.get_or_insert_with(|| key.to_string());
            if let (Cow::Owned(added), true) = (key, self.request.is_batch) {
                added_keys.push(added);
            }
        }
        Self::admit_light_queues(sends, &new_queues.iter().map(String::as_str).collect())?;
        let own = &messages[begin..];
        let recall_handle = match own {
            [message] if !self.request.is_batch => {
                timers::recall_handle(&message.topic, &message.properties, &replica.config.broker_name)
            }
            _ => None,
        };
        let has_queue = self.request.queue_id >= 0 && !self.dead_letter;
        let is_half = *own[0].topic == *TRANS_HALF_TOPIC;
        Ok(Encoded { count: own.len(), queue_id, has_queue, is_half, unique_key, added_keys, recall_handle })
    }

    /// See [`given::as_new`]. A retry or a dead letter goes on with its way.
    fn as_new(&self, given: &str, pairs: &Pairs<'_>) -> Option<String> {
        let goes_on = self.topic.starts_with(RETRY_PREFIX) || self.topic.starts_with(DLQ_PREFIX);
        if goes_on { None } else { given::as_new(given, pairs, &self.topic, &self.request.group) }
    }

    /// The group for whose retry topic the message is.
    fn retried_by(&self) -> Option<&str> {
        if self.is_pop_retry { Some(&self.request.group) } else { self.topic.strip_prefix(RETRY_PREFIX) }
    }

    /// What the message has to wait for. A delay level counts more than a time. A dead letter waits for neither.
    fn wait(&self, delay_levels: &DelayLevels, given: &Pairs<'_>) -> Result<Wait, OperationError> {
        if self.is_prepared(given) {
            return Ok(Wait::Commit);
        }
        if self.dead_letter {
            return Ok(Wait::Nothing);
        }
        if timers::delay_level(given, delay_levels).is_some() {
            return Ok(Wait::DelayLevel);
        }
        let now = wall_ms();
        let due = timers::due(given, now).map_err(illegal_time)?;
        Ok(due.map_or(Wait::Nothing, |_| Wait::Time { now }))
    }

    /// The message as it is stored until it is due or committed.
    fn deferred(&self, replica: &Replica, message: Message, wait: Wait) -> Result<Message, OperationError> {
        let now = match wait {
            Wait::Nothing => return Ok(message),
            Wait::Commit => return Ok(transactions::half(message)),
            Wait::DelayLevel => {
                let properties = timers::without_time(message.properties);
                return Ok(timers::at_delay_level(Message { properties, ..message }, &replica.delay_levels));
            }
            Wait::Time { now } => now,
        };
        if self.request.is_batch {
            return Err(OperationError::IllegalMessage("the messages of a batch cannot be delayed".into()));
        }
        let config = replica.live();
        if !config.timer_wheel_enable {
            let remark = "the broker takes no messages that are to be delivered later: `timerWheelEnable` is false";
            return Err(OperationError::Failed(remark.into()));
        }
        timers::at_time(message, now, config.longest_timer_s()).map_err(illegal_time)
    }

    fn queue(&self, config: &TopicConfig) -> Result<i32, OperationError> {
        let queues = config.read_queue_nums.max(config.write_queue_nums);
        if queues > 0
            && let Some(priority) = self.priority(config)
        {
            // The highest priority must not go to a queue that nobody reads.
            return Ok(priority.min(config.read_queue_nums.min(config.write_queue_nums) - 1).max(0));
        }
        if self.dead_letter || (self.request.queue_id < 0 && queues > 0) {
            return Ok(fastrand::i32(0..config.write_queue_nums.max(1)));
        }
        if !(0..queues).contains(&self.request.queue_id) {
            let remark = format!(
                "request queueId[{}] is illegal, topic[{}] has {queues} queues",
                self.request.queue_id, self.topic
            );
            return Err(OperationError::InvalidArgument(remark));
        }
        Ok(self.request.queue_id)
    }

    /// `None` unless both the topic and the send have one.
    fn priority(&self, config: &TopicConfig) -> Option<i32> {
        let given = has_priorities(config).then_some(&self.request.properties)?;
        properties::get(given, properties::PRIORITY)?.parse().ok().filter(|priority| *priority >= 0)
    }

    fn inner(&self) -> Result<Vec<proto::batch::BatchMessage>, OperationError> {
        if self.topic.len() > proto::topic::MAX_TOPIC {
            let remark = format!("message topic length over limit: {}", self.topic.len());
            return Err(OperationError::IllegalMessage(remark));
        }
        let illegal = |why: String| OperationError::IllegalMessage(format!("the batch is illegal: {why}"));
        let inner = proto::batch::decode(&self.request.body).map_err(|error| illegal(error.to_string()))?;
        if inner.is_empty() {
            return Err(illegal("it is empty".into()));
        }
        let max = light_queue::MOST_IN_SEND;
        if inner.iter().flat_map(|message| light_queue::wanted(&self.topic, &message.properties)).nth(max).is_some() {
            return Err(illegal(format!("its messages name more than {max} light queues")));
        }
        Ok(inner)
    }

    /// The properties that are stored: the producer's, and those that the broker adds. `key` is the message's unique
    /// key, which `given` may lack.
    fn stored(&self, replica: &Replica, given: &str, pairs: &Pairs<'_>, key: &str) -> Result<String, OperationError> {
        /// Usually enough for what is added here.
        const ROOM: usize = 96;
        let mut stored = pairs.stored(given, ROOM);
        if self.dead_letter && pairs.get(properties::DELAY).is_some() {
            stored = properties::set(&stored, properties::DELAY, "-1");
        }
        if let Some(group) = self.retried_by() {
            stored = properties::set(&stored, properties::ORIGIN_GROUP, group);
        }
        let own = [
            (properties::MSG_REGION, replica.config.region_id.as_str()),
            (properties::TRACE_ON, if replica.live().trace_on { "true" } else { "false" }),
            (properties::CLUSTER, replica.config.broker_cluster_name.as_str()),
        ];
        let has_own = own.iter().any(|property| pairs.get(property.0).is_some());
        for (name, value) in own {
            if has_own {
                stored = properties::set(&stored, name, value);
            } else {
                properties::push(&mut stored, name, value);
            }
        }
        if pairs.get(properties::UNIQ_KEY).is_none() {
            properties::push(&mut stored, properties::UNIQ_KEY, key);
        }
        if stored.len() > properties::MAX_BYTES {
            let remark = format!("the message is illegal: properties of {} bytes, at most 32767", stored.len());
            return Err(OperationError::IllegalMessage(remark));
        }
        Ok(stored)
    }

    /// Whether the message waits for the end of its transaction. One that a consumer sends back has been committed, and
    /// keeps the mark of a prepared one.
    fn is_prepared(&self, properties: &Pairs<'_>) -> bool {
        transactions::is_prepared(properties) && self.request.attempts <= 0
    }

    /// Refuses a prepared message that could not be ended, or not now.
    fn check_prepared(&self, sends: &Sends, given: &str) -> Result<(), OperationError> {
        let illegal = |why: &str| Err(OperationError::IllegalMessage(why.into()));
        if sends.replica.live().reject_transaction_message {
            let remark = format!("the broker[{}] sending transaction message is forbidden", sends.replica.address);
            return Err(OperationError::Forbidden(remark));
        }
        if self.request.is_batch {
            return illegal("the messages of a batch cannot be transactional");
        }
        if transactions::producer_group(given).is_none() {
            return illegal("a transactional message has to name its producer group (PGROUP) in at most 255 bytes");
        }
        if sends.transactions.is_full(&self.topic) {
            let remark = "too many transactions are open: commit some or roll them back, and send again";
            return Err(OperationError::Busy(remark.into()));
        }
        Ok(())
    }

    /// Refuses a message for a light queue that the broker cannot have. One wrong name would hide the message from the
    /// right ones, too. Adds the queues that do not exist yet to `new`.
    fn check_light_queues(
        &self,
        config: &Config,
        queues: &Queues,
        given: &str,
        new: &mut BTreeSet<String>,
    ) -> Result<(), OperationError> {
        if !config.serves_light_queues() {
            return Ok(());
        }
        for name in light_queue::wanted(&self.topic, given) {
            let illegal = |want: &str| {
                let name = proto::printable(name);
                let remark = format!("the message is illegal: INNER_MULTI_DISPATCH names `{name}`: want {want}");
                Err(OperationError::IllegalMessage(remark))
            };
            if !light_queue::is_name(name) {
                return illegal(light_queue::NAME_RULE);
            }
            if light_queue::parent(name).is_some() && !light_queue::is_of_parent(name, &self.topic) {
                return illegal("a lite topic of the message's own topic, or a name that does not begin with %LMQ%$");
            }
            if queues.get(name, light_queue::QUEUE_ID).bounds().is_none() {
                new.insert(name.to_owned());
            }
        }
        Ok(())
    }

    /// Call this once for a whole batch, because it counts all light queues.
    fn admit_light_queues(sends: &Sends, new: &BTreeSet<&str>) -> Result<(), OperationError> {
        let replica = &sends.replica;
        let has_queue = |name: &str| replica.queues.get(name, light_queue::QUEUE_ID).bounds().is_some();
        let Some(name) = new.first() else { return Ok(()) };
        let max = replica.config.max_lmq_consume_queue_num;
        let room = max.saturating_sub(replica.queues.local_topic_count(light_queue::PREFIX));
        if sends.light_queues.lock().admit(monotonic_ms(), new, room, has_queue) {
            return Ok(());
        }
        let remark =
            format!("no light queue {name}: {max} exist, or were named within an hour (maxLmqConsumeQueueNum)");
        Err(OperationError::TooManyLightQueues(remark))
    }

    /// Refuses a message whose properties leave no room for its offsets in light queues. One that waits gets them only
    /// when it is delivered, and would be lost then.
    fn check_room(&self, config: &Config, stored: &str) -> Result<(), OperationError> {
        if !config.serves_light_queues() {
            return Ok(());
        }
        let light = light_queue::wanted(&self.topic, stored).count();
        if light == 0 {
            return Ok(());
        }
        let bytes = light_queue::with_room(stored, light).len() + ADDED_LATER;
        if bytes > properties::MAX_BYTES {
            let remark =
                format!("the message is illegal: {light} light queues need {bytes} bytes of 32767; name fewer");
            return Err(OperationError::IllegalMessage(remark));
        }
        Ok(())
    }

    /// Refuses delayed batches, which this broker does not serve. To store them as ordinary messages would be worse.
    fn refuse_unserved(
        &self,
        sends: &Sends,
        given: &str,
        pairs: &Pairs<'_>,
        sys_flag: i32,
    ) -> Result<(), OperationError> {
        if self.is_prepared(pairs) {
            return self.check_prepared(sends, given);
        }
        // No queue has an entry for a record with this mark, so nobody would ever see it.
        if sys_flag & sys_flag::TRANSACTION_PREPARED != 0 {
            let remark = "the message is marked as prepared, but does not have the property TRAN_MSG=true";
            return Err(OperationError::IllegalMessage(remark.into()));
        }
        if self.request.is_batch && timers::delay_level(pairs, &sends.replica.delay_levels).is_some() {
            return Err(OperationError::IllegalMessage("the messages of a batch cannot be delayed".into()));
        }
        Ok(())
    }

    #[expect(clippy::too_many_arguments, reason = "each is one field of the record")]
    fn message(
        &self,
        store_host: SocketAddr,
        topic: Arc<str>,
        queue_id: i32,
        (flag, sys_flag): (i32, i32),
        config: &TopicConfig,
        body: Bytes,
        properties: String,
    ) -> Message {
        let multi_tags = if config.topic_filter_type == "MULTI_TAG" { sys_flag::MULTI_TAGS } else { 0 };
        Message {
            topic,
            queue_id,
            flag,
            sys_flag: sys_flag | multi_tags,
            born_timestamp: self.request.born_timestamp,
            born_host: self.origin.born_host,
            store_host,
            reconsume_times: self.request.attempts,
            prepared_transaction_offset: 0,
            body,
            properties,
        }
    }
}
