//! How each group has moved through each topic in the last five minutes, in bounded memory. Pure.

use proto::body::FlowSample;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// Together 5 MiB at most.
const SAMPLES: usize = 60;
const PAIRS: usize = 2_000;

/// By group and topic. Those of a topic alone have the group "".
#[derive(Debug, Default)]
pub struct Flows(BTreeMap<(String, String), VecDeque<FlowSample>>);

impl Flows {
    /// Takes a sample of all pairs of group and topic. Of too many, those with the largest backlogs are kept.
    pub fn add(&mut self, mut all: Vec<((String, String), FlowSample)>) {
        all.sort_by_key(|(_, sample)| Reverse(sample.backlog()));
        let mut before = std::mem::take(&mut self.0);
        for (pair, sample) in all.into_iter().take(PAIRS) {
            let mut samples = before.remove(&pair).unwrap_or_default();
            // No rate spans a group's reset, a topic's deletion, or a clock that was set back.
            let goes_back = |it: &FlowSample| {
                sample.consumed < it.consumed || sample.written < it.written || sample.at_ms <= it.at_ms
            };
            if samples.back().is_some_and(goes_back) {
                samples.clear();
            }
            if samples.len() == SAMPLES {
                samples.pop_front();
            }
            samples.push_back(sample);
            self.0.insert(pair, samples);
        }
    }

    /// The group has skipped messages, which is no consumption.
    pub fn forget(&mut self, group: &str, topic: &str) {
        self.0.remove(&(group.to_owned(), topic.to_owned()));
    }

    pub fn of(&self, group: &str, topic: &str) -> Vec<FlowSample> {
        self.0.get(&(group.to_owned(), topic.to_owned())).into_iter().flatten().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_bounded_and_begin_anew_when_a_group_goes_back() {
        let mut flows = Flows::default();
        let mut add = |at_ms, consumed| {
            let sample = FlowSample { at_ms, written: 1_000, consumed, is_offline: false };
            flows.add(vec![(("G".into(), "T".into()), sample)]);
            flows.of("G", "T").len()
        };
        assert_eq!((0..100).map(|at| add(at, at)).max(), Some(SAMPLES));
        assert_eq!([add(100, 5), add(101, 5)], [1, 2]);
    }
}
