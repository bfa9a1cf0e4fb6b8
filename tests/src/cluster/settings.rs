//! Creates topics and groups on the master, as an operator does.

use super::{BROKER_SET, Cluster};
use crate::queries::{self, OK};
use crate::{TIMEOUT, wait_for, wait_until};

impl Cluster {
    /// Creates a topic on the master, and waits until the nameservers know it.
    #[track_caller]
    pub fn create_topic(&self, topic: &str, queues: i32) {
        let master = &self.brokers[self.wait_master()].address;
        wait_until("the master creates a topic", TIMEOUT, || {
            queries::create_topic(master, topic, queues).is_ok_and(|it| it.code == OK)
        });
        for nameserver in &self.nameserver_addresses {
            wait_for("a nameserver routes the topic", TIMEOUT, || {
                queries::master_address(nameserver, topic, BROKER_SET).filter(|it| it == master)
            });
        }
    }

    /// Does the same, and waits until every running replica has the topic. RocketMQ's slaves fetch topics every 10 s.
    /// One that is promoted earlier loses the topic.
    #[track_caller]
    pub fn create_topic_everywhere(&self, topic: &str, queues: i32) {
        self.create_topic(topic, queues);
        wait_until("every replica has the topic", TIMEOUT, || {
            self.brokers.iter().filter(|it| it.runs()).all(|it| queries::knows_topic(&it.address, topic))
        });
    }

    /// Creates a topic that takes message groups beside other messages.
    #[track_caller]
    pub fn create_mixed_topic(&self, topic: &str, queues: i32) {
        let master = &self.brokers[self.wait_master()].address;
        let create = format!("updateTopic -b {master} -t {topic} -r {queues} -w {queues} -a +message.type=MIXED");
        wait_until("the master creates a topic", TIMEOUT, || self.mqadmin_line(&create).is_ok());
        self.create_topic_everywhere(topic, queues);
    }

    /// Creates a subscription group on the master. Baton's master answers when its set has the group (S13), RocketMQ's
    /// at once.
    #[track_caller]
    pub fn create_group(&self, group: &str) {
        let answer = queries::create_group(&self.brokers[self.wait_master()].address, group);
        let answer = answer.expect("the master answers");
        assert_eq!(answer.code, OK, "{:?}", answer.remark);
    }
}
