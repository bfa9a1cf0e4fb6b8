//! Wrong keys, values and addresses in configuration files.

use crate::{assert_names, refusal, refusal_of};
use baton_tests::cluster::{Node, broker_config, controller_config, free_port};
use baton_tests::process::binary;
use baton_tests::supervised::send_signal;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, queries, wait_until, wire};
use proto::code::request;
use proto::remoting::Frame;
use rustix::process::Signal;
use std::net::TcpListener;

fn folder() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("baton-test-").tempdir().expect("temporary folder")
}

/// Returns a nameserver with these lines in its configuration file.
fn nameserver(root: &std::path::Path, lines: &str) -> Node {
    let port = free_port();
    let config = format!("listenPort={port}\nbindAddress=127.0.0.1\n{lines}");
    Node::new(root, "namesrv", "mqnamesrv", &format!("127.0.0.1:{port}"), &config)
}

/// Returns a broker that needs no controller and no nameserver.
fn broker(root: &std::path::Path, lines: &[&str]) -> Node {
    let port = free_port();
    let lines: Vec<_> = lines.iter().map(|it| it.to_string()).collect();
    let config = broker_config(root, "broker", "broker-a", port, &[], &lines);
    Node::new(root, "broker", "mqbroker", &format!("127.0.0.1:{port}"), &config)
}

#[test]
fn an_unknown_key_is_a_warning_that_names_the_nearest_known_one() {
    let folder = folder();
    let mut nameserver = nameserver(folder.path(), "scanNotActiveBrokerIntervall=1000\n");
    nameserver.start();
    assert_names(&nameserver.output(), &["scanNotActiveBrokerIntervall", "`scanNotActiveBrokerInterval`"]);
    assert_eq!(nameserver.stop().code(), Some(0));

    let mut broker = broker(folder.path(), &["brokerRole=ASYNC_MASTER", "allAckInSyncStateSets=true"]);
    broker.start();
    assert_names(&broker.output(), &["allAckInSyncStateSets", "`allAckInSyncStateSet`"]);
}

#[test]
fn a_bad_value_is_an_error_with_file_line_key_and_value() {
    let folder = folder();
    let bad_port = nameserver(folder.path(), "listenPort=98x76\n");
    assert_names(&refusal_of(&bad_port, "mqnamesrv"), &["node.conf:3", "listenPort", "98x76"]);
    let bad_role = broker(folder.path(), &["brokerRole=SYNC_SLAVE"]);
    assert_names(
        &refusal_of(&bad_role, "mqbroker"),
        &["node.conf:", "brokerRole", "SYNC_SLAVE", "ASYNC_MASTER", "SLAVE"],
    );
    let bad_flag = broker(folder.path(), &["allAckInSyncStateSet=yes"]);
    assert_names(&refusal_of(&bad_flag, "mqbroker"), &["node.conf:", "allAckInSyncStateSet", "yes", "true", "false"]);
    let config = controller_config(folder.path(), "c", "n0-127.0.0.1:port", 0, &[]);
    let bad_peer = Node::new(folder.path(), "c", "mqcontroller", "", &config);
    assert_names(&refusal_of(&bad_peer, "mqcontroller"), &["controllerDLegerPeers", "n0-127.0.0.1:port"]);
}

#[test]
fn a_missing_file_is_named() {
    let folder = folder();
    for program in ["mqnamesrv", "mqcontroller", "mqbroker"] {
        assert_names(&refusal(folder.path(), program, &["-c", "no/such.conf"]), &["no/such.conf"]);
    }
}

#[test]
fn a_port_in_use_is_named_with_its_key() {
    let folder = folder();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port().to_string();
    let config = format!("listenPort={port}\nbindAddress=127.0.0.1\n");
    let nameserver = Node::new(folder.path(), "namesrv", "mqnamesrv", "", &config);
    assert_names(&refusal_of(&nameserver, "mqnamesrv"), &[&port, "in use"]);
    let broker = broker(folder.path(), &["brokerRole=ASYNC_MASTER", &format!("listenPort={port}")]);
    assert_names(&refusal_of(&broker, "mqbroker"), &[&port, "in use"]);
    let peers = format!("n0-127.0.0.1:{port}");
    let controller =
        Node::new(folder.path(), "c", "mqcontroller", "", &controller_config(folder.path(), "c", &peers, 0, &[]));
    assert_names(&refusal_of(&controller, "mqcontroller"), &[&port, "in use"]);
}

