//! What a replica has sampled.

use super::hour::Hour;
use super::latencies::Latencies;
use parking_lot::Mutex;
use proto::body::TrendSample;

#[derive(Default)]
pub struct Trends {
    pub(super) hour: Mutex<Hour>,
    pub send_latencies: Latencies,
}

impl Trends {
    /// The oldest first.
    pub fn samples(&self, group: Option<&str>) -> Vec<TrendSample> {
        self.hour.lock().samples(group)
    }
}
