//! The requests that the tools send to each master for a command.

use baton_tests::operations::{Answered, ClusterFile, Command, GROUPS, QUEUES, Set, Site, TOPICS};
use proto::body::{IN_ALL_SETS, ON_EVERY_SET, SubscriptionGroupConfig, TopicConfig};
use proto::code::{request, response};
use proto::header::CreateTopicRequest;
use proto::remoting::Frame;
use serde_json::json;

/// `sets` are all that serve.
pub(super) fn carry_out(site: &mut impl Site, command: &Command<'_>, set: Set, sets: &[Set]) -> Answered<()> {
    let of_group =
        |code, group: &str, topic: &str| Frame::request(code).with_ext("group", group).with_ext("topic", topic);
    let reset = |group, topic, time: i64| {
        of_group(request::INVOKE_BROKER_TO_RESET_OFFSET, group, topic).with_ext("timestamp", time)
    };
    let requests = match *command {
        Command::Apply { ref file, prunes, .. } => applying(site, set, file, prunes)?,
        Command::UpdateTopic { topic, ref changes } => {
            let (topic, attributes, perm) = (topic.to_owned(), Some(changes.clone()), 6);
            let (read_queue_nums, write_queue_nums) = (QUEUES, QUEUES);
            let header =
                CreateTopicRequest { topic, read_queue_nums, write_queue_nums, perm, attributes, ..Default::default() };
            vec![Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&header)]
        }
        Command::DeleteTopic(topic) if sets.contains(&Set::B) => vec![deletion(topic)],
        Command::DeleteTopic(topic) => vec![deletion(topic).with_ext(IN_ALL_SETS, true)],
        Command::UndeleteTopic(topic) => vec![Frame::request(request::BATON_UNDELETE_TOPIC).with_ext("topic", topic)],
        Command::DeleteGroup(group) => vec![group_deletion(group), deletion(&proto::topic::retry_topic(group))],
        Command::Skip { group, topic } => vec![reset(group, topic, -1)],
        Command::Rewind { group, topic } => vec![reset(group, topic, 1)],
        Command::DeleteOffsets { group, topic } => vec![of_group(request::BATON_DELETE_OFFSETS, group, topic)],
        Command::RestoreTopic { .. } | Command::RetireSet => unreachable!("the site does not support it"),
    };
    for request in requests {
        // A set that has come since has nothing to bring back.
        let may_lack = request.code == request::BATON_UNDELETE_TOPIC;
        let answer = site.call(set, request)?;
        if answer.code != response::SUCCESS && !(may_lack && answer.code == response::TOPIC_NOT_EXIST) {
            return Err(format!("{} answers {}: {:?}", set.name(), answer.code, answer.remark));
        }
    }
    Ok(())
}

fn deletion(topic: &str) -> Frame {
    Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", topic)
}

fn group_deletion(group: &str) -> Frame {
    Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_ext("groupName", group)
}

fn applying(site: &mut impl Site, set: Set, file: &ClusterFile, prunes: bool) -> Answered<Vec<Frame>> {
    let mut topics = Vec::new();
    for (name, wanted) in &file.topics {
        let present = site.call(set, Frame::request(request::GET_TOPIC_CONFIG).with_ext("topic", name))?;
        let present: TopicConfig = proto::json::from_slice(&present.body).unwrap_or_default();
        let removed = present.attributes.into_keys().filter(|key| !wanted.contains_key(key));
        let signed = removed.map(|key| (format!("-{key}"), String::new())).chain(wanted.clone());
        topics
            .push(TopicConfig { attributes: signed.collect(), ..catalog::topics::derived((*name).to_owned(), QUEUES) });
    }
    let groups: Vec<SubscriptionGroupConfig> =
        file.groups.iter().map(|name| catalog::groups::auto_created(name)).collect();
    let list = |code, body| Frame::request(code).with_body(proto::json::to_vec(&body));
    let mut requests = vec![
        list(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, json!({ "groupConfigList": groups })),
        list(request::UPDATE_AND_CREATE_TOPIC_LIST, json!({ "topicConfigList": topics })).with_ext(ON_EVERY_SET, true),
    ];
    if prunes {
        let (topics, groups) = (TOPICS.map(|topic| topic.name()), GROUPS.map(|group| group.name()));
        requests.extend(topics.into_iter().filter(|name| !file.topics.contains_key(name)).map(deletion));
        requests.extend(groups.into_iter().filter(|name| !file.groups.contains(name)).map(group_deletion));
    }
    Ok(requests)
}
