//! Services that refuse every call. A reset connection would not tell the client's user what is wrong.

use super::{Channel, Peer, Request, Response, Service};
use futures_util::future::BoxFuture;
use std::net::IpAddr;
use std::sync::Arc;
use tonic::Status;

/// The service of a port that serves no SDK, with the words of its refusal.
pub struct WrongPort(pub &'static str);

/// Denies each peer its permission, with the words that this makes of its address.
pub(crate) struct Closed(pub fn(IpAddr) -> String);

struct Refusal(Status);

impl Service for WrongPort {
    fn accept(self: Arc<Self>, _: Peer) -> Option<Arc<dyn Channel>> {
        Some(Arc::new(Refusal(Status::unimplemented(self.0))))
    }
}

impl Service for Closed {
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn Channel>> {
        Some(Arc::new(Refusal(Status::permission_denied((self.0)(peer.source.ip())))))
    }
}

impl Channel for Refusal {
    fn call(self: Arc<Self>, _: Request) -> BoxFuture<'static, Response> {
        Box::pin(std::future::ready(self.0.clone().into_http()))
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}
