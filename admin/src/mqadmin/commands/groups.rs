//! Commands that create, change and delete consumer groups.

use super::existing::Unread;
use super::known_groups::KnownGroups;
use super::list_file::List;
use super::survey::or_empty;
use super::{group_settings, topic_deletion};
use crate::mqadmin::command::{Action, Change, Command, request as fields};
use crate::mqadmin::options::{Given, Opt, UsageError, refused};
use crate::mqadmin::servers::{Found, Outcome, Replicas, Server, Servers};
use crate::mqadmin::table::Page;
use crate::mqadmin::{Context, note, print};
use anyhow::{bail, ensure};
use proto::body::{MessageRequestMode, RequestMode, SubscriptionGroupConfig};
use proto::code::request;
use proto::header::{CloneGroupOffsetRequest, DeleteOffsetsRequest, DeleteSubscriptionGroupRequest};
use proto::pop::{self, RetryVersion};
use proto::remoting::Frame;
use proto::topic::{dlq_topic, retry_topic, validate_group};
use serde_json::json;
use std::cell::{Cell, RefCell};

pub(super) const UPDATE: Command = Command {
    name: "updateSubGroup",
    about: "Update or create subscription group.",
    options: &[
        Opt::value("b", "brokerAddr", "create subscription group to which broker"),
        Opt::value("c", "clusterName", "create subscription group to which cluster"),
        Opt::value("g", "groupName", "consumer group name").required(),
        Opt::boolean("s", "consumeEnable", "consume enable"),
        Opt::boolean("m", "consumeFromMinEnable", "from min offset"),
        Opt::boolean("d", "consumeBroadcastEnable", "broadcast"),
        Opt::boolean("o", "consumeMessageOrderly", "consume message orderly"),
        Opt::value("q", "retryQueueNums", "retry queue nums"),
        Opt::value("r", "retryMaxTimes", "retry max times"),
        Opt::value(
            "p",
            "groupRetryPolicy",
            r#"the json string of retry policy ( exp: {"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":5000,"max":7200000,"multiplier":2}} {"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,5000,10000]}} )"#,
        ),
        Opt::value("i", "brokerId", "consumer from which broker id"),
        Opt::value("w", "whichBrokerWhenConsumeSlowly", "which broker id when consume slowly"),
        Opt::boolean("a", "notifyConsumerIdsChanged", "notify consumerId changed"),
        Opt::value("attributes", "attributes", "attribute(+a=b,+c=d,-e)"),
    ],
    action: Action::of(&[request::GET_SUBSCRIPTIONGROUP_CONFIG, request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP], &update),
};

pub(super) const UPDATE_LIST: Command = Command {
    name: "updateSubGroupList",
    about: "Update or create subscription group in batch",
    options: &[
        Opt::value("b", "brokerAddr", "create groups to which broker").one_of_group(),
        Opt::value("c", "clusterName", "create groups to which cluster").one_of_group(),
        Opt::value(
            "f",
            "filename",
            "Path to a file with a list of \
             org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig in json format",
        )
        .required(),
    ],
    action: Action::of(
        &[request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG, request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST],
        &update_list,
    ),
};

/// Says whether a group pulls or pops a topic. It counts for clients with `clientRebalance=false`.
pub(super) const SET_MODE: Command = Command {
    name: "setConsumeMode",
    about: "Set consume message mode. pull/pop etc.",
    options: &[
        Opt::value("b", "brokerAddr", "create subscription group to which broker"),
        Opt::value("c", "clusterName", "create subscription group to which cluster"),
        Opt::value("t", "topicName", "topic name").required(),
        Opt::value("g", "groupName", "consumer group name").required(),
        Opt::value("m", "mode", "consume mode. PULL/POP").required(),
        Opt::value("q", "popShareQueueNum", "num of queue which share in pop mode"),
    ],
    action: Action::Change(Change {
        on: Servers::Masters,
        code: request::SET_MESSAGE_REQUEST_MODE,
        request: |given| Ok(fields().with_body(proto::json::to_vec(&mode(given)?))),
        done: |_, address| format!("set consume mode to {address} success.\n"),
        summary: |given, _| {
            let [topic, group, mode] = ["t", "g", "m"].map(|it| given.required(it));
            let clients = given.get("q").unwrap_or("0");
            format!("topic[{topic}] group[{group}] consume mode[{mode}] popShareQueueNum[{clients}]\n")
        },
    }),
};

