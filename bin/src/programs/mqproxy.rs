//! `mqproxy`: see [`crate::proxy`]. In local mode it is a broker.

use crate::command_line::ProxyArgs;
use crate::{finish, parse, print_config, proxy, report, serve};
use std::process::ExitCode;

pub fn main() -> ExitCode {
    let args: ProxyArgs = parse("mqproxy", "A separate entrance for gRPC clients; passes their calls on to brokers.");
    node::telemetry::init();
    match args.local_broker() {
        Ok(Some(broker)) => super::mqbroker::run("mqproxy", broker, Some(proxy::STARTED)),
        Ok(None) => pass_calls_on(&args),
        Err(mistake) => finish("mqproxy", Err(anyhow::Error::msg(mistake))),
    }
}

fn pass_calls_on(args: &ProxyArgs) -> ExitCode {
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
