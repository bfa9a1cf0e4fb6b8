//! Verifies the whole store in *passes*, at a bounded rate. `peers/repair` mends what a pass finds in the log, and
//! `packs/copies` what it finds in packs.

use crate::packs::integrity;
use crate::server::Server;
use crate::stop::stopped;
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::body::ScrubStatus;
use proto::{Millis, Offset};
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const HOUR_MS: Millis = 3_600_000;
/// A step verifies what the rate allows in this time, so the disk gets no bursts.
const STEP: Duration = Duration::from_millis(100);
/// Most bytes of a step. A cut of the log waits for it.
const LARGEST_STEP: u64 = 4 << 20;
/// How soon a changed `scrubIntervalHours` counts.
const LOOK_AGAIN: Duration = Duration::from_secs(60);

pub struct Scrubber {
    passes: Mutex<Passes>,
    has_begun: Notify,
}

#[derive(Clone, Copy, Default)]
struct Passes {
    begun: u64,
    completed: u64,
    /// On the monotonic clock. Before the first pass, both are when the broker has started.
    begun_ms: Millis,
    completed_ms: Millis,
    /// The part of the log that the last pass covers, and how far it is.
    from: Offset,
    to: Offset,
    position: Offset,
    /// The same for the packs in the store, which come after the log.
    pack_bytes: i64,
    verified_pack_bytes: i64,
}

impl Passes {
    /// The first pass comes soon, or a broker that is restarted each day would never make one.
    fn is_due(&self, now: Millis, interval_hours: u64) -> bool {
        let hours = if self.begun == 0 { 1 } else { interval_hours };
        interval_hours > 0 && self.begun == self.completed && now - self.begun_ms >= hours.saturating_mul(HOUR_MS)
    }
}

impl Scrubber {
    pub fn new() -> Scrubber {
        let now = monotonic_ms();
        let passes = Passes { begun_ms: now, completed_ms: now, ..Passes::default() };
        Scrubber { passes: Mutex::new(passes), has_begun: Notify::new() }
    }

    /// Begins a pass. One that is under way is given up.
    pub fn begin(&self, store: &Store) {
        let mut passes = self.passes.lock();
        let from = store.min_offset().max(0);
        let to = store.dispatched_offset().max(from);
        *passes = Passes { begun: passes.begun + 1, begun_ms: monotonic_ms(), from, to, position: from, ..*passes };
        (passes.pack_bytes, passes.verified_pack_bytes) = (0, 0);
        self.has_begun.notify_one();
    }

    /// Notes the progress of `pass`. Returns false instead if another pass has begun.
    fn note(&self, pass: &Passes, progress: impl FnOnce(&mut Passes)) -> bool {
        let mut passes = self.passes.lock();
        (passes.begun == pass.begun).then(|| progress(&mut passes)).is_some()
    }

    /// Time since the last pass was completed, or since the start.
    pub fn age_ms(&self) -> Millis {
        monotonic_ms() - self.passes.lock().completed_ms
    }

    pub fn status(&self, store: &Store) -> ScrubStatus {
        let passes = *self.passes.lock();
        let damage = store.damage_counts();
        ScrubStatus {
            begun: passes.begun,
            completed: passes.completed,
            total_bytes: passes.to - passes.from + passes.pack_bytes,
            verified_bytes: (passes.position - passes.from).max(0) + passes.verified_pack_bytes,
            bytes_without_checksums: store.bytes_without_checksums(),
            open: damage.open as u64,
            repaired: damage.repaired,
            lost: damage.lost,
            corrected_entries: store.corrected_entries(),
        }
    }
}

pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    let Server { scrubber, broker, .. } = &*server;
    while !stop.is_cancelled() {
        if scrubber.passes.lock().is_due(monotonic_ms(), broker.replica.live().scrub_interval_hours) {
            scrubber.begin(&broker.store);
        }
        tokio::select! {
            _ = stopped(&stop, LOOK_AGAIN) => {}
            () = scrubber.has_begun.notified() => make_pass(&server, &stop).await,
        }
    }
}

/// Ends early if another pass begins.
async fn make_pass(server: &Server, stop: &CancellationToken) {
    let pass = *server.scrubber.passes.lock();
    let is_verified = verify_log(server, &pass, stop).await && verify_packs(server, &pass, stop).await;
    let complete = |passes: &mut Passes| (passes.completed, passes.completed_ms) = (pass.begun, monotonic_ms());
    if is_verified && server.scrubber.note(&pass, complete) {
        tracing::info!(bytes = pass.to - pass.from, "the log, the queues and the packs are verified");
    }
}

/// Returns whether it has come to the end.
async fn verify_log(server: &Server, pass: &Passes, stop: &CancellationToken) -> bool {
    let Server { scrubber, broker, .. } = server;
    let (mut position, to) = (pass.from, pass.to);
    broker.store.begin_scrub();
    loop {
        let rate = broker.replica.live().scrub_bytes_per_second;
        let bytes = ((rate as f64 * STEP.as_secs_f64()) as u64).min(LARGEST_STEP) as usize;
        let store = broker.store.clone();
        let Ok(next) = node::task::computing(move || store.scrub(to, bytes)).await else { return false };
        if !scrubber.note(pass, |passes| passes.position = next.unwrap_or(to)) {
            return false;
        }
        let Some(next) = next else { return true };
        // A step ends with a whole message, and skips files that have expired.
        if stopped(stop, time_for(server, (next - position).clamp(0, proto::remoting::MAX_FRAME as Offset))).await {
            return false;
        }
        position = next;
    }
}

/// Returns whether it has come to the end.
async fn verify_packs(server: &Server, pass: &Passes, stop: &CancellationToken) -> bool {
    let packs = integrity::local_packs(server);
    server.scrubber.note(pass, |passes| passes.pack_bytes = packs.iter().map(|pack| pack.bytes as i64).sum());
    for pack in packs {
        stop.run_until_cancelled(integrity::scrub(&server.shelves, &pack)).await;
        let is_current = server.scrubber.note(pass, |passes| passes.verified_pack_bytes += pack.bytes as i64);
        if !is_current || stopped(stop, time_for(server, pack.bytes as i64)).await {
            return false;
        }
    }
    true
}

/// How long so many bytes take at `scrubBytesPerSecond`.
fn time_for(server: &Server, bytes: i64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / server.broker.replica.live().scrub_bytes_per_second as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_begins_an_hour_after_the_start_and_then_at_the_interval() {
        let due_after_hours =
            |passes: Passes, interval| (0..100).find(|hours| passes.is_due(hours * HOUR_MS, interval));
        let started = Passes::default();
        assert_eq!(due_after_hours(started, 24), Some(1));
        assert_eq!(due_after_hours(started, 0), None);
        assert_eq!(due_after_hours(Passes { begun: 1, ..started }, 24), None, "while a pass is under way");
        assert_eq!(due_after_hours(Passes { begun: 1, completed: 1, ..started }, 24), Some(24));
    }
}
