//! `baton`: a server for development, a cluster for a trial or for production, and short commands for people.

use crate::dev::{self, DevArgs};
use crate::setup::rotation::rotate_secret;
use crate::setup::run::{RunArgs, run};
use crate::setup::{self, InitArgs, JoinArgs};
use crate::{finish, parse};
use admin::brief::{self, ApplyArgs, ExportArgs, HealthArgs, SendArgs, StatusArgs, TailArgs};
use admin::mqbench::args::{DemoArgs, DownArgs, UpArgs};
use admin::mqbench::demo;
use std::process::ExitCode;

#[derive(Debug, clap::Parser)]
pub enum Args {
    /// Run nameserver, broker, gRPC and console in this process, for development and tests
    Dev(DevArgs),
    /// Set up and start the first host of a production cluster, and print the tokens for the others
    Init(InitArgs),
    /// Set up and start another host of that cluster or of a further set, or a proxy on an application's host
    Join(JoinArgs),
    /// Start the servers of a folder that `init --dir` or `join --dir` has written
    Run(RunArgs),
    /// Give all servers of the cluster a new secret, while they run
    RotateSecret,
    /// Make the cluster's topics, groups and users match a file
    Apply(ApplyArgs),
    /// Print the cluster's topics, groups and users as such a file, without passwords
    Export(ExportArgs),
    /// Send a message, or each line of the standard input
    Send(SendArgs),
    /// Print the last messages of a topic, and those that follow
    Tail(TailArgs),
    /// Say what has become of a message, from its send to each consumer group
    Trace(brief::TraceArgs),
    /// Show brokers, topics and consumer groups
    Status(StatusArgs),
    /// Ask a server's health check, and exit with 0 if it passes
    Health(HealthArgs),
    /// Start a cluster of three replicas, kill its master under load, and account for every message
    Demo(DemoArgs),
    /// Start a cluster of three replicas and leave it running; a broker that dies is started again
    #[command(mut_arg("supervised", |it| it.default_value("true").hide(true)))]
    Up(UpArgs),
    /// Stop the cluster that `up` has started
    Down(DownArgs),
}

pub fn main() -> ExitCode {
    node::shutdown::end_on_signals_as_first_process();
    let done = |outcome: anyhow::Result<()>| outcome.map(|()| ExitCode::SUCCESS);
    let outcome =
        match parse("baton", "RocketMQ 5 in Rust. Begin with `baton dev`; operators' commands are in `mqadmin`.") {
            Args::Dev(args) => return dev::main(&args),
            Args::Init(args) => done(setup::init(args)),
            Args::Join(args) => done(block_on(setup::join(args))),
            Args::Run(args) => done(block_on(run(args))),
            Args::RotateSecret => done(block_on(rotate_secret())),
            Args::Apply(args) => done(block_on(brief::apply(args))),
            Args::Export(args) => done(block_on(brief::export(args))),
            Args::Send(args) => done(block_on(brief::send(args))),
            Args::Tail(args) => done(block_on(brief::tail(args))),
            Args::Trace(args) => done(block_on(brief::trace(args))),
            Args::Status(args) => done(block_on(brief::status(args))),
            Args::Health(args) => done(block_on(brief::health(args))),
            Args::Demo(args) => block_on(demo::run(args)),
            Args::Up(args) => block_on(demo::up(args)),
            Args::Down(args) => demo::down(&args),
        };
    outcome.unwrap_or_else(|error| finish("baton", Err(anyhow::Error::msg(brief::one_line(&format!("{error:#}"))))))
}

fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Runtime::new()?.block_on(command)
}
