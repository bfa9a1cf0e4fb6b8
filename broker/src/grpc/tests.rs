//! A real broker without controllers, called over a real connection. `tests/interop` has the SDKs and the failovers.

mod access;
mod consuming;
mod producing;
mod refusals;
mod routes;
mod sessions;
mod topic_kinds;
mod two_sets;

use crate::Config;
use crate::remoting::tests::{DEADLINE, Fixture};
use node::grpc::{Call, Client};
use node::remoting::ClientOptions;
use proto::body::SubscriptionGroupConfig;
use proto::code::{request, response};
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::settings::PubSub;
use proto::grpc::v2::telemetry_command::Command as Telemetry;
use proto::grpc::v2::{self, Code, Resource, Status, SystemProperties};
use proto::remoting::Frame;

const MIXED: &str = "+message.type=MIXED";

/// A broker with the topic `T`, and a client of it.
async fn start(change: impl FnOnce(&mut Config)) -> (Fixture, Client) {
    let broker = Fixture::start_with(change).await;
    create_topic(&broker, "T", "").await;
    let client = connect(&broker, "one").await;
    (broker, client)
}

/// The same with a topic that takes message groups beside other messages.
async fn start_mixed(change: impl FnOnce(&mut Config)) -> (Fixture, Client) {
    let (broker, client) = start(change).await;
    create_topic(&broker, "T", MIXED).await;
    (broker, client)
}

async fn connect(broker: &Fixture, id: &str) -> Client {
    Client::connect(&broker.address, id, &ClientOptions::default()).await.unwrap()
}

async fn connect_as(broker: &Fixture, language: &str, version: &str) -> Client {
    let mut client = connect(broker, &format!("{language} {version}")).await;
    client.headers.insert(proto::grpc::LANGUAGE, language.parse().unwrap());
    client.headers.insert(proto::grpc::CLIENT_VERSION, version.parse().unwrap());
    client
}

/// The route of `T` for a client that has come by this endpoint.
async fn route(client: &Client, endpoint: &str) -> Vec<v2::MessageQueue> {
    let (host, port) = endpoint.rsplit_once(':').unwrap();
    let addresses = vec![v2::Address { host: host.into(), port: port.parse().unwrap() }];
    let request = v2::QueryRouteRequest { topic: named("T"), endpoints: Some(v2::Endpoints { scheme: 3, addresses }) };
    let answer: v2::QueryRouteResponse = client.unary("QueryRoute", &request).await.unwrap();
    assert_eq!(answer.status, Some(Status::ok()));
    answer.message_queues
}

async fn succeed(broker: &Fixture, request: Frame) -> Frame {
    let answer = broker.call(request).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    answer
}

async fn create_topic(broker: &Fixture, name: &str, attributes: &str) {
    let header = crate::remoting::tests::settings::topic(name, 4, attributes);
    succeed(broker, Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&header)).await;
}

async fn create_group(broker: &Fixture, config: SubscriptionGroupConfig) {
    let body = proto::json::to_vec(&SubscriptionGroupConfig { group_name: "G".into(), ..config });
    succeed(broker, Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(body)).await;
}

async fn create_ordered_group(broker: &Fixture) {
    create_group(broker, SubscriptionGroupConfig { consume_message_orderly: true, ..Default::default() }).await;
}

fn named(name: &str) -> Option<Resource> {
    Some(Resource::named(name))
}

/// A message for `T`, whose body is also its id.
fn message(body: &str, change: impl FnOnce(&mut SystemProperties)) -> v2::Message {
    let mut system = SystemProperties { message_id: body.into(), ..Default::default() };
    change(&mut system);
    v2::Message {
        topic: named("T"),
        system_properties: Some(system),
        body: body.to_owned().into(),
        ..Default::default()
    }
}

/// A message group that belongs to this one of so many queues.
fn group_of_queue(queue: usize, queues: usize) -> String {
    let groups = (0..).map(|number| format!("order-{number}"));
    groups.into_iter().find(|group| proto::grpc::incoming::shard(group, queues) == queue).unwrap()
}

/// A message for one of the four queues of `T`.
fn in_queue(queue: usize, body: &str) -> v2::Message {
    message(body, |system| system.message_group = Some(group_of_queue(queue, 4)))
}

