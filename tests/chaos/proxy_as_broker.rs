//! What works at a broker works through `mqproxy`: for slow, idle and old clients, and while the proxy stops.

use baton_tests::cluster::{free_port, free_proxy_port};
use baton_tests::process::binary;
use baton_tests::proxy::Mqproxy;
use baton_tests::queries::{self, OK, TEST_GROUP};
use baton_tests::wire::{self, Connection};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, holds_within, wait_until};
use proto::code::{request, response};
use proto::grpc::v2::{self, receive_message_response::Content};
use proto::header::PopMessageRequest;
use proto::message::{parse_offset_message_id, records};
use proto::remoting::{Frame, Language};
use std::process::Command;
use std::time::Duration;

const TOPIC: &str = "orders";

fn one_broker() -> Cluster {
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    cluster.create_topic_everywhere(TOPIC, 1);
    cluster
}

fn open(address: &str) -> Connection {
    Connection::open(address, TIMEOUT).unwrap()
}

fn send(client: &mut Connection, topic: &str, queue_id: i32, size: usize) -> Frame {
    client.call(queries::send_request(topic, queue_id, vec![b'x'; size]), TIMEOUT).unwrap()
}

fn pop(group: &str, queue_id: i32, wait: Duration) -> Frame {
    Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
        consumer_group: group.to_owned(),
        topic: TOPIC.to_owned(),
        queue_id,
        max_msg_nums: 32,
        invisible_time: 600_000,
        poll_time: wait.as_millis() as i64,
        born_time: Some(node::clock::wall_ms()),
        ..Default::default()
    })
}

#[test]
fn a_slow_reader_gets_all_that_it_has_popped_through_a_proxy_or_a_slave() {
    const QUEUES: i32 = 16;
    const BODY: usize = 3 << 20;
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() };
    let cluster = Cluster::start(spec.broker_key("mappedFileSizeCommitLog=67108864"));
    cluster.create_topic_everywhere(TOPIC, QUEUES);
    let master = cluster.wait_master();
    let mut producer = open(&cluster.brokers[master].address);
    (0..QUEUES).for_each(|queue_id| assert_eq!(send(&mut producer, TOPIC, queue_id, BODY).code, OK));
    let proxy = Mqproxy::start(&cluster, &[]);
    for (group, entrance) in [("proxied", &proxy.remoting), ("forwarded", &cluster.brokers[1 - master].address)] {
        cluster.create_group(group);
        let mut consumer = open(entrance);
        (0..QUEUES).for_each(|queue_id| _ = consumer.send(pop(group, queue_id, Duration::ZERO)).unwrap());
        consumer.peek(TIMEOUT).unwrap();
        // This is the length of the fault. The proxy must not take the answers meanwhile.
        let (before, half) = (proxy.process.anonymous_kib(), QUEUES as u64 * BODY as u64 / 2048);
        assert!(!holds_within(SECOND, || proxy.process.anonymous_kib() > before + half));
        for _ in 0..QUEUES {
            let answer = consumer.receive(TIMEOUT).unwrap();
            assert_eq!((answer.code, records(&answer.body).count()), (OK, 1), "{group}: {:?}", answer.remark);
        }
    }
}

#[test]
fn idle_clients_keep_no_large_buffers() {
    const CLIENTS: u64 = 500;
    const BODY: usize = 200_000;
    let cluster = one_broker();
    cluster.create_group(TEST_GROUP);
    let proxy = Mqproxy::start(&cluster, &[]);
    assert_eq!(send(&mut open(&proxy.remoting), TOPIC, 0, BODY).code, OK);
    let before = proxy.process.anonymous_kib();
    let used = |_| {
        let mut client = open(&proxy.remoting);
        assert_eq!(queries::pull(&mut client, TOPIC, 0, 0).unwrap().0.len(), 1);
        // The broker refuses these, so they take no disk.
        (0..2).for_each(|_| assert_ne!(send(&mut client, "no name", 0, BODY).code, OK));
        client
    };
    let _idle: Vec<_> = (0..CLIENTS).map(used).collect();
    let each_kib = proxy.process.anonymous_kib().saturating_sub(before) / CLIENTS;
    assert!(each_kib < 370, "{each_kib} KiB for each client");
}

#[test]
fn a_proxy_admits_only_clients_for_whose_links_it_has_descriptors() {
    let cluster = one_broker();
    let ports = [free_proxy_port(), free_port()];
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 256 && exec "$0" "$@""#]).arg(binary("mqproxy")).arg("bindAddress=127.0.0.1");
    command.args([format!("remotingListenPort={}", ports[0]), format!("grpcServerPort={}", ports[1])]);
    let proxy = Mqproxy::run(command, "127.0.0.1", ports, &cluster);
    let admitted = std::iter::repeat_with(|| open(&proxy.remoting)).map_while(|mut client| {
        let answer = client.call(queries::send_request(TOPIC, 0, "x"), TIMEOUT).ok()?;
        assert_eq!(answer.code, OK, "{:?}", answer.remark);
        Some(client)
    });
    let admitted: Vec<_> = admitted.take(256).collect();
    assert!((64..112).contains(&admitted.len()), "{} clients", admitted.len());
}

