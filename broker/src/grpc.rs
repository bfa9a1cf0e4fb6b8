//! Serves RocketMQ 5's own SDKs, as a second front end of [`messaging`]. Begin with [`answer`], which has the handler
//! of each call.
//!
//! ```text
//! call ──▶ handler ──▶ operation ──▶ cluster ─┬─ this master: messaging
//!                                             └─ elsewhere: a remoting frame, to the master or to another broker set
//! ```
//! An SDK does not know who is master, and moves to another replica without a word. So no call depends on an earlier
//! one. What a [`session`] remembers only lets the master reach the client, and keeps its messages invisible.
//!
//! The decisions are pure: [`sdk`] knows what each library takes, [`placement`] where a message goes, [`contact`]
//! whether a client is there, and [`deliveries`] which of its messages are renewed.

mod address_list;
mod batch;
mod call;
mod cluster;
mod codec;
mod contact;
mod deliveries;
mod isolation;
mod lite;
mod operation;
mod other_sets;
mod placement;
mod presence;
mod produce;
mod questions;
mod receipts;
mod receive;
mod renewal;
mod route;
mod sdk;
mod session;
mod sessions;
mod settings;
mod status;
mod telemetry;
mod topic_type;

use crate::server::Server;
use axum::http::Uri;
use axum::http::uri::Scheme;
use bytes::Bytes;
use call::Arrival;
use cluster::Cluster;
use codec::{BytesCodec, EncodedResponse, Reply};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use isolation::Isolation;
use node::grpc::{Exempt, Peer};
use proto::grpc::v2::{Code, Status};
use proto::grpc::{LARGEST_REQUEST, SERVICE, decode, decode_send};
use proto::remoting::MAX_FRAME;
use sessions::Sessions;
use std::sync::Arc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

pub struct FrontEnd {
    sessions: Arc<Sessions>,
    isolation: Isolation,
}

impl FrontEnd {
    pub fn new(server: Arc<Server>) -> Arc<FrontEnd> {
        let sessions = Arc::new(Sessions::new(Arc::new(Cluster::new(server))));
        Arc::new(FrontEnd { sessions, isolation: Isolation::default() })
    }

    /// Turns clients away while this replica is cut off from its set, until stopped.
    pub async fn watch_isolation(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(self.isolation.watch(self.sessions.cluster.server())).await;
    }
}

impl node::grpc::Service for FrontEnd {
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn node::grpc::Channel>> {
        let admission = self.isolation.admit()?;
        Some(Arc::new(Channel { sessions: self.sessions.clone(), peer: Arc::new(peer), admission }))
    }
}

struct Channel {
    sessions: Arc<Sessions>,
    peer: Arc<Peer>,
    admission: isolation::Admission,
}

impl node::grpc::Channel for Channel {
    fn call(self: Arc<Self>, request: node::grpc::Request) -> BoxFuture<'static, node::grpc::Response> {
        Box::pin(async move {
            let uri = request.uri().clone();
            let name = uri.path().strip_prefix(SERVICE).unwrap_or(uri.path());
            let limit = if name == "SendMessage" { MAX_FRAME } else { LARGEST_REQUEST };
            let service = tower::service_fn(|request| answer(&self, &uri, name, request));
            tonic::server::Grpc::new(BytesCodec).max_decoding_message_size(limit).streaming(service, request).await
        })
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        self.admission.withdrawn().boxed()
    }
}

fn answer(
    channel: &Channel,
    uri: &Uri,
    name: &str,
    request: tonic::Request<Streaming<Bytes>>,
) -> BoxFuture<'static, Reply> {
    let (headers, extensions, body) = request.into_parts();
    let has_tls = uri.scheme() == Some(&Scheme::HTTPS);
    let arrival = Arrival::new(channel.sessions.clone(), channel.peer.clone(), has_tls, headers.into_headers());
    let it = Unary { arrival, body };
    match name {
        "Telemetry" => std::future::ready(telemetry::open(it.arrival, it.body, &extensions)).boxed(),
        "QueryRoute" => it.serve(Kind::Other("query_route"), decode, route::query),
        "QueryAssignment" => it.serve(Kind::Other("query_assignment"), decode, route::assign),
        "Heartbeat" => it.serve(Kind::Other("heart_beat"), decode, telemetry::heartbeat),
        "NotifyClientTermination" => it.serve(Kind::Other("other"), decode, telemetry::terminate),
        "SendMessage" => it.serve(Kind::Traffic("send_message"), decode_send, produce::send),
        "EndTransaction" => it.serve(Kind::Traffic("end_transaction"), decode, produce::end_transaction),
        "RecallMessage" => it.serve(Kind::Other("recall_message"), decode, produce::recall),
        "ReceiveMessage" => it.serve(Kind::Held, decode, receive::receive),
        "AckMessage" => it.serve(Kind::Traffic("ack_message"), decode, receipts::ack),
        "ChangeInvisibleDuration" => it.serve(Kind::Traffic("change_invisible_duration"), decode, receipts::change),
        "ForwardMessageToDeadLetterQueue" => it.serve(Kind::Traffic("dead_letter"), decode, receipts::dead_letter),
        "SyncLiteSubscription" => it.serve(Kind::Other("sync_lite_subscription"), decode, lite::subscribe),
        _ => {
            let why = format!("this broker does not serve `{}`", proto::printable(name));
            std::future::ready(Err(tonic::Status::unimplemented(why))).boxed()
        }
    }
}

/// How a call counts. The text is the label of its latency.
#[derive(Clone, Copy)]
enum Kind {
    /// Moves messages, so its peer's quota does not count it if it succeeds.
    Traffic(&'static str),
    /// The same, and may wait for them, so its latency says nothing.
    Held,
    Other(&'static str),
}

/// A call with one request.
struct Unary {
    arrival: Arrival,
    body: Streaming<Bytes>,
}

impl Unary {
    /// Answers before the call's deadline. A refusal is an answer, too: for gRPC the call has succeeded.
    fn serve<R: Send + 'static, A: Into<EncodedResponse>, F: Future<Output = Result<A, Status>> + Send>(
        self,
        kind: Kind,
        decode: fn(Bytes) -> Result<R, Status>,
        handle: impl FnOnce(Arrival, R) -> F + Send + 'static,
    ) -> BoxFuture<'static, Reply> {
        let Unary { arrival, body } = self;
        let (server, deadline, began) = (arrival.cluster().server().clone(), arrival.deadline, Instant::now());
        Box::pin(async move {
            let handled = async { handle(arrival, decode(codec::only_message(body).await?)?).await.map(Into::into) };
            let handled = tokio::time::timeout_at(deadline, handled).await.unwrap_or_else(|_| Err(status::late()));
            let EncodedResponse { code, messages } = handled.unwrap_or_else(EncodedResponse::from);
            if let Kind::Traffic(name) | Kind::Other(name) = kind {
                server.metrics.call_answered(name, code, began.elapsed());
            }
            let mut response = tonic::Response::new(messages);
            if code == Code::Ok && !matches!(kind, Kind::Other(_)) {
                response.extensions_mut().insert(Exempt);
            }
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests;
