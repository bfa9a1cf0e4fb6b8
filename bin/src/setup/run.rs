//! `baton run`: starts the servers of a folder that `baton init` or `baton join` has written, and restarts each one
//! that dies. It ends when all of them have ended, or when one refuses to start.

use super::files::{BROKER, NAMESERVER, PROXY};
use crate::notify;
use crate::supervise::restart_policy::{ChildExit, RestartDecision, RestartPolicy, StopRequest};
use crate::supervise::{Ready, ended};
use anyhow::{Context, bail, ensure};
use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::process::Child;
use tokio_util::sync::CancellationToken;

/// In the order in which they are stopped: a master needs its controller to hand over.
const SERVERS: [(&str, &str, &[&str]); 3] =
    [(PROXY, "mqproxy", &[]), (BROKER, "mqbroker", &["--supervised"]), (NAMESERVER, "mqnamesrv", &[])];

#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// The folder that `baton init` or `baton join` has written
    #[arg(long)]
    dir: PathBuf,
}

struct Server {
    program: &'static str,
    options: &'static [&'static str],
    file: PathBuf,
    /// This program's own file. The kernel no longer tells its path once an upgrade has replaced it.
    executable: PathBuf,
    /// Tells the server to end.
    stop: CancellationToken,
    has_ended: CancellationToken,
}

/// The kernel ends the servers with the calling thread.
pub async fn run(RunArgs { dir }: RunArgs) -> anyhow::Result<()> {
    let stop_all = node::shutdown::on_signals().child_token();
    let executable = std::env::current_exe().context("cannot find this program's file")?;
    let server = |(file, program, options): (&str, _, _)| {
        let (stop, has_ended) = Default::default();
        Server { program, options, file: dir.join(file), executable: executable.clone(), stop, has_ended }
    };
    let servers: Vec<_> = SERVERS.into_iter().map(server).filter(|server| server.file.exists()).collect();
    ensure!(
        !servers.is_empty(),
        "{} has no server's file: write them with `baton init` or `baton join`",
        dir.display()
    );
    let supervise = async |server: &Server| {
        let _ended = server.has_ended.drop_guard_ref();
        server.supervise().await.inspect_err(|_| stop_all.cancel())
    };
    let supervising = async {
        let results = join_all(servers.iter().map(supervise)).await;
        stop_all.cancel();
        results
    };
    let stopping = async {
        stop_all.cancelled().await;
        for server in &servers {
            server.stop.cancel();
            server.has_ended.cancelled().await;
        }
    };
    tokio::join!(supervising, stopping).0.into_iter().collect()
}

impl Server {
    /// Returns when the server is not to be restarted any more.
    async fn supervise(&self) -> anyhow::Result<()> {
        let (program, ready, mut policy) = (self.program, Ready::new()?, RestartPolicy::default());
        loop {
            let (exit, served, told) = self.wait(self.start(&ready)?, &ready).await?;
            let after = match (policy.on_end(exit, served, told), exit) {
                (RestartDecision::Restart { after }, _) => after,
                (RestartDecision::End, ChildExit::Code(0) | ChildExit::Signal(_)) => return Ok(()),
                (RestartDecision::End, ChildExit::Code(_)) => bail!("{program} has ended; its log above says why"),
            };
            eprintln!("baton: {program} has died with status {}, and is started again", exit.code());
            if self.stop.run_until_cancelled(tokio::time::sleep(after)).await.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns how the process has ended, how long it has served, and whether it was told to end.
    async fn wait(
        &self,
        mut child: Child,
        ready: &Ready,
    ) -> anyhow::Result<(ChildExit, Option<Duration>, StopRequest)> {
        let (mut serves_since, mut told) = (None::<Instant>, StopRequest::None);
        loop {
            tokio::select! {
                status = child.wait() => return Ok((ended(status?), serves_since.map(|it| it.elapsed()), told)),
                () = ready.said() => serves_since = serves_since.or_else(|| Some(Instant::now())),
                () = self.stop.cancelled(), if told == StopRequest::None => {
                    told = StopRequest::Stop;
                    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
                        kill_process(pid, Signal::TERM)?;
                    }
                }
            }
        }
    }

    fn start(&self, ready: &Ready) -> anyhow::Result<Child> {
        let mut command = std::process::Command::new(&self.executable);
        // In a group of its own, it gets a terminal's Ctrl-C only from here, in its turn.
        command.arg0(self.program).args(self.options).arg("-c").arg(&self.file).process_group(0);
        command.env(notify::SOCKET, &ready.name);
        node::parent::kill_with_us(&mut command);
        tokio::process::Command::from(command).spawn().with_context(|| format!("cannot start {}", self.program))
    }
}
