//! Who calls an operation, and what comes of it.

use crate::clients::ConnectionId;
use crate::error::OperationError;
use catalog::Leadership;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use std::net::{IpAddr, SocketAddr};
use tokio::sync::Notify;

/// The connection of a consumer.
pub trait Caller: Send + Sync {
    fn id(&self) -> ConnectionId;
    fn address(&self) -> IpAddr;
    /// The client as traces name it. Unlike `address`, a relay or the client itself may have chosen it.
    fn client(&self) -> SocketAddr;
    /// Notified after each heartbeat of the client.
    fn heartbeat_received(&self) -> &Notify;
    /// Whether peers leave so much unread that only small answers are sent.
    fn lacks_memory(&self) -> bool;
    /// Whether an answer of this size can be sent.
    fn admits(&self, bytes: usize) -> bool;
    /// Counts bytes of an answer that is not complete yet, until the result is dropped.
    fn reserve(&self, bytes: usize) -> Box<dyn Send>;
}

/// An operation does at once what has to keep the order of its connection. Only what waits is pending.
pub type Outcome<T> = Result<Eventual<T>, OperationError>;

pub enum Eventual<T> {
    Ready(T),
    Pending(BoxFuture<'static, Result<T, OperationError>>),
}

impl<T> Eventual<T> {
    pub fn later(answer: impl Future<Output = Result<T, OperationError>> + Send + 'static) -> Outcome<T> {
        Ok(Eventual::Pending(Box::pin(answer)))
    }

    /// Answers once no successor can forget what the operation has changed or seen in the tables (S13).
    pub(crate) fn confirmed(tables: &Leadership, value: T) -> Eventual<T>
    where
        T: Send + 'static,
    {
        match tables.confirmation() {
            None => Eventual::Ready(value),
            Some(confirmation) => Eventual::Pending(Box::pin(confirmation.map_ok(|()| value).err_into())),
        }
    }

    pub async fn wait(self) -> Result<T, OperationError> {
        match self {
            Eventual::Ready(value) => Ok(value),
            Eventual::Pending(answer) => answer.await,
        }
    }
}