#[test]
fn controller_mode_without_controllers_says_which_key_is_missing() {
    let folder = folder();
    let broker = broker(folder.path(), &["enableControllerMode=true", "brokerRole=SLAVE", "brokerId=-1"]);
    assert_names(&refusal_of(&broker, "mqbroker"), &["enableControllerMode", "controllerAddr"]);
}

#[test]
fn a_peer_list_without_the_own_id_or_with_one_id_twice_is_refused() {
    let folder = folder();
    let (a, b) = (free_port(), free_port());
    let peers = format!("n0-127.0.0.1:{a};n1-127.0.0.1:{b}");
    let stranger =
        Node::new(folder.path(), "c", "mqcontroller", "", &controller_config(folder.path(), "c", &peers, 7, &[]));
    assert_names(&refusal_of(&stranger, "mqcontroller"), &["controllerDLegerSelfId", "n7", "controllerDLegerPeers"]);
    let peers = format!("n0-127.0.0.1:{a};n0-127.0.0.1:{b}");
    let twice =
        Node::new(folder.path(), "c", "mqcontroller", "", &controller_config(folder.path(), "c", &peers, 0, &[]));
    assert_names(&refusal_of(&twice, "mqcontroller"), &["controllerDLegerPeers", "n0"]);
}

#[test]
fn an_even_number_of_controllers_is_a_warning() {
    let folder = folder();
    let (a, b) = (free_port(), free_port());
    let peers = format!("n0-127.0.0.1:{a};n1-127.0.0.1:{b}");
    let config = controller_config(folder.path(), "c", &peers, 0, &[]);
    let mut controller = Node::new(folder.path(), "c", "mqcontroller", &format!("127.0.0.1:{a}"), &config);
    controller.start();
    controller.process().wait_for_output("even", TIMEOUT);
    assert_names(&controller.output(), &["controllerDLegerPeers"]);
}

/// Two of the three hosts could never reach the one with the address 127.0.0.1.
#[test]
fn a_loopback_address_in_a_peer_list_of_several_hosts_is_refused() {
    let folder = folder();
    let port = free_port();
    // No host has these addresses, which are reserved for documentation (RFC 5737).
    let peers = format!("n0-127.0.0.1:{port};n1-192.0.2.1:9878;n2-192.0.2.2:9878");
    let config = controller_config(folder.path(), "c", &peers, 0, &[]);
    let controller = Node::new(folder.path(), "c", "mqcontroller", "", &config);
    assert_names(&refusal_of(&controller, "mqcontroller"), &[&format!("127.0.0.1:{port}"), "controllerDLegerPeers"]);
}

#[test]
fn a_wrong_address_of_the_controllers_is_one_warning_with_key_and_reason() {
    let folder = folder();
    let mut nameserver = nameserver(folder.path(), "");
    nameserver.start();
    let (closed, other) = (format!("127.0.0.1:{}", free_port()), nameserver.address.clone());
    let lines = ["enableControllerMode=true".to_owned(), format!("controllerAddr={closed},{other}")];
    let mut broker = broker(folder.path(), &[&lines[0], &lines[1]]);
    broker.launch();
    let wanted = "no controller of `controllerAddr` leads: ";
    broker.process().wait_for_output(wanted, TIMEOUT);
    let output = broker.output();
    assert_names(&output, &[&format!("{closed}: connection refused"), &format!("{other}: no controller, but")]);
    assert_eq!(output.matches(wanted).count(), 1, "{output}");
}

/// The first commands that a newcomer pastes.
#[test]
fn options_of_rocketmqs_broker_do_what_people_mean_by_them() {
    let folder = folder();
    let mut broker = broker(folder.path(), &["brokerIP1=localhost"]);
    for argument in ["--enable-proxy", "-pc", "rmq-proxy.json", "autoCreateTopicEnable=true", "-n", "127.0.0.1:1"] {
        broker.extend_program(argument);
    }
    broker.start();
    let port = broker.address.rsplit_once(':').expect("a port").1;
    // The broker announces a host name as it is written.
    assert_names(&broker.output(), &["rmq-proxy.json: cannot read", &format!("broker-a, localhost:{port}]")]);
    assert_eq!(queries::OK, send(&broker.address).code, "a topic that nobody made");
}

fn send(broker: &str) -> Frame {
    wire::call(broker, queries::send_request("new", 0, "x"), TIMEOUT).expect("an answer")
}

