//! Holds sends to so many messages and bytes a second. Pure.

use node::token_bucket::TokenBucket;
use proto::Millis;
use std::collections::BTreeMap;

/// Whether a relay repeats a send. One that was stored has passed the limit, and must not be refused now. So repeats
/// may borrow a further burst, which is all that a forged mark gains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    First,
    Repeat,
}

/// A bucket holds the tokens of one second. A send passes while any is left, and may leave a debt. So one that is
/// larger than the limit passes too.
fn has_room(bucket: &mut TokenBucket, now: Millis, rate: Option<u64>, attempt: Attempt) -> bool {
    let Some(rate) = rate else {
        *bucket = TokenBucket::FULL;
        return true;
    };
    bucket.refill(now, rate);
    !bucket.is_empty(if attempt == Attempt::Repeat { rate.saturating_mul(2) } else { rate })
}

/// By the name of a topic or a user.
#[derive(Default)]
pub(crate) struct Rates(BTreeMap<String, [TokenBucket; 2]>);

impl Rates {
    /// Counts a send, or returns the index of the rate that refuses it. Both arrays have messages, then bytes.
    pub(crate) fn take(
        &mut self,
        now: Millis,
        name: &str,
        rates: [Option<u64>; 2],
        send: [usize; 2],
        attempt: Attempt,
    ) -> Result<(), usize> {
        let buckets = match self.0.get_mut(name) {
            Some(buckets) => buckets,
            None => self.0.entry(name.to_owned()).or_default(),
        };
        if let Some(refusing) = (0..2).find(|at| !has_room(&mut buckets[*at], now, rates[*at], attempt)) {
            return Err(refusing);
        }
        buckets.iter_mut().zip(send).for_each(|(bucket, amount)| bucket.take(amount as u64));
        Ok(())
    }

    pub(crate) fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of ten sends in each millisecond pass in a minute.
    fn flood(rates: [Option<u64>; 2], send: [usize; 2]) -> usize {
        let mut all = Rates::default();
        (0..600_000).filter(|it| all.take(it / 10, "T", rates, send, Attempt::First).is_ok()).count()
    }

    #[test]
    fn a_flood_gets_its_rate_and_one_second_more() {
        assert_eq!(flood([Some(1_000), None], [1, 100]), 60_999);
        assert_eq!(flood([Some(1_000), None], [10, 100]), 6_100);
        assert_eq!(flood([Some(1_000), Some(10_000)], [1, 100]), 6_100);
    }

    #[test]
    fn each_send_that_has_passed_passes_again_as_a_repeat() {
        let mut all = Rates::default();
        let passing =
            |attempt| (0..100).filter(|_| all.take(0, "u", [Some(20), None], [1, 1], attempt).is_ok()).count();
        assert_eq!([Attempt::First, Attempt::Repeat, Attempt::Repeat].map(passing), [20, 20, 0]);
    }

    #[test]
    fn a_send_above_the_rate_passes_and_is_paid_for_afterwards() {
        assert_eq!(flood([None, Some(1_000)], [1, 10_000]), 7);
    }
}
