//! The broker's real service (`broker::Embedded`) over the simulated network: it answers clients and slaves, copies
//! tables, forwards writes, delivers delayed messages and asks the controllers. This file only carries bytes.

use super::clients::Asked;
use super::{Broker, grpc, memory};
use crate::ctx::{NodeId, SimContext};
use crate::disk::StoreDisk;
use crate::mutants::Mutant;
use crate::net::{ConnId, Port};
use crate::packet::Packet;
use crate::records::Topic;
use crate::sdk::GrpcFrame;
use crate::tasks::Tasks;
use archive::Bucket;
use broker::{Embedded, EmbeddedParts, SyncBody};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ha::DetachedReplica;
use ha::replica::ReplicaEvent;
use node::remoting::{CallError, ClientConnection, Connect, Connection, Connector, DetachedEnd, Reply};
use proto::body::TopicConfig;
use proto::code::{request, response};
use proto::forward::ForwardOutcome;
use proto::remoting::Frame;
use proto::{Epoch, Millis};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use store::Recovery;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const READ_DELAY: Duration = Duration::from_millis(2);

/// Who gets an answer.
#[derive(Clone, Debug)]
pub(super) enum Requester {
    /// A client, and the epoch that this broker led when it was asked.
    Client(NodeId, Asked, Option<Epoch>),
    /// Another replica. `sent` is the message, if that replica has passed on a send. `pops`: it has passed on a pop.
    Replica { conn: ConnId, opaque: i32, sent: Option<u32>, pops: bool },
}

/// What the service's tasks want from the network.
#[derive(Default)]
struct Wanted {
    connections: Vec<(String, oneshot::Sender<Result<ClientConnection, CallError>>)>,
    answers: Vec<(Requester, Frame)>,
    grpc_answers: Vec<(ConnId, GrpcFrame)>,
}

/// Opens the connections of the service.
struct Network(Arc<Mutex<Wanted>>);

impl Connect for Network {
    fn connect(&self, address: &str) -> BoxFuture<'static, Result<ClientConnection, CallError>> {
        let (opened, connection) = oneshot::channel();
        self.0.lock().expect("one thread").connections.push((address.to_owned(), opened));
        let failed = CallError::Connect { address: address.to_owned(), why: "no answer".to_owned() };
        let waits = tokio::time::timeout(CONNECT_TIMEOUT, connection);
        async move { waits.await.ok().and_then(Result::ok).unwrap_or(Err(failed)) }.boxed()
    }
}

/// A connection that this broker has opened.
enum Outgoing {
    Opening(NodeId, String, oneshot::Sender<Result<ClientConnection, CallError>>),
    /// With the numbers of the requests that were sent, for a planted bug.
    Open(NodeId, DetachedEnd, Vec<i32>),
}

/// A connection to this broker.
struct Peer {
    connection: Arc<Connection>,
    /// What has arrived, and the broker has not read yet.
    unread: Arc<Mutex<Vec<(Requester, Frame)>>>,
    /// What the broker sends unasked.
    pushed: mpsc::Receiver<Frame>,
    /// Whether the peer has sent a heartbeat. The broker sends nothing unasked to others.
    is_registered: bool,
    closed: CancellationToken,
}

pub struct Service {
    pub(super) tasks: Tasks,
    pub embedded: Arc<Embedded>,
    wanted: Arc<Mutex<Wanted>>,
    events: mpsc::Receiver<ReplicaEvent>,
    outgoing: BTreeMap<ConnId, Outgoing>,
    clients: BTreeMap<NodeId, Peer>,
    replicas: BTreeMap<ConnId, Peer>,
    proxies: BTreeMap<ConnId, grpc::Connection>,
    /// The server whose answer has come last.
    pub(super) answered_last: NodeId,
    /// For a planted bug: the topic that this slave does not know to be deleted.
    remade: Option<TopicConfig>,
}

