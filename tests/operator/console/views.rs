//! What a person does in the console, in Chromium.

use super::Dev;
use super::browser::Browser;
use baton_tests::connected_client::{self, ConnectedClient};
use baton_tests::proxy::Mqproxy;
use baton_tests::{Cluster, ClusterSpec, ControllerForm, TIMEOUT, queries, wait_until, wire};
use proto::code::request;
use proto::remoting::Frame;
use serde_json::json;

const MARKUP: &str = "<img src=x onerror=alert(1)><script>alert(2)</script>";

pub(super) fn send(browser: &mut Browser, body: &str, key: &str) {
    browser.click("button", "Send a test message");
    for (name, text) in [("topic", "orders"), ("body", body), ("KEYS", key), ("TAGS", "<i>new</i>")] {
        browser.types(&format!("dialog [name={name}]"), text);
    }
    browser.click("dialog button", "Send");
    browser.sees(".preview", body);
}

#[test]
fn a_new_user_sends_finds_and_reads_messages_and_moves_a_group() {
    let Some(mut browser) = Browser::start() else { return };
    // Clients are told an address at which nobody listens, as with a container's mapped port.
    let mut dev = Dev::start(&["brokerIP1=127.0.0.9"], &[]);
    browser.open(&dev.nameserver, "");
    browser.sees(".empty", "Ready for the first message");
    browser.sees("[data-set]", "for clients: 127.0.0.9:");
    browser.fits("first");
    browser.click("nav a", "Topics");
    browser.sees(".empty", "No topics yet");
    send(&mut browser, MARKUP, "order-1");
    send(&mut browser, r#"{"id":9007199254740993,"items":[],"note":"a, b"}"#, "order-2");
    browser.fits("topic");
    browser.click(".preview button", "items");
    browser.sees("dialog pre", "{\n  \"id\": 9007199254740993,\n  \"items\": [],\n  \"note\": \"a, b\"\n}");
    browser.fits("message");
    browser.click("dialog button", "Close");
    browser.types("[name=text]", "order-1");
    browser.click("button", "Find");
    browser.click("tr:only-child .preview button", MARKUP);
    browser.sees("dialog pre", MARKUP);
    assert_eq!(browser.evaluate("document.querySelectorAll(':is(main, dialog) :is(img, script, i)').length"), 0);
    browser.click("dialog button", "Close");
    browser.click("nav a", "Topics");
    browser.sees("main", "1 topic");
    browser.fits("one-topic");

    queries::create_group(&dev.broker, "billing").expect("an answer");
    queries::commit_offset(&dev.broker, "billing", "orders", 0, 0).expect("an answer");
    let give_up = Frame::request(request::CONSUMER_SEND_MSG_BACK).with_ext("group", "billing");
    dev.ask(give_up.with_ext("offset", 0).with_ext("delayLevel", -1));
    browser.click("nav a", "Groups");
    browser.sees("td a", "billing");
    browser.fits("groups");
    browser.click("td a", "billing");
    browser.sees(".chart.info .figure", "2");
    browser.sees("main", "Nobody is connected as consumer group billing.");
    browser.fits("group");
    browser.click("button", "Reset offset");
    browser.click("dialog label", "the end");
    browser.fits("reset");
    browser.click("dialog button", "Reset");
    browser.sees(".chart.info .figure", "0");
    assert_eq!(
        queries::committed_offset(&dev.broker, "billing", "orders", 0),
        queries::queue_end(&dev.broker, "orders", 0)
    );
    browser.click("a", "1 dead letter");
    browser.click(".preview button", MARKUP);
    browser.click("dialog button", "Deliver again");
    browser.sees("#toast", "Group billing gets a copy");
    assert_eq!(queries::queue_end(&dev.broker, "%RETRY%billing", 0), Some(1));

    dev.process.kill();
    browser.sees("[role=alert]", "This server does not answer. What you see is from");
}

#[test]
fn ten_thousand_topics_come_in_pages_and_can_be_filtered() {
    let Some(mut browser) = Browser::start() else { return };
    let dev = Dev::start(&[], &[]);
    let name = |number| format!("tenant-{number:04}-{}", "events".repeat(if number == 27 { 19 } else { 1 }));
    let topics: Vec<_> = (0..10_000).map(|it| json!({ "topicName": name(it) })).collect();
    let list = json!({ "topicConfigList": topics }).to_string();
    dev.ask(Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(list));
    browser.open(&dev.broker, "topics");
    browser.sees("main", "10,000 topics · page 1 of 400");
    browser.click("button", "Next");
    browser.sees("tr:first-child a", &name(25));
    browser.fits("many-topics");
    browser.types("[type=search]", "T-9999");
    browser.click("tr:only-child a", &name(9999));
    browser.sees(".empty", "No messages");
    browser.evaluate("history.back()");
    browser.sees("tr:only-child a", &name(9999));
}

#[test]
fn every_server_shows_the_cluster_and_follows_a_switchover_and_a_kill() {
    let Some(mut browser) = Browser::start() else { return };
    let mut cluster = Cluster::start(ClusterSpec::default());
    let follower = &cluster.controllers[(cluster.wait_leader() + 1) % 3];
    for server in [follower, &cluster.brokers[2], &cluster.nameservers[0]] {
        browser.open(&server.address, "");
        browser.sees("header", &format!("{} · Baton {}", server.address, env!("CARGO_PKG_VERSION")));
        browser.sees("[data-set=broker-a]", "SyncStateSet {1, 2, 3}");
        browser.sees(".servers", cluster.nameserver());
        browser.sees("[data-controller]", "leader");
        browser.sees("[data-controller]:has(.info) ~ [data-controller]", "follower");
        browser.sees(".timeline", "the set had none before");
    }
    let before = cluster.wait_whole();
    browser.click("button", "Switch master");
    browser.click("dialog button", "Check");
    browser.sees("dialog", "Risk: none known");
    browser.fits("switchover");
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch, "a check changes nothing");
    browser.click("dialog button", "Switch now");
    cluster.wait_master_after(before.master_epoch);

    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    let (old, new) = (before.master_id, after.master_id);
    browser.sees(&format!("[data-replica='{new}']"), "master");
    browser.sees(&format!("[data-replica='{old}']:not(:has(progress))"), "down");
    browser.sees(".timeline", &format!("master {old} → {new}, master epoch {}", after.master_epoch));
    browser.sees(".timeline", "its address refused another");
    browser.fits("failover");
}

