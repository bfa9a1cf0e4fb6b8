//! A gRPC client that repeats nothing.

use node::grpc::Client;
use node::remoting::ClientOptions;
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{self, Code, Resource};
use tokio::runtime::Runtime;

pub struct Application {
    client: Client,
    topic: Option<Resource>,
    runtime: Runtime,
}

impl Application {
    pub fn connect(address: &str, topic: &str) -> Application {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let id = node::unique_key::next(std::net::Ipv4Addr::LOCALHOST.into());
        let mut client =
            runtime.block_on(Client::connect(address, &id, &ClientOptions::default())).expect("a connection");
        client.headers.insert(proto::grpc::TIMEOUT, "20S".parse().expect("a header"));
        Application { client, topic: Some(Resource::named(topic)), runtime }
    }

    pub fn send(&self, group: Option<&str>, body: &str) -> Result<(), String> {
        let message_id = node::unique_key::next(std::net::Ipv4Addr::LOCALHOST.into());
        let system = v2::SystemProperties { message_id, message_group: group.map(str::to_owned), ..Default::default() };
        let (topic, body) = (self.topic.clone(), body.to_owned().into());
        let message = v2::Message { topic, system_properties: Some(system), body, ..Default::default() };
        let request = v2::SendMessageRequest { messages: vec![message] };
        let answer = self.runtime.block_on(self.client.unary::<v2::StatusResponse>("SendMessage", &request));
        check(answer.map_err(|error| error.to_string())?.status)
    }

    pub fn route(&self) -> Result<Vec<String>, String> {
        let request = v2::QueryRouteRequest { topic: self.topic.clone(), endpoints: None };
        let answer = self.runtime.block_on(self.client.unary::<v2::QueryRouteResponse>("QueryRoute", &request));
        let queues = answer.map_err(|error| error.to_string())?.message_queues;
        Ok(queues.into_iter().filter_map(|queue| Some(queue.broker?.name)).collect())
    }

    pub fn receive(&self, group: &str, set: &str, wait_ms: i64) -> Result<Vec<v2::Message>, String> {
        let broker = Some(v2::Broker { name: set.to_owned(), ..Default::default() });
        let request = v2::ReceiveMessageRequest {
            group: Some(Resource::named(group)),
            message_queue: Some(v2::MessageQueue { topic: self.topic.clone(), broker, ..Default::default() }),
            batch_size: 16,
            invisible_duration: Some(v2::Duration::from_ms(10_000)),
            long_polling_timeout: Some(v2::Duration::from_ms(wait_ms)),
            ..Default::default()
        };
        let answers =
            self.runtime.block_on(self.client.streamed::<v2::ReceiveMessageResponse>("ReceiveMessage", &request));
        let mut messages = Vec::new();
        for content in answers.map_err(|error| error.to_string())?.into_iter().filter_map(|answer| answer.content) {
            match content {
                Content::Status(status) => check(Some(status))?,
                Content::Message(message) => messages.push(*message),
                _ => {}
            }
        }
        Ok(messages)
    }

    pub fn ack(&self, group: &str, messages: Vec<v2::Message>) -> Result<(), String> {
        let entry = |system: v2::SystemProperties| v2::AckMessageEntry {
            receipt_handle: system.receipt_handle.unwrap_or_default(),
            message_id: system.message_id,
        };
        let entries = messages.into_iter().filter_map(|message| message.system_properties).map(entry).collect();
        let request = v2::AckMessageRequest { group: Some(Resource::named(group)), topic: self.topic.clone(), entries };
        let answer = self.runtime.block_on(self.client.unary::<v2::StatusResponse>("AckMessage", &request));
        check(answer.map_err(|error| error.to_string())?.status)
    }
}

fn check(status: Option<v2::Status>) -> Result<(), String> {
    let status = status.unwrap_or_default();
    if matches!(status.code(), Code::Ok | Code::MessageNotFound) { Ok(()) } else { Err(status.message) }
}

pub fn bodies(messages: &[v2::Message]) -> Vec<String> {
    messages.iter().map(|message| String::from_utf8_lossy(&message.body).into_owned()).collect()
}

/// A message group that lies in this one of so many queues.
pub fn group_of_queue(queue: usize, queues: usize) -> String {
    let mut names = (0..).map(|number| format!("order-{number}"));
    names.find(|name| proto::grpc::incoming::shard(name, queues) == queue).expect("a name")
}
