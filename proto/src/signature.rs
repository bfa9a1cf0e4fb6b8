//! The signature between Baton's own processes. It proves who has sent a request, that the request is unchanged and
//! meant for this process, and that it is no repetition.
//!
//! RocketMQ's signature ([`crate::acl`]) joins the values of the fields. So an attacker can build another request from
//! a signed one. Baton's processes sign for one connection instead:
//!
//! ```text
//! client → server   31030: nonce, the address that was dialled, the address that was reached
//! server → client   challenge
//! both              key = HMAC-SHA256(secret; label, access key, nonce, challenge, dialled, reached)
//! client → server   every request: its number, and HMAC-SHA256(key; code, flag, opaque, names and values, body)
//! ```
//! Every part is preceded by its length. The numbers only grow, so the server remembers only the last one of each
//! connection.
//!
//! The server compares the addresses with its own before it sends a challenge. So an attacker cannot pass a challenge
//! on to another process. Either the addresses are not the server's, or client and server get different keys.
//!
//! A client that has to know its server repeats request 31030, now signed. The server answers with its
//! [`Session::proof`]. As in SCRAM (RFC 5802) the client signs first, so strangers get nothing to try secrets on.
//!
//! No clock is involved. Answers are not signed.

use crate::remoting::Frame;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Bytes of a nonce and of a challenge. With this many, two random ones never are the same.
pub const NONCE_SIZE: usize = 16;
/// Bytes of a signature.
pub const SIGNATURE_SIZE: usize = 32;

/// The request's number on its connection, from 1.
const NUMBER: &str = "batonNumber";
const SIGNATURE: &str = "batonSignature";

/// What a secret signs. Each use has a label of its own, so that a signature is valid for one use only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignaturePurpose {
    /// The key of a remoting connection.
    Requests,
    /// A slave that opens a replication connection.
    Replication,
    /// A master that accepts one.
    Master,
    /// A controller that opens a stream to another one.
    Raft,
    /// A replica that opens a TLS connection to another one, and the one that accepts it.
    TlsClient,
    TlsServer,
}

impl SignaturePurpose {
    fn label(self) -> &'static [u8] {
        match self {
            SignaturePurpose::Requests => b"baton 1 requests",
            SignaturePurpose::Replication => b"baton 1 replication",
            SignaturePurpose::Master => b"baton 1 master",
            SignaturePurpose::Raft => b"baton 1 raft",
            SignaturePurpose::TlsClient => b"baton 1 tls client",
            SignaturePurpose::TlsServer => b"baton 1 tls server",
        }
    }
}

/// What both ends know of a connection before the first signed request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Agreed {
    pub access_key: String,
    /// The random text of the client.
    pub nonce: String,
    /// The random text of the server.
    pub challenge: String,
    /// The server's address in the client's configuration.
    pub dialled: String,
    /// The server's address by the client's socket.
    pub reached: String,
}

/// Why the signature of a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("it carries no batonSignature although its connection has a challenge")]
    Missing,
    #[error("its batonSignature does not fit the secret, the request or this process")]
    Wrong,
    #[error("its number {given} was used before: the last one is {last}")]
    Repeated { given: u64, last: u64 },
}

/// Signs the requests of one connection, or verifies them.
pub struct Session {
    key: Hmac<Sha256>,
    /// The key of a second secret, until the first signature shows which one the client has.
    other_key: Option<Box<Hmac<Sha256>>>,
    /// The number of the last request that was signed or accepted.
    number: u64,
}

impl Session {
    pub fn new(secret: &str, agreed: &Agreed) -> Session {
        let parts = [&agreed.access_key, &agreed.nonce, &agreed.challenge, &agreed.dialled, &agreed.reached]
            .map(|it| it.as_bytes());
        Session { key: keyed(&sign(secret, SignaturePurpose::Requests, &parts)), other_key: None, number: 0 }
    }

