//! `baton-bench packs`: measures what packs and limits cost. Two clusters get the same messages in 64 topics, of which
//! some have a long `reserve.time`. One cluster moves these into packs at once, and the other keeps its log.

use crate::clients::Clients;
use crate::measuring::until;
use crate::pair::{Cluster, Variant, start_both};
use crate::rate::{self, Work};
use crate::requests::{send, set_attributes};
use crate::sends::{PRODUCERS_AT_WORK, QUEUES, Sends};
use crate::table::Figures;
use admin::mqbench::args::Programs;
use admin::mqbench::{demo, report};
use anyhow::{Context, ensure};
use baton_tests::{http, queries};
use futures_util::future::try_join_all;
use proto::code::response;
use proto::header::PullMessageResponse;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LOG: &str = "log";
const PACKS: &str = "packs";
const TOPICS: usize = 64;
/// The clusters take turns, each of which fills several files.
const TURNS: u64 = 3;
const MESSAGES_IN_TURN: u64 = 150_000;
const SENDS: &str = "sends, while one topic is kept";
const READS: &str = "pulls of that topic";
const KEYS: &str = "mappedFileSizeCommitLog=67108864\nfileReservedTime=0\ncleanResourceInterval=200";

const LIMIT: u32 = 500;
const FLOOD: Duration = Duration::from_secs(20);
/// Each sends 100 messages a second.
const FLOODERS: usize = 50;

#[derive(Debug, Clone, clap::Args)]
pub struct PacksArgs {
    #[command(flatten)]
    pub programs: Programs,
}

pub async fn run(args: PacksArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let hours = (0..24).map(|hour| format!("{hour:02}")).collect::<Vec<_>>().join(";");
    let variants = [LOG, PACKS].map(|label| {
        let broker_keys = vec![format!("{KEYS}\ndeleteWhen={hours}\npackEnable={}", label == PACKS)];
        Variant { label, programs: programs.clone(), broker_keys }
    });
    let mut figures = Figures::default();
    let measuring = async {
        let clusters = start_both(&variants).await?;
        flood(&clusters[0], &mut figures).await?;
        keep(&clusters, &mut figures).await
    };
    let interrupt = node::shutdown::on_signals();
    let measured = interrupt.run_until_cancelled(measuring).await;
    print!("{}\n{}", figures.text(), figures.ratios(LOG, PACKS, &[SENDS, READS]));
    measured.context("interrupted")?.map(|()| ExitCode::SUCCESS)
}

/// Sends to all topics in turn.
struct Spread(Vec<Arc<Sends>>);

impl Work for Spread {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        self.0[number as usize % TOPICS].once(worker, number / TOPICS as u64).await
    }
}

