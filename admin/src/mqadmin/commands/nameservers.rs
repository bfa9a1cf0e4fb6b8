//! `listNameservers`: where each nameserver has its routes from, and which of its peers answer.

use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::Given;
use crate::mqadmin::servers::Outcome;
use crate::mqadmin::table::{Layout, cells};
use crate::mqbench::http;
use anyhow::Context as _;
use client::{Admin, AdminError};
use futures_util::future::join_all;
use serde::Deserialize;
use std::time::Duration;

pub(super) const LIST: Command = Command {
    name: "listNameservers",
    about: "Baton: each nameserver's peers, and its registered, copied and preserved replicas. It asks by HTTP.",
    options: &[super::JSON],
    action: Action::of(&[], &list),
};

const TABLE: Layout = Layout::new(
    &["#Address", "#Registered", "#Copied", "#Preserved", "#Peers", "#Failing Peers"],
    "%-22s  %-11s  %-7s  %-10s  %-6s  %s",
);
const TIMEOUT: Duration = Duration::from_secs(5);
const LARGEST_STATUS: u64 = 16 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    live_replicas: usize,
    copied_replicas: usize,
    preserved_replicas: usize,
    namesrv_peers: Vec<Peer>,
}

#[derive(Deserialize)]
struct Peer {
    address: String,
    error: Option<String>,
}

async fn list(context: &Context, _: &Given) -> anyhow::Result<()> {
    let addresses = context.admin.namesrv();
    addresses.first().ok_or(AdminError::NoNameserver)?;
    addresses.iter().try_for_each(|it| Admin::check_address(it))?;
    let answers = join_all(addresses.iter().map(|it| status(context, it))).await;
    let (mut outcome, mut rows) = (Outcome::default(), Vec::new());
    for (address, answer) in addresses.iter().zip(answers) {
        let Some(it) = outcome.add(address, answer.with_context(|| address.clone())) else { continue };
        let failing = it.namesrv_peers.iter().filter_map(|it| Some(format!("{} ({})", it.address, it.error.as_ref()?)));
        let (peers, failing) = (it.namesrv_peers.len(), failing.collect::<Vec<_>>().join("; "));
        rows.push(cells![
            address.as_str(),
            it.live_replicas,
            it.copied_replicas,
            it.preserved_replicas,
            peers,
            failing
        ]);
    }
    context.show(TABLE.page(rows))?;
    outcome.result()
}

async fn status(context: &Context, address: &str) -> anyhow::Result<Status> {
    let body = http::fetch(address, "/status.json", context.as_peer.as_ref().or(context.tls.as_ref()), LARGEST_STATUS);
    let body = tokio::time::timeout(TIMEOUT, body).await.context("no answer in time")??;
    let status = body.and_then(|it| serde_json::from_slice(&it).ok());
    status.context("it tells no peers: it is no nameserver, is RocketMQ's or an older release, or wants --tls")
}
