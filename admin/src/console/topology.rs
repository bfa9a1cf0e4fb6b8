//! Finds the servers of the cluster. It begins with this server's `/status.json`, and reads that of each server which
//! another one names. No address comes from a browser.

use super::Options;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::{Request, Uri};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::tls::ClientTls;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout_at};
use tower::ServiceExt;

const PATH: &str = "/status.json";
/// All browsers share a topology for this time, and for [`REST_PER_SERVER`] longer with each of its servers.
const FRESH_FOR: Duration = Duration::from_millis(500);
const REST_PER_SERVER: Duration = Duration::from_millis(10);
/// For one server, and for all.
const TIMEOUT: Duration = Duration::from_millis(1500);
const DEADLINE: Duration = Duration::from_secs(5);
const CONNECTIONS: usize = 32;
/// Bytes that all statuses may take when they are parsed, and about those of one value in them.
const MEMORY: usize = 64 << 20;
const VALUE: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Nameserver,
    Controller,
    Broker,
}

impl Kind {
    fn of(status: &Value) -> Option<Kind> {
        let marks = [("liveReplicas", Kind::Nameserver), ("selfId", Kind::Controller), ("haAddress", Kind::Broker)];
        marks.into_iter().find(|it| status.get(it.0).is_some()).map(|it| it.1)
    }

    /// How many such servers are asked, and how many bytes of each are read. Anybody may have registered them.
    fn limits(self) -> (usize, u64) {
        match self {
            Kind::Nameserver => (16, 1 << 20),
            Kind::Controller => (16, 4 << 20),
            Kind::Broker => (512, 256 << 10),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Server {
    pub kind: Kind,
    pub address: String,
    /// Null if there is an `error`.
    pub status: Value,
    error: Option<String>,
}

impl Server {
    /// The servers that this one names.
    fn named(&self) -> Vec<(Kind, String)> {
        let status = &self.status;
        let registered = items(&status["cluster"]["brokerAddrTable"]).flat_map(|it| items(&it["brokerAddrs"]));
        let replicas = items(&status["brokerSets"]).flat_map(|it| items(&it["replicas"]));
        let alive = replicas.filter(|it| it["alive"] == true).map(|it| &it["address"]);
        let brokers = registered.chain(alive).chain([&status["master"]]).map(|it| (Kind::Broker, it));
        let controllers = items(&status["controllers"]).chain(items(&status["peers"])).map(|it| (Kind::Controller, it));
        let nameservers = items(&status["nameservers"]).map(|it| (Kind::Nameserver, it));
        let all = nameservers.chain(controllers).chain(brokers);
        all.filter_map(|(kind, address)| Some((kind, address.as_str()?.to_owned()))).collect()
    }

    /// Whether other hosts can register a broker there without the shared secret.
    fn is_open(&self) -> bool {
        let listens = self.status["bindAddress"].as_str().unwrap_or(&self.address);
        let registers = self.kind != Kind::Broker && self.error.is_none();
        let is_reached = self.status["trustsOtherHosts"] != false && !listens.starts_with("127.");
        registers && self.status["demandsSecret"] != true && is_reached
    }

    pub fn checks_users(&self) -> bool {
        self.status["accessControl"] == true
    }
}

/// The values of an array or an object.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|it| it.values()))
}

pub(super) struct Topology {
    /// The console's own server is the first.
    servers: Vec<Server>,
    /// What the page gets.
    pub json: Bytes,
}

impl Topology {
    fn new(mut servers: Vec<Server>, at_ms: i64, options: &Options) -> Topology {
        servers[1..].sort_by(|a, b| a.address.cmp(&b.address));
        let leaders = servers.iter().filter(|it| it.status["isLeader"] == true);
        let led: Vec<_> = leaders.map(|it| it.status["peers"].clone()).collect();
        // A follower's tables are as large as its leader's, and older.
        for it in servers.iter_mut().filter(|it| it.status["isLeader"] == false && led.contains(&it.status["peers"])) {
            ["brokerSets", "events", "memberChanges"].into_iter().for_each(|table| it.status[table] = Value::Null);
        }
        let build = proto::release::Release::own().build;
        let json = json!({ "atMs": at_ms, "build": build, "mode": options.mode, "servers": servers });
        Topology { json: json.to_string().into(), servers }
    }

    pub fn own(&self) -> &Server {
        &self.servers[0]
    }

    pub fn open_registry(&self) -> Option<&Server> {
        self.servers.iter().find(|it| it.is_open())
    }

    fn all(&self, kind: Kind) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(move |it| it.kind == kind)
    }

    /// In the order in which to try them. A certificate may lack the address at which the browser has come.
    pub fn nameservers(&self, tls: Option<&ClientTls>) -> Vec<String> {
        let mut all: Vec<_> = self.all(Kind::Nameserver).collect();
        all.sort_by_key(|it| (it.error.is_some(), tls.is_some() && it.address == self.own().address));
        all.into_iter().map(|it| it.address.clone()).collect()
    }

    /// The brokers that check a browser's address. Others would grant it what they grant this server's.
    pub fn brokers(&self) -> impl Iterator<Item = &Server> {
        self.all(Kind::Broker).filter(|it| it.status["accessControl"].is_boolean())
    }

    /// One replica of each broker set, if possible its newest master.
    pub fn sets(&self) -> BTreeMap<&str, &Server> {
        let mut all: Vec<_> = self.brokers().collect();
        all.sort_by_key(|it| (it.status["role"] == "master", it.status["masterEpoch"].as_i64()));
        all.into_iter().filter_map(|it| Some((it.status["brokerName"].as_str()?, it))).collect()
    }

    /// The broker sets that nameservers and controllers name, with their clusters.
    pub fn known_sets(&self) -> BTreeMap<String, String> {
        let registered = self.servers.iter().flat_map(|it| items(&it.status["cluster"]["brokerAddrTable"]));
        let controlled = self.servers.iter().flat_map(|it| items(&it.status["brokerSets"]));
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let named =
            |set: &Value| Some((text(&set["brokerName"])?, text(&set["cluster"]).or(text(&set["clusterName"]))?));
        registered.chain(controlled).filter_map(named).collect()
    }

    /// The controller that decides about a broker set.
    pub fn leader_of(&self, set: &str) -> Option<&Server> {
        let leaders = self.all(Kind::Controller).filter(|it| it.status["isLeader"] == true);
        let knowing = leaders.filter(|it| items(&it.status["brokerSets"]).any(|it| it["brokerName"] == set));
        knowing.max_by_key(|it| it.status["term"].as_u64())
    }
}

pub(super) struct Cache {
    /// The routes of the console's own server.
    own: Router,
    /// With the time at which it expires.
    last: parking_lot::Mutex<Option<(Arc<Topology>, Instant)>>,
    renewal: Mutex<()>,
}

impl Cache {
    pub fn new(own: Router) -> Cache {
        Cache { own, last: Default::default(), renewal: Mutex::default() }
    }

