//! The HA listener, and one connection for each slave, which sends the log and reads acknowledgements.
//!
//! New bytes go from the map to the socket, and old ones with `sendfile`, unless they are encrypted. The store wakes
//! the connection when the log has grown. While this replica is not the master, it closes connections on arrival, so
//! that a slave tries again within milliseconds.
//!
//! Anybody can connect, so the listener and the handshakes have a thread of their own. Only admitted slaves reach the
//! replication thread, for which every send waits.

mod admit;
mod handshakes;

use crate::links::catch_up::{CongestionWindow, FAR_BEHIND, RateLimiter, packet_size};
use crate::links::stream::{self, Reader, Stream, Writer};
use crate::links::transfer::{Next, Transfer};
use crate::replica::ReplicaEvent;
use crate::replica::epochs::EpochHistory;
use crate::replica::master::LinkId;
use crate::replica::maximal_set::SetSize;
use crate::shared::Shared;
use crate::slave_access::KnownReplicas;
use anyhow::Context;
use bytes::{Buf, BytesMut};
use handshakes::{Handshakes, Origin};
use node::access::Secret;
use node::clock::monotonic_ms;
use node::time_slice::preemptible;
use parking_lot::Mutex;
use proto::ha::{HaProtocol, MAX_TRANSFER_BODY, SlaveHandshake, SlavePacket};
use proto::{BrokerId, Decoded, Epoch, Millis, Offset};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use store::{LogSlice, Store};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

/// Longest time from the connection to the end of the handshake. A Baton slave takes milliseconds.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// Longest wait for clients' requests and then for the producers' messages, both together, after a packet of old bytes.
const LONGEST_PRODUCER_WAIT: Duration = Duration::from_millis(20);

/// The connections of one master epoch. [`Listener::close`] cancels all of them and waits for their end.
struct LinkSet {
    epoch: Epoch,
    history: Arc<EpochHistory>,
    /// The connections of admitted slaves.
    links: Mutex<BTreeMap<LinkId, LinkHandle>>,
    handshakes: Mutex<Handshakes>,
    /// The ids under which slaves were admitted without a signature.
    unsigned_ids: Mutex<BTreeSet<BrokerId>>,
    /// The newest first.
    longer_logs: Mutex<VecDeque<admit::LongerLog>>,
    cancel: CancellationToken,
    tasks: TaskTracker,
}

/// Accepts connections while this replica is the master.
pub(crate) struct Listener {
    shared: Arc<Shared>,
    events: mpsc::Sender<ReplicaEvent>,
    known_replicas: Arc<KnownReplicas>,
    /// The runtime that serves clients.
    clients: Handle,
    open: Mutex<Option<Arc<LinkSet>>>,
    next_link: AtomicU64,
}

/// What other tasks use of a connection: its state, and a way to close it.
#[derive(Clone)]
pub(crate) struct LinkHandle {
    pub slave: BrokerId,
    pub peer: String,
    close: CancellationToken,
    pub transfer_offset: Arc<AtomicI64>,
}

impl Listener {
    pub(crate) fn new(
        shared: Arc<Shared>,
        events: mpsc::Sender<ReplicaEvent>,
        known_replicas: Arc<KnownReplicas>,
        clients: Handle,
    ) -> Listener {
        Listener { shared, events, known_replicas, clients, open: Mutex::new(None), next_link: AtomicU64::new(1) }
    }

    pub(crate) fn open(&self, epoch: Epoch, history: Arc<EpochHistory>) {
        let (links, handshakes, unsigned_ids, longer_logs) = Default::default();
        let (cancel, tasks) = (CancellationToken::new(), TaskTracker::new());
        *self.open.lock() =
            Some(Arc::new(LinkSet { epoch, history, links, handshakes, unsigned_ids, longer_logs, cancel, tasks }));
    }

    pub(crate) fn link(&self, link: LinkId) -> Option<LinkHandle> {
        self.open.lock().as_ref()?.links.lock().get(&link).cloned()
    }

    pub(crate) fn close_link(&self, link: LinkId, why: &str) {
        if let Some(it) = self.link(link) {
            warn!(peer = %it.peer, %why, "closing an HA connection");
            it.close.cancel();
        }
    }

