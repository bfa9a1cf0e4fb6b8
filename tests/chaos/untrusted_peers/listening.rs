//! Foreign servers: one records the requests that it gets, and one relays everything.

use bytes::BytesMut;
use proto::remoting::Frame;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// Answers every request with an error, and records the request.
pub(super) struct Heard {
    pub(super) address: String,
    requests: Arc<Mutex<Vec<Frame>>>,
}

impl Heard {
    pub(super) fn start() -> Heard {
        let requests = Arc::<Mutex<Vec<Frame>>>::default();
        let heard = requests.clone();
        let address = serve(move |stream| listen(stream, &heard));
        Heard { address, requests }
    }

    /// Returns the requests since the last call.
    pub(super) fn take(&self) -> Vec<Frame> {
        std::mem::take(&mut self.requests.lock().expect("no panic"))
    }
}

fn listen(mut stream: TcpStream, heard: &Mutex<Vec<Frame>>) {
    let (mut buf, mut chunk) = (BytesMut::new(), [0; 4096]);
    while let Ok(read @ 1..) = stream.read(&mut chunk) {
        buf.extend_from_slice(&chunk[..read]);
        while let Ok(Some(request)) = Frame::decode(&mut buf) {
            let mut answer = BytesMut::new();
            Frame::error(1, "as it happens").answering(request.opaque).encode(&mut answer);
            heard.lock().expect("no panic").push(request);
            if stream.write_all(&answer).is_err() {
                return;
            }
        }
    }
}

/// A relay between a client that was led here and a server that the client did not mean.
pub(super) struct Relay {
    pub(super) address: String,
}

impl Relay {
    pub(super) fn start(target: &str) -> Relay {
        let target = target.to_owned();
        let address = serve(move |client| {
            let Ok(server) = TcpStream::connect(&target) else { return };
            let (Ok(from_client), Ok(to_server)) = (client.try_clone(), server.try_clone()) else { return };
            std::thread::spawn(move || pass_on(from_client, to_server));
            pass_on(server, client);
        });
        Relay { address }
    }
}

fn pass_on(mut from: TcpStream, mut to: TcpStream) {
    let _closed = std::io::copy(&mut from, &mut to);
    let _closed = to.shutdown(Shutdown::Both);
}

/// Serves each connection in a thread, until the test process ends. Returns the address.
fn serve(connection: impl Fn(TcpStream) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let connection = connection.clone();
            std::thread::spawn(move || connection(stream));
        }
    });
    address
}
