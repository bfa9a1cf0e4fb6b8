//! Who may do what through the console, and what the audit log says of it.

use super::Dev;
use super::api::{Api, JSON};
use super::browser::Browser;
use crate::access_control::{self, ADMIN, INNER};
use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use serde_json::{Value, json};
use std::process::Command;

/// Not the servers' address.
const DESK: [u8; 4] = [127, 0, 0, 7];

fn send(topic: &str) -> Value {
    json!({ "call": "change", "change": "send", "topic": topic, "body": "confidential" })
}

#[track_caller]
fn has_logged(server: &Node, parts: &[&str]) {
    let is_it = |line: &str| line.contains("audit") && parts.iter().all(|it| line.contains(it));
    wait_until(&format!("{} logs {parts:?}", server.name), TIMEOUT, || server.output().lines().any(is_it));
    assert!(!["-secret", "confidential"].iter().any(|it| server.output().contains(it)));
}

#[test]
fn users_have_their_own_rights_and_changes_are_audited_with_the_browsers_address() {
    let cluster = access_control::start();
    let (master, console) = (&cluster.brokers[cluster.wait_master()], &cluster.controllers[0]);
    for line in [
        "updateTopic -t orders",
        "updateTopic -t bills",
        "updateSubGroup -g billing",
        "createUser -u shop -p shop-secret",
        "createAcl -s User:shop -r Topic:orders -a Pub -d Allow",
        "createAcl -s User:shop -r Topic:bills -a Pub -d Allow -i 127.0.0.1",
        "createUser -u support -p support-secret",
        "createAcl -s User:support -r Topic:orders,Group:TOOLS_CONSUMER -a Get,Sub -d Allow",
    ] {
        access_control::succeeds(&cluster, ADMIN, &format!("{line} -b {}", master.address));
    }
    let nobody = Api { from: DESK, ..Api::at(&console.address) };
    let [admin, shop, guesser] =
        [ADMIN, ("shop", "shop-secret"), ("admin", "guess")].map(|it| Api { user: Some(it), ..nobody });
    shop.succeeds(&json!({ "call": "signIn" }));
    shop.succeeds(&send("orders"));
    has_logged(console, &["user=\"shop\" peer=127.0.0.7:", "sendMessage", "topic=orders", "done"]);
    Api { from: [127, 0, 0, 1], ..shop }.succeeds(&send("bills"));
    shop.fails(&send("bills"), 403, "Topic:bills from 127.0.0.7");
    let support = Api { user: Some(("support", "support-secret")), ..nobody };
    support.succeeds(&json!({ "call": "topic", "topic": "orders" }));
    support.until(&json!({ "call": "browse", "topic": "orders" }), |it| it["rows"][0]["body"] == "confidential");
    support.fails(&send("orders"), 403, "no permission");

    for call in [
        json!({ "call": "groups" }),
        json!({ "call": "browse", "topic": "orders" }),
        json!({ "call": "find", "topic": "orders", "text": "key" }),
        json!({ "call": "message", "set": BROKER_SET, "offset": 0 }),
        json!({ "call": "explain", "group": "billing", "topic": "orders" }),
        json!({ "call": "change", "change": "resetOffset", "group": "billing", "topic": "orders" }),
    ] {
        admin.succeeds(&call);
        nobody.fails(&call, 403, "username cannot be null");
        guesser.fails(&call, 403, "signature");
        shop.fails(&call, 403, "no permission");
    }
    has_logged(console, &["user=\"shop\" peer=127.0.0.7:", "resetOffset", "refused"]);
    has_logged(master, &["user=\"admin\"", "resetOffset", "batonOnBehalfOf=127.0.0.7", "done"]);

    let before = cluster.wait_whole();
    let mut switch = json!({ "call": "change", "change": "switchover", "set": BROKER_SET, "to": 3 - before.master_id });
    admin.fails(&switch, 403, "The controllers refuse");
    switch["secret"] = json!({ "name": INNER.0, "password": "guess" });
    admin.fails(&switch, 403, "The controllers refuse");
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);

    let Some(mut browser) = Browser::start() else { return };
    browser.open(cluster.nameserver(), "topic?name=orders");
    browser.types("[name=name]", ADMIN.0);
    browser.types("[name=password]", "guess");
    browser.click("button", "Sign in");
    browser.sees("[role=alert]", "refuse this name or password");
    browser.fits("sign-in");
    browser.types("[name=password]", ADMIN.1);
    browser.click("button", "Sign in");
    browser.sees(".preview", "confidential");
    browser.click("button", "Sign out admin");
    browser.sees("main:not(:has(.preview))", "Sign in");
    browser.click("nav a", "Overview");
    browser.click("button", "Switch master");
    browser.types("[name=name]", INNER.0);
    browser.types("[name=password]", INNER.1);
    browser.click("dialog button", "Check");
    browser.click("dialog button", "Switch now");
    cluster.wait_master_after(before.master_epoch);
    has_logged(&cluster.nameservers[0], &["(shared secret)", "switchover", "done"]);
}

