//! Makes the console's calls without a browser.

use baton_tests::{TIMEOUT, ask_within};
use serde_json::Value;
use socket2::{Domain, Socket, Type};
use std::io::{Read, Write};
use std::net::SocketAddr;

/// A caller of one console.
#[derive(Clone, Copy)]
pub struct Api<'a> {
    pub address: &'a str,
    pub from: [u8; 4],
    pub user: Option<(&'a str, &'a str)>,
    pub host: &'a str,
    pub headers: &'a [&'a str],
}

pub const JSON: &str = "content-type: application/json";

impl Api<'_> {
    pub fn at(address: &str) -> Api<'_> {
        Api { address, from: [127, 0, 0, 1], user: None, host: address, headers: &[JSON] }
    }

    pub fn call(&self, call: &Value) -> (u16, Value) {
        let mut body = call.clone();
        body["user"] =
            self.user.map(|(name, password)| serde_json::json!({ "name": name, "password": password })).into();
        let (body, headers) = (body.to_string(), self.headers.join("\r\n"));
        let head = format!("POST /console/api HTTP/1.0\r\nhost: {}\r\ncontent-length: {}", self.host, body.len());
        let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        socket.bind(&SocketAddr::from((self.from, 0)).into()).expect("an address on loopback");
        socket.connect(&self.address.parse::<SocketAddr>().expect("an address").into()).expect("the server runs");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket.write_all(format!("{head}\r\n{headers}\r\n\r\n{body}").as_bytes()).expect("sent");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("an answer");
        let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP");
        assert!(head.contains("default-src 'none'") && !head.contains("access-control-allow"), "{head}");
        (head[9..12].parse().expect("a status"), body.parse().expect("JSON"))
    }

    /// Repeats a call until it succeeds as wanted, because routes and indexes follow a change a moment later.
    #[track_caller]
    pub fn until(&self, call: &Value, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let found = ask_within(TIMEOUT, || Some(self.call(call)).filter(|it| it.0 == 200 && is_wanted(&it.1)));
        found.unwrap_or_else(|| panic!("{call}: {:?}", self.call(call))).1
    }

    #[track_caller]
    pub fn succeeds(&self, call: &Value) -> Value {
        self.until(call, |_| true)
    }

    #[track_caller]
    pub fn fails(&self, call: &Value, status: u16, why: &str) {
        let answer = self.call(call);
        assert!(answer.0 == status && answer.1["error"].to_string().contains(why), "{call}: {answer:?}");
    }
}
