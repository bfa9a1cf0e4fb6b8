//! Checks that consumers get each message as often as they should, and in order where that is promised.

use super::feature::Feature;
use anyhow::{Context, ensure};
use std::collections::HashMap;

pub struct Tally {
    /// By message: how often it has yet to come.
    awaited: Vec<u8>,
    /// By sender: its last message so far. `None` if the order is free.
    latest: Option<HashMap<usize, u64>>,
    /// Messages whose last delivery has yet to come.
    pub missing: u64,
}

impl Tally {
    pub fn new(feature: Feature, sent: u64) -> Tally {
        let awaited: Vec<_> = (0..sent).map(|number| feature.deliveries(number)).collect();
        let missing = awaited.iter().filter(|it| **it > 0).count() as u64;
        Tally { awaited, latest: (feature == Feature::Order).then(HashMap::new), missing }
    }

    /// Counts a delivery. Returns whether it is the last one of its message.
    pub fn count(&mut self, worker: usize, number: u64) -> anyhow::Result<bool> {
        let awaited = self.awaited.get_mut(number as usize).filter(|it| **it > 0);
        let awaited = awaited.with_context(|| format!("message {number} has come too often"))?;
        *awaited -= 1;
        let before = self.latest.as_mut().and_then(|it| it.insert(worker, number));
        ensure!(before < Some(number), "message {number} has come after a later one of its group");
        self.missing -= u64::from(*awaited == 0);
        Ok(*awaited == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_filtered_or_overtaken_message_is_an_error() {
        let missing_after = |feature, numbers: &[u64]| {
            let mut tally = Tally::new(feature, 4);
            numbers.iter().all(|it| tally.count(0, *it).is_ok()).then_some(tally.missing)
        };
        assert_eq!(missing_after(Feature::Backlog, &[1, 0]), Some(2));
        assert_eq!(missing_after(Feature::Retry, &[0, 1, 0]), Some(3));
        assert_eq!(missing_after(Feature::Tag, &[0, 3]), Some(0));
        assert_eq!(missing_after(Feature::Backlog, &[0, 0]), None);
        assert_eq!(missing_after(Feature::Tag, &[1]), None);
        assert_eq!(missing_after(Feature::Order, &[1, 0]), None);
    }
}
