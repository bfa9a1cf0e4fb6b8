//! Limits what the HTTP connections of one address take, because they need no secret. The address's quota bounds their
//! processor time. [`super::read_limit`] bounds the length of one step, and the memory of unfinished requests.

use crate::remoting::server::AddressShare;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long a connection or stream waits to begin. Prometheus gives up after that time.
const LONGEST_WAIT: Duration = Duration::from_secs(10);
/// Limited connections of one address. No budget counts their buffers.
const MOST_CONNECTIONS: usize = 256;

/// The HTTP connections of one address whose limits are not lifted, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct HttpConnections(Mutex<VecDeque<OpenConnection>>);

#[derive(Debug)]
struct OpenConnection {
    lifted: CancellationToken,
    closed: CancellationToken,
}

impl HttpConnections {
    /// Serves a connection. `None` if newer ones need its place. If these were refused instead, a stranger's idle
    /// connections would keep a controller with the same address out.
    pub(super) async fn until_evicted(&self, limit: &HttpLimit, served: impl Future<Output = ()>) -> Option<()> {
        let closed = CancellationToken::new();
        self.add(OpenConnection { lifted: limit.lifted.clone(), closed: closed.clone() });
        let _at_end = closed.clone().drop_guard();
        closed.run_until_cancelled(served).await
    }

    fn add(&self, connection: OpenConnection) {
        let mut open = self.0.lock();
        open.retain(|it| !it.lifted.is_cancelled() && !it.closed.is_cancelled());
        open.push_back(connection);
        let surplus = open.len().saturating_sub(MOST_CONNECTIONS);
        open.drain(..surplus).for_each(|it| it.closed.cancel());
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_new_connection_takes_the_place_of_the_oldest_one_that_has_proven_nothing() {
        let address = AddressShare::new(&Default::default(), 1, 0);
        let limits: Vec<_> = (0..MOST_CONNECTIONS + 2).map(|_| HttpLimit::new(address.clone())).collect();
        limits[0].lift();
        let serve = |limit| Box::pin(address.http_connections().until_evicted(limit, std::future::pending()));
        let mut served: Vec<_> = limits.iter().map(serve).collect();
        let mut ended = || Vec::from_iter((0..limits.len()).filter(|it| served[*it].as_mut().now_or_never().is_some()));
        assert_eq!([ended(), ended()], [vec![], vec![1]]);
    }
}
