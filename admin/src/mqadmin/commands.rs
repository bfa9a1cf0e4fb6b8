//! The list of all commands by theme. The modules below describe and run them.

mod absent;
mod archive_status;
mod broker_epoch;
mod brokers;
mod clients;
mod cluster;
mod cluster_list;
mod consume_message;
mod consumer_connection;
mod consumer_progress;
mod consumer_status;
mod consumers;
mod controller;
mod controllers;
mod doctor;
mod existing;
pub(crate) mod explain_consumer;
mod export;
pub(crate) mod find_message;
mod group_differences;
mod group_settings;
mod group_topics;
mod groups;
mod history;
mod known_groups;
mod list_file;
mod lite_topics;
mod members;
mod message_details;
mod message_trace;
mod nameservers;
mod old_password;
mod order;
mod passwords;
pub(crate) mod planned;
mod popping;
mod print_messages;
mod queue_reader;
mod replicas;
pub(crate) mod reset_offset;
mod retire_set;
mod scrub;
mod send_message;
mod send_times;
mod settings;
mod stale;
mod statistics;
mod survey;
mod topic_changes;
mod topic_deletion;
mod topic_route;
mod topic_storage;
mod topics;
mod truncated_messages;
mod update_topic;
mod user_differences;
mod users;
mod values;

use super::command::Command;
use super::options::{Given, Opt, UsageError};
use anyhow::Context as _;
use client::MessageQueue;
use proto::MASTER_ID;
use proto::body::{BrokerData, TopicRouteData};

const CONTROLLER: Opt = Opt::value("a", "controllerAddress", "the address of controller").required();
/// What an option with the id of a replica wants.
const REPLICA: &str = "the number of a replica, see `mqadmin getSyncStateSet`";
/// For commands that print a table.
const JSON: Opt = Opt::value("o", "output", "Baton: json prints the data as JSON");
/// For those of them with another `-o`.
const JSON_BESIDE_O: Opt = Opt::value("output", "output", JSON.about);

