//! `baton trace` follows the messages of Java's clients of both protocols through each fate, and through a failover.

use super::case::{poll, pushed, take};
use super::two_sets::TwoSets;
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::process::binary;
use baton_tests::sdk::{Client, Driver, Fields, Language, Remoting, Sdk};
use baton_tests::{TIMEOUT, ask_within, queries, wait_for, wait_until};
use serde_json::{Value, json};
use std::process::{Command, Output};
use std::sync::Arc;

/// Each topic has a group of the same name, and each message has its body as its key.
struct Scene {
    sets: TwoSets,
    sdk: Arc<Driver>,
    remoting: Arc<Driver>,
}

impl Scene {
    /// On the set that fails over.
    fn create(&self, topic: &str, kind: &str) {
        let site = &self.sets.site;
        site.mqadmin(&format!("updateTopic -b {} -t {topic} -r 1 -w 1 -a +message.type={kind}", site.masters[0]));
        site.mqadmin(&format!("updateSubGroup -c {CLUSTER_NAME} -g {topic} -r 1"));
        wait_for("its route", TIMEOUT, || queries::master_address(self.sets.cluster.nameserver(), topic, "broker-a"));
    }

    fn by_grpc(&self, kind: &str, topic: &str, more: Fields) -> Client {
        self.sdk.client(kind, &self.sets.site.endpoint, topic, &[&[("group", topic)], more].concat()).expect(kind)
    }

    fn by_remoting(&self, kind: &str, topic: &str, more: Fields) -> Client {
        let fields = [&[("group", topic)], more].concat();
        self.remoting.client(kind, self.sets.cluster.nameserver(), topic, &fields).expect(kind)
    }

    fn baton(&self, topic: &str, key: &str, more: &[&str]) -> Output {
        let mut command = Command::new(binary("baton"));
        command.args(["trace", "-n", self.sets.cluster.nameserver(), "-t", topic, key]).args(more);
        command.output().expect("baton runs")
    }

    fn traces(&self, topic: &str, key: &str) -> Vec<Value> {
        let printed = String::from_utf8(self.baton(topic, key, &["--json"]).stdout).expect("text");
        printed.lines().map(|it| it.parse().expect("JSON")).collect()
    }

    /// Waits for a trace with these steps, and for the group's, these steps and its state.
    #[track_caller]
    fn expect(&self, topic: &str, key: &str, wanted: &str) -> Value {
        let mut last = Value::Null;
        let is_as_wanted = ask_within(TIMEOUT, || {
            last = self.traces(topic, key).pop()?;
            (outline(&last) == wanted).then_some(())
        });
        assert!(is_as_wanted.is_some(), "{key} in {topic}: want `{wanted}`, got `{}`: {last:#}", outline(&last));
        last["groups"][0].clone()
    }
}

fn outline(trace: &Value) -> String {
    let list = |it: &Value| it.as_array().cloned().unwrap_or_default();
    let events = |it: &Value| Vec::from_iter(list(&it["steps"]).iter().map(|step| step["event"].clone()));
    let groups =
        list(&trace["groups"]).into_iter().map(|it| [vec![json!("/")], events(&it), vec![it["state"].clone()]]);
    let words: Vec<Value> = events(trace).into_iter().chain(groups.flatten().flatten()).collect();
    words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
}

fn send(producer: &Client, key: &str, more: Fields) -> String {
    producer.send(key, &[&[("key", key)], more].concat())
}

const PAID: Fields = &[("tag", "paid")];
const DEAD: &str = "stored queued / delivered failed delivered failed deadLetter deadLetter";

/// Returns the consumer, which holds the message `held` in its second attempt.
fn pops(scene: &Scene) -> Client {
    scene.create("popped", "NORMAL");
    let (producer, consumer) = (scene.by_grpc("producer", "popped", &[]), scene.by_grpc("simple", "popped", PAID));
    send(&producer, "other", &[("tag", "other")]);
    send(&producer, "done", PAID);
    take(&consumer);
    scene.expect("popped", "other", "stored queued / filtered");
    scene.expect("popped", "done", "stored queued / delivered consumed");
    send(&producer, "held", PAID);
    wait_for("the first attempt", TIMEOUT, || poll(&consumer, "600"));
    consumer.run("change", &[("body", "held"), ("invisible", "1")]);
    scene.expect("popped", "held", "stored queued / delivered failed waiting");
    wait_for("the second attempt", TIMEOUT, || poll(&consumer, "600"));
    let held = scene.expect("popped", "held", "stored queued / delivered failed delivered inFlight");
    assert!(held["attempt"] == 2 && held["with"]["clientId"].is_string(), "{held}");
    for key in ["first", "second"] {
        send(&producer, key, PAID);
    }
    assert_eq!(scene.expect("popped", "second", "stored queued / waiting")["behind"], 1);

    scene.create("failing", "NORMAL");
    send(&scene.by_grpc("producer", "failing", &[]), "bad", &[]);
    let failing = scene.by_grpc("push", "failing", &[]);
    pushed(&failing);
    scene.expect("failing", "bad", DEAD);
    failing.run("close", &[]);
    consumer
}

