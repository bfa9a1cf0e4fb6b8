//! Two clusters of three strict replicas, which differ in their programs or keys, and are measured in turn.

use crate::clients::Clients;
use crate::measuring::{add_broker_keys, admin, status_mib};
use crate::requests::create_topics;
use crate::sends::QUEUES;
use admin::mqbench::demo;
use admin::mqbench::quick_start::{Form, Lifetime, Ports, Process, QuickStart};
use anyhow::Context;
use node::remoting::ClientOptions;
use std::path::PathBuf;
use tempfile::TempDir;

/// One side of the comparison.
pub struct Variant {
    pub label: &'static str,
    pub programs: PathBuf,
    pub broker_keys: Vec<String>,
}

/// The processes end when this is dropped.
pub struct Cluster {
    pub label: &'static str,
    pub processes: Vec<Process>,
    pub files: QuickStart,
    /// It is dropped last, because the processes write into it.
    _folder: TempDir,
}

impl Cluster {
    pub async fn start(variant: &Variant) -> anyhow::Result<Cluster> {
        let folder = tempfile::Builder::new().prefix("baton-bench-").tempdir().context("cannot make a folder")?;
        let files = QuickStart::lay_out(folder.path(), &variant.programs, Ports::free()?, Form::Controllers)?;
        add_broker_keys(&files, &variant.broker_keys)?;
        let processes = demo::start(&files, Lifetime::WithUs).await?;
        Ok(Cluster { label: variant.label, processes, files, _folder: folder })
    }

    /// Creates the topics, and returns clients of the master.
    pub async fn master_with_topics(&self, topics: &[&str]) -> anyhow::Result<Clients> {
        let master = admin(&self.files).master_address(self.files.form.broker_set()).await?;
        let clients = Clients::new(&master.context("the set has no master")?, &ClientOptions::default());
        clients.succeed(0, create_topics(topics.iter().map(|topic| (*topic).to_owned()), QUEUES)).await?;
        Ok(clients)
    }

    pub fn most_anonymous_mib(&self) -> anyhow::Result<f64> {
        self.processes.iter().try_fold(0.0, |most, process| Ok(status_mib(process.pid(), "RssAnon:")?.max(most)))
    }
}

pub async fn start_both([first, second]: &[Variant; 2]) -> anyhow::Result<[Cluster; 2]> {
    Ok([Cluster::start(first).await?, Cluster::start(second).await?])
}
