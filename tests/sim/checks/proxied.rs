//! What a producer behind a proxy relies on, reported as `proxy`: its acknowledged sends are stored in the order of
//! their sending. `queues` checks that none is stored twice.

use super::GroundTruth;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Proxied {
    /// By message: its place among those in the confirmed log.
    stored: BTreeMap<u32, usize>,
    acknowledged: BTreeMap<u32, usize>,
}

impl GroundTruth {
    pub(super) fn on_proxied(&mut self, message: u32) {
        let place = self.proxied.stored.len();
        self.proxied.stored.insert(message, place);
    }

    pub fn acknowledged_through_proxy(&mut self, message: u32, attempt: u32) {
        self.uses.repeated_by_proxy += u64::from(attempt > 1);
        let Proxied { stored, acknowledged } = &mut self.proxied;
        let Some(&place) = stored.get(&message) else {
            return self.fail("proxy", format!("message {message} is acknowledged and not in the confirmed log"));
        };
        let follows_earlier = acknowledged.range(..message).next_back().is_none_or(|(_, earlier)| *earlier < place);
        let precedes_later = acknowledged.range(message + 1..).next().is_none_or(|(_, later)| place < *later);
        acknowledged.insert(message, place);
        if !(follows_earlier && precedes_later) {
            self.fail("proxy", format!("message {message} is stored out of order"));
        }
    }
}
