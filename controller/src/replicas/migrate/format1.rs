//! What the commands did in format 1, so that a log of that release gives the state that its controllers had.
//!
//! These rules never change. Changes of the SyncStateSet, drains and pauses are not here, because they do the same in
//! format 2. Whoever changes one of those for a new format keeps the present rule for the older ones.

use crate::replicas::broker_set::{BrokerSet, Replica};
use crate::replicas::candidate::{Candidate, ElectMode, Eligibility, UncleanElection};
use crate::replicas::cause::Cause;
use crate::replicas::command::{ApplyBrokerId, Clean, CleanLiving, Elect, Register};
use crate::replicas::elect::{Choice, Order};
use crate::replicas::event_log::{EventKind, Operation, RoleChange};
use crate::replicas::outcome::{ELECT_FAILED, Outcome, Refusal, SetSummary};
use crate::replicas::{RaftCommand, Replicas};
use proto::{BrokerId, Epoch};
use std::collections::BTreeSet;

pub(super) fn change(state: &mut Replicas, index: u64, command: RaftCommand) -> Result<Outcome, Refusal> {
    match command {
        RaftCommand::ApplyBrokerId(it) => apply_broker_id(state, index, it),
        RaftCommand::Register(it) => register(state, index, it),
        RaftCommand::Elect(it) => elect(state, index, &it),
        RaftCommand::Clean(it) => clean(state, index, it),
        other => state.change(index, other),
    }
}

fn apply_broker_id(state: &mut Replicas, index: u64, command: ApplyBrokerId) -> Result<Outcome, Refusal> {
    let ApplyBrokerId { cluster, broker_set, id, check_code, .. } = command;
    if !state.sets.contains_key(&broker_set) && id != BrokerId::FIRST {
        return Err(Refusal::IdTaken { broker_set, id });
    }
    let set = state.sets.entry(broker_set.clone()).or_insert_with(|| BrokerSet::new(&cluster, &broker_set));
    match set.replicas.get(&id) {
        Some(known) if known.check_code == check_code => {}
        None if id >= BrokerId::FIRST => {
            let address = check_code.split(';').next().unwrap_or_default().to_owned();
            set.replicas.insert(id, Replica { address, check_code, ..Replica::default() });
            (set.next_id, set.revision) = (set.next_id.max(id.next()), index);
        }
        _ => return Err(Refusal::IdTaken { broker_set, id }),
    }
    Ok(Outcome::BrokerIdApplied)
}

fn register(state: &mut Replicas, index: u64, command: Register) -> Result<Outcome, Refusal> {
    let Register { broker_set, id, address, ha_address, boot_id, unclean, taken_by, at_ms, .. } = command;
    let Some(set) = state.sets.get_mut(&broker_set) else { return Err(Refusal::SetNotRegistered(broker_set)) };
    let Some(replica) = set.replicas.get_mut(&id) else { return Err(Refusal::IdNotRegistered { broker_set, id }) };
    let restarted = replica.boot_id != boot_id;
    if let Some(address) = taken_by.filter(|_| restarted) {
        return Err(Refusal::IdInUse { broker_set, id, address });
    }
    if restarted || (&replica.address, &replica.ha_address) != (&address, &ha_address) {
        (replica.address, replica.ha_address, replica.boot_id) = (address, ha_address, boot_id);
        set.revision = index;
    }
    if restarted && set.master == Some(id) {
        set.end_mastership(index, at_ms, Cause::Restarted, Vec::new());
    }
    // The last replica that may lead keeps its place, and no logs are compared.
    if restarted && unclean && set.complete_replicas().iter().any(|it| *it != id) {
        set.eligible.remove(&id);
        set.sync_state_set.remove(&id);
        set.sync_state_set_epoch += 1;
    }
    Ok(Outcome::Registered(SetSummary::from(&*set)))
}

fn elect(state: &mut Replicas, index: u64, command: &Elect) -> Result<Outcome, Refusal> {
    let set = state.sets.get_mut(&command.broker_set).ok_or(Refusal::ElectUnknownSet)?;
    if command.expect.is_some_and(|it| it != (set.master, set.master_epoch)) {
        return Ok(Outcome::Unchanged);
    }
    let is_paused = command.mode == ElectMode::Best && set.is_paused(command.at_ms) && set.master_epoch > Epoch::ZERO;
    let why = match choose(set, command) {
        Choice::Keep => return Ok(Outcome::MasterStillAlive(SetSummary::from(&*set))),
        Choice::New(id, _) if set.master == Some(id) => return Ok(Outcome::MasterStillAlive(SetSummary::from(&*set))),
        _ if is_paused => Refusal::ElectionsPaused { broker_set: set.name.clone(), until_ms: set.paused_until_ms },
        Choice::New(id, eligibility) => {
            promote(set, index, id, eligibility, command);
            return Ok(Outcome::Changed);
        }
        Choice::Nobody if command.broker_id.is_none() && set.master.is_some() => {
            (set.master_epoch, set.revision) = (set.master_epoch.next(), index);
            set.end_mastership(index, command.at_ms, command.cause.clone(), Vec::new());
            return Err(Refusal::NobodyElectable);
        }
        Choice::Nobody => Refusal::NobodyElectable,
    };
    let text = if command.broker_id.is_some() && !is_paused { ELECT_FAILED.to_owned() } else { why.to_string() };
    let refused = EventKind::refused(Operation::Election, command.broker_id, text, command.at_ms, Vec::new());
    set.events.record(index, command.at_ms, refused);
    Err(why)
}

