//! The work of a slave on its connections, one after the other. [`SlaveSession`] compares or appends the bytes that the
//! master sends, and carries out the decisions of the pure [`Slave`] in order. Both the broker and the simulator run
//! it.
//!
//! Clock, store, epoch file and socket are behind the [`SlaveEnvironment`]. An error of any of its methods ends the
//! connection.

pub use crate::replica::slave::Trouble;

use crate::links::catch_up::FAR_BEHIND;
use crate::replica::epochs::EpochHistory;
use crate::replica::slave::{DisconnectCause, Input, LogFacts, MasterLog, Output, Slave, SlaveConfig};
use anyhow::bail;
use bytes::{Buf, BytesMut};
use proto::ha::{Challenge, HaProtocol, decode_challenge};
use proto::{Decoded, Epoch, Millis, Offset};
use store::{Store, StoreError};

/// The clock, store, epoch file and connection of a slave. The methods that change the log use the store by default.
pub trait SlaveEnvironment {
    /// Monotonic time in milliseconds.
    fn now(&self) -> Millis;
    fn store(&self) -> &Store;
    fn history(&self) -> EpochHistory;
    /// Writes the epoch history to disk. It is durable when this returns.
    fn save_history(&mut self, history: EpochHistory) -> anyhow::Result<()>;
    /// The end of the log, or with SYNC_FLUSH the end of what is on disk (S11).
    fn own_end(&self) -> Offset;

    /// Sends bytes to the master, in the order of the calls.
    fn send(&mut self, bytes: &[u8]);
    /// Asks the controllers for the current master. Called when the master names a newer epoch than this replica has
    /// promised.
    fn ask_controller(&mut self);
    /// Reports a problem that an operator should know of.
    fn alarm(&mut self, trouble: Trouble);

    /// Asks a RocketMQ master for the offset of its oldest byte. The answer goes to [`SlaveSession::on_oldest`].
    /// Without an answer the slave stays connected.
    fn ask_oldest(&mut self) {}

    /// Answers the master's challenge with a signature, to prove that this replica belongs to the set.
    fn sign(&mut self, _challenge: Challenge) -> anyhow::Result<()> {
        bail!("the master asks for the shared secret");
    }

    /// Appends bytes of the master. `at` is the log's end.
    fn append(&mut self, at: Offset, bytes: &[u8]) -> Result<(), StoreError> {
        self.store().append_replicated(at, bytes).map(drop)
    }

    /// Cuts the log at `to` (S9). The cut is durable when this returns.
    fn truncate(&mut self, to: Offset, epoch: Epoch) -> Result<(), StoreError> {
        self.store().truncate(to, epoch).map(drop)
    }

    /// Lets the empty log begin at `offset`.
    fn start_at(&mut self, offset: Offset) -> Result<(), StoreError> {
        self.store().start_at(offset)
    }

    fn confirm(&mut self, offset: Offset) {
        self.store().set_confirm_offset(offset);
    }
}

pub struct SlaveSession {
    core: Slave,
    protocol: HaProtocol,
}

impl SlaveSession {
    pub fn new(config: SlaveConfig) -> SlaveSession {
        SlaveSession { protocol: config.protocol(), core: Slave::new(config) }
    }

    /// Whether the handshake is done, so that the master sends its log.
    pub fn is_copying(&self) -> bool {
        self.core.in_transfer()
    }

    /// Whether this log lacks more than [`FAR_BEHIND`] bytes of the master's.
    pub fn is_far_behind(&self) -> bool {
        self.core.behind() > FAR_BEHIND
    }

    /// Whether the last bytes of both logs were compared, and are the same.
    pub fn has_compared(&self) -> bool {
        self.core.in_transfer() && self.core.to_compare() == 0
    }

    /// Whether this log cannot go on with the master's bytes until an operator acts.
    pub fn needs_operator(&self) -> bool {
        self.core.needs_operator()
    }

    /// Whether the master serves this connection, and no problem is known.
    pub fn is_well(&self) -> bool {
        self.core.is_served() && !self.core.needs_operator()
    }

    pub fn on_connected(&mut self, env: &mut impl SlaveEnvironment) -> anyhow::Result<()> {
        let (min, max) = (env.store().min_offset(), env.store().max_offset());
        let facts = LogFacts { history: env.history(), min, max, confirm: env.store().dispatched_offset() };
        self.step(env, Input::Connected(facts))
    }

    /// Call this after [`SlaveSession::on_connected`] if the master has a fixed role, and sends no handshake.
    pub fn on_master_log(&mut self, env: &mut impl SlaveEnvironment, log: MasterLog) -> anyhow::Result<()> {
        self.step(env, Input::MasterLog(log))
    }

