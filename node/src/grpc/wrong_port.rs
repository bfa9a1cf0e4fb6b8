//! The service of a port that serves no SDK. A reset connection would not tell the client's user what is wrong.

use super::{Channel, Peer, Request, Response, Service};
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// Refuses every call with these words.
pub struct WrongPort(pub &'static str);

impl Service for WrongPort {
    fn accept(self: Arc<Self>, _: Peer) -> Option<Arc<dyn Channel>> {
        Some(self)
    }
}

impl Channel for WrongPort {
    fn call(self: Arc<Self>, _: Request) -> BoxFuture<'static, Response> {
        Box::pin(std::future::ready(tonic::Status::unimplemented(self.0).into_http()))
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}
