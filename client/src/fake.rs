//! Nameservers and brokers for the tests, with real sockets and scripted answers.

use bytes::Bytes;
use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use parking_lot::Mutex;
use proto::body::{BrokerData, QueueData, TopicRouteData};
use proto::code::{request, response};
use proto::header::SendMessageRequest;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_util::sync::{CancellationToken, DropGuard};

type Script = dyn Fn(&Arc<Connection>, Frame) -> Reply + Send + Sync;

struct Scripted(Box<Script>);

impl Handler for Scripted {
    fn handle(&self, connection: &Arc<Connection>, request: Frame) -> Reply {
        (self.0)(connection, request)
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

/// Serves until it is dropped.
pub(crate) struct Server {
    pub(crate) address: String,
    _stop: DropGuard,
}

impl Server {
    pub(crate) async fn start(script: impl Fn(&Arc<Connection>, Frame) -> Reply + Send + Sync + 'static) -> Server {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local.to_string();
        let stop = CancellationToken::new();
        tokio::spawn(listener.serve(Arc::new(Scripted(Box::new(script))), None, Limits::default(), stop.clone()));
        Server { address, _stop: stop.drop_guard() }
    }
}

/// Returns an address that refuses connections.
pub(crate) fn refusing_address() -> String {
    std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

/// A nameserver whose routes the test can change.
pub(crate) struct Namesrv {
    server: Server,
    routes: Arc<Mutex<BTreeMap<String, TopicRouteData>>>,
    lookups: Arc<AtomicUsize>,
}

impl Namesrv {
    pub(crate) async fn start() -> Namesrv {
        let routes = Arc::new(Mutex::new(BTreeMap::<String, TopicRouteData>::new()));
        let lookups = Arc::new(AtomicUsize::new(0));
        let (known, counted) = (routes.clone(), lookups.clone());
        let server = Server::start(move |_, request| {
            counted.fetch_add(1, Ordering::Relaxed);
            Reply::Now(match known.lock().get(&request.ext["topic"]) {
                Some(route) => Frame::response(response::SUCCESS).with_body(proto::json::to_vec(route)),
                None => Frame::error(response::TOPIC_NOT_EXIST, "No topic route info"),
            })
        });
        Namesrv { server: server.await, routes, lookups }
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        vec![self.server.address.clone()]
    }

    /// Sets the route of a topic. `sets` has the name and the master of each broker set, which has four queues.
    pub(crate) fn route(&self, topic: &str, sets: &[(&str, Option<&str>)]) {
        let data = sets.iter().map(|(name, master)| BrokerData {
            broker_addrs: master.iter().map(|it| (proto::MASTER_ID, (*it).to_owned())).collect(),
            broker_name: (*name).into(),
            cluster: "c".into(),
            ..BrokerData::default()
        });
        let queues = sets.iter().map(|(name, _)| QueueData {
            broker_name: (*name).into(),
            perm: 6,
            read_queue_nums: 4,
            write_queue_nums: 4,
            ..QueueData::default()
        });
        let route =
            TopicRouteData { broker_datas: data.collect(), queue_datas: queues.collect(), ..TopicRouteData::default() };
        self.routes.lock().insert(topic.to_owned(), route);
    }

    /// As after a restart.
    pub(crate) fn forget(&self) {
        self.routes.lock().clear();
    }

    pub(crate) fn lookups(&self) -> usize {
        self.lookups.load(Ordering::Relaxed)
    }
}

/// How a broker reacts to a send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Store,
    /// Answers with this code.
    Code(i32),
    /// Reads the request and closes the connection.
    Close,
    /// Reads the request and does not answer.
    Hang,
}

/// A request that a broker received.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub(crate) code: i32,
    pub(crate) header: SendMessageRequest,
    pub(crate) body: Bytes,
    pub(crate) has_unique_ids: bool,
}

/// A broker that keeps the requests that it receives.
pub(crate) struct Broker {
    pub(crate) address: String,
    received: Arc<Mutex<Vec<Received>>>,
    behaviour: Arc<Mutex<Behaviour>>,
    _server: Server,
}

impl Broker {
    pub(crate) async fn start(behaviour: Behaviour) -> Broker {
        let received = Arc::new(Mutex::new(Vec::<Received>::new()));
        let behaviour = Arc::new(Mutex::new(behaviour));
        let (log, how) = (received.clone(), behaviour.clone());
        let server = Server::start(move |connection, request| {
            if ![request::SEND_MESSAGE_V2, request::SEND_BATCH_MESSAGE].contains(&request.code) {
                return Reply::Now(Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, "not scripted"));
            }
            let header = SendMessageRequest::read_v2(&request.ext).unwrap();
            let mut log = log.lock();
            let has_unique_ids = request.ext.contains_key(proto::forward::UNIQUE_IDS);
            log.push(Received {
                code: request.code,
                header: header.clone(),
                body: request.body.clone(),
                has_unique_ids,
            });
            match *how.lock() {
                Behaviour::Store => Reply::Now(
                    Frame::response(response::SUCCESS)
                        .with_ext("msgId", "7F00000100002A9F0000000000000001")
                        .with_ext("queueId", header.queue_id)
                        .with_ext("queueOffset", log.len() - 1)
                        .with_ext("MSG_REGION", "DefaultRegion"),
                ),
                Behaviour::Code(code) => Reply::Now(
                    Frame::error(code, "as scripted")
                        .with_ext("msgId", "")
                        .with_ext("queueId", 0)
                        .with_ext("queueOffset", 0),
                ),
                Behaviour::Close => {
                    connection.close();
                    Reply::None
                }
                Behaviour::Hang => Reply::None,
            }
        });
        let server = server.await;
        Broker { address: server.address.clone(), received, behaviour, _server: server }
    }

    pub(crate) fn received(&self) -> Vec<Received> {
        self.received.lock().clone()
    }

    pub(crate) fn behave(&self, behaviour: Behaviour) {
        *self.behaviour.lock() = behaviour;
    }
}
