//! `mqbroker`: one replica of a broker set. With `enableDLegerCommitLog=true` it also runs a controller, which reads
//! the same file.

use crate::dledger::{self, EmbeddedController};
use crate::{BrokerArgs, Program, finish, parse, print_config, print_unmissed, report, serve, serving, supervise};
use crate::{ServerArgs, ignored_keys, local_proxy, restore};
use node::properties::{Loaded, Mistakes, UnknownKey, with_origins};
use std::process::ExitCode;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

const ABOUT: &str = "Stores messages and serves them; one replica of a broker set. \
                     `mqbroker restore` makes its store from the archive.";

pub fn main() -> ExitCode {
    if restore::is_wanted() {
        return restore(parse("mqbroker", ABOUT));
    }
    let args: BrokerArgs = parse("mqbroker", ABOUT);
    node::telemetry::init();
    if args.supervised && args.server.prints().is_none() {
        return supervised(&args);
    }
    run("mqbroker", args, None)
}

fn restore(restore::Tools { tool: restore::Tool::Restore(command) }: restore::Tools) -> ExitCode {
    node::telemetry::init_at(tracing::level_filters::LevelFilter::ERROR);
    let server = ServerArgs {
        config_file: command.config_file.clone(),
        settings: command.settings.clone(),
        print_config: false,
        print_given: false,
        namesrv: None,
    };
    let args = BrokerArgs { server, supervised: false, enable_proxy: false, proxy_config: None };
    serve("mqbroker", 2, async |stop| {
        let config = Configuration::read(&args)?.checked()?.broker.config.addressed().config;
        node::ownership::check(&config.root())?;
        command.run(&config, &stop).await
    })
}

/// `second_line` follows the line that reports the start.
pub(super) fn run(program: &str, args: BrokerArgs, second_line: Option<&str>) -> ExitCode {
    let workers = std::thread::available_parallelism().map_or(2, |it| it.get().max(2));
    serve(program, workers, async |stop| {
        let read = Configuration::read(&args)?;
        let programs = &[Program::Broker, Program::Controller][..1 + read.controller.iter().len()];
        let ignored = read.ignored();
        report(programs, &read.broker.remarks, &ignored);
        let Configuration { broker: mut loaded, controller, proxy } = read.checked()?;
        if let Some(what) = args.server.prints() {
            loaded.config = loaded.config.in_force();
            print_config(what, &loaded)?;
            controller.iter().try_for_each(|it| print_config(what, it))?;
            return print_unmissed(programs, &ignored);
        }
        args.warn_about_java();
        loaded.config.file = args.server.config_file.clone();
        loaded.config.origins = loaded.origins.clone();
        let (name, nameservers) = (loaded.config.broker_name.clone(), loaded.config.nameservers().join(";"));
        if nameservers.is_empty() {
            tracing::warn!("`namesrvAddr` is not set: this broker registers nowhere, and clients do not find it");
        }
        let proxy = proxy.map(|remoting| local_proxy::config(&loaded.config, remoting));
        let hangup = signal(SignalKind::hangup())?;
        let started = match crate::console::of_broker(&loaded.config) {
            Ok(console) => broker::start_with(loaded.config, console, stop.clone()).await,
            Err(why) => Err(why),
        };
        let running = started.map_err(|why| anyhow::Error::msg(with_origins(&format!("{why:#}"), &loaded.origins)))?;
        tokio::spawn(follow_nameservers(args, hangup, running.namesrv_addr.clone()));
        if let Some(config) = proxy {
            local_proxy::start(config, &running, &stop).await?;
        }
        let controller = match controller {
            None => None,
            Some(it) => match EmbeddedController::start(it.config, running.role.clone(), &stop).await {
                Ok(Some(controller)) => Some(controller),
                Ok(None) => return running.finished().await,
                Err(why) => {
                    stop.cancel();
                    running.finished().await?;
                    return Err(why);
                }
            },
        };
        // A later line in the log says when the broker is registered.
        let registers = if nameservers.is_empty() { "" } else { ", it registers with name server " };
        let booted = format!("The broker[{name}, {}] boot success. serializeType=JSON", running.address);
        let second_line = second_line.map(|it| format!("\n{it}")).unwrap_or_default();
        serving(&format!("{booted}{registers}{nameservers}{second_line}"));
        match controller {
            Some(controller) => controller.finished(running, stop).await,
            None => running.finished().await,
        }
    })
}

