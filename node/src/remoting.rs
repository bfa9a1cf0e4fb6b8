//! RocketMQ's remoting protocol over TCP. [`client`] sends requests and [`server`] answers them. Both read and write
//! many frames per system call.

pub mod client;
mod frame_timeout;
mod frames;
mod graceful_close;
mod idle;
mod limits;
mod output;
mod output_budget;
mod pending;
pub mod server;

pub use client::{CallError, Client, ClientConnection, ClientOptions, Connect, Connector, DetachedEnd, Signing};
pub use limits::Limits;
pub use output_budget::{ConnectionBudget, OutputBudget, SMALL};
pub use server::{Connection, Handler, PipelineReply, Reply};

use std::net::SocketAddr;

/// `address:port` with an IPv4 address in its own form, also if it comes from an IPv6 socket. Client and server both
/// sign this text.
pub fn canonical(addr: SocketAddr) -> String {
    crate::socket::unmapped(addr).to_string()
}
