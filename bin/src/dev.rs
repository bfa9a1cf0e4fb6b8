//! `baton dev`: a nameserver and a broker in one process, for a laptop or a test suite.

mod folder;

use crate::{Program, ServerArgs, local_proxy, report, serve, serving};
use anyhow::{Context, bail};
use client::{Admin, AdminOptions};
use folder::Folder;
use node::properties::{Loaded, Sources};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::level_filters::LevelFilter;

const USUAL_PORT: u16 = 9876;
const REGISTERS_WITHIN: Duration = Duration::from_secs(30);

/// In what the broker differs from `mqbroker`.
const SETTINGS: &str = include_str!("dev/broker.conf");

#[derive(Debug, clap::Args)]
#[command(after_long_help = format!("The broker has these settings:\n\n{SETTINGS}"))]
pub struct DevArgs {
    /// Keep messages, topics and offsets in this folder [default: nothing is kept]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// The nameserver's port. With another one the broker takes a free port. With 0 both do, and are printed as JSON
    #[arg(long, default_value_t = USUAL_PORT)]
    port: u16,
    /// Listen on this address; 0.0.0.0 lets other hosts in, without a password
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    bind: IpAddr,
    /// Settings of the broker, as in its file
    #[arg(value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

pub fn main(args: &DevArgs) -> ExitCode {
    node::telemetry::init_at(LevelFilter::WARN);
    serve("baton dev", 2, async |stop| {
        let folder = Folder::open(args.dir.as_deref())?;
        // Unlike the servers, it ends with its terminal.
        let (mut hangup, on_hangup) = (signal(SignalKind::hangup())?, stop.clone());
        if std::io::IsTerminal::is_terminal(&std::io::stdout()) {
            tokio::spawn(async move { hangup.recv().await.inspect(|()| on_hangup.cancel()) });
        }
        run(args, folder.path(), stop).await
    })
}

async fn run(args: &DevArgs, folder: &Path, stop: CancellationToken) -> anyhow::Result<()> {
    let DevConfig { broker: mut config, proxy } = args.config(folder)?;
    args.check_ports(&mut config)?;
    let nameserver = namesrv::Config {
        bind_address: if args.bind.is_ipv6() { format!("[{}]", args.bind) } else { args.bind.to_string() },
        listen_port: args.port,
        rocketmq_home: folder.display().to_string(),
        access: node::access::Settings {
            trusted_networks: config.access.trusted_networks.clone(),
            ..Default::default()
        },
        creates_topics: config.auto_create_topic_enable,
        ..namesrv::Config::default()
    };
    let console = crate::console::of_broker(&config)?;
    // The broker unregisters when it stops, so the nameserver has to outlast it.
    let last = CancellationToken::new();
    let nameserver = namesrv::start_with(nameserver, console.clone(), last.clone()).await?;
    let namesrv = SocketAddr::new(args.own_ip(), nameserver.address.port());
    config.namesrv_addr = Some(namesrv.to_string());
    let grpc_port = config.grpc_port();
    let proxy = proxy.map(|remoting| local_proxy::config(&config, remoting));
    let running = broker::start_with(config, console, stop.clone()).await?;
    tokio::time::timeout(REGISTERS_WITHIN, registered(namesrv)).await.context("the broker has not registered")??;
    let grpc = grpc_port.map_or_else(|| running.address.clone(), |it| SocketAddr::new(args.own_ip(), it).to_string());
    let remoting = match proxy {
        Some(config) => local_proxy::start(config, &running, &stop).await?.remoting_address,
        None => None,
    };
    let remoting = remoting.map(|address| SocketAddr::new(args.own_ip(), address.port()));
    serving(&args.announcement(namesrv, &running.address, &grpc, remoting));
    let ended = running.finished().await;
    last.cancel();
    ended.and(nameserver.finished().await)
}

async fn registered(namesrv: SocketAddr) -> anyhow::Result<()> {
    let admin = Admin::new(AdminOptions { namesrv: vec![namesrv.to_string()], ..AdminOptions::default() });
    while admin.cluster_info().await?.broker_addr_table.is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

struct DevConfig {
    broker: broker::Config,
    proxy: Option<proxy::RemotingConfig>,
}

impl DevArgs {
    fn own_ip(&self) -> IpAddr {
        if self.bind.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { self.bind }
    }

    fn config(&self, folder: &Path) -> anyhow::Result<DevConfig> {
        let mut sources = Sources::default();
        sources.text("baton dev", SETTINGS);
        let ports =
            if self.port == USUAL_PORT { "grpcServerPort=8081\nremotingListenPort=8080" } else { "listenPort=0" };
        sources.text("baton dev", ports);
        // Nothing in a temporary folder is meant to outlive the process.
        if self.dir.is_none() {
            sources.text("baton dev", "flushDiskType=ASYNC_FLUSH");
        }
        // `--bind` asks for other hosts.
        sources.text("baton dev", "trustedNetworks=0.0.0.0/0");
        sources.variable("BATON_TRUSTED_NETWORKS", "trustedNetworks");
        ServerArgs::add_settings(&self.settings, &mut sources)?;
        for (key, instead) in [("storePathRootDir", "--dir"), ("bindAddress", "--bind"), ("namesrvAddr", "--port")] {
            anyhow::ensure!(!sources.has(key), "`{key}` cannot be set here: use {instead}");
        }
        let mut loaded: Loaded<broker::Config> = sources.read();
        let proxy = local_proxy::read(&sources, &mut loaded);
        report(&[Program::Broker], &[], &loaded.unknown);
        let config = &mut loaded.config;
        config.store_path_root_dir = Some(folder.join(folder::STORE).display().to_string());
        config.bind_address = self.bind.to_string();
        // Even the address that a user names is only for clients: this process may not reach it.
        let told = config.broker_ip1.replace(self.own_ip().to_string());
        let told = told.as_deref().unwrap_or(proto::network::NAMESERVERS_HOST);
        config.broker_address_by_network.insert_str(0, &format!("0.0.0.0/0={told};::/0={told};"));
        let mut problems: Vec<_> = config.problems().iter().map(ToString::to_string).collect();
        problems.extend(proxy.iter().flat_map(proxy::RemotingConfig::problems));
        Ok(DevConfig { broker: loaded.checked(problems)?.config, proxy })
    }

    /// Many other programs for developers listen on 8081, so it is given up. gRPC is on the broker's port, too.
    fn check_ports(&self, config: &mut broker::Config) -> anyhow::Result<()> {
        let is_taken = |port: &u16| {
            TcpListener::bind((self.bind, *port)).is_err_and(|it| it.kind() == std::io::ErrorKind::AddrInUse)
        };
        if let Some(port) = [self.port, config.listen_port].into_iter().find(is_taken) {
            bail!("port {port} is taken: stop the RocketMQ or Baton that has it, or choose other ports with --port");
        }
        if let Some(port) = config.grpc_port().filter(is_taken) {
            tracing::warn!("port {port} is taken, so gRPC clients have to use the broker's port");
            config.grpc_server_port = 0;
        }
        Ok(())
    }

    fn announcement(&self, namesrv: SocketAddr, broker: &str, grpc: &str, proxy: Option<SocketAddr>) -> String {
        let console = format!("http://{namesrv}/");
        let option = match self.port {
            0 => {
                return serde_json::json!({ "namesrv": namesrv, "broker": broker, "grpc": grpc, "console": console })
                    .to_string();
            }
            USUAL_PORT if namesrv.ip() == Ipv4Addr::LOCALHOST => String::new(),
            _ => format!(" -n {namesrv}"),
        };
        let data =
            self.dir.as_ref().map_or("deleted at the end; --dir FOLDER keeps it".into(), |it| it.to_string_lossy());
        let proxy = proxy.map(|address| format!("\n  proxy       {address}")).unwrap_or_default();
        // Test harnesses wait for RocketMQ's words.
        format!(
            "Baton for development: boot success

  console     {console}
  gRPC        {grpc}
  nameserver  {namesrv}
  broker      {broker}{proxy}
  data        {data}

Try `baton send{option} orders hello` and `baton tail{option} orders`. Ctrl-C stops it."
        )
    }
}