    /// Closes all connections and waits for their end. Afterwards acknowledgements of theirs are at most in the event
    /// queue.
    pub(crate) async fn close(&self) {
        let open = self.open.lock().take();
        if let Some(set) = open {
            set.cancel.cancel();
            set.tasks.close();
            set.tasks.wait().await;
        }
    }

    /// Accepts connections, and moves those of admitted slaves to the runtime `replication`.
    pub(crate) async fn run(&self, listener: TcpListener, replication: Handle) {
        loop {
            // A flood of new connections must not keep this thread from the handshakes.
            tokio::task::yield_now().await;
            match listener.accept().await {
                Ok((stream, peer)) => self.accept(stream, node::socket::unmapped(peer), &replication),
                Err(e) => {
                    // The usual cause is a lack of file descriptors, which is temporary.
                    info!(%e, "cannot accept an HA connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn accept(&self, stream: TcpStream, peer: SocketAddr, replication: &Handle) {
        let Some(set) = self.open.lock().clone() else {
            return debug!(%peer, "HA connection closed: not the master");
        };
        let link = SlaveLink {
            id: self.next_link.fetch_add(1, Ordering::Relaxed),
            shared: self.shared.clone(),
            events: self.events.clone(),
            known_replicas: self.known_replicas.clone(),
            clients: self.clients.clone(),
            set: set.clone(),
            peer,
            transfer_offset: Arc::new(AtomicI64::new(-1)),
            close: set.cancel.child_token(),
        };
        let from = peer.ip();
        let origin = if self.known_replicas.is_replica(from) { Origin::Replica } else { Origin::Unknown };
        set.handshakes.lock().begin(link.id, from, origin, link.close.clone());
        set.tasks.spawn(link.start(stream, replication.clone()));
    }
}

struct SlaveLink {
    id: LinkId,
    shared: Arc<Shared>,
    events: mpsc::Sender<ReplicaEvent>,
    known_replicas: Arc<KnownReplicas>,
    clients: Handle,
    set: Arc<LinkSet>,
    peer: SocketAddr,
    transfer_offset: Arc<AtomicI64>,
    close: CancellationToken,
}

/// A connection whose slave has proved that it belongs to this set.
struct Admitted {
    slave: SlaveHandshake,
    stream: Stream,
    /// What has arrived behind the handshake.
    buf: BytesMut,
}

impl SlaveLink {
    async fn start(self, stream: TcpStream, replication: Handle) {
        let retirement = self.shared.config.slaves.own.as_ref().and_then(Secret::retirement).unwrap_or_default();
        let admitted = self.until_closed(self.admit_in_time(stream)).await;
        self.set.handshakes.lock().end(self.id);
        match admitted {
            Ok(admitted) => {
                // The next slave that names no id must find this one's taken.
                self.register(admitted.slave.slave);
                self.set.tasks.clone().spawn_on(self.run(admitted, retirement), &replication);
            }
            // Most of these are controllers that check whether this address accepts connections (S6).
            Err(why) => debug!(peer = %self.peer, %why, "HA connection ended before the handshake"),
        }
    }

    /// `work` does not begin if the connection is closed already.
    async fn until_closed<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        self.close.run_until_cancelled(work).await.context("closed by this side")?
    }

    async fn admit_in_time(&self, stream: TcpStream) -> anyhow::Result<Admitted> {
        stream.set_nodelay(true)?;
        let silence = Duration::from_millis(self.shared.config.ha_housekeeping_interval_ms);
        let longest = match self.protocol() {
            HaProtocol::WithEpochs => HANDSHAKE,
            HaProtocol::WithoutEpochs => silence,
        };
        let admitting = async {
            let accepted = stream::accept(stream, self.shared.config.tls.as_ref()).await.map_err(anyhow::Error::from);
            let stream = accepted.inspect_err(|why| self.log_refused(why))?.context("closed by the peer")?;
            let mut socket = Socket { stream, buf: BytesMut::new(), silence };
            let slave = self.admit(&mut socket).await?;
            Ok(Admitted { slave, stream: socket.stream, buf: socket.buf })
        };
        tokio::time::timeout(longest, admitting).await.with_context(|| format!("no handshake within {longest:?}"))?
    }

    async fn run(self, admitted: Admitted, retirement: CancellationToken) {
        let serving = retirement.run_until_cancelled(self.serve(admitted));
        let Err(why) = self.until_closed(async { serving.await.context("the shared secret has changed")? }).await;
        info!(peer = %self.peer, %why, "HA connection of a slave ended");
        self.set.links.lock().remove(&self.id);
        let down = ReplicaEvent::LinkDown { epoch: self.set.epoch, link: self.id };
        // The replication task may be waiting for this task to end, and then takes no events. It drops all these
        // connections in that case.
        tokio::select! {
            _ = self.events.send(down) => {}
            () = self.set.cancel.cancelled() => {}
        }
    }

    async fn serve(&self, Admitted { slave, stream, buf }: Admitted) -> anyhow::Result<std::convert::Infallible> {
        let tls = matches!(stream, Either::Right(_));
        let (reader, mut writer) = stream::take_over(stream)?;
        info!(peer = %self.peer, slave = slave.slave.get(), tls, "slave connected");
        let up = ReplicaEvent::LinkUp { epoch: self.set.epoch, link: self.id, slave: slave.slave, kind: slave.kind };
        let _stopping = self.events.send(up).await;
        if self.protocol() == HaProtocol::WithEpochs {
            let mut handshake = Vec::new();
            self.set.history.handshake(self.shared.store.max_offset()).encode(&mut handshake);
            send_packet(&mut writer, &handshake, &[]).await?;
        }
        let silence = Duration::from_millis(self.shared.config.ha_housekeeping_interval_ms);
        let (first_ack, request) = oneshot::channel();
        tokio::select! {
            ended = self.read_acks(slave.slave, Socket { stream: reader, buf, silence }, first_ack) => ended,
            ended = self.send(writer, request, &slave) => ended,
        }
    }

    fn protocol(&self) -> HaProtocol {
        self.shared.config.protocol()
    }

    fn register(&self, slave: BrokerId) {
        let (peer, close, transfer_offset) = (self.peer.to_string(), self.close.clone(), self.transfer_offset.clone());
        self.set.links.lock().insert(self.id, LinkHandle { slave, peer, close, transfer_offset });
    }

    /// Reads acknowledgements, and passes on the last of those that have arrived together.
    async fn read_acks(
        &self,
        slave: BrokerId,
        mut socket: Socket<Reader>,
        first: oneshot::Sender<Offset>,
    ) -> anyhow::Result<std::convert::Infallible> {
        let mut first = Some(first);
        loop {
            let mut last = None;
            while let Decoded::Complete(packet, used) = self.protocol().decode_slave(&socket.buf)? {
                socket.buf.advance(used);
                match packet {
                    SlavePacket::Ack(offset) => last = Some(offset),
                    // RocketMQ's slaves repeat the handshake while they wait for the answer. A second answer would
                    // confuse them.
                    SlavePacket::Handshake(_) => {}
                }
            }
            if let Some(offset) = last {
                let max_offset = self.shared.store.max_offset();
                if first.is_some() && self.protocol() == HaProtocol::WithoutEpochs {
                    self.check_log_end(slave, offset, max_offset)?;
                }
                let ack = ReplicaEvent::Ack { epoch: self.set.epoch, link: self.id, offset, max_offset };
                let _stopping = self.events.send(ack).await;
                anyhow::ensure!(offset <= max_offset, "acknowledged {offset}, the log ends at {max_offset}");
                if let Some(first) = first.take() {
                    let _ended = first.send(offset);
                }
            }
            socket.read().await?;
        }
    }

    async fn send(
        &self,
        mut writer: Writer,
        request: oneshot::Receiver<Offset>,
        slave: &SlaveHandshake,
    ) -> anyhow::Result<std::convert::Infallible> {
        let (store, protocol) = (&self.shared.store, self.protocol());
        let (heartbeat_ms, history) = (self.shared.config.ha_send_heartbeat_interval_ms, self.set.history.clone());
        let mut transfer = Transfer::new(store, history, slave, request.await?, heartbeat_ms, monotonic_ms());
        // A slave with a fixed role cuts nothing. With bytes that a power failure takes here, it would copy no more.
        let is_held_back = store.confirms_by_flush();
        let mut max = if is_held_back { store.watch_flushed() } else { store.watch_max() };
        let (mut limiter, mut ahead) = (RateLimiter::default(), ReadAhead::default());
        let mut window = CongestionWindow::new(store.max_offset());
        // A timer that is only moved to later costs less than a new one for each packet.
        let mut timer = Box::pin(tokio::time::sleep(Duration::ZERO));
        loop {
            self.transfer_offset.store(transfer.offset(), Ordering::Relaxed);
            let behind = (*max.borrow_and_update() - transfer.offset()).max(0) as usize;
            let exceeds_batch = behind > self.shared.config.ha_transfer_batch_size.min(MAX_TRANSFER_BODY);
            // Producers wait for the members of the SyncStateSet, so those get everything at once.
            let producers_first = behind as Offset > FAR_BEHIND && !self.producers_wait_for(slave.slave);
            let limit = if producers_first { self.shared.copy_limit.load(Ordering::Relaxed) } else { u64::MAX };
            let most = match exceeds_batch {
                true if producers_first => packet_size(limit).min(window.bytes()),
                true => packet_size(limit),
                false => behind,
            };
            let most = if is_held_back { most.min(behind) } else { most };
            ahead.check(store, transfer.offset(), most).await?;
            let confirm_moved = self.shared.confirm_moved.notified();
            match transfer.next(monotonic_ms(), store, most)? {
                Next::Bytes(header, body) => {
                    // The socket reads the pages of `sendfile` later, so no cut should zero them. Only an unclean
                    // election cuts confirmed bytes, and the slave then cuts them too.
                    let is_final = transfer.offset() + FAR_BEHIND <= header.confirm_offset;
                    let header = protocol.encode_transfer(&header);
                    let writing = async {
                        match is_final {
                            true => write_from_file(&mut writer, &header, &body).await,
                            false => send_packet(&mut writer, &header, &body).await,
                        }
                    };
                    let (checked, written) = tokio::join!(ahead.check(store, transfer.offset(), most), writing);
                    written?;
                    checked?;
                    if producers_first {
                        let pause_ms = limiter.pause_after(monotonic_ms(), body.len(), limit);
                        if window.yields_after(body.len()) {
                            self.let_producers_go_first(pause_ms, &mut window).await;
                        } else if pause_ms > 0 {
                            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                        }
                    }
                }
                Next::Heartbeat(header) => send_packet(&mut writer, &protocol.encode_transfer(&header), &[]).await?,
                Next::Refuse(header, why) => {
                    if let Some(it) = header {
                        send_packet(&mut writer, &protocol.encode_transfer(&it), &[]).await?;
                    }
                    anyhow::bail!(why);
                }
                Next::Wait(until) => {
                    let pause = Duration::from_millis(until.saturating_sub(monotonic_ms()));
                    timer.as_mut().reset(tokio::time::Instant::now() + pause);
                    tokio::select! {
                        biased;
                        changed = max.changed() => changed?,
                        () = confirm_moved => {}
                        () = &mut timer => {}
                    }
                }
            }
        }
    }

    /// Whether producers wait for this replica: it is in the SyncStateSet, or the set is too small to take messages.
    fn producers_wait_for(&self, slave: BrokerId) -> bool {
        let config = &self.shared.config;
        // With fixed roles producers get SLAVE_NOT_AVAILABLE at once.
        let is_too_small = |SetSize { members, minimum, .. }| {
            config.fixed_role.is_none() && members < config.acknowledgement.smallest_set(minimum)
        };
        let required = self.shared.published.required_replicas.borrow();
        required.as_ref().is_some_and(|set| set.others.contains_key(&slave) || is_too_small(set.committed))
    }

    /// Pauses, and then waits until the messages that producers have sent by now are confirmed. So few packets
    /// of old bytes delay a message, on this thread and in the network. Adapts the next packet to how long clients
    /// wait.
    async fn let_producers_go_first(&self, mut pause_ms: Millis, window: &mut CongestionWindow) {
        let store = &self.shared.store;
        let (produced, mut waited) = (window.produced(store.max_offset()), Duration::ZERO);
        if produced > 0 {
            waited = self.request_wait().await;
            pause_ms = pause_ms.max(1);
        }
        window.adapt(waited, produced);
        if pause_ms > 0 {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        let began = Instant::now();
        let end = store.max_offset();
        while store.confirm_offset() < end && waited + began.elapsed() < LONGEST_PRODUCER_WAIT {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns how long a request that arrives now waits for a thread.
    async fn request_wait(&self) -> Duration {
        let began = Instant::now();
        // The time counts even if the task has not run by then.
        let _ran = tokio::time::timeout(LONGEST_PRODUCER_WAIT, self.clients.spawn(async {})).await;
        began.elapsed()
    }
}

/// A slave's socket, and what has arrived on it.
struct Socket<S = Stream> {
    stream: S,
    buf: BytesMut,
    /// A read fails if the slave sends nothing for so long (`haHousekeepingInterval`).
    silence: Duration,
}

impl<S: AsyncRead + Unpin> Socket<S> {
    async fn read(&mut self) -> anyhow::Result<()> {
        self.buf.reserve(4096);
        match tokio::time::timeout(self.silence, self.stream.read_buf(&mut self.buf)).await {
            Ok(Ok(0)) => anyhow::bail!("closed by the slave"),
            Ok(read) => read.map(drop).map_err(Into::into),
            Err(_) => anyhow::bail!("nothing from the slave for {:?}", self.silence),
        }
    }

    /// Reads until a whole packet is there, and takes it. The inner error is that of `decode`, and takes nothing.
    async fn packet<T, E>(&mut self, decode: fn(&[u8]) -> Result<Decoded<T>, E>) -> anyhow::Result<Result<T, E>> {
        loop {
            match decode(&self.buf) {
                Ok(Decoded::Complete(packet, used)) => {
                    self.buf.advance(used);
                    return Ok(Ok(packet));
                }
                Ok(Decoded::NeedMore(_)) => self.read().await?,
                Err(error) => return Ok(Err(error)),
            }
        }
    }
}

/// Reads and checks old bytes on a thread that may wait for the disk. The replication thread must not: it confirms
/// messages, and carries out changes of role.
#[derive(Default)]
struct ReadAhead {
    /// Offset and size of the last check. A check ends with its file, as a packet from the same offset does.
    checked: (Offset, usize),
    /// Where the first message begins that is not checked yet.
    next_message: Offset,
}

impl ReadAhead {
    async fn check(&mut self, store: &Arc<Store>, from: Offset, size: usize) -> anyhow::Result<()> {
        let is_checked = self.checked.0 == from && self.checked.1 >= size;
        if !is_checked && store.may_be_on_disk_only(from) {
            let (store, next) = (store.clone(), self.next_message);
            let check = move || preemptible(|| store.check_for_slave(next, from, size));
            self.next_message = node::task::blocking(check).await??;
            self.checked = (from, size);
        }
        Ok(())
    }
}

async fn send_packet(writer: &mut (impl AsyncWrite + Unpin), header: &[u8], body: &[u8]) -> std::io::Result<()> {
    writer.write_all_buf(&mut Buf::chain(header, body)).await?;
    writer.flush().await
}

/// Writes a packet whose body the kernel does not copy, if it is plain text.
async fn write_from_file(writer: &mut Writer, header: &[u8], body: &LogSlice) -> std::io::Result<()> {
    let Either::Left(writer) = writer else { return send_packet(writer, header, body).await };
    writer.write_all(header).await?;
    let (socket, mut sent): (&TcpStream, _) = (writer.as_ref(), 0);
    while sent < body.len()
        && let Ok(count @ 1..) = socket.async_io(Interest::WRITABLE, || body.send_to(socket, sent)).await
    {
        sent += count;
    }
    // Some file systems have no `sendfile`. If the socket has failed instead, this fails too.
    writer.write_all(&body[sent..]).await
}