#[test]
fn a_broker_is_ready_when_a_nameserver_knows_it() {
    let folder = folder();
    let mut nameserver = nameserver(folder.path(), "");
    let address: &'static str = nameserver.address.clone().leak();
    let mut broker = broker(folder.path(), &[]);
    broker.extend_program("-n");
    broker.extend_program(address);
    broker.start();
    let (status, why) = http::get(&broker.address, "/health/ready").expect("an answer");
    assert_eq!(status, 503);
    assert_names(&why, &["not registered", address]);
    nameserver.start();
    wait_until("it is ready", TIMEOUT, || http::status(&broker.address, "/health/ready") == 200);
    assert_names(&broker.output(), &["registered: clients find this broker"]);

    let list = || {
        let mut tool = std::process::Command::new(binary("mqadmin"));
        tool.args(["clusterList", "-n", address]).env_remove("ROCKETMQ_HOME").output().expect("runs")
    };
    assert!(list().status.success());
    assert!(broker.stop().success());
    let nobody = list();
    assert!(!nobody.status.success());
    assert_names(&String::from_utf8_lossy(&nobody.stderr), &["no broker is registered"]);
}

/// Otherwise the time in `resetOffsetByTime -s` would silently count as UTC.
#[test]
fn mqadmin_refuses_an_unknown_time_zone() {
    let told = |zone: &str| {
        let mut tool = std::process::Command::new(binary("mqadmin"));
        tool.arg("clusterList").env("TZ", zone).env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME");
        let ended = tool.output().expect("runs");
        assert!(!ended.status.success(), "there is no nameserver");
        String::from_utf8_lossy(&ended.stderr).into_owned()
    };
    assert_names(&told("Mars/Olympus"), &["TZ=Mars/Olympus names no time zone", "Asia/Shanghai"]);
    assert!(!told("Asia/Shanghai").contains("time zone"), "{}", told("Asia/Shanghai"));
}

/// RocketMQ's client does not report the refusal, and its user only sees that no message comes.
#[test]
fn a_refused_heartbeat_is_logged_with_client_and_group() {
    let folder = folder();
    let mut broker = broker(folder.path(), &[]);
    broker.start();
    let body =
        r#"{"clientID":"c-1","consumerDataSet":[{"groupName":"orders","subscriptionDataSet":[{"subVersion":"x"}]}]}"#;
    let heartbeat = Frame::request(request::HEART_BEAT).with_body(body);
    assert_ne!(wire::call(&broker.address, heartbeat, TIMEOUT).expect("an answer").code, queries::OK);
    broker.process().wait_for_output("a heartbeat was refused", TIMEOUT);
    assert_names(&broker.output(), &["c-1", "orders"]);
}

/// Other controllers reach this one by an address that its host does not have, such as that of a published port.
#[test]
fn a_controller_behind_an_address_of_its_host_listens_everywhere_and_says_so() {
    let folder = folder();
    let port = free_port();
    let config = controller_config(folder.path(), "c", &format!("n0-192.0.2.1:{port}"), 0, &[]);
    let mut controller = Node::new(folder.path(), "c", "mqcontroller", &format!("127.0.0.1:{port}"), &config);
    controller.start();
    assert_names(&controller.output(), &["not an address of this host", "bindAddress"]);
    assert_eq!(http::status(&controller.address, "/health/live"), 200);
}

#[test]
fn a_replica_with_damaged_settings_takes_those_of_its_master() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    let master = cluster.wait_master();
    let created = queries::create_topic(&cluster.brokers[master].address, "orders", 2).expect("an answer");
    assert_eq!(created.code, queries::OK);
    let slave = (0..3).find(|it| *it != master).expect("a slave");
    let slave = &mut cluster.brokers[slave];
    assert!(slave.stop().success());
    for name in ["topics.json", "topics.json.bak"] {
        std::fs::write(slave.store().join("config").join(name), "<nil>").expect("damaged");
    }
    slave.start();
    assert_names(&slave.output(), &["topics.json.damaged"]);
    let address = slave.address.clone();
    wait_until("it has its master's topics", TIMEOUT, || queries::knows_topic(&address, "orders"));
    cluster.wait_whole();
}

/// Returns a running nameserver with a folder of its own.
fn started_nameserver() -> (Node, tempfile::TempDir) {
    let folder = folder();
    let mut nameserver = nameserver(folder.path(), "");
    nameserver.start();
    (nameserver, folder)
}

fn knows_a_broker(nameserver: &Node) -> bool {
    let list = wire::call(&nameserver.address, Frame::request(request::GET_BROKER_CLUSTER_INFO), TIMEOUT);
    String::from_utf8_lossy(&list.expect("an answer").body).contains("broker-a")
}

