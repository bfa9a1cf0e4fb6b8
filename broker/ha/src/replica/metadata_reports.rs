//! Reports of which topics and groups the slaves have (S13). The master core takes them before its next step. Pure.
//!
//! A report may arrive late. So it carries the master epoch, and never replaces a report about a newer epoch.

use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeMap;

/// Whether a slave has all that its master has confirmed of the tables. Only then may it join the SyncStateSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataState {
    Complete,
    /// The slave has only this version of the topics and groups, or 0 if it has none of this mastership.
    Behind(u64),
    /// The slave has the topics and groups, but not all that consumers were told.
    LacksUpdates,
    /// Answers to consumers have waited too long for this member, so it has to leave.
    Stalled,
}

/// The last report on each slave, for the newest mastership that was reported.
#[derive(Clone, Debug, Default)]
pub struct MetadataReports {
    states: BTreeMap<BrokerId, (Epoch, MetadataState)>,
    /// See [`crate::replica::master::Input::UpdateLag`].
    pub(crate) lags: Vec<(Epoch, BrokerId, Millis)>,
}

impl MetadataReports {
    /// Adds a report about the mastership at `epoch`. A report about a newer mastership stays.
    pub fn add(&mut self, epoch: Epoch, slave: BrokerId, state: MetadataState) {
        let known = self.states.get(&slave).map(|(known, _)| *known);
        if known.is_none_or(|known| known <= epoch) {
            self.states.insert(slave, (epoch, state));
        }
    }

    /// Removes all reports, and returns those about the mastership at `epoch`. What a slave has confirmed to another
    /// master proves nothing.
    pub fn take(&mut self, epoch: Epoch) -> impl Iterator<Item = (BrokerId, MetadataState)> + use<> {
        let all = std::mem::take(&mut self.states).into_iter();
        all.filter(move |(_, (reported, _))| *reported == epoch).map(|(slave, (_, state))| (slave, state))
    }
}

#[cfg(test)]
mod tests {
    use super::MetadataState::{Behind, Complete};
    use super::*;

    fn taken(notes: &mut MetadataReports, epoch: Epoch) -> Vec<(BrokerId, MetadataState)> {
        notes.take(epoch).collect()
    }

    #[test]
    fn a_late_word_of_an_older_mastership_does_not_replace_a_newer_one() {
        let mut notes = MetadataReports::default();
        notes.add(Epoch(5), BrokerId(2), Behind(0));
        notes.add(Epoch(4), BrokerId(2), Behind(0));
        notes.add(Epoch(4), BrokerId(3), Complete);
        assert_eq!(
            taken(&mut notes, Epoch(5)),
            [(BrokerId(2), Behind(0))],
            "2 lacks something, and 3 has confirmed nothing to epoch 5"
        );
        assert_eq!(taken(&mut notes, Epoch(5)), []);
    }

    #[test]
    fn the_last_word_for_a_mastership_counts() {
        let mut notes = MetadataReports::default();
        notes.add(Epoch(5), BrokerId(2), Complete);
        notes.add(Epoch(5), BrokerId(2), Behind(0));
        notes.add(Epoch(5), BrokerId(3), Behind(0));
        notes.add(Epoch(5), BrokerId(3), Complete);
        assert_eq!(taken(&mut notes, Epoch(5)), [(BrokerId(2), Behind(0)), (BrokerId(3), Complete)]);
    }
}