impl Service {
    pub fn start(
        config: broker::Config,
        disk: &StoreDisk,
        recovery: Recovery,
        replica: DetachedReplica,
        events: mpsc::Receiver<ReplicaEvent>,
        bucket: Option<Arc<dyn Bucket>>,
        now: Millis,
    ) -> Service {
        let (tasks, wanted) = (Tasks::new(now), Arc::<Mutex<Wanted>>::default());
        let connector = Connector(Arc::new(Network(wanted.clone())));
        let parts = EmbeddedParts { config, store: disk.store().clone(), recovery, replica, connector, bucket };
        let embedded = tasks.enter(|| Embedded::start(parts)).expect("the tables can be read").into();
        Service {
            tasks,
            embedded,
            wanted,
            events,
            outgoing: BTreeMap::new(),
            clients: BTreeMap::new(),
            replicas: BTreeMap::new(),
            proxies: BTreeMap::new(),
            answered_last: NodeId(0),
            remade: None,
        }
    }

    /// Hands a request to the broker. A relay's connection is sometimes read a moment later, so that the sends of
    /// several clients form a pipeline.
    fn answer(&self, peer: &Peer, requester: Requester, frame: Frame) {
        let is_read_later = matches!(requester, Requester::Replica { .. })
            && frame.code == request::SEND_MESSAGE_V2
            && frame.body.len().is_multiple_of(2);
        let mut unread = peer.unread.lock().expect("one thread");
        unread.push((requester, frame));
        if unread.len() > 1 {
            return;
        }
        drop(unread);
        let (embedded, wanted) = (self.embedded.clone(), self.wanted.clone());
        let (connection, unread, closed) = (peer.connection.clone(), peer.unread.clone(), peer.closed.clone());
        let read = move || {
            let (requesters, frames): (Vec<_>, _) = unread.lock().expect("one thread").drain(..).unzip();
            for (requester, reply) in requesters.into_iter().zip(embedded.handle_read(&connection, frames)) {
                let wanted = wanted.clone();
                let note = move |answer| wanted.lock().expect("one thread").answers.push((requester, answer));
                match reply {
                    Reply::Now(answer) => note(answer),
                    Reply::Later(answer) => {
                        drop(node::task::spawn(closed.clone().run_until_cancelled_owned(answer.map(note))));
                    }
                    Reply::None => {}
                }
            }
        };
        self.tasks.enter(|| match is_read_later {
            true => {
                let later = tokio::time::sleep(READ_DELAY).map(move |()| read());
                drop(node::task::spawn(peer.closed.clone().run_until_cancelled_owned(later)));
            }
            false => read(),
        });
    }

    pub(super) fn ask(&mut self, client: NodeId, asked: Asked, epoch: Option<Epoch>, command: Frame) {
        let mut peer = self.clients.remove(&client).unwrap_or_else(|| Peer::new(client.0));
        peer.is_registered |= matches!(asked, Asked::Heartbeat);
        self.answer(&peer, Requester::Client(client, asked, epoch), command);
        self.clients.insert(client, peer);
    }
}

impl Peer {
    fn new(number: usize) -> Peer {
        let peer = ([10, 0, 1, number as u8], 4000).into();
        let (connection, pushed) = Connection::detached(peer);
        Peer { connection, unread: Arc::default(), pushed, is_registered: false, closed: CancellationToken::new() }
    }
}

impl Broker {
    fn service_mut(&mut self) -> Option<&mut Service> {
        self.process.as_mut().map(|it| &mut it.service)
    }

