//! Remembers how each group has lately asked for its retries.

use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::Millis;
use proto::topic::RETRY_PREFIX;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request counts for so long. A request that waits reads again every five seconds.
const REMEMBERED_MS: Millis = 7_000;

/// When each group has last asked. Only groups and topics that exist get here.
#[derive(Default)]
pub struct RetryReaders(Mutex<BTreeMap<Arc<str>, LastReads>>);

#[derive(Default)]
struct LastReads {
    pulled: Option<Millis>,
    /// By topic.
    popped: BTreeMap<Arc<str>, Millis>,
}

/// What a group reads at present.
pub struct Reading {
    pub pulls_retries: bool,
    pub popped: Vec<Arc<str>>,
}

impl RetryReaders {
    pub fn pops(&self, group: &Arc<str>, topic: &Arc<str>) {
        self.0.lock().entry(group.clone()).or_default().popped.insert(topic.clone(), monotonic_ms());
    }

    /// Only a pull of the group's own retry topic counts.
    pub(crate) fn pulls(&self, group: &str, topic: &str) {
        if topic.strip_prefix(RETRY_PREFIX) == Some(group) {
            let mut groups = self.0.lock();
            let group = groups.get_key_value(group).map_or_else(|| group.into(), |(known, _)| known.clone());
            groups.entry(group).or_default().pulled = Some(monotonic_ms());
        }
    }

    /// The groups that ask for retries. Forgets the others.
    pub fn present(&self, now: Millis) -> Vec<(Arc<str>, Reading)> {
        let is_recent = |at: &Millis| now.saturating_sub(*at) < REMEMBERED_MS;
        let mut groups = self.0.lock();
        groups.retain(|_, last_reads| {
            last_reads.pulled = last_reads.pulled.filter(is_recent);
            last_reads.popped.retain(|_, at| is_recent(at));
            last_reads.pulled.is_some() || !last_reads.popped.is_empty()
        });
        let reading = |reads: &LastReads| Reading {
            pulls_retries: reads.pulled.is_some(),
            popped: reads.popped.keys().cloned().collect(),
        };
        groups.iter().map(|(group, last_reads)| (group.clone(), reading(last_reads))).collect()
    }
}