#[test]
fn a_hangup_signal_gives_a_broker_the_nameservers_of_its_file() {
    for is_supervised in [false, true] {
        let ((old, folder), (new, _folder)) = (started_nameserver(), started_nameserver());
        let mut broker = broker(folder.path(), &[&format!("namesrvAddr={}", old.address)]);
        if is_supervised {
            broker.supervise();
        }
        broker.start();
        wait_until("the old nameserver knows it", TIMEOUT, || knows_a_broker(&old));
        let file = std::fs::read_to_string(broker.config()).expect("its file");
        let name = |broker: &mut Node, nameserver: &str| {
            std::fs::write(broker.config(), format!("{file}namesrvAddr={nameserver}\n")).expect("written");
            send_signal(broker.process().id() as i32, Signal::HUP);
        };
        if !is_supervised {
            name(&mut broker, "no-port");
            broker.process().wait_for_output("the nameservers stay as they are", TIMEOUT);
            assert!(knows_a_broker(&old));
        }
        name(&mut broker, &new.address);
        wait_until("only the new one knows it", TIMEOUT, || knows_a_broker(&new) && !knows_a_broker(&old));
        assert!(broker.stop().success());
    }
}

#[test]
fn a_broker_whose_name_a_newer_master_has_says_so_and_is_not_ready() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    let (master, folder) = (&cluster.brokers[0], folder());
    let known = || queries::master_address(cluster.nameserver(), "broker-a", "broker-a");
    wait_until("the master is registered", TIMEOUT, || known().is_some());
    // It would refuse to start if it saw the other master then.
    let mut twin = broker(folder.path(), &[]);
    twin.start();
    let file = std::fs::read_to_string(twin.config()).expect("its file");
    std::fs::write(twin.config(), format!("{file}namesrvAddr={}\n", cluster.nameserver())).expect("written");
    send_signal(twin.process().id() as i32, Signal::HUP);
    twin.process().wait_for_output("another broker has this name", TIMEOUT);
    assert_names(&twin.output(), &[&format!("is {}, which has a newer epoch than {}", master.address, twin.address)]);
    assert_eq!(http::status(&twin.address, "/health/ready"), 503);
    assert_eq!(known().as_ref(), Some(&master.address));
}

#[test]
fn each_server_logs_where_its_files_are() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    cluster.nameservers[0].process().wait_for_output("kv_config=/", TIMEOUT);
    cluster.controllers[0].process().wait_for_output("the controller's store path=/", TIMEOUT);
    cluster.brokers[0].process().wait_for_output("files of this replica epochs=\"/", TIMEOUT);
}

#[test]
fn a_single_broker_says_its_address_and_who_gets_in_and_counts_from_0() {
    let folder = folder();
    let mut broker = broker(folder.path(), &["bindAddress=0.0.0.0"]);
    broker.start();
    broker.process().wait_for_output("other hosts need a user, the secret, or a place in `trustedNetworks`", TIMEOUT);
    let told = format!("address=\"{}\" why=\"`brokerIP1`\"", broker.address);
    assert_names(&broker.output(), &["are told this address", &told]);
    let (_, metrics) = http::get(&broker.address, "/metrics").expect("an answer");
    assert_names(&metrics, &["\nbaton_delayed_messages_delivered_total{"]);
    if TcpListener::bind("[::1]:0").is_ok() {
        assert_eq!(http::status(&broker.address.replace("127.0.0.1", "[::1]"), "/health/live"), 200);
        std::net::TcpStream::connect(("::1", broker.replication_address().port())).expect("slaves may use IPv6");
    }
}

#[test]
fn a_part_of_the_store_in_another_place_is_named() {
    let folder = folder();
    let mut broker = broker(folder.path(), &["storePathIndex=/ssd/index"]);
    let real = broker.store().join("index").display().to_string();
    broker.start();
    assert_names(&broker.output(), &["node.conf:", "`storePathIndex=/ssd/index`", &real]);
}

/// A headless service gets its address only when the process runs. That may be one of either IP version.
#[test]
fn a_controller_whose_name_has_no_address_yet_listens_on_both_ip_versions() {
    let folder = folder();
    let port = free_port();
    let config = controller_config(folder.path(), "c", &format!("n0-not-yet.invalid:{port}"), 0, &[]);
    let mut controller = Node::new(folder.path(), "c", "mqcontroller", &format!("127.0.0.1:{port}"), &config);
    controller.start();
    assert_eq!(http::status(&controller.address, "/health/live"), 200);
    if TcpListener::bind("[::1]:0").is_ok() {
        assert_eq!(http::status(&format!("[::1]:{port}"), "/health/live"), 200);
    }
}
