//! RocketMQ's and Baton's mqadmin print the same about a Java consumer.

use crate::admin_tool::{Tools, sorted};
use crate::reset_offsets::send;
use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::{Cluster, ClusterSpec, ask_within, wait_for, wait_until};
use std::time::Duration;

const GROUP: &str = "java-push-consumer";

/// What Baton's and RocketMQ's tool print. They are asked again until they agree, because the consumer may commit or
/// connect again between the two. After a lost connection the next heartbeat may take 30 s.
fn compared(tools: &Tools, arguments: &str, agree: impl Fn(&str, &str) -> bool) -> [String; 2] {
    let mut printed = <[String; 2]>::default();
    ask_within(JAVA_TIMEOUT, || {
        printed = [tools.ours_says(arguments), tools.java_says(arguments)];
        agree(&printed[0], &printed[1]).then_some(())
    });
    printed
}

/// What a consumer tells about itself changes all the time. So lines with numbers are compared without these, and
/// without their columns. RocketMQ's tool prints properties in no order.
fn without_numbers(printed: &str) -> String {
    let word = |it: &str| it.split(|it: char| it.is_ascii_digit() || it == '.').collect::<String>();
    let line = |it: &str| match it.contains(|it: char| it.is_ascii_digit()) {
        true => it.split_whitespace().map(word).collect::<Vec<_>>().join(" ") + "\n",
        false => format!("{it}\n"),
    };
    sorted(&printed.lines().map(line).collect::<String>()).join("\n")
}

#[test]
fn javas_and_our_mqadmin_agree_on_consumers() {
    let (Some(java), Some(application), Some(other)) = (Java::find(), Java::find(), Java::find()) else { return };
    let tools = Tools::start(java);
    tools.ours("updateTopic -c test-cluster -t orders -r 2 -w 2");
    for number in 0..4 {
        tools.ours(&format!("sendMessage -t orders -c TagA -p {number}"));
    }
    let mut consumer = application.start("PushConsumer.java", &[tools.cluster.nameserver(), "orders", "0"]);
    consumer.wait_for_output("LISTENING", JAVA_TIMEOUT);
    let progress = format!("consumerProgress -g {GROUP} -t orders");
    let has_read_all = || tools.ours(&progress).contains("Consume Diff Total: 0");
    wait_until("its progress is committed", JAVA_TIMEOUT, has_read_all);

    for arguments in [
        progress.clone(),
        format!("{progress} -s true"),
        format!("consumerProgress -g {GROUP}"),
        format!("consumerConnection -g {GROUP}"),
    ] {
        let [ours, java] = compared(&tools, &arguments, |ours, java| ours == java);
        assert_eq!(ours, java, "{arguments}; the consumer: {}", consumer.output());
    }
    let connection = tools.ours(&format!("consumerConnection -g {GROUP}"));
    let client = connection.lines().nth(1).and_then(|it| it.split(' ').next()).expect("a client's id");
    let one = format!("consumerStatus -g {GROUP} -i {client}");
    let same = |ours: &str, java: &str| without_numbers(ours) == without_numbers(java);
    let [ours, java] = compared(&tools, &one, same);
    assert_eq!(without_numbers(&ours), without_numbers(&java));
    assert!(java.contains("PROP_CONSUMER_START_TIMESTAMP") && java.contains("commitOffset="), "{java}");
    let group = format!("consumerStatus -g {GROUP}");
    let [ours, java] = compared(&tools, &group, same);
    assert_eq!(without_numbers(&ours), without_numbers(&java));

    let [ours, java] = compared(&tools, "consumerProgress", |ours, java| sorted(ours) == sorted(java));
    assert_eq!(sorted(&ours), sorted(&java));

    let id = consumer.id().to_string();
    let why = wait_for("the consumer has the queues", JAVA_TIMEOUT, || {
        Some(tools.ours(&format!("explainConsumer -g {GROUP} -t orders"))).filter(|it| it.contains(&id))
    });
    assert!(why.contains("has nothing left to read"), "{why}");
    assert!(why.lines().skip_while(|it| !it.starts_with("broker set")).skip(1).all(|it| it.contains('@')), "{why}");

    let mut second = other.start("PushConsumer.java", &[tools.cluster.nameserver(), "orders", "0", "TagB"]);
    second.wait_for_output("LISTENING", JAVA_TIMEOUT);
    wait_until("two members with different tags are noticed", JAVA_TIMEOUT, || {
        let why = tools.ours(&format!("explainConsumer -g {GROUP} -t orders"));
        why.contains("want different messages of topic orders") && why.contains("`TagB`") && why.contains("`*`")
    });

    drop((consumer, second));
    tools.ours("updateTopic -c test-cluster -t payments");
    let _elsewhere = application.start("PushConsumer.java", &[tools.cluster.nameserver(), "payments", "0"]);
    wait_until("the group has its progress in a topic that it left", JAVA_TIMEOUT, || {
        let why = tools.ours(&format!("explainConsumer -g {GROUP} -t orders"));
        let mut queues = why.lines().skip_while(|it| !it.starts_with("broker set")).skip(1);
        let has_read_all = queues.all(|it| it.split_whitespace().nth(4) == Some("0"));
        why.contains("does not subscribe to topic orders") && has_read_all
    });
}

/// With RocketMQ's broker both consumers read the same queue, and nobody reads the other.
#[test]
fn java_consumers_with_the_same_client_id_share_the_queues() {
    let (Some(one), Some(other)) = (Java::find(), Java::find()) else { return };
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 2);
    let mut consumers = [one, other].map(|mut java| {
        java.set("rocketmq.client.name=1");
        let consumer = java.start_told("ResetOffsets.java", &[cluster.nameserver(), "orders", "1"]);
        (java, consumer)
    });
    consumers.iter_mut().for_each(|(_, it)| it.wait_for_output("LISTENING", JAVA_TIMEOUT));
    let mut round = 0;
    // The broker knows that both are alive when the older one has sent its next heartbeat.
    wait_until("each consumer reads one queue", 2 * JAVA_TIMEOUT, || {
        round += 1;
        std::thread::sleep(Duration::from_secs(1));
        let texts = ["even", "odd"].map(|queue| format!("{queue} {round}."));
        (0..).zip(&texts).for_each(|(queue, text)| send(&cluster.brokers[0].address, queue, text));
        let readers = || texts.each_ref().map(|text| consumers.each_ref().map(|(_, it)| it.output().contains(text)));
        wait_until("both messages are consumed", JAVA_TIMEOUT, || readers().iter().all(|it| it.contains(&true)));
        matches!(readers(), [[true, false], [false, true]] | [[false, true], [true, false]])
    });
}
