//! Names the retry topics of a group's pops.

use proto::body::TopicConfig;
use proto::pop::RetryVersion;
use proto::release::{NO_VERSION, RETRY_OWNER_FORMAT};
use queues::Replica;

/// The names that a group's retry topic for `topic` may have, the one for new copies first.
pub fn retry_topics(replica: &Replica, group: &str, topic: &str) -> Vec<String> {
    let of_pops = |preferred| catalog::retry_topics::of_pops(&replica.catalog.settings(), group, topic, preferred);
    match (replica.config.enable_retry_topic_v2, replica.config.retrieve_message_from_pop_retry_topic_v1) {
        (false, _) if has_retry_owners(replica) => of_pops(RetryVersion::V1),
        (false, _) => vec![proto::pop::retry_topic(group, topic, RetryVersion::V1)],
        (true, false) => vec![proto::pop::retry_topic(group, topic, RetryVersion::V2)],
        (true, true) => of_pops(RetryVersion::V2),
    }
}

/// False while a replica of the last release may take over, which reads only the name with `_`.
pub fn has_retry_owners(replica: &Replica) -> bool {
    let version = replica.format_version();
    version == NO_VERSION || version >= RETRY_OWNER_FORMAT
}

/// The settings of a new retry or dead-letter topic of a group.
pub fn created_for(replica: &Replica, group: &str, name: String, queues: i32) -> TopicConfig {
    match has_retry_owners(replica) {
        true => catalog::retry_topics::created_for(group, name, queues),
        false => catalog::topics::derived(name, queues),
    }
}
