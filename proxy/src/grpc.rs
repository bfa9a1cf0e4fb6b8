//! Serves gRPC clients. Each connection gets a link to one broker set's master, which reaches the other sets itself.
//! Begin with [`Client`].

mod body;
mod link;
mod set_choice;
mod telemetry;

use crate::Proxy;
use crate::stop::unless_stopped;
use forwarding::ForwardRefusal;
use forwarding::driver::Driver;
use forwarding::remoting::new_pop_id;
use forwarding::treatment::Treatment;
use futures_util::future::BoxFuture;
use link::{Grpc, UnaryCall};
use node::grpc::{Channel, Peer, Request, Response, Service};
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{Code, ReceiveMessageResponse};
use proto::grpc::{MASTER_EPOCH, POP_ID, REPEAT_AGE, SERVICE, TIMEOUT, parse_timeout};
use proto::remoting::MAX_FRAME;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// No call waits longer for messages.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

impl Service for Proxy {
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn Channel>> {
        let environment = self.environment.clone();
        Some(Arc::new(Client { driver: Driver::start(Grpc::new(self, peer), environment) }))
    }
}

/// A client's connection.
struct Client {
    driver: Arc<Driver<Grpc>>,
}

impl Channel for Client {
    fn call(self: Arc<Self>, mut request: Request) -> BoxFuture<'static, Response> {
        for own_header in [MASTER_EPOCH, REPEAT_AGE] {
            request.headers_mut().remove(own_header);
        }
        Box::pin(async move {
            match request.uri().path().strip_prefix(SERVICE) {
                Some("Telemetry") => telemetry::open(self.driver.transport(), request),
                Some("ReceiveMessage") => {
                    request.headers_mut().insert(POP_ID, new_pop_id().get().into());
                    let stop = &self.driver.transport().peer.graceful_stop;
                    let answer = unless_stopped(stop, self.unary(request)).await;
                    answer.unwrap_or_else(|| Ok(no_message())).unwrap_or_else(tonic::Status::into_http)
                }
                _ => self.unary(request).await.unwrap_or_else(tonic::Status::into_http),
            }
        })
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// What a broker answers to a receive that has found nothing.
fn no_message() -> Response {
    let status = Content::Status(Code::MessageNotFound.because("no message: mqproxy is stopping"));
    body::response(body::of_message(&ReceiveMessageResponse { content: Some(status) }))
}

impl Client {
    /// Keeps the request until it has its answer, so that the next master can get it.
    async fn unary(&self, request: Request) -> Result<Response, tonic::Status> {
        let (head, body) = request.into_parts();
        let timeout = head.headers.get(TIMEOUT).and_then(|text| parse_timeout(text.to_str().ok()?));
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        let treatment = match head.uri.path().strip_prefix(SERVICE) {
            Some("SendMessage") => Treatment::SEND,
            Some("ReceiveMessage") => {
                let poll_ms = timeout.unwrap_or(LONGEST_WAIT).min(LONGEST_WAIT).as_millis() as u64;
                Treatment { poll_ms, ..Treatment::REPEATABLE }
            }
            Some("AckMessage" | "ChangeInvisibleDuration" | "EndTransaction") => Treatment::SETTLEMENT,
            _ => Treatment::REPEATABLE,
        };
        let body = body::read_request(body, MAX_FRAME).await?;
        let proxy = &self.driver.transport().proxy;
        proxy.metrics.requests.inc();
        let call = UnaryCall { uri: head.uri, headers: head.headers, body, deadline };
        self.driver.call(call, treatment).await.map_err(|why| {
            proxy.metrics.refused(why);
            let cause = self.driver.transport().last_failure().filter(|_| why != ForwardRefusal::Unknown);
            // SDKs repeat a call with this status.
            tonic::Status::unavailable(format!("mqproxy reaches no broker: {}", cause.unwrap_or(why.to_string())))
        })
    }
}
