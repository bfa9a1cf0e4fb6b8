//! Planned changes (S10): who may take over from a live master, who is drained or frozen, and pauses.

use super::Replicas;
use super::broker_set::{BrokerSet, Replica};
use super::candidate::Candidate;
use super::command::{Drain, Drained, Freeze, Pause};
use super::elect::Order;
use super::event_log::EventKind;
use super::impairment::{Impairment, Impairments};
use super::outcome::{Outcome, Refusal};
use proto::{BrokerId, Offset};

/// The replica that would take over from the master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    pub from: BrokerId,
    pub to: BrokerId,
    /// Bytes that the successor lacked by the last heartbeats.
    pub lag: Offset,
    /// Live members and spares besides the present master.
    pub in_sync_others: usize,
    /// See [`Candidate::lacks_files`].
    pub lacks_files: bool,
}

/// Why mastership cannot be moved. Each text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoSuccessor {
    #[error("{0} has no master to take over from; `mqadmin electMaster` chooses one")]
    NoMaster(String),
    #[error("replica {asked} of {broker_set} is not its master, {master} is")]
    NotTheMaster { broker_set: String, asked: BrokerId, master: BrokerId },
    #[error("replica {id} of {broker_set} is its master already")]
    IsMaster { broker_set: String, id: BrokerId },
    #[error("{broker_set} has no replica {id}; see `mqadmin getSyncStateSet`")]
    Unknown { broker_set: String, id: BrokerId },
    #[error("the master of {broker_set}, {id}, is not one of Baton's and cannot drain; use `mqadmin electMaster`")]
    MasterCannotDrain { broker_set: String, id: BrokerId },
    #[error(
        "the disk of the master of {broker_set}, {id}, is damaged or takes no writes, so that it cannot hand over: \
         `mqadmin electMaster` makes the replica that you name master at once"
    )]
    MasterCannotWrite { broker_set: String, id: BrokerId },
    #[error("replica {id} of {broker_set} {why}")]
    Unfit { broker_set: String, id: BrokerId, why: &'static str },
    #[error("no replica of {broker_set} can take over: {}", reasons(.others))]
    Nobody { broker_set: String, others: Vec<(BrokerId, &'static str)> },
}

fn reasons(others: &[(BrokerId, &'static str)]) -> String {
    if others.is_empty() {
        return "it has no other replica".to_owned();
    }
    others.iter().map(|(id, why)| format!("{id} {why}")).collect::<Vec<_>>().join("; ")
}

impl BrokerSet {
    /// The member that a planned change would make master: `wanted`, or the best one (S7). A replica outside the
    /// SyncStateSet is never chosen, even with `enableElectUncleanMaster`.
    pub fn successor(
        &self,
        alive: &[Candidate],
        wanted: Option<BrokerId>,
        at_ms: i64,
    ) -> Result<Successor, NoSuccessor> {
        let broker_set = self.name.clone();
        let Some(from) = self.master else { return Err(NoSuccessor::NoMaster(broker_set)) };
        let to = match wanted {
            Some(id) if id == from => return Err(NoSuccessor::IsMaster { broker_set, id }),
            Some(id) if !self.replicas.contains_key(&id) => return Err(NoSuccessor::Unknown { broker_set, id }),
            Some(id) => match self.unfit(alive, id, at_ms) {
                Some(why) => return Err(NoSuccessor::Unfit { broker_set, id, why }),
                None => id,
            },
            None => self.best_successor(alive, from, at_ms)?,
        };
        if !self.replicas.get(&from).is_some_and(|it| it.is_baton()) {
            return Err(NoSuccessor::MasterCannotDrain { broker_set, id: from });
        }
        let end = |id| alive.iter().find(|it| it.id == id).map_or(0, |it| it.max_offset);
        let copies = &self.sync_state_set | &self.spares;
        let others = alive.iter().filter(|it| it.id != from && copies.contains(&it.id));
        let lacks_files = alive.iter().any(|it| it.id == to && it.impairments.lacks_files);
        let lag = end(from).saturating_sub(end(to)).max(0);
        Ok(Successor { from, to, lag, in_sync_others: others.count(), lacks_files })
    }

    fn best_successor(&self, alive: &[Candidate], from: BrokerId, at_ms: i64) -> Result<BrokerId, NoSuccessor> {
        let fit = alive.iter().filter(|it| it.id != from && self.unfit(alive, it.id, at_ms).is_none());
        self.best(fit, Order::Priority { at_ms }).map(|it| it.id).ok_or_else(|| {
            let others = self.replicas.keys().filter(|id| **id != from);
            let others = others.map(|id| (*id, self.unfit(alive, *id, at_ms).unwrap_or_default())).collect();
            NoSuccessor::Nobody { broker_set: self.name.clone(), others }
        })
    }

    /// Why this replica cannot take over now.
    fn unfit(&self, alive: &[Candidate], id: BrokerId, at_ms: i64) -> Option<&'static str> {
        let candidate = alive.iter().find(|it| it.id == id);
        if self.spares.contains(&id) {
            return Some("is a spare, because it is slow: it joins the SyncStateSet when it is fast again or needed");
        }
        if !self.sync_state_set.contains(&id) {
            return Some("is not in the SyncStateSet: wait until it has caught up");
        }
        let master = alive.iter().find(|it| Some(it.id) == self.master).map(|it| it.impairments);
        let objection = |own: Impairments| own.differences(master?).filter(|it| it.1).find_map(|it| it.0.objection());
        match candidate {
            None => Some("is not alive"),
            Some(it) if !it.electable => Some("is not connected, or its disk takes no writes"),
            Some(it) if it.impairments.has_damage && master.is_none_or(|it| !it.is_full) => {
                Impairment::Damaged.objection()
            }
            // Damage is better than a master that refuses all sends.
            Some(it) => objection(Impairments { has_damage: false, ..it.impairments })
                .or(self.drained.contains(&id).then_some("is drained: `mqadmin undrain` it first"))
                .or(self.is_frozen(id, at_ms).then_some("is frozen: wait, or `mqadmin thaw` it")),
        }
    }

    /// Fails if draining this replica would leave fewer members and spares than the set needs. Any other replica can
    /// always be drained.
    pub fn check_drain(&self, id: BrokerId) -> Result<(), Refusal> {
        if !self.replicas.contains_key(&id) {
            return Err(Refusal::IdNotRegistered { broker_set: self.name.clone(), id });
        }
        let copies = &self.sync_state_set | &self.spares;
        let left = copies.iter().filter(|it| **it != id && !self.drained.contains(it)).count();
        if copies.contains(&id) && left < self.minimum() {
            let (broker_set, min_in_sync) = (self.name.clone(), self.minimum());
            return Err(Refusal::DrainBelowMinimum { broker_set, id, left, min_in_sync });
        }
        Ok(())
    }

    /// The replicas with the address `host`, or on the host `host`.
    pub fn on_host<'a>(&'a self, host: &'a str) -> impl Iterator<Item = BrokerId> + 'a {
        let is_there = move |it: &Replica| it.address == host || it.host() == host;
        self.replicas.iter().filter(move |(_, it)| is_there(it)).map(|it| *it.0)
    }

    pub fn host_of(&self, id: BrokerId) -> Option<&str> {
        self.replicas.get(&id).map(Replica::host)
    }

    /// The host of the master, if there is one.
    pub fn master_host(&self) -> Option<&str> {
        self.host_of(self.master?)
    }

    pub fn is_frozen(&self, id: BrokerId, at_ms: i64) -> bool {
        self.frozen.get(&id).is_some_and(|until| at_ms < *until)
    }

    pub fn is_paused(&self, at_ms: i64) -> bool {
        at_ms < self.paused_until_ms
    }
}

impl Replicas {
    pub(super) fn drain(&mut self, index: u64, command: Drain) -> Result<Outcome, Refusal> {
        let set = self.registered(&command.broker_set)?;
        let changed = match command.wanted {
            Drained::No => set.drained.remove(&command.id),
            Drained::Yes if set.drained.contains(&command.id) => false,
            Drained::Yes => set.check_drain(command.id).map(|()| set.drained.insert(command.id))?,
        };
        if !changed {
            return Ok(Outcome::Unchanged);
        }
        let event = match command.wanted {
            Drained::Yes => EventKind::Drain { id: command.id },
            Drained::No => EventKind::Undrain { id: command.id },
        };
        set.events.record(index, command.at_ms, event);
        set.revision = index;
        Ok(Outcome::Changed)
    }

    pub(super) fn freeze(&mut self, index: u64, command: Freeze) -> Result<Outcome, Refusal> {
        let Freeze { broker_set, id, until_ms, at_ms } = command;
        let set = self.registered(&broker_set)?;
        if !set.replicas.contains_key(&id) {
            return Err(Refusal::IdNotRegistered { broker_set, id });
        }
        let event = if until_ms > at_ms {
            set.frozen.insert(id, until_ms);
            EventKind::Freeze { id, until_ms }
        } else if set.is_frozen(id, at_ms) {
            set.frozen.remove(&id);
            EventKind::Thaw { id }
        } else {
            return Ok(Outcome::Unchanged);
        };
        set.events.record(index, at_ms, event);
        set.revision = index;
        Ok(Outcome::Changed)
    }

    pub(super) fn pause(&mut self, index: u64, command: Pause) -> Result<Outcome, Refusal> {
        let set = self.registered(&command.broker_set)?;
        if set.paused_until_ms == command.until_ms {
            return Ok(Outcome::Unchanged);
        }
        set.paused_until_ms = command.until_ms;
        let event = match command.until_ms {
            0 => EventKind::Resume {},
            until_ms => EventKind::Pause { until_ms },
        };
        set.events.record(index, command.at_ms, event);
        set.revision = index;
        Ok(Outcome::Changed)
    }
}
