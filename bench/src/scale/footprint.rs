//! Measures what `baton dev` and a single broker take with one message.

use super::Scenario;
use crate::features::broker::Broker;
use crate::figures::resident_mib;
use crate::rounds::Place;
use crate::table::Figures;
use admin::mqbench::report::millis;
use anyhow::Context;
use client::{Message, Producer, ProducerOptions};
use node::remoting::ClientOptions;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;
use tokio::io::{AsyncBufReadExt, BufReader};

/// The first line of `baton dev --port 0`.
#[derive(serde::Deserialize)]
struct Addresses {
    namesrv: String,
}

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut add = |name, unit, value| figures.add(Scenario::Footprint.label(), name, unit, value);
    let (program, folder) = (place.programs.join("baton"), place.folder.join("dev"));
    let mut command = tokio::process::Command::new(&program);
    command.args(["dev", "--port", "0", "--dir"]).arg(&folder).stdout(Stdio::piped()).kill_on_drop(true);
    let began = Instant::now();
    let mut dev = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
    let mut lines = BufReader::new(dev.stdout.take().context("`baton dev` has no output")?).lines();
    let line = lines.next_line().await?.context("`baton dev` has ended")?;
    add("`baton dev` prints its ports", "ms", millis(began.elapsed()));
    let Addresses { namesrv } = serde_json::from_str(&line).with_context(|| format!("`baton dev` printed {line:?}"))?;
    let producer = Producer::start(ProducerOptions { namesrv: vec![namesrv], ..ProducerOptions::default() });
    producer.send(&Message::new("scale", "x")).await?;

    let broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    let idle_broker = broker.idle_mib().await?;
    add("idle RSS of `baton dev`", "MiB", resident_mib(dev.id().context("`baton dev` has ended")?)?);
    add("disk of `baton dev`", "MB", disk_bytes(&folder)? as f64 / 1e6);
    add("idle RSS of a single broker", "MiB", idle_broker);
    Ok(dev.kill().await?)
}

/// Counts blocks as `du` does, because the files are sparse.
fn disk_bytes(path: &Path) -> std::io::Result<u64> {
    let metadata = path.symlink_metadata()?;
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in path.read_dir()? {
            bytes += disk_bytes(&entry?.path())?;
        }
    }
    Ok(bytes)
}
