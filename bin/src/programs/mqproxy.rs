//! `mqproxy`: see [`proxy`]. In local mode it is a broker.

use crate::command_line::ProxyArgs;
use crate::{finish, parse, print_config, report, serve, serving};
use std::process::ExitCode;

/// Start scripts wait for these words.
const STARTED: &str = "rocketmq-proxy startup successfully";

pub fn main() -> ExitCode {
    let args: ProxyArgs =
        parse("mqproxy", "One address for all clients; passes their requests on to each set's master.");
    node::telemetry::init();
    match args.local_broker() {
        Ok(Some(broker)) => super::mqbroker::run("mqproxy", broker, Some(STARTED)),
        Ok(None) => pass_calls_on(&args),
        Err(mistake) => finish("mqproxy", Err(anyhow::Error::msg(mistake))),
    }
}

fn pass_calls_on(args: &ProxyArgs) -> ExitCode {
    serve("mqproxy", std::thread::available_parallelism().map_or(1, usize::from), async |stop| {
        let loaded = args.sources()?.read::<proxy::Config>();
        report(&[], &loaded.remarks, &loaded.unknown);
        let problems = loaded.config.problems();
        let loaded = loaded.checked(problems)?;
        if let Some(what) = args.server.prints() {
            return print_config(what, &loaded);
        }
        let running = proxy::start(loaded.config, None, stop).await?;
        let grpc = running.grpc_address.map(|address| format!(", at {address}")).unwrap_or_default();
        let remoting = running.remoting_address.map(|address| format!(", remoting at {address}")).unwrap_or_default();
        serving(&format!("{STARTED}{grpc}{remoting}"));
        running.finished().await;
        Ok(())
    })
}