pub(super) const DELETE: Command = Command {
    name: "deleteSubGroup",
    about: "Delete subscription group from broker.",
    options: &[
        Opt::value("b", "brokerAddr", "delete subscription group from which broker"),
        Opt::value("c", "clusterName", "delete subscription group from which cluster"),
        Opt::value("g", "groupName", "subscription group name").required(),
        Opt::boolean("r", "removeOffset", "remove offset"),
    ],
    action: Action::of(
        &[
            request::GET_CONSUME_STATS,
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
            request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
            request::DELETE_SUBSCRIPTIONGROUP,
            request::GET_TOPIC_STATS_INFO,
            request::DELETE_TOPIC_IN_BROKER,
            request::DELETE_TOPIC_IN_NAMESRV,
            request::DELETE_KV_CONFIG,
        ],
        &delete,
    ),
};

pub(super) const SETTINGS: Command = Command {
    name: "getConsumerConfig",
    about: "Get consumer config by subscription group name.",
    options: &[Opt::value("g", "groupName", "subscription group name").required(), super::JSON],
    action: Action::of(&[request::GET_SUBSCRIPTIONGROUP_CONFIG], &settings),
};

pub(super) const CLONE_OFFSET: Command = Command {
    name: "cloneGroupOffset",
    about: "Clone offset from other group.",
    options: &[
        Opt::value("s", "srcGroup", "set source consumer group").required(),
        Opt::value("d", "destGroup", "set destination consumer group").required(),
        Opt::value("t", "topic", "set the topic").required(),
        Opt::boolean("o", "offline", "the group or the topic is offline"),
    ],
    action: Action::of(
        &[request::QUERY_TOPIC_CONSUME_BY_WHO, request::GET_CONSUME_STATS, request::CLONE_GROUP_OFFSET],
        &clone_offset,
    ),
};

pub(super) const DELETE_OFFSET: Command = Command {
    name: "deleteConsumerOffset",
    about: "Baton: forget how far a group has read a topic, so that no message of it is kept for the group.",
    options: &[
        Opt::value("g", "group", "the consumer group").required(),
        Opt::value("t", "topic", "the topic that it has stopped reading").required(),
    ],
    action: Action::of(&[request::QUERY_TOPIC_CONSUME_BY_WHO, request::BATON_DELETE_OFFSETS], &delete_offset),
};

/// Each master keeps its own values of the options that are left out. RocketMQ's tool resets them.
async fn update(context: &Context, given: &Given) -> anyhow::Result<()> {
    let group = group_settings::of(given, None)?.group_name;
    validate_group(&group).map_err(|error| refused(error.to_string()))?;
    let (unread, texts) = (Unread::default(), RefCell::new(Vec::new()));
    let create = async |Server { address, .. }: &Server| {
        let old = unread.settings(address, context.admin.group_config(address, &group).await)?;
        let config = group_settings::of(given, old)?;
        context.admin.create_group(address, &config).await?;
        texts.borrow_mut().push(group_settings::text(&config));
        Ok(format!("create subscription group to {address} success.\n"))
    };
    let outcome = Servers::Masters.find(context, given).await?.each(create).await?;
    let mut texts = texts.into_inner();
    texts.dedup();
    print(&texts.concat())?;
    unread.note(&outcome.done);
    if given.get("q") == Some("0") {
        note("with -q 0 a message that a consumer fails at is neither delivered again nor kept as a dead letter");
    }
    outcome.result()
}

/// Each master keeps its own values of the keys that the file leaves out.
async fn update_list(context: &Context, given: &Given) -> anyhow::Result<()> {
    let list = List::<SubscriptionGroupConfig>::read(given.required("f"))?;
    let (unread, what) = (Unread::default(), if given.has("b") { "group" } else { "subscription group" });
    let change = async |Server { address, .. }: &Server| {
        let old = unread.settings(address, context.admin.all_group_config(address).await.map(Some))?;
        let body = list.request_body(&old.unwrap_or_default().subscription_group_table)?;
        let request = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST).with_body(body);
        context.admin.succeed(address, request).await?;
        Ok(format!("submit batch of {what} config to {address} success, please check the result later.\n"))
    };
    let outcome = Servers::Masters.find(context, given).await?.each(change).await?;
    list.notes(outcome.done.len()).for_each(note);
    unread.note(&outcome.done);
    outcome.result()
}

