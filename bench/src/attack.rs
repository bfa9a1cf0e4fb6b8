//! `baton-bench attack`: measures how a normal producer is served while another client attacks a quick-start cluster.
//!
//! The attacker runs on a thread with the lowest priority. It shares the machine with the servers, and its own work
//! should not affect the result.

mod kinds;
mod silence;

use crate::measuring::resident_mib;
use admin::mqbench::args::{Programs, ResultFormat, duration};
use admin::mqbench::demo;
use admin::mqbench::load::{self, Load};
use admin::mqbench::meter::Meter;
use admin::mqbench::quick_start::{BROKER_SET, Form, Lifetime, Node, Ports, Process, QuickStart};
use admin::mqbench::report::{latencies, millis, record};
use admin::mqbench::topic;
use anyhow::{Context, bail};
use client::{Admin, AdminOptions};
use kinds::{Kind, Target};
use serde::Serialize;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const TOPIC: &str = "attack-load";
/// Messages per second. This is far below what the cluster can do, as in most clusters.
const RATE: f64 = 500.0;
const PRODUCERS: u32 = 4;
/// The target: no attack lets the p99 of sends grow by more than this factor. Otherwise the exit status is 1.
const MOST_GROWTH: f64 = 2.0;
/// The pause between two route look-ups. Each stands for a client that has just started.
const LOOKUP_EVERY: Duration = Duration::from_millis(20);

/// The time for caches, files and connections before anything is measured.
const WARM_UP: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, clap::Args)]
pub struct AttackArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Only these; may be repeated
    #[arg(long, value_name = "ATTACK")]
    pub only: Vec<Kind>,
    /// Length of each attack, such as 10s
    #[arg(long, value_parser = duration, default_value = "10s")]
    pub duration: Duration,
    #[command(flatten)]
    pub format: ResultFormat,
}

/// The measurements of one phase.
#[derive(Clone, Debug, Serialize)]
struct Row {
    attack: &'static str,
    /// The p99 of sends to the same cluster, just before the attack.
    quiet_p99_ms: f64,
    send_p50_ms: f64,
    send_p99_ms: f64,
    errors: u64,
    lookup_p99_ms: f64,
    /// The most memory that the master and the nameserver used, in MiB.
    broker_mib: f64,
    nameserver_mib: f64,
    /// For how long the leading controller has not heard the master, at most. Above 2 s it elects another one.
    master_silent_ms: u64,
}

