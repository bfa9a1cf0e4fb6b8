//! Limits how fast the server reads the HTTP connections of one address.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Bytes that are read in each [`PERIOD`]. A request for metrics has some hundred.
const BYTES: usize = 512;
const PERIOD: Duration = Duration::from_millis(5);
/// For so long an address saves the periods that it does not use.
const SAVED_FOR: Duration = Duration::from_millis(100);

/// The last period that a connection of an address has had.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadSchedule(Arc<Mutex<Option<Instant>>>);

impl ReadSchedule {
    /// Returns when the caller may read its next [`BYTES`]. A connection that closes before that takes no period.
    async fn next_period(self) {
        let (mut last, now) = (self.0.lock().await, Instant::now());
        let earliest = now.checked_sub(SAVED_FOR).unwrap_or(now);
        let next = last.map_or(earliest, |it| earliest.max(it + PERIOD));
        if next > now {
            tokio::time::sleep_until(next).await;
        }
        *last = Some(next);
    }
}

pub(super) struct LimitedReader<R> {
    reader: R,
    lifted: CancellationToken,
    /// Whether a period has begun. It allows one read, however short: inside TLS a few bytes may be costly.
    may_read: bool,
    schedule: ReadSchedule,
    pause: Option<BoxFuture<'static, ()>>,
}

impl<R> LimitedReader<R> {
    pub(super) fn new(reader: R, lifted: CancellationToken, schedule: ReadSchedule) -> LimitedReader<R> {
        LimitedReader { reader, lifted, may_read: false, schedule, pause: None }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for LimitedReader<R> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let lifted = &this.lifted;
        if lifted.is_cancelled() {
            return Pin::new(&mut this.reader).poll_read(cx, out);
        }
        if !this.may_read {
            // A task of its own leaves the queue also while HTTP does not read. All others would wait for it.
            let period = || lifted.clone().run_until_cancelled_owned(this.schedule.clone().next_period());
            let pause = || AbortOnDropHandle::new(tokio::spawn(period())).map(drop).boxed();
            ready!(this.pause.get_or_insert_with(pause).poll_unpin(cx));
            (this.may_read, this.pause) = (true, None);
        }
        let mut part = ReadBuf::new(out.initialize_unfilled_to(BYTES.min(out.remaining())));
        ready!(Pin::new(&mut this.reader).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        out.advance(read);
        this.may_read = false;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn closed_connections_leave_no_debt() {
        let schedule = ReadSchedule::default();
        let reader = || LimitedReader::new(tokio::io::repeat(1), CancellationToken::new(), schedule.clone());
        let mut queued: Vec<_> = (0..10_000).map(|_| reader()).collect();
        queued.iter_mut().for_each(|it| drop(it.read_u8().now_or_never()));
        tokio::task::yield_now().await;
        // These stay open, and do not read again.
        queued.truncate(100);
        assert!(tokio::time::timeout(2_000 * PERIOD, reader().read_u8()).await.is_ok());
    }

    #[tokio::test]
    async fn the_connections_of_an_address_share_a_rate_until_their_limit_is_lifted() {
        let (lifted, schedule, began) = (CancellationToken::new(), ReadSchedule::default(), Instant::now());
        let reader = || LimitedReader::new(tokio::io::repeat(1), lifted.clone(), schedule.clone());
        let mut bytes = vec![0; 3 * BYTES];
        for _ in 0..=50 {
            assert_eq!(reader().read(&mut bytes).await.unwrap(), BYTES);
        }
        assert!(began.elapsed() >= 50 * PERIOD - SAVED_FOR);
        lifted.cancel();
        assert_eq!(reader().read(&mut bytes).await.unwrap(), 3 * BYTES);
    }
}