    /// For a server that also accepts an `other` secret, while one replaces the other.
    pub fn accepting(secret: &str, other: Option<&str>, agreed: &Agreed) -> Session {
        Session { other_key: other.map(|it| Box::new(Session::new(it, agreed).key)), ..Session::new(secret, agreed) }
    }

    /// Adds number and signature. Requests must be sent in the order in which they were signed.
    pub fn sign(&mut self, request: &mut Frame) {
        self.number += 1;
        request.ext.insert(NUMBER, self.number.to_string());
        let signature = self.mac(request).finalize().into_bytes();
        request.ext.insert(SIGNATURE, STANDARD.encode(signature));
    }

    /// Checks the signature and the number of a request. The comparison takes as long for a wrong signature as for the
    /// right one.
    pub fn verify(&mut self, request: &Frame) -> Result<(), SignatureError> {
        let given = request.ext.get(SIGNATURE).ok_or(SignatureError::Missing)?;
        let given = STANDARD.decode(given).map_err(|_| SignatureError::Wrong)?;
        if let Some(other) = self.other_key.take().filter(|_| self.mac(request).verify_slice(&given).is_err()) {
            self.key = *other;
        }
        self.mac(request).verify_slice(&given).map_err(|_| SignatureError::Wrong)?;
        let given = request.ext.get(NUMBER).and_then(|it| it.parse().ok()).ok_or(SignatureError::Wrong)?;
        if given <= self.number {
            return Err(SignatureError::Repeated { given, last: self.number });
        }
        self.number = given;
        Ok(())
    }

    /// What shows a client that the server of this connection has the secret.
    pub fn proof(&self) -> String {
        STANDARD.encode(self.proof_mac().finalize().into_bytes())
    }

    /// Checks a [`Session::proof`]. The comparison takes as long for a wrong one.
    pub fn is_proof(&self, given: &str) -> bool {
        STANDARD.decode(given).is_ok_and(|it| self.proof_mac().verify_slice(&it).is_ok())
    }

    fn proof_mac(&self) -> Hmac<Sha256> {
        // This is shorter than what is signed of any request.
        self.key.clone().chain_update(b"server")
    }

    fn mac(&self, request: &Frame) -> Hmac<Sha256> {
        let mut mac = self.key.clone();
        for number in [request.code, request.flag, request.opaque] {
            mac.update(&number.to_be_bytes());
        }
        for (name, value) in request.ext.iter().filter(|(name, _)| *name != SIGNATURE) {
            add(&mut mac, name.as_bytes());
            add(&mut mac, value.as_bytes());
        }
        // No part has this length, so this marks the end of the fields.
        mac.update(&u64::MAX.to_be_bytes());
        mac.update(&request.body);
        mac
    }
}

/// Whether a request carries a signature of a [`Session`], right or wrong.
pub fn is_signed(request: &Frame) -> bool {
    request.ext.contains_key(SIGNATURE)
}

/// Signs these parts in this order.
pub fn sign(secret: &str, purpose: SignaturePurpose, parts: &[&[u8]]) -> [u8; SIGNATURE_SIZE] {
    mac(secret, purpose, parts).finalize().into_bytes().into()
}

/// Checks a signature of [`sign`]. The comparison takes as long for a wrong signature as for the right one.
pub fn verify(secret: &str, purpose: SignaturePurpose, parts: &[&[u8]], given: &[u8]) -> bool {
    mac(secret, purpose, parts).verify_slice(given).is_ok()
}

fn mac(secret: &str, purpose: SignaturePurpose, parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = keyed(secret.as_bytes());
    add(&mut mac, purpose.label());
    parts.iter().for_each(|it| add(&mut mac, it));
    mac
}

fn keyed(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of every length")
}

fn add(mac: &mut Hmac<Sha256>, part: &[u8]) {
    mac.update(&(part.len() as u64).to_be_bytes());
    mac.update(part);
}

/// Encodes random bytes as text (Base64).
pub fn text(nonce: [u8; NONCE_SIZE]) -> String {
    STANDARD.encode(nonce)
}

#[cfg(test)]
mod tests;
