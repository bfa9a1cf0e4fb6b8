//! `mqbench send`: sends messages and measures throughput and latency.

use super::access::Access;
use super::args::SendArgs;
use super::load::{self, Load, Sender};
use super::meter::Meter;
use super::report::Summary;
use super::transactions::Transactions;
use super::{grpc, topic};
use client::Admin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

pub async fn run(args: SendArgs) -> anyhow::Result<ExitCode> {
    let common = &args.common;
    let namesrv = common.nameservers()?;
    let access = Access::read(&common.access)?;
    let admin = Admin::new(access.admin(namesrv.clone()));
    let producers = common.producers.unwrap_or(4);
    let route = topic::ensure(&admin, &common.topic, producers).await?;
    let load = Load {
        namesrv,
        topic: common.topic.clone(),
        run: rand::random(),
        size: common.size.unwrap_or(1024),
        producers,
        inflight: common.inflight.unwrap_or(64) as usize,
        rate: args.sending.rate,
        send_timeout: args.sending.send_timeout,
        queues: Vec::new(),
    };
    let duration = common.duration.unwrap_or(Duration::from_secs(10));
    let (summary, verb) = if args.transaction {
        let transactions = Transactions::start(admin, &route, &load, &access).await?;
        (commit(Arc::new(transactions), load, duration).await?, "committed")
    } else if args.grpc {
        let endpoints = grpc::connect(&route, &load.topic, producers as usize, load.send_timeout, &access).await?;
        (send(endpoints, load, args.batch, duration).await?, "acknowledged")
    } else {
        (send(load::producers(&load, &access), load, args.batch, duration).await?, "acknowledged")
    };
    common.format.print(&summary, &summary.text(verb))?;
    Ok(if summary.acked > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn send(senders: Vec<impl Sender>, load: Load, batch: u32, duration: Duration) -> anyhow::Result<Summary> {
    let (meter, stop) = (Arc::new(Meter::start()), node::shutdown::on_signals());
    let sending = tokio::spawn(load::run_with(senders, load, batch, meter.clone(), stop.clone()));
    live(&meter, "acked", duration, &stop).await;
    let took = meter.elapsed();
    stop.cancel();
    sending.await??;
    Ok(meter.summary(took))
}

/// The latencies are those of the half messages.
async fn commit(transactions: Arc<Transactions>, load: Load, duration: Duration) -> anyhow::Result<Summary> {
    let (meter, stop) = (Arc::new(Meter::start()), node::shutdown::on_signals());
    let sending = tokio::spawn(load::run_with(transactions.producers(), load, 1, meter.clone(), stop.clone()));
    live(&meter, "prepared", duration, &stop).await;
    stop.cancel();
    // A busy broker may answer late, and counts what it has committed meanwhile. So that time counts too.
    let committed = transactions.committed().await;
    let took = meter.elapsed();
    sending.await??;
    transactions.await_commits(meter.summary(took).acked, &meter).await?;
    Ok(meter.summary(took).at_most(committed?))
}

/// Prints a line each second, until the time is over or `stop` comes.
pub async fn live(meter: &Meter, verb: &str, duration: Duration, stop: &CancellationToken) {
    let end = tokio::time::Instant::now() + duration;
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    ticks.tick().await; // the first is immediate
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep_until(end) => return,
            _ = ticks.tick() => eprintln!("{}", meter.second().line(verb, meter.elapsed())),
        }
    }
}
