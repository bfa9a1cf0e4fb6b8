//! `mqbench`: load (`send`, `consume`, `end-to-end`), measurements of failovers (`failover`), and the quick-start
//! cluster (`demo`, `up`, `down`).
//!
//! A line each second goes to stderr, and the result to stdout. With `--json` the last output on stdout is one JSON
//! object. `args` lists all commands.

mod access;
mod account;
pub mod args;
mod body;
mod consume;
pub mod demo;
mod end_to_end;
pub mod failover;
mod grpc;
pub mod http;
pub mod ledger;
pub mod load;
pub mod meter;
pub mod observer;
mod proxy_client;
pub mod quick_start;
mod read_back;
pub mod report;
mod send;
mod status;
mod timeline;
pub mod topic;
mod transactions;

use args::{Args, Command};
use clap::Parser;
use std::ffi::OsString;
use std::process::ExitCode;

/// Runs `mqbench` with these arguments, the program's name first. The exit status is 1 if it failed or messages were
/// lost, and 2 if the command line is wrong.
pub async fn mqbench(args: Vec<OsString>) -> ExitCode {
    let args = match Args::try_parse_from(args) {
        Ok(args) => args,
        Err(error) => {
            // Help goes to stdout, and errors go to stderr. A closed pipe does not change the exit status.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { 2 } else { 0 });
        }
    };
    let outcome = match args.command {
        Command::Send(args) => send::run(args).await,
        Command::Consume(args) => consume::run(args).await,
        Command::EndToEnd(args) => end_to_end::run(args).await,
        Command::Failover(args) => failover::run(args).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Up(args) => demo::up(args).await,
        Command::Down(args) => demo::down(&args),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            eprintln!("mqbench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
