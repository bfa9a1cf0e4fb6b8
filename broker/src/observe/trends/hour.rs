//! The samples of the last hour, in bounded memory. Pure.

use proto::body::{TREND_PERIOD_MS, TrendSample};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const SAMPLES: usize = (3_600_000 / TREND_PERIOD_MS) as usize;
/// Groups whose lag a sample keeps, and names that all samples keep together. That is 2 MiB at most.
const LAGS_IN_SAMPLE: usize = 100;
const NAMES: usize = 1_000;

#[derive(Default)]
pub(super) struct Hour {
    periods: VecDeque<Period>,
    names: BTreeSet<Arc<str>>,
}

struct Period {
    sample: TrendSample,
    /// The groups that are furthest behind, with their lags in seconds.
    lags: Vec<(Arc<str>, u32)>,
    /// Whether all other groups have no lag.
    has_all_lags: bool,
}

impl Hour {
    /// `lags` has the groups that are behind, and is `None` if nobody has looked.
    pub fn add(&mut self, mut sample: TrendSample, lags: Option<BTreeMap<String, u32>>) {
        if self.periods.len() == SAMPLES {
            self.periods.pop_front();
            self.names.retain(|name| Arc::strong_count(name) > 1);
        }
        sample.lag_seconds = lags.as_ref().map(|lags| lags.values().copied().max().unwrap_or(0));
        let mut all: Vec<_> = lags.iter().flatten().collect();
        all.sort_by_key(|(_, seconds)| Reverse(**seconds));
        let named = all.iter().filter_map(|(group, seconds)| Some((self.name(group)?, **seconds)));
        let kept: Vec<_> = named.take(LAGS_IN_SAMPLE).collect();
        let has_all_lags = lags.is_some() && kept.len() == all.len();
        self.periods.push_back(Period { sample, lags: kept, has_all_lags });
    }

    pub fn samples(&self, group: Option<&str>) -> Vec<TrendSample> {
        let sample = |Period { sample, lags, has_all_lags }: &Period| {
            let Some(group) = group else { return sample.clone() };
            let own = lags.iter().find(|(name, _)| **name == *group).map(|(_, seconds)| *seconds);
            TrendSample { lag_seconds: own.or(has_all_lags.then_some(0)), ..sample.clone() }
        };
        let mut samples: Vec<_> = self.periods.iter().map(sample).collect();
        if let (Some(newest), Some(period), None) = (samples.last_mut(), self.periods.back(), group) {
            let slowest = period.lags.first().filter(|(_, seconds)| Some(*seconds) == newest.lag_seconds);
            newest.slowest_group = slowest.map(|(name, _)| name.to_string());
        }
        samples
    }

    fn name(&mut self, group: &str) -> Option<Arc<str>> {
        if self.names.len() < NAMES && !self.names.contains(group) {
            self.names.insert(group.into());
        }
        self.names.get(group).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lags(hour: &Hour, group: Option<&str>) -> Vec<Option<u32>> {
        hour.samples(group).iter().map(|sample| sample.lag_seconds).collect()
    }

    #[test]
    fn a_group_that_is_left_out_has_an_unknown_lag_and_not_none() {
        let mut hour = Hour::default();
        let behind = |groups: u32| Some((1..=groups).map(|number| (number.to_string(), number)).collect());
        for groups in [behind(0), behind(2), None, behind(101)] {
            hour.add(TrendSample::default(), groups);
        }
        assert_eq!(lags(&hour, None), [Some(0), Some(2), None, Some(101)]);
        assert_eq!(lags(&hour, Some("1")), [Some(0), Some(1), None, None]);
        assert_eq!(lags(&hour, Some("2")), [Some(0), Some(2), None, Some(2)]);
    }

    #[test]
    fn groups_that_come_and_go_take_bounded_memory() {
        let mut hour = Hour::default();
        for number in 0..3 * SAMPLES {
            let groups = [(format!("a{number}"), 1), (format!("b{number}"), 1)];
            hour.add(TrendSample { at_ms: number as i64, ..TrendSample::default() }, Some(groups.into()));
            assert!(hour.names.len() <= NAMES);
        }
        assert_eq!(hour.samples(None).first().map(|sample| sample.at_ms), Some(2 * SAMPLES as i64));
        assert!(!hour.names.contains("a0"));
    }
}
