//! RocketMQ's master (`AutoSwitchHAService`, `ReplicasManager`, `GroupTransferService`). It decides by itself which
//! slaves are caught up, and proposes a set. While a proposal has no answer it waits for the members of both sets. Only
//! a notification or a poll tells it that another master was elected.

use super::Host;
use crate::ctx::{NodeId, Point};
use crate::net::ConnId;
use crate::packet::{Packet, Request, Sent};
use crate::records::QUEUES;
use ha::replica::role::BrokerSetView;
use proto::ha::{EpochEntry, MasterHandshake, SlaveHandshake, SlaveKind, TransferHeader};
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::{BTreeMap, BTreeSet};
use store::BackgroundTask;

const WINDOW: usize = 6;
const BATCH: u64 = 1_200;
/// The longest body of a message, in bytes.
const BODY: u64 = 250;
/// `checkSyncStateSetPeriod`, and the time until the first check after a promotion.
const CHECK_MS: Millis = 5_000;
const FIRST_CHECK_MS: Millis = 3_000;
/// `haMaxTimeSlaveNotCatchup`.
const NOT_CATCHUP_MS: Millis = 15_000;

/// A slave's connection. `ack` is −1 until the slave has acknowledged something.
struct Slave {
    id: BrokerId,
    kind: SlaveKind,
    next: Option<Offset>,
    ack: Offset,
    /// The end of the log when the last bytes were sent, and when that was.
    last_max: Offset,
    last_sent: Millis,
    read_at: Millis,
    written_at: Millis,
}

struct Waiting {
    client: NodeId,
    message: u32,
    end: Offset,
    until: Millis,
}

pub struct Leading {
    me: BrokerId,
    pub epoch: Epoch,
    slaves: BTreeMap<ConnId, Slave>,
    set: BTreeSet<BrokerId>,
    set_epoch: i32,
    /// A proposal that is not known to have succeeded. It counts until the set changes.
    proposed: Option<BTreeSet<BrokerId>>,
    /// The next set to propose, when the last request is over.
    wanted: Option<BTreeSet<BrokerId>>,
    caught_up: BTreeMap<BrokerId, Millis>,
    check_at: Millis,
    /// Until then sends are refused, because the consume queues have to catch up first.
    open_at: Millis,
    waiting: Vec<Waiting>,
    committed: [Option<i64>; QUEUES],
}

impl Leading {
    pub fn new(host: &mut Host<'_>, me: BrokerId, view: BrokerSetView) -> Leading {
        let now = host.now();
        Leading {
            me,
            epoch: view.epoch,
            slaves: BTreeMap::new(),
            set: view.set.members,
            set_epoch: view.set.set_epoch,
            proposed: None,
            wanted: None,
            caught_up: BTreeMap::new(),
            check_at: now + FIRST_CHECK_MS,
            open_at: now + host.ctx.rng.below(300),
            waiting: Vec::new(),
            committed: [None; QUEUES],
        }
    }

    /// Takes over a set if its version is newer.
    pub fn adopt(&mut self, host: &mut Host<'_>, set: BTreeSet<BrokerId>, set_epoch: i32) {
        if set_epoch > self.set_epoch {
            host.say(format_args!("set is {set:?}, version {set_epoch}, Java"));
            (self.set, self.set_epoch, self.proposed, self.wanted) = (set, set_epoch, None, None);
            self.compute_confirm(host);
        }
    }

    /// Ends the mastership. Sends that still wait are acknowledged: without connections RocketMQ finds no slave that
    /// lacks them.
    pub fn end(&mut self, host: &mut Host<'_>) {
        std::mem::take(&mut self.slaves).into_keys().for_each(|conn| host.close(conn));
        for it in std::mem::take(&mut self.waiting) {
            host.answer(it.client, it.message, Sent::Acknowledged);
        }
    }

    pub fn opened(&mut self, host: &Host<'_>, conn: ConnId) {
        let (now, kind) = (host.now(), SlaveKind::Java);
        let it = Slave {
            id: BrokerId(0),
            kind,
            next: None,
            ack: -1,
            last_max: -1,
            last_sent: 0,
            read_at: now,
            written_at: now,
        };
        self.slaves.insert(conn, it);
    }

    /// Proposes a set without the replica of a closed connection. If an old connection ends late, this removes a
    /// replica that has already connected again.
    pub fn closed(&mut self, conn: ConnId) {
        let Some(it) = self.slaves.remove(&conn) else { return };
        if self.set.contains(&it.id) {
            let left = self.set.iter().copied().filter(|id| *id != it.id).collect();
            self.propose(left);
        }
    }

