//! What all benchmarks do with a cluster: change its files, ask it, wait for it, and read what it uses.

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

/// Returns how long a process has computed, in steps of 10 ms.
pub fn processor_time(pid: u32) -> anyhow::Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name in parentheses may contain spaces.
    let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    Ok(Duration::from_millis(10 * times.map(str::parse::<u64>).sum::<Result<u64, _>>()?))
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
