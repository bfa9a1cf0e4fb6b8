//! `mqbench demo`, `up` and `down`: run the quick-start cluster on this machine.

use super::args::{DemoArgs, DownArgs, Programs, UpArgs};
use super::failover::{Fault, Report, Setup, Trial};
use super::ledger::{self, Ledger};
use super::proxy_client::{Experience, ProxyClient};
use super::quick_start::{self, Form, Lifetime, Node, Ports, Process, QuickStart, REPLICAS, Supervision};
use super::timeline::Phase;
use super::topic;
use anyhow::{Context, bail};
use client::{Admin, AdminOptions};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const TOPIC: &str = "demo";
/// The longest time until all three replicas are in sync. Usually it takes a second.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time from the old master's restart until it is in the set again.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the killed master stays away, so that the live view shows the set without it.
const AWAY: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);
/// The controllers suspect no master that has just been elected.
const BEFORE_FREEZE: Duration = Duration::from_millis(2_500);
/// By default brokers allow a gRPC consumer no less.
const SHORTEST_INVISIBLE_MS: i64 = 10_000;

#[derive(serde::Serialize)]
struct DemoReport {
    #[serde(flatten)]
    trial: Report,
    proxy_client: Experience,
    ledger: ledger::Report,
}

/// Starts the cluster, kills or freezes its master under load, lets it return, and checks every message. All processes
/// end with this one.
pub async fn run(args: DemoArgs) -> anyhow::Result<ExitCode> {
    let folder = std::env::temp_dir().join(format!("baton-demo-{}", std::process::id()));
    let cleaner = Cleaner { folder: (!args.keep).then(|| folder.clone()) };
    let interrupt = node::shutdown::on_signals();
    let outcome = tokio::select! {
        outcome = show(&args, &folder, &interrupt) => outcome,
        () = interrupt.cancelled() => Err(anyhow::anyhow!("interrupted")),
    };
    if args.keep {
        eprintln!("configuration, data and logs are in {}", folder.display());
    }
    drop(cleaner);
    outcome
}

/// Removes the demonstration's folder, even after an error.
struct Cleaner {
    folder: Option<PathBuf>,
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        if let Some(folder) = &self.folder {
            let _ = std::fs::remove_dir_all(folder); // it may not exist yet
        }
    }
}