#[test]
fn two_broker_sets_are_shown_together_by_a_controller_in_a_nameserver() {
    let Some(mut browser) = Browser::start() else { return };
    let form = ControllerForm::InNameservers;
    let cluster = Cluster::start(ClusterSpec { brokers: 1, form, ..ClusterSpec::one_controller() });
    let mut other = cluster.prepare_broker("other", "broker-b", &[]);
    other.start();
    cluster.create_topic("orders", 1);
    queries::create_topic(&other.address, "orders", 1).expect("an answer");
    wait_until("both sets have the topic", TIMEOUT, || {
        queries::route(cluster.nameserver(), "orders", "broker-b").is_some()
    });
    for (number, broker) in (0..30).zip([&cluster.brokers[0], &other].into_iter().cycle()) {
        let sent = wire::call(&broker.address, queries::send_request("orders", 0, format!("#{number}")), TIMEOUT);
        assert_eq!(sent.expect("an answer").code, queries::OK);
    }
    let _consumer = ConnectedClient::start(&cluster, "orders");
    browser.open(&cluster.controllers[0].address, "");
    browser.types("[type=search]", "broker-b");
    browser.sees("main:not(:has([data-set=broker-a])) [data-set]", &other.address);
    browser.click("nav a", "Topics");
    browser.click("td a", "orders");
    browser.click("button", "Show older");
    browser.sees("tbody:has(tr:nth-child(30):last-child)", "#0");
    browser.click("td a", connected_client::READERS);
    browser.sees(".long .mono", connected_client::ID);
}

#[test]
fn a_master_and_a_slave_with_fixed_roles_are_used_over_tls() {
    let Some(mut browser) = Browser::start() else { return };
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 2, ..ClusterSpec::default() });
    let tls = ["tls.server.mode=enforcing", "tls.enable=true", "tls.test.mode.enable=true"];
    cluster.nodes_mut().for_each(|it| it.set_keys(&tls));
    cluster.brokers[0].set_keys(&["autoCreateTopicEnable=true"]);
    cluster.brokers[1].set_keys(&["brokerId=1", "brokerRole=SLAVE"]);
    cluster.nodes_mut().for_each(|it| it.start());
    browser.open_with_tls(&cluster.brokers[1].address);
    browser.sees("[data-replica='1']", "in sync");
    send(&mut browser, "encrypted", "order-1");
    wait_until("the send is audited", TIMEOUT, || cluster.brokers[1].output().contains("via=console topic=orders"));
}

#[test]
fn the_overview_lists_a_proxy() {
    let Some(mut browser) = Browser::start() else { return };
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    let _proxy = Mqproxy::start(&cluster, &[]);
    browser.open(cluster.nameserver(), "");
    browser.sees("[data-proxy]", "serving");
    browser.fits("proxies");
}
