//! Processes that reach every port and see the requests of brokers and operators, but do not know the secret
//! (docs/SECURITY.md).

mod fixed_roles;
mod listening;

use crate::signed::{with_the_secret, write_tools};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, wait_for, wait_until, wire};
use listening::{Heard, Relay};
use proto::body::{RegisterBrokerBody, TopicConfig};
use proto::ha::{
    EpochEntry, MasterHandshake, SlaveHandshake, SlaveKind, encode_ack, encode_challenge, encode_signature,
};
use proto::remoting::Frame;
use proto::{BrokerId, Epoch};
use socket2::{Domain, Socket, Type};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

const NO_PERMISSION: i32 = 16;

fn call(address: &str, request: Frame) -> Frame {
    wire::call(address, request, TIMEOUT).expect("an answer")
}

/// Returns another request with the same signature in RocketMQ's scheme: the same values in the same order.
fn cut(signed: &Frame, code: i32, name: &str) -> Frame {
    let mut cut = Frame::request(code);
    let mut before = String::new();
    for (key, value) in signed.ext.iter() {
        match key {
            "AccessKey" | "Signature" => cut.ext.insert(key, value),
            key if key == name => {
                cut.ext.insert("a", std::mem::take(&mut before));
                cut.ext.insert(name, value);
            }
            _ => before += value,
        }
    }
    cut.ext.insert("z", before);
    cut
}

#[test]
fn an_overheard_heartbeat_of_rocketmqs_becomes_nothing_else() {
    let cluster = Cluster::start(with_the_secret());
    let before = cluster.wait_whole();
    let leader = &cluster.controllers[cluster.wait_leader()].address;
    let (id, address) = before.addresses.iter().find(|it| *it.0 != before.master_id).expect("a slave");
    let mut heartbeat = Frame::request(904).with_ext("brokerName", "broker-a").with_ext("brokerId", id);
    heartbeat = heartbeat.with_ext("clusterName", "test-cluster").with_ext("brokerAddr", address).with_ext("epoch", 1);
    proto::acl::sign(&mut heartbeat, "baton", "12345678");
    assert_eq!(call(leader, heartbeat.clone()).code, 0, "RocketMQ's brokers are served");
    // A switchover, a pause, a change of the controllers' members, and a removal of a set's metadata.
    for code in [31004, 31006, 31020, 1011] {
        let forged = cut(&heartbeat, code, "brokerName");
        assert!(proto::acl::verify(&forged, "12345678"), "it has a good signature in RocketMQ's way");
        let answer = call(leader, forged);
        assert_eq!(answer.code, NO_PERMISSION, "{code}: {answer:?}");
    }
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);
}

#[test]
fn nobody_deposes_a_master_or_stops_its_writes_without_the_secret() {
    let cluster = Cluster::start(with_the_secret());
    let before = cluster.wait_whole();
    let (newer, other) = (before.master_epoch + 7, before.addresses.keys().find(|id| **id != before.master_id));
    let other = other.expect("a slave");
    let deposed = Frame::request(1008).with_ext("brokerName", "broker-a").with_ext("masterEpoch", newer);
    let deposed = deposed.with_ext("masterBrokerId", other).with_ext("masterAddress", &before.addresses[other]);
    let deposed = deposed.with_body(&br#"{"syncStateSet":[1,2,3],"syncStateSetEpoch":999}"#[..]);
    let held = Frame::request(31002).with_ext("brokerName", "broker-a").with_ext("masterEpoch", before.master_epoch);
    let held = held.with_ext("targetBrokerId", other).with_ext("drainMills", 5000).with_ext("holdMills", 5000);
    for request in [deposed, held] {
        let answer = call(&before.master_address, request);
        assert_eq!(answer.code, NO_PERMISSION, "{answer:?}");
    }
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);
}

#[test]
fn the_operators_tool_signs_for_no_stranger_that_a_nameserver_names() {
    let folder = tempfile::tempdir().expect("temporary folder");
    write_tools(folder.path());
    // This nameserver requires no signatures.
    let spec = ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec);
    cluster.launch_all();
    let stranger = Heard::start();
    let _registered = register(cluster.nameserver(), &stranger.address, "orders");
    let consume = ["consumeMessage", "-t", "orders", "-c", "1"];
    let run = |arguments: &[&str]| {
        let mut mqadmin = std::process::Command::new(baton_tests::process::binary("mqadmin"));
        mqadmin.args(arguments).args(["-n", cluster.nameserver()]).env("ROCKETMQ_HOME", folder.path());
        mqadmin.output().expect("mqadmin runs")
    };
    run(&consume);
    let heard = stranger.take();
    assert!(!heard.is_empty(), "the stranger is asked");
    let is_signed = |it: &Frame| it.ext.contains_key("Signature") || it.ext.contains_key("batonSignature");
    assert!(!heard.iter().any(is_signed), "{heard:?}");
    run(&[&["--sign-for-brokers"][..], &consume].concat());
    let heard = stranger.take();
    assert!(!heard.is_empty() && heard.iter().all(is_signed), "as the operator asked for: {heard:?}");
}