    /// Call this after [`SlaveSession::on_connected`] if files are missing at the beginning of this log.
    pub fn on_missing_files(&mut self, env: &mut impl SlaveEnvironment, master: MasterLog) -> anyhow::Result<()> {
        if master.min >= env.store().min_offset() {
            env.store().give_up_missing_files();
        }
        self.on_oldest(env, master.min)
    }

    pub fn on_oldest(&mut self, env: &mut impl SlaveEnvironment, oldest: Offset) -> anyhow::Result<()> {
        self.step(env, Input::Oldest(oldest))
    }

    pub fn on_tick(&mut self, env: &mut impl SlaveEnvironment) -> anyhow::Result<()> {
        self.step(env, Input::Tick)
    }

    /// Acknowledges what this replica has, if that has grown.
    pub fn report(&mut self, env: &mut impl SlaveEnvironment) -> anyhow::Result<()> {
        let end = env.own_end();
        self.step(env, Input::Reportable(end))
    }

    /// Processes everything that has arrived. Bodies are appended as they arrive, even if the rest of their packet is
    /// still to come. Afterwards `buf` contains at most the beginning of a packet, or of the bytes to compare.
    pub fn on_bytes(&mut self, env: &mut impl SlaveEnvironment, buf: &mut BytesMut) -> anyhow::Result<()> {
        while !buf.is_empty() {
            let body = self.core.body_left().min(buf.len());
            let compared = self.core.body_left().min(self.core.to_compare());
            if compared > buf.len() {
                // Only the end of a record tells a damaged copy from another message.
                return Ok(());
            } else if compared > 0 {
                let same = env.store().holds(self.core.next_offset(), &buf[..compared])?;
                buf.advance(compared);
                self.step(env, if same { Input::Same(compared) } else { Input::Different })?;
            } else if body > 0 {
                env.store().set_far_behind(self.is_far_behind());
                env.append(self.core.next_offset(), &buf[..body])?;
                env.store().forget_copied_loss()?;
                buf.advance(body);
                self.step(env, Input::Appended(body))?;
            } else {
                let challenge = if self.protocol == HaProtocol::WithEpochs { decode_challenge(buf) } else { None };
                match challenge {
                    None => {}
                    Some(Decoded::NeedMore(_)) => return Ok(()),
                    Some(Decoded::Complete(challenge, used)) => {
                        buf.advance(used);
                        env.sign(challenge)?;
                        continue;
                    }
                }
                let Decoded::Complete(packet, used) = self.protocol.decode_master(buf)? else { return Ok(()) };
                buf.advance(used);
                self.step(env, Input::Packet(packet))?;
            }
        }
        Ok(())
    }

    /// Returns how many milliseconds to wait before the next connection. Call this when a connection has ended or could
    /// not be made.
    pub fn on_ended(&mut self, why: &anyhow::Error) -> Millis {
        let by_store = why.downcast_ref::<StoreError>().is_some();
        self.core.on_ended(if by_store { DisconnectCause::ByStore } else { DisconnectCause::ByConnection })
    }

    fn step(&mut self, env: &mut impl SlaveEnvironment, input: Input) -> anyhow::Result<()> {
        let mut out = Vec::new();
        self.core.step(env.now(), input, &mut out);
        out.into_iter().try_for_each(|it| perform(env, self.protocol, it))
    }
}

fn perform(env: &mut impl SlaveEnvironment, protocol: HaProtocol, output: Output) -> anyhow::Result<()> {
    match output {
        Output::SendHandshake(it) => env.send(&it.encode()),
        Output::SendAck(offset) => env.send(&protocol.encode_ack(offset)),
        Output::Truncate { to, epoch } => env.truncate(to, epoch)?,
        Output::StartAt(offset) => env.start_at(offset)?,
        Output::SaveHistory(history) => env.save_history(history)?,
        Output::Confirm(offset) if offset > env.store().confirm_offset() => env.confirm(offset),
        Output::Confirm(_) => {}
        Output::AskController => env.ask_controller(),
        Output::AskOldest => env.ask_oldest(),
        Output::Alarm(trouble @ (Trouble::Diverged { end, .. } | Trouble::LacksFiles { end, .. })) => {
            // The controllers may still count on this log (S7).
            env.store().note_loss(end)?;
            env.alarm(trouble);
        }
        Output::Alarm(trouble) => env.alarm(trouble),
        Output::Disconnect(why) => bail!(why),
    }
    Ok(())
}
