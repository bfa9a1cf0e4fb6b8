//! `baton health`, for hooks and checks in a container. The image has no curl, and the servers refuse BusyBox's TLS.

use super::one_line;
use crate::mqadmin::print;
use crate::mqbench::http;
use anyhow::{Context, bail};
use node::tls::ClientTls;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
const LONGEST_ANSWER: u64 = 4096;

#[derive(Debug, clap::Args)]
pub struct HealthArgs {
    /// Such as http://127.0.0.1:10911/health/in-sync. With https the profile's authority is trusted, or the system's
    #[allow(rustdoc::bare_urls)]
    url: String,
    /// Accept any certificate, as Kubernetes' probes do
    #[arg(long)]
    insecure: bool,
}

pub async fn health(HealthArgs { url, insecure }: HealthArgs) -> anyhow::Result<()> {
    let parts = url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.split_at(rest.find('/')?))));
    let (tls, (address, path)) = match parts.filter(|_| url.bytes().all(|it| it.is_ascii_graphic())) {
        Some(("http", rest)) => (None, rest),
        Some(("https", rest)) if insecure => (ClientTls::insecure()?, rest),
        Some(("https", rest)) => (super::profile()?.trust()?.or(ClientTls::from_file(None)?), rest),
        _ => bail!("`{url}`: want a URL such as http://127.0.0.1:10911/health/ready"),
    };
    let answer = tokio::time::timeout(TIMEOUT, http::fetch(address, path, tls.as_ref(), LONGEST_ANSWER)).await;
    let answer = answer.ok().with_context(|| format!("{url}: no answer within {TIMEOUT:?}"))?;
    let body = answer.with_context(|| url.clone())?;
    let body = body.with_context(|| format!("{url}: the check fails, or this port does not serve it"))?;
    let text = String::from_utf8_lossy(body.trim_ascii());
    print(&format!("{}\n", one_line(&text)))
}
