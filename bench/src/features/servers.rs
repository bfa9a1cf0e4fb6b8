//! The servers of one cell, and the connection to them.

use super::grpc::Grpc;
use super::remoting::Remoting;
use crate::clients::Clients;
use crate::measuring::{TIMEOUT, admin, processor_time, until};
use crate::pair::{Cluster, Variant};
use admin::mqbench::quick_start::{BROKER_SET, Node, QuickStart};
use anyhow::{Context, ensure};
use baton_tests::cluster::{free_port, free_proxy_port};
use baton_tests::process::Process;
use client::Admin;
use node::remoting::ClientOptions;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// The quick start's files change this default.
const LOG_FILE_SIZE: &str = "mappedFileSizeCommitLog=1073741824";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Interface {
    Remoting,
    Grpc,
    /// Remoting through mqproxy
    Proxy,
}

pub enum Link {
    Remoting(Remoting),
    Grpc(Grpc),
}

/// The processes end when this is dropped.
pub struct Servers {
    pub link: Arc<Link>,
    pub admin: Admin,
    /// The master's address.
    pub master: String,
    _proxy: Option<Process>,
    cluster: Cluster,
}

impl Servers {
    pub async fn start(programs: PathBuf, keys: &[String], interface: Interface) -> anyhow::Result<Servers> {
        let broker_keys = [&[LOG_FILE_SIZE.to_owned()], keys].concat();
        let cluster = Cluster::start(&Variant { label: "features", programs, broker_keys }).await?;
        let admin = admin(&cluster.files).with_timeout(TIMEOUT);
        let master = admin.master_address(BROKER_SET).await?.context("the set has no master")?;
        let remoting = |address: &str| Link::Remoting(Remoting(Clients::new(address, &ClientOptions::default())));
        let (link, proxy) = match interface {
            Interface::Remoting => (remoting(&master), None),
            Interface::Grpc => (Link::Grpc(Grpc::connect(&master).await?), None),
            Interface::Proxy => {
                let (address, proxy) = start_proxy(&cluster.files).await?;
                (remoting(&address), Some(proxy))
            }
        };
        Ok(Servers { link: Arc::new(link), admin, master, _proxy: proxy, cluster })
    }

    /// Returns the number of messages in a topic.
    pub async fn stored(&self, topic: &str) -> anyhow::Result<u64> {
        let queues = self.admin.topic_stats(&self.master, topic).await?.offset_table;
        Ok(queues.iter().map(|(_, offsets)| offsets.max_offset as u64).sum())
    }

    pub fn brokers_time(&self) -> anyhow::Result<Duration> {
        let brokers = self.cluster.processes.iter().filter(|it| matches!(it.node, Node::Broker(_)));
        brokers.map(|it| processor_time(it.pid())).sum()
    }

    pub fn master_pid(&self) -> anyhow::Result<u32> {
        let node = self.cluster.files.ports.broker_addresses().iter().position(|it| *it == self.master);
        let process = self.cluster.processes.iter().find(|it| Some(it.node) == node.map(Node::Broker));
        Ok(process.context("the master is none of the brokers")?.pid())
    }
}

/// Returns its address for remoting, too.
async fn start_proxy(files: &QuickStart) -> anyhow::Result<(String, Process)> {
    let (program, port) = (files.programs.join("mqproxy"), free_proxy_port());
    ensure!(program.is_file(), "{}: not there", program.display());
    let mut command = Command::new(program);
    command.args(["-n", &files.ports.namesrv_address(), "bindAddress=127.0.0.1"]).env("HOME", &files.folder);
    command.args([format!("remotingListenPort={port}"), format!("grpcServerPort={}", free_port())]);
    let proxy = Process::start("mqproxy", command, &files.folder.join("logs/proxy.log"));
    let started = until("the proxy starts", async || proxy.output().contains("startup successfully")).await;
    started.with_context(|| proxy.output())?;
    Ok((format!("127.0.0.1:{port}"), proxy))
}
