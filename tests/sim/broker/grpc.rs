//! Gives the calls of simulated SDKs to the broker's real gRPC front end. This file only carries bytes.

use crate::sdk::Call;
use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt, stream};
use node::grpc::{Channel, Peer};
use proto::grpc::{CLIENT_ID, CLIENT_VERSION, LANGUAGE, SERVICE, TIMEOUT};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A proxy's connection to this broker. Dropping it ends its calls.
pub(super) struct Connection {
    channel: Arc<dyn Channel>,
    /// Dropping a guard cancels its call.
    calls: BTreeMap<u64, DropGuard>,
    _closes: DropGuard,
}

impl Connection {
    pub(super) fn accept(broker: &broker::Embedded) -> Connection {
        let peer = Peer::detached(([10, 0, 2, 1], 4000).into());
        let closes = peer.closed.clone().drop_guard();
        Connection { channel: broker.accept(peer).expect("it is not cut off"), calls: BTreeMap::new(), _closes: closes }
    }

    /// Returns the messages of the answer, or `None` if the call is ended first.
    pub(super) fn call(&mut self, number: u64, call: Call) -> impl Future<Output = Option<Vec<Bytes>>> + use<> {
        let cancelled = CancellationToken::new();
        self.calls.insert(number, cancelled.clone().drop_guard());
        let answer = answer(self.channel.clone(), call);
        async move {
            tokio::select! {
                biased;
                () = cancelled.cancelled() => None,
                messages = answer => Some(messages),
            }
        }
    }

    pub(super) fn end(&mut self, number: u64) {
        self.calls.remove(&number);
    }
}

async fn answer(channel: Arc<dyn Channel>, call: Call) -> Vec<Bytes> {
    let mut request = axum::http::Request::post(format!("{SERVICE}{}", call.method));
    let (language, version) = call.sdk.language_and_version();
    request = request.header(CLIENT_ID, call.client_id).header(LANGUAGE, language).header(CLIENT_VERSION, version);
    if let Some(timeout_ms) = call.timeout_ms {
        request = request.header(TIMEOUT, format!("{timeout_ms}m"));
    }
    let mut frame = vec![0];
    frame.put_u32(call.request.len() as u32);
    frame.extend(call.request);
    let stays_open = stream::pending().take(usize::from(call.timeout_ms.is_none()));
    let body = axum::body::Body::from_stream(stream::iter([Ok::<_, Infallible>(frame)]).chain(stays_open));
    let response = channel.call(request.body(tonic::body::Body::new(body)).expect("a request")).await;
    let mut frames =
        axum::body::to_bytes(axum::body::Body::new(response.into_body()), usize::MAX).await.expect("a body");
    let mut messages = Vec::new();
    while frames.has_remaining() {
        frames.advance(1);
        let length = frames.get_u32() as usize;
        messages.push(frames.split_to(length));
    }
    messages
}
