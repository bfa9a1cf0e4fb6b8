//! Limits the bytes that the broker copies for requests that only name a message. Such a request is small, and the
//! message may have megabytes.

use proto::Millis;

/// Length of a period in ms. It is short, so that sends do not wait behind many large copies in a row.
pub(crate) const PERIOD: Millis = 100;
/// Bytes that may be copied in a period. The last message may exceed this.
const PER_PERIOD: usize = 4 << 20;

/// How many bytes were copied since the present period began.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyBudget {
    since: Millis,
    copied: usize,
}

impl CopyBudget {
    /// Whether one more message may be read and copied now.
    pub(crate) fn has_room(&mut self, now: Millis) -> bool {
        if now >= self.since + PERIOD {
            *self = CopyBudget { since: now, copied: 0 };
        }
        self.copied < PER_PERIOD
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.copied += bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_copies_take_turns_and_small_ones_hardly_notice() {
        let mut it = CopyBudget::default();
        let mut copied = |now, size, requests| {
            let copies = (0..requests).filter(|_| it.has_room(now).then(|| it.spend(size)).is_some());
            copies.count() * size
        };
        assert_eq!(copied(1000, PER_PERIOD - 1, 16_384), 2 * (PER_PERIOD - 1));
        assert_eq!(copied(1099, 1, 1), 0);
        assert_eq!(copied(1100, 1024, 3000), 3000 * 1024);
    }
}
