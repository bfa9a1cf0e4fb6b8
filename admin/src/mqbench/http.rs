//! Reads status pages.

use http_body_util::{BodyExt, Limited};
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use node::tls::ClientTls;
use std::io;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// Slower answers are ignored.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The largest answer in bytes. No status page is larger.
const LIMIT: u64 = 16 << 20;

/// Returns the body of an answer with status 200, and `None` otherwise. RocketMQ's servers, for example, do not speak
/// HTTP.
pub async fn get(address: &str, path: &str) -> Option<Vec<u8>> {
    get_with(address, path, None).await
}

pub(super) async fn get_with(address: &str, path: &str, tls: Option<&ClientTls>) -> Option<Vec<u8>> {
    tokio::time::timeout(TIMEOUT, fetch(address, path, tls, LIMIT)).await.ok()?.ok()?
}

/// The same without a timeout. A body of more than `limit` bytes counts as none.
pub async fn fetch(address: &str, path: &str, tls: Option<&ClientTls>, limit: u64) -> io::Result<Option<Vec<u8>>> {
    let stream = node::resolver::connect(address).await?;
    let stream = match tls {
        Some(tls) => tls.connect(stream, address).await?,
        None => stream.into(),
    };
    let request = Request::get(path).header(HOST, address).body(String::new()).map_err(io::Error::other)?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let body = match sender.send_request(request).await {
        Ok(answer) if answer.status() == StatusCode::OK => answer.into_body(),
        _ => return Ok(None),
    };
    Ok(Limited::new(body, limit as usize).collect().await.ok().map(|body| body.to_bytes().into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn fetched(answer: &[u8]) -> Option<Vec<u8>> {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap().to_string();
        let serve = async {
            let (mut stream, _) = server.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
            stream.write_all(answer).await.unwrap();
        };
        tokio::join!(fetch(&address, "/", None, 2), serve).0.unwrap()
    }

    #[tokio::test]
    async fn only_success_has_a_body() {
        assert_eq!(fetched(b"HTTP/1.0 200 OK\r\nx: y\r\n\r\n{}").await, Some(b"{}".to_vec()));
        assert_eq!(fetched(b"HTTP/1.0 200 OK\r\n\r\ntoo long").await, None);
        assert_eq!(fetched(b"HTTP/1.1 503 Service Unavailable\r\n\r\nno").await, None);
        assert_eq!(fetched(b"\x00\x00\x00\x05hello").await, None);
    }
}
