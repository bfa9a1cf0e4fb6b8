//! `baton-bench traces`: times `baton trace` as a whole process, among many messages on three strict replicas.

use crate::clients::Clients;
use crate::pair::{Cluster, Variant};
use crate::rate;
use crate::requests::{create_groups, create_topics};
use crate::sends::{PRODUCERS_AT_WORK, QUEUES, Sends};
use crate::table::Figures;
use admin::mqbench::args::Programs;
use admin::mqbench::demo;
use admin::mqbench::report::millis;
use anyhow::{Context, bail, ensure};
use baton_tests::queries::offset_request;
use proto::body::MessageTrace;
use proto::code::request::UPDATE_CONSUMER_OFFSET;
use proto::topic::retry_topic;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const TRACED_TOPIC: &str = "orders";
const BUSY_TOPIC: &str = "clicks";
const GROUPS: usize = 10;
/// The bodies are small, so that three logs fit on a small disk. A trace reads no body but its own.
const BODY_BYTES: usize = 100;
const TRACES: u32 = 20;
/// Each trace finds messages that the index has yet to take.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, clap::Args)]
pub struct TracesArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How many messages are sent first; a million take 1 GB of disk
    #[arg(long, default_value_t = 10_000_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub messages: u64,
}

pub async fn run(args: TracesArgs) -> anyhow::Result<ExitCode> {
    let variant = Variant { label: "traces", programs: demo::programs(&args.programs)?, broker_keys: Vec::new() };
    let interrupt = node::shutdown::on_signals();
    let figures = interrupt.run_until_cancelled(measure(&variant, args.messages)).await.context("interrupted")??;
    print!("{}", figures.text());
    Ok(ExitCode::SUCCESS)
}

async fn measure(variant: &Variant, messages: u64) -> anyhow::Result<Figures> {
    let cluster = Cluster::start(variant).await?;
    let clients = cluster.master_with_topics(&[TRACED_TOPIC, BUSY_TOPIC]).await?;
    begin_groups(&clients).await?;
    eprintln!("sending {messages} messages");
    rate::repeat(Sends::of_size(&clients, TRACED_TOPIC, BODY_BYTES), PRODUCERS_AT_WORK, messages).await?;

    let mut figures = Figures::default();
    let mut time_traces = async |scenario: &'static str, count: u32, pause: Duration| {
        for _ in 0..count {
            tokio::time::sleep(pause).await;
            let took = trace(&cluster, rand::random_range(0..messages)).await?;
            figures.add(scenario, "`baton trace`", "ms", millis(took));
        }
        anyhow::Ok(())
    };
    time_traces("right after the last send", 1, Duration::ZERO).await?;
    time_traces("without sends", TRACES, Duration::ZERO).await?;
    for (scenario, in_flight) in [("beside 8 sends in flight", 8), ("beside 256 sends in flight", PRODUCERS_AT_WORK)] {
        tokio::select! {
            timed = time_traces(scenario, TRACES, PAUSE) => timed?,
            sent = rate::repeat(Sends::plain(&clients, BUSY_TOPIC), in_flight, u64::MAX) => {
                bail!("the sends have ended: {sent:?}")
            }
        }
    }
    Ok(figures)
}

/// Each has a retry topic, in which a trace has to look, too.
async fn begin_groups(clients: &Clients) -> anyhow::Result<()> {
    let groups = (0..GROUPS).map(|number| format!("group-{number}"));
    clients.succeed(0, create_groups(groups.clone())).await?;
    clients.succeed(0, create_topics(groups.clone().map(|group| retry_topic(&group)), 1)).await?;
    for group in groups {
        for queue_id in 0..QUEUES {
            let commit = offset_request(UPDATE_CONSUMER_OFFSET, &group, TRACED_TOPIC, queue_id);
            clients.succeed(0, commit.with_ext("commitOffset", 0)).await?;
        }
    }
    Ok(())
}

/// Fails unless the command tells of this message and of all groups.
async fn trace(cluster: &Cluster, number: u64) -> anyhow::Result<Duration> {
    let (key, nameserver) = (format!("order-{number}"), cluster.files.ports.namesrv_address());
    let mut command = tokio::process::Command::new(cluster.files.programs.join("baton"));
    command.args(["trace", "--json", "-n", &nameserver, "-t", TRACED_TOPIC, &key]).kill_on_drop(true);
    let began = Instant::now();
    let ended = command.output().await.context("cannot start `baton trace`")?;
    let took = began.elapsed();
    ensure!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    let trace: MessageTrace = serde_json::from_slice(&ended.stdout).context("want the trace of one message")?;
    ensure!(trace.keys.as_ref() == Some(&key) && trace.groups.len() == GROUPS, "the trace of {key} is {trace:?}");
    Ok(took)
}
