//! A broker without sockets and threads, which registers with no nameserver. The simulation runs it: what it
//! answers, copies, forwards and delivers is what a broker does.

use crate::access_control::AccessControl;
use crate::disk::provenance::loss;
use crate::disk::retention::{self, Cleaning, FreeSpace};
use crate::grpc::FrontEnd;
use crate::peers::repair;
use crate::remoting::Rpc;
use crate::server::Server;
use crate::{backup, packs, services};
use anyhow::Context;
use archive::Bucket;
use catalog::Catalog;
use config::Config;
use futures_util::FutureExt;
use ha::{DetachedReplica, HaConfig, Replication, RoleRequests};
use node::access::Access;
use node::grpc::{Channel, Peer, Service};
use node::remoting::{Client, ClientOptions, Connection, Connector, Handler, PipelineReply, Reply};
use node::task;
use proto::remoting::Frame;
use std::net::SocketAddr;
use std::sync::Arc;
use store::{AgeOf, Recovery, Store, StoreError};
use tokio_util::sync::CancellationToken;

/// What a broker is made of. The caller runs the replica and the store's background tasks.
pub struct Parts {
    pub config: Config,
    pub store: Arc<Store>,
    pub recovery: Recovery,
    pub replica: DetachedReplica,
    pub connector: Connector,
    /// Takes the place of the one that `config` names. Only a broker with one writes packs.
    pub bucket: Option<Arc<dyn Bucket>>,
}

pub struct Embedded {
    rpc: Arc<Rpc>,
    grpc: Arc<FrontEnd>,
    /// Sends the replica's requests to the controllers.
    pub requests: RoleRequests,
}

impl Embedded {
    /// Loads the tables and starts the tasks. Needs a simulated executor ([`node::task::simulate`]) and a tokio
    /// runtime, whose clock the caller drives.
    pub fn start(parts: Parts) -> anyhow::Result<Embedded> {
        let Parts { config, store, recovery, replica, connector, bucket } = parts;
        let address = config.address(config.listen_port)?;
        let store_host: SocketAddr = address.parse().context("brokerIP1 is an IP address in a simulation")?;
        let (catalog, writer) = Catalog::load(config.catalog(store.max_offset())?)?;
        task::spawn(writer.always_journaling().run_as_task());
        let client = Client::new(ClientOptions { connector: Some(connector), ..ClientOptions::default() });
        let ha_config = HaConfig { loss: loss(&recovery, &catalog), ..config.ha(config.listen_port)? };
        let (replication, requests) = Replication::detached(ha_config, store.clone(), &client, replica);
        let parts = queues::Parts { config, address, store_host, store, replication, catalog };
        let server = Server::new(parts, AccessControl::default(), client.clone());
        let rpc = Arc::new(Rpc { server, access: Access::new(None, Vec::new()) });
        let never = CancellationToken::new();
        for service in services(&rpc.server, &client, &never) {
            task::spawn(service);
        }
        task::spawn(repair::run(rpc.server.clone(), client.clone(), never.clone()));
        if let Some(bucket) = bucket {
            rpc.server.shelves.bucket.get_or_init(|| bucket.clone());
            task::spawn(packs::run(rpc.server.clone(), client, never.clone()));
            task::spawn(backup::run(rpc.server.clone(), Arc::new(move || Ok(bucket.clone())), never));
        }
        Ok(Embedded { grpc: FrontEnd::new(rpc.server.clone()), rpc, requests })
    }

    /// Answers a request as it would come from a socket.
    pub fn handle(&self, connection: &Arc<Connection>, command: Frame) -> Reply {
        self.rpc.handle(connection, command)
    }

    /// Answers requests as if they had come in one read.
    pub fn handle_read(&self, connection: &Arc<Connection>, frames: Vec<Frame>) -> Vec<Reply> {
        let mut replies = Vec::new();
        for run in frames.chunk_by(|one, next| self.rpc.joins_pipeline(one) && self.rpc.joins_pipeline(next)) {
            if let [only] = run {
                replies.push(self.handle(connection, only.clone()));
                continue;
            }
            let PipelineReply { shared, single } = self.rpc.handle_pipeline(connection, run.to_vec());
            if let Some(answers) = shared.map(FutureExt::shared) {
                let reply = |index: usize| Reply::Later(answers.clone().map(move |it| it[index].clone()).boxed());
                replies.extend((0..run.len() - single.len()).map(reply));
            }
            replies.extend(single);
        }
        replies
    }

    /// Returns what answers the gRPC calls of a new connection.
    pub fn accept(&self, peer: Peer) -> Option<Arc<dyn Channel>> {
        self.grpc.clone().accept(peer)
    }

    pub fn closed(&self, connection: &Arc<Connection>) {
        self.rpc.closed(connection);
    }

    pub fn replication(&self) -> &Replication {
        &self.rpc.server.broker.replication
    }

    /// Deletes the files that have expired at `now_ms`, in milliseconds since 1970. A slave does not ask its master
    /// first, as if its disk were almost full. Files with dead letters go at a later call.
    pub fn clean(&self, now_ms: i64, free: FreeSpace) -> Result<usize, StoreError> {
        let broker = &self.rpc.server.broker;
        let needed_from = retention::copied_to(&self.replication().status()).min(backup::needed_from(broker));
        let cleaning = Cleaning { now_ms, free, age: AgeOf::File, needed_from };
        task::spawn(retention::move_dead_letters(broker.clone(), cleaning));
        retention::clean(broker, cleaning)
    }

    /// Whether every message that the log had when this replica became master is confirmed and in its queue.
    pub fn has_caught_up(&self) -> bool {
        self.rpc.server.broker.replica.has_caught_up()
    }

    /// The names of all topics.
    pub fn topics(&self) -> Vec<Arc<str>> {
        self.rpc.server.broker.catalog.settings().topics.names().cloned().collect()
    }

    /// What groups were moved past, although nobody has asked for it.
    pub fn skips(&self) -> Vec<proto::body::Skipped> {
        self.rpc.server.broker.groups.recent_skips()
    }

    pub fn catalog(&self) -> &Catalog {
        &self.rpc.server.broker.catalog
    }
}
