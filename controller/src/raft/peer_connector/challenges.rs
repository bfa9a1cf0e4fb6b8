//! Challenges that are valid once and for a short time.
//!
//! A challenge is not stored until it comes back signed. So a peer that asks for many costs no memory, and does not
//! displace the challenges of others.

use parking_lot::Mutex;
use proto::Millis;
use proto::signature::{self, NONCE_SIZE, SIGNATURE_SIZE, SignaturePurpose};
use std::collections::BTreeSet;

/// How long a challenge is valid. It is needed for one round trip, but the machine may be busy.
const GOOD_FOR: Millis = 10_000;
const TIME_SIZE: usize = size_of::<Millis>();

pub(super) struct Challenges {
    /// A key of this process, which proves that it has made a challenge.
    key: String,
    /// Used challenges, by when they were made. Each is removed when it is too old anyway.
    used: Mutex<BTreeSet<(Millis, [u8; NONCE_SIZE])>>,
}

impl Default for Challenges {
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    fn default() -> Challenges {
        Challenges { key: signature::text(rand::random()), used: Mutex::default() }
    }
}

impl Challenges {
    /// Makes a challenge. Its hexadecimal text has the time, a nonce, and the proof that it was made here.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    pub(super) fn make(&self, now: Millis) -> String {
        let nonce: [u8; NONCE_SIZE] = rand::random();
        let made = now.to_be_bytes();
        let proof = signature::sign(&self.key, SignaturePurpose::Raft, &[&made, &nonce]);
        [&made[..], &nonce, &proof].concat().iter().map(|it| format!("{it:02x}")).collect()
    }

    /// Uses up a challenge. True if it was made here, is not too old, and was not used before. Call this only for
    /// challenges with a valid signature.
    pub(super) fn take(&self, challenge: &str, now: Millis) -> bool {
        let Some(bytes) = from_hex(challenge).filter(|it| it.len() == TIME_SIZE + NONCE_SIZE + SIGNATURE_SIZE) else {
            return false;
        };
        let (made, rest) = bytes.split_at(TIME_SIZE);
        let (nonce, proof) = rest.split_at(NONCE_SIZE);
        if !signature::verify(&self.key, SignaturePurpose::Raft, &[made, nonce], proof) {
            return false;
        }
        let (Ok(made), Ok(nonce)) = (made.try_into(), nonce.try_into()) else { return false };
        let made = Millis::from_be_bytes(made);
        let mut used = self.used.lock();
        // Keep used ones twice as long, because a call that waits for the lock may have read the clock earlier.
        *used = used.split_off(&(now.saturating_sub(2 * GOOD_FOR), [0; NONCE_SIZE]));
        now <= made.saturating_add(GOOD_FOR) && used.insert((made, nonce))
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |it: u8| (it as char).to_digit(16);
    let (pairs, _) = text.as_bytes().as_chunks();
    pairs.iter().map(|&[high, low]| Some((digit(high)? << 4 | digit(low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_is_good_once_here_and_for_a_while() {
        let (here, elsewhere) = (Challenges::default(), Challenges::default());
        let challenge = here.make(1_000);
        assert!(!elsewhere.take(&challenge, 1_000));
        assert!(here.take(&challenge, 2_000));
        assert!(!here.take(&challenge, 2_000), "again");
        assert!(!here.take(&here.make(1_000), 1_001 + GOOD_FOR), "too old");
        assert!(here.take(&here.make(1_000), 1_000 + GOOD_FOR));
        assert!(!here.take(&challenge, 1_000 + GOOD_FOR), "still known");
        for strange in ["", "zz", "00", &challenge[2..], &format!("{challenge}00"), "é"] {
            assert!(!here.take(strange, 1_000), "{strange}");
        }
        here.take(&here.make(50_000), 50_000);
        assert_eq!(here.used.lock().len(), 1, "old ones are forgotten");
    }
}
