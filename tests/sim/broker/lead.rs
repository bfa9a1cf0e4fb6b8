//! The master's side: the connections of its slaves (`broker/ha/src/links/master.rs`), and the controllers' orders.

use super::environment::claimed;
use super::{Broker, CLUSTER};
use crate::ctx::{NodeId, Point, SimContext};
use crate::mutants::Mutant;
use crate::net::ConnId;
use crate::packet::{Packet, Reply, Request};
use ha::links::transfer::{Next, Transfer};
use ha::replica::ReplicaEvent;
use ha::replica::epochs::EpochHistory;
use ha::replica::master::LinkId;
use ha::{CatchUpProgress, SlaveStatus};
use proto::ha::{SlaveHandshake, SlaveKind};
use proto::header::HoldWritesRequest;
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The highest number of packets on their way to one slave. In reality the socket's buffer limits them.
const WINDOW: usize = 6;
/// The highest number of bytes in a packet.
const BATCH: u64 = 1_200;
/// How many of 1,000 packets arrive in two pieces.
const SPLIT: u64 = 250;

/// The slaves' connections during one epoch of mastership.
pub struct Links {
    pub epoch: Epoch,
    history: Arc<EpochHistory>,
    of: BTreeMap<ConnId, Link>,
}

/// A controller that waits until this master is drained.
pub struct Hold {
    from: NodeId,
    id: u64,
    answer: oneshot::Receiver<Result<Offset, String>>,
}

/// For a planted bug: a drain that the replica does not know of, so that its lease still counts.
pub struct SecretHold {
    request: HoldWritesRequest,
    /// The controller that waits. It gets one answer.
    asker: Option<(NodeId, u64)>,
    end: Offset,
    until: Millis,
}

struct Link {
    number: u64,
    /// `None` until the slave has introduced itself.
    slave: Option<SlaveHandshake>,
    /// `None` until the slave has asked for bytes.
    transfer: Option<Transfer>,
}

/// Returns the number of members below which nothing is acknowledged.
pub fn least(ctx: &SimContext) -> usize {
    if ctx.is(Mutant::AcksBelowMinimum) { 1 } else { ctx.profile.min_in_sync }
}

impl Links {
    /// Returns how far each slave has been sent the log, or −1 before it has asked for bytes.
    pub fn status(&self) -> Vec<SlaveStatus> {
        let slave = |it: &Link| SlaveStatus {
            id: it.slave.map_or(BrokerId(0), |it| it.slave),
            address: String::new(),
            ack_offset: 0,
            in_sync: false,
            transfer_offset: it.transfer.as_ref().map_or(-1, Transfer::offset),
            progress: CatchUpProgress::default(),
        };
        self.of.values().map(slave).collect()
    }

    pub fn close_all(self, ctx: &mut SimContext, node: NodeId) {
        for conn in self.of.into_keys() {
            ctx.close(conn, node);
        }
    }
}

impl Broker {
    pub(super) fn accept_slaves(&mut self, epoch: Epoch) {
        let history = Arc::new(self.disk.epochs.clone());
        if let Some(it) = &mut self.process {
            it.links = Some(Links { epoch, history, of: BTreeMap::new() });
        }
    }

    /// Returns the epoch of this mastership and the replicas that count in it, if at least `least` replicas are in
    /// sync.
    pub fn members_to_wait_for(&self, least: usize) -> Option<(Epoch, BTreeSet<BrokerId>)> {
        let (epoch, core) = self.process.as_ref()?.mastership().filter(|it| it.1.in_sync_count() >= least)?;
        Some((epoch, core.in_sync().maximal().collect()))
    }

    // ---- links

    pub(super) fn on_slave_connected(&mut self, ctx: &mut SimContext, conn: ConnId) {
        let Some(it) = &mut self.process else { return };
        let number = it.next_link;
        match &mut it.links {
            Some(links) => {
                it.next_link += 1;
                links.of.insert(conn, Link { number, slave: None, transfer: None });
            }
            None => ctx.close(conn, self.node),
        }
    }

    /// Closes a slave's connection on behalf of the replica.
    pub(super) fn close_link(&mut self, ctx: &mut SimContext, link: LinkId) {
        let links = self.process.as_ref().and_then(|it| it.links.as_ref());
        let conn = links.and_then(|it| it.of.iter().find(|it| it.1.number == link)).map(|it| *it.0);
        if let Some(conn) = conn {
            ctx.close(conn, self.node);
            self.link_down(ctx, conn);
        }
    }

