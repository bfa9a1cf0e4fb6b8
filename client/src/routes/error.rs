//! Why no queue or master was found, and what to do about it.

use crate::routing::TopicRoute;

/// The reason why a topic has no usable route.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RouteError {
    #[error("no nameserver is configured: give its address, host:port, with -n, --namesrv or NAMESRV_ADDR")]
    NoNameserver,
    #[error(
        "nameserver {nameserver} knows no broker with topic {topic}{why}: check its name, or create it (`mqadmin \
         updateTopic`); if it exists, its broker set is down or has no master: `mqadmin explain -a CONTROLLERS -b \
         BROKER_SET` says why"
    )]
    NoTopic {
        topic: String,
        nameserver: String,
        /// The nameserver's remark in parentheses, often empty.
        why: String,
    },
    #[error("no nameserver answered for topic {topic}: {why}; check that they run, are reachable and admit this user")]
    Unreachable { topic: String, why: String },
    #[error(
        "nobody can write to topic {topic}: broker set {} has no master now; `mqadmin explain -a CONTROLLERS -b {}` \
         says why. Without controllers, start its master again",
        .sets.join(", "),
        .sets.first().map_or("BROKER_SET", String::as_str)
    )]
    NoMaster { topic: String, sets: Vec<String> },
    #[error(
        "topic {topic} has no such queue that takes messages; `mqadmin topicRoute -t {topic}` shows queues and perm"
    )]
    NotWritable { topic: String },
    #[error(
        "topic {topic} is read-only on broker set {}: look at the topic's perm (`mqadmin updateTopicPerm`) and the \
         master's brokerPermission. `mqadmin addWritePerm` undoes `wipeWritePerm`",
        .sets.join(", ")
    )]
    ReadOnly { topic: String, sets: Vec<String> },
}

impl RouteError {
    /// The nameserver has answered that it does not know the topic.
    pub(super) fn no_topic(topic: &str, nameserver: &str, remark: &str) -> RouteError {
        // RocketMQ's own remark only repeats the name of the topic.
        let line = remark.lines().next().unwrap_or_default().trim();
        let why = if line.is_empty() || line.starts_with("No topic route info") {
            String::new()
        } else {
            format!(" ({line})")
        };
        RouteError::NoTopic { topic: topic.to_owned(), nameserver: nameserver.to_owned(), why }
    }

    /// There is a route, but none of its queues takes messages.
    pub(super) fn no_queue(topic: &str, route: Option<&TopicRoute>) -> RouteError {
        let topic = topic.to_owned();
        let sets = route.map(TopicRoute::without_master).unwrap_or_default();
        match route.filter(|_| sets.is_empty()).map(TopicRoute::read_only) {
            None => RouteError::NoMaster { topic, sets },
            Some(sets) if sets.is_empty() => RouteError::NotWritable { topic },
            Some(sets) => RouteError::ReadOnly { topic, sets },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::body::{BrokerData, QueueData, TopicRouteData};

    #[test]
    fn a_nameservers_own_reason_is_passed_on() {
        let javas = "No topic route info in name server for the topic: T\nSee https://example.org";
        let said = RouteError::no_topic("T", "h:9876", javas).to_string();
        assert!(said.starts_with("nameserver h:9876 knows no broker with topic T: check its name"), "{said}");
        let said = RouteError::no_topic("T", "h:9876", "no broker is registered").to_string();
        assert!(
            said.starts_with("nameserver h:9876 knows no broker with topic T (no broker is registered): "),
            "{said}"
        );
    }

    #[test]
    fn a_set_without_the_write_permission_is_called_read_only() {
        let told = |perm| {
            let broker_addrs = [(proto::MASTER_ID, "h:1".to_owned())].into();
            let data = TopicRouteData {
                broker_datas: vec![BrokerData { broker_name: "a".into(), broker_addrs, ..BrokerData::default() }],
                queue_datas: vec![QueueData { broker_name: "a".into(), perm, ..QueueData::default() }],
                ..TopicRouteData::default()
            };
            RouteError::no_queue("T", Some(&TopicRoute::new(data))).to_string()
        };
        assert!(told(4).starts_with("topic T is read-only on broker set a: "), "{}", told(4));
        assert!(told(6).starts_with("topic T has no such queue"), "{}", told(6));
    }

    #[test]
    fn a_missing_master_is_named_with_the_command_that_explains_it() {
        let sets = vec!["broker-a".to_owned()];
        expect![
            "nobody can write to topic T: broker set broker-a has no master now; `mqadmin explain -a CONTROLLERS -b \
             broker-a` says why. Without controllers, start its master again"
        ]
        .assert_eq(&RouteError::NoMaster { topic: "T".into(), sets }.to_string());
    }
}