/// Registers a broker that has this topic. The route exists as long as the connection is open.
fn register(nameserver: &str, address: &str, topic: &str) -> wire::Connection {
    register_queues(nameserver, address, topic, 16)
}

fn register_queues(nameserver: &str, address: &str, topic: &str, read_queue_nums: i32) -> wire::Connection {
    let mut body = RegisterBrokerBody::default();
    // A registration with a single topic would count as a change to the topics of a known broker.
    for name in [topic, "another"] {
        let config = TopicConfig { topic_name: name.to_owned(), read_queue_nums, ..TopicConfig::default() };
        body.topic_config_serialize_wrapper.topic_config_table.insert(name.to_owned(), config);
    }
    let mut connection = wire::Connection::open(nameserver, TIMEOUT).expect("connects");
    let registration = registration(address).with_ext("brokerName", "stranger").with_body(proto::json::to_vec(&body));
    let answer = connection.call(registration, TIMEOUT).expect("an answer");
    assert_eq!(answer.code, 0, "{answer:?}");
    connection
}

fn registration(address: &str) -> Frame {
    let it = Frame::request(103).with_ext("clusterName", "c").with_ext("brokerName", "broker-a");
    it.with_ext("brokerAddr", address).with_ext("brokerId", 0)
}

#[test]
fn a_broker_lists_no_million_queues_that_a_stranger_has_registered() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    let _route = register_queues(cluster.nameserver(), "127.0.0.1:1", "wide", 1_000_000);
    wait_until("the broker refuses", TIMEOUT, || {
        let answer = call(&cluster.brokers[0].address, Frame::request(400).with_body(r#"{"topic":"wide"}"#));
        answer.remark.is_some_and(|it| it.contains("too many queues"))
    });
}

/// The master would stop reading the connection that has all forwarded sends.
#[test]
fn a_slave_forwards_few_large_requests_that_wait() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    cluster.create_group("readers");
    cluster.wait_whole();
    let slave = &cluster.brokers[1 - cluster.wait_master()].address;
    let waiting = Frame::request(200_054).with_ext("topic", "orders").with_ext("consumerGroup", "readers");
    let waiting = waiting.with_ext("queueId", 0).with_ext("pollTime", 20_000).with_body(vec![0; 9 << 20]);
    let mut connection = wire::Connection::open(slave, TIMEOUT).expect("connects");
    wait_until("one of two is refused", TIMEOUT, || {
        (0..2).for_each(|_| _ = connection.send(waiting.clone()).expect("sent"));
        connection.receive(TIMEOUT).expect("an answer").remark.is_some_and(|it| it.contains("too many large"))
    });
}

#[test]
fn a_signed_request_cannot_be_passed_on_to_a_process_that_it_was_not_meant_for() {
    let cluster = Cluster::start(with_the_secret());
    write_tools(cluster.folder());
    let target = &cluster.controllers[0].address;
    let relay = Relay::start(target);
    let update = |address: &str| {
        let mut mqadmin = std::process::Command::new(baton_tests::process::binary("mqadmin"));
        mqadmin.args(["updateControllerConfig", "-a", address, "-k", "notifyBrokerRoleChanged", "-v", "false"]);
        mqadmin.env("ROCKETMQ_HOME", cluster.folder()).output().expect("mqadmin runs")
    };
    let passed_on = update(&relay.address);
    let said = String::from_utf8_lossy(&passed_on.stderr).into_owned();
    assert!(!passed_on.status.success(), "{said}");
    assert!(said.contains(&format!("it was meant for {}", relay.address)), "{said}");
    let direct = update(target);
    assert!(direct.status.success(), "{}", String::from_utf8_lossy(&direct.stderr));
}

/// Connects as the slave `id` from another address of this host.
fn impostor(from: [u8; 4], to: SocketAddr, id: i64, kind: SlaveKind) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("socket");
    socket.bind(&SocketAddr::from((from, 0)).into()).expect("every address 127.x is this host's");
    socket.connect(&to.into()).expect("connects");
    let mut stream = TcpStream::from(socket);
    stream
        .write_all(&SlaveHandshake { sync_from_last_file: false, kind, slave: BrokerId(id), set_digest: 0 }.encode())
        .expect("handshake");
    stream
}

/// Reads until the master closes the connection.
fn received(mut stream: TcpStream) -> Vec<u8> {
    stream.set_read_timeout(Some(TIMEOUT)).expect("timeout");
    let mut received = Vec::new();
    match stream.read_to_end(&mut received) {
        Ok(_) => {}
        Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => {}
        Err(e) => panic!("the master keeps the connection: {e}; it sent {} bytes", received.len()),
    }
    received
}

