//! The slave's side of one HA connection: the handshake, the cut, the copy and the acknowledgements (S2, S9, S11).
//!
//! ```text
//! Idle ─ connected ─▶ Handshake ─ entries ─▶ cut ─▶ Transfer ─ bytes ─▶ acknowledge …
//!                         └─ master is not yet, or no longer, of the promised epoch ─▶ Disconnect
//! ```
//! A slave keeps these rules:
//! - It acknowledges only bytes that it has, with SYNC_FLUSH only those on its disk.
//! - It takes no byte of a master whose epoch is older than its promise.
//! - It cuts its log only to where both histories prove the same bytes. If the last of these bytes differ, it sets the
//!   whole log aside, unless that is older than the master's first epoch.
//! - It also sets the whole log aside if the master has deleted the bytes that follow it, or has files that are
//!   missing before it.
//! - It saves the entry of an epoch before it acknowledges the first byte of that epoch.
//!
//! A master with a fixed role has no epochs and sends no handshake ([`Peer::Fixed`]). Nothing proves then which of two
//! logs is right, so the slave cuts nothing and leaves that to an operator.
//!
//! A RocketMQ master does not say that it has deleted the bytes that follow this log. It only sends none. The slave
//! then asks where the master's log begins, and leaves the rest to an operator.

use crate::replica::epochs::{CommonPoint, EpochHistory};
use proto::ha::{EpochEntry, HaProtocol, MasterHandshake, MasterPacket, SlaveHandshake, SlaveKind, TransferHeader};
use proto::{BrokerId, Epoch, Millis, Offset};

/// How many times a RocketMQ master may answer with an older epoch than the promised one. After that the slave assumes
/// that the master's history lacks its last, empty entry.
pub const JAVA_BEHIND_TRIES: u32 = 20;
/// The tries if that assumption would cut confirmed messages. These tries take ten minutes. The master is then most
/// likely slow to begin its epoch, because a strict set loses such messages only in an unclean election.
const JAVA_BEHIND_TRIES_BEFORE_LOSS: u32 = 1_200;

/// First pause between two connections. A new master opens its HA port within milliseconds after its slaves hear of it.
pub const FIRST_RETRY_MS: Millis = 2;
const LONGEST_RETRY_MS: Millis = 500;
/// How many of the last bytes are compared with the master's. They contain some messages, whose timestamps and ids no
/// other log has.
pub(crate) const COMPARED_BYTES: usize = 4096;
/// Pause when this log cannot go on with the master's bytes. Only an operator or another master can change that.
const OPERATOR_RETRY_MS: Millis = 30_000;

/// How the master keeps its epoch history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The master's epoch history is complete.
    Baton,
    /// The master drops a new epoch that starts where the one before did (`EpochFileCache#appendEntry`).
    Java,
    /// The master has a fixed role, and no epochs.
    Fixed,
}

/// Where the log of a master with a fixed role begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MasterLog {
    /// −1 if the log has no file.
    pub min: Offset,
    pub max: Offset,
}

#[derive(Clone, Debug)]
pub struct SlaveConfig {
    pub me: BrokerId,
    /// See [`proto::ha::set_digest`].
    pub set_digest: u16,
    /// The master epoch that this replica has promised. It refuses bytes of an older master.
    pub promised: Epoch,
    pub peer: Peer,
    pub sync_from_last_file: bool,
    pub async_learner: bool,
    /// How many of the last common bytes are compared with the master's.
    pub compared_bytes: usize,
    pub heartbeat_ms: Millis,
    pub housekeeping_ms: Millis,
}

impl SlaveConfig {
    /// The handshake that this replica sends to its master.
    pub fn handshake(&self) -> SlaveHandshake {
        let (kind, set_digest) =
            if self.async_learner { (SlaveKind::Learner, 0) } else { (SlaveKind::Baton, self.set_digest) };
        SlaveHandshake { sync_from_last_file: self.sync_from_last_file, kind, slave: self.me, set_digest }
    }

    pub fn protocol(&self) -> HaProtocol {
        if self.peer == Peer::Fixed { HaProtocol::WithoutEpochs } else { HaProtocol::WithEpochs }
    }
}

