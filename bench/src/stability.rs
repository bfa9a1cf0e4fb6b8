//! `baton-bench stability`: counts how often a master is replaced, or a slave removed, although nothing fails.

use crate::args::StabilityArgs;
use crate::figures::LOST;
use crate::hosts::Hosts;
use crate::table::Figures;
use admin::mqbench::demo;
use admin::mqbench::failover::{Setup, Trial};
use baton_tests::http;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LABEL: &str = "nothing fails";

pub async fn run(args: StabilityArgs) -> anyhow::Result<ExitCode> {
    let interrupt = node::shutdown::on_signals();
    let hosts = Hosts::start(&demo::programs(&args.programs)?, &[])?;
    let before = hosts.cluster.wait_replicas();
    // Half an hour of this fits on a small disk.
    let trial = Trial::start(Setup { size: 128, rate: Some(500.0), inflight: 32, ..hosts.setup() }).await?;
    if let Some(mean) = args.delay {
        hosts.network.delay(mean).map_err(anyhow::Error::msg)?;
    }
    let spinning = spin(args.spin);
    trial.live_until(Instant::now() + Duration::from_secs(60 * args.minutes), &interrupt).await?;
    drop(spinning);
    hosts.network.heal();
    let after = hosts.cluster.wait_replicas();
    let changes = after.master_epoch - before.master_epoch;
    let set_changes = after.sync_state_set_epoch - before.sync_state_set_epoch;
    let suspicions = hosts.cluster.controllers.iter().map(|it| suspicions(&it.address)).fold(0.0, |sum, it| sum + it);
    let report = trial.finish(None, &[]).await?;
    let mut figures = Figures::default();
    figures.add(LABEL, "needless changes of master", "changes", f64::from(changes));
    figures.add(LABEL, "needless changes of the SyncStateSet", "changes", f64::from(set_changes));
    figures.add(LABEL, "witnesses were asked", "times", suspicions);
    figures.add(LABEL, "longest time without an acknowledgement", "ms", report.summary.longest_ack_gap_ms);
    figures.add(LABEL, "acknowledged", "messages", report.totals.acknowledged as f64);
    figures.add(LABEL, "failed sends", "messages", report.summary.errors as f64);
    figures.add(LABEL, LOST, "messages", report.totals.lost as f64);
    args.format.print(&figures, &figures.text())?;
    Ok(if report.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Keeps so many threads busy until the result is dropped.
fn spin(threads: u8) -> Arc<()> {
    let wanted = Arc::new(());
    for _ in 0..threads {
        let wanted = Arc::downgrade(&wanted);
        std::thread::spawn(move || while wanted.strong_count() > 0 {});
    }
    wanted
}

fn suspicions(controller: &str) -> f64 {
    let (_, page) = http::get(controller, "/metrics").unwrap_or_default();
    let samples = page.lines().filter(|it| it.starts_with("baton_suspicions_total"));
    samples.filter_map(|it| it.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}