fn pulls(scene: &Scene) -> Client {
    scene.create("pulled", "NORMAL");
    let (producer, consumer) =
        (scene.by_remoting("producer", "pulled", &[]), scene.by_remoting("moody", "pulled", PAID));
    send(&producer, "other", &[("tag", "other")]);
    for key in ["done", "bad", "later", "held"] {
        send(&producer, key, PAID);
    }
    scene.expect("pulled", "other", "stored queued / filtered");
    scene.expect("pulled", "done", "stored queued / delivered consumed");
    scene.expect("pulled", "bad", DEAD);
    scene.expect("pulled", "later", "stored queued / delivered failed retrying");
    let held = scene.expect("pulled", "held", "stored queued / delivered uncommitted");
    assert!(held["with"]["clientId"].is_string(), "{held}");
    send(&producer, "delayed", &[("level", "18")]);
    consumer
}

fn waits(scene: &Scene) {
    scene.create("timers", "DELAY");
    let producer = scene.by_grpc("producer", "timers", &[]);
    let in_seconds = |seconds: i64| (node::clock::wall_ms() / 1000 + seconds).to_string();
    send(&producer, "soon", &[("due", &in_seconds(3))]);
    send(&producer, "late", &[("due", &in_seconds(3_600))]);
    producer.run("recall", &[("handle", &send(&producer, "recalled", &[("due", &in_seconds(3_600))]))]);
    for topic in ["grpc-deals", "remoting-deals"] {
        scene.create(topic, "TRANSACTION");
    }
    let producers =
        [scene.by_grpc("producer", "grpc-deals", &[]), scene.by_remoting("transactional", "remoting-deals", &[])];
    for (producer, topic) in producers.iter().zip(["grpc-deals", "remoting-deals"]) {
        send(producer, "open", &[("transaction", "open")]);
        scene.expect(topic, "open", "stored prepared");
        for end in ["commit", "rollback"] {
            send(producer, end, &[("transaction", end)]);
        }
    }
}

/// What the log alone tells is the same under every master.
fn check_lasting(scene: &Scene) {
    scene.expect("timers", "soon", "stored delayed queued");
    scene.expect("timers", "late", "stored delayed");
    scene.expect("timers", "recalled", "stored delayed recalled");
    scene.expect("pulled", "delayed", "stored delayed");
    for topic in ["grpc-deals", "remoting-deals"] {
        scene.expect(topic, "commit", "stored prepared committed queued");
        scene.expect(topic, "rollback", "stored prepared rolledBack");
    }
    assert_eq!(scene.expect("failing", "bad", DEAD)["state"], "deadLetter");
    scene.expect("pulled", "bad", DEAD);
    scene.expect("pulled", "later", "stored queued / delivered failed retrying");
}

#[test]
#[ignore = "long: make interop-long"]
fn each_fate_of_a_message_is_traced_before_and_after_a_failover() {
    let (Some(sdk), Some(remoting)) = (Sdk::find(Language::Java), Remoting::Java.driver()) else { return };
    let mut scene = Scene { sets: TwoSets::start(&[]), sdk: Driver::start(sdk), remoting };
    let (popping, _pulling) = (pops(&scene), pulls(&scene));
    waits(&scene);
    check_lasting(&scene);

    let before = scene.sets.cluster.wait_whole();
    scene.sets.cluster.brokers[0].kill();
    scene.sets.cluster.wait_master_after(before.master_epoch);
    check_lasting(&scene);
    let held = scene.expect("popped", "held", "stored queued / delivered failed delivered inFlight");
    assert!(held["attempt"] == 2 && held["with"].is_null(), "who has it is not known: {held}");
    wait_until("the acknowledgement arrives", TIMEOUT, || popping.call("ack", &[("body", "held")]).is_ok());
    scene.expect("popped", "held", "stored queued / delivered failed consumed");
    assert_eq!(scene.expect("popped", "other", "stored queued / filtered")["isInferred"], true);
    assert_eq!(scene.expect("popped", "done", "stored queued / consumed")["isInferred"], true);

    let id = scene.traces("failing", "bad").remove(0)["id"].as_str().expect("an id").to_owned();
    let tracks = scene.sets.site.mqadmin(&format!("queryMsgByUniqueKey -t failing -i {id}"));
    assert!(tracks.contains("consumerGroup=failing, trackType=DEAD_LETTER"), "{tracks}");
    let words = String::from_utf8(scene.baton("failing", &id, &[]).stdout).expect("text");
    println!("{words}");
    assert!(words.contains("dead letter in %DLQ%failing"));

    scene.sets.site.create_topic("spread", "NORMAL");
    let producer = scene.by_remoting("producer", "spread", &[]);
    (0..16).for_each(|_| _ = send(&producer, "same", &[]));
    let on = |set: &str| scene.traces("spread", "same").iter().filter(|it| it["brokerName"] == set).count();
    let (first, second) = (on("broker-a"), on("broker-b"));
    assert!(first > 0 && second > 0 && first + second == 16, "{first} and {second}");
    scene.sets.second.pause();
    wait_until("the missing set is named", TIMEOUT, || {
        let partial = scene.baton("spread", "same", &[]);
        !partial.status.success() && String::from_utf8_lossy(&partial.stderr).contains("not searched: broker-b")
    });
}