/// All commands by theme, the most used ones first.
pub(crate) const THEMES: &[(&str, &[Command])] = &[
    (
        "Topics",
        &[
            topics::LIST,
            topics::ROUTE,
            topics::STATUS,
            topics::CLUSTERS,
            topic_changes::UPDATE,
            topic_changes::UPDATE_LIST,
            topic_changes::UPDATE_PERM,
            topic_deletion::DELETE,
            topic_deletion::UNDELETE,
            topic_storage::RESTORE,
            topic_storage::STORAGE,
            order::UPDATE,
            topics::ALLOCATE,
        ],
    ),
    (
        "Consumer groups and clients",
        &[
            consumers::PROGRESS,
            consumers::CONNECTION,
            consumer_status::STATUS,
            explain_consumer::EXPLAIN,
            reset_offset::BY_TIME,
            reset_offset::SKIP,
            groups::CLONE_OFFSET,
            groups::DELETE_OFFSET,
            groups::SETTINGS,
            groups::UPDATE,
            groups::UPDATE_LIST,
            groups::SET_MODE,
            groups::DELETE,
            clients::OF_GROUP,
            clients::OF_BROKER,
        ],
    ),
    ("Lite topics", lite_topics::COMMANDS),
    (
        "Messages",
        &[
            find_message::BY_ID,
            find_message::BY_KEY,
            find_message::BY_UNIQUE_KEY,
            find_message::BY_OFFSET,
            message_trace::BY_ID,
            print_messages::OF_TOPIC,
            print_messages::OF_QUEUE,
            consume_message::CONSUME,
            send_message::SEND,
            statistics::QUEUE_ENTRIES,
            truncated_messages::TRUNCATED,
        ],
    ),
    (
        "Brokers",
        &[
            cluster::LIST,
            doctor::DOCTOR,
            brokers::STATUS,
            brokers::HA_STATUS,
            brokers::EPOCH,
            brokers::CONSUMERS,
            settings::GET_OF_BROKERS,
            settings::UPDATE_OF_BROKERS,
            brokers::CLEAN_QUEUES,
            brokers::CLEAN_LOG,
            brokers::CLEAN_TOPICS,
            brokers::RESET_FLUSH_OFFSET,
            scrub::SCRUB,
            archive_status::STATUS,
        ],
    ),
    (
        "Masters and replicas",
        &[
            controllers::SYNC_STATE_SET,
            history::HISTORY,
            history::EXPLAIN,
            planned::SWITCHOVER,
            planned::DRAIN,
            planned::UNDRAIN,
            planned::FREEZE,
            planned::THAW,
            planned::PAUSE,
            planned::RESUME,
            controllers::ELECT,
            replicas::ADD,
            replicas::REMOVE,
            retire_set::RETIRE,
            controllers::CLEAN,
        ],
    ),
    (
        "Controllers",
        &[
            controllers::METADATA,
            settings::GET_OF_CONTROLLERS,
            settings::UPDATE_OF_CONTROLLERS,
            members::LIST,
            members::VERSION,
            members::RAISE_VERSION,
            members::ADD,
            members::PROMOTE,
            members::DEMOTE,
            members::REMOVE,
            members::TRANSFER,
        ],
    ),
    (
        "Nameservers",
        &[
            nameservers::LIST,
            settings::GET_OF_NAMESERVERS,
            settings::UPDATE_OF_NAMESERVERS,
            settings::PUT_KEY,
            settings::DELETE_KEY,
            settings::WIPE_WRITE_PERM,
            settings::ADD_WRITE_PERM,
        ],
    ),
    (
        "Statistics",
        &[
            statistics::TRAFFIC,
            send_times::TO_BROKER,
            send_times::TO_TOPIC,
            send_times::TO_CLUSTERS,
            export::METADATA,
            export::SETTINGS,
            export::FIGURES,
        ],
    ),
    (
        "Users and access control",
        &[
            users::LIST,
            users::GET,
            users::CREATE,
            users::UPDATE,
            users::DELETE,
            users::COPY,
            users::LIST_ACLS,
            users::GET_ACL,
            users::CREATE_ACL,
            users::UPDATE_ACL,
            users::DELETE_ACL,
            users::COPY_ACLS,
        ],
    ),
    ("For features that Baton does not have", absent::COMMANDS),
];

/// Returns the address of a set's master, or of any replica if there is no master.
pub(crate) fn any_address(data: &BrokerData) -> Option<&str> {
    let addresses = &data.broker_addrs;
    addresses.get(&MASTER_ID).or_else(|| addresses.values().next()).map(String::as_str)
}

/// Returns a table's rows by topic, broker set and number of the queue.
fn sorted<T>(table: &[(MessageQueue, T)]) -> Vec<&(MessageQueue, T)> {
    let mut rows: Vec<_> = table.iter().collect();
    rows.sort_by_key(|(queue, _)| (&queue.topic, &queue.broker_name, queue.queue_id));
    rows
}

/// The queue `-i` of the topic `-t` in the broker set that the option `set` names.
fn named_queue(given: &Given, set: &str) -> Result<MessageQueue, UsageError> {
    let queue_id = given.parse("i", "the number of a queue")?.unwrap_or_default();
    Ok(MessageQueue { broker_name: given.required(set).to_owned(), queue_id, topic: given.required("t").to_owned() })
}

/// Returns the address of a replica that has this queue.
fn address_in<'a>(route: &'a TopicRouteData, queue: &MessageQueue) -> anyhow::Result<&'a str> {
    let set = route.broker_datas.iter().find(|it| it.broker_name == queue.broker_name);
    set.and_then(any_address)
        .with_context(|| format!("topic {} is not on broker set {}", queue.topic, queue.broker_name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::BrokerId;
    use std::collections::BTreeMap;

    #[test]
    fn the_master_is_asked_first() {
        let mut data = BrokerData {
            broker_addrs: BTreeMap::from([(BrokerId(0), "m".into()), (BrokerId(2), "s".into())]),
            ..BrokerData::default()
        };
        assert_eq!(any_address(&data), Some("m"));
        data.broker_addrs.remove(&BrokerId(0));
        assert_eq!(any_address(&data), Some("s"));
    }
}