fn mode(given: &Given) -> Result<MessageRequestMode, UsageError> {
    let mode = match given.required("m").to_ascii_uppercase().as_str() {
        "PULL" => RequestMode::Pull,
        "POP" => RequestMode::Pop,
        _ => return Err(UsageError::IllTyped { option: "m", value: given.required("m").into(), want: "PULL or POP" }),
    };
    Ok(MessageRequestMode {
        consumer_group: given.required("g").to_owned(),
        mode,
        pop_share_queue_num: given.parse("q", "a number of clients")?.unwrap_or(0),
        topic: given.required("t").to_owned(),
    })
}

/// With `-c` the group's retry topic is deleted, too, and its dead-letter topic if that is empty.
async fn delete(context: &Context, given: &Given) -> anyhow::Result<()> {
    let group = given.required("g");
    let header =
        DeleteSubscriptionGroupRequest { group_name: group.to_owned(), clean_offset: Some(given.is_true("r")) };
    let request = Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_header(&header);
    let cluster = given.get("c").filter(|_| !given.has("b"));
    let place = cluster.map(|it| format!(" in cluster [{it}]")).unwrap_or_default();
    let masters = Servers::Masters.find(context, given).await?;
    let (has_offsets, unread, mut groups) = (Cell::new(false), Cell::new(0), KnownGroups::default());
    groups.ask(&context.admin, &masters.servers.iter().map(|it| &it.address).collect::<Vec<_>>()).await;
    let delete = async |Server { address, .. }: &Server| {
        let progress = context.admin.consume_stats(address, group, None).await.unwrap_or_default().offset_table;
        has_offsets.set(has_offsets.get() || !progress.is_empty());
        unread.set(unread.get() + progress.iter().map(|(_, it)| it.lag()).sum::<i64>());
        context.admin.succeed(address, request.clone()).await?;
        Ok(format!("delete subscription group [{group}] from broker [{address}]{place} success.\n"))
    };
    masters.each(delete).await?.result()?;
    if cluster.is_some() {
        let (retry, topics) = (retry_topic(group), context.admin.topic_list().await?.topic_list);
        match groups.popped_as(group, &topics).filter(|_| topics.contains(&retry)) {
            Some((owner, topic)) => note(&format!(
                "topic {retry} stays: it may have what group {owner} has popped from topic {topic} and not \
                 acknowledged. Otherwise use deleteTopic"
            )),
            None => _ = topic_deletion::delete_everywhere(context, given, &retry).await?,
        }
        let dead = dlq_topic(group);
        match stored_messages(context, &masters, &dead).await? {
            0 => _ = topic_deletion::delete_everywhere(context, given, &dead).await?,
            stored => note(&format!("topic {dead} stays, because it has dead letters ({stored}): use deleteTopic")),
        }
    }
    if unread.get() > 0 {
        note(&format!(
            "group {group} had {} unread messages. They stay for fileReservedTime. If this was a mistake, run \
             updateSubGroup, resetOffsetByTime if the offsets are removed, and undeleteTopic for {} if that is deleted",
            unread.get(),
            retry_topic(group)
        ));
    }
    if has_offsets.get() && !given.is_true("r") {
        note(&format!("the offsets of group {group} stay, and its lag is still reported; -r true removes them"));
    } else if groups.lacks(group) && !has_offsets.get() {
        note(&format!("there was no group {group}; names are case-sensitive"));
    }
    Ok(())
}

async fn stored_messages(context: &Context, masters: &Found, topic: &str) -> anyhow::Result<i64> {
    let mut stored = 0;
    for Server { address, .. } in &masters.servers {
        let queues = or_empty(context.admin.topic_stats(address, topic).await)?.offset_table;
        stored += queues.iter().map(|(_, it)| it.max_offset - it.min_offset).sum::<i64>();
    }
    Ok(stored)
}

