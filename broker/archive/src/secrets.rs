//! Encrypts with the cluster's shared secret. Pure, except for its random numbers.
//!
//! ```text
//! salt (16)  the content in ChaCha20-Poly1305       the key is PBKDF2-HMAC-SHA256 of the secret and the salt
//! ```
//! Each salt gives a new key, so the nonce is zero. It is slow by design, and only for small and rare objects.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use std::num::NonZeroU32;

const SALT_SIZE: usize = 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(50_000).expect("not zero");

#[derive(Clone, PartialEq, Eq)]
pub struct Secrets {
    /// What is written is encrypted with this one.
    pub current: String,
    /// These only decrypt, while one secret replaces another.
    pub others: Vec<String>,
}

impl Secrets {
    /// Only [`Secrets::decrypt`] with the same `name` reads the result.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    pub(crate) fn encrypt(&self, name: &str, mut content: Vec<u8>) -> Vec<u8> {
        let salt: [u8; SALT_SIZE] = rand::random();
        let key = key(&self.current, &salt);
        key.seal_in_place_append_tag(nonce(), Aad::from(name), &mut content).expect("less than 256 GiB");
        [&salt[..], &content].concat()
    }

    /// `None` if none of the secrets fits.
    pub(crate) fn decrypt(&self, name: &str, stored: &[u8]) -> Option<Vec<u8>> {
        let (salt, encrypted) = stored.split_first_chunk::<SALT_SIZE>()?;
        [&self.current].into_iter().chain(&self.others).find_map(|secret| {
            let mut content = encrypted.to_vec();
            key(secret, salt).open_in_place(nonce(), Aad::from(name), &mut content).ok().map(|plain| plain.to_vec())
        })
    }
}

fn key(secret: &str, salt: &[u8; SALT_SIZE]) -> LessSafeKey {
    let mut key = [0; 32];
    pbkdf2::derive(PBKDF2_HMAC_SHA256, ITERATIONS, salt, secret.as_bytes(), &mut key);
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).expect("32 bytes"))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}
