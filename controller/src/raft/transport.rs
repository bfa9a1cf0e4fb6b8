//! Carries Raft messages between controllers, over one gRPC stream to the port of each peer.
//!
//! Messages may be lost, as Raft expects. Queues are bounded, and what does not fit is dropped. A broken stream is
//! opened again at once, and then with a small backoff. The order within a stream is kept.

use super::members::{Member, Members};
use super::peer_check::{self, PeerCheck};
use super::peer_connector::{self, Client, PeerConnector, VerifyingInterceptor};
use super::{Identity, Raft, leader_probe};
use crate::Config;
use ::raft::eraftpb::{Message, MessageType};
use arc_swap::ArcSwap;
use axum::middleware::Next;
use futures_util::StreamExt;
use node::listener::HttpLimit;
use parking_lot::Mutex;
use proto::raft_transport::raft_transport_server::{RaftTransport, RaftTransportServer};
use proto::raft_transport::{Closed, Envelope, Hello, IdentifyAnswer, IdentifyRequest, JoinAnswer, JoinRequest};
use proto::release::Release;
use protobuf::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::{info, warn};

/// Messages that may wait for one peer: some seconds of heartbeats and appends. If the queue is full, the peer is
/// stuck. Raft repeats what matters.
const QUEUE: usize = 4_096;
/// Messages that the stream has, but that are not written yet.
const STREAM: usize = 64;
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_LONGEST: Duration = Duration::from_millis(300);
/// The longest pause after a refusal, which only an operator can resolve.
const REFUSED_LONGEST: Duration = Duration::from_secs(3);
/// The same refusal is logged again after this time.
const REPEAT_WARNING: Duration = Duration::from_secs(60);
/// How many different refusals are remembered.
const MOST_REFUSALS: usize = 64;
/// Bytes of the leader's largest snapshot. One of 10,000 broker sets is many times smaller. It travels in pieces of
/// [`PIECE`] bytes.
const LARGEST_SNAPSHOT: usize = 512 * 1024 * 1024;
/// Bytes of the largest other message. An append has 1 MiB, or one command.
const LARGEST_MESSAGE: usize = 8 * 1024 * 1024;
const PIECE: usize = 1024 * 1024;
/// Bytes of a request that is no stream. It contains a few names.
const LARGEST_QUESTION: usize = 16 * 1024;
/// How long a controller that opens a stream may take to send its hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest name or address of a controller, in bytes.
const LONGEST_NAME: usize = 255;
/// Why a controller with an empty disk cannot join. It must not begin a new group, because the others have a past.
const NO_LEADER: &str = "no controller leads: most of the others have to run with the disks that they had. If these \
    disks are lost, see `Two of three disks are lost` in docs/CONTROLLER.md";
/// How many founders a hello may name.
const MOST_FOUNDERS: usize = 64;

/// Keeps a sender for each other member, and returns the function that hands them messages. If a member refuses this
/// controller for good, its Raft id and the reason go to `banned`.
pub fn connect(
    identity: &Identity,
    own_address: &str,
    mut members: watch::Receiver<Members>,
    banned: mpsc::Sender<(u64, String)>,
    connector: PeerConnector,
    stop: &CancellationToken,
) -> super::thread::Outbox {
    let own = Arc::new(Local { identity: identity.clone(), address: own_address.to_owned(), banned, connector });
    let peers = PeerSenders { own, stop: stop.clone(), open: Arc::default() };
    let (open, stop) = (peers.open.clone(), stop.clone());
    tokio::spawn(async move {
        loop {
            let now = members.borrow_and_update().clone();
            peers.follow(&now);
            let changed = stop.run_until_cancelled(members.changed()).await;
            if changed.is_none_or(|it| it.is_err()) {
                return;
            }
        }
    });
    Box::new(move |message: Message| {
        open.lock().get(&message.to).is_some_and(|it| it.messages.try_send(message).is_ok())
    })
}

