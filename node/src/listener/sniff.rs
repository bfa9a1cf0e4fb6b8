//! Tells protocols apart by the first bytes of a connection. Pure.
//!
//! ```text
//! 00 xx xx xx                              remoting: the length of a frame is below 16 MiB
//! "PROXY " … \r\n                          PROXY v1, at most 107 bytes
//! 0D 0A 0D 0A 00 0D 0A 51 55 49 54 0A …    PROXY v2: version|command u8, family u8, length u16, addresses
//! 16                                       TLS: a handshake record
//! "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"         HTTP/2: read whole, so that later code never waits for the rest
//! 'A'…'Z'                                  HTTP/1: a method
//! ```

use ppp::{v1, v2};
use std::net::SocketAddr;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Sniffed {
    NeedMore,
    Remoting,
    Http,
    Tls,
    /// A PROXY header of `used` bytes. Without a peer it is a connection of the proxy itself, such as a health check.
    Proxy {
        used: usize,
        peer: Option<SocketAddr>,
    },
    BadProxy(String),
}

const V1: &[u8] = b"PROXY ";
const V1_MAX: usize = 107;
const V2: &[u8] = v2::PROTOCOL_PREFIX;
pub(super) const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const TLS_HANDSHAKE: u8 = 0x16;
/// Most bytes of addresses and extensions in a v2 header that the server waits for.
const V2_MAX: usize = 4096;

pub(super) fn sniff(bytes: &[u8]) -> Sniffed {
    if bytes.is_empty() {
        return Sniffed::NeedMore;
    }
    for (signature, parse) in [(V1, proxy_v1 as fn(&[u8]) -> Sniffed), (V2, proxy_v2)] {
        let seen = bytes.len().min(signature.len());
        if bytes[..seen] == signature[..seen] {
            return if seen < signature.len() { Sniffed::NeedMore } else { parse(bytes) };
        }
    }
    let preface = bytes.len().min(HTTP2.len());
    match bytes[0] {
        TLS_HANDSHAKE => Sniffed::Tls,
        b'P' if preface < HTTP2.len() && bytes[..preface] == HTTP2[..preface] => Sniffed::NeedMore,
        b'A'..=b'Z' => Sniffed::Http,
        _ => Sniffed::Remoting,
    }
}

/// `PROXY TCP4 10.0.0.1 10.0.0.2 40000 10911\r\n`
fn proxy_v1(bytes: &[u8]) -> Sniffed {
    // The parser takes half an address for a wrong one.
    if bytes.len() < V1_MAX && !bytes.contains(&b'\n') {
        return Sniffed::NeedMore;
    }
    let header = match v1::Header::try_from(bytes) {
        Ok(header) => header,
        Err(why) => return Sniffed::BadProxy(format!("PROXY v1 header: {why}")),
    };
    let peer = match header.addresses {
        v1::Addresses::Tcp4(ends) => Some((ends.source_address, ends.source_port).into()),
        v1::Addresses::Tcp6(ends) => Some((ends.source_address, ends.source_port).into()),
        v1::Addresses::Unknown => None,
    };
    Sniffed::Proxy { used: header.header.len(), peer }
}

fn proxy_v2(bytes: &[u8]) -> Sniffed {
    let header = match v2::Header::try_from(bytes) {
        Ok(header) => header,
        Err(v2::ParseError::Incomplete(_) | v2::ParseError::Partial(_, ..=V2_MAX)) => return Sniffed::NeedMore,
        Err(why) => return Sniffed::BadProxy(format!("PROXY v2 header: {why}")),
    };
    let peer = match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(ends)) => Some((ends.source_address, ends.source_port).into()),
        (v2::Command::Proxy, v2::Addresses::IPv6(ends)) => Some((ends.source_address, ends.source_port).into()),
        _ => None,
    };
    Sniffed::Proxy { used: header.len(), peer }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn protocols_are_told_apart_by_their_first_bytes() {
        assert_eq!(sniff(b""), Sniffed::NeedMore);
        assert_eq!(sniff(&[0]), Sniffed::Remoting);
        assert_eq!(sniff(b"\x16\x03"), Sniffed::Tls);
        assert_eq!(sniff(b"G"), Sniffed::Http);
        assert_eq!(sniff(b"PRI * HTTP/2.0"), Sniffed::NeedMore);
        assert_eq!(sniff(HTTP2), Sniffed::Http);
        assert_eq!(sniff(b"POST /"), Sniffed::Http);
        assert_eq!(sniff(b"PRO"), Sniffed::NeedMore);
        assert_eq!(sniff(b"\r\n"), Sniffed::NeedMore);
        assert_eq!(sniff(b"\r\nx"), Sniffed::Remoting);
    }

    #[test]
    fn a_proxy_header_names_the_real_peer() {
        let v1 = b"PROXY TCP4 10.0.0.9 10.0.0.1 40000 10911\r\n\0\0";
        let peer = Some("10.0.0.9:40000".parse().unwrap());
        assert_eq!(sniff(v1), Sniffed::Proxy { used: 42, peer });
        assert_eq!(sniff(&v1[..41]), Sniffed::NeedMore);
        assert_eq!(sniff(b"PROXY UNKNOWN\r\n"), Sniffed::Proxy { used: 15, peer: None });
        let v2 = [V2, &[0x21, 0x11, 0, 12, 10, 0, 0, 9, 10, 0, 0, 1, 0x9C, 0x40, 0x2A, 0x9F], &[0, 0]].concat();
        assert_eq!(sniff(&v2), Sniffed::Proxy { used: 28, peer });
        assert_eq!(sniff(&v2[..27]), Sniffed::NeedMore);
        let local = [V2, &[0x20, 0, 0, 0]].concat();
        assert_eq!(sniff(&local), Sniffed::Proxy { used: 16, peer: None });
    }

    #[test]
    fn a_bad_proxy_header_is_refused() {
        for bad in [
            b"PROXY TCP4 here there 1 2\r\n".to_vec(),
            b"PROXY SCTP 1.1.1.1 1.1.1.1 1 2\r\n".to_vec(),
            [b"PROXY ", &[b'x'; 110][..]].concat(),
            [V2, &[0x21, 0x11, 0, 4, 1, 1, 1, 1]].concat(),
            [V2, &[0x31, 0x11, 0, 0]].concat(),
            [V2, &[0x21, 0x11, 0xFF, 0xFF]].concat(),
        ] {
            assert!(matches!(sniff(&bad), Sniffed::BadProxy(_)), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(
            prefix in prop::sample::select(vec![&b""[..], V1, V2, HTTP2]),
            bytes in prop::collection::vec(any::<u8>(), 0..150),
        ) {
            sniff(&[prefix, &bytes].concat());
        }
    }
}
