//! The packets by which a Baton slave proves that it belongs to the set, before the master answers its handshake.
//!
//! ```text
//! master → slave   0          4                 20
//!                  31030 i32  challenge
//! slave → master   0          4                 36
//!                  31030 i32  signature
//! ```
//! The signature ([`crate::signature`]) covers the challenge, the set, both replicas and the handshake. A master that
//! needs no signatures sends no challenge.
//!
//! A slave may send a challenge of its own before its handshake. The master signs that after the slave has signed, so a
//! peer without the secret gets no signature.
//!
//! With fixed roles there is no handshake. A slave that signs sends [`SIGNING_PREFACE`], its challenge and a handshake
//! all the same. The packets without epochs follow the two signatures.

use super::{HaPacketError, SlaveHandshake, i32_at};
use crate::signature::{self, NONCE_SIZE, SIGNATURE_SIZE, SignaturePurpose};
use crate::{BrokerId, Decoded};

/// The state field of both packets. RocketMQ has no such state.
const CHALLENGE: i32 = 31030;

/// Stands in the place of a slave's first offset, which is never negative.
pub const SIGNING_PREFACE: [u8; 8] = (-CHALLENGE as i64).to_be_bytes();

pub type Challenge = [u8; NONCE_SIZE];

/// Bytes of the two packets.
pub const CHALLENGE_PACKET_SIZE: usize = 4 + NONCE_SIZE;
pub const SIGNATURE_PACKET_SIZE: usize = 4 + SIGNATURE_SIZE;

/// What one side signs and the other expects.
#[derive(Clone, Copy, Debug)]
pub struct SignedHandshake<'a> {
    /// Tells the slave's signature from the master's.
    pub purpose: SignaturePurpose,
    pub broker_set: &'a str,
    pub master: BrokerId,
    pub handshake: SlaveHandshake,
    pub challenge: Challenge,
}

impl SignedHandshake<'_> {
    pub fn sign(&self, secret: &str) -> [u8; SIGNATURE_SIZE] {
        self.with_parts(|parts| signature::sign(secret, self.purpose, parts))
    }

    pub fn verify(&self, secret: &str, given: &[u8]) -> bool {
        self.with_parts(|parts| signature::verify(secret, self.purpose, parts, given))
    }

    fn with_parts<T>(&self, make: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (master, handshake) = (self.master.to_be_bytes(), self.handshake.encode());
        make(&[self.broker_set.as_bytes(), &master, &handshake, &self.challenge])
    }
}

pub fn encode_challenge(challenge: &Challenge) -> Vec<u8> {
    [&CHALLENGE.to_be_bytes()[..], challenge].concat()
}

pub fn encode_signature(signature: &[u8; SIGNATURE_SIZE]) -> Vec<u8> {
    [&CHALLENGE.to_be_bytes()[..], signature].concat()
}

/// Decodes a challenge. `None` if the packet at the front is another one.
pub fn decode_challenge(buf: &[u8]) -> Option<Decoded<Challenge>> {
    decode(buf)
}

/// Decodes a signature. Fails if the packet at the front is another one.
pub fn decode_signature(buf: &[u8]) -> Result<Decoded<[u8; SIGNATURE_SIZE]>, HaPacketError> {
    decode(buf).ok_or(HaPacketError::State(i32_at(buf, 0).unwrap_or_default()))
}

fn decode<const N: usize>(buf: &[u8]) -> Option<Decoded<[u8; N]>> {
    match i32_at(buf, 0) {
        None => Some(Decoded::NeedMore(4)),
        Some(CHALLENGE) => Some(match buf[4..].first_chunk::<N>() {
            Some(it) => Decoded::Complete(*it, 4 + N),
            None => Decoded::NeedMore(4 + N),
        }),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ha::SlaveKind;

    fn handshake(challenge: u8) -> SignedHandshake<'static> {
        let handshake =
            SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Baton, slave: BrokerId(2), set_digest: 0 };
        SignedHandshake {
            purpose: SignaturePurpose::Replication,
            broker_set: "broker-a",
            master: BrokerId(1),
            handshake,
            challenge: [challenge; NONCE_SIZE],
        }
    }

    #[test]
    fn a_signature_is_good_for_one_challenge_one_master_and_one_slave() {
        let (asked, signed) = (handshake(7), handshake(7).sign("12345678"));
        assert!(asked.verify("12345678", &signed));
        assert!(!asked.verify("12345679", &signed));
        let others = [
            handshake(8),
            SignedHandshake { purpose: SignaturePurpose::Master, ..asked },
            SignedHandshake { broker_set: "broker-b", ..asked },
            SignedHandshake { master: BrokerId(3), ..asked },
            SignedHandshake { handshake: SlaveHandshake { slave: BrokerId(3), ..asked.handshake }, ..asked },
            SignedHandshake { handshake: SlaveHandshake { kind: SlaveKind::Java, ..asked.handshake }, ..asked },
        ];
        assert!(others.iter().all(|it| !it.verify("12345678", &signed)));
    }

    #[test]
    fn both_packets_are_taken_whole() {
        let packet = encode_challenge(&[7; NONCE_SIZE]);
        assert_eq!(decode_challenge(&packet[..3]), Some(Decoded::NeedMore(4)));
        assert_eq!(decode_challenge(&packet[..19]), Some(Decoded::NeedMore(20)));
        assert_eq!(decode_challenge(&packet), Some(Decoded::Complete([7; NONCE_SIZE], 20)));
        assert_eq!(decode_challenge(&[0, 0, 0, 1]), None);
        let packet = encode_signature(&[9; SIGNATURE_SIZE]);
        assert_eq!(decode_signature(&packet), Ok(Decoded::Complete([9; SIGNATURE_SIZE], 36)));
        assert_eq!(decode_signature(&[0, 0, 0, 2]), Err(HaPacketError::State(2)));
    }
}
