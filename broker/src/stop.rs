//! Pauses of tasks that end with the broker.

use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Waits for `pause`. True if cancelled meanwhile.
pub async fn stopped(stop: &CancellationToken, pause: Duration) -> bool {
    tokio::select! {
        biased;
        () = stop.cancelled() => true,
        () = tokio::time::sleep(pause) => false,
    }
}
