//! `topicRoute`: which brokers have a topic.

use crate::mqadmin::java_text::pretty_json;
use crate::mqadmin::table::{Layout, Page, cells};
use client::MessageQueue;
use proto::body::{QueueData, TopicRouteData};
use proto::topic::perm;
use std::collections::BTreeMap;

const LAYOUT: Layout = Layout::new(
    &["#ClusterName", "#BrokerName", "#BrokerAddrs", "#ReadQueue", "#WriteQueue", "#Perm"],
    "%-45s %-32s %-50s %-10s %-11s %-5s",
);

/// Returns the queues of `topic` that consumers read, in order. `route` is that of the topic. For a light queue it is
/// that of its parent topic.
pub fn readable_queues(route: &TopicRouteData, topic: &str) -> Vec<MessageQueue> {
    let of_set = |it: &QueueData| {
        let broker_name = it.broker_name.clone();
        let queue =
            move |queue_id| MessageQueue { broker_name: broker_name.clone(), queue_id, topic: topic.to_owned() };
        (0..it.read_queue_nums).map(queue)
    };
    let mut queues: Vec<_> = route.queue_datas.iter().filter(|it| it.perm & perm::READ != 0).flat_map(of_set).collect();
    queues.sort();
    queues
}

/// Returns the route as indented JSON.
pub fn json(route: &TopicRouteData) -> anyhow::Result<Page> {
    Ok(Page::of(pretty_json(&serde_json::to_value(route)?) + "\n", route))
}

/// Returns the table of `-l`.
pub fn table(route: &TopicRouteData) -> Page {
    let queues: BTreeMap<&str, _> = route.queue_datas.iter().map(|it| (it.broker_name.as_str(), it)).collect();
    let mut brokers: Vec<_> = route.broker_datas.iter().collect();
    brokers.sort_by(|left, right| left.broker_name.cmp(&right.broker_name));
    let mut page = LAYOUT.header();
    let (mut sets, mut read, mut write) = (0, 0, 0);
    for broker in brokers {
        // A nameserver never sends a set without queues. Java would fail on it.
        let Some(queue) = queues.get(broker.broker_name.as_str()) else { continue };
        sets += 1;
        read += queue.read_queue_nums;
        write += queue.write_queue_nums;
        let addresses: Vec<String> =
            broker.broker_addrs.iter().map(|(id, address)| format!("{id}={address}")).collect();
        let addresses = format!("{{{}}}", addresses.join(", "));
        let (read_queues, write_queues) = (queue.read_queue_nums, queue.write_queue_nums);
        page = page.and(LAYOUT.row(cells![
            broker.cluster,
            broker.broker_name,
            addresses,
            read_queues,
            write_queues,
            queue.perm
        ]));
    }
    let total = LAYOUT.row(cells!["Total:", sets, "", read, write, ""]).text;
    page.and(format!("{}\n{total}", "-".repeat(158)).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::BrokerId;
    use proto::body::BrokerData;

    fn route() -> TopicRouteData {
        TopicRouteData {
            broker_datas: vec![BrokerData {
                broker_addrs: BTreeMap::from([
                    (BrokerId(0), "127.0.0.1:10911".into()),
                    (BrokerId(2), "127.0.0.1:10921".into()),
                ]),
                broker_name: "broker-a".into(),
                cluster: "DefaultCluster".into(),
                ..BrokerData::default()
            }],
            queue_datas: vec![QueueData {
                broker_name: "broker-a".into(),
                perm: 6,
                read_queue_nums: 8,
                write_queue_nums: 8,
                ..QueueData::default()
            }],
            ..TopicRouteData::default()
        }
    }

    #[test]
    fn json_is_what_a_jvm_prints() {
        let golden = "{\n\t\"brokerDatas\":[\n\t\t{\n\t\t\t\"brokerAddrs\":{\n\t\t\t\t0:\"127.0.0.1:10911\",\n\t\t\t\t2:\"127.0.0.1:10921\"\n\t\t\t},\n\t\t\t\"brokerName\":\"broker-a\",\n\t\t\t\"cluster\":\"DefaultCluster\",\n\t\t\t\"enableActingMaster\":false\n\t\t}\n\t],\n\t\"filterServerTable\":{},\n\t\"queueDatas\":[\n\t\t{\n\t\t\t\"brokerName\":\"broker-a\",\n\t\t\t\"perm\":6,\n\t\t\t\"readQueueNums\":8,\n\t\t\t\"topicSysFlag\":0,\n\t\t\t\"writeQueueNums\":8\n\t\t}\n\t]\n}\n";
        assert_eq!(json(&route()).unwrap().text, golden);
    }

    #[test]
    fn the_list_sums_up() {
        expect![[r"
            #ClusterName                                  #BrokerName                      #BrokerAddrs                                       #ReadQueue #WriteQueue #Perm
            DefaultCluster                                broker-a                         {0=127.0.0.1:10911, 2=127.0.0.1:10921}             8          8           6    
            --------------------------------------------------------------------------------------------------------------------------------------------------------------
            Total:                                        1                                                                                   8          8                
        "]]
        .assert_eq(&table(&route()).text);
    }
}
