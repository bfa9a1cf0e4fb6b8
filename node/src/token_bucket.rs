//! A token bucket. Pure.

use proto::Millis;

/// Counts the tokens that were taken and have yet to flow back, so the default is a full bucket. The caller has the
/// rate and the capacity, which may change at any time, and decides whether a bucket may be overdrawn.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    /// In thousandths of a token, so that each millisecond refills a whole number.
    used: u128,
    refilled_at: Millis,
}

impl TokenBucket {
    pub const FULL: TokenBucket = TokenBucket { used: 0, refilled_at: 0 };

    /// Returns the tokens that have flowed back until `now`, at `rate` a second, to the bucket.
    pub fn refill(&mut self, now: Millis, rate: u64) {
        self.used = self.used.saturating_sub(u128::from(rate) * u128::from(now.saturating_sub(self.refilled_at)));
        self.refilled_at = self.refilled_at.max(now);
    }

    /// Takes tokens, also if that overdraws the bucket.
    pub fn take(&mut self, tokens: u64) {
        self.used += 1_000 * u128::from(tokens);
    }

    /// Takes tokens if a bucket of this capacity has them all.
    pub fn try_take(&mut self, tokens: u64, capacity: u64) -> bool {
        let has_all = self.used + 1_000 * u128::from(tokens) <= 1_000 * u128::from(capacity);
        if has_all {
            self.take(tokens);
        }
        has_all
    }

    pub fn is_empty(&self, capacity: u64) -> bool {
        self.used >= 1_000 * u128::from(capacity)
    }

    /// The time from the last refill until the bucket is full, rounded down. `rate` is not zero.
    pub fn time_until_full(&self, rate: u64) -> Millis {
        (self.used / u128::from(rate)).try_into().unwrap_or(Millis::MAX)
    }
}