async fn show(args: &DemoArgs, folder: &Path, interrupt: &CancellationToken) -> anyhow::Result<ExitCode> {
    let cluster = QuickStart::lay_out(folder, &programs(&args.programs)?, Ports::free()?, args.form)?;
    let (since, broker_set) = (Instant::now(), args.form.broker_set());
    let controllers = if args.form == Form::Controllers { format!("{REPLICAS} controllers, ") } else { String::new() };
    eprintln!("starting {controllers}a nameserver and {REPLICAS} brokers in {}", folder.display());
    let mut processes = start(&cluster, Lifetime::WithUs).await?;
    eprintln!("all {REPLICAS} replicas of {broker_set} are in sync after {:.1} s", since.elapsed().as_secs_f64());

    let setup = Setup {
        namesrv: vec![cluster.ports.namesrv_address()],
        controllers: cluster.ports.controller_addresses().join(";"),
        topic: TOPIC.to_owned(),
        broker_set: Some(broker_set.to_owned()),
        size: args.size,
        producers: args.producers,
        inflight: 1,
        rate: None,
        send_timeout: Duration::from_secs(10),
    };
    let trial = Trial::start(setup).await?;
    let proxy_client = ProxyClient::start(&cluster).await?;
    let ledger = Ledger::start(ledger::Setup {
        namesrv: cluster.ports.namesrv_address(),
        broker_set: broker_set.to_owned(),
        proxy_remoting: proxy_client.address.clone(),
        proxy_grpc: proxy_client.address.clone(),
        invisible_ms: SHORTEST_INVISIBLE_MS,
    });
    let before = if args.freeze { args.before.max(BEFORE_FREEZE) } else { args.before };
    trial.live_until(Instant::now() + before, interrupt).await?;

    let old_master = trial.observer.view().route.unwrap_or_else(|| trial.old_master.clone());
    let index = cluster.ports.broker_addresses().iter().position(|it| *it == old_master);
    let index = index.with_context(|| format!("the master, {old_master}, is none of ours"))?;
    let node = Node::Broker(index);
    let process = processes.iter_mut().find(|it| it.node == node).context("the master is not running")?;
    let signal = if args.freeze { "SIGSTOP" } else { "SIGKILL" };
    eprintln!("        {signal} to {}, the master (process {})", node.name(), process.pid());
    let fault = Fault::now(old_master.clone(), format!("{signal} to {}, master at {old_master}", node.name()));
    match args.freeze {
        true => quick_start::signal(process.pid(), Signal::STOP)?,
        false => process.kill()?,
    }
    trial.live_until(fault.at + AWAY, interrupt).await?;

    let restarted = Instant::now();
    if args.freeze {
        eprintln!("        SIGCONT to {}", node.name());
        quick_start::signal(process.pid(), Signal::CONT)?;
    } else {
        eprintln!("        starting {} again", node.name());
        *process = cluster.start(node, Lifetime::WithUs)?;
    }
    let rejoined = live_until_back(&trial, &old_master, interrupt).await?;
    trial.live_until(Instant::now() + args.after, interrupt).await?;
    for process in &mut processes {
        process.check_running()?;
    }
    let later = [(Phase::Restarted, restarted), (Phase::Rejoined, rejoined)];
    // The proxy ends with its client, so that one goes on until the groups have their messages.
    let through_proxy = async { (ledger.finish().await, proxy_client.finish().await) };
    let (trial, (ledger, proxy_client)) = tokio::join!(trial.finish(Some(fault), &later), through_proxy);
    let (trial, proxy_client) = (trial?, proxy_client?);
    eprintln!("stopping");
    for process in processes.iter_mut().rev() {
        process.stop()?;
    }
    let text = format!("\n{}\n{}\n{}", trial.text(), proxy_client.text(), ledger.text());
    let is_clean = trial.is_clean() && proxy_client.lost == 0 && ledger.is_clean();
    args.format.print(&DemoReport { trial, proxy_client, ledger }, &text)?;
    Ok(if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Shows the live view until the old master is a member again. Returns when that was.
async fn live_until_back(trial: &Trial, address: &str, interrupt: &CancellationToken) -> anyhow::Result<Instant> {
    let deadline = Instant::now() + REJOIN_TIMEOUT;
    let back = async {
        let is_back = |it: &super::observer::ClusterView| {
            it.members().iter().any(|it| it == address) && it.members().len() == REPLICAS
        };
        trial.observer.wait(REJOIN_TIMEOUT, is_back).await.then(Instant::now)
    };
    tokio::select! {
        back = back => back.with_context(|| format!("{address} was not back in the SyncStateSet after {} \
            s", REJOIN_TIMEOUT.as_secs())),
        shown = trial.live_until(deadline + REJOIN_TIMEOUT, interrupt) => { shown?; bail!("{address} did not come \
            back") }
    }
}

/// Starts every process, and waits until all replicas are in sync. Call it from the main task, because the kernel ends
/// the children when the *thread* that started them ends.
pub async fn start(cluster: &QuickStart, life: Lifetime) -> anyhow::Result<Vec<Process>> {
    let mut processes = Vec::new();
    for node in cluster.form.nodes() {
        processes.push(cluster.start(node, life)?);
    }
    if let Err(error) = whole(cluster, &mut processes).await {
        for process in processes.iter_mut().rev() {
            let _ = process.stop(); // only the first error is reported
        }
        return Err(error);
    }
    Ok(processes)
}

/// Waits until the set has three members and the nameserver knows its master.
pub async fn whole(cluster: &QuickStart, processes: &mut [Process]) -> anyhow::Result<()> {
    let namesrv = vec![cluster.ports.namesrv_address()];
    let admin = Admin::new(AdminOptions { namesrv, timeout: Duration::from_secs(1), ..AdminOptions::default() });
    let (controllers, broker_set) = (cluster.ports.controller_addresses().join(";"), cluster.form.broker_set());
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        for process in processes.iter_mut() {
            process.check_running()?;
        }
        let in_sync = in_sync(&admin, &controllers, broker_set).await;
        let routed = in_sync == Some(REPLICAS) && admin.master_address(broker_set).await.ok().flatten().is_some();
        if routed {
            return Ok(());
        }
        if Instant::now() > deadline {
            let seen = in_sync
                .map_or_else(|| "no controller leader answers".to_owned(), |it| format!("{it} replicas are in sync"));
            bail!(
                "the cluster is not whole after {} s: {seen}; logs are in {}",
                START_TIMEOUT.as_secs(),
                cluster.folder.join("logs").display()
            );
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the size of a SyncStateSet. `None` if the controllers do not answer, or do not know the set.
pub async fn in_sync(admin: &Admin, controllers: &str, broker_set: &str) -> Option<usize> {
    let leader = admin.controller_leader(controllers).await.ok()?;
    let answer = admin.sync_state_data(&leader, &[broker_set.to_owned()]).await.ok()?;
    answer.replicas_info_table.get(broker_set).map(|it| it.in_sync_replicas.len())
}

/// Starts the cluster, and leaves it running.
pub async fn up(args: UpArgs) -> anyhow::Result<ExitCode> {
    std::fs::create_dir_all(&args.dir).with_context(|| format!("cannot create {}", args.dir.display()))?;
    let folder = args.dir.canonicalize()?;
    let running = quick_start::detached(&folder);
    if !running.is_empty() {
        let names: Vec<String> = running.into_iter().map(|(name, _)| name).collect();
        bail!(
            "{} already run in {}; stop them with `baton down --dir {}`",
            names.join(", "),
            folder.display(),
            args.dir.display()
        );
    }
    let (ports, supervision) = (Ports::of_folder(&folder, args.form)?, Supervision::supervised(args.supervised));
    let laid_out = QuickStart::lay_out(&folder, &programs(&args.programs)?, ports, args.form)?;
    let cluster = QuickStart { supervision, ..laid_out };
    start(&cluster, Lifetime::OnItsOwn).await?;
    let admin = Admin::new(AdminOptions { namesrv: vec![cluster.ports.namesrv_address()], ..AdminOptions::default() });
    topic::ensure(&admin, TOPIC, 1).await?;
    crate::mqadmin::print(&how_to_talk(&cluster, &args.dir))?;
    Ok(ExitCode::SUCCESS)
}

fn how_to_talk(cluster: &QuickStart, dir: &Path) -> String {
    let namesrv = cluster.ports.namesrv_address();
    let controllers = cluster.ports.controller_addresses().join(";");
    let (programs, broker_set) = (cluster.programs.display(), cluster.form.broker_set());
    let moved = match cluster.ports.namesrv == Ports::DEFAULT.namesrv {
        true => "",
        false => "The usual ports were taken when this folder was first used, so it keeps these.\n",
    };
    format!(
        "The cluster runs. Nameserver: {namesrv}   controllers: {controllers}   brokers: {}
Console: http://{namesrv}/   gRPC SDKs connect to a broker, and need `mqadmin updateTopic` for a new topic.
{moved}
  export NAMESRV_ADDR={namesrv}
  {programs}/baton status
  {programs}/baton send {TOPIC} hello
  {programs}/baton tail {TOPIC}
  {programs}/mqadmin getSyncStateSet -a '{controllers}' -b {broker_set}
  {programs}/mqbench send --topic {TOPIC}

Logs: {}   data: {}
Stop it: {programs}/baton down --dir {}
",
        cluster.ports.broker_addresses().join(";"),
        cluster.folder.join("logs").display(),
        cluster.folder.join("data").display(),
        dir.display(),
    )
}

/// Stops the processes that `up` started. Their data stay.
pub fn down(args: &DownArgs) -> anyhow::Result<ExitCode> {
    let folder = args
        .dir
        .canonicalize()
        .ok()
        .with_context(|| format!("{}: nothing was started there; see --dir", args.dir.display()))?;
    let running = quick_start::detached(&folder);
    for (name, pid) in &running {
        quick_start::end(*pid).with_context(|| format!("cannot stop {name}"))?;
    }
    crate::mqadmin::print(&match running.len() {
        0 => format!("nothing runs in {}\n", folder.display()),
        count => format!("{count} processes stopped; data and logs stay in {}\n", folder.display()),
    })?;
    Ok(ExitCode::SUCCESS)
}

pub fn programs(args: &Programs) -> anyhow::Result<PathBuf> {
    if let Some(folder) = &args.bin_dir {
        return folder.canonicalize().with_context(|| format!("--bin-dir {}: no such folder", folder.display()));
    }
    let own = std::env::current_exe().context("cannot tell where mqbench is; give --bin-dir")?;
    Ok(own.parent().map(Path::to_path_buf).unwrap_or_default())
}