fn choose(set: &BrokerSet, command: &Elect) -> Choice {
    if set.master_epoch == Epoch::ZERO {
        let first = command.broker_id.filter(|id| set.replicas.contains_key(id));
        return first.map_or(Choice::Nobody, |id| Choice::New(id, Eligibility::First));
    }
    let wanted = command.designated();
    let is_live_member = |id| set.sync_state_set.contains(&id) && command.alive.iter().any(|it| it.id == id);
    if set.master.is_some_and(|master| is_live_member(master) && wanted.is_none_or(|it| it == master)) {
        return Choice::Keep;
    }
    let has_live_member = set.sync_state_set.iter().any(|id| is_live_member(*id));
    let may_lose_messages = command.unclean == UncleanElection::Allowed;
    let best = |eligibility| {
        let is_fit = |it: &&Candidate| it.electable && wanted.is_none_or(|id| id == it.id);
        let group = group(set, eligibility);
        let fit = command.alive.iter().filter(is_fit).filter(|it| group.contains(&it.id));
        set.best(fit, eligibility.order(command.at_ms)).map(|it| Choice::New(it.id, eligibility))
    };
    best(Eligibility::InSync)
        .or_else(|| best(Eligibility::FormerMember).filter(|_| !has_live_member))
        .or_else(|| best(Eligibility::Unclean).filter(|_| may_lose_messages))
        .unwrap_or(Choice::Nobody)
}

fn group(set: &BrokerSet, eligibility: Eligibility) -> BTreeSet<BrokerId> {
    match eligibility {
        Eligibility::InSync => set.sync_state_set.clone(),
        Eligibility::FormerMember => set.eligible.clone(),
        _ => set.replicas.keys().copied().collect(),
    }
}

fn promote(set: &mut BrokerSet, index: u64, id: BrokerId, eligibility: Eligibility, command: &Elect) {
    let is_first = eligibility == Eligibility::First;
    let winner = command.alive.iter().find(|it| it.id == id);
    let ranked =
        winner.filter(|_| !is_first).map(|it| -> (&Candidate, Order) { (it, eligibility.order(command.at_ms)) });
    let candidates = ranked.map(|it| set.reports(command, &group(set, eligibility), Some(it))).unwrap_or_default();
    let from = set.master.replace(id);
    (set.master_epoch, set.revision) = (set.master_epoch.next(), index);
    set.min_in_sync = winner.and_then(|it| it.min_in_sync).unwrap_or(if is_first { 1 } else { set.min_in_sync });
    set.replace_sync_state_set(set.sync_state_set_under(id, eligibility, command));
    let change = RoleChange {
        from,
        to: Some(id),
        epoch: set.master_epoch,
        sync_state_set: set.sync_state_set.clone(),
        cause: if is_first { Cause::First } else { command.cause.clone() },
        eligibility: Some(eligibility),
        detected_ms: command.detected_ms,
        proposed_ms: command.at_ms,
        committed_ms: None,
        promoted_ms: None,
        candidates,
    };
    set.events.record(index, command.at_ms, EventKind::Role(change));
}

fn clean(state: &mut Replicas, index: u64, command: Clean) -> Result<Outcome, Refusal> {
    let Clean { broker_set, ids, living, alive, at_ms } = command;
    let Some(set) = state.sets.get_mut(&broker_set) else { return Err(Refusal::CleanUnknownSet(broker_set)) };
    if living == CleanLiving::Refuse {
        if ids.is_none() && set.master.is_some() {
            return Err(Refusal::CleanHasMaster(broker_set));
        }
        if let Some(id) = ids.as_ref().and_then(|it| it.intersection(&alive).next()) {
            return Err(Refusal::CleanLiveReplica { broker_set, id: *id });
        }
    }
    let stays = |id: &BrokerId| ids.as_ref().is_some_and(|it| !it.contains(id));
    if set.master.is_some_and(|it| !stays(&it)) {
        set.end_mastership(index, at_ms, Cause::Cleaned, Vec::new());
    }
    if !set.sync_state_set.iter().all(stays) {
        set.sync_state_set_epoch += 1;
    }
    set.replicas.retain(|id, _| stays(id));
    for ids in [&mut set.sync_state_set, &mut set.eligible, &mut set.drained] {
        ids.retain(stays);
    }
    set.revision = index;
    // Nothing is remembered of an erased set.
    if set.replicas.is_empty() {
        state.sets.remove(&broker_set);
    }
    Ok(Outcome::Cleaned)
}
