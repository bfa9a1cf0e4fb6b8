//! Connections without a socket, for simulations.

use super::connection::{ClientConnection, Shared};
use super::signer::Signer;
use super::task::Outgoing;
use super::{CallError, Pending};
use bytes::BytesMut;
use futures_util::future::BoxFuture;
use proto::remoting::Frame;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Opens connections in place of TCP.
pub trait Connect: Send + Sync {
    fn connect(&self, address: &str) -> BoxFuture<'static, Result<ClientConnection, CallError>>;
}

/// See [`Connect`].
#[derive(Clone)]
pub struct Connector(pub Arc<dyn Connect>);

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Connector")
    }
}

/// The network's end of a connection without a socket.
pub struct DetachedEnd {
    shared: Arc<Shared>,
}

impl ClientConnection {
    /// Returns an open connection, and the end that takes its requests.
    pub fn detached(address: &str) -> (ClientConnection, DetachedEnd) {
        let shared = Arc::new(Shared {
            address: address.to_owned(),
            pending: Pending::new(address.to_owned()),
            outgoing: Outgoing::default(),
            stop: CancellationToken::new(),
            ended: CancellationToken::new(),
        });
        let connection =
            ClientConnection { address: address.to_owned(), shared: shared.clone(), signer: Signer::Nobody };
        (connection, DetachedEnd { shared })
    }
}

impl DetachedEnd {
    /// Returns the requests that were sent since the last call, in order.
    pub fn take_requests(&self) -> Vec<Frame> {
        let (mut bytes, mut requests) = (BytesMut::new(), Vec::new());
        self.shared.outgoing.take(&mut bytes);
        while !bytes.is_empty() {
            let request = Frame::decode(&mut bytes).ok().flatten();
            requests.push(request.expect("a client sends whole frames"));
        }
        requests
    }

    pub fn answer(&self, answer: Frame) {
        self.shared.pending.answer(answer);
    }

    /// Whether the client has closed the connection.
    pub fn is_closed(&self) -> bool {
        self.shared.stop.is_cancelled()
    }

    /// Closes the connection. Requests that wait for an answer end with [`CallError::Closed`].
    pub fn close(&self) {
        self.shared.stop.cancel();
        self.shared.pending.close();
        self.shared.ended.cancel();
    }
}