    /// Lets the service's tasks go on, and carries out what they want. Returns whether any has done anything.
    pub(super) fn serve(&mut self, ctx: &mut SimContext) -> bool {
        let Some(it) = &mut self.process else { return false };
        let answered = !it.service.wanted.lock().expect("one thread").answers.is_empty();
        if !it.service.tasks.run() && !answered && it.service.events.is_empty() {
            return false;
        }
        self.disk.look();
        while let Some(mut event) = self.service_mut().and_then(|it| it.events.try_recv().ok()) {
            self.on_result(ctx, &mut event);
            if let Some(it) = &mut self.process {
                it.events.push_back(event);
            }
        }
        self.send_requests(ctx);
        let Some(it) = &mut self.process else { return false };
        let Wanted { connections, answers, grpc_answers } =
            std::mem::take(&mut *it.service.wanted.lock().expect("one thread"));
        for (conn, answer) in grpc_answers {
            ctx.send(conn, self.node, Packet::Grpc(Box::new(answer)));
        }
        for (address, opened) in connections {
            // An address that no process has is never reached.
            if let Some(to) = ctx.at(&address) {
                let conn = ctx.connect(self.node, to, Port::Main);
                it.service.outgoing.insert(conn, Outgoing::Opening(to, address, opened));
            }
        }
        for (conn, peer) in &mut it.service.replicas {
            // The master's call of a slave that is overdue.
            let is_probe = |request: &Frame| request.code == request::EXCHANGE_BROKER_HA_INFO;
            for probe in std::iter::from_fn(|| peer.pushed.try_recv().ok()).filter(is_probe) {
                ctx.send(*conn, self.node, Packet::Remoting(Box::new(probe)));
            }
        }
        let pushed = it.service.clients.iter_mut().filter(|it| it.1.is_registered);
        let pushed =
            pushed.flat_map(|(client, it)| std::iter::from_fn(move || Some((*client, it.pushed.try_recv().ok()?))));
        for (client, command) in pushed.collect::<Vec<_>>() {
            self.on_pushed(ctx, client, &command);
        }
        for (requester, answer) in answers {
            self.on_answered(ctx, requester, answer);
        }
        true
    }

    fn send_requests(&mut self, ctx: &mut SimContext) {
        let Some(mut outgoing) = self.service_mut().map(|it| std::mem::take(&mut it.outgoing)) else { return };
        outgoing.retain(|conn, it| {
            let Outgoing::Open(_, end, sent) = it else { return true };
            for mut request in end.take_requests() {
                self.on_request(ctx, &mut request);
                if ctx.is(Mutant::TakesLostForNotAppended) {
                    sent.push(request.opaque);
                }
                if !ctx.burns() {
                    ctx.send(*conn, self.node, Packet::Remoting(Box::new(request)));
                }
            }
            if end.is_closed() {
                ctx.close(*conn, self.node);
            }
            !end.is_closed()
        });
        if let Some(it) = self.service_mut() {
            it.outgoing = outgoing;
        }
    }

    pub(super) fn service_link_opened(&mut self, conn: ConnId) {
        let Some(it) = self.service_mut() else { return };
        let Some(Outgoing::Opening(to, address, opened)) = it.outgoing.remove(&conn) else { return };
        let (connection, end) = ClientConnection::detached(&address);
        if opened.send(Ok(connection)).is_err() {
            end.close();
        }
        it.outgoing.insert(conn, Outgoing::Open(to, end, Vec::new()));
    }

    /// Takes a request that gets no answer.
    pub(super) fn on_one_way(&mut self, from: NodeId, command: Frame) {
        let Some(it) = self.service_mut() else { return };
        it.tasks.enter(|| it.embedded.handle(&Peer::new(from.0).connection, command));
    }

    pub(super) fn service_link_closed(&mut self, conn: ConnId) {
        let Some(it) = self.service_mut() else { return };
        match it.outgoing.remove(&conn) {
            Some(Outgoing::Opening(_, address, opened)) => drop(opened.send(Err(CallError::Refused { address }))),
            Some(Outgoing::Open(_, end, sent)) => {
                for opaque in sent {
                    let lost = Frame::error(response::SERVICE_NOT_AVAILABLE, "the connection has closed");
                    end.answer(ForwardOutcome::NotAppended.write(lost).answering(opaque));
                }
                end.close();
            }
            None => {
                it.proxies.remove(&conn);
                if let Some(peer) = it.replicas.remove(&conn) {
                    peer.closed.cancel();
                    peer.connection.close();
                    it.tasks.enter(|| it.embedded.closed(&peer.connection));
                }
            }
        }
    }

