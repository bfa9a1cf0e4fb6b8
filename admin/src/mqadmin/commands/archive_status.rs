//! `archiveStatus`: asks masters what their archives can restore, and has them read every object. Only the brokers have
//! the keys of the bucket.

use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Outcome, Server, Servers};
use crate::mqadmin::table::Page;
use crate::mqadmin::{Context, note};
use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use jiff::Timestamp;
use proto::body::ArchiveStatus;
use proto::code::request;
use proto::remoting::Frame;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(200);
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);

pub(super) const STATUS: Command = Command {
    name: "archiveStatus",
    about: "Baton: show what the archive of a broker set can restore, and verify it.",
    options: &[
        Opt::value("b", "brokerAddr", "the master of the set"),
        Opt::value("c", "clusterName", "all sets of this cluster"),
        Opt::flag("v", "verify", "have the master read and verify every object"),
        super::JSON,
    ],
    action: Action::of(&[request::BATON_ARCHIVE_STATUS, request::BATON_VERIFY_ARCHIVE], &archive_status),
};

#[derive(serde::Serialize)]
struct OfMaster<'a> {
    master: &'a str,
    #[serde(flatten)]
    status: &'a ArchiveStatus,
}

async fn archive_status(context: &Context, given: &Given) -> anyhow::Result<()> {
    let found = Servers::Masters.find(context, given).await?;
    let examine = async |server: &Server| match given.has("v") {
        true => verify(context, &server.address).await,
        false => ask(context, &server.address, request::BATON_ARCHIVE_STATUS).await,
    };
    let statuses = join_all(found.servers.iter().map(examine)).await;
    let mut outcome = Outcome { done: Vec::new(), failed: found.missing.clone() };
    let mut troubled = Vec::new();
    for (server, status) in found.servers.iter().zip(statuses) {
        let Some(status) = outcome.add(&server.address, status) else { continue };
        context.show(Page::of(text(server, &status), &OfMaster { master: &server.address, status: &status }))?;
        let is_damaged = status.verification.is_some_and(|verification| !verification.problems.is_empty());
        troubled.extend((is_damaged || status.error.is_some()).then_some(server.address.as_str()));
    }
    ensure!(troubled.is_empty(), "the archive of {} has a problem: see docs/BACKUP.md", troubled.join(", "));
    outcome.result()
}

async fn ask(context: &Context, master: &str, code: i32) -> anyhow::Result<ArchiveStatus> {
    let status: ArchiveStatus = context.admin.body(master, Frame::request(code)).await?;
    ensure!(!status.location.is_empty(), "{master} has no archive: docs/BACKUP.md says how to set one up");
    Ok(status)
}

async fn verify(context: &Context, master: &str) -> anyhow::Result<ArchiveStatus> {
    let mut status = ask(context, master, request::BATON_VERIFY_ARCHIVE).await?;
    let mut noted_at = Instant::now();
    loop {
        let verification =
            status.verification.as_ref().with_context(|| format!("{master} was elected anew meanwhile"))?;
        if verification.is_complete {
            return Ok(status);
        }
        if noted_at.elapsed() >= PROGRESS_PERIOD {
            note(&format!("{master} has read {} of {} objects", verification.read_objects, verification.total_objects));
            noted_at = Instant::now();
        }
        tokio::time::sleep(LOOK_AGAIN).await;
        status = ask(context, master, request::BATON_ARCHIVE_STATUS).await?;
    }
}

fn text(server: &Server, status: &ArchiveStatus) -> String {
    let time =
        |millis| Timestamp::from_millisecond(millis).map_or_else(|_| millis.to_string(), |time| format!("{time:.3}"));
    let span = match status.newest_ms {
        Some(newest) => format!("from {} to {}", time(status.oldest_ms.unwrap_or(newest)), time(newest)),
        None => "nothing that this master knows of".to_owned(),
    };
    let mut lines = vec![
        ("archive", status.location.clone()),
        ("history", status.history.clone()),
        ("encrypted", if status.is_encrypted { "yes" } else { "no" }.to_owned()),
        ("restores", span),
        ("behind", format!("{:.1} s, {} bytes", status.behind_ms as f64 / 1000.0, status.behind_bytes)),
    ];
    lines.extend(status.error.iter().map(|error| ("error", error.clone())));
    if let Some(verification) = &status.verification {
        lines.push(("verified", format!("{} of {} objects", verification.read_objects, verification.total_objects)));
        lines.extend(verification.problems.iter().map(|problem| ("problem", problem.clone())));
    }
    let lines: String =
        lines.iter().map(|(name, value)| format!("  {name:<9} {}\n", crate::brief::one_line(value))).collect();
    format!("{}\n{lines}", format!("{} {}", server.broker_set, server.address).trim_start())
}
