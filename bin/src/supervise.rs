//! `mqbroker --supervised`: a small parent process that keeps the broker's listening sockets open, and restarts the
//! broker when it dies.
//!
//! ```text
//! parent: listenPort, listenPort - 2 ── open from start to end; connections meanwhile wait in their queues
//!   └─ child: the same command without `--supervised`, serves those sockets and its own HA port
//! ```
//! The parent never holds the HA port, so a refused HA port still proves that the broker process is gone (S6). SIGTERM
//! and SIGINT are passed on and end both processes. SIGUSR2 and SIGHUP restart the child gracefully, with the program
//! and the configuration that are on disk at that time. The child dies with the parent.

mod program;
pub(crate) mod restart_policy;
mod sockets;

use crate::notify;
use anyhow::Context;
use restart_policy::{ChildExit, RestartDecision, RestartPolicy, StopRequest};
use rustix::process::{Pid, Signal, kill_process};
use sockets::Sockets;
use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitCode, ExitStatus};
use std::time::{Duration, Instant};
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Caught, SignalKind, signal};
use tracing::{info, warn};

/// The option that the child does not get.
const OPTION: &str = "--supervised";
/// A package that adds that option unasked sets this variable, so that SIGHUP means the same as without a supervisor.
const PASS_SIGHUP: &str = "BATON_PASS_SIGHUP";

/// The status of a child whose program cannot be started: a shell's exit code 127.
const NOT_STARTED: i32 = 127 << 8;

/// Runs until the child is not to be restarted any more. Returns the child's exit code.
pub fn run(config: &broker::Config) -> anyhow::Result<ExitCode> {
    config.validate()?;
    node::parent::watch();
    // One thread only, because the kernel ends the child when the thread that started it ends.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { Supervisor::new(config).await?.run().await })
}

struct Supervisor {
    /// `None` after SIGTERM. From then on the ports are open only as long as the child holds them.
    sockets: Option<Sockets>,
    program: PathBuf,
    args: Vec<OsString>,
    ready: Ready,
    signals: Signals,
    policy: RestartPolicy,
    restarts: u64,
}

/// One process of the broker.
struct ChildProcess {
    child: Child,
    serves_since: Option<Instant>,
    told: StopRequest,
}

impl Supervisor {
    async fn new(config: &broker::Config) -> anyhow::Result<Supervisor> {
        Ok(Supervisor {
            sockets: Some(Sockets::open(config).await?),
            program: program::path().context("cannot find this program's file")?,
            args: std::env::args_os().skip(1).filter(|it| it != OPTION).collect(),
            ready: Ready::new()?,
            signals: Signals::new()?,
            policy: RestartPolicy::default(),
            restarts: 0,
        })
    }