#[derive(Clone, Debug)]
pub enum Input {
    Connected(LogFacts),
    /// In place of the handshake of a master with a fixed role.
    MasterLog(MasterLog),
    /// The answer to [`Output::AskOldest`]. It comes before the handshake if this log's oldest files are missing.
    Oldest(Offset),
    Packet(MasterPacket),
    /// This many bytes of the announced body have been appended.
    Appended(usize),
    /// This many bytes of the announced body equal those of the log.
    Same(usize),
    /// The log has other bytes at this offset.
    Different,
    /// What the slave may acknowledge: the log's end, or with SYNC_FLUSH the end of what is on disk.
    Reportable(Offset),
    Tick,
}

/// Why a connection ended. The pause before the next one depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisconnectCause {
    ByConnection,
    /// This replica's own store refused what came, and will refuse it again.
    ByStore,
}

/// The local log when the connection opens.
#[derive(Clone, Debug, Default)]
pub struct LogFacts {
    pub history: EpochHistory,
    /// −1 if the log has no file.
    pub min: Offset,
    pub max: Offset,
    /// Where the last confirmed message ends. The confirm offset may lie inside the next one, which a new master cuts.
    pub confirm: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    SendHandshake(SlaveHandshake),
    SendAck(Offset),
    /// Cut the log (S9). The cut must be durable before the next output is carried out.
    Truncate {
        to: Offset,
        epoch: Epoch,
    },
    /// The log is empty and begins here.
    StartAt(Offset),
    SaveHistory(EpochHistory),
    Confirm(Offset),
    /// Ask the controllers who is master, because this one has a newer epoch than the promised one.
    AskController,
    /// Ask the master for the offset of its oldest byte, because it has more bytes than this log and sends none.
    AskOldest,
    /// A trouble that waits for an operator is emitted once.
    Alarm(Trouble),
    Disconnect(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The log ends at `end`, and the master's oldest byte is at `oldest`. The bytes between them are gone, so the
    /// slave sets its log aside.
    LeftBehind { end: Offset, oldest: Offset },
    /// Files are missing before `begin`, and the master has them from `oldest` on. The slave sets its log aside. It may
    /// have acknowledged the master's log up to `end`.
    LacksFiles { begin: Offset, end: Offset, oldest: Offset },
    /// Like `LeftBehind`, under a master of RocketMQ's or with a fixed role. An operator decides about the log.
    OutOfRange { end: Offset, oldest: Offset },
    /// At this offset the log differs from the master's, although their epoch histories agree. The slave sets its
    /// log aside. It may have acknowledged the master's log up to `end`.
    Diverged { at: Offset, end: Offset },
    /// The log ends at `end`, and that of the master, whose role is fixed, at `masters_end`.
    Ahead { end: Offset, masters_end: Offset },
    /// At this offset the log differs from the master's, and no epoch says which one is right.
    OtherLog { at: Offset },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Handshake,
    Transfer,
}

/// What the slave has told the master on this connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reported {
    /// The first acknowledgement is yet to be sent. It tells the master where to start.
    Nothing,
    /// The last acknowledged offset, which each heartbeat repeats.
    UpTo(Offset),
}

#[derive(Debug)]
pub struct Slave {
    config: SlaveConfig,
    state: State,
    facts: LogFacts,
    /// The master's history, by its handshake.
    master: EpochHistory,
    /// The offset of the master's next byte. In a transfer it is the log's end, or less while bytes are compared.
    next_offset: Offset,
    /// The master's oldest byte, as far as the master has told it.
    oldest: Offset,
    /// The master's oldest byte, if the master has files that are missing before this log.
    missing_from: Option<Offset>,
    /// The master's log reaches at least up to here, by its handshake.
    master_end: Offset,
    /// The confirm offset in the master's last packet. It may cover the bytes of that packet.
    masters_confirm: Offset,
    /// From this time on the slave may ask for the master's oldest byte again.
    may_ask_at: Millis,
    /// Bytes of the present packet that are still to come.
    body_left: usize,
    /// Up to where the slave may acknowledge, by the last [`Input::Reportable`].
    may_acknowledge: Offset,
    reported: Reported,
    sent_at: Millis,
    received_at: Millis,
    /// How many handshakes have shown an older epoch than the promised one.
    behind_tries: u32,
    /// The master has sent something since its handshake.
    is_served: bool,
    /// This log cannot go on with the master's bytes, and an operator has been told so.
    needs_operator: bool,
    pause: Millis,
}