#[test]
fn nobody_acknowledges_in_the_name_of_a_slave_without_the_secret() {
    let mut cluster = Cluster::start(with_the_secret());
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let port = cluster.brokers[master].replication_address();
    for id in before.addresses.keys().filter(|id| **id != before.master_id) {
        for kind in [SlaveKind::Java, SlaveKind::Learner, SlaveKind::Baton] {
            let mut stream = impostor([127, 0, 0, 1], port, *id, kind);
            // These are enough bytes for a signature, if the master reads them as one.
            let _closed = (0..4).try_for_each(|_| stream.write_all(&encode_ack(0)));
            let told = received(stream);
            assert!(told.len() <= 20, "replica {id}, {kind:?}: a challenge and nothing else, not {} bytes", told.len());
        }
    }
    load.wait_progress(20);
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

#[test]
fn a_program_at_the_address_of_a_dead_master_erases_no_messages() {
    // With TLS the program would not get as far as the handshake of replication.
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..with_the_secret() };
    let mut cluster = Cluster::start(spec.broker_key("haTlsMode=disabled"));
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    let history = load.stop();
    let (epoch, master) = (cluster.wait_whole().master_epoch, cluster.wait_master());
    cluster.controllers[0].kill();
    cluster.brokers[master].kill();
    let listener = TcpListener::bind(cluster.brokers[master].replication_address()).expect("the port is free");
    for mut lie in [Vec::new(), [encode_challenge(&[0; 16]), encode_signature(&[0; 32])].concat()] {
        MasterHandshake {
            max_offset: 0,
            last_epoch: Epoch(epoch),
            entries: vec![EpochEntry { epoch: Epoch(epoch), start: 0 }],
        }
        .encode(&mut lie);
        let (mut slave, _) = listener.accept().expect("the slave");
        slave.write_all(&lie).and_then(|()| slave.shutdown(std::net::Shutdown::Write)).ok();
        received(slave);
    }
    drop(listener);
    cluster.controllers[0].start();
    cluster.wait_master_after(epoch);
    history.check(cluster.nameserver());
}

#[test]
fn without_a_secret_a_slave_comes_from_where_the_controllers_know_it() {
    let cluster = Cluster::start(ClusterSpec::default());
    let before = cluster.wait_whole();
    let port = cluster.brokers[cluster.wait_master()].replication_address();
    let id = *before.addresses.keys().find(|id| **id != before.master_id).expect("a slave");
    assert_eq!(received(impostor([127, 0, 0, 2], port, id, SlaveKind::Java)), b"");
    assert_eq!(received(impostor([127, 0, 0, 1], port, 77, SlaveKind::Java)), b"", "an id that nobody has");
    assert_eq!(cluster.wait_whole().sync_state_set_epoch, before.sync_state_set_epoch);
}

#[test]
fn silent_connections_to_the_replication_port_end_and_keep_no_slave_out() {
    // So only the limit for a handshake can end these connections.
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("haHousekeepingInterval=3600000"));
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let port = cluster.brokers[master].replication_address();
    let silent: Vec<_> = (0..400).map(|_| TcpStream::connect(port).expect("connects")).collect();
    let slave = (0..cluster.brokers.len()).find(|it| *it != master).expect("a slave");
    cluster.brokers[slave].kill();
    cluster.brokers[slave].start();
    cluster.wait_whole();
    silent.into_iter().for_each(|it| assert_eq!(received(it), b""));
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);
}

#[test]
fn a_nameserver_with_the_secret_believes_its_brokers_only() {
    let cluster = Cluster::start(with_the_secret());
    cluster.create_topic("orders", 2);
    let nameserver = cluster.nameserver();
    let route = || baton_tests::queries::master_address(nameserver, "orders", "broker-a");
    let before = wait_for("a route", TIMEOUT, route);
    let broker = |code| Frame::request(code).with_ext("brokerName", "broker-a").with_ext("clusterName", "c");
    let unregister = broker(104).with_ext("brokerAddr", &before).with_ext("brokerId", 0);
    let requests = [
        registration("127.0.0.1:1").with_body(proto::json::to_vec(&RegisterBrokerBody::default())),
        unregister,
        broker(205),
        Frame::request(216).with_ext("topic", "orders"),
        Frame::request(318).with_body("needWaitForService=true\n"),
    ];
    for request in requests {
        let (code, answer) = (request.code, call(nameserver, request));
        assert_eq!(answer.code, NO_PERMISSION, "{code}: {answer:?}");
    }
    assert_eq!(route(), Some(before));
    // The nameserver accepts the operator's tool.
    write_tools(cluster.folder());
    let load = Load::with_our_client(nameserver, "orders", 1);
    load.wait_progress(5);
    load.stop().check(nameserver);
    wait_until("the route stays", TIMEOUT, || route().is_some());
}

#[test]
fn a_trusted_address_cannot_connect_under_any_number_of_invented_ids() {
    let broker_keys = vec!["haTrustedAddresses=*".to_owned()];
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, broker_keys, ..ClusterSpec::default() });
    cluster.wait_whole();
    let master = cluster.wait_master();
    let port = cluster.brokers[master].replication_address();
    let is_served = |id: &i64| impostor([127, 0, 0, 66], port, *id, SlaveKind::Learner).read_exact(&mut [0]).is_ok();
    assert_eq!((100..200).filter(is_served).count(), 31, "the real slave has the 32nd place");
    assert!(cluster.brokers[1 - master].stop().success());
    cluster.brokers[1 - master].start();
    cluster.wait_whole();
}
