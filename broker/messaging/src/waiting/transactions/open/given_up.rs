//! Remembers which transactions were given up, so that their producers can still end them. Pure.

use crate::limit::Limit;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Places of half messages in memory. They take some 10 MB. Beyond that the oldest ones are forgotten.
const MOST: Limit<usize> = Limit { usual: 100_000, small: 4 };

/// Transactions that were given up, and that nobody has ended or resumed since.
#[derive(Debug, Default)]
pub(super) struct GivenUp {
    /// From each place that a half message has had to all of them, the last one at the end.
    places: BTreeMap<i64, Arc<[i64]>>,
    /// Below this place of the half queue, a transaction may have been given up without being in `places`.
    known_from: i64,
}

impl GivenUp {
    pub(super) fn new(known_from: i64) -> GivenUp {
        GivenUp { known_from, ..GivenUp::default() }
    }

    pub(super) fn add(&mut self, half_offsets: &[i64]) {
        let all: Arc<[i64]> = half_offsets.into();
        self.places.extend(half_offsets.iter().map(|it| (*it, all.clone())));
        while self.places.len() > MOST.get()
            && let Some((&oldest, all)) = self.places.first_key_value()
        {
            self.known_from = all.iter().map(|it| it.saturating_add(1)).fold(self.known_from, i64::max);
            self.remove(oldest);
        }
    }

    pub(super) fn remove(&mut self, half_offset: i64) {
        if let Some(all) = self.places.remove(&half_offset) {
            all.iter().for_each(|it| _ = self.places.remove(it));
        }
    }

    /// All places of a half message, if its transaction was given up.
    pub(super) fn places(&self, half_offset: i64) -> Option<&[i64]> {
        self.places.get(&half_offset).map(|it| &**it)
    }

    /// Whether this would know if the transaction had been given up.
    pub(super) fn covers(&self, half_offset: i64) -> bool {
        half_offset >= self.known_from
    }
}
