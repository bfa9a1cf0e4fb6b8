//! Ends a connection whose peer has proved a secret, once a key of that secret is retired.

use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long the requests under way have for their responses. The cluster's own servers reconnect with the new key, so
/// none of their requests fails.
const GRACE: Duration = Duration::from_secs(3);

/// The tokens of one connection.
pub(crate) struct Closing {
    /// Asks the peer to go away, and closes when all is answered.
    pub graceful_stop: CancellationToken,
    pub stop: CancellationToken,
    /// The connection has closed.
    pub ended: CancellationToken,
}

impl Closing {
    /// `retirement` is that of [`super::Secret::retirement`].
    pub(crate) fn after(self, retirement: CancellationToken) {
        let Closing { graceful_stop, stop, ended } = self;
        tokio::spawn(ended.run_until_cancelled_owned(async move {
            retirement.cancelled().await;
            graceful_stop.cancel();
            tokio::time::sleep(GRACE).await;
            stop.cancel();
        }));
    }
}
