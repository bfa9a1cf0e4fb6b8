//! The socket beneath TLS. One read of plain text may need any number of records, and each costs processor time. A peer
//! that sends key updates or single bytes would keep a thread for a fifth of a second. So a long read is interrupted.

use crate::socket::Rewound;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, Join, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// After so long a read lets other tasks run.
pub(crate) const LONGEST_READ: Duration = Duration::from_micros(500);

pub type Transport = Join<YieldingReader<Rewound<OwnedReadHalf>>, OwnedWriteHalf>;

pub(super) fn transport(Rewound { input, stream }: Rewound<TcpStream>) -> Transport {
    let (stream, writer) = stream.into_split();
    tokio::io::join(YieldingReader { reader: Rewound { input, stream }, began: None }, writer)
}

/// Yields when it has had bytes ready for [`LONGEST_READ`].
pub struct YieldingReader<R> {
    reader: R,
    began: Option<Instant>,
}

impl<R> YieldingReader<R> {
    /// Call this before each read of plain text, so that the time between two of them does not count.
    pub(crate) fn restart(&mut self) {
        self.began = None;
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for YieldingReader<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let now = Instant::now();
        let began = self.began.take().unwrap_or(now);
        if now > began + LONGEST_READ {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let read = Pin::new(&mut self.reader).poll_read(cx, out);
        self.began = read.is_ready().then_some(began);
        read
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;

    #[test]
    fn a_long_read_is_interrupted_and_loses_no_byte() {
        let mut reader = YieldingReader { reader: &[1, 2][..], began: None };
        let mut read = || reader.read_u8().now_or_never().map(Result::unwrap);
        assert_eq!(read(), Some(1));
        std::thread::sleep(2 * LONGEST_READ);
        assert_eq!([read(), read()], [None, Some(2)]);
    }
}
