//! HTTP on a server's port: health checks while the server starts, and each address's quota of processor time.

use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use proto::remoting::Frame;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

const REQUESTS: u32 = 10;
/// So many requests use up what an address has saved of its quota.
const BURST: u32 = 10;
/// Processor time of one request.
const COST: Duration = Duration::from_millis(10);

struct Silent;

impl Handler for Silent {
    fn handle(&self, _connection: &Arc<Connection>, _request: Frame) -> Reply {
        Reply::None
    }

    fn closed(&self, _connection: &Arc<Connection>) {}
}

fn compute() {
    let thread_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let began = thread_time();
    while thread_time() < began + COST {}
}

/// Sends [`REQUESTS`] behind a [`BURST`], and demands that the server computes for less than a fifth of that time.
async fn assert_throttled(preface: &[u8], request: impl Fn(u32) -> Vec<u8>) {
    let (done, mut computed) = mpsc::channel(1);
    let page = axum::routing::get(move || async move {
        compute();
        done.send(()).await.unwrap();
    });
    let listener = Listener::bind("127.0.0.1:0").await.unwrap().with_grpc();
    let (address, router) = (listener.local, axum::Router::new().route("/", page));
    tokio::spawn(listener.serve(Arc::new(Silent), Some(router), Limits::default(), CancellationToken::new()));
    // An address that is alone has no quota.
    let other = TcpSocket::new_v4().unwrap();
    other.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let _other = other.connect(address).await.unwrap();

    let (mut peer, mut began) = (TcpStream::connect(address).await.unwrap(), Instant::now());
    peer.write_all(preface).await.unwrap();
    for number in 0..BURST + REQUESTS {
        if number == BURST {
            began = Instant::now();
        }
        peer.write_all(&request(number)).await.unwrap();
        tokio::time::timeout(Duration::from_secs(10), computed.recv()).await.expect("the request is served");
    }
    assert!(began.elapsed() > 5 * REQUESTS * COST, "{:?}", began.elapsed());
}

#[tokio::test]
async fn requests_of_http_1_wait_for_the_quota() {
    assert_throttled(b"", |_| b"GET / HTTP/1.1\r\n\r\n".to_vec()).await;
}

#[tokio::test]
async fn streams_of_http_2_wait_for_the_quota() {
    // A HEADERS frame that ends its stream, with `GET http /` from the static table (RFC 9113, RFC 7541).
    let get = |number: u32| [&[0, 0, 3, 1, 5][..], &(2 * number + 1).to_be_bytes(), &[0x82, 0x86, 0x84]].concat();
    assert_throttled(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", get).await;
}

/// Sends a request, and returns its connection.
async fn ask(address: std::net::SocketAddr, path: &str, fields: &str) -> TcpStream {
    let mut peer = TcpStream::connect(address).await.unwrap();
    peer.write_all(format!("GET {path} HTTP/1.1\r\n{fields}\r\n").as_bytes()).await.unwrap();
    peer
}

/// Reads until the server closes the connection. Returns the status and the body.
async fn answer(mut peer: TcpStream) -> String {
    let mut text = String::new();
    tokio::time::timeout(Duration::from_secs(20), peer.read_to_string(&mut text)).await.expect("an answer").unwrap();
    format!("{} {}", text.split(' ').nth(1).unwrap(), text.split_once("\r\n\r\n").unwrap().1.trim())
}

#[tokio::test]
async fn a_server_that_starts_answers_health_checks_and_lets_all_else_wait() {
    let listener = Listener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local;
    let starting = listener.while_starting("it reads", async {
        let mut early = Vec::new();
        for _ in 0..3 {
            early.push(ask(address, "/", "connection: close\r\n").await);
        }
        assert_eq!(answer(ask(address, "/health/live", "").await).await, "200 ok");
        for path in ["/health/ready", "/role/master"] {
            assert_eq!(answer(ask(address, path, "").await).await, "503 starting: it reads");
        }
        early
    });
    let early = starting.await;
    let router = axum::Router::new().route("/", axum::routing::get(async || "started"));
    tokio::spawn(listener.serve(Arc::new(Silent), Some(router), Limits::default(), CancellationToken::new()));
    for peer in early {
        assert_eq!(answer(peer).await, "200 started");
    }
}
