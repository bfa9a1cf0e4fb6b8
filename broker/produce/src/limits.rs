//! Refuses the sends of a topic or a user that is beyond its limits.

pub(crate) mod coming_queues;
pub(crate) mod owed;
pub(crate) mod rates;

use crate::Sends;
use auth::Principal;
use catalog::attributes::Limits;
use config::disk_space::human;
use config::error::OperationError;
use groups::owed_bytes;
use node::clock::monotonic_ms;
use parking_lot::MutexGuard;
use proto::body::TopicConfig;
use proto::message::Message;
use proto::topic::SCHEDULE_TOPIC;
use rates::Attempt;

const RATES: [&str; 2] = ["messages", "bytes"];

/// RocketMQ's manual tells applications to look for the first words.
fn over_limit(why: String) -> OperationError {
    OperationError::OverLimit(format!("messages flow control: {why}"))
}

impl Sends {
    /// Counts the messages of a send for their topic, right before they are appended. The limits hold for this set.
    pub(super) fn check_topic_limits(&self, config: &TopicConfig, messages: &[Message]) -> Result<(), OperationError> {
        let (topic, limits) = (config.topic_name.as_str(), Limits::of(config));
        if let Some(usage) = self.replica.disk_use.topics.load().get(topic).filter(|usage| usage.fills_disk) {
            self.replica.metrics.limited("topic", topic, "disk");
            let takes = format!("topic {topic} takes {}, kept for {}", human(usage.local_pack_bytes), usage.kept_for());
            let why = format!("the disk is almost full, and {takes}: {}", usage.cure());
            return Err(OperationError::Unavailable(format!("service not available now: {why}")));
        }
        if let Some(limit) = limits.storage {
            self.check_storage(config, limit)?;
        }
        let rates = [limits.messages, limits.bytes];
        if rates != [None; 2] {
            let send = [messages.len(), messages.iter().map(|it| it.body.len()).sum()];
            let taken = self.topic_rates.lock().take(monotonic_ms(), topic, rates, send, Attempt::First);
            taken.map_err(|at| self.too_fast("topic", topic, RATES[at], rates[at]))?;
        }
        if limits.storage.is_some() {
            self.count_owed(topic, messages);
        }
        Ok(())
    }

    fn check_storage(&self, config: &TopicConfig, limit: u64) -> Result<(), OperationError> {
        let (topic, now) = (&config.topic_name, monotonic_ms());
        let of_topic = || MutexGuard::map(self.owed.lock(), |all| all.entry(topic.clone()).or_default());
        if of_topic().begins_measurement(now, limit) {
            let bytes = owed_bytes(&self.replica, config);
            of_topic().measured(bytes);
        }
        let owed = of_topic().bytes(now);
        if owed < limit {
            return Ok(());
        }
        self.replica.metrics.limited("topic", topic, "storage");
        Err(over_limit(format!(
            "topic {topic} has {} that are unread, not due or within its reserve.time, and limit.storage={limit}",
            human(owed)
        )))
    }

    fn count_owed(&self, topic: &str, messages: &[Message]) {
        let mut all = self.owed.lock();
        let Some(owed) = all.get_mut(topic) else { return };
        for message in messages {
            let delay_ms =
                (*message.topic == *SCHEDULE_TOPIC).then(|| self.replica.delay_levels.delay_ms(message.queue_id + 1));
            owed.append(monotonic_ms(), message.encoded_size() as u64, delay_ms.map(i64::unsigned_abs));
        }
    }

    /// Counts a send for its user, if that has limits. `send` then says how many messages and bytes it has. The limits
    /// hold for this replica, because only the first one that a send reaches knows its user.
    pub fn check_user_limits(
        &self,
        principal: &Principal,
        attempt: Attempt,
        send: impl FnOnce() -> [usize; 2],
    ) -> Result<(), OperationError> {
        let Some(user) = principal.name() else { return Ok(()) };
        let rates = self.replica.catalog.settings().directory.user(user).map(|it| it.rates);
        let Some(rates) = rates.filter(|it| *it != [None; 2]) else { return Ok(()) };
        let send = send();
        let taken = self.user_rates.lock().take(monotonic_ms(), user, rates, send, attempt);
        taken.map_err(|at| self.too_fast("user", user, RATES[at], rates[at]))
    }

    /// Forgets what a deleted topic has used.
    pub fn forget_topic(&self, topic: &str) {
        self.topic_rates.lock().forget(topic);
        self.owed.lock().remove(topic);
    }

    fn too_fast(&self, kind: &'static str, name: &str, unit: &str, rate: Option<u64>) -> OperationError {
        self.replica.metrics.limited(kind, name, unit);
        over_limit(format!("{kind} {name} may send {} {unit} a second; send again later", rate.unwrap_or(0)))
    }
}
