//! Lets a group read only its own messages of a retry topic that RocketMQ or an older release has let several groups
//! share.

use proto::message::Record;
use proto::pop::popped_topic;
use proto::properties;
use proto::topic::RETRY_PREFIX;
use queues::MessageFilter;

/// What `filter` wants of `topic`, without the retries of other groups.
pub struct OwnRetries<'a> {
    pub filter: &'a dyn MessageFilter,
    pub topic: &'a str,
    pub group: &'a str,
}

impl MessageFilter for OwnRetries<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        self.filter.wants_tags(tags_code)
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        let is_foreign = self.topic.starts_with(RETRY_PREFIX)
            && Record::decode(record).is_ok_and(|record| is_of_other_group(record.properties, self.topic, self.group));
        !is_foreign && self.filter.wants_record(record, examined)
    }
}

/// Whether a message in the retry topic `retry` belongs to another group than `group`. Both have a retry topic of this
/// name: `order` has the same one for `eu_paid` as `order_eu` for `paid`, and `order_eu_paid` pulls it.
pub fn is_of_other_group(properties: &str, retry: &str, group: &str) -> bool {
    let has_this_topic =
        |group: &str| retry.strip_prefix(RETRY_PREFIX) == Some(group) || popped_topic(group, retry).is_some();
    let owner = properties::get(properties, properties::ORIGIN_GROUP);
    // A tool may read the retries of any group. And RocketMQ leaves an earlier group's name in a message.
    owner.is_some_and(|owner| owner != group && has_this_topic(owner) && has_this_topic(group))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_is_foreign_only_if_both_groups_have_this_topic() {
        let of = |owner| properties::build([(properties::ORIGIN_GROUP, owner)]);
        let shared = "%RETRY%order_eu_paid";
        assert!(is_of_other_group(&of("order_eu"), shared, "order"));
        assert!(is_of_other_group(&of("order"), shared, "order_eu_paid"));
        assert!(!is_of_other_group(&of("order"), shared, "order"));
        assert!(!is_of_other_group(&of("billing"), shared, "order"), "RocketMQ has left an earlier group's name");
        assert!(!is_of_other_group(&of("order"), shared, "tool"), "a tool reads the retries of any group");
        assert!(!is_of_other_group("", shared, "order"));
    }
}