#[test]
fn a_stopping_proxy_answers_the_reads_that_wait() {
    let cluster = one_broker();
    cluster.create_group(TEST_GROUP);
    let mut proxy = Mqproxy::start(&cluster, &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sdk = runtime.block_on(node::grpc::Client::connect(&proxy.grpc, "till@1", &Default::default())).unwrap();
    let receive = v2::ReceiveMessageRequest {
        group: Some(v2::Resource::named(TEST_GROUP)),
        message_queue: Some(v2::MessageQueue {
            topic: Some(v2::Resource::named(TOPIC)),
            broker: Some(v2::Broker { name: baton_tests::cluster::BROKER_SET.to_owned(), ..Default::default() }),
            ..Default::default()
        }),
        batch_size: 1,
        invisible_duration: Some(v2::Duration::from_ms(60_000)),
        long_polling_timeout: Some(v2::Duration::from_ms(20_000)),
        ..Default::default()
    };
    let received =
        runtime.spawn(async move { sdk.streamed::<v2::ReceiveMessageResponse>("ReceiveMessage", &receive).await });
    let mut consumer = open(&proxy.remoting);
    let pull = consumer.send(queries::pull_request(TEST_GROUP, TOPIC, 0, 0, TIMEOUT)).unwrap();
    consumer.send(pop(TEST_GROUP, 0, TIMEOUT)).unwrap();
    wait_until("the proxy has the reads", TIMEOUT, || proxy.counter("requests") == 3.0);

    assert!(proxy.process.terminate(TIMEOUT).success());
    for answer in [(); 2].map(|()| consumer.receive(TIMEOUT).unwrap()) {
        match answer.opaque == pull {
            true => assert_eq!((answer.code, queries::pulled(&answer).unwrap().1), (response::PULL_NOT_FOUND, 0)),
            false => assert_eq!(answer.code, response::POLLING_TIMEOUT),
        }
    }
    let Some(Content::Status(status)) = runtime.block_on(received).unwrap().unwrap().remove(0).content else {
        panic!("an answer begins with its status");
    };
    assert_eq!((status.code(), status.why()), (v2::Code::MessageNotFound, "no message: mqproxy is stopping"));
}

#[test]
fn after_a_refused_offset_an_old_client_is_not_told_the_end_of_the_queue() {
    let mut cluster = one_broker();
    let proxy = Mqproxy::start(&cluster, &["forwardHoldMillis=0"]);
    cluster.brokers[0].stop();
    let mut client = open(&proxy.remoting);
    let [offset, end] = [request::QUERY_CONSUMER_OFFSET, request::GET_MAX_OFFSET].map(|code| {
        let question = queries::offset_request(code, TEST_GROUP, TOPIC, 0);
        client.call(Frame { language: Language::from_name("CPP"), ..question }, TIMEOUT).unwrap()
    });
    assert_eq!(offset.code, response::SERVICE_NOT_AVAILABLE);
    assert!(end.remark.as_ref().is_some_and(|why| why.contains("offset was just refused")), "{end:?}");
}

#[test]
fn messages_and_their_ids_name_the_address_in_the_clients_routes() {
    let cluster = one_broker();
    cluster.create_group(TEST_GROUP);
    let published = format!("127.0.0.9:{}", free_port());
    let proxy = Mqproxy::start(&cluster, &[&format!("remotingAccessAddr={published}")]);
    let mut client = open(&proxy.remoting);
    let (host, offset) = parse_offset_message_id(&send(&mut client, TOPIC, 0, 1).ext["msgId"]).unwrap();
    assert_eq!(host.to_string(), published);
    let by_id = Frame::request(request::VIEW_MESSAGE_BY_ID).with_ext("offset", offset).with_ext("topic", TOPIC);
    for read in [queries::pull_request(TEST_GROUP, TOPIC, 0, 0, TIMEOUT), pop(TEST_GROUP, 0, TIMEOUT), by_id] {
        let answer = client.call(read, TIMEOUT).unwrap();
        assert_eq!(Vec::from_iter(records(&answer.body).map(|record| record.unwrap().store_host)), [host]);
    }
}

#[test]
fn a_send_to_a_topic_of_another_cluster_is_refused_and_creates_no_second_one() {
    let cluster = Cluster::start(
        ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() }.broker_key("autoCreateTopicEnable=true"),
    );
    let mut billing = cluster.prepare_broker("billing", "broker-b", &["brokerClusterName=Billing"]);
    billing.start();
    wait_until("the other cluster has the topic", TIMEOUT, || {
        queries::create_topic(&billing.address, "invoices", 1).is_ok_and(|answer| answer.code == OK)
            && queries::master_address(cluster.nameserver(), "invoices", "broker-b").is_some()
    });
    let proxy = Mqproxy::start(&cluster, &[&format!("rocketMQClusterName={}", baton_tests::cluster::CLUSTER_NAME)]);
    let route = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_ext("topic", "invoices");
    let mut client = open(&proxy.remoting);
    for refusal in [send(&mut client, "invoices", 0, 1), wire::call(&proxy.remoting, route, TIMEOUT).unwrap()] {
        assert!(refusal.remark.as_ref().is_some_and(|why| why.contains("`rocketMQClusterName=")), "{refusal:?}");
    }
    assert!(!queries::knows_topic(&cluster.brokers[0].address, "invoices"));

    // Sends to a new topic wait for the nameservers, and keep their order.
    let sends: Vec<_> = (0..20).map(|_| client.send(queries::send_request(TOPIC, 0, "x")).unwrap()).collect();
    for answer in sends.iter().map(|_| client.receive(TIMEOUT).unwrap()) {
        let number = sends.iter().position(|opaque| *opaque == answer.opaque).unwrap();
        assert_eq!(answer.ext.get("queueOffset"), Some(&*number.to_string()), "{answer:?}");
    }
}