    pub fn tick(&mut self, host: &mut Host<'_>) {
        let now = host.now();
        let silence = host.ctx.profile.ha_silence_ms;
        let silent = self.slaves.iter().filter(|it| now >= it.1.read_at + silence).map(|it| *it.0);
        for conn in silent.collect::<Vec<_>>() {
            host.close(conn);
            self.closed(conn);
        }
        if now >= self.check_at {
            self.check_at = now + CHECK_MS;
            self.maybe_shrink(now);
        }
        for it in self.waiting.extract_if(.., |it| now >= it.until) {
            host.answer(it.client, it.message, Sent::Unknown);
        }
        self.pump(host);
    }

    // ---- the set

    fn maybe_shrink(&mut self, now: Millis) {
        let fresh = |id: &BrokerId| self.caught_up.get(id).is_some_and(|at| now <= at + NOT_CATCHUP_MS);
        let left: BTreeSet<BrokerId> = self.set.iter().copied().filter(|id| *id == self.me || fresh(id)).collect();
        if left != self.set {
            self.propose(left);
        }
    }

    fn propose(&mut self, set: BTreeSet<BrokerId>) {
        self.proposed = Some(set.clone());
        self.wanted = Some(set);
    }

    /// Returns the next proposal. RocketMQ sends one after the other.
    pub fn proposal(&mut self, host: &mut Host<'_>) -> Option<Request> {
        let set = self.wanted.take()?;
        let (epoch, set_epoch) = (self.epoch, self.set_epoch);
        host.say(format_args!("proposes set {set:?} over version {set_epoch}, Java"));
        host.ctx.reaches(Point::Proposal, host.node);
        if !set.is_subset(&self.set) {
            host.ctx.reaches(Point::Joining, host.node);
        }
        host.ctx.truth(host.set).proposes(epoch, set_epoch, &set);
        Some(Request::Alter { master: self.me, epoch, set, set_epoch })
    }

    /// Returns the replicas that count. While a proposal has no answer, these are the members of both sets.
    fn union(&self) -> BTreeSet<BrokerId> {
        self.set.union(self.proposed.as_ref().unwrap_or(&self.set)).copied().collect()
    }

    // ---- slaves

    pub fn on_handshake(&mut self, host: &mut Host<'_>, conn: ConnId, slave_handshake: &SlaveHandshake) {
        let Some(slave) = self.slaves.get_mut(&conn) else { return };
        (slave.id, slave.kind, slave.read_at) = (slave_handshake.slave, slave_handshake.kind, host.now());
        let history = &host.disk.epochs;
        let (entries, last_epoch) = (history.entries().to_vec(), history.last_epoch());
        let handshake = MasterHandshake { max_offset: host.disk.end(), last_epoch, entries };
        host.send(conn, Packet::MasterHandshake(Box::new(handshake)));
    }

    pub fn on_ack(&mut self, host: &mut Host<'_>, conn: ConnId, offset: Offset) {
        let (now, end) = (host.now(), host.disk.end());
        let epoch_start = host.disk.epochs.last().map_or(0, |it| it.start);
        let confirm = self.visible(host);
        let Some(slave) = self.slaves.get_mut(&conn) else { return };
        (slave.read_at, slave.ack) = (now, offset);
        // An empty slave asks for 0, and gets the oldest byte.
        slave.next = slave.next.or(Some(if offset == 0 { host.disk.begin() } else { offset }));
        let id = slave.id;
        if offset >= slave.last_max && slave.kind != SlaveKind::Learner {
            self.caught_up.insert(id, if offset == end { now } else { slave.last_sent });
            // RocketMQ's master never proposes a replica again if the first proposal failed. This one does.
            let joins = offset >= confirm && offset >= epoch_start && !self.set.contains(&id);
            if joins && self.wanted.is_none() {
                self.propose(self.set.iter().copied().chain([id]).collect());
            }
        }
        if self.set.contains(&id) {
            self.compute_confirm(host);
        }
        self.answer_sends(host);
        self.pump(host);
    }

    /// Computes the confirm offset. It does not move while a member has no connection. A member that has acknowledged
    /// nothing yet does not count.
    pub fn compute_confirm(&self, host: &mut Host<'_>) {
        let acks = |id: &BrokerId| self.slaves.values().filter(|it| it.id == *id).map(|it| it.ack).max();
        let others = self.union().into_iter().filter(|id| *id != self.me);
        if let Some(acks) = others.map(|id| acks(&id)).collect::<Option<Vec<Offset>>>() {
            let end = host.disk.end();
            host.disk.set_confirm(acks.into_iter().filter(|it| *it > 0).min().unwrap_or(end));
        }
    }

