//! What all benchmarks do with a cluster: change its files, ask it, wait for it, and read its memory.

use admin::mqbench::quick_start::{Node, QuickStart, REPLICAS};
use anyhow::{Context, bail};
use client::{Admin, AdminOptions};
use std::time::{Duration, Instant};

/// Waiting longer than this for anything is an error.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(2);

/// Appends these lines to the file of each broker.
pub fn add_broker_keys(cluster: &QuickStart, lines: &[String]) -> std::io::Result<()> {
    let mut files = (0..REPLICAS).map(|it| cluster.conf_file(Node::Broker(it)));
    files.try_for_each(|file| std::fs::write(&file, std::fs::read_to_string(&file)? + &lines.join("\n") + "\n"))
}

pub fn admin(cluster: &QuickStart) -> Admin {
    let namesrv = vec![cluster.ports.namesrv_address()];
    Admin::new(AdminOptions { namesrv, timeout: Duration::from_millis(300), ..AdminOptions::default() })
}

pub fn resident_mib(pid: u32) -> anyhow::Result<f64> {
    status_mib(pid, "VmRSS:")
}

/// Reads the line of a process's status that begins with `label`.
pub fn status_mib(pid: u32, label: &str) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|it| it.strip_prefix(label)).with_context(|| format!("/proc has no {label}"))?;
    let kib: f64 =
        line.trim().trim_end_matches("kB").trim().parse().with_context(|| format!("{label} is no number"))?;
    Ok(kib / 1024.0)
}

pub async fn until(what: &str, condition: impl AsyncFn() -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        if Instant::now() > deadline {
            bail!("not within {} s: {what}", TIMEOUT.as_secs());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
