//! `mqbench end-to-end`: sends and consumes at once, and measures the time from a send to its receipt.
//!
//! Producers and consumers share one clock, because they are in one process. They use the brokers that the topic has at
//! the start, and follow no failover.

mod consumers;
mod outstanding;
mod producers;
mod stamp;

use super::access::Access;
use super::args::{Consumer, EndToEndArgs};
use super::meter::Meter;
use super::report::Summary;
use super::topic;
use anyhow::{Context, ensure};
use client::Admin;
use outstanding::Outstanding;
use proto::MASTER_ID;
use proto::body::TopicRouteData;
use serde::Serialize;
use stamp::Stamps;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const PRODUCERS: u32 = 4;
const DURATION: Duration = Duration::from_secs(10);

/// What the producers and consumers of a run share.
struct Run {
    args: EndToEndArgs,
    access: Access,
    sets: Vec<BrokerSet>,
    stamps: Stamps,
    sent: Meter,
    received: Meter,
    outstanding: Outstanding,
}

struct BrokerSet {
    name: String,
    master: String,
    /// The replica that consumers ask.
    source: String,
    queues: i32,
}

#[derive(Serialize)]
struct Report {
    /// The latencies last until the producer has its answer.
    sent: Summary,
    /// They last until a consumer has the message. Each group counts.
    received: Summary,
}

pub async fn run(args: EndToEndArgs) -> anyhow::Result<ExitCode> {
    ensure!(!args.from_slave || args.consumer == Consumer::Pull, "--from-slave needs --consumer pull");
    let common = &args.common;
    let access = Access::read(&common.access)?;
    let admin = Admin::new(access.admin(common.nameservers()?));
    let route = topic::ensure(&admin, &common.topic, common.producers.unwrap_or(PRODUCERS)).await?;
    let sets = broker_sets(&route, args.from_slave)?;
    let stamps = Stamps::new(common.size.unwrap_or(1024));
    let outstanding = Outstanding::default();
    let run = Arc::new(Run { args, access, sets, stamps, sent: Meter::start(), received: Meter::start(), outstanding });

    let mut tasks = JoinSet::new();
    let report = async {
        consumers::start(&run, &admin, &mut tasks).await?;
        producers::start(&run, &mut tasks).await?;
        anyhow::Ok(run.measure().await)
    };
    let report = report.await;
    tasks.shutdown().await;
    if let Err(error) = consumers::delete_groups(&run, &admin).await {
        eprintln!("{error:#}");
    }
    let report = report?;
    let Report { sent, received } = &report;
    let mut text = sent.text("acknowledged");
    if run.args.groups > 0 {
        text += &received.text("received");
    }
    let has_worked = sent.acked > 0 && (received.acked > 0 || run.args.groups == 0);
    run.args.common.format.print(&report, &text)?;
    Ok(if has_worked { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn broker_sets(route: &TopicRouteData, from_slave: bool) -> anyhow::Result<Vec<BrokerSet>> {
    let mut sets = Vec::new();
    for data in &route.queue_datas {
        let name = data.broker_name.clone();
        let master = topic::master_of(route, &name).with_context(|| format!("broker set {name} has no master now"))?;
        let replicas =
            route.broker_datas.iter().filter(|set| set.broker_name == name).flat_map(|set| &set.broker_addrs);
        let mut sources = replicas.filter(|(id, _)| (**id != MASTER_ID) == from_slave).map(|(_, address)| address);
        let source = sources.next().with_context(|| format!("broker set {name} has no slave now"))?.clone();
        sets.push(BrokerSet { name, master, source, queues: data.write_queue_nums.min(data.read_queue_nums) });
    }
    ensure!(sets.iter().any(|set| set.queues > 0), "the topic has no queue that can be written and read");
    Ok(sets)
}

impl Run {
    /// Prints two lines each second.
    async fn measure(&self) -> Report {
        let interrupt = node::shutdown::on_signals();
        interrupt.run_until_cancelled(tokio::time::sleep(self.args.warm_up)).await;
        self.sent.reset();
        self.received.reset();
        let began = Instant::now();
        let lines = async {
            for second in (1..).map(Duration::from_secs) {
                tokio::time::sleep_until((began + second).into()).await;
                eprintln!("{}", self.sent.second().line("acked   ", second));
                if self.args.groups > 0 {
                    eprintln!("{}", self.received.second().line("received", second));
                }
            }
        };
        let duration = self.args.common.duration.unwrap_or(DURATION);
        interrupt.run_until_cancelled(tokio::time::timeout(duration, lines)).await;
        let took = began.elapsed();
        // Without a rate the figure is what consumers get in the run's time, however far they are behind.
        if self.args.sending.rate.is_some() {
            self.await_stragglers().await;
        }
        Report { sent: self.sent.summary(took), received: self.received.summary(took) }
    }

    /// Waits for the messages that were sent in the run. Otherwise a stall that lasts to its end would not show.
    async fn await_stragglers(&self) {
        let timeout = self.args.sending.send_timeout;
        let missing = self.outstanding.end(timeout).await;
        for _ in 0..missing.answers {
            self.sent.failed(format!("no answer {timeout:?} after the run"));
        }
        for _ in 0..missing.receipts {
            self.received.failed(format!("not received {timeout:?} after the run"));
        }
    }

    /// Brokers have quotas for each address, so clients beside them need addresses of their own to be like real ones.
    fn source(&self, chosen: Option<IpAddr>, on_loopback: Ipv4Addr) -> Option<IpAddr> {
        let is_local = |set: &BrokerSet| {
            set.master.parse().is_ok_and(|master: SocketAddr| master.is_ipv4() && master.ip().is_loopback())
        };
        let has_loopback_range = cfg!(target_os = "linux") && self.sets.iter().all(is_local);
        chosen.or(has_loopback_range.then_some(on_loopback.into()))
    }

    /// Counts a message that a consumer has got, unless it is of another run.
    fn count_receipt(&self, body: &[u8]) {
        if let Some(due) = self.stamps.read(body) {
            self.received.acknowledged(due.elapsed(), body.len(), "");
            self.outstanding.received();
        }
    }
}
