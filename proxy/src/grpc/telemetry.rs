//! Keeps a client's Telemetry stream open while its broker changes. Some SDKs take minutes to open another one, and
//! without it no broker asks them about their transactions.
//!
//! Each broker gets a stream of its own, which begins with the client's last settings.

use super::body::{self, Messages, PREFIX, trailers};
use super::link::{Grpc, request};
use bytes::Bytes;
use hyper::body::Frame;
use hyper::{HeaderMap, Uri};
use node::grpc::{Request, RequestMemory, Response, Upstream};
use proto::grpc::LARGEST_REQUEST;
use proto::grpc::v2::TelemetryCommand;
use proto::grpc::v2::telemetry_command::Command;
use proto::remoting::MAX_FRAME;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tonic::Status;

/// A broker that stops ends its streams, and closes its connections within this time.
const STOPS_WITHIN: Duration = Duration::from_millis(1_500);

pub fn open(link: &Grpc, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let (to_client, response_body) = body::channel();
    let inbound = Inbound {
        messages: Messages::new(body, LARGEST_REQUEST),
        memory: head.extensions.get().cloned(),
        settings: None,
        has_ended: false,
    };
    let stream = Stream { uri: head.uri, headers: head.headers, inbound, to_client: to_client.clone() };
    let upstreams = link.upstream.subscribe();
    let stopping = link.peer.graceful_stop.clone();
    tokio::spawn(async move {
        let trailers = tokio::select! {
            trailers = stream.run(upstreams) => trailers,
            () = stopping.cancelled() => trailers(&Status::ok("")),
            () = to_client.closed() => return,
        };
        let _client_has_left = to_client.send(Frame::trailers(trailers)).await;
    });
    body::response(response_body)
}

struct Stream {
    uri: Uri,
    headers: HeaderMap,
    inbound: Inbound,
    to_client: mpsc::Sender<Frame<Bytes>>,
}

/// What the client writes.
struct Inbound {
    messages: Messages,
    memory: Option<RequestMemory>,
    settings: Option<Bytes>,
    has_ended: bool,
}

impl Stream {
    /// Returns the trailers with which the client's stream ends.
    async fn run(mut self, mut upstreams: watch::Receiver<Option<Upstream>>) -> HeaderMap {
        loop {
            let is_open = |upstream: &Option<Upstream>| upstream.as_ref().is_some_and(|link| !link.is_closed());
            let Ok(Some(upstream)) = upstreams.wait_for(is_open).await.map(|upstream| upstream.clone()) else {
                return trailers(&Status::unavailable("the connection is closing"));
            };
            let ending = upstream.run_until_closed(self.pass_through(&upstream)).await.flatten();
            let is_refusal = |ending: &HeaderMap| ending.get(Status::GRPC_STATUS).is_some_and(|code| code != "0");
            let is_final = self.inbound.has_ended || ending.as_ref().is_some_and(is_refusal);
            // A broker that goes on has ended the stream on purpose, because it takes the client for gone.
            if is_final || tokio::time::timeout(STOPS_WITHIN, upstream.closed()).await.is_err() {
                return ending.unwrap_or_else(|| trailers(&Status::unavailable("mqproxy has lost its broker")));
            }
        }
    }

    /// Returns the trailers that have ended the stream at this broker. `None` if it broke.
    async fn pass_through(&mut self, upstream: &Upstream) -> Option<HeaderMap> {
        let (to_broker, body) = body::channel();
        let response = upstream.call(request(&self.uri, &self.headers, body));
        let to_client = &self.to_client;
        let outbound = async {
            let (head, body) = response.await.ok()?.into_parts();
            if let Some(refusal) = Status::from_header_map(&head.headers) {
                return Some(trailers(&refusal));
            }
            let mut commands = Messages::new(body, MAX_FRAME);
            while let Some(command) = commands.next().await.ok()? {
                to_client.send(Frame::data(command)).await.ok()?;
            }
            commands.trailers
        };
        tokio::select! {
            ending = outbound => ending,
            Err(refusal) = self.inbound.pass_on(to_broker) => Some(trailers(&refusal)),
        }
    }
}

impl Inbound {
    async fn pass_on(&mut self, to_broker: mpsc::Sender<Frame<Bytes>>) -> Result<(), Status> {
        let mut next = self.settings.clone();
        loop {
            if let Some(message) = next
                && to_broker.send(Frame::data(message)).await.is_err()
            {
                return Ok(());
            }
            next = self.messages.next().await?;
            let Some(message) = &next else {
                self.has_ended = true;
                return Ok(());
            };
            self.memory.iter().for_each(RequestMemory::release_body);
            let decoded = proto::grpc::decode::<TelemetryCommand>(message.slice(PREFIX..));
            if decoded.is_ok_and(|message| matches!(message.command, Some(Command::Settings(_)))) {
                self.settings = next.clone();
            }
        }
    }
}
