//! `baton-bench controller`: measures how much load a group of controllers handles. Without `--controllers` it starts
//! three of its own on this machine, and kills some of them. With `--controllers` it puts load on a running group.

mod args;
mod connection;
mod death;
mod fleet;
mod group;
mod notifications;
mod requests;
mod running;
mod scenarios;
mod set;
mod toggles;

pub use args::ControllerArgs;

use crate::table::Figures;
use admin::mqbench::demo;
use anyhow::{Context, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::ExitCode;

pub async fn run(args: ControllerArgs) -> anyhow::Result<ExitCode> {
    if let Some(controllers) = &args.controllers {
        return running::run(controllers, &args).await;
    }
    let programs = demo::programs(&args.programs)?;
    allow_sockets();
    let interrupt = node::shutdown::on_signals();
    let scenarios = if args.only.is_empty() { scenarios::ALL.to_vec() } else { args.only.clone() };
    let mut figures = Figures::default();
    for scenario in scenarios {
        let folder = tempfile::Builder::new().prefix("baton-controllers-").tempdir().context("cannot make a folder")?;
        tokio::select! {
            done = scenario.measure(&args, folder.path(), &programs, &mut figures) => done?,
            () = interrupt.cancelled() => bail!("interrupted"),
        }
    }
    args.format.print(&figures, &figures.text())?;
    Ok(ExitCode::SUCCESS)
}

/// Raises the limit of open files. Each of thousands of simulated brokers needs a socket, and a shell usually allows
/// 1,024. If even the hard limit is too low, opening a socket fails with an error.
fn allow_sockets() {
    let limit = getrlimit(Resource::Nofile);
    // If this is refused, the present limit remains.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}
