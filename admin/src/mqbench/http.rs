//! Reads status pages with HTTP/1.0.

use node::tls::ClientTls;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Slower answers are ignored.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The largest answer in bytes. No status page is larger.
const LIMIT: u64 = 16 << 20;

/// Returns the body of an answer with status 200, and `None` otherwise. RocketMQ's servers, for example, do not speak
/// HTTP.
pub async fn get(address: &str, path: &str) -> Option<Vec<u8>> {
    tokio::time::timeout(TIMEOUT, fetch(address, path, None, LIMIT)).await.ok()?.ok()?
}

/// The same without a timeout. It reads `limit` bytes at most.
pub async fn fetch(address: &str, path: &str, tls: Option<&ClientTls>, limit: u64) -> std::io::Result<Option<Vec<u8>>> {
    let stream = node::resolver::connect(address).await?;
    let mut stream = match tls {
        Some(tls) => tls.connect(stream, address).await?,
        None => stream.into(),
    };
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.take(limit).read_to_end(&mut answer).await?;
    Ok(body(&answer).map(<[u8]>::to_vec))
}

fn body(answer: &[u8]) -> Option<&[u8]> {
    let end = answer.windows(4).position(|it| it == b"\r\n\r\n")?;
    let status = answer.split(|it| *it == b' ').nth(1)?;
    (status == b"200").then(|| &answer[end + 4..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_success_has_a_body() {
        assert_eq!(body(b"HTTP/1.0 200 OK\r\nx: y\r\n\r\n{}"), Some(&b"{}"[..]));
        assert_eq!(body(b"HTTP/1.1 503 Service Unavailable\r\n\r\nstopping"), None);
        assert_eq!(body(b"\x00\x00\x00\x05hello"), None);
    }
}
