//! Gives each retry topic one owner. Pure.
//!
//! RocketMQ's names are ambiguous: `%RETRY%a_b_c` is for the pulls of group `a_b_c`, for the pops of topic `b_c` by
//! group `a`, and for those of `c` by `a_b`. The first group to need the name keeps it. A later group's pops use the
//! name with `+`. Pulls have no other name, so a later group of that very name is refused.
//!
//! A topic that RocketMQ or an older release has created records no owner, and may have the retries of several groups.
//! Each of them still reads its own, and no pop adds more.

use super::Settings;
use super::topics::derived;
use proto::body::TopicConfig;
use proto::pop::{RetryVersion, popped_topic, retry_topic};
use proto::topic::RETRY_PREFIX;

/// The attribute of a retry topic that names the group whose pops it is for.
const OWNER: &str = "retry.owner";

/// The group whose rights a retry topic needs. `None` if nobody has its name yet.
pub fn owner<'a>(settings: &'a Settings, retry: &'a str) -> Option<&'a str> {
    let name = retry.strip_prefix(RETRY_PREFIX)?;
    if let Some((group, _)) = name.split_once('+') {
        return Some(group);
    }
    let pulling = || settings.groups.get(name).map(|_| name);
    let popping = || settings.topics.get(retry).and_then(|_| popping_groups(settings, retry).next());
    recorded_owner(settings, retry).or_else(pulling).or_else(popping)
}

pub fn recorded_owner<'a>(settings: &'a Settings, retry: &str) -> Option<&'a str> {
    settings.topics.config(retry)?.attributes.get(OWNER).map(String::as_str)
}

/// The groups to whose pops of an existing topic RocketMQ gives this name.
pub fn popping_groups<'a>(settings: &'a Settings, retry: &'a str) -> impl Iterator<Item = &'a str> {
    let name = retry.strip_prefix(RETRY_PREFIX).unwrap_or_default();
    let pairs = name.match_indices('_').map(|(at, _)| (&name[..at], &name[at + 1..]));
    let exist = |(group, topic): &(&str, &str)| settings.groups.get(group).and(settings.topics.get(topic)).is_some();
    pairs.filter(exist).map(|(group, _)| group)
}

/// The retry topics that a group's pops of `topic` read, the one for new retries first. New retries have the name with
/// `_` if `preferred` says so and it is the group's alone.
pub fn of_pops(settings: &Settings, group: &str, topic: &str, preferred: RetryVersion) -> Vec<String> {
    let mut name = retry_topic(group, topic, RetryVersion::V1);
    let recorded = recorded_owner(settings, &name);
    let is_readable = recorded.is_none_or(|owner| owner == group);
    let exists = settings.topics.get(&name).is_some();
    let is_shared = exists && recorded.is_none() && popping_groups(settings, &name).any(|other| other != group);
    let is_own = is_readable && !is_shared && settings.groups.get(&name[RETRY_PREFIX.len()..]).is_none();
    if preferred == RetryVersion::V2 || !is_own {
        let older = (is_readable && (exists || is_own)).then_some(name);
        return [retry_topic(group, topic, RetryVersion::V2)].into_iter().chain(older).collect();
    }
    // The name with `+` is left from a time in which another group had this one. Each pop asks, so it is not allocated.
    let separator = RETRY_PREFIX.len() + group.len();
    name.replace_range(separator..=separator, "+");
    let older = settings.topics.get(&name).map(|_| name.clone());
    name.replace_range(separator..=separator, "_");
    [name].into_iter().chain(older).collect()
}

/// The settings of a new retry or dead-letter topic of a group.
pub fn created_for(group: &str, name: String, queues: i32) -> TopicConfig {
    with_owner(derived(name, queues), group)
}

/// Records the owner, if the topic is for the group's pops and its name does not tell.
pub fn with_owner(mut config: TopicConfig, group: &str) -> TopicConfig {
    if popped_topic(group, &config.topic_name).is_some() && !config.topic_name.contains('+') {
        config.attributes.entry(OWNER.to_owned()).or_insert_with(|| group.to_owned());
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Change, Stamp, groups};

    const NAME: &str = "%RETRY%a_b_c";

    fn settings(groups: &[&str], retry: Option<TopicConfig>) -> Settings {
        let mut settings = Settings::default();
        let topics = ["b_c", "c"].map(|topic| derived(topic.to_owned(), 1)).into_iter().chain(retry);
        let groups = groups.iter().map(|group| Change::PutGroup(groups::auto_created(group)));
        let at = Stamp { epoch: proto::Epoch(1), settings: 1, now_ms: 1 };
        topics.map(Change::PutTopic).chain(groups).for_each(|change| _ = settings.apply(change, at));
        settings
    }

    fn of_both(settings: &Settings) -> [Vec<String>; 2] {
        [("a", "b_c"), ("a_b", "c")].map(|(group, topic)| of_pops(settings, group, topic, RetryVersion::V1))
    }

    #[test]
    fn the_second_group_gets_the_name_with_a_plus() {
        let settings = settings(&["a", "a_b"], Some(created_for("a_b", NAME.into(), 1)));
        assert_eq!(of_both(&settings), [["%RETRY%a+b_c"], [NAME]]);
        assert_eq!(owner(&settings, NAME), Some("a_b"));
    }

    #[test]
    fn a_shared_topic_from_before_is_still_read_and_gets_no_more() {
        let settings = settings(&["a", "a_b"], Some(derived(NAME.into(), 1)));
        assert_eq!(of_both(&settings), [["%RETRY%a+b_c", NAME], ["%RETRY%a_b+c", NAME]]);
    }

    #[test]
    fn retries_are_still_read_when_the_other_group_is_gone() {
        let with_plus = created_for("a", "%RETRY%a+b_c".into(), 1);
        assert_eq!(of_both(&settings(&["a", "a_b_c"], Some(with_plus.clone())))[0], ["%RETRY%a+b_c"]);
        assert_eq!(of_both(&settings(&["a"], Some(with_plus)))[0], [NAME, "%RETRY%a+b_c"]);
    }
}
