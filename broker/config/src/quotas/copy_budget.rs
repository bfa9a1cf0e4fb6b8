//! Limits the bytes that the broker copies for requests that only name a message. Such a request is small, and the
//! message may have megabytes. Pure.

use proto::Millis;

/// Length of a period in ms. It is short, so that sends do not wait behind many large copies in a row.
const PERIOD: Millis = 100;
/// Bytes that may be copied in a period. The last message may exceed this.
pub const PER_PERIOD: usize = 4 << 20;
/// The same while no producer waits behind the copies. They still fill the disk.
const PER_IDLE_PERIOD: usize = 8 * PER_PERIOD;

/// What else the log has to do.
#[derive(Clone, Copy, Debug)]
pub struct LogLoad {
    /// When a producer's send was last appended.
    pub sent_at: Millis,
    /// Bytes for which the next send would wait.
    pub unconfirmed: usize,
}

/// How many bytes were copied since the present period began.
#[derive(Clone, Debug, Default)]
pub struct CopyBudget {
    since: Millis,
    copied: usize,
}

impl CopyBudget {
    /// Whether one more message may be read and copied now.
    pub fn has_room(&mut self, now: Millis, load: LogLoad) -> bool {
        if now >= self.since + PERIOD {
            *self = CopyBudget { since: now, copied: 0 };
        }
        let is_idle = now >= load.sent_at + PERIOD && load.unconfirmed < PER_PERIOD;
        self.copied < if is_idle { PER_IDLE_PERIOD } else { PER_PERIOD }
    }

    /// Time until the next period begins.
    pub fn renewed_in(&self, now: Millis) -> Millis {
        (self.since + PERIOD).saturating_sub(now)
    }

    pub fn spend(&mut self, bytes: usize) {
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
            let load = LogLoad { sent_at: now, unconfirmed: 0 };
            let copies = (0..requests).filter(|_| it.has_room(now, load).then(|| it.spend(size)).is_some());
            copies.count() * size
        };
        assert_eq!(copied(1000, PER_PERIOD - 1, 16_384), 2 * (PER_PERIOD - 1));
        assert_eq!(copied(1099, 1, 1), 0);
        assert_eq!(copied(1100, 1024, 3000), 3000 * 1024);
    }

    #[test]
    fn copies_take_more_only_while_no_producer_sends_and_the_replicas_keep_up() {
        let (mut it, idle) = (CopyBudget::default(), LogLoad { sent_at: 900, unconfirmed: 0 });
        assert!(it.has_room(1000, idle));
        it.spend(PER_PERIOD);
        assert!(it.has_room(1010, idle));
        assert!(!it.has_room(1010, LogLoad { sent_at: 1005, ..idle }));
        assert!(!it.has_room(1010, LogLoad { unconfirmed: PER_PERIOD, ..idle }));
        it.spend(PER_IDLE_PERIOD - PER_PERIOD);
        assert!(!it.has_room(1010, idle));
    }

    #[test]
    fn the_time_of_the_copies_counts_for_their_period() {
        let (mut it, load) = (CopyBudget::default(), LogLoad { sent_at: 1099, unconfirmed: 0 });
        assert!(it.has_room(1000, load));
        it.spend(PER_PERIOD);
        assert_eq!((it.has_room(1040, load), it.renewed_in(1040)), (false, 60));
        assert!(it.has_room(1100, load));
    }
}