pub async fn run(args: AttackArgs) -> anyhow::Result<ExitCode> {
    let interrupt = node::shutdown::on_signals();
    let kinds = if args.only.is_empty() { Kind::ALL.to_vec() } else { args.only.clone() };
    let mut rows = Vec::new();
    for kind in kinds {
        eprintln!("{}", kind.label());
        rows.push(on_new_cluster(&args, kind, &interrupt).await?);
    }
    args.format.print(&rows, &table(&rows))?;
    let missed: Vec<_> = rows.iter().filter(|it| it.send_p99_ms > MOST_GROWTH * it.quiet_p99_ms).collect();
    for it in &missed {
        eprintln!("p99 grows {:.1} times while {}", it.send_p99_ms / it.quiet_p99_ms, it.attack);
    }
    Ok(if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Measures one attack on a cluster of its own. What a server has received it handles also after the attacker has gone,
/// so the next attack would seem worse than it is.
async fn on_new_cluster(args: &AttackArgs, kind: Kind, interrupt: &CancellationToken) -> anyhow::Result<Row> {
    let folder = tempfile::Builder::new().prefix("baton-attack-").tempdir().context("cannot make a folder")?;
    let cluster =
        QuickStart::lay_out(folder.path(), &demo::programs(&args.programs)?, Ports::free()?, Form::Controllers)?;
    let mut processes = demo::start(&cluster, Lifetime::WithUs).await?;
    let row = tokio::select! {
        row = measure(args.duration, kind, &cluster, &processes) => row,
        () = interrupt.cancelled() => Err(anyhow::anyhow!("interrupted")),
    };
    for process in processes.iter_mut().rev() {
        process.check_running()?;
        process.stop()?;
    }
    row
}

async fn measure(length: Duration, kind: Kind, cluster: &QuickStart, processes: &[Process]) -> anyhow::Result<Row> {
    let namesrv = vec![cluster.ports.namesrv_address()];
    let admin = Admin::new(AdminOptions { namesrv: namesrv.clone(), ..AdminOptions::default() });
    topic::ensure(&admin, TOPIC, PRODUCERS).await?;
    let master = admin.master_address(BROKER_SET).await?.context("the broker set has no master")?;
    let controller = admin.controller_leader(&cluster.ports.controller_addresses().join(";")).await?;
    let place = cluster.ports.broker_addresses().iter().position(|it| *it == master);
    let place = place.context("the master is none of ours")?;
    let node = Node::Broker(place);
    let pid = |node| processes.iter().find(|it| it.node == node).context("a process is missing")?.serving_pid();
    let phase = Phase {
        target: Target {
            broker: master,
            replication: format!("127.0.0.1:{}", cluster.ports.ha[place]),
            namesrv: namesrv[0].clone(),
            controller,
            controllers: cluster.ports.controller_addresses(),
        },
        admin,
        pids: [pid(node)?, pid(Node::Namesrv)?],
    };
    phase.target.prepare().await?;
    kind.prepare(&phase.target).await.with_context(|| format!("cannot prepare the attack `{}`", kind.label()))?;
    silence::longest(phase.target.controller.clone(), Duration::ZERO)
        .await
        .context("the controller does not hear the master")?;
    phase.measure(None, WARM_UP).await?;
    let quiet = phase.measure(None, length).await?;
    Ok(Row { quiet_p99_ms: quiet.send_p99_ms, ..phase.measure(Some(kind), length).await? })
}

fn name(kind: Option<Kind>) -> &'static str {
    kind.map_or("nobody attacks", Kind::label)
}

struct Phase {
    target: Target,
    admin: Admin,
    /// The process ids of the master and the nameserver.
    pids: [u32; 2],
}

impl Phase {
    async fn measure(&self, kind: Option<Kind>, length: Duration) -> anyhow::Result<Row> {
        let stop = CancellationToken::new();
        let attack = kind.map(|it| it.start(self.target.clone(), stop.clone()));
        let meter = Arc::new(Meter::start());
        let load = Load {
            namesrv: vec![self.target.namesrv.clone()],
            topic: TOPIC.to_owned(),
            run: rand::random(),
            size: 1024,
            producers: PRODUCERS,
            inflight: 16,
            rate: Some(RATE),
            send_timeout: Duration::from_secs(3),
            queues: Vec::new(),
        };
        let sending = tokio::spawn(load::run(load, meter.clone(), stop.clone()));
        let silence = tokio::spawn(silence::longest(self.target.controller.clone(), length));
        let (mut lookups, mut memory) = (latencies(), [0.0; 2]);
        let end = Instant::now() + length;
        while Instant::now() < end {
            let began = Instant::now();
            // A failed look-up counts, too: it has taken its time.
            let _found = self.admin.topic_route(TOPIC).await;
            record(&mut lookups, began.elapsed());
            for (most, pid) in memory.iter_mut().zip(self.pids) {
                *most = resident_mib(pid)?.max(*most);
            }
            tokio::time::sleep(LOOKUP_EVERY).await;
        }
        let took = meter.elapsed();
        stop.cancel();
        sending.await??;
        if let Some(attack) = attack
            && attack.join().is_err()
        {
            bail!("the attack `{}` failed", name(kind));
        }
        let felt = meter.summary(took);
        let ms = |us: u64| millis(Duration::from_micros(us));
        Ok(Row {
            attack: name(kind),
            quiet_p99_ms: ms(felt.p99_us),
            send_p50_ms: ms(felt.p50_us),
            send_p99_ms: ms(felt.p99_us),
            errors: felt.errors,
            lookup_p99_ms: ms(lookups.value_at_quantile(0.99)),
            broker_mib: memory[0].round(),
            nameserver_mib: memory[1].round(),
            master_silent_ms: silence.await?.unwrap_or_default(),
        })
    }
}

fn table(rows: &[Row]) -> String {
    let head = "| while | send p50, ms | send p99, ms | p99 before, ms | errors | look-up p99, ms | broker, MiB | \
                nameserver, MiB | master silent, ms |";
    let mut out = format!("{head}\n|---|---|---|---|---|---|---|---|---|\n");
    for it in rows {
        let Row { attack, send_p50_ms, send_p99_ms, errors, lookup_p99_ms, broker_mib, nameserver_mib, .. } = it;
        out += &format!("| {attack} | {send_p50_ms} | {send_p99_ms} | {} | {errors} ", it.quiet_p99_ms);
        out += &format!("| {lookup_p99_ms} | {broker_mib} | {nameserver_mib} | {} |\n", it.master_silent_ms);
    }
    out
}
