//! Counts acknowledged or consumed messages, for each second and in total.

use super::report::{Summary, latencies};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// Shared by all producers of a run. Each message takes a short lock, which costs less than a percent of a send.
pub struct Meter {
    started: Instant,
    state: Mutex<State>,
}

struct State {
    total: Histogram<u64>,
    second: Histogram<u64>,
    bytes: u64,
    errors: u64,
    last_error: Option<String>,
    last_ack: Instant,
    /// The longest time without an acknowledgement since the start.
    longest_gap: Duration,
    /// The address that acknowledged messages, with each change and its time.
    addresses: Vec<(Instant, String)>,
}

/// The figures of the last second, for the live line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Second {
    pub acked: u64,
    pub acked_in_all: u64,
    pub errors: u64,
    pub p50_us: u64,
    pub p99_us: u64,
    pub max_us: u64,
    pub last_error: Option<String>,
}

impl Meter {
    pub fn start() -> Meter {
        Meter { started: Instant::now(), state: Mutex::new(State::new()) }
    }

    /// Forgets what was counted so far, as at the end of a warm-up.
    pub(super) fn reset(&self) {
        *self.state.lock() = State::new();
    }

    /// Counts a message of `bytes` bytes that `address` has acknowledged or delivered.
    pub fn acknowledged(&self, latency: Duration, bytes: usize, address: &str) {
        self.count(1, latency, bytes, address);
    }

    /// Like [`Meter::acknowledged`], for so many messages of one request, which have `bytes` bytes together.
    pub(super) fn count(&self, messages: u64, latency: Duration, bytes: usize, address: &str) {
        let mut state = self.state.lock();
        let now = Instant::now(); // taken under the lock, so that times never go back
        state.second.saturating_record_n((latency.as_micros() as u64).max(1), messages);
        state.bytes += bytes as u64;
        state.longest_gap = state.longest_gap.max(now - state.last_ack);
        state.last_ack = now;
        if state.addresses.last().is_none_or(|it| it.1 != address) {
            state.addresses.push((now, address.to_owned()));
        }
    }

    /// Counts the messages of one read by the sizes of their bodies. One that has not the `wanted` size is an error.
    pub fn read(&self, latency: Duration, sizes: impl IntoIterator<Item = usize>, wanted: Option<usize>, from: &str) {
        let (mut messages, mut bytes) = (0, 0);
        for size in sizes {
            match wanted.filter(|it| *it != size) {
                Some(wanted) => self.failed(format!("body of {size} bytes, want {wanted}")),
                None => (messages, bytes) = (messages + 1, bytes + size),
            }
        }
        if messages > 0 {
            self.count(messages, latency, bytes, from);
        }
    }

    pub fn failed(&self, error: String) {
        let mut state = self.state.lock();
        state.errors += 1;
        state.last_error = Some(error);
    }

    /// Returns the figures since the last call. Call it once a second.
    pub fn second(&self) -> Second {
        let mut state = self.state.lock();
        let state = &mut *state;
        let (p50_us, p99_us) = (state.second.value_at_quantile(0.5), state.second.value_at_quantile(0.99));
        let (acked, max_us) = (state.second.len(), state.second.max());
        state.fold();
        Second {
            acked,
            acked_in_all: state.total.len(),
            errors: state.errors,
            p50_us,
            p99_us,
            max_us,
            last_error: state.last_error.take(),
        }
    }

    pub fn summary(&self, took: Duration) -> Summary {
        let mut state = self.state.lock();
        state.fold();
        Summary::new(&state.total, state.bytes, state.errors, state.longest_gap, took)
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the first acknowledgement after `since` from another address than `address`.
    pub fn first_from_another(&self, since: Instant, address: &str) -> Option<(Instant, String)> {
        let state = self.state.lock();
        state.addresses.iter().find(|(at, from)| *at > since && from != address).cloned()
    }
}

impl State {
    fn new() -> State {
        State {
            total: latencies(),
            second: latencies(),
            bytes: 0,
            errors: 0,
            last_error: None,
            last_ack: Instant::now(),
            longest_gap: Duration::ZERO,
            addresses: Vec::new(),
        }
    }

    fn fold(&mut self) {
        // Both histograms have the same bounds, so this cannot fail.
        if self.total.add(&self.second).is_ok() {
            self.second.reset();
        }
    }
}

impl Second {
    /// Returns a line such as `  3 s  12,345/s  total 37,010  errors 0  p50 640 µs  p99 2100 µs`.
    pub fn line(&self, verb: &str, at: Duration) -> String {
        let mut line = format!(
            "{:>4} s  {verb} {:>9}/s  total {:>11}  errors {}  p50 {} µs  p99 {} µs",
            at.as_secs_f64().round(),
            grouped(self.acked),
            grouped(self.acked_in_all),
            grouped(self.errors),
            self.p50_us,
            self.p99_us
        );
        if let Some(error) = &self.last_error {
            line += &format!("  last error: {error}");
        }
        line
    }
}

/// Writes `12345678` as `12,345,678`.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn seconds_add_up() {
        let meter = Meter::start();
        meter.acknowledged(Duration::from_micros(100), 10, "a");
        assert_eq!(meter.second().acked, 1);
        meter.acknowledged(Duration::from_micros(200), 10, "a");
        meter.failed("refused".into());
        let second = meter.second();
        assert_eq!((second.acked, second.acked_in_all, second.errors), (1, 2, 1));
        expect!["   2 s  acked         1/s  total           2  errors 1  p50 200 µs  p99 200 µs  last error: refused"]
            .assert_eq(&second.line("acked", Duration::from_secs(2)));
        let summary = meter.summary(Duration::from_secs(1));
        assert_eq!((summary.acked, summary.errors), (2, 1));
    }

    #[test]
    fn the_successors_first_acknowledgement_is_found() {
        let meter = Meter::start();
        meter.acknowledged(Duration::from_micros(1), 1, "old");
        let killed = Instant::now();
        meter.acknowledged(Duration::from_micros(1), 1, "old");
        assert_eq!(meter.first_from_another(killed, "old"), None);
        meter.acknowledged(Duration::from_micros(1), 1, "new");
        let (at, address) = meter.first_from_another(killed, "old").unwrap();
        assert!(at > killed && address == "new");
    }

    #[test]
    fn thousands() {
        let texts = [0, 999, 1000, 1234567].map(grouped);
        assert_eq!(texts, ["0", "999", "1,000", "1,234,567"]);
    }
}
