//! A plain blocking connection that sends and receives frames, for tests that have to see each answer.

use bytes::BytesMut;
use proto::remoting::Frame;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

pub struct Connection {
    stream: TcpStream,
    buf: BytesMut,
    next_opaque: i32,
}

impl Connection {
    pub fn open(address: &str, timeout: Duration) -> Result<Connection> {
        let address: SocketAddr =
            address.parse().map_err(|_| Error::new(ErrorKind::InvalidInput, address.to_owned()))?;
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        Ok(Connection { stream, buf: BytesMut::new(), next_opaque: 1 })
    }

    /// Returns the address of this end, as the server sees it.
    pub fn local(&self) -> Result<SocketAddr> {
        self.stream.local_addr()
    }

    /// Whether the peer has closed the connection. Does not wait, and keeps what has arrived for the next read.
    pub fn is_closed(&mut self) -> Result<bool> {
        let mut arrived = Vec::new();
        self.stream.set_nonblocking(true)?;
        let read = self.stream.read_to_end(&mut arrived);
        self.stream.set_nonblocking(false)?;
        self.buf.extend_from_slice(&arrived);
        Ok(!read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
    }

    /// Sends a request without waiting. Returns the opaque that the answer will carry.
    pub fn send(&mut self, mut request: Frame) -> Result<i32> {
        request.opaque = self.next_opaque;
        self.next_opaque += 1;
        let mut frame = BytesMut::new();
        request.encode(&mut frame);
        self.stream.write_all(&frame)?;
        Ok(request.opaque)
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes)
    }

    /// Returns the next answer, and skips requests of the server. The error is `TimedOut` if none comes, and
    /// `UnexpectedEof` if the peer has closed the connection.
    pub fn receive(&mut self, timeout: Duration) -> Result<Frame> {
        let deadline = Instant::now() + timeout;
        loop {
            let command = self.next(deadline.saturating_duration_since(Instant::now()))?;
            if command.is_response() {
                return Ok(command);
            }
        }
    }

    /// Returns the next answer or request of the server, with the same errors as [`Connection::receive`].
    pub fn next(&mut self, timeout: Duration) -> Result<Frame> {
        let deadline = Instant::now() + timeout;
        loop {
            match Frame::decode(&mut self.buf).map_err(|error| Error::new(ErrorKind::InvalidData, error))? {
                Some(command) => return Ok(command),
                None => self.fill(deadline)?,
            }
        }
    }

    /// Answers a request of the server.
    pub fn answer(&mut self, request: &Frame, answer: Frame) -> Result<()> {
        let mut frame = BytesMut::new();
        Frame { opaque: request.opaque, ..answer }.encode(&mut frame);
        self.stream.write_all(&frame)
    }

    /// Waits until something has arrived, and does not read it. So the peer's buffers stay full.
    pub fn peek(&self, timeout: Duration) -> Result<()> {
        self.stream.set_read_timeout(Some(timeout))?;
        match self.stream.peek(&mut [0])? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    pub fn call(&mut self, request: Frame, timeout: Duration) -> Result<Frame> {
        let deadline = Instant::now() + timeout;
        self.stream.set_write_timeout(Some(timeout))?;
        let opaque = self.send(request)?;
        loop {
            let answer = self.receive(deadline.saturating_duration_since(Instant::now()))?;
            if answer.opaque == opaque {
                return Ok(answer);
            }
        }
    }

    fn fill(&mut self, deadline: Instant) -> Result<()> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        self.stream.set_read_timeout(Some(left))?;
        let mut chunk = [0; 64 * 1024];
        match self.stream.read(&mut chunk) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                self.buf.extend_from_slice(&chunk[..n]);
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Sends one request on a new connection, and returns the answer.
pub fn call(address: &str, request: Frame, timeout: Duration) -> Result<Frame> {
    Connection::open(address, timeout)?.call(request, timeout)
}
