//! An HA connection, in plain text or inside TLS (`haTlsMode`). The packets are the same in both.

use crate::HaConfig;
use bytes::BytesMut;
use futures_util::FutureExt;
use node::remoting::Client;
use node::tls::{SecretTls, TlsStream};
use std::io;
use std::os::fd::AsFd;
use tokio::io::{AsyncReadExt, BufReader, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::either::Either;

/// The first byte of a TLS handshake. No HA packet begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// TLS would read only 4 KiB with each system call. A master reads nothing but acknowledgements.
const SLAVES_BUFFER: usize = 256 << 10;
const MASTERS_BUFFER: usize = 4 << 10;

type Encrypted = Box<TlsStream<BufReader<TcpStream>>>;
/// Flush it after each packet.
pub(crate) type Stream = Either<TcpStream, Encrypted>;
pub(crate) type Reader = Either<OwnedReadHalf, ReadHalf<Encrypted>>;
pub(crate) type Writer = Either<OwnedWriteHalf, WriteHalf<Encrypted>>;

/// How replicas encrypt their connections.
#[derive(Clone, Debug)]
pub struct ReplicaTls {
    pub tls: SecretTls,
    /// Whether plain text is refused.
    pub is_enforced: bool,
}

impl HaConfig {
    /// `client`, for requests to other replicas of this set. They may have messages and users' passwords.
    pub fn for_replicas(&self, client: Client) -> Client {
        match self.tls.as_ref().filter(|replicas| replicas.is_enforced) {
            Some(replicas) => client.with_tls(replicas.tls.clone().into()),
            None => client,
        }
    }
}

/// Why a slave's connection is not served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("it speaks plain text, and this master has `haTlsMode=enforcing`: give it the secret and `haTlsMode`")]
    PlainText,
    #[error("it speaks TLS, and this master has no secret, or `haTlsMode=disabled`")]
    Tls,
    #[error("TLS: {0}")]
    Handshake(io::Error),
}

pub(crate) async fn connect(stream: TcpStream, tls: &SecretTls) -> io::Result<Stream> {
    Ok(Either::Right(Box::new(tls.connect(BufReader::with_capacity(SLAVES_BUFFER, stream)).await?)))
}

/// Waits for the slave's first byte. `None` if it closes without one, as a controller's probe does (S6).
pub(crate) async fn accept(stream: TcpStream, tls: Option<&ReplicaTls>) -> Result<Option<Stream>, Refusal> {
    let mut first = [0];
    let Ok(1) = stream.peek(&mut first).await else { return Ok(None) };
    match (first == [TLS_HANDSHAKE], tls) {
        (true, Some(ReplicaTls { tls, .. })) => {
            let encrypted = tls.accept(BufReader::with_capacity(MASTERS_BUFFER, stream)).await;
            Ok(Some(Either::Right(Box::new(encrypted.map_err(Refusal::Handshake)?))))
        }
        (true, None) => Err(Refusal::Tls),
        (false, Some(ReplicaTls { is_enforced: true, .. })) => Err(Refusal::PlainText),
        (false, _) => Ok(Some(Either::Left(stream))),
    }
}

/// Moves a stream to the current runtime, and splits it.
pub(crate) fn take_over(stream: Stream) -> io::Result<(Reader, Writer)> {
    match stream {
        Either::Left(plain) => {
            let (reader, writer) = TcpStream::from_std(plain.into_std()?)?.into_split();
            Ok((Either::Left(reader), Either::Left(writer)))
        }
        Either::Right(mut encrypted) => {
            // A session cannot be given another stream, except in place.
            let socket = encrypted.get_mut().0.get_mut();
            *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
            let (reader, writer) = tokio::io::split(encrypted);
            Ok((Either::Right(reader), Either::Right(writer)))
        }
    }
}

/// Reads all that has arrived, as far as `buf` has room. TLS returns a record at a time, and each would be appended and
/// acknowledged by itself. Cancel safe.
pub(crate) async fn read_arrived(stream: &mut Stream, buf: &mut BytesMut) -> io::Result<usize> {
    let mut count = stream.read_buf(buf).await?;
    if let Either::Right(encrypted) = stream {
        // The next read reports an error again.
        while buf.len() < buf.capacity()
            && let Some(Ok(more @ 1..)) = encrypted.read_buf(buf).now_or_never()
        {
            count += more;
        }
    }
    Ok(count)
}