    pub async fn get(&self, local: SocketAddr, options: &Options) -> Arc<Topology> {
        // A server that hangs delays each renewal. Only one call has to wait for that.
        let recent = self.last.lock().clone().filter(|it| it.1 + DEADLINE > Instant::now());
        let _renewal = match (self.renewal.try_lock(), recent) {
            (Ok(renewal), _) => renewal,
            (Err(_), Some((topology, _))) => return topology,
            (Err(_), None) => self.renewal.lock().await,
        };
        let last = self.last.lock().clone();
        if let Some((topology, _)) = last.as_ref().filter(|it| it.1 > Instant::now()) {
            return topology.clone();
        }
        let (at_ms, own) = (node::clock::wall_ms(), self.own_server(local).await);
        let mut named = own.named();
        if named.is_empty() {
            // A nameserver has lost its last broker. The controllers can tell why.
            let controllers = last.iter().flat_map(|it| it.0.all(Kind::Controller)).filter(|it| it.error.is_none());
            named.extend(controllers.map(|it| (it.kind, it.address.clone())));
        }
        let topology = Arc::new(Topology::new(discover(own, named, options).await, at_ms, options));
        let expires = Instant::now() + FRESH_FOR + REST_PER_SERVER * topology.servers.len() as u32;
        *self.last.lock() = Some((topology.clone(), expires));
        topology
    }

    /// It needs no connection, for which the server might demand a certificate.
    async fn own_server(&self, local: SocketAddr) -> Server {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static(PATH);
        let Ok(answer) = self.own.clone().oneshot(request).await;
        let body = axum::body::to_bytes(answer.into_body(), usize::MAX).await.unwrap_or_default();
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        let address = status["selfId"].as_str().map_or(&status["address"], |id| &status["peers"][id]);
        let address = address.as_str().map_or_else(|| local.to_string(), str::to_owned);
        Server { kind: Kind::of(&status).unwrap_or(Kind::Broker), address, status, error: None }
    }
}

async fn discover(own: Server, mut named: Vec<(Kind, String)>, options: &Options) -> Vec<Server> {
    let (deadline, connections) = (Instant::now() + DEADLINE, &Semaphore::new(CONNECTIONS));
    let memory = &Semaphore::new(MEMORY);
    let ask = |kind, address: String| async move {
        let _connection = connections.acquire().await;
        let status =
            timeout_at(deadline.min(Instant::now() + TIMEOUT), status_of(kind, &address, options, memory)).await;
        let status = status.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        Server { kind, address, error: status.as_ref().err().cloned(), status: status.unwrap_or_default() }
    };
    let mut asked = BTreeMap::from([(own.kind, BTreeSet::from([own.address.clone()]))]);
    let (mut servers, mut answers) = (vec![own], FuturesUnordered::new());
    loop {
        for (kind, address) in named {
            let asked = asked.entry(kind).or_default();
            if asked.len() < kind.limits().0 && asked.insert(address.clone()) {
                answers.push(ask(kind, address));
            }
        }
        let Some(server) = answers.next().await else { return servers };
        named = server.named();
        servers.push(server);
    }
}

async fn status_of(kind: Kind, address: &str, options: &Options, memory: &Semaphore) -> Result<Value, String> {
    let body = options.fetch(address, PATH, kind.limits().1).await.map_err(|it| it.to_string())?;
    let size: usize = body.iter().flatten().map(|it| if b",[{".contains(it) { VALUE } else { 1 }).sum();
    memory.try_acquire_many(size as u32).map_err(|_| "the statuses are too large for the console")?.forget();
    let status = body.and_then(|it| serde_json::from_slice(&it).ok()).filter(|it| Kind::of(it) == Some(kind));
    status.ok_or_else(|| "it tells no status; it is starting, or is RocketMQ's".to_owned())
}
