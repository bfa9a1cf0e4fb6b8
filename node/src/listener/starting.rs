//! What a port does while its server starts. A supervisor would restart a process whose health checks get no answer.

use super::Opened;
use super::preface::{Preface, Protocol};
use axum::http::{StatusCode, header};
use axum::response::Response;
use axum::{Router, middleware};
use std::net::SocketAddr;

/// A connection that waits for the server. Its task keeps its place among the open connections until it is taken.
pub(super) struct Waiting {
    pub opened: Opened,
    pub peer: SocketAddr,
}

/// Whether the first request asks for the health or the role.
pub(super) fn is_health_check(preface: &Preface) -> bool {
    let path = preface.input[..].split(|it| *it == b' ').nth(1).unwrap_or_default();
    matches!(preface.protocol, Protocol::Http) && (path.starts_with(b"/health/") || path.starts_with(b"/role/"))
}

/// Each answer closes its connection, because the next request may be for the started server.
pub(super) fn health_checks(reason: &'static str) -> Router {
    let why = move || format!("starting: {reason}");
    let close = async |mut answer: Response| {
        answer.headers_mut().insert(header::CONNECTION, header::HeaderValue::from_static("close"));
        answer
    };
    let no_role = async move || (StatusCode::SERVICE_UNAVAILABLE, why() + "\n");
    crate::health::router(move || Err(why())).fallback(no_role).layer(middleware::map_response(close))
}
