//! The answer to a pop is lost with the master's host. Behind `mqproxy` its messages come again at once.

use baton_tests::cluster::{BROKER_SET, free_port, free_proxy_port};
use baton_tests::process::binary;
use baton_tests::proxy::Mqproxy;
use baton_tests::queries::{self, OK};
use baton_tests::wire::{self, Connection};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, wait_until};
use proto::code::request;
use proto::grpc::v2::{self, receive_message_response::Content};
use proto::header::PopMessageRequest;
use proto::message::records;
use proto::remoting::Frame;
use tokio::runtime::Runtime;

const TOPIC: &str = "orders";
const GROUPS: [&str; 2] = ["remoting", "grpc"];
/// Longer than the test.
const INVISIBLE_MS: i64 = 600_000;
const WAIT_MS: i64 = 20_000;

/// The bodies that a consumer has got, each with the number of its attempt.
type Deliveries = Vec<(String, i32)>;

fn pop(consumer: &mut Connection) -> Deliveries {
    let pop = Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
        consumer_group: GROUPS[0].to_owned(),
        topic: TOPIC.to_owned(),
        max_msg_nums: 32,
        invisible_time: INVISIBLE_MS,
        poll_time: WAIT_MS,
        ..Default::default()
    });
    let answer = consumer.call(pop, TIMEOUT).unwrap();
    let popped = records(&answer.body).map(Result::unwrap);
    popped.map(|it| (String::from_utf8_lossy(it.body).into(), it.reconsume_times + 1)).collect()
}

fn receive(runtime: &Runtime, sdk: &node::grpc::Client) -> Deliveries {
    let receive = v2::ReceiveMessageRequest {
        group: Some(v2::Resource::named(GROUPS[1])),
        message_queue: Some(v2::MessageQueue {
            topic: Some(v2::Resource::named(TOPIC)),
            broker: Some(v2::Broker { name: BROKER_SET.to_owned(), ..Default::default() }),
            ..Default::default()
        }),
        batch_size: 32,
        invisible_duration: Some(v2::Duration::from_ms(INVISIBLE_MS)),
        long_polling_timeout: Some(v2::Duration::from_ms(WAIT_MS)),
        ..Default::default()
    };
    let answer = runtime.block_on(sdk.streamed::<v2::ReceiveMessageResponse>("ReceiveMessage", &receive)).unwrap();
    let delivery = |part: v2::ReceiveMessageResponse| {
        let Content::Message(message) = part.content? else { return None };
        Some((String::from_utf8_lossy(&message.body).into(), message.system_properties?.delivery_attempt?))
    };
    answer.into_iter().filter_map(delivery).collect()
}

fn in_flight(broker: &str, group: &str) -> Option<f64> {
    let page = http::get(broker, "/metrics")?.1;
    let is_of_group =
        |line: &&str| line.starts_with("rocketmq_consumer_inflight") && line.contains(&format!("\"{group}\""));
    page.lines().find(is_of_group)?.rsplit(' ').next()?.parse().ok()
}

#[test]
fn messages_whose_answer_is_lost_come_again_at_once_and_no_others() {
    let Some(spec) = ClusterSpec::one_controller().on_a_network() else { return };
    let mut cluster = Cluster::start(spec);
    cluster.create_topic_everywhere(TOPIC, 1);
    GROUPS.into_iter().for_each(|group| cluster.create_group(group));
    let (network, master) = (cluster.network().expect("it is on one"), cluster.wait_master());
    let (address, host) = (&cluster.brokers[master].address, &cluster.nameservers[0].name);
    let (ip, ports) = (network.ip(host), [free_proxy_port(), free_port()]);
    let mut command = network.command(host, &binary("mqproxy"));
    command.args([format!("bindAddress={ip}"), format!("remotingListenPort={}", ports[0])]);
    command.args([&format!("grpcServerPort={}", ports[1]), "forwardHoldMillis=30000", "trustedNetworks=0.0.0.0/0"]);
    let proxy = Mqproxy::run(command, ip, ports, &cluster);

    let runtime = Runtime::new().unwrap();
    let sdk = runtime.block_on(node::grpc::Client::connect(&proxy.grpc, "till@1", &Default::default())).unwrap();
    let mut consumer = Connection::open(&proxy.remoting, TIMEOUT).unwrap();
    let send = |body| assert_eq!(wire::call(address, queries::send_request(TOPIC, 0, body), TIMEOUT).unwrap().code, OK);
    let commit = |group| assert_eq!(queries::commit_offset(address, group, TOPIC, 0, 0).unwrap().code, OK);
    GROUPS.into_iter().for_each(commit);
    send("received");
    for got in [pop(&mut consumer), receive(&runtime, &sdk)] {
        assert_eq!(got, [("received".to_owned(), 1)]);
    }

    send("lost");
    cluster.create_group("bystander");
    network.silence(&cluster.brokers[master].name, &[host]);
    let (popping, receiving) =
        (std::thread::spawn(move || pop(&mut consumer)), std::thread::spawn(move || receive(&runtime, &sdk)));
    wait_until("the master has answered", TIMEOUT, || GROUPS.iter().all(|it| in_flight(address, it) == Some(2.0)));
    // The slaves confirm this commit after the pops.
    commit("bystander");
    cluster.brokers[master].kill();
    for consumer in [popping, receiving] {
        assert_eq!(consumer.join().unwrap(), [("lost".to_owned(), 1)]);
    }
}
