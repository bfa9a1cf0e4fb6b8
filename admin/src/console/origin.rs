//! Keeps the pages of other sites from using the console through their visitors' browsers.

use super::Failure;
use axum::http::HeaderMap;
use axum::http::uri::Authority;
use std::net::IpAddr;

/// Against cross-site request forgery. A browser sends JSON to another origin only with its permission (CORS), which
/// the console never gives. It also says where a request comes from. Other programs send neither of those headers.
pub(super) fn check_site(headers: &HeaderMap) -> Result<(), Failure> {
    let is_same_origin = match (text(headers, "sec-fetch-site"), text(headers, "origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => origin.split_once("://").is_some_and(|it| Some(it.1) == text(headers, "host")),
        (None, None) => true,
    };
    match is_same_origin && text(headers, "content-type") == Some("application/json") {
        true => Ok(()),
        false => {
            Err(Failure::forbidden("The console takes only JSON from its own page. A proxy has to pass `Host` on."))
        }
    }
}

/// Against DNS rebinding: a site can lead its own name to this server, and then has the same origin. It cannot do that
/// with an IP address, with `localhost`, or with the operator's `names`.
pub(super) fn check_host(headers: &HeaderMap, names: &[String]) -> Result<(), Failure> {
    let asked = text(headers, "host").and_then(|it| it.parse::<Authority>().ok());
    let asked = asked.ok_or_else(|| Failure::forbidden("The request has no valid `Host`."))?;
    let host = asked.host().to_ascii_lowercase();
    let is_named = |name: &String| name.split(':').next().is_some_and(|it| it.eq_ignore_ascii_case(&host));
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || host == "localhost" || names.iter().any(is_named) {
        return Ok(());
    }
    Err(Failure::forbidden(format!(
        "This server does not know that {host} is its name, so another site could be behind it. Open the console by \
         IP address or as localhost, or start the server with `publishedAddresses={host}:{}`.",
        asked.port_u16().unwrap_or(443)
    )))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|it| it.to_str().unwrap_or_default())
}
