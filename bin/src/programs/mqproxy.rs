//! `mqproxy`: see [`crate::proxy`].

use crate::command_line::ProxyArgs;
use crate::{parse, print_config, proxy, report, serve};
use std::process::ExitCode;

pub fn main() -> ExitCode {
    let args: ProxyArgs = parse("mqproxy", "A separate entrance for gRPC clients; passes their calls on to brokers.");
    node::telemetry::init();
    serve("mqproxy", std::thread::available_parallelism().map_or(1, usize::from), async |stop| {
        let loaded = args.sources()?.read::<proxy::Config>();
        report(&[], &loaded.remarks, &loaded.unknown);
        let problem = loaded.config.problem();
        let loaded = loaded.checked(problem)?;
        match args.server.prints() {
            Some(what) => print_config(what, &loaded),
            None => proxy::run(loaded.config, stop).await,
        }
    })
}
