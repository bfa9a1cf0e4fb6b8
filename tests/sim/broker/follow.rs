//! The slave's connection to its master: the real `broker/ha/src/links/slave_session.rs` over the simulated network.
//! This file decides nothing. A planted bug is an effect that is wrong.

use super::{Broker, CLUSTER};
use crate::ctx::{Point, SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::{ConnId, Port};
use crate::packet::Packet;
use anyhow::{anyhow, bail};
use bytes::BytesMut;
use ha::MasterAddress;
use ha::links::slave_session::{SlaveEnvironment, SlaveSession, Trouble};
use ha::replica::ReplicaEvent;
use ha::replica::epochs::EpochHistory;
use ha::replica::role::Promise;
use ha::replica::slave::{Peer, SlaveConfig};
use proto::ha::{EpochEntry, SlavePacket, TransferHeader};
use proto::{Decoded, Epoch, Millis, Offset};
use store::{Store, StoreError};

const CONNECT_US: u64 = 1_000_000;
/// How many of the last bytes that both histories have a slave compares with its master's: those of a few messages.
const COMPARED: usize = 600;

pub struct Following {
    /// `None` while the session handles an event.
    session: Option<Box<SlaveSession>>,
    epoch: Epoch,
    master: MasterAddress,
    pub conn: Option<ConnId>,
    connected: bool,
    /// The beginning of a packet whose rest has not arrived.
    unread: BytesMut,
    /// The number of the current attempt to connect. Timers of earlier attempts do nothing.
    attempt: u64,
}

impl Following {
    fn is_copying(&self) -> bool {
        self.connected && self.session.as_ref().is_some_and(|it| it.is_copying())
    }
}

/// Whether the master is one of RocketMQ's brokers. Only Baton's register an address for replication.
fn is_java(master: &MasterAddress) -> bool {
    master.ha_address.is_none()
}

impl Broker {
    fn following(&self) -> Option<&Following> {
        self.process.as_ref()?.following.as_ref()
    }

    fn following_mut(&mut self) -> Option<&mut Following> {
        self.process.as_mut()?.following.as_mut()
    }

    pub(super) fn follow(&mut self, ctx: &mut SimContext, epoch: Epoch, master: MasterAddress) {
        let Some(it) = &mut self.process else { return };
        ctx.say(self.node, format_args!("is a slave of {} at epoch {epoch}", master.address));
        if is_java(&master) && ctx.is(Mutant::PromisesNothingToJava) {
            self.disk.promise = None;
        }
        let on_disk = Promise::found(self.disk.promise, self.disk.epochs.last_epoch()).epoch;
        ctx.truth(self.set).acts_upon(self.index, epoch, on_disk);
        if ctx.is(Mutant::KeepsOldLink) && it.following.as_ref().is_some_and(|it| it.connected) {
            return;
        }
        let config = SlaveConfig {
            set_digest: master.digest(CLUSTER, self.set.name()),
            me: it.id(),
            promised: epoch,
            peer: if is_java(&master) && !ctx.is(Mutant::TakesJavaForBaton) { Peer::Java } else { Peer::Baton },
            sync_from_last_file: false,
            async_learner: false,
            compared_bytes: COMPARED,
            heartbeat_ms: ctx.profile.ha_heartbeat_ms,
            housekeeping_ms: ctx.profile.ha_silence_ms,
        };
        let session = Some(Box::new(SlaveSession::new(config)));
        let attempt = it.next_link;
        it.next_link += 1;
        let (conn, connected, unread) = (None, false, BytesMut::new());
        it.following = Some(Following { session, epoch, master, conn, connected, unread, attempt });
        self.follow_again(ctx, attempt);
    }

    /// Connects, unless another attempt has begun meanwhile.
    pub(super) fn follow_again(&mut self, ctx: &mut SimContext, attempt: u64) {
        let node = self.node;
        let Some(it) = self.following_mut() else { return };
        let Some(to) = ctx.at(&it.master.address).filter(|_| it.attempt == attempt && it.conn.is_none()) else {
            return;
        };
        it.conn = Some(ctx.connect(node, to, Port::Ha));
        it.connected = false;
        ctx.timer(node, CONNECT_US, Timer::Connect(attempt));
    }

    pub(super) fn connect_timed_out(&mut self, ctx: &mut SimContext, attempt: u64) {
        if self.following().is_some_and(|it| it.attempt == attempt && !it.connected) {
            self.disconnect(ctx, &anyhow!("timeout"));
        }
    }

    /// Ends the connection. The next attempt begins after a pause.
    fn disconnect(&mut self, ctx: &mut SimContext, why: &anyhow::Error) {
        let node = self.node;
        let Some(process) = &mut self.process else { return };
        let Some(it) = &mut process.following else { return };
        if let Some(conn) = it.conn.take() {
            ctx.close(conn, node);
        }
        let pause = it.session.as_mut().map_or(0, |it| it.on_ended(why));
        it.connected = false;
        it.unread.clear();
        it.attempt = process.next_link;
        process.next_link += 1;
        ctx.timer(node, pause * 1_000, Timer::Follow(it.attempt));
    }

    fn is_master_link(&self, conn: ConnId) -> bool {
        self.following().is_some_and(|it| it.conn == Some(conn))
    }

    /// Calls the session. If it returns an error, the connection ends.
    fn with_session(
        &mut self,
        ctx: &mut SimContext,
        work: impl FnOnce(&mut SlaveSession, &mut Connection<'_>) -> anyhow::Result<()>,
    ) {
        let Some(mut session) = self.following_mut().and_then(|it| it.session.take()) else { return };
        let done = work(&mut session, &mut Connection { broker: self, ctx });
        if let Some(it) = self.following_mut() {
            it.session = Some(session);
        }
        if let Err(why) = done {
            let told = self.disk.told(&why);
            ctx.say(self.node, format_args!("leaves its master: {told}"));
            self.disconnect(ctx, &why);
        }
    }

    /// Returns whether the connection was the one to the master.
    pub(super) fn master_link_opened(&mut self, ctx: &mut SimContext, conn: ConnId) -> bool {
        if !self.is_master_link(conn) {
            return false;
        }
        if ctx.is(Mutant::CutsToItsConfirmOffset) && self.disk.truncate(self.disk.confirm, Epoch(0)).is_ok() {
            self.disk.epochs.trim_to(self.disk.end());
        }
        if let Some(it) = self.following_mut() {
            it.connected = true;
        }
        self.with_session(ctx, |session, connection| session.on_connected(connection));
        self.report(ctx);
        true
    }

    pub(super) fn master_link_closed(&mut self, ctx: &mut SimContext, conn: ConnId) -> bool {
        let ours = self.is_master_link(conn);
        if ours {
            self.disconnect(ctx, &anyhow!("closed by the master"));
        }
        ours
    }

    pub(super) fn on_master_packet(&mut self, ctx: &mut SimContext, conn: ConnId, packet: Packet) {
        if !self.is_master_link(conn) {
            return;
        }
        if let Packet::Transfer(it, _) = &packet
            && ctx.is(Mutant::BelievesJavaLabels)
        {
            self.take_label(ctx, it);
        }
        let Some(mut unread) = self.following_mut().map(|it| std::mem::take(&mut it.unread)) else { return };
        match &packet {
            Packet::MasterHandshake(it) => {
                let mut bytes = Vec::new();
                it.encode(&mut bytes);
                unread.extend_from_slice(&bytes);
            }
            Packet::Transfer(it, body) => {
                unread.extend_from_slice(&it.encode());
                unread.extend_from_slice(body);
            }
            Packet::Body(bytes) => unread.extend_from_slice(bytes),
            _ => {}
        }
        self.with_session(ctx, |session, connection| session.on_bytes(connection, &mut unread));
        if let Some(it) = self.following_mut().filter(|it| it.connected) {
            it.unread = unread;
        }
        if let Packet::MasterHandshake(_) = packet {
            self.tell_comparison(ctx);
        }
        self.report(ctx);
    }

    /// Returns the connection if the master is one of RocketMQ's brokers.
    fn under_java(&self) -> Option<&Following> {
        self.following().filter(|it| is_java(&it.master))
    }

    /// For a planted bug: believes the epoch in the packets. RocketMQ labels the last bytes of an epoch with the next
    /// one.
    fn take_label(&mut self, ctx: &mut SimContext, of: &TransferHeader) {
        let believes = self.under_java().is_some_and(Following::is_copying);
        let entry = EpochEntry { epoch: of.epoch, start: of.epoch_start };
        if believes && self.disk.epochs.push(entry).is_ok() {
            self.tell_history(ctx);
        }
    }

    /// Tells the checks that this slave now takes its log for a copy of its master's.
    fn tell_comparison(&self, ctx: &mut SimContext) {
        let Some(it) = self.following().filter(|it| it.is_copying()) else { return };
        let Some(master) = ctx.at(&it.master.address) else { return };
        let master = master.0 - ctx.profile.controllers;
        ctx.truth(self.set).compared(self.index, master, Some(it.epoch));
    }

    /// Returns the epoch at which the replica is copying bytes.
    pub fn copies_at(&self) -> Option<Epoch> {
        if let Some(it) = &self.java {
            return it.copies_at();
        }
        self.following().filter(|it| it.is_copying()).map(|it| it.epoch)
    }

    /// Whether the connection to the master is open.
    pub(super) fn is_connected(&self) -> bool {
        self.following().is_some_and(|it| it.connected)
    }

    pub(super) fn report(&mut self, ctx: &mut SimContext) {
        if self.is_connected() {
            self.with_session(ctx, |session, connection| session.report(connection));
        }
    }

    pub(super) fn tick_slave(&mut self, ctx: &mut SimContext) {
        if self.is_connected() {
            self.with_session(ctx, |session, connection| session.on_tick(connection));
            self.report(ctx);
        }
    }

    /// Whether the log lacks any bytes that the current master of RocketMQ's has written.
    fn has_nothing_of_java(&self) -> bool {
        let last = self.disk.records.all().iter().rev().find_map(|it| it.written).map(|it| it.0.epoch);
        self.under_java().is_some_and(|it| last != Some(it.epoch))
    }
}

/// The environment of the session.
struct Connection<'a> {
    broker: &'a mut Broker,
    ctx: &'a mut SimContext,
}

impl SlaveEnvironment for Connection<'_> {
    fn now(&self) -> Millis {
        self.broker.now(self.ctx)
    }

    fn store(&self) -> &Store {
        self.broker.disk.store()
    }

    fn history(&self) -> EpochHistory {
        if self.ctx.is(Mutant::CutsEverything) { EpochHistory::default() } else { self.broker.disk.epochs.clone() }
    }

    fn save_history(&mut self, history: EpochHistory) -> anyhow::Result<()> {
        let Connection { broker, ctx } = self;
        if ctx.burns() {
            return Ok(());
        }
        if broker.is_full(ctx) {
            bail!("no room for its history");
        }
        broker.disk.epochs = history;
        broker.tell_history(ctx);
        ctx.reaches(Point::Handshake, broker.node);
        Ok(())
    }

    fn own_end(&self) -> Offset {
        self.broker.own_end(self.ctx)
    }

    fn send(&mut self, bytes: &[u8]) {
        let Connection { broker, ctx } = self;
        let Some(conn) = broker.following().and_then(|it| it.conn).filter(|_| !ctx.burns()) else { return };
        let packet = match SlavePacket::decode(bytes) {
            Ok(Decoded::Complete(SlavePacket::Handshake(it), _)) => Packet::SlaveHandshake(Box::new(it)),
            Ok(Decoded::Complete(SlavePacket::Ack(_), _))
                if ctx.is(Mutant::AwaitsBytesUnderJava) && broker.has_nothing_of_java() =>
            {
                return;
            }
            Ok(Decoded::Complete(SlavePacket::Ack(offset), _)) => Packet::Ack(offset),
            other => return broker.fails(ctx, "S9", format_args!("sends what is no packet: {other:?}")),
        };
        ctx.send(conn, broker.node, packet);
    }

    fn ask_controller(&mut self) {
        if let Some(it) = self.broker.process.as_mut().filter(|_| !self.ctx.burns()) {
            it.events.push_back(ReplicaEvent::PollNow);
        }
    }

    fn alarm(&mut self, trouble: Trouble) {
        let Connection { broker, ctx } = self;
        ctx.say(broker.node, format_args!("alarm: {trouble:?}"));
        // Histories of RocketMQ's brokers may be untrue.
        if !matches!(trouble, Trouble::LeftBehind { .. }) && !ctx.truth(broker.set).java.has_led() {
            broker.fails(ctx, "S9", format_args!("cannot go on from its master: {trouble:?}"));
        }
    }

    fn append(&mut self, at: Offset, bytes: &[u8]) -> Result<(), StoreError> {
        let Connection { broker, ctx } = self;
        if ctx.burns() {
            return Ok(());
        }
        let (end, epoch) = (broker.disk.end(), broker.following().map_or(Epoch::ZERO, |it| it.epoch));
        if at != end && !ctx.is(Mutant::SkipsCuts) && !ctx.is(Mutant::CutsEverything) {
            broker.fails(ctx, "S9", format_args!("takes bytes at {at}, its log ends at {end}"));
        }
        // A planted bug: bytes that are there already are taken for these, whichever master wrote them.
        let there = if ctx.is(Mutant::SkipsCuts) { (end - at).clamp(0, bytes.len() as Offset) } else { 0 };
        broker.disk.copy(at + there, &bytes[there as usize..])?;
        ctx.truth(broker.set).copied(broker.index, epoch);
        broker.flush_soon(ctx);
        Ok(())
    }

    fn truncate(&mut self, to: Offset, epoch: Epoch) -> Result<(), StoreError> {
        let Connection { broker, ctx } = self;
        if ctx.burns() {
            return Ok(());
        }
        ctx.say(broker.node, format_args!("cuts its log from {} to {to}", broker.disk.end()));
        let skips_some = ctx.is(Mutant::SkipsCutsUnderJava) && broker.under_java().is_some();
        if ctx.is(Mutant::SkipsCuts) || skips_some {
            return Ok(());
        }
        ctx.reaches(Point::Cut, broker.node);
        if ctx.is(Mutant::CutsInMemoryOnly) {
            broker.disk.revenant = broker.disk.read(to, Offset::MAX);
        }
        broker.disk.truncate(to, epoch)
    }

    fn start_at(&mut self, offset: Offset) -> Result<(), StoreError> {
        if self.ctx.burns() {
            return Ok(());
        }
        self.ctx.say(self.broker.node, format_args!("begins its log at {offset}"));
        self.broker.disk.start_at(offset)
    }

    fn confirm(&mut self, offset: Offset) {
        if !self.ctx.burns() {
            self.broker.set_confirm(self.ctx, offset);
        }
    }
}
