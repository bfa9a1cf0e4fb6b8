//! Serves the files of the page, which are part of the program.

use axum::Router;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::get;

/// Only these files run, no text becomes markup, and no other site can frame the page.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

macro_rules! asset {
    ($name:literal, $kind:literal) => {
        (concat!("/console/", $name), concat!($kind, "; charset=utf-8"), include_str!(concat!("page/", $name)))
    };
}

/// Path, content type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("page/index.html")),
    asset!("icon.svg", "image/svg+xml"),
    asset!("style.css", "text/css"),
    asset!("api.js", "text/javascript"),
    asset!("chart.js", "text/javascript"),
    asset!("cluster.js", "text/javascript"),
    asset!("dialogs.js", "text/javascript"),
    asset!("dom.js", "text/javascript"),
    asset!("format.js", "text/javascript"),
    asset!("groups.js", "text/javascript"),
    asset!("listing.js", "text/javascript"),
    asset!("main.js", "text/javascript"),
    asset!("messages.js", "text/javascript"),
    asset!("overview.js", "text/javascript"),
    asset!("timeline.js", "text/javascript"),
    asset!("topics.js", "text/javascript"),
    asset!("trace.js", "text/javascript"),
];

pub(super) fn added_to(router: Router) -> Router {
    FILES.iter().fold(router, |router, &(path, kind, text)| {
        router.route(path, get(move || async move { response(kind, text) }))
    })
}

pub(super) fn response(content_type: &'static str, body: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, body.into()).into_response()
}