    pub(super) fn on_grpc(&mut self, conn: ConnId, frame: GrpcFrame) {
        let Some(Service { tasks, embedded, wanted, proxies, .. }) = self.service_mut() else { return };
        let proxy = proxies.entry(conn).or_insert_with(|| grpc::Connection::accept(embedded));
        match frame {
            GrpcFrame::Call(number, call) => {
                let (answer, wanted) = (proxy.call(number, call), wanted.clone());
                let answered = async move {
                    let frame = answer.await.map(|messages| (conn, GrpcFrame::Answer(number, messages)));
                    wanted.lock().expect("one thread").grpc_answers.extend(frame);
                };
                tasks.enter(|| drop(node::task::spawn(answered)));
            }
            GrpcFrame::Cancel(number) => proxy.end(number),
            GrpcFrame::Answer(..) => {}
        }
    }

    /// Takes a request of another replica, or an answer to one of this broker's.
    pub(super) fn on_remoting(&mut self, ctx: &mut SimContext, conn: ConnId, mut command: Frame) {
        let (node, set) = (self.node, self.set);
        let Some(it) = self.service_mut() else { return };
        if let Some(Outgoing::Open(from, end, _)) = it.outgoing.get(&conn) {
            if !command.is_response() {
                let answer = Frame::response(response::REQUEST_CODE_NOT_SUPPORTED).answering(command.opaque);
                return ctx.send(conn, node, Packet::Remoting(Box::new(answer)));
            }
            it.answered_last = *from;
            if ctx.is(Mutant::HidesDeletedTopics) {
                hide_deletion(&mut it.remade, &mut command);
            }
            if ctx.is(Mutant::HidesQueueEnds) {
                hide_queue_ends(&mut command);
            }
            memory::withhold_edits(ctx, &mut command);
            super::declaration::misreport_other_sets(ctx, set, &mut command);
            return end.answer(command);
        }
        if command.is_response() {
            return it.replicas.get(&conn).into_iter().for_each(|peer| peer.connection.answered(command.clone()));
        }
        let peer = it.replicas.remove(&conn).unwrap_or_else(|| Peer::new(0));
        let is_send = matches!(command.code, request::SEND_MESSAGE | request::SEND_MESSAGE_V2);
        let sent = command.body.first_chunk().filter(|_| is_send).map(|it| u32::from_be_bytes(*it));
        let topic = command.ext.get("b").and_then(Topic::named);
        let sent = sent.filter(|_| !matches!(topic, Some(Topic::Proxied | Topic::Ledger)));
        let pops = command.code == request::POP_MESSAGE && command.ext.get("topic") == Some(Topic::Popped.name());
        it.answer(&peer, Requester::Replica { conn, opaque: command.opaque, sent, pops }, command);
        it.replicas.insert(conn, peer);
    }
}

/// For a planted bug: changes an answer with the master's tables as if no topic had been deleted.
fn hide_deletion(known: &mut Option<TopicConfig>, answer: &mut Frame) {
    let name = Topic::Remade.name();
    let Ok(mut body) = proto::json::from_slice::<SyncBody>(&answer.body) else { return };
    if !body.has_settings() {
        return;
    }
    body.deleted_topics.remove(name);
    if let Some(put) = body.delta.iter().flat_map(|it| &it.topics.entries).rfind(|it| it.topic_name == name) {
        *known = Some(TopicConfig::clone(put));
    }
    if let Some(topics) = &mut body.topics {
        topics.being_deleted.remove(name);
        match (topics.topic_config_table.get(name), &known) {
            (Some(it), _) => *known = Some(it.clone()),
            (None, Some(it)) => drop(topics.topic_config_table.insert(name.to_owned(), it.clone())),
            (None, None) => {}
        }
    }
    answer.body = proto::json::to_vec(&body).into();
}

/// For a planted bug: takes the ends of the queues out of an answer with the master's tables.
fn hide_queue_ends(answer: &mut Frame) {
    let body = proto::json::from_slice::<SyncBody>(&answer.body);
    let Some(mut body) = body.ok().filter(|it| !it.queue_ends.is_empty()) else { return };
    body.queue_ends.clear();
    answer.body = proto::json::to_vec(&body).into();
}