#[test]
fn a_browser_gets_neither_the_servers_place_on_a_white_list_nor_its_way_to_open_controllers() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    let conf = cluster.folder().join("conf");
    std::fs::create_dir(&conf).expect("a folder");
    std::fs::write(conf.join("plain_acl.yml"), "globalWhiteRemoteAddresses:\n  - 127.0.0.1\n").expect("written");
    let inner = r#"innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"inner-secret"}"#;
    cluster.brokers[0].set_keys(&["aclEnable=true", inner, &format!("rocketmqHome={}", cluster.folder().display())]);
    cluster.launch_all();
    cluster.create_topic("orders", 1);
    let listed = Api::at(cluster.nameserver());
    listed.succeeds(&send("orders"));
    Api { from: DESK, ..listed }.fails(&send("orders"), 403, "No accessKey");
    let switch = json!({ "call": "change", "change": "switchover", "set": BROKER_SET, "to": 1 });
    listed.fails(&switch, 403, "The controllers check nobody");
}

#[test]
fn the_console_shows_only_a_client_certificate_of_its_own() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() });
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let pem = cluster.folder().join("all.pem");
    std::fs::write(&pem, made.cert.pem() + &made.signing_key.serialize_pem()).expect("written");
    for key in ["certPath", "keyPath", "trustCertPath"] {
        let [server, client] = ["server", "client"].map(|side| format!("tls.{side}.{key}={}", pem.display()));
        cluster.nodes_mut().for_each(|it| it.set_keys(&[&server, &client, "tls.enable=true"]));
    }
    cluster.brokers[0].set_keys(&["tls.server.mode=enforcing", "tls.server.authClient=true"]);
    cluster.brokers[0].set_keys(&["tls.server.need.client.auth=require", "registerNameServerPeriod=1000"]);
    cluster.nodes_mut().for_each(Node::start);
    let (address, file) = (cluster.nameserver().to_owned(), cluster.nameservers[0].config());
    let (api, read) = (Api::at(&address), json!({ "call": "topic", "topic": BROKER_SET }));
    api.until(&json!({ "call": "cluster" }), |it| it["servers"][1]["error"].is_string());
    api.fails(&read, 502, "does not answer");

    cluster.nameservers[0].kill();
    cluster.nameservers[0].run_with(move || {
        let mut command = Command::new(binary("mqnamesrv"));
        command.env("BATON_CONSOLE_TLS", &file);
        command
    });
    cluster.nameservers[0].start();
    api.succeeds(&read);
}

#[test]
fn pages_of_other_sites_can_neither_change_nor_read() {
    let dev = Dev::start(&["publishedAddresses=mq.example:9876"], &[]);
    let (own, topics) = (Api::at(&dev.nameserver), json!({ "call": "topics" }));
    for headers in [
        &["content-type: text/plain"][..],
        &[JSON, "origin: http://other.example"],
        &[JSON, "origin: null"],
        &[JSON, "sec-fetch-site: same-site"],
    ] {
        Api { headers, ..own }.fails(&send("orders"), 403, "its own page");
    }
    for host in ["other.example:9876", "127.0.0.1.other.example:80", "mq.example.other.example:80"] {
        let rebound = Api { host, headers: &[JSON, "sec-fetch-site: same-origin"], ..own };
        rebound.fails(&send("orders"), 403, &format!("publishedAddresses={host}"));
        rebound.fails(&topics, 403, "another site");
    }
    assert!(!queries::knows_topic(&dev.broker, "orders"));
    for host in ["localhost:1", "[::1]:9876", "MQ.example"] {
        Api { host, headers: &[JSON, &format!("origin: http://{host}")], ..own }.succeeds(&topics);
    }
}

#[test]
fn an_operator_can_switch_changes_and_reading_off() {
    for (mode, reading) in [("read-only", 200), ("overview", 403)] {
        let dev = Dev::start(&[], &[("BATON_CONSOLE", mode)]);
        let api = Api::at(&dev.nameserver);
        assert_eq!(api.succeeds(&json!({ "call": "cluster" }))["mode"], mode);
        assert_eq!(api.call(&json!({ "call": "topics" })).0, reading);
        api.fails(&send("orders"), 403, "BATON_CONSOLE");
    }
}

#[test]
fn nobody_signs_in_where_strangers_can_register_brokers() {
    let Some(spec) = (ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() }).on_a_network() else {
        return;
    };
    let mut cluster = Cluster::prepare(&spec);
    cluster.launch_all();
    let admin = Api { from: [0; 4], user: Some(ADMIN), ..Api::at(cluster.nameserver()) };
    admin.fails(&json!({ "call": "signIn" }), 403, "Anybody can register a broker");
    admin.succeeds(&json!({ "call": "cluster" }));
}
