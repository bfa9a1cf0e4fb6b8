//! Relays connections from one address to another, as a published port or a proxy does.

use std::io::{self, Read};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// Accepts connections as long as the test runs. Relays them to `to` if a process listens there. Returns their number,
/// which grows.
pub fn relay(from: TcpListener, to: SocketAddr) -> Arc<AtomicUsize> {
    serve(from, to, None)
}

/// What has passed through some relays, as somebody on the wire sees it.
#[derive(Clone, Default)]
pub struct Capture(Arc<Mutex<Vec<u8>>>);

impl Capture {
    /// Like [`relay`], and records both directions.
    pub fn relay(&self, from: TcpListener, to: SocketAddr) {
        serve(from, to, Some(self.clone()));
    }

    /// Returns what has passed since the last call.
    pub fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock().expect("no relay panics"))
    }
}

struct Recording<'a> {
    stream: &'a TcpStream,
    capture: Option<&'a Capture>,
}

impl Read for Recording<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.stream.read(buffer)?;
        if let Some(Capture(bytes)) = self.capture {
            bytes.lock().expect("no relay panics").extend(&buffer[..length]);
        }
        Ok(length)
    }
}

fn serve(from: TcpListener, to: SocketAddr, capture: Option<Capture>) -> Arc<AtomicUsize> {
    let accepted = Arc::new(AtomicUsize::new(0));
    let count = accepted.clone();
    std::thread::spawn(move || {
        for client in from.incoming().flatten() {
            count.fetch_add(1, Ordering::Relaxed);
            let capture = capture.clone();
            std::thread::spawn(move || pass_on(&client, to, capture.as_ref()));
        }
    });
    accepted
}

/// Relays both directions until one side closes, and then closes the other.
fn pass_on(client: &TcpStream, to: SocketAddr, capture: Option<&Capture>) -> io::Result<()> {
    let inside = TcpStream::connect(to)?;
    let copy = |from: &TcpStream, mut to: &TcpStream| {
        let ended = io::copy(&mut Recording { stream: from, capture }, &mut to);
        let _already = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
        ended.map(drop)
    };
    std::thread::scope(|both| {
        both.spawn(|| copy(&inside, client));
        copy(client, &inside)
    })
}
