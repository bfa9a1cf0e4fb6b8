//! `scrub`: has brokers verify their logs and queues now, and waits for the result.

use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Outcome, Server, Servers};
use crate::mqadmin::table::{Layout, cells};
use crate::mqadmin::{Context, note};
use anyhow::ensure;
use futures_util::future::join_all;
use proto::body::ScrubStatus;
use proto::code::request;
use proto::header::ScrubRequest;
use proto::remoting::Frame;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(200);
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
/// How long to wait for the repair of what a pass has found.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) const SCRUB: Command = Command {
    name: "scrub",
    about: "Baton: verify the log, the queues and the packs of brokers now, and repair them.",
    options: &[
        Opt::value("b", "brokerAddr", "the broker"),
        Opt::value("c", "clusterName", "all replicas of this cluster"),
        Opt::flag("s", "status", "only show how far the last pass is"),
        super::JSON,
    ],
    action: Action::of(&[request::BATON_SCRUB], &scrub),
};

const PASSES: Layout = Layout::new(
    &["#Broker Addr", "#Verified", "#Of Bytes", "#Without Checksums", "#Repaired", "#Corrected", "#Open", "#Lost"],
    "%-22s  %-14s  %-14s  %-18s  %-9s  %-10s  %-5s  %s",
);

async fn scrub(context: &Context, given: &Given) -> anyhow::Result<()> {
    let found = Servers::Replicas.find(context, given).await?;
    let pass = async |server: &Server| match given.has("s") {
        true => ask(context, &server.address, false).await,
        false => make_pass(context, &server.address).await,
    };
    let statuses = join_all(found.servers.iter().map(pass)).await;
    let mut outcome = Outcome { done: Vec::new(), failed: found.missing.clone() };
    let mut damaged = Vec::new();
    context.show(PASSES.header())?;
    for (Server { address, .. }, status) in found.servers.iter().zip(statuses) {
        let Some(status) = outcome.add(address, status) else { continue };
        context.show(PASSES.row(cells![
            address,
            status.verified_bytes,
            status.total_bytes,
            status.bytes_without_checksums,
            status.repaired,
            status.corrected_entries,
            status.open,
            status.lost
        ]))?;
        damaged.extend((status.open + status.lost > 0).then_some(address.as_str()));
    }
    ensure!(damaged.is_empty(), "no replica has repaired the damage of {}: see their logs", damaged.join(", "));
    outcome.result()
}

async fn ask(context: &Context, broker: &str, begin: bool) -> anyhow::Result<ScrubStatus> {
    let request = Frame::request(request::BATON_SCRUB).with_header(&ScrubRequest { begin });
    Ok(context.admin.body(broker, request).await?)
}

async fn make_pass(context: &Context, broker: &str) -> anyhow::Result<ScrubStatus> {
    let pass = ask(context, broker, true).await?.begun;
    let mut noted_at = Instant::now();
    let mut completed_at = None;
    loop {
        let status = ask(context, broker, false).await?;
        ensure!(status.begun >= pass, "{broker} has restarted during the pass");
        if status.completed >= pass {
            if status.open == 0 || completed_at.get_or_insert_with(Instant::now).elapsed() > REPAIR_TIMEOUT {
                return Ok(status);
            }
        } else if noted_at.elapsed() >= PROGRESS_PERIOD {
            note(&format!("{broker} has verified {} of {} bytes", status.verified_bytes, status.total_bytes));
            noted_at = Instant::now();
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}
