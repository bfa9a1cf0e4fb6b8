//! Lets a group read only its own messages of a retry topic that RocketMQ or an older release has let
//! several groups share.

use crate::waiting::pop::is_of_other_group;
use proto::message::Record;
use proto::topic::RETRY_PREFIX;
use store::MessageFilter;

/// What `filter` wants of `topic`, without the retries of other groups.
pub(super) struct OwnRetries<'a> {
    pub(super) filter: &'a dyn MessageFilter,
    pub(super) topic: &'a str,
    pub(super) group: &'a str,
}

impl MessageFilter for OwnRetries<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        self.filter.wants_tags(tags_code)
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        let is_foreign = self.topic.starts_with(RETRY_PREFIX)
            && Record::decode(record).is_ok_and(|it| is_of_other_group(it.properties, self.topic, self.group));
        !is_foreign && self.filter.wants_record(record, examined)
    }
}
