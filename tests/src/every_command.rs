//! Command lines of mqadmin that use every command on a running cluster. Later lines need the effects of earlier ones.

use crate::cluster::{BROKER_SET, CLUSTER_NAME};
use crate::connected_client::{self, ConnectedClient, READERS, WRITERS};
use crate::{Cluster, ClusterSpec, TIMEOUT, wait_until};
use proto::message::Message;
use std::path::Path;

/// A cluster on which each line has something to do.
pub struct Scene {
    pub cluster: Cluster,
    /// The id of the only message in `orders`. It has the key `order-1`, and a trace in the topic `traces`.
    message: String,
    /// The same message's offset message id.
    place: String,
    /// The id of a message in `sent`.
    sent: String,
    /// What the master has cut from its log, and keeps in `truncated/`.
    cut: String,
    _client: ConnectedClient,
}

const TOPICS: &str = r#"[{"topicName":"listed","readQueueNums":1,"writeQueueNums":1,"perm":6,"order":false}]"#;
const GROUPS: &str = r#"[{"groupName":"listed","retryMaxTimes":3}]"#;

impl Scene {
    /// Starts a cluster whose replicas have their ids in the order of the brokers. The third one has stopped.
    #[track_caller]
    pub fn start() -> Scene {
        let mut spec = ClusterSpec::default();
        spec.broker_keys.extend(["enableLmq=true".into(), "enableMultiDispatch=true".into()]);
        // One of the two that are left is drained.
        spec.broker_keys.push("minInSyncReplicas=1".into());
        let mut cluster = Cluster::prepare(&spec);
        cluster.start_in_order();
        for topic in ["orders", "traces", "sent"] {
            cluster.create_topic(topic, 2);
        }
        cluster.brokers[2].stop();
        cluster.wait_whole();
        // The message's id is the last word.
        let send = |line: &str| {
            let sent = says(&cluster, &format!("sendMessage -b {BROKER_SET} -i 0 {line}"));
            sent.split_whitespace().last().unwrap_or_default().to_owned()
        };
        let message = send("-t orders -k order-1 -c TagA -p hello");
        let sent = send("-t sent -p hello");
        let trace = ["Pub", "1700000000007", "r", WRITERS, "orders", &message, "TagA", "order-1", "h:1", "5", "3"];
        send(&format!("-t traces -k {message} -p {}", [&trace[..], &["0", "o", "true"]].concat().join("\u{1}")));
        for line in [
            "queryMsgByKey -t orders -k order-1",
            &format!("queryMsgTraceById -t traces -i {message}"),
            &format!("queryMsgByUniqueKey -t sent -i {sent}"),
        ] {
            wait_until("the messages are found", TIMEOUT, || {
                cluster.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>()).status.success()
            });
        }
        let found = says(&cluster, &format!("queryMsgById -t orders -i {message}"));
        let place = found.lines().next().and_then(|it| it.split_whitespace().last()).expect("an id").to_owned();
        for (name, list) in [("topics.json", TOPICS), ("groups.json", GROUPS)] {
            std::fs::write(cluster.folder().join(name), list).expect("the folder is ours");
        }
        let cut = cut_messages(&cluster.brokers[0].store(), &["sent"]);
        let _client = ConnectedClient::start(&cluster, "orders");
        Scene { cluster, message, place, sent, cut, _client }
    }

    pub fn lines(&self) -> Vec<String> {
        let [master, slave] = [0, 1].map(|it| &self.cluster.brokers[it].address);
        let (on, at) = (format!("-c {CLUSTER_NAME}"), format!("-b {master}"));
        let (set, folder) = (format!("-b {BROKER_SET}"), self.cluster.folder().display());
        let controllers = self.cluster.controller_list();
        let by = format!("-a {controllers}");
        // For some commands RocketMQ's tool takes the address of one controller, which need not lead.
        let follower = &self.cluster.controllers[(self.cluster.wait_leader() + 1) % 3].address;
        let (message, client) = (&self.message, connected_client::ID);
        let group = format!("-g {READERS} -t orders");
        vec![
            format!("updateTopic {on} -t orders -r 2 -w 2"),
            format!("updateTopic {on} -t ordered -r 2 -w 2 -o true"),
            format!("updateTopic {at} -t ordered -r 2 -w 2 -o true"),
            "updateOrderConf -t ordered -m get".into(),
            "updateOrderConf -t ordered -m put -v broker-a:4".into(),
            "updateOrderConf -t ordered -m delete".into(),
            format!("updateTopic {on} -t sessions -r 1 -w 1 -a +message.type=LITE"),
            format!("updateTopicList {on} -f {folder}/topics.json"),
            format!("updateTopicPerm {on} -t orders -p 6"),
            format!("updateTopicPerm {at} -t orders -p 6"),
            "topicList".into(),
            "topicList -c".into(),
            "topicClusterList -t orders".into(),
            "topicRoute -t orders -l".into(),
            "topicRoute -t orders".into(),
            "topicStatus -t orders".into(),
            "allocateMQ -t orders -i 10.0.0.1".into(),
            format!("updateSubGroup {on} -g {READERS} -r 3"),
            format!("updateSubGroupList {on} -f {folder}/groups.json"),
            format!("getConsumerConfig -g {READERS}"),
            format!("setConsumeMode {on} {group} -m POP -q 2"),
            format!("setConsumeMode {on} {group} -m PULL"),
            format!("resetOffsetByTime {group} -s 0"),
            format!("resetOffsetByTime {group} -s 0 {at} -q 0"),
            format!("skipAccumulatedMessage {group}"),
            format!("cloneGroupOffset -s {READERS} -d listed -t orders"),
            "deleteConsumerOffset -g listed -t orders".into(),
            format!("consumerProgress {group} -s true"),
            "consumerProgress".into(),
            format!("consumerConnection -g {READERS}"),
            format!("consumerStatus -g {READERS} -i {client}"),
            format!("consumerStatus -g {READERS}"),
            format!("explainConsumer {group}"),
            format!("explainConsumer -g {READERS} -t sent"),
            format!("producerConnection -g {WRITERS} -t orders"),
            format!("producer {at}"),
            format!("updateSubGroup {on} -g agents --attributes +lite.bind.topic=sessions"),
            format!("getBrokerLiteInfo {on} -d"),
            "getParentTopicInfo -p sessions".into(),
            "getLiteTopicInfo -p sessions -l first -s".into(),
            format!("getLiteClientInfo -p sessions -g agents -c {client} -s"),
            "getLiteGroupInfo -p sessions -g agents".into(),
            "triggerLiteDispatch -p sessions -g agents".into(),
            "sendMessage -t sent -p hello".into(),
            "queryMsgByKey -t orders -k order-1".into(),
            format!("queryMsgByUniqueKey -t orders -i {message}"),
            format!("queryMsgByUniqueKey -t orders -i {message} -a"),
            format!("queryMsgByUniqueKey -t orders -i {message} -g {READERS} -d {client}"),
            format!("queryMsgById -t orders -i {message}"),
            format!("queryMsgById -t orders -i {} -f UTF-8", self.place),
            format!("queryMsgById -t orders -i {message} -g {READERS} -d {client}"),
            format!("queryMsgById -t sent -i {} -s true", self.sent),
            format!("queryMsgByOffset -t orders {set} -i 0 -o 0"),
            format!("queryMsgTraceById -t traces -i {message}"),
            "printMsg -t orders".into(),
            "printMsg -t orders -s TagB -b 0".into(),
            format!("printMsgByQueue -t orders -a {BROKER_SET} -i 0 -p true -d true -f true -b 0"),
            "consumeMessage -t orders -s 1".into(),
            format!("consumeMessage -t orders {set} -i 0 -o 0 -c 1"),
            "queryCq -t orders -q 0 -i 0".into(),
            format!("truncatedMessages {on}"),
            format!("truncatedMessages {at} -p {}", self.cut),
            format!("truncatedMessages {at} -p {} -s true", self.cut),
            "clusterList".into(),
            "clusterList -m".into(),
            format!("brokerStatus {at}"),
            format!("haStatus {at}"),
            format!("getBrokerEpoch {set}"),
            format!("brokerConsumeStats {at}"),
            format!("getBrokerConfig {at}"),
            format!("getBrokerConfig {on}"),
            format!("updateBrokerConfig {at} -k fileReservedTime -v 72"),
            format!("topicStorage {at}"),
            format!("scrub {at}"),
            format!("scrub {at} -s"),
            format!("cleanExpiredCQ {on}"),
            format!("cleanUnusedTopic {on}"),
            format!("deleteExpiredCommitLog {on}"),
            format!("resetMasterFlushOffset -b {slave} -o 0"),
            format!("getSyncStateSet {by} {set}"),
            format!("getControllerMetaData -a {follower}"),
            format!("getControllerConfig {by}"),
            format!("updateControllerConfig {by} -k scanNotActiveBrokerInterval -v 5000"),
            "getNamesrvConfig".into(),
            "updateNamesrvConfig -k orderMessageEnable -v true".into(),
            "updateKvConfig -s shop -k colour -v blue".into(),
            "deleteKvConfig -s shop -k colour".into(),
            format!("wipeWritePerm {set}"),
            format!("addWritePerm {set}"),
            "statsAll -t ordered".into(),
            "statsAll -t orders".into(),
            format!("sendMsgStatus {set} -c 2"),
            "checkMsgSendRT -t sent -a 2".into(),
            format!("exportMetadata {on} -f {folder}/export"),
            format!("exportConfigs {on} -f {folder}/export"),
            format!("exportMetrics {on} -f {folder}/export"),
            format!("createUser {on} -u anna -p secret"),
            format!("updateUser {on} -u anna -p other"),
            format!("getUser {on} -u anna"),
            format!("listUser {at}"),
            format!("copyUser -f {master} -t {slave} -u anna"),
            format!("copyUser -f {master} -t {slave}"),
            format!("createAcl {on} -s User:anna -r Topic:orders -a Pub,Sub -d Allow"),
            format!("updateAcl {on} -s User:anna -r Topic:orders -a Pub -d Allow -i 10.0.0.7"),
            format!("getAcl {on} -s User:anna"),
            format!("listAcl {at}"),
            format!("copyAcl -f {master} -t {slave} -s User:anna"),
            format!("copyAcl -f {master} -t {slave}"),
            format!("deleteAcl {on} -s User:anna"),
            format!("deleteUser {on} -u anna"),
            format!("deleteSubGroup {at} -g listed -r true"),
            format!("updateSubGroupList {on} -f {folder}/groups.json"),
            format!("deleteSubGroup {on} -g listed"),
            format!("deleteTopic {on} -t ordered"),
            format!("undeleteTopic {on} -t ordered"),
            format!("history {by} {set}"),
            format!("explain {by} {set}"),
            format!("pause {by} -f 1m"),
            format!("resume {by}"),
            format!("drain {by} {set} -i 2"),
            format!("undrain {by} {set} -i 2"),
            format!("switchover {by} {set} -i 2"),
            format!("electMaster -a {follower} -b 1 -bn {BROKER_SET} {on}"),
            format!("removeBroker {by} {set} -i 3"),
            format!("addBroker {by} {set} -i 3"),
            format!("cleanBrokerMetadata -a {follower} -bn {BROKER_SET} -b 3 {on}"),
            "listNameservers".into(),
            format!("listControllers {by}"),
            format!("getFormatVersion {by}"),
            format!("raiseFormatVersion {by}"),
            format!("freeze {by} {set} -i 2 -f 1m"),
            format!("thaw {by} {set} -i 2"),
            format!("transferLeadership {by} -i n1"),
            format!("demoteController {by} -i n2"),
            format!("promoteController {by} -i n2"),
            format!("clusterRT {on} -a 2 -i 0"),
        ]
    }
}