impl Slave {
    pub fn new(config: SlaveConfig) -> Slave {
        Slave {
            config,
            state: State::Idle,
            facts: LogFacts::default(),
            master: EpochHistory::default(),
            next_offset: 0,
            oldest: 0,
            missing_from: None,
            master_end: 0,
            masters_confirm: 0,
            may_ask_at: 0,
            body_left: 0,
            may_acknowledge: 0,
            reported: Reported::Nothing,
            sent_at: 0,
            received_at: 0,
            behind_tries: 0,
            is_served: false,
            needs_operator: false,
            pause: FIRST_RETRY_MS,
        }
    }

    /// After a [`Output::Disconnect`] everything is ignored until the next [`Input::Connected`].
    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match (self.state, input) {
            (_, Input::Connected(facts)) => self.on_connected(now, facts, out),
            (State::Handshake, Input::MasterLog(it)) => self.on_master_log(now, it, out),
            (State::Handshake, Input::Packet(MasterPacket::Handshake(it))) => self.on_handshake(now, it, out),
            (State::Transfer, Input::Packet(MasterPacket::Transfer(it))) => self.on_transfer(now, it, out),
            (State::Handshake, Input::Oldest(it)) => {
                self.missing_from = (0..self.facts.min).contains(&it).then_some(it)
            }
            (State::Transfer, Input::Oldest(it)) => self.on_oldest(it, out),
            (State::Idle, _) | (_, Input::MasterLog(_)) => {}
            (state, Input::Packet(it)) => self.disconnect(format!("{it:?} in state {state:?}"), out),
            (_, Input::Appended(size)) => self.on_appended(now, size, out),
            (_, Input::Same(size)) => self.on_same(now, size, out),
            (_, Input::Different) => self.on_different(out),
            (_, Input::Reportable(offset)) => self.on_reportable(now, offset, out),
            (_, Input::Tick) => self.on_tick(now, out),
        }
        let (next, end) = (self.next_offset, self.facts.max);
        assert!(!self.in_transfer() || next <= end, "the master's byte {next} would leave a gap behind {end}");
    }

    pub fn body_left(&self) -> usize {
        self.body_left
    }

    /// The offset of the master's next byte.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// How many of the next bytes to compare with the log's, instead of appending them.
    pub fn to_compare(&self) -> usize {
        (self.facts.max - self.next_offset) as usize
    }

    /// How many confirmed bytes this log lacks, by the master's last packet. The packets of a master with a fixed role
    /// do not tell, so its log's end at the start of the connection counts.
    pub fn behind(&self) -> Offset {
        let wanted = if self.config.peer == Peer::Fixed { self.master_end } else { self.masters_confirm };
        (wanted - self.facts.max).max(0)
    }

    pub fn in_transfer(&self) -> bool {
        self.state == State::Transfer
    }

    /// Whether this log cannot go on with the master's bytes until an operator acts.
    pub fn needs_operator(&self) -> bool {
        self.needs_operator
    }

    /// Whether the master has sent something on this connection since its handshake.
    pub fn is_served(&self) -> bool {
        self.is_served
    }

    /// Returns how many milliseconds to wait before the next connection. Call this when a connection has ended or could
    /// not be made.
    pub fn on_ended(&mut self, why: DisconnectCause) -> Millis {
        self.pause = match why {
            _ if self.needs_operator => OPERATOR_RETRY_MS,
            DisconnectCause::ByConnection if self.is_served => FIRST_RETRY_MS,
            DisconnectCause::ByConnection | DisconnectCause::ByStore => (self.pause * 2).min(LONGEST_RETRY_MS),
        };
        self.is_served = false;
        self.pause
    }

    fn on_connected(&mut self, now: Millis, facts: LogFacts, out: &mut Vec<Output>) {
        self.facts = facts;
        // An earlier cut may have succeeded without its history being saved.
        let mut history = self.facts.history.clone();
        if history.trim_to(self.facts.max) {
            self.save(history, out);
        }
        self.state = State::Handshake;
        self.master = EpochHistory::default();
        self.missing_from = None;
        self.body_left = 0;
        self.may_acknowledge = 0;
        self.reported = Reported::Nothing;
        self.sent_at = now;
        self.received_at = now;
        if self.config.protocol() == HaProtocol::WithEpochs {
            out.push(Output::SendHandshake(self.config.handshake()));
        }
    }

    /// Checks by the ends of both logs that this log can be a part of the master's. The comparison of the last bytes
    /// follows.
    fn on_master_log(&mut self, now: Millis, master: MasterLog, out: &mut Vec<Output>) {
        let (end, masters_end) = (self.facts.max, master.max);
        if !self.facts.is_empty() && end > masters_end {
            let why = format!("this log ends at {end}, the master's at {masters_end}");
            return self.wait_for_operator(Output::Alarm(Trouble::Ahead { end, masters_end }), why, out);
        }
        if !self.facts.is_empty() && end < master.min {
            return self.on_oldest(master.min, out);
        }
        self.oldest = master.min.max(0);
        self.master_end = masters_end;
        self.next_offset = self.first_compared();
        self.state = State::Transfer;
        self.report(now, out);
    }

    fn on_oldest(&mut self, oldest: Offset, out: &mut Vec<Output>) {
        let end = self.facts.max;
        if (self.next_offset + 1..=end).contains(&oldest) {
            return self.compare_from(oldest, out);
        }
        if end < oldest {
            let why = format!("this log ends at {end}, the master's oldest byte is {oldest}");
            self.wait_for_operator(Output::Alarm(Trouble::OutOfRange { end, oldest }), why, out);
        }
    }

    /// Ends the connection. The next connection compares only what the master still has.
    fn compare_from(&mut self, oldest: Offset, out: &mut Vec<Output>) {
        self.oldest = oldest;
        self.disconnect("the master has fewer bytes to compare".to_owned(), out);
    }

    fn on_handshake(&mut self, now: Millis, handshake: MasterHandshake, out: &mut Vec<Output>) {
        self.received_at = now;
        let master = match EpochHistory::from_entries(handshake.entries) {
            Ok(history) => history,
            Err(e) => return self.disconnect(format!("the master's history is none: {e}"), out),
        };
        let Some(master) = self.of_promised_epoch(master, out) else { return };
        assert_eq!(master.last_epoch(), self.config.promised, "S2: only the promised master may cut this log");
        self.master = master;
        if let Some(oldest) = self.missing_from
            && !self.facts.is_empty()
        {
            let end = self.common_point(handshake.max_offset).map_or(0, |it| it.at);
            out.push(Output::Alarm(Trouble::LacksFiles { begin: self.facts.min, end, oldest }));
            return self.set_log_aside("the master has files that are missing here", out);
        }
        self.master_end = handshake.max_offset;
        self.cut(handshake.max_offset, out);
        self.state = State::Transfer;
        self.report(now, out);
    }

    /// Returns the master's history if the master has the promised epoch. Otherwise the slave disconnects (S2).
    fn of_promised_epoch(&mut self, mut master: EpochHistory, out: &mut Vec<Output>) -> Option<EpochHistory> {
        let (epoch, promised) = (master.last_epoch(), self.config.promised);
        if epoch > promised {
            out.push(Output::AskController);
            self.disconnect(format!("the master is at epoch {epoch}, promised is {promised}"), out);
            return None;
        }
        if epoch == promised {
            return Some(master);
        }
        self.behind_tries += 1;
        let start = master.last().map_or(0, |entry| entry.start);
        let would_lose = self.facts.confirm > start && self.facts.history.last_epoch() < promised;
        let tries = if would_lose { JAVA_BEHIND_TRIES_BEFORE_LOSS } else { JAVA_BEHIND_TRIES };
        if self.config.peer == Peer::Baton || self.behind_tries < tries {
            self.disconnect(format!("the master is at epoch {epoch} still, promised is {promised}"), out);
            return None;
        }
        // A RocketMQ master drops its own entry if that starts where the one before does. What it calls the last epoch
        // is the promised one.
        master.push(EpochEntry { epoch: promised, start }).ok()?;
        Some(master)
    }

    /// Cuts the log to what is common (S9). If the histories have nothing in common, the whole log is set aside,
    /// because nothing proves where it came from.
    fn cut(&mut self, master_end: Offset, out: &mut Vec<Output>) {
        let facts = &self.facts;
        let point = self.common_point(master_end);
        let to = match point {
            _ if facts.is_empty() => facts.max,
            Some(point) => point.at.max(facts.min),
            None => facts.min,
        };
        assert!(to <= facts.max, "S9: the common part ends at {to}, behind the end of the log at {}", facts.max);
        if to < facts.max {
            out.push(Output::Truncate { to, epoch: facts.history.last_epoch() });
        }
        let adopted = facts.history.adopt(point, &self.master, to);
        self.facts.max = to;
        self.save(adopted, out);
        self.next_offset = self.first_compared();
    }

    /// Where to begin the comparison of the last bytes. Histories prove equal bytes only if no epoch ever had two
    /// masters. Controllers that have lost their data may break that.
    ///
    /// The offset is never 0 for a log with content, because 0 asks for the master's oldest byte.
    fn first_compared(&self) -> Offset {
        let end = self.facts.max;
        if self.facts.is_empty() {
            return end;
        }
        let first = end - self.config.compared_bytes as Offset;
        let trusted = if self.config.peer == Peer::Java { self.trusted_under_java() } else { 0 };
        first.max(trusted).max(self.facts.min).max(self.oldest).max(1).min(end)
    }

    /// Up to where this log is not compared with a RocketMQ master's, which takes the request for an acknowledgement.
    ///
    /// After a restart such a master names a later start of its epoch. The unconfirmed end of an older epoch then
    /// passes for its own bytes. A slave with such an end is no member, so its request delays nobody.
    fn trusted_under_java(&self) -> Offset {
        if self.facts.history.last_epoch() >= self.config.promised {
            return self.facts.max;
        }
        // RocketMQ's master sends no bytes from before its first epoch.
        self.facts.confirm.max(self.master.entries().first().map_or(0, |entry| entry.start))
    }

    fn common_point(&self, master_end: Offset) -> Option<CommonPoint> {
        let facts = &self.facts;
        match self.config.peer {
            _ if facts.is_empty() => None,
            Peer::Baton | Peer::Fixed => facts.history.common_point(facts.max, &self.master, master_end),
            Peer::Java => facts.history.common_point_with_java(facts.max, &self.master, master_end),
        }
    }

    fn on_transfer(&mut self, now: Millis, header: TransferHeader, out: &mut Vec<Output>) {
        self.received_at = now;
        let end = header.offset.saturating_add(header.body_size as Offset);
        // A master with damage may send the compared bytes again and again, and nothing behind them.
        self.is_served |= header.body_size == 0 || end > self.facts.max || end >= self.master_end;
        // A packet without bytes names the offset of the master's next byte. That is beyond the wanted one only if a
        // Baton master has no older bytes. Under RocketMQ's controllers such a master counts as `Peer::Java`.
        let tells_next_offset = header.body_size == 0 && self.config.peer != Peer::Fixed && !self.facts.is_empty();
        if tells_next_offset && header.offset > self.facts.max {
            out.push(Output::Alarm(Trouble::LeftBehind { end: self.facts.max, oldest: header.offset }));
            return self.set_log_aside("the master has deleted the bytes that follow this log", out);
        }
        if tells_next_offset && header.offset > self.next_offset {
            return self.compare_from(header.offset, out);
        }
        if header.epoch > self.config.promised {
            out.push(Output::AskController);
            return self
                .disconnect(format!("bytes of epoch {}, promised is {}", header.epoch, self.config.promised), out);
        }
        if header.body_size > 0 {
            if !self.accept_offset(header.offset, out) || !self.accept_epoch(&header, out) {
                return;
            }
            self.body_left = header.body_size;
        }
        self.masters_confirm = header.confirm_offset;
        // Behind `next_offset` this log may still differ from the master's.
        out.push(Output::Confirm(header.confirm_offset.min(self.next_offset)));
        // The master may also hold its bytes back for a while, so only its answer proves that they are deleted.
        let lacks_bytes = match self.config.peer {
            Peer::Baton => false,
            Peer::Java => self.master_end.max(header.confirm_offset) > self.next_offset,
            // The packets of a master with a fixed role have no confirm offset.
            Peer::Fixed => self.master_end > self.next_offset,
        };
        if header.body_size == 0 && !self.facts.is_empty() && lacks_bytes && now >= self.may_ask_at {
            self.may_ask_at = now + self.config.heartbeat_ms;
            out.push(Output::AskOldest);
        }
    }

    /// Ends the connection, because this log cannot go on with the master's bytes. `problem` is emitted only the first
    /// time.
    fn wait_for_operator(&mut self, problem: Output, why: String, out: &mut Vec<Output>) {
        if !std::mem::replace(&mut self.needs_operator, true) {
            out.push(problem);
        }
        self.disconnect(why, out);
    }

    /// Checks that the bytes continue this log. An empty log begins where they do.
    fn accept_offset(&mut self, offset: Offset, out: &mut Vec<Output>) -> bool {
        if offset == self.next_offset {
            return true;
        }
        if !self.facts.is_empty() || offset < 0 {
            self.disconnect(format!("bytes at {offset}, the next ones belong at {}", self.next_offset), out);
            return false;
        }
        out.push(Output::StartAt(offset));
        self.facts = LogFacts { history: EpochHistory::default(), min: offset, max: offset, confirm: offset };
        self.next_offset = offset;
        let adopted = EpochHistory::default().adopt(None, &self.master, offset);
        self.save(adopted, out);
        true
    }

    /// Checks the packet against the master's history, which has the epoch of each byte. The epoch in the packet only
    /// has to be a known one, because RocketMQ labels the last bytes of an epoch with the next one.
    fn accept_epoch(&mut self, header: &TransferHeader, out: &mut Vec<Output>) -> bool {
        let (entry, end) = self.master.covering(header.offset);
        let known =
            header.epoch == entry.epoch || self.master.entries().iter().any(|known| known.epoch == header.epoch);
        // RocketMQ sends the bytes from before its first epoch as a part of that epoch.
        let is_before_epochs = self.config.peer == Peer::Java && entry.epoch == Epoch::ZERO;
        let end = if is_before_epochs { end.and_then(|first| self.master.covering(first).1) } else { end };
        let within = end.is_none_or(|end| header.offset + header.body_size as Offset <= end);
        if !known || !within {
            self.disconnect(format!("{header:?} does not fit the master's history"), out);
        }
        known && within
    }

    fn on_appended(&mut self, now: Millis, size: usize, out: &mut Vec<Output>) {
        assert!(size <= self.body_left, "appended {size} of {} announced bytes", self.body_left);
        assert!(self.to_compare() == 0, "appended what was to be compared, at {}", self.next_offset);
        self.body_left -= size;
        if self.facts.is_empty() {
            self.facts.min = self.facts.max;
        }
        self.facts.max += size as Offset;
        self.next_offset = self.facts.max;
        self.received_at = now;
        self.needs_operator = false;
        // The next byte may be the first one of a later epoch, whose entry has to be saved before it.
        let reached =
            |entry: &&EpochEntry| entry.epoch > self.facts.history.last_epoch() && entry.start <= self.facts.max;
        let mut history = self.facts.history.clone();
        for entry in self.master.entries().iter().filter(reached) {
            if let Err(e) = history.push(*entry) {
                return self.disconnect(e.to_string(), out);
            }
        }
        self.save(history, out);
        self.confirm_taken(size, out);
    }

    /// Confirms the last `size` bytes as far as their packet says. The master does not say it again for seconds.
    fn confirm_taken(&self, size: usize, out: &mut Vec<Output>) {
        if self.masters_confirm > self.next_offset - size as Offset {
            out.push(Output::Confirm(self.masters_confirm.min(self.next_offset)));
        }
    }

    fn on_same(&mut self, now: Millis, size: usize, out: &mut Vec<Output>) {
        let expected = self.to_compare().min(self.body_left);
        assert!(size <= expected, "compared {size} bytes, expected {expected}");
        self.body_left -= size;
        self.next_offset += size as Offset;
        self.received_at = now;
        // After the comparison this log goes on with the master's bytes: the operator has solved the problem.
        self.needs_operator &= self.to_compare() > 0;
        self.confirm_taken(size, out);
        self.report(now, out);
    }

    /// Sets the whole log aside, as if the histories had nothing in common (S9). Without epochs either log may be the
    /// right one, so this log stays.
    fn on_different(&mut self, out: &mut Vec<Output>) {
        let is_before_epochs = self.master.entries().first().is_some_and(|entry| self.facts.max <= entry.start);
        if self.config.peer == Peer::Fixed || (self.config.peer == Peer::Baton && is_before_epochs) {
            let why = "this log is no copy of the master's".to_owned();
            return self.wait_for_operator(Output::Alarm(Trouble::OtherLog { at: self.next_offset }), why, out);
        }
        out.push(Output::Alarm(Trouble::Diverged { at: self.next_offset, end: self.facts.max }));
        self.set_log_aside("this log is not the master's", out);
    }

    /// Empties the log and ends the connection. The next connection copies from the master's oldest byte on.
    fn set_log_aside(&mut self, why: &str, out: &mut Vec<Output>) {
        let (to, epoch) = (self.facts.min, self.facts.history.last_epoch());
        out.push(Output::Truncate { to, epoch });
        self.facts.max = to;
        self.save(EpochHistory::default(), out);
        self.disconnect(why.to_owned(), out);
    }

    fn save(&mut self, history: EpochHistory, out: &mut Vec<Output>) {
        if history != self.facts.history {
            self.facts.history = history.clone();
            out.push(Output::SaveHistory(history));
        }
    }

    fn on_reportable(&mut self, now: Millis, offset: Offset, out: &mut Vec<Output>) {
        self.may_acknowledge = offset.min(self.facts.max);
        if self.state == State::Transfer {
            self.report(now, out);
        }
    }

    /// Sends an acknowledgement if one is due. The first acknowledgement tells the master where to start, so it waits
    /// until the whole log may be acknowledged. Others follow when more may be acknowledged, but not before the
    /// comparison is done.
    ///
    /// An empty log asks for the master's oldest byte, wherever the log ended before it was emptied. For 0 RocketMQ's
    /// masters with fixed roles send only their last file, so they are asked for that byte by its offset. If it is 0,
    /// this slave gets only the last file, too.
    fn report(&mut self, now: Millis, out: &mut Vec<Output>) {
        let offset = match self.reported {
            Reported::Nothing if self.facts.is_empty() && self.config.peer == Peer::Fixed => self.oldest,
            Reported::Nothing if self.facts.is_empty() => 0,
            Reported::Nothing if self.may_acknowledge == self.facts.max => self.next_offset,
            Reported::UpTo(reported) if self.has_only_masters_bytes() && self.may_acknowledge > reported => {
                self.may_acknowledge
            }
            Reported::Nothing | Reported::UpTo(_) => return,
        };
        self.reported = Reported::UpTo(offset);
        self.sent_at = now;
        out.push(Output::SendAck(offset));
    }

    /// Whether the log has bytes, and none of them is still to be compared with the master's.
    fn has_only_masters_bytes(&self) -> bool {
        !self.facts.is_empty() && self.to_compare() == 0
    }

    fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) {
        if now >= self.received_at + self.config.housekeeping_ms {
            return self.disconnect(format!("nothing from the master for {} ms", self.config.housekeeping_ms), out);
        }
        if let Reported::UpTo(reported) = self.reported
            && now >= self.sent_at + self.config.heartbeat_ms
        {
            self.sent_at = now;
            out.push(Output::SendAck(reported));
        }
    }

    fn disconnect(&mut self, why: String, out: &mut Vec<Output>) {
        self.state = State::Idle;
        out.push(Output::Disconnect(why));
    }
}

impl LogFacts {
    fn is_empty(&self) -> bool {
        self.min < 0 || self.min >= self.max
    }
}

#[cfg(test)]
mod tests;
