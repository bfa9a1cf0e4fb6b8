//! `mqbench send`: sends messages and measures throughput and latency.

use super::access::Access;
use super::args::SendArgs;
use super::load::{self, Load};
use super::meter::Meter;
use super::{grpc, topic};
use client::Admin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

pub async fn run(args: SendArgs) -> anyhow::Result<ExitCode> {
    let common = &args.common;
    let namesrv = client::nameservers(&common.namesrv);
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
    let meter = Arc::new(Meter::start());
    let stop = node::shutdown::on_signals();
    let sending = if args.grpc {
        let endpoints = grpc::connect(&route, &load.topic, producers as usize, load.send_timeout, &access).await?;
        tokio::spawn(load::run_with(endpoints, load, args.batch, meter.clone(), stop.clone()))
    } else {
        tokio::spawn(load::run_with(load::producers(&load, &access), load, args.batch, meter.clone(), stop.clone()))
    };
    live(&meter, "acked", common.duration.unwrap_or(Duration::from_secs(10)), &stop).await;
    let took = meter.elapsed();
    stop.cancel();
    sending.await??;
    let summary = meter.summary(took);
    common.format.print(&summary, &summary.text("acknowledged"))?;
    Ok(if summary.acked > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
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
