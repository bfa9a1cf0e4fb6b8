//! The link of one gRPC client to a broker. It closes with the client's connection, so the broker notices when the
//! client leaves.

use super::body;
use super::set_choice::SetChoice;
use crate::Proxy;
use crate::observe::CountedClient;
use bytes::Bytes;
use forwarding::driver::{Attempt, Transport};
use forwarding::masters::{Availabilities, Target};
use forwarding::relay::Order;
use futures_util::future::BoxFuture;
use hyper::{HeaderMap, Method, Uri};
use node::grpc::{CallFailure, Peer, Request, Response, Upstream};
use parking_lot::Mutex;
use proto::grpc::{MASTER_EPOCH, REPEAT_AGE, TIMEOUT};
use proto::{Epoch, Millis};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::body::Body;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The header has room for eight digits.
const LONGEST_TIMEOUT_MS: u128 = 99_999_999;

pub struct Grpc {
    pub proxy: Arc<Proxy>,
    pub peer: Peer,
    /// The connection of the newest link, for streams.
    pub upstream: watch::Sender<Option<Upstream>>,
    choice: Mutex<SetChoice>,
    last_failure: Mutex<Option<String>>,
    _counted: CountedClient,
}

pub struct Link {
    upstream: Upstream,
    epoch: Option<Epoch>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.upstream.close();
    }
}

/// A call with one request.
pub struct UnaryCall {
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
    pub deadline: Option<Instant>,
}

pub fn request(uri: &Uri, headers: &HeaderMap, body: Body) -> Request {
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri.clone();
    *request.headers_mut() = headers.clone();
    request
}

impl Grpc {
    pub fn new(proxy: Arc<Proxy>, peer: Peer) -> Grpc {
        Grpc {
            _counted: proxy.metrics.count_client(),
            choice: Mutex::new(SetChoice::new(peer.number)),
            proxy,
            peer,
            upstream: watch::Sender::default(),
            last_failure: Mutex::default(),
        }
    }

    /// Why there is no link.
    pub fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().clone().or_else(|| self.proxy.metrics.discovery_problem.lock().clone())
    }

    async fn open(&self, target: &Target) -> Result<Upstream, String> {
        let address = &target.address;
        let connecting = Upstream::connect(address, &self.peer, self.proxy.tls.as_ref());
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let upstream = connected.map_err(|_| format!("{address} does not answer"))?;
        let upstream = upstream.map_err(|error| format!("{address}: {error}"))?;
        self.proxy.check_broker(address, upstream.checks_users, self.peer.standing)?;
        Ok(upstream)
    }
}

impl Transport for Grpc {
    type Request = UnaryCall;
    type Answer = Response;
    type Link = Link;

    fn set<'a>(&'a self, all: &'a Availabilities, _: Option<&'a str>) -> Option<&'a str> {
        self.choice.lock().among(all)
    }

    fn order(_: &UnaryCall) -> Order {
        Order::Any
    }

    async fn connect(&self, target: &Target) -> Result<Link, String> {
        let opened = self.open(target).await;
        *self.last_failure.lock() = opened.as_ref().err().cloned();
        self.choice.lock().note(&target.set, opened.is_ok());
        let upstream = opened?;
        let has_moved = self.upstream.send_replace(Some(upstream.clone())).is_some();
        self.proxy.metrics.moves.inc_by(u64::from(has_moved));
        Ok(Link { upstream, epoch: target.epoch() })
    }

    async fn closed(link: &Link) {
        link.upstream.closed().await;
    }

    fn send(&self, link: &Link, call: &UnaryCall, repeat_age: Option<Millis>) -> BoxFuture<'static, Attempt<Response>> {
        let mut request = request(&call.uri, &call.headers, body::whole(call.body.clone()));
        let headers = request.headers_mut();
        if let Some(epoch) = link.epoch {
            headers.insert(MASTER_EPOCH, epoch.get().into());
        }
        if let Some(age) = repeat_age {
            headers.insert(REPEAT_AGE, age.into());
            self.proxy.metrics.repeats.inc();
        }
        if let Some(deadline) = call.deadline {
            let left = deadline.saturating_duration_since(Instant::now()).as_millis().min(LONGEST_TIMEOUT_MS);
            headers.insert(TIMEOUT, format!("{left}m").parse().expect("digits and a letter"));
        }
        let (response, budget) = (link.upstream.call(request), self.peer.output.clone());
        Box::pin(async move {
            match response.await {
                Ok(response) => body::read_ahead(response, &budget).await.map_or(Attempt::Lost, Attempt::Answered),
                Err(CallFailure::NotBegun) => Attempt::SentAway,
                Err(CallFailure::Broken) => Attempt::Lost,
            }
        })
    }
}
