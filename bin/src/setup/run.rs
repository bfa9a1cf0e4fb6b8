//! `baton run`: starts the servers of a folder that `baton init` or `baton join` has written, and ends with them.

use super::files::{BROKER, NAMESERVER, PROXY};
use anyhow::{Context, ensure};
use futures_util::future::select_all;
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use tokio::process::Child;

/// In the order in which they are stopped: a master needs its controller to hand over.
const SERVERS: [(&str, &str, &[&str]); 3] =
    [(PROXY, "mqproxy", &[]), (BROKER, "mqbroker", &["--supervised"]), (NAMESERVER, "mqnamesrv", &[])];

#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// The folder that `baton init` or `baton join` has written
    #[arg(long)]
    dir: PathBuf,
}

/// The kernel ends the servers with the calling thread.
pub async fn run(RunArgs { dir }: RunArgs) -> anyhow::Result<()> {
    let stop = node::shutdown::on_signals();
    let mut servers = Vec::new();
    for (file, program, options) in SERVERS.into_iter().filter(|(file, ..)| dir.join(file).exists()) {
        servers.push((program, start(program, options, &dir.join(file))?));
    }
    ensure!(
        !servers.is_empty(),
        "{} has no server's file: write them with `baton init` or `baton join`",
        dir.display()
    );
    let any_ends = select_all(servers.iter_mut().map(|(_, child)| Box::pin(child.wait())));
    let ended = stop.run_until_cancelled(any_ends).await.map(|(_, index, _)| index);
    let mut failure = ended.map(|index| servers[index].0);
    for (program, child) in &mut servers {
        if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
            kill_process(pid, Signal::TERM)?;
        }
        if child.wait().await?.code().is_some_and(|code| code != 0) {
            failure.get_or_insert(program);
        }
    }
    failure.map_or(Ok(()), |program| Err(anyhow::anyhow!("{program} has ended; its log above says why")))
}

fn start(program: &str, options: &[&str], file: &Path) -> anyhow::Result<Child> {
    let mut command = std::process::Command::new(std::env::current_exe()?);
    // In a group of its own, it gets a terminal's Ctrl-C only from here, in its turn.
    command.arg0(program).args(options).arg("-c").arg(file).process_group(0);
    node::parent::kill_with_us(&mut command);
    tokio::process::Command::from(command).spawn().with_context(|| format!("cannot start {program}"))
}
