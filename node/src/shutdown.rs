//! Turns SIGTERM and SIGINT into a cancellation token, and keeps SIGHUP from ending a server.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// The exit code that shells expect of an interrupted process.
const INTERRUPTED: i32 = 130;
/// Signals within this time are one request. `pkill` and systemd signal both a supervisor and its broker, and the
/// supervisor passes its signal on.
const ONE_REQUEST: Duration = Duration::from_secs(1);

/// Whether [`on_signals`] has taken over.
static STOPS_GRACEFULLY: AtomicBool = AtomicBool::new(false);

/// Lets SIGTERM and SIGINT end a tool that is the first process of a container, until it calls [`on_signals`]. The
/// kernel drops the signals that such a process does not catch.
pub fn end_on_signals_as_first_process() {
    extern "C" fn end(signal: libc::c_int) {
        // Tokio's handler calls the one that it has replaced.
        if !STOPS_GRACEFULLY.load(Ordering::Relaxed) {
            // SAFETY: `_exit` may be called in a signal handler.
            unsafe { libc::_exit(128 + signal) }
        }
    }
    if std::process::id() == 1 {
        for signal in [libc::SIGTERM, libc::SIGINT] {
            // SAFETY: the handler only reads an atomic value and exits.
            unsafe { libc::signal(signal, end as *const () as libc::sighandler_t) };
        }
    }
}

/// The signals that stop a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopSignal {
    Terminate,
    Interrupt,
}

/// A token that the first SIGTERM or SIGINT cancels. A SIGINT more than a second later ends the process at once with
/// code 130. A further SIGTERM changes nothing: scripts repeat it, and a master may still be handing over.
pub fn on_signals() -> CancellationToken {
    let stop = CancellationToken::new();
    match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
        (Ok(terminate), Ok(interrupt)) => {
            STOPS_GRACEFULLY.store(true, Ordering::Relaxed);
            tokio::spawn(watch(terminate, interrupt, stop.clone()));
        }
        (Err(e), _) | (_, Err(e)) => {
            warn!(error = %e, "signals cannot be caught: a SIGTERM will end the process without clean-up")
        }
    }
    stop
}

/// From now on SIGHUP writes a log line, and ends nothing. Only servers call this: many daemons read their files again
/// on SIGHUP, so it must not end them. A tool ends with its terminal.
pub fn survive_hangup() {
    match signal(SignalKind::hangup()) {
        Ok(hangup) => drop(tokio::spawn(explain(hangup))),
        Err(e) => warn!(error = %e, "a SIGHUP will end the process: it cannot be caught"),
    }
}

async fn explain(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        info!(
            "SIGHUP changes only the `namesrvAddr` of a broker: certificates are read again by themselves, other \
             settings by a restart (a broker that runs --supervised does that on SIGHUP and keeps its ports open)"
        );
    }
}

async fn watch(mut terminate: Signal, mut interrupt: Signal, stop: CancellationToken) {
    next(&mut terminate, &mut interrupt).await;
    info!("stopping");
    stop.cancel();
    let first = Instant::now();
    while !ends_at_once(next(&mut terminate, &mut interrupt).await, first.elapsed()) {}
    std::process::exit(INTERRUPTED);
}

async fn next(terminate: &mut Signal, interrupt: &mut Signal) -> StopSignal {
    tokio::select! {
        _ = terminate.recv() => StopSignal::Terminate,
        _ = interrupt.recv() => StopSignal::Interrupt,
    }
}

/// Whether a signal ends a process that is stopping already. `after` is the time since the first one.
fn ends_at_once(signal: StopSignal, after: Duration) -> bool {
    signal == StopSignal::Interrupt && after > ONE_REQUEST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_second_ctrl_c_of_a_person_cuts_a_stop_short() {
        for (signal, after_ms, wanted) in [
            (StopSignal::Interrupt, 10, false),
            (StopSignal::Interrupt, 1_500, true),
            (StopSignal::Terminate, 10, false),
            (StopSignal::Terminate, 1_500, false),
        ] {
            assert_eq!(ends_at_once(signal, Duration::from_millis(after_ms)), wanted, "{signal:?} after {after_ms} ms");
        }
    }
}
