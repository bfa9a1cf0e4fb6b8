//! Decides who is a *stranger*: a peer on another host, outside `trustedNetworks`, that has not proved the secret.
//!
//! A stranger gets nothing without credentials. This file refuses its HTTP and gRPC. Each server's handler refuses its
//! remoting requests, because only that knows their signatures.

use crate::log_limiter::LogLimiter;
use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use proto::code::response;
use proto::network::Network;
use proto::remoting::Frame;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Istio's sidecar passes the clients of other hosts on from this address. Its `::6` is no loopback address anyway.
const SIDECAR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);

/// Whether a name and a password are a user's.
pub type Login = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

/// Who gets in at the ports of one server. By default only its own host does.
#[derive(Clone, Default)]
pub struct Gate {
    pub networks: Arc<[Network]>,
    /// For HTTP's Basic authentication. `None`: strangers get no page.
    pub login: Option<Login>,
    /// Whether the users of gRPC calls are checked behind the gate.
    pub checks_calls: bool,
    /// Requests below this path have their own check.
    pub checked_path: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Trusted,
    Stranger,
}

impl Gate {
    /// For a connection from `peer` that has arrived at `local`.
    pub(super) fn standing(&self, peer: IpAddr, local: IpAddr) -> Standing {
        let is_everybody = |network: &Network| network.contains(Ipv4Addr::UNSPECIFIED.into()) && network.is_whole();
        let is_trusted = self.networks.iter().any(|network| network.contains(peer) || is_everybody(network));
        let is_own_host = peer == local || (peer.is_loopback() && peer != SIDECAR);
        if is_trusted || is_own_host { Standing::Trusted } else { Standing::Stranger }
    }

    /// The pages as strangers get them.
    pub(super) fn guarding(&self, pages: Router) -> Router {
        let gate = self.clone();
        pages.layer(from_fn(move |request, next| gate.clone().answer(request, next)))
    }

    async fn answer(self, request: Request, next: Next) -> Response {
        let path = request.uri().path();
        let is_user = self.login.as_ref().zip(basic(request.headers())).is_some_and(|(is, it)| is(&it.0, &it.1));
        if is_user || self.checked_path.is_some_and(|checked| path.starts_with(checked)) {
            return next.run(request).await;
        }
        // Load balancers and probes need only the status. The text may name brokers.
        if path.starts_with("/health/") || path.starts_with("/role/") {
            let status = next.run(request).await.status();
            return (status, format!("{status}\n")).into_response();
        }
        let cure = cure("this host") + "\n";
        match self.login {
            Some(_) => (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Basic realm=\"Baton\"")], cure),
            None => (StatusCode::FORBIDDEN, [(header::CACHE_CONTROL, "no-store")], cure),
        }
        .into_response()
    }
}

impl std::fmt::Debug for Gate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gate").field("networks", &self.networks).finish_non_exhaustive()
    }
}

/// The name and the password of a request (RFC 7617).
fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let encoded = headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
    let text = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
    text.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()))
}

pub(super) fn cure(who: impl std::fmt::Display) -> String {
    format!(
        "{who} is not let in without credentials: add its network to `trustedNetworks` in the server's file, or turn \
         users on and log in (docs/SECURITY.md)"
    )
}

/// The answer to a stranger's remoting request. The log has it, too, because many clients show no remark.
pub fn refuse_stranger(peer: IpAddr) -> Frame {
    Frame::error(response::NO_PERMISSION, logged_cure(peer))
}

pub(super) fn logged_cure(peer: IpAddr) -> String {
    static REFUSED: LogLimiter = LogLimiter::new();
    let why = cure(peer);
    REFUSED.log(|suppressed| tracing::warn!(why, suppressed, "refused a stranger"));
    why
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, to_bytes};
    use axum::routing::get;
    use tower::ServiceExt;

    fn standing(networks: &str, peer: &str) -> Standing {
        let gate = Gate { networks: crate::listener::networks("", networks).unwrap().into(), ..Gate::default() };
        gate.standing(peer.parse().unwrap(), "10.0.0.1".parse().unwrap())
    }

    #[test]
    fn only_the_own_host_and_the_named_networks_are_trusted() {
        for (networks, peer) in [("", "127.0.0.2"), ("", "::1"), ("", "10.0.0.1"), ("10.0.0.0/24", "10.0.0.2")] {
            assert_eq!(standing(networks, peer), Standing::Trusted, "{peer} with `{networks}`");
        }
        for (networks, peer) in [("", "10.0.0.2"), ("10.0.0.0/24", "10.0.1.2"), ("::/0", "10.0.0.2")] {
            assert_eq!(standing(networks, peer), Standing::Stranger, "{peer} with `{networks}`");
        }
        assert_eq!(standing("10.0.0.0/24", "127.0.0.6"), Standing::Stranger, "whoever a mesh passes on");
        assert_eq!(standing("127.0.0.6", "127.0.0.6"), Standing::Trusted);
        assert_eq!(standing("0.0.0.0/0", "2001:db8::1"), Standing::Trusted, "everybody, as in RocketMQ");
    }

    #[tokio::test]
    async fn a_stranger_gets_the_status_of_a_health_check_and_pages_only_as_a_user() {
        let pages = Router::new().fallback(get(|| async { "broker-a" }));
        let gate = Gate { login: Some(Arc::new(|name, password| (name, password) == ("u", "p:w"))), ..Gate::default() };
        let ask = async |path: &str, login: &str| {
            let login = format!("Basic {}", BASE64_STANDARD.encode(login));
            let request = Request::get(path).header(header::AUTHORIZATION, login).body(Body::empty()).unwrap();
            let answer = gate.guarding(pages.clone()).oneshot(request).await.unwrap();
            (answer.status().as_u16(), to_bytes(answer.into_body(), 1024).await.unwrap() == "broker-a")
        };
        assert_eq!(ask("/health/ready", "").await, (200, false));
        assert_eq!(ask("/metrics", "u:p").await, (401, false));
        assert_eq!(ask("/metrics", "u:p:w").await, (200, true));
    }
}