/// The senders to the other members.
struct PeerSenders {
    own: Arc<Local>,
    stop: CancellationToken,
    open: Arc<Mutex<BTreeMap<u64, PeerSender>>>,
}

struct PeerSender {
    address: String,
    messages: mpsc::Sender<Message>,
    stop: CancellationToken,
}

impl PeerSenders {
    fn follow(&self, members: &Members) {
        let own = self.own.identity.raft_id();
        let mut open = self.open.lock();
        let is_gone = |id: &u64, it: &mut PeerSender| members.get(*id).is_none_or(|new| new.address != it.address);
        open.extract_if(.., is_gone).for_each(|(_, it)| it.stop.cancel());
        // A controller that has replaced its lost disk may still have its old Raft id, too.
        let is_other = |it: &(&u64, &Member)| *it.0 != own && it.1.name != self.own.identity.self_id;
        for (id, member) in members.members.iter().filter(is_other) {
            open.entry(*id).or_insert_with(|| self.open(*id, &member.address));
        }
    }

    fn open(&self, id: u64, address: &str) -> PeerSender {
        let (messages, queue) = mpsc::channel(QUEUE);
        let peer = Peer { own: self.own.clone(), id, address: address.to_owned(), refusals: Arc::default() };
        let stop = self.stop.child_token();
        tokio::spawn(stop.clone().run_until_cancelled_owned(peer.run(queue)));
        PeerSender { address: address.to_owned(), messages, stop }
    }
}

/// Asks the members for this controller's Raft id, until the leader gives one. Returns the id and the founders. Fails
/// only if `stop` is cancelled.
pub async fn join(
    group: &str,
    name: &str,
    addresses: &[String],
    connector: &PeerConnector,
    stop: &CancellationToken,
) -> anyhow::Result<(u64, Vec<String>)> {
    let mut told = String::new();
    // The leader may be a controller that this one's file does not name.
    let mut leader = None;
    loop {
        let mut why = "none of the other controllers can be reached".to_owned();
        for address in leader.take().into_iter().chain(addresses.iter().cloned()) {
            let Ok(mut client) = connector.open(&address, super::peer_connector::ANY).await else { continue };
            let request = JoinRequest { group: group.to_owned(), name: name.to_owned() };
            match client.join(request).await.map(Response::into_inner) {
                Ok(JoinAnswer { raft_id: 0, leader: it, .. }) if it.is_empty() => NO_LEADER.clone_into(&mut why),
                Ok(JoinAnswer { raft_id: 0, leader: it, .. }) => {
                    why = format!("{it} leads the controllers, and does not answer");
                    leader = Some(it);
                }
                Ok(JoinAnswer { raft_id, founders, .. }) => return Ok((raft_id, founders)),
                // Only the leader answers this.
                Err(status) if status.code() == Code::NotFound => {
                    status.message().clone_into(&mut why);
                    leader = Some(address);
                    break;
                }
                Err(status) if status.code() == Code::PermissionDenied => status.message().clone_into(&mut why),
                // For example, a controller that itself waits to join is silent.
                Err(_) => {}
            }
        }
        if why != told {
            warn!("this controller does not vote, it waits to join: {why}");
            told = why;
        }
        if stop.run_until_cancelled(tokio::time::sleep(BACKOFF_LONGEST)).await.is_none() {
            anyhow::bail!("stopped while waiting to join the group");
        }
    }
}

struct Peer {
    own: Arc<Local>,
    id: u64,
    address: String,
    refusals: Arc<RefusalLog>,
}

/// What the streams to all peers know of this controller.
struct Local {
    identity: Identity,
    address: String,
    /// Takes the id of a controller that refuses this one, and its reason.
    banned: mpsc::Sender<(u64, String)>,
    connector: PeerConnector,
}

/// How an attempt to talk to a peer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamEnd {
    /// The peer cannot be reached.
    Down,
    Lost,
    Refused,
}

