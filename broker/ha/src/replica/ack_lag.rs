//! Measures how much later each slave acknowledges than the fastest one. Pure.
//!
//! A position is an offset in the log, or the number of an update of the tables.

use proto::{BrokerId, Millis};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct AckLag(BTreeMap<BrokerId, Slave>);

#[derive(Debug)]
struct Slave {
    position: u64,
    /// A position that another slave has and this one lacks, and since when.
    behind: Option<(u64, Millis)>,
}

impl AckLag {
    /// Returns how long after the fastest slave this one has reached a position. `None` if it is still on its way.
    pub fn on_ack(&mut self, now: Millis, id: BrokerId, position: u64) -> Option<Millis> {
        let slave = self.0.entry(id).or_insert(Slave { position, behind: None });
        let has_advanced = std::mem::replace(&mut slave.position, position) < position;
        let lag = match slave.behind {
            None => has_advanced.then_some(0),
            Some(_) => slave.behind.take_if(|(wanted, _)| position >= *wanted).map(|(_, since)| now - since),
        };
        let front = self.0.values().map(|slave| slave.position).max().unwrap_or(position);
        for slave in self.0.values_mut().filter(|slave| slave.position < front) {
            slave.behind.get_or_insert((front, now));
        }
        lag
    }

    pub fn forget(&mut self, id: BrokerId) {
        self.0.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_lasts_from_the_fastest_acknowledgement_of_a_position_to_the_own() {
        let mut lags = AckLag::default();
        let acks = [(0, 2, 10), (0, 3, 10), (1, 2, 20), (2, 2, 30), (5, 3, 15), (21, 3, 20), (41, 3, 40), (42, 3, 50)];
        let measured = acks.map(|(now, id, position)| lags.on_ack(now, BrokerId(id), position));
        assert_eq!(measured, [None, None, Some(0), Some(0), None, Some(20), Some(20), Some(0)]);
    }
}
