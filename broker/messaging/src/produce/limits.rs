//! Refuses the sends of a topic or a user that is beyond its limits.

use crate::broker::Broker;
use crate::disk_space::human;
use crate::error::OperationError;
use catalog::attributes::Limits;
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::message::Message;

const RATES: [&str; 2] = ["messages", "bytes"];

/// RocketMQ's manual tells applications to look for the first words.
fn over_limit(why: String) -> OperationError {
    OperationError::OverLimit(format!("messages flow control: {why}"))
}

impl Broker {
    /// Counts the messages of a send for their topic. The limits hold for this set.
    pub(super) fn check_topic_limits(&self, config: &TopicConfig, messages: &[Message]) -> Result<(), OperationError> {
        let (topic, limits) = (config.topic_name.as_str(), Limits::of(config));
        if let Some(usage) = self.packs.usage.load().get(topic) {
            let takes = |bytes| format!("topic {topic} takes {}, kept for {}", human(bytes), usage.kept_for());
            if usage.fills_disk {
                self.metrics.limited("topic", topic, "disk");
                let why = format!("the disk is almost full, and {}: {}", takes(usage.local_pack_bytes), usage.cure());
                return Err(OperationError::Unavailable(format!("service not available now: {why}")));
            }
            if let Some(limit) = limits.storage.filter(|it| usage.bytes() >= *it) {
                self.metrics.limited("topic", topic, "storage");
                return Err(over_limit(format!("{}, and has limit.storage={limit}", takes(usage.bytes()))));
            }
        }
        let rates = [limits.messages, limits.bytes];
        if rates == [None; 2] {
            return Ok(());
        }
        let send = [messages.len(), messages.iter().map(|it| it.body.len()).sum()];
        let taken = self.quotas.topic_rates.lock().take(monotonic_ms(), topic, rates, send);
        taken.map_err(|at| self.too_fast("topic", topic, RATES[at], rates[at]))
    }

    /// Counts a send for its user, if that has limits. `send` then says how many messages and bytes it has. The limits
    /// hold for this replica, because only the first one that a send reaches knows its user.
    pub fn check_user_limits(&self, user: &str, send: impl FnOnce() -> [usize; 2]) -> Result<(), OperationError> {
        let rates = self.catalog.settings().directory.user(user).map(|it| it.rates);
        let Some(rates) = rates.filter(|it| *it != [None; 2]) else { return Ok(()) };
        let send = send();
        let taken = self.quotas.user_rates.lock().take(monotonic_ms(), user, rates, send);
        taken.map_err(|at| self.too_fast("user", user, RATES[at], rates[at]))
    }

    fn too_fast(&self, kind: &'static str, name: &str, unit: &str, rate: Option<u64>) -> OperationError {
        self.metrics.limited(kind, name, unit);
        over_limit(format!("{kind} {name} may send {} {unit} a second; send again later", rate.unwrap_or(0)))
    }
}
