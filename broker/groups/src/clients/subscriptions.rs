//! What consumers subscribe to. Consumers that want the same of a topic share the memory for it.

use super::{MAX_SUBSCRIBED, MAX_SUBSCRIBED_TOTAL, ORDINARY};
use crate::filter::COMPILED_SIZE;
use crate::filter::subscription::{SQL92, SqlExpression, TagFilter, is_tag};
use node::random::keyed_hash;
use proto::Millis;
use proto::body::{ConsumerData, SubscriptionData};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The bytes that all subscriptions take together.
#[derive(Clone, Debug, Default)]
pub(super) struct SubscribedBytes(Arc<AtomicUsize>);

impl SubscribedBytes {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Whether a heartbeat may add so many bytes.
    pub(super) fn has_room(&self, new: usize) -> bool {
        let max = if new > ORDINARY { MAX_SUBSCRIBED } else { MAX_SUBSCRIBED_TOTAL };
        new == 0 || self.get() + new <= max
    }
}

/// What consumers want of a topic.
#[derive(Debug)]
pub struct Subscription {
    /// Without a version, because each consumer has its own.
    pub data: SubscriptionData,
    /// The expression, if the type is SQL92.
    pub filter: Option<Arc<SqlExpression>>,
    tags: OnceLock<Option<TagFilter>>,
    /// See [`choice`].
    choice: u64,
    bytes: usize,
    all: SubscribedBytes,
}

impl Subscription {
    pub(super) fn new(data: &SubscriptionData, all: &SubscribedBytes) -> Subscription {
        let (bytes, all) = (size(data), all.clone());
        all.0.fetch_add(bytes, Ordering::Relaxed);
        let filter = (data.expression_type == SQL92).then(|| Arc::new(SqlExpression::new(&data.sub_string)));
        Subscription {
            data: SubscriptionData { sub_version: 0, ..data.clone() },
            filter,
            tags: OnceLock::new(),
            choice: choice(data),
            bytes,
            all,
        }
    }

    /// The filter, if the type is TAG. It is parsed once, because thousands of pulls may wait with it. `None` as for
    /// [`TagFilter::parse`].
    pub fn tags(&self) -> Option<TagFilter> {
        self.tags.get_or_init(|| TagFilter::parse(&self.data.sub_string)).clone()
    }

    /// Whether a heartbeat has the same subscription. Each heartbeat repeats them.
    pub(super) fn is(&self, data: &SubscriptionData) -> bool {
        let own = &self.data;
        own.topic == data.topic
            && own.sub_string == data.sub_string
            && own.expression_type == data.expression_type
            && own.tags_set == data.tags_set
            && own.code_set == data.code_set
            && own.class_filter_mode == data.class_filter_mode
    }

    /// Whether both choose the same messages. The order of tags does not matter.
    pub(super) fn chooses_as(&self, other: &Subscription) -> bool {
        self.choice == other.choice
    }
}

/// Like [`choice`], for all subscriptions of a member.
pub(super) fn choices(all: &Subscriptions) -> u64 {
    all.iter().fold(0, |hash, (topic, it)| keyed_hash((hash, topic, it.to.choice)))
}

/// A keyed hash of what a subscription chooses. Thousands of members may each have thousands of tags to compare.
fn choice(data: &SubscriptionData) -> u64 {
    let expression = data.tags_set.is_empty().then_some(&data.sub_string);
    keyed_hash((is_tag(Some(&data.expression_type)), &data.tags_set, expression))
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A consumer's subscription to a topic. It takes memory for each consumer, also if they share `to`.
#[derive(Debug)]
pub struct Subscribed {
    /// A pull names the version that it needs. The largest number stands for an unknown one.
    pub version: i64,
    /// Since when the consumer subscribes to the topic, on the monotonic clock.
    pub since: Millis,
    pub to: Arc<Subscription>,
}

impl Subscribed {
    pub(super) fn new(version: i64, since: Millis, to: Arc<Subscription>) -> Subscribed {
        to.all.0.fetch_add(own_size(&to.data.topic), Ordering::Relaxed);
        Subscribed { version, since, to }
    }

    /// As a client's heartbeat has named it.
    pub fn data(&self) -> SubscriptionData {
        SubscriptionData { sub_version: self.version, ..self.to.data.clone() }
    }
}

impl Clone for Subscribed {
    fn clone(&self) -> Subscribed {
        Subscribed::new(self.version, self.since, self.to.clone())
    }
}

impl Drop for Subscribed {
    fn drop(&mut self) {
        self.to.all.0.fetch_sub(own_size(&self.to.data.topic), Ordering::Relaxed);
    }
}

/// By topic.
pub(super) type Subscriptions = BTreeMap<String, Subscribed>;

pub(super) fn sizes(data: &ConsumerData) -> usize {
    data.subscription_data_set.iter().map(size).sum()
}

/// Bytes that each consumer takes that subscribes to a topic, roughly.
pub(super) fn own_size(topic: &str) -> usize {
    topic.len() + 4 * size_of::<Subscribed>()
}

/// Bytes that a subscription takes in memory, roughly.
pub(super) fn size(data: &SubscriptionData) -> usize {
    /// Bytes of each entry of a set, beside its text.
    const ENTRY: usize = 32;
    let tags: usize = data.tags_set.iter().map(|tag| tag.len() + ENTRY).sum();
    let text = data.topic.len() + data.sub_string.len() + data.expression_type.len();
    let compiled = if data.expression_type == SQL92 {
        data.sub_string.len() * COMPILED_SIZE
    } else {
        data.sub_string.matches("||").count() * ENTRY
    };
    size_of::<SubscriptionData>() + text + compiled + tags + data.code_set.len() * ENTRY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pulls_share_the_codes_of_their_subscription() {
        let data = SubscriptionData { sub_string: "a||b".into(), ..SubscriptionData::default() };
        let subscription = Subscription::new(&data, &SubscribedBytes::default());
        let [Some(TagFilter::Codes(one)), Some(TagFilter::Codes(two))] = [subscription.tags(), subscription.tags()]
        else {
            panic!("two tags");
        };
        assert!(Arc::ptr_eq(&one, &two));
    }
}