    async fn run(mut self) -> anyhow::Result<ExitCode> {
        loop {
            let (status, served, told) = self.live().await?;
            let ended = ended(status);
            let after = match self.policy.on_end(ended, served, told) {
                RestartDecision::End => return Ok(ExitCode::from(ended.code())),
                RestartDecision::Restart { after } => after,
            };
            self.restarts += 1;
            let (served_ms, after_ms) = (served.map(|it| it.as_millis()), after.as_millis());
            match told {
                StopRequest::Restart => {
                    info!(restarts = self.restarts, "the broker has ended as told and is started again")
                }
                _ => warn!(why = %status, served_ms, after_ms, restarts = self.restarts, "the broker died and is \
                    started again"),
            }
            if self.told_to_stop_within(after).await {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }

    /// Starts a child and waits until it has ended. Returns its status, how long it served, and the last request to
    /// stop it.
    async fn live(&mut self) -> anyhow::Result<(ExitStatus, Option<Duration>, StopRequest)> {
        let child = match self.start().with_context(|| format!("cannot start {}", self.program.display())) {
            Ok(child) => child,
            Err(error) if self.restarts == 0 => return Err(error),
            // An upgrade may be replacing the file.
            Err(error) => {
                warn!("{error:#}");
                return Ok((ExitStatus::from_raw(NOT_STARTED), None, StopRequest::None));
            }
        };
        info!(pid = child.id(), restarts = self.restarts, "the broker is started");
        let mut child = ChildProcess { child, serves_since: None, told: StopRequest::None };
        loop {
            tokio::select! {
                status = child.child.wait() => {
                    let served = child.serves_since.map(|it| it.elapsed());
                    return Ok((status.context("cannot wait for the broker")?, served, child.told));
                }
                told = self.signals.next() => self.forward_signal(&mut child, told),
                () = self.ready.said() => {
                    child.serves_since.get_or_insert_with(Instant::now);
                    notify::ready(); // to the process that has started this one
                }
            }
        }
    }

    fn forward_signal(&mut self, child: &mut ChildProcess, (told, with): (StopRequest, Signal)) {
        info!(request = ?told, signal = ?with, "passed on to the broker");
        if told == StopRequest::Stop {
            self.sockets = None;
        }
        if child.told != StopRequest::Stop && told != StopRequest::None {
            child.told = told;
        }
        let pid = child.child.id().and_then(|it| Pid::from_raw(it as i32));
        if let Some(Err(error)) = pid.map(|it| kill_process(it, with)) {
            info!(%error, "the broker cannot be told any more");
        }
    }

    fn start(&mut self) -> std::io::Result<Child> {
        let mut command = Command::new(&self.program);
        // `baton run` starts its own file, which has all programs.
        if self.program.file_name().is_some_and(|name| name != "mqbroker") {
            command.arg0("mqbroker");
        }
        command.args(&self.args).env(notify::SOCKET, &self.ready.name);
        // These variables are meant for this process, and not for the child.
        command.env_remove("LISTEN_PID").env_remove("LISTEN_FDNAMES").env_remove("LISTEN_FDS");
        let pass_sockets = self.sockets.as_ref().map(|it| {
            command.env("LISTEN_FDS", it.count().to_string());
            it.pre_exec()
        });
        // The child has a process group of its own. So Ctrl-C in the terminal reaches it only once, through this
        // process.
        command.process_group(0);
        node::parent::kill_with_us(command.as_std_mut());
        // SAFETY: only async-signal-safe system calls run between fork and exec, and nothing is allocated.
        unsafe {
            command.pre_exec(move || pass_sockets.as_ref().map_or(Ok(()), |it| it()));
        }
        command.spawn()
    }

    /// Waits before a restart. Returns true if a signal to stop comes first.
    async fn told_to_stop_within(&mut self, pause: Duration) -> bool {
        let over = tokio::time::sleep(pause);
        let told_to_stop = async { while self.signals.next().await.0 != StopRequest::Stop {} };
        tokio::select! {
            () = over => false,
            () = told_to_stop => true,
        }
    }
}

pub(crate) fn ended(status: ExitStatus) -> ChildExit {
    match (status.code(), status.signal()) {
        (Some(code), _) => ChildExit::Code(code),
        (None, signal) => ChildExit::Signal(signal.unwrap_or_default()),
    }
}

/// The socket on which children report that they accept requests.
pub(crate) struct Ready {
    socket: UnixDatagram,
    pub name: String,
}

impl Ready {
    pub fn new() -> anyhow::Result<Ready> {
        // Containers that share a network share these names, and may have the same process ids.
        let name = format!("@baton-supervisor-{:016x}", RandomState::new().hash_one(std::process::id()));
        let bound = notify::address(&name).and_then(|it| std::os::unix::net::UnixDatagram::bind_addr(&it));
        let socket = bound.context("cannot make a socket for the server to report to")?;
        socket.set_nonblocking(true)?;
        Ok(Ready { socket: UnixDatagram::from_std(socket)?, name })
    }

    pub async fn said(&self) {
        let mut said = [0; 256];
        loop {
            // On an error the supervisor only assumes that the child has never served.
            let Ok(len) = self.socket.recv(&mut said).await else { return std::future::pending().await };
            if said[..len].split(|it| *it == b'\n').any(|it| it == notify::READY) {
                return;
            }
        }
    }
}

impl Drop for Ready {
    /// Removes the socket's file, which it has only on macOS.
    fn drop(&mut self) {
        if let Some(path) = self.socket.local_addr().ok().as_ref().and_then(|it| it.as_pathname()) {
            let _ = std::fs::remove_file(path); // an empty file in /tmp does no harm
        }
    }
}

struct Signals {
    terminate: Caught,
    interrupt: Caught,
    restart: Caught,
    hangup: Caught,
}

impl Signals {
    fn new() -> anyhow::Result<Signals> {
        let catch = |kind| signal(kind).context("cannot catch a signal");
        Ok(Signals {
            terminate: catch(SignalKind::terminate())?,
            interrupt: catch(SignalKind::interrupt())?,
            restart: catch(SignalKind::user_defined2())?,
            hangup: catch(SignalKind::hangup())?,
        })
    }

    /// Returns the meaning of the next signal, and the signal to send to the child.
    async fn next(&mut self) -> (StopRequest, Signal) {
        tokio::select! {
            _ = self.terminate.recv() => (StopRequest::Stop, Signal::TERM),
            _ = self.interrupt.recv() => (StopRequest::Stop, Signal::INT),
            _ = self.restart.recv() => (StopRequest::Restart, Signal::TERM),
            _ = self.hangup.recv() => match std::env::var(PASS_SIGHUP).as_deref() {
                Ok("true") => (StopRequest::None, Signal::HUP),
                _ => (StopRequest::Restart, Signal::TERM),
            },
        }
    }
}