fn bodies(messages: &[v2::Message]) -> Vec<&str> {
    messages.iter().map(|message| str::from_utf8(&message.body).unwrap()).collect()
}

fn system(message: &v2::Message) -> &SystemProperties {
    message.system_properties.as_ref().unwrap()
}

async fn status(client: &Client, name: &str, request: &impl prost::Message) -> Status {
    client.streamed::<v2::StatusResponse>(name, request).await.unwrap().remove(0).status.unwrap()
}

async fn send(client: &Client, messages: impl Into<Vec<v2::Message>>) -> Vec<v2::SendResultEntry> {
    let request = v2::SendMessageRequest { messages: messages.into() };
    let answer: v2::SendMessageResponse = client.unary("SendMessage", &request).await.unwrap();
    assert_eq!(answer.status, Some(Status::ok()));
    answer.entries
}

/// A receive by the group `G`.
fn from(topic: &str) -> v2::ReceiveMessageRequest {
    let broker = Some(v2::Broker { name: "broker-a".into(), ..Default::default() });
    v2::ReceiveMessageRequest {
        group: named("G"),
        message_queue: Some(v2::MessageQueue { topic: named(topic), broker, ..Default::default() }),
        batch_size: 32,
        invisible_duration: Some(v2::Duration::from_ms(600_000)),
        ..Default::default()
    }
}

/// A push consumer's receive from a queue of `T`.
fn pushed(queue_id: i32, attempt_id: &str) -> v2::ReceiveMessageRequest {
    let mut request = v2::ReceiveMessageRequest { auto_renew: true, attempt_id: Some(attempt_id.into()), ..from("T") };
    request.message_queue.as_mut().unwrap().id = queue_id;
    request
}

fn briefly(request: v2::ReceiveMessageRequest, ms: i64) -> v2::ReceiveMessageRequest {
    v2::ReceiveMessageRequest { long_polling_timeout: Some(v2::Duration::from_ms(ms)), ..request }
}

async fn receive(client: &Client, request: &v2::ReceiveMessageRequest) -> Vec<v2::Message> {
    let answers: Vec<v2::ReceiveMessageResponse> = client.streamed("ReceiveMessage", request).await.unwrap();
    let message = |content| match content {
        Content::Message(message) => Some(*message),
        Content::Status(it) if !matches!(it.code(), Code::Ok | Code::MessageNotFound) => panic!("{it:?}"),
        _ => None,
    };
    answers.into_iter().filter_map(|it| message(it.content?)).collect()
}

async fn receive_one(client: &Client, request: &v2::ReceiveMessageRequest) -> v2::Message {
    receive(client, &v2::ReceiveMessageRequest { batch_size: 1, ..request.clone() }).await.pop().expect("a message")
}

fn ack(handle: &str) -> v2::AckMessageRequest {
    let entries = vec![v2::AckMessageEntry { receipt_handle: handle.into(), ..Default::default() }];
    v2::AckMessageRequest { group: named("G"), topic: named("T"), entries }
}

fn producer_of(topic: &str) -> PubSub {
    PubSub::Publishing(v2::Publishing { topics: vec![Resource::named(topic)], ..Default::default() })
}

fn consumer_of(topic: &str) -> PubSub {
    let subscriptions = vec![v2::SubscriptionEntry { topic: named(topic), expression: None }];
    PubSub::Subscription(v2::Subscription { group: named("G"), subscriptions, ..Default::default() })
}

async fn open_telemetry(client: &Client, pub_sub: PubSub) -> Call {
    let settings = v2::Settings { pub_sub: Some(pub_sub), ..Default::default() };
    let mut stream = client.open("Telemetry").await.unwrap();
    stream.write(&v2::TelemetryCommand { status: None, command: Some(Telemetry::Settings(settings.into())) }).unwrap();
    stream
}

async fn next_command(stream: &mut Call) -> Telemetry {
    let read = tokio::time::timeout(DEADLINE, stream.read::<v2::TelemetryCommand>()).await;
    read.expect("in time").unwrap().and_then(|it| it.command).expect("a command")
}
