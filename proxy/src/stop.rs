//! Ends the reads that wait for messages when the proxy stops. Until they have their answers the process cannot end,
//! and its ports are closed meanwhile.

use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long a read still waits for the broker's answer, which may be under way with messages.
const GRACE: Duration = Duration::from_millis(100);

/// `None` if the read is to be answered without messages.
pub async fn unless_stopped<T>(stop: &CancellationToken, read: impl Future<Output = T>) -> Option<T> {
    let stopped = async {
        stop.cancelled().await;
        tokio::time::sleep(GRACE).await;
    };
    tokio::select! {
        biased;
        answer = read => Some(answer),
        () = stopped => None,
    }
}
