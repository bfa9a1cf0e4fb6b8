//! Limits what the HTTP connections of one address take, because they need no secret. The address's quota bounds their
//! processor time. [`super::read_limit`] bounds the length of one step, and the memory of unfinished requests.

use crate::remoting::server::AddressShare;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Longest wait for the quota. Prometheus gives up after that time.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// The limits of one HTTP connection. Each of its requests has them as an extension.
#[derive(Clone, Debug)]
pub struct HttpLimit {
    pub(super) address: AddressShare,
    pub(super) lifted: CancellationToken,
}

impl HttpLimit {
    pub(super) fn new(address: AddressShare) -> HttpLimit {
        HttpLimit { address, lifted: CancellationToken::new() }
    }

    /// Lets the peer send at any rate. Call this when it has proven who it is.
    pub fn lift(&self) {
        self.lifted.cancel();
    }

    /// Runs `work` within the quota of the address, until the limits are lifted. `None` after [`LONGEST_WAIT`].
    pub(super) async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        match self.lifted.run_until_cancelled(self.address.http().throttled(LONGEST_WAIT, &mut work)).await {
            Some(done) => done,
            None => Some(work.await),
        }
    }
}

/// Each stream of HTTP/2 has its own task.
impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for HttpLimit {
    fn execute(&self, stream: F) {
        tokio::spawn(self.clone().run(stream));
    }
}