    /// Returns whether the connection was a slave's.
    pub(super) fn link_down(&mut self, ctx: &mut SimContext, conn: ConnId) -> bool {
        let Some(it) = &mut self.process else { return false };
        let Some(links) = &mut it.links else { return false };
        let Some(link) = links.of.remove(&conn).map(|it| it.number) else { return false };
        let (epoch, me) = (links.epoch, it.id());
        // A planted bug: a replica without a connection is no member.
        let forgotten = it.mastership().filter(|_| ctx.is(Mutant::ForgetsDisconnectedMembers)).and_then(|it| {
            let gone = it.1.acks().find(|it| it.1 == link)?.0;
            let set = it.1.in_sync();
            Some((set.committed().iter().copied().filter(|id| *id != gone).collect(), set.set_epoch() + 1))
        });
        self.event(ctx, ReplicaEvent::LinkDown { epoch, link });
        if let Some((set, version)) = forgotten {
            let address = ctx.address(self.node);
            self.event(ctx, claimed((me, address), epoch, set, version));
        }
        true
    }

    pub(super) fn on_slave_handshake(&mut self, ctx: &mut SimContext, conn: ConnId, slave_handshake: SlaveHandshake) {
        if !slave_handshake.wants(CLUSTER, self.set.name(), self.boot_id()) {
            ctx.close(conn, self.node);
            self.link_down(ctx, conn);
            return;
        }
        let end = self.disk.end();
        let Some(links) = self.process.as_mut().and_then(|it| it.links.as_mut()) else { return };
        let Some(link) = links.of.get_mut(&conn) else { return };
        link.slave = Some(slave_handshake);
        let link = link.number;
        let (epoch, handshake) = (links.epoch, links.history.handshake(end));
        self.event(ctx, ReplicaEvent::LinkUp { epoch, link, slave: slave_handshake.slave, kind: slave_handshake.kind });
        let whole = ctx.is(Mutant::TakesJavaSlavesForWhole) && slave_handshake.kind == SlaveKind::Java;
        if whole || ctx.is(Mutant::CountsConnectionsAsCopies) {
            self.event(ctx, ReplicaEvent::Ack { epoch, link, offset: end, max_offset: end });
        }
        ctx.send(conn, self.node, Packet::MasterHandshake(Box::new(handshake)));
    }

    pub(super) fn on_ack(&mut self, ctx: &mut SimContext, conn: ConnId, offset: Offset) {
        let (now, end, heartbeat_ms) = (self.now(ctx), self.disk.end(), ctx.profile.ha_heartbeat_ms);
        let Some(links) = self.process.as_mut().and_then(|it| it.links.as_mut()) else { return };
        let Some(link) = links.of.get_mut(&conn) else { return };
        let (epoch, number, store, history) = (links.epoch, link.number, self.disk.store(), &links.history);
        let Some(slave) = &link.slave else { return };
        let transfer = link
            .transfer
            .get_or_insert_with(|| Transfer::new(store, history.clone(), slave, offset, heartbeat_ms, now));
        let offset = if ctx.is(Mutant::CountsWhatWasSent) { transfer.offset().max(offset) } else { offset };
        self.event(ctx, ReplicaEvent::Ack { epoch, link: number, offset, max_offset: end });
        self.pump(ctx);
    }