#[track_caller]
fn says(cluster: &Cluster, line: &str) -> String {
    let run = cluster.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>());
    assert!(run.status.success(), "mqadmin {line}: {}", crate::java::text(&run));
    String::from_utf8_lossy(&run.stdout).into_owned()
}

/// Puts a message for each topic where a broker keeps what it has cut from its log. Returns the part's name.
pub fn cut_messages(store: &Path, topics: &[&str]) -> String {
    cut_with_properties(store, topics.iter().map(|topic| (*topic, String::new())))
}

/// Like [`cut_messages`]. Each message has a topic and further properties, as `NAME=value|`.
pub fn cut_with_properties<'a>(store: &Path, messages: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let host = "127.0.0.1:1".parse().expect("an address");
    let mut records = Vec::new();
    for (number, (topic, more)) in (1..).zip(messages) {
        let id = if more.contains("UNIQ_KEY=") { String::new() } else { format!("UNIQ_KEY=7F0000010001{number:020}|") };
        let message = Message {
            topic: topic.into(),
            queue_id: 0,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1_700_000_000_000,
            born_host: host,
            store_host: host,
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "cut".into(),
            properties: format!("{id}{more}").replace('=', "\u{1}").replace('|', "\u{2}"),
        };
        let mut record = Vec::new();
        message.encode_into(&mut record, 0, records.len() as i64, 1_700_000_000_000).expect("it fits");
        records.extend(record);
    }
    let part = format!("1-0-{}", records.len());
    let folder = store.join("truncated").join(&part);
    std::fs::create_dir_all(&folder).expect("the folder is ours");
    std::fs::write(folder.join(format!("{:020}", 0)), records).expect("the folder is ours");
    part
}
