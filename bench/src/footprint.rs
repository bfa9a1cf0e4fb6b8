//! `baton-bench footprint`: measures what `baton dev` takes with one message.

use crate::measuring::resident_mib;
use crate::table::Figures;
use admin::mqbench::args::{Programs, ResultFormat};
use admin::mqbench::demo;
use admin::mqbench::report::millis;
use anyhow::Context;
use client::{Message, Producer, ProducerOptions};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};

/// After this time the memory of a process without load does not change any more.
const IDLE: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, clap::Args)]
pub struct FootprintArgs {
    #[command(flatten)]
    pub programs: Programs,
    #[command(flatten)]
    pub format: ResultFormat,
}

/// The first line of `baton dev --port 0`.
#[derive(serde::Deserialize)]
struct Addresses {
    namesrv: String,
}

pub async fn run(args: FootprintArgs) -> anyhow::Result<ExitCode> {
    let (program, interrupt) = (demo::programs(&args.programs)?.join("baton"), node::shutdown::on_signals());
    let folder = tempfile::Builder::new().prefix("baton-bench-").tempdir().context("cannot make a folder")?;
    let mut figures = Figures::default();
    let measured = interrupt.run_until_cancelled(measure(&program, &folder.path().join("dev"), &mut figures)).await;
    measured.context("interrupted")??;
    args.format.print(&figures, &figures.text())?;
    Ok(ExitCode::SUCCESS)
}

async fn measure(program: &Path, folder: &Path, figures: &mut Figures) -> anyhow::Result<()> {
    let mut add = |name, unit, value| figures.add("footprint", name, unit, value);
    let mut command = tokio::process::Command::new(program);
    command.args(["dev", "--port", "0", "--dir"]).arg(folder).stdout(Stdio::piped()).kill_on_drop(true);
    let began = Instant::now();
    let mut dev = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
    let mut lines = BufReader::new(dev.stdout.take().context("`baton dev` has no output")?).lines();
    let line = lines.next_line().await?.context("`baton dev` has ended")?;
    add("`baton dev` prints its ports", "ms", millis(began.elapsed()));
    let Addresses { namesrv } = serde_json::from_str(&line).with_context(|| format!("`baton dev` printed {line:?}"))?;
    let producer = Producer::start(ProducerOptions { namesrv: vec![namesrv], ..ProducerOptions::default() });
    producer.send(&Message::new("footprint", "x")).await?;

    tokio::time::sleep(IDLE).await;
    add("idle RSS of `baton dev`", "MiB", resident_mib(dev.id().context("`baton dev` has ended")?)?);
    add("disk of `baton dev`", "MB", disk_bytes(folder)? as f64 / 1e6);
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