/// Shows the settings of each broker set that knows the group.
async fn settings(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (group, info) = (given.required("g"), context.admin.cluster_info().await?);
    let mut outcome = Outcome::default();
    for set in info.broker_addr_table.values() {
        let Some(address) = super::any_address(set) else { continue };
        let known = context.admin.group_config(address, group).await.transpose();
        if let Some(config) = &known.and_then(|it| outcome.add(address, it)) {
            let line = "=".repeat(29);
            let title = format!("{line}{}:{}{line}\n", set.cluster, set.broker_name);
            let record = json!({ "cluster": set.cluster, "brokerName": set.broker_name, "config": config });
            context.show(Page::of(title + &group_settings::lines(config), &record))?;
        }
    }
    if outcome == Outcome::default() {
        bail!("no broker set knows consumer group {group}; names are case-sensitive, see `mqadmin consumerProgress`");
    }
    outcome.result()
}

/// False if each of these masters denies that the group consumes the topic.
async fn may_consume(context: &Context, masters: &Found, group: &str, topic: &str) -> anyhow::Result<bool> {
    let mut is_known = masters.servers.is_empty();
    for Server { address, .. } in &masters.servers {
        is_known |= context.admin.topic_consumed_by(address, topic).await?.group_list.contains(group);
    }
    Ok(is_known)
}

async fn delete_offset(context: &Context, given: &Given) -> anyhow::Result<()> {
    let [group, topic] = ["g", "t"].map(|it| given.required(it));
    // Light queues have no route.
    let sets = match proto::light_queue::is_light(topic) {
        true => context.admin.cluster_info().await?.broker_addr_table.into_values().collect(),
        false => context.admin.topic_route(topic).await?.broker_datas,
    };
    let masters = Found::of(&sets, Replicas::Master);
    ensure!(
        may_consume(context, &masters, group, topic).await?
            || super::group_topics::is_declared(context, &masters, group, topic).await?,
        "nothing was deleted: group {group} does not consume topic {topic}; names are case-sensitive"
    );
    let header = DeleteOffsetsRequest { group: group.to_owned(), topic: topic.to_owned() };
    masters.send(context, Frame::request(request::BATON_DELETE_OFFSETS).with_header(&header)).await?.result()?;
    context.show(format!("group {group} has no offsets in topic {topic}, and keeps none of its messages\n"))
}

/// RocketMQ's tool copies the offsets of all topics, whatever `-t` says.
async fn clone_offset(context: &Context, given: &Given) -> anyhow::Result<()> {
    let [source, target, topic] = ["s", "d", "t"].map(|it| given.required(it));
    ensure!(source != target, refused("-s and -d name the same group"));
    let header = CloneGroupOffsetRequest {
        src_group: source.to_owned(),
        dest_group: target.to_owned(),
        topic: Some(topic.to_owned()),
        offline: Some(given.is_true("o")),
    };
    let request = Frame::request(request::CLONE_GROUP_OFFSET).with_header(&header);
    let route = context.admin.topic_route(topic).await?;
    let masters = Found::of(&route.broker_datas, Replicas::Master);
    ensure!(
        may_consume(context, &masters, source, topic).await?,
        "nothing was copied: group {source} does not consume topic {topic}; names are case-sensitive"
    );
    let [old, new] = [RetryVersion::V1, RetryVersion::V2].map(|it| pop::retry_topic(source, topic, it));
    let mut left = Vec::new();
    for retry in [old, new, retry_topic(source)] {
        let mut waiting = 0;
        for Server { address, .. } in &masters.servers {
            // A broker may refuse to tell about a topic that it does not have.
            let progress = context.admin.consume_stats(address, source, Some(&retry)).await;
            waiting += progress.map_or(0, |it| super::consumer_progress::lag(&it));
        }
        left.extend((waiting > 0).then(|| format!("{waiting} in {retry}")));
    }
    masters.send(context, request).await?.result()?;
    if !left.is_empty() {
        note(&format!(
            "group {target} does not get the messages that {source} has yet to retry ({}). Let {source} consume them, \
             or move {target} back with resetOffsetByTime",
            left.join(", ")
        ));
    }
    context.show(format!("clone group offset success. srcGroup[{source}], destGroup=[{target}], topic[{topic}]\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqadmin::options::parse;

    #[test]
    fn options_become_a_mode() {
        let said = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let given = parse(SET_MODE.options, &args).expect("known options");
            mode(&given).map(|it| it.pop_share_queue_num).map_err(|it| it.to_string())
        };
        assert_eq!(said("-b a:1 -t T -g G -m pop -q 2"), Ok(2));
        assert_eq!(said("-b a:1 -t T -g G -m push"), Err("option -m is `push`: want PULL or POP".into()));
    }
}
