//! Gives each Raft entry the effect that it had when it was committed. Pure.
//!
//! The state's format version chooses the rules, and only an entry raises it. Formats 1 and 2 wrote no such entry, so
//! the form of a command has to tell them apart: format 2 adds the field `promised` to three commands, and has three
//! more. The other commands look the same in both.
//!
//! The release of format 2 applied a whole log by its own rules, also what format 1 had written. So from an entry of
//! format 1 on, the state is computed by both rules. If there is a sign that format 2 has run on the log, and the two
//! states differ, nobody can tell which one the brokers have followed. The controller then ends.

use super::UNMARKED_VERSION;
use crate::replicas::{BrokerSet, Outcome, RaftCommand, Replicas};
use anyhow::{Context, bail};
use proto::release::Release;
use raft::eraftpb::Entry;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// What has to be remembered between the entries of format 1.
#[derive(Default)]
pub(crate) struct Replay {
    by_format_2: Option<Replicas>,
    /// The last term whose leader is known to have been of format 1.
    term_of_format_1: u64,
}

/// The release that has proposed an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Format1,
    Format2OrLater,
    Unknown,
}

impl Replay {
    /// Whether a snapshot of this state has all that later entries need. It has no place for a second reading.
    pub(crate) fn allows_snapshot(state: &Replicas) -> bool {
        state.version > 1
    }

    /// Applies an entry that has a command. Returns the broker set that it names, and the outcome. Fails if its effect
    /// is not certain.
    pub(crate) fn apply(&mut self, state: &mut Replicas, entry: &Entry) -> anyhow::Result<(String, Outcome)> {
        let index = entry.index;
        let command: RaftCommand = serde_json::from_slice(&entry.data).with_context(|| {
            format!("raft entry {index}: not a command of this version; run the version that wrote it")
        })?;
        let broker_set = command.broker_set().to_owned();
        if let RaftCommand::RaiseVersion { to } = command {
            Release::own().check(to).with_context(|| format!("raft entry {index}"))?;
            self.by_format_2 = None;
            return Ok((broker_set, state.apply(index, command)));
        }
        let author = if state.version() > UNMARKED_VERSION { Author::Format2OrLater } else { author(entry, &command) };
        if author == Author::Format1 {
            state.version = 1;
            self.term_of_format_1 = entry.term;
        }
        if state.version() > 1 {
            return Ok((broker_set, state.apply(index, command)));
        }
        let mut other = self.by_format_2.take().unwrap_or_else(|| state.clone());
        other.version = 2;
        if author == Author::Format2OrLater {
            check_agreement(index, state, &other)?;
            *state = other;
            return Ok((broker_set, state.apply(index, command)));
        }
        let is_altered = |it: &Outcome| matches!(it, Outcome::Altered(_) | Outcome::Changed);
        // These commands name the epochs that their leader has had.
        let names_epochs =
            matches!(command, RaftCommand::AlterSyncStateSet(_) | RaftCommand::Fence(_) | RaftCommand::RemoveDead(_));
        let fits_format_2 = is_altered(&other.apply(index, command.clone())) && names_epochs;
        let outcome = state.apply(index, command);
        if fits_format_2 && !is_altered(&outcome) && entry.term != self.term_of_format_1 {
            check_agreement(index, state, &other)?;
        }
        self.by_format_2 = Some(other);
        Ok((broker_set, outcome))
    }
}

fn author(entry: &Entry, command: &RaftCommand) -> Author {
    match command {
        RaftCommand::ApplyBrokerId(_) | RaftCommand::Register(_) | RaftCommand::Elect(_) => {
            let form = serde_json::from_slice::<BTreeMap<String, BTreeMap<String, IgnoredAny>>>(&entry.data);
            let has_promised = form.is_ok_and(|it| it.values().any(|fields| fields.contains_key("promised")));
            if has_promised { Author::Format2OrLater } else { Author::Format1 }
        }
        RaftCommand::ReportEpoch(_) | RaftCommand::Retire(_) | RaftCommand::Barrier { .. } => Author::Format2OrLater,
        _ => Author::Unknown,
    }
}

/// Fails if the two states differ in who leads a set, or who may.
fn check_agreement(index: u64, one: &Replicas, other: &Replicas) -> anyhow::Result<()> {
    let roles = |it: &BrokerSet| {
        let ids: Vec<_> = it.replicas.keys().copied().collect();
        let members = (it.sync_state_set.clone(), it.sync_state_set_epoch, it.eligible.clone());
        (it.master, it.master_epoch, members, it.compares_logs(), ids)
    };
    let differs = |name: &&String| one.get(name).map(roles) != other.get(name).map(roles);
    let Some(name) = one.iter().chain(other.iter()).map(|it| &it.name).find(differs) else { return Ok(()) };
    bail!(
        "raft entry {index}: the releases of formats 1 and 2 have both run on this log, and read it differently for \
         broker set {name}. Start the release that ran last once more with `snapshotEntries=1`: follow `A log of two \
         releases` in docs/UPGRADING.md"
    )
}

#[cfg(test)]
mod tests;