    /// Sends what the slaves lack, as far as their windows allow.
    pub(super) fn pump(&mut self, ctx: &mut SimContext) {
        let (now, node) = (self.now(ctx), self.node);
        let Some(links) = self.process.as_mut().and_then(|it| it.links.as_mut()) else { return };
        let mut refused = Vec::new();
        for (conn, link) in &mut links.of {
            let Some(transfer) = &mut link.transfer else { continue };
            while ctx.net.in_flight(*conn, node) < WINDOW {
                let most = ctx.rng.between(1, BATCH) as usize;
                let next = match transfer.next(now, self.disk.store(), most) {
                    Ok(next) => next,
                    Err(unreadable) => {
                        refused.push((*conn, unreadable.to_string()));
                        break;
                    }
                };
                match next {
                    Next::Bytes(header, body) => {
                        // Now and then a body arrives in two pieces.
                        let whole = body.len() as u64;
                        let first = if ctx.rng.chance(SPLIT) { ctx.rng.below(whole) } else { whole };
                        let (head, tail) = body.split_at(first as usize);
                        ctx.send(*conn, node, Packet::Transfer(header, head.to_vec()));
                        if !tail.is_empty() {
                            ctx.send(*conn, node, Packet::Body(tail.to_vec()));
                        }
                    }
                    Next::Heartbeat(header) => ctx.send(*conn, node, Packet::Transfer(header, Vec::new())),
                    Next::Wait(_) => break,
                    Next::Refuse(header, why) => {
                        if let Some(it) = header {
                            ctx.send(*conn, node, Packet::Transfer(it, Vec::new()));
                        }
                        refused.push((*conn, why));
                        break;
                    }
                }
            }
        }
        for (conn, why) in refused {
            ctx.say(node, format_args!("closes a slave's connection: {why}"));
            ctx.close(conn, node);
            self.link_down(ctx, conn);
        }
    }

    // ---- switchover (S10)

    pub(super) fn on_order(&mut self, ctx: &mut SimContext, from: NodeId, id: u64, request: Request) {
        match request {
            Request::Hold(request) if ctx.is(Mutant::TrustsLeaseWhileDraining) => {
                let end = self.disk.end();
                let until = self.now(ctx) + request.drain_mills as Millis;
                if let Some(it) = self.process.as_mut().filter(|it| it.leads()) {
                    self.disk.close_writes("it is drained");
                    it.secret_hold = Some(SecretHold { request: *request, asker: Some((from, id)), end, until });
                }
            }
            Request::Hold(request) => {
                let (done, answer) = oneshot::channel();
                if let Some(it) = &mut self.process {
                    it.holds.push(Hold { from, id, answer });
                }
                self.event(ctx, ReplicaEvent::Hold { request: *request, done });
                if ctx.is(Mutant::DrainsWithoutWaiting) {
                    self.drained(ctx, from, id, self.disk.end());
                }
            }
            Request::Release(epoch) => self.event(ctx, ReplicaEvent::Release { epoch }),
            _ => {}
        }
    }

    /// Answers the controllers whose drains have ended.
    pub(super) fn answer_holds(&mut self, ctx: &mut SimContext) {
        let Some(it) = &mut self.process else { return };
        let mut answered = Vec::new();
        it.holds.retain_mut(|it| match it.answer.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => true,
            answer => {
                let answer = answer.unwrap_or_else(|_| Err("is master no more".to_owned()));
                answered.push((it.from, it.id, answer));
                false
            }
        });
        for (from, id, answer) in answered {
            match answer {
                Ok(end) => self.drained(ctx, from, id, end),
                Err(why) => {
                    ctx.datagram(self.node, from, Packet::Reply { id, reply: Reply::Held(Err(why)) });
                }
            }
        }
    }

    pub(super) fn step_secret_hold(&mut self, ctx: &mut SimContext) {
        let (now, confirmed) = (self.now(ctx), self.disk.confirm);
        let Some(it) = &mut self.process else { return };
        let Some(mut hold) = it.secret_hold.take() else { return };
        let Some((epoch, core)) = it.mastership().filter(|it| it.0 == hold.request.master_epoch) else { return };
        if now >= hold.until {
            self.disk.open_writes(epoch);
            return;
        }
        let has_all = core.acks().any(|it| it.0 == hold.request.target_broker_id && it.2 >= hold.end);
        let asker = hold.asker.take_if(|_| has_all && confirmed >= hold.end);
        let end = hold.end;
        it.secret_hold = Some(hold);
        if let Some((from, id)) = asker {
            self.drained(ctx, from, id, end);
        }
    }

    fn drained(&mut self, ctx: &mut SimContext, from: NodeId, id: u64, end: Offset) {
        let Some(epoch) = self.leads() else { return };
        let now = ctx.now;
        ctx.truth(self.set).drained(epoch, now);
        ctx.say(self.node, format_args!("is drained at {end}"));
        ctx.reaches(Point::Drained, self.node);
        ctx.datagram(self.node, from, Packet::Reply { id, reply: Reply::Held(Ok(end)) });
    }
}
