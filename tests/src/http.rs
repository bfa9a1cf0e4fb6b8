//! Sends requests without a body over a plain socket.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const PROMPT: Duration = Duration::from_secs(5);

/// Returns the status, and the rest of the answer unread.
fn ask(address: &str, method: &str, path: &str) -> Option<(u16, impl Read)> {
    let at: SocketAddr = address.parse().ok()?;
    let mut stream = TcpStream::connect_timeout(&at, PROMPT).ok()?;
    stream.set_read_timeout(Some(PROMPT)).ok()?;
    let request = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = BufReader::new(stream);
    let mut status_line = String::new();
    answer.read_line(&mut status_line).ok()?;
    Some((status_line.split(' ').nth(1)?.parse().ok()?, answer))
}

/// Returns the status and the body, or `None` without an answer.
pub fn get(address: &str, path: &str) -> Option<(u16, String)> {
    let (status, mut answer) = ask(address, "GET", path)?;
    let mut rest = Vec::new();
    answer.read_to_end(&mut rest).ok()?;
    let text = String::from_utf8_lossy(&rest);
    let (_headers, body) = text.split_once("\r\n\r\n")?;
    Some((status, body.to_owned()))
}

/// Returns the first sample on a server's `/metrics` whose line begins with `name`. `None` without one.
pub fn metric(address: &str, name: &str) -> Option<f64> {
    let (_, page) = get(address, "/metrics")?;
    let is_named = |it: &&str| it.strip_prefix(name).is_some_and(|rest| !rest.starts_with('_'));
    page.lines().find(is_named)?.rsplit(' ').next()?.parse().ok()
}

/// Returns the status of a `GET`, or 0 without an answer.
pub fn status(address: &str, path: &str) -> u16 {
    status_of(address, "GET", path)
}

/// Does not wait for the end of the connection, which SeaweedFS often leaves open although it announces to close it.
pub fn status_of(address: &str, method: &str, path: &str) -> u16 {
    ask(address, method, path).map_or(0, |(status, _rest)| status)
}