/// Reads the configuration again on each SIGHUP, and gives the broker its `namesrvAddr`.
async fn follow_nameservers(args: BrokerArgs, mut hangup: Signal, broker: watch::Sender<Option<String>>) {
    while hangup.recv().await.is_some() {
        match Configuration::read(&args).and_then(Configuration::checked).map(|it| it.broker.config) {
            // A file that is being written may be empty.
            Ok(config) if config.nameservers().is_empty() => {
                tracing::warn!("the nameservers stay as they are: `namesrvAddr` is not set");
            }
            Ok(config) => {
                tracing::info!(nameservers = config.nameservers().join(";"), "`namesrvAddr` was read again");
                broker.send_replace(config.namesrv_addr);
            }
            Err(mistakes) => tracing::warn!("the nameservers stay as they are: {mistakes}"),
        }
    }
}

/// The configuration of the broker, and those of a proxy and of a DLedger group's controller in its process.
struct Configuration {
    broker: Loaded<broker::Config>,
    controller: Option<Loaded<controller::Config>>,
    proxy: Option<proxy::RemotingConfig>,
}

impl Configuration {
    fn read(args: &BrokerArgs) -> Result<Configuration, Mistakes> {
        let sources = args.sources()?;
        let mut broker = sources.read::<broker::Config>();
        broker.config = broker.config.named();
        broker.remarks.extend(broker.config.remarks());
        broker.remarks.extend(broker.config.beyond_limits());
        broker.remarks.extend(broker.config.unused_archive());
        broker.config = broker.config.within_limits();
        let proxy = local_proxy::read(&sources, &mut broker);
        let root = broker.config.root();
        broker.remarks.extend(broker.unknown.iter().filter_map(|it| ignored_keys::misplaced(it, &root)));
        let controller = dledger::read(&sources, &broker);
        Ok(Configuration { broker, controller, proxy })
    }

    /// The keys that neither the broker nor its controller knows.
    fn ignored(&self) -> Vec<UnknownKey> {
        let is_ignored = |key: &&UnknownKey| {
            self.controller.as_ref().is_none_or(|it| it.unknown.iter().any(|other| other.origin == key.origin))
        };
        self.broker.unknown.iter().filter(is_ignored).cloned().collect()
    }

    /// Fails with the mistakes of both configurations, each only once.
    fn checked(self) -> Result<Configuration, Mistakes> {
        let Configuration { mut broker, controller, proxy } = self;
        let mut problems: Vec<_> = broker.config.problems().iter().map(ToString::to_string).collect();
        problems.extend(broker.config.check_new_broker(&broker.origins).err().map(|it| it.to_string()));
        problems.extend(proxy.iter().flat_map(proxy::RemotingConfig::problems));
        broker.mistakes.extend(ignored_keys::transactions_in_rocksdb(&broker.unknown));
        if let Some(embedded) = &controller {
            // Many of the controller's values follow from the broker's, and are as wrong as these.
            if problems.is_empty() {
                problems = dledger::problems(&embedded.config);
            }
            let theirs: Vec<_> = embedded.mistakes.iter().filter(|it| !broker.mistakes.contains(it)).cloned().collect();
            broker.mistakes.extend(theirs);
            broker.origins.extend(embedded.origins.clone());
        }
        Ok(Configuration { broker: broker.checked(problems)?, controller, proxy })
    }
}

/// Runs the supervisor. The child reads the file again, and logs the warnings about it.
fn supervised(args: &BrokerArgs) -> ExitCode {
    let run = || supervise::run(&Configuration::read(args)?.checked()?.broker.config.addressed().config);
    run().inspect(|_| node::telemetry::flush()).unwrap_or_else(|error| finish("mqbroker", Err(error)))
}
