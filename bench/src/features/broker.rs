//! One broker without controllers, slaves and nameservers, and the clients that are connected to it.

use super::requests::send;
use crate::figures::resident_mib;
use crate::rounds::Place;
use admin::mqbench::quick_start::{Form, Lifetime, Node, Ports, Process, QuickStart};
use anyhow::{Context, bail};
use node::remoting::{Client, ClientOptions};
use proto::code::response;
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::{Duration, Instant};

const NODE: Node = Node::Broker(0);
/// Each client has a connection of its own.
const CLIENTS: usize = 4;
/// Waiting longer than this for anything is an error.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(2);
/// After this time the memory of a broker without load does not change any more.
const IDLE: Duration = Duration::from_secs(3);
/// The topic to which a message is sent to see whether the broker serves.
const PROBE: &str = "features-probe";

/// Clones are cheap and share the connections.
#[derive(Clone)]
pub struct Clients {
    pub address: Arc<str>,
    all: Arc<Vec<Client>>,
}

impl Clients {
    pub fn new(address: &str, options: &ClientOptions) -> Clients {
        Clients { address: address.into(), all: Arc::new((0..CLIENTS).map(|_| Client::new(options.clone())).collect()) }
    }

    /// Sends a request over the connection that this worker uses.
    pub async fn call(&self, worker: usize, request: Frame) -> anyhow::Result<Frame> {
        Ok(self.all[worker % CLIENTS].call(&self.address, request, TIMEOUT).await?)
    }

    /// As [`Clients::call`], but an answer other than success is an error.
    pub async fn succeed(&self, worker: usize, request: Frame) -> anyhow::Result<Frame> {
        let code = request.code;
        let answer = self.call(worker, request).await?;
        if answer.code != response::SUCCESS {
            bail!("request {code} was answered {}: {}", answer.code, answer.remark.unwrap_or_default());
        }
        Ok(answer)
    }
}

pub struct Broker {
    cluster: QuickStart,
    pub process: Process,
    pub clients: Clients,
}

impl Broker {
    /// Starts a broker whose files are in `name`. `keys` are lines of its configuration file.
    pub async fn start(place: &Place<'_>, name: &str, keys: &[&str], options: ClientOptions) -> anyhow::Result<Broker> {
        let folder = place.folder.join(name);
        let cluster = QuickStart::lay_out(&folder, &place.programs, Ports::free()?, Form::Controllers)?;
        let (port, ha, store) = (cluster.ports.brokers[0], cluster.ports.ha[0], folder.join("data/features"));
        let own = format!(
            "brokerName=features\nlistenPort={port}\nhaListenPort={ha}\nbindAddress=127.0.0.1\nbrokerIP1=127.0.0.1\n\
             enableVipListener=false\nstorePathRootDir={}\n",
            store.display()
        );
        std::fs::write(cluster.conf_file(NODE), own + &keys.join("\n") + "\n").context("cannot write a file")?;
        let clients = Clients::new(&format!("127.0.0.1:{port}"), &options);
        let process = cluster.start(NODE, Lifetime::WithUs)?;
        let mut broker = Broker { cluster, process, clients };
        broker.wait_until_it_serves().await?;
        Ok(broker)
    }

    async fn wait_until_it_serves(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while let Err(why) = self.clients.succeed(0, send(PROBE, 0, "", "x")).await {
            self.process.check_running()?;
            if Instant::now() > deadline {
                return Err(why.context("the broker does not serve"));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Stops the broker and starts it again. Returns the time from its start until it has acknowledged a message.
    pub async fn restart(&mut self) -> anyhow::Result<Duration> {
        self.process.stop()?;
        let began = Instant::now();
        self.process = self.cluster.start(NODE, Lifetime::WithUs)?;
        self.wait_until_it_serves().await?;
        Ok(began.elapsed())
    }

    pub async fn idle_mib(&self) -> anyhow::Result<f64> {
        tokio::time::sleep(IDLE).await;
        resident_mib(self.process.pid())
    }
}