/// First one topic is kept, and then nine, so that there are ten times as many packs in the end.
async fn keep(clusters: &[Cluster; 2], figures: &mut Figures) -> anyhow::Result<()> {
    let names: Vec<String> = (0..TOPICS).map(|number| format!("topic-{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut sides = Vec::new();
    for cluster in clusters {
        let clients = cluster.master_with_topics(&names).await?;
        let sends = Sends::varied(&clients, names[0]);
        sides.push((cluster, clients, Arc::new(Spread(names.iter().map(|name| sends.to(name)).collect()))));
    }
    for (kept, sends, reads) in [(1, SENDS, READS), (9, "sends, while nine topics are kept", "pulls of these")] {
        eprintln!("{sends}");
        for (_, clients, _) in &sides {
            let reserve = |name| clients.succeed(0, set_attributes(name, QUEUES, "+reserve.time=8760"));
            try_join_all(names[..kept].iter().copied().map(reserve)).await?;
        }
        for (cluster, _, spread) in (0..TURNS).flat_map(|_| &sides) {
            let began = Instant::now();
            rate::repeat(spread.clone(), PRODUCERS_AT_WORK, MESSAGES_IN_TURN).await?;
            figures.add(cluster.label, sends, "messages/s", per_second(MESSAGES_IN_TURN, began));
        }
        let log = clusters[1].files.folder.join("data/broker-n0/commitlog");
        let files = || std::fs::read_dir(&log).map_or(0, Iterator::count);
        until("packs have replaced the log", async || (1..=3).contains(&files())).await?;
        for (cluster, clients, _) in &sides {
            let (began, fetched_before) = (Instant::now(), fetched(clients)?);
            let mut delivered = Delivered::default();
            for name in &names[..kept] {
                for queue in try_join_all((0..QUEUES).map(|queue_id| read(clients, name, queue_id))).await? {
                    (delivered.messages, delivered.bytes) =
                        (delivered.messages + queue.messages, delivered.bytes + queue.bytes);
                }
            }
            figures.add(cluster.label, reads, "messages/s", per_second(delivered.messages, began));
            let share = 100.0 * (fetched(clients)? - fetched_before) / delivered.bytes as f64;
            figures.add(cluster.label, &format!("{reads}: bytes fetched, of those delivered"), "%", share);
            let memory = format!("{reads}: most memory of a server, without mapped files");
            figures.add(cluster.label, &memory, "MiB", cluster.most_anonymous_mib()?);
        }
    }
    Ok(())
}

fn per_second(messages: u64, began: Instant) -> f64 {
    (messages as f64 / began.elapsed().as_secs_f64()).round()
}

fn fetched(clients: &Clients) -> anyhow::Result<f64> {
    http::metric(&clients.address, "baton_pack_read_bytes_total").context("the master shows no metrics")
}

#[derive(Default)]
struct Delivered {
    messages: u64,
    bytes: usize,
}

/// Pulls a queue from its oldest message to its end.
async fn read(clients: &Clients, topic: &str, queue_id: i32) -> anyhow::Result<Delivered> {
    let (mut offset, mut delivered) = (0, Delivered::default());
    loop {
        let pull = queries::pull_request("bench", topic, queue_id, offset, Duration::from_secs(5));
        let answer = clients.call(queue_id as usize, pull).await?;
        let PullMessageResponse { next_begin_offset, max_offset, .. } = answer.header()?;
        delivered.messages += proto::message::records(&answer.body).count() as u64;
        delivered.bytes += answer.body.len();
        offset = next_begin_offset;
        if offset >= max_offset {
            return Ok(delivered);
        }
    }
}

/// One tenant sends ten times its limit, while another one goes on.
async fn flood(cluster: &Cluster, figures: &mut Figures) -> anyhow::Result<()> {
    eprintln!("a flood");
    let clients = cluster.master_with_topics(&["flooded", "quiet"]).await?;
    clients.succeed(0, set_attributes("flooded", QUEUES, &format!("+limit.messages={LIMIT}"))).await?;
    let (flooding, quiet) = (Clients::new(&clients.address, &Default::default()), Sends::plain(&clients, "quiet"));
    // The other tenant is compared with a neighbour that sends just what it may.
    for (scenario, pause_ms) in [("at the limit", 100), ("ten times the limit", 10)] {
        let floods = try_join_all((0..FLOODERS).map(|worker| flood_with(&flooding, worker, pause_ms)));
        let (stored, p99_ms) = tokio::try_join!(floods, p99_ms(&quiet))?;
        let rate = stored.iter().sum::<u32>() / FLOOD.as_secs() as u32;
        figures.add(scenario, &format!("stored with limit.messages={LIMIT}"), "messages/s", rate.into());
        figures.add(scenario, "p99 of another topic's sends", "ms", p99_ms);
    }
    Ok(())
}

/// Returns how many messages were stored.
async fn flood_with(clients: &Clients, worker: usize, pause_ms: u64) -> anyhow::Result<u32> {
    let pause = Duration::from_millis(pause_ms);
    tokio::time::sleep(pause * worker as u32 / FLOODERS as u32).await;
    let (mut ticks, mut stored, began) = (tokio::time::interval(pause), 0, Instant::now());
    while began.elapsed() < FLOOD {
        ticks.tick().await;
        let answer = clients.call(worker, send("flooded", 0, "", vec![b'x'; 1024])).await?;
        ensure!([response::SUCCESS, response::FLOW_CONTROL].contains(&answer.code), "{:?}", answer.remark);
        stored += u32::from(answer.code == response::SUCCESS);
    }
    Ok(stored)
}

async fn p99_ms(sends: &Sends) -> anyhow::Result<f64> {
    let (mut latencies, began) = (report::latencies(), Instant::now());
    while began.elapsed() < FLOOD {
        let sent = Instant::now();
        sends.once(0, latencies.len()).await?;
        report::record(&mut latencies, sent.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(latencies.value_at_quantile(0.99) as f64 / 1_000.0)
}