impl StreamEnd {
    fn backoff(self, last: Duration) -> Duration {
        match self {
            StreamEnd::Down => (last * 2).min(BACKOFF_LONGEST),
            StreamEnd::Lost => BACKOFF_FIRST,
            StreamEnd::Refused => (last * 2).min(REFUSED_LONGEST),
        }
    }
}

/// Refusals that were logged, and when.
#[derive(Default)]
struct RefusalLog(Mutex<BTreeMap<String, Instant>>);

impl RefusalLog {
    fn should_log(&self, now: Instant, text: &str) -> bool {
        let mut said = self.0.lock();
        said.retain(|_, at| now < *at + REPEAT_WARNING);
        let is_news = !said.contains_key(text) && said.len() < MOST_REFUSALS;
        if is_news {
            said.insert(text.to_owned(), now);
        }
        is_news
    }
}

impl Peer {
    #[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
    async fn run(self, mut messages: mpsc::Receiver<Message>) {
        let mut backoff = BACKOFF_FIRST;
        loop {
            let end = match self.own.connector.open(&self.address, self.id).await {
                Ok(client) => {
                    info!(peer = self.address, "connected to controller");
                    let (began, end) = (Instant::now(), self.pump(client, &mut messages).await);
                    if began.elapsed() > REFUSED_LONGEST {
                        backoff = BACKOFF_FIRST;
                    }
                    info!(peer = self.address, "connection to controller lost");
                    end
                }
                // This is expected. The log has the loss of the connection before.
                Err(_) => StreamEnd::Down,
            };
            backoff = end.backoff(backoff);
            // Waiting messages are stale by now, and would only delay what Raft sends next.
            while messages.try_recv().is_ok() {}
            if messages.is_closed() {
                return;
            }
            tokio::time::sleep(backoff).await;
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
    async fn pump(&self, mut client: Client, messages: &mut mpsc::Receiver<Message>) -> StreamEnd {
        let (stream, body) = mpsc::channel(STREAM);
        let (id, address) = (self.id, self.address.clone());
        let (banned, refusals) = (self.own.banned.clone(), self.refusals.clone());
        let call = tokio::spawn(async move {
            let Err(status) = client.send(Request::new(ReceiverStream::new(body))).await else {
                return StreamEnd::Lost;
            };
            match status.code() {
                Code::PermissionDenied => {
                    if refusals.should_log(Instant::now(), status.message()) {
                        warn!(peer = address, "controller refuses us: {}", status.message());
                    }
                    return StreamEnd::Refused;
                }
                Code::FailedPrecondition => {
                    let _stopping = banned.send((id, status.message().to_owned())).await;
                    return StreamEnd::Refused;
                }
                code => info!(peer = address, ?code, "stream to controller ended: {}", status.message()),
            }
            // The other one is stopping, or cannot tell yet who this one is.
            if status.code() == Code::Unavailable { StreamEnd::Down } else { StreamEnd::Lost }
        });
        // There is room: nothing was sent yet.
        let _ = stream.try_send(self.hello());
        loop {
            let message = tokio::select! {
                () = stream.closed() => break,
                message = messages.recv() => message,
            };
            let Some(bytes) = message.and_then(|it| it.write_to_bytes().ok()) else { break };
            let mut pieces = bytes.chunks(PIECE).peekable();
            let mut broken = false;
            while let Some(piece) = pieces.next() {
                let envelope = Envelope { message: piece.to_vec(), more: pieces.peek().is_some(), ..self.envelope() };
                broken |= stream.send(envelope).await.is_err();
            }
            if broken {
                break;
            }
        }
        // Wait a moment for a refusal that may be on its way.
        drop(stream);
        match tokio::time::timeout(BACKOFF_LONGEST, call).await {
            Ok(end) => end.unwrap_or(StreamEnd::Lost),
            Err(_) => {
                info!(peer = self.address, "stream to controller given up");
                StreamEnd::Lost
            }
        }
    }

    fn envelope(&self) -> Envelope {
        Envelope {
            from: self.own.identity.raft_id(),
            to: self.id,
            group: self.own.identity.group.clone(),
            ..Default::default()
        }
    }

    fn hello(&self) -> Envelope {
        let Release { oldest_format, newest_format, build } = Release::own();
        let hello = Hello {
            name: self.own.identity.self_id.clone(),
            address: self.own.address.clone(),
            directory: self.own.identity.directory,
            founders: self.own.identity.peers.clone(),
            oldest_format,
            newest_format,
            build,
        };
        Envelope { hello: Some(hello), ..self.envelope() }
    }
}

/// The service that receives the messages of other controllers. `named` are their addresses in this one's file.
pub(crate) fn service(
    identity: &Identity,
    raft: Raft,
    connector: PeerConnector,
    named: Vec<String>,
    config: Arc<ArcSwap<Config>>,
    stop: &CancellationToken,
) -> InterceptedService<RaftTransportServer<impl RaftTransport>, VerifyingInterceptor> {
    let peer_check = || PeerCheck::new(identity, raft.clone(), connector.clone(), named.clone());
    tokio::spawn(stop.clone().run_until_cancelled_owned(peer_check().confirm_log_losses()));
    let (peer_check, refusals, snapshots) = (peer_check(), RefusalLog::default(), Semaphore::new(1));
    let inbox = Inbox { identity: identity.clone(), raft, config, peer_check, refusals, snapshots };
    InterceptedService::new(
        RaftTransportServer::new(inbox).max_decoding_message_size(2 * PIECE),
        VerifyingInterceptor::new(connector),
    )
}

/// Reads the whole request of each call but `Send`, within limits. Otherwise unfinished calls of strangers would keep
/// [`PIECE`] bytes each for ever.
pub(crate) async fn limit_questions(request: axum::extract::Request, next: Next) -> axum::response::Response {
    if request.uri().path().ends_with("/Send") {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    match tokio::time::timeout(HELLO_TIMEOUT, read_question(body)).await {
        Ok(Some(body)) => next.run(axum::extract::Request::from_parts(head, body.into())).await,
        _ => {
            Status::out_of_range(format!("want at most {LARGEST_QUESTION} bytes within {HELLO_TIMEOUT:?}")).into_http()
        }
    }
}

/// Copies the frames, because each would keep a whole read buffer of its connection. `None` if the body is too long
/// or breaks off.
async fn read_question(body: axum::body::Body) -> Option<Vec<u8>> {
    let (mut frames, mut question) = (body.into_data_stream(), Vec::new());
    while let Some(frame) = frames.next().await {
        question.extend_from_slice(&frame.ok().filter(|it| question.len() + it.len() <= LARGEST_QUESTION)?);
    }
    Some(question)
}

struct Inbox {
    identity: Identity,
    raft: Raft,
    config: Arc<ArcSwap<Config>>,
    peer_check: PeerCheck,
    refusals: RefusalLog,
    /// One snapshot is received at a time.
    snapshots: Semaphore,
}

#[tonic::async_trait]
impl RaftTransport for Inbox {
    #[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
    async fn send(&self, request: Request<Streaming<Envelope>>) -> Result<Response<Closed>, Status> {
        let is_ours = peer_connector::check_receiver(&request, self.identity.raft_id());
        let limit = request.extensions().get::<HttpLimit>().cloned();
        let peer_connector::Retirement(retirement) = request.extensions().get().cloned().unwrap_or_default();
        let mut stream = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, stream.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("a stream opens with who opens it"))??;
        let Some(first) = first else { return Ok(Response::new(Closed { received: 0 })) };
        self.check(&first, is_ours).await.inspect_err(|it| {
            if self.refusals.should_log(Instant::now(), it.message()) {
                warn!("refused a controller: {}", it.message());
            }
        })?;
        limit.iter().for_each(HttpLimit::lift);
        let _open = self.probe_at_end(first.from);
        let (from, mut received, mut bytes, mut snapshot) = (first.from, 0, Vec::new(), None);
        while let Some(envelope) = stream.message().await? {
            if retirement.is_cancelled() {
                return Err(Status::unavailable("the shared secret has changed: sign anew"));
            }
            bytes.extend_from_slice(&envelope.message);
            if bytes.len() > LARGEST_MESSAGE && snapshot.is_none() {
                snapshot = Some(self.receive_snapshot(from)?);
            }
            if bytes.len() > LARGEST_SNAPSHOT {
                return Err(Status::out_of_range(format!("a message of more than {LARGEST_SNAPSHOT} bytes")));
            }
            if envelope.more {
                continue;
            }
            snapshot = None;
            let message = Message::parse_from_bytes(&std::mem::take(&mut bytes))
                .map_err(|e| Status::invalid_argument(e.to_string()))?;
            if message.from != from || ::raft::raw_node::is_local_msg(message.get_msg_type()) {
                return Err(Status::invalid_argument("not a message of the controller that sent it"));
            }
            let is_proposal = message.get_msg_type() == MessageType::MsgPropose;
            // Proposals come only through the leader's RPCs. A full queue drops messages, and Raft repeats them.
            if !is_proposal && self.raft.deliver(message) == Err(super::RaftError::Stopped) {
                return Err(Status::unavailable("the controller is shutting down"));
            }
            received += 1;
        }
        Ok(Response::new(Closed { received }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinAnswer>, Status> {
        let JoinRequest { group, name } = request.into_inner();
        self.check_group(&group)?;
        match self.raft.admit(&name).await {
            Ok(Ok(raft_id)) => {
                let founders = self.identity.peers.clone();
                Ok(Response::new(JoinAnswer { raft_id, founders, ..Default::default() }))
            }
            Ok(Err(why)) => Err(Status::not_found(why.to_string())),
            Err(super::RaftError::NotLeader) => {
                let leader = self.leader().unwrap_or_default();
                Ok(Response::new(JoinAnswer { leader, ..Default::default() }))
            }
            Err(why) => Err(Status::unavailable(why.to_string())),
        }
    }

    async fn identify(&self, request: Request<IdentifyRequest>) -> Result<Response<IdentifyAnswer>, Status> {
        let question = request.into_inner();
        self.check_group(&question.group)?;
        Ok(Response::new(peer_check::answer(&self.identity, &self.raft, &question)))
    }
}

impl Inbox {
    /// Checks whether a peer has died when the guard is dropped. A broken connection may cancel its stream's handler.
    fn probe_at_end(&self, peer: u64) -> DropGuard {
        let (ended, raft, config) = (CancellationToken::new(), self.raft.clone(), self.config.clone());
        let guard = ended.clone().drop_guard();
        tokio::spawn(async move {
            ended.cancelled().await;
            if config.load().elect_on_refused_connection {
                leader_probe::after_stream_of(peer, raft).await;
            }
        });
        guard
    }

    /// The address of the leader, if it is known.
    fn leader(&self) -> Option<String> {
        let id = self.raft.leadership().borrow().leader?;
        self.raft.members().get(id).map(|it| it.address.clone())
    }

    fn check_group(&self, group: &str) -> Result<(), Status> {
        if group == self.identity.group {
            return Ok(());
        }
        let own = &self.identity.group;
        let group = group.chars().take(LONGEST_NAME).collect::<String>();
        let text = format!(
            "this is a controller of group {own}, the sender's is {group:?}: compare controllerDLegerGroup, or a \
             broker's dLegerGroup"
        );
        Err(Status::permission_denied(text))
    }

    /// Allows a message as large as a snapshot. Only the leader may send one, and there is room for one at a time.
    fn receive_snapshot(&self, from: u64) -> Result<tokio::sync::SemaphorePermit<'_>, Status> {
        if self.raft.leadership().borrow().leader != Some(from) {
            return Err(Status::out_of_range(format!("more than {LARGEST_MESSAGE} bytes from who does not lead")));
        }
        self.snapshots.try_acquire().map_err(|_| Status::resource_exhausted("another snapshot is being received"))
    }

    /// Checks who opens a stream. `is_ours` says whether its signature is meant for this controller.
    #[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
    async fn check(&self, envelope: &Envelope, is_ours: Result<(), Status>) -> Result<(), Status> {
        self.check_group(&envelope.group)?;
        let Some(hello) = &envelope.hello else {
            return Err(Status::invalid_argument("a stream opens with who opens it"));
        };
        if !is_fit(hello) {
            return Err(Status::invalid_argument("no controller has such a name, address or list of founders"));
        }
        let is_of_this_group = hello.founders == self.identity.peers;
        // Check this first: a controller that was away for long may use ids of the others that are no longer theirs.
        if is_of_this_group && let Err(why) = self.raft.members().check_not_gone(envelope.from, &hello.name) {
            return Err(Status::failed_precondition(why.to_string()));
        }
        is_ours?;
        if is_of_this_group && envelope.to != self.identity.raft_id() {
            return Err(Status::permission_denied(format!(
                "the controller here has the Raft id {}, not {}: its disk was exchanged, or an address is wrong. If it \
                 was removed and added again, follow `One disk is lost` in docs/CONTROLLER.md",
                self.identity.raft_id(),
                envelope.to
            )));
        }
        if !is_of_this_group {
            // Only the log names the members of this group. A refused controller must not learn them.
            let told = format!(
                "refused a controller: {} ({}) of a group founded by {:?} speaks to {}, but this is {} of a group \
                 founded by {:?}",
                envelope.from,
                hello.name,
                hello.founders,
                envelope.to,
                self.identity.raft_id(),
                self.identity.peers
            );
            if self.refusals.should_log(Instant::now(), &told) {
                warn!("{told}");
            }
            return Err(Status::permission_denied(
                "this controller's group was founded by others than the sender's; its log names both. \
                 controllerDLegerPeers must be the same everywhere when a group is founded; one that is added later \
                 needs controllerJoin=true and an empty controllerStorePath",
            ));
        }
        let release = Release::reported(hello.oldest_format, hello.newest_format, &hello.build);
        if let Err(why) = release.check_peer(self.raft.versions.current()) {
            return Err(Status::permission_denied(format!("controller {}: {why}", hello.name)));
        }
        let (name, address) = (hello.name.clone(), hello.address.clone());
        let asked = super::Hello { from: envelope.from, directory: hello.directory, name, address };
        match self.raft.accept_peer(self.peer_check.verify(asked).await?).await {
            Ok(Ok(())) => {
                self.raft.versions.note(envelope.from, release);
                Ok(())
            }
            Ok(Err(why)) => Err(Status::failed_precondition(why)),
            Err(why) => Err(Status::unavailable(why.to_string())),
        }
    }
}

/// Whether names and addresses are short and printable. They go into logs and are kept in memory.
fn is_fit(hello: &Hello) -> bool {
    let fits = |it: &String| it.len() <= LONGEST_NAME && !it.chars().any(char::is_control);
    let names = hello.founders.iter().chain([&hello.name, &hello.address]);
    hello.founders.len() <= MOST_FOUNDERS && names.into_iter().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_refused_asks_ever_less_often_and_is_named_once_a_minute() {
        let after = |times: usize, end: StreamEnd| (0..times).fold(BACKOFF_FIRST, |last, _| end.backoff(last));
        assert_eq!(after(3, StreamEnd::Refused), BACKOFF_FIRST * 8);
        assert_eq!(
            [StreamEnd::Down, StreamEnd::Lost, StreamEnd::Refused].map(|it| after(20, it).as_millis()),
            [300, 10, 3_000]
        );
        let (said, start) = (RefusalLog::default(), Instant::now());
        let news = [(0, "n3"), (1, "n3"), (1, "n4"), (59, "n3"), (60, "n3"), (61, "n3")];
        let news = news.map(|(after, text)| said.should_log(start + Duration::from_secs(after), text));
        assert_eq!(news, [true, false, true, false, true, false]);
    }
}