    /// Returns the confirm offset that consumers and slaves are told. The only member of a set confirms what it writes.
    fn visible(&self, host: &mut Host<'_>) -> Offset {
        if self.set.len() == 1 {
            host.disk.set_confirm(host.disk.end());
        }
        host.disk.confirm
    }

    /// Sends what the slaves lack. The last bytes of an epoch are labelled with the next epoch.
    pub fn pump(&mut self, host: &mut Host<'_>) {
        let (now, node, end, confirm) = (host.now(), host.node, host.disk.end(), self.visible(host));
        for (conn, slave) in &mut self.slaves {
            let Some(mut next) = slave.next else { continue };
            while next < end && host.ctx.net.in_flight(*conn, node) < WINDOW {
                let (entry, until) = host.disk.epochs.covering(next);
                let wanted = next + host.ctx.rng.between(1, BATCH) as Offset;
                let to = wanted.min(until.unwrap_or(end)).min(end);
                let label = match until {
                    Some(until) if wanted > until => host.disk.epochs.covering(until).0,
                    _ => entry,
                };
                let body = host.disk.read(next, to - next);
                let to = next + body.len() as Offset;
                host.send(*conn, Packet::Transfer(header(&label, next, body.len(), confirm), body));
                next = to;
                (slave.last_max, slave.last_sent, slave.written_at) = (end, now, now);
            }
            slave.next = Some(next);
            if next >= end {
                self.caught_up.insert(slave.id, now);
            }
            if now >= slave.written_at + host.ctx.profile.ha_heartbeat_ms {
                let (entry, _) = host.disk.epochs.covering(next);
                host.send(*conn, Packet::Transfer(header(&entry, next, 0, confirm), Vec::new()));
                slave.written_at = now;
            }
        }
    }

    // ---- clients

    pub fn on_send(&mut self, host: &mut Host<'_>, client: NodeId, message: u32) {
        let now = host.now();
        let counted = self.set.len().max(self.proposed.as_ref().map_or(0, BTreeSet::len));
        if now < self.open_at || counted < host.ctx.profile.min_in_sync {
            return host.answer(client, message, Sent::Refused);
        }
        let more = host.ctx.rng.below(BODY) as usize;
        let Ok(end) = host.disk.append(host.set, message, more) else {
            return host.answer(client, message, Sent::Refused);
        };
        let until = now + host.ctx.profile.slave_timeout_ms;
        self.waiting.push(Waiting { client, message, end, until });
        self.answer_sends(host);
        self.pump(host);
    }

    /// `allAckInSyncStateSet`: a message is acknowledged when as many connections of members have it as there are
    /// members.
    fn answer_sends(&mut self, host: &mut Host<'_>) {
        let members = self.union();
        let slaves = &self.slaves;
        let has = |end| slaves.values().filter(|it| members.contains(&it.id) && it.ack >= end).count();
        for it in self.waiting.extract_if(.., |it| members.len() <= 1 || has(it.end) + 1 >= members.len()) {
            host.answer(it.client, it.message, Sent::Acknowledged);
        }
    }

    pub fn on_pull(&self, host: &mut Host<'_>, from: NodeId, queue: usize, at: i64) {
        self.visible(host);
        host.disk.run_task(BackgroundTask::Dispatch);
        let (found, end) = (host.disk.get(queue, at), host.disk.queue_end(queue));
        let body: Vec<u8> = found.messages.iter().flat_map(|it| it.to_vec()).collect();
        let (messages, moved) = (host.disk.entries(&body), at > end);
        let next = if moved { end } else { found.next_begin_offset.max(at) };
        host.ctx.datagram(host.node, from, Packet::Pulled { queue, at, messages, next, moved, master: true });
    }

    pub fn on_commit(&mut self, queue: usize, offset: i64) {
        self.committed[queue] = Some(offset);
    }

    pub fn on_query(&self, host: &mut Host<'_>, from: NodeId, queue: usize) {
        let offset = self.committed[queue];
        host.ctx.datagram(host.node, from, Packet::Committed { queue, offset, known: true, master: true });
    }
}

fn header(of: &EpochEntry, offset: Offset, body_size: usize, confirm_offset: Offset) -> TransferHeader {
    TransferHeader { body_size, offset, epoch: of.epoch, epoch_start: of.start, confirm_offset }
}
