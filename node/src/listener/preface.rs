//! Reads the first bytes of a connection, until they show its protocol.

use super::sniff::{Sniffed, sniff};
use bytes::BytesMut;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncReadExt};

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadProxyHeader(String);

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Remoting,
    Http,
    Tls,
}

pub(super) struct Preface {
    pub protocol: Protocol,
    /// The client's address, if a PROXY header names it.
    pub peer: Option<SocketAddr>,
    /// Bytes that were already read and belong to the protocol.
    pub input: BytesMut,
}

impl Preface {
    pub fn is_http2(&self) -> bool {
        self.input.starts_with(super::sniff::HTTP2)
    }
}

/// Reads until the protocol is known. One read is usually enough.
pub(super) async fn read_preface(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Preface> {
    let mut opening = Preface { protocol: Protocol::Remoting, peer: None, input: BytesMut::new() };
    let mut proxied = false;
    loop {
        opening.protocol = match sniff(&opening.input) {
            Sniffed::NeedMore => {
                if stream.read_buf(&mut opening.input).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                // Inside TLS each byte may be costly, and the quota applies between two steps.
                if matches!(sniff(&opening.input), Sniffed::NeedMore) {
                    tokio::task::yield_now().await;
                }
                continue;
            }
            // Only the first header counts. The client itself may have sent a second one, with any address.
            Sniffed::Proxy { used, peer } if !proxied => {
                proxied = true;
                opening.peer = peer;
                let _ = opening.input.split_to(used);
                continue;
            }
            Sniffed::Proxy { .. } => return Err(io::Error::other("a second PROXY header")),
            Sniffed::BadProxy(why) => return Err(io::Error::other(BadProxyHeader(why))),
            Sniffed::Http => Protocol::Http,
            Sniffed::Remoting => Protocol::Remoting,
            Sniffed::Tls => Protocol::Tls,
        };
        return Ok(opening);
    }
}
