//! Encrypts the table of users, which has their passwords. Pure, except for its random numbers.
//!
//! ```text
//! 0  the table                                           without a shared secret
//! 1  salt (16)  the table in ChaCha20-Poly1305           the key is PBKDF2-HMAC-SHA256 of the secret and the salt
//! ```
//! Each salt gives a new key, so the nonce is zero.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use std::num::NonZeroU32;

const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;
const SALT_SIZE: usize = 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(50_000).expect("not zero");

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredUsers(pub(crate) Vec<u8>);

impl StoredUsers {
    pub fn new(mut table: Vec<u8>, secret: Option<&str>) -> StoredUsers {
        let Some(secret) = secret else { return StoredUsers([&[PLAIN], &table[..]].concat()) };
        let salt: [u8; SALT_SIZE] = rand::random();
        key(secret, &salt).seal_in_place_append_tag(nonce(), Aad::empty(), &mut table).expect("less than 256 GiB");
        StoredUsers([&[ENCRYPTED], &salt[..], &table].concat())
    }

    /// `None` if the table is encrypted, and with none of these secrets.
    pub fn table<'a>(&self, secrets: impl IntoIterator<Item = &'a str>) -> Option<Vec<u8>> {
        let (&kind, rest) = self.0.split_first()?;
        if kind == PLAIN {
            return Some(rest.to_vec());
        }
        let (salt, encrypted) = rest.split_first_chunk::<SALT_SIZE>()?;
        secrets.into_iter().find_map(|secret| {
            key(secret, salt)
                .open_in_place(nonce(), Aad::empty(), &mut encrypted.to_vec())
                .ok()
                .map(|table| table.to_vec())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secret_reads_the_users() {
        let stored = StoredUsers::new(b"password".to_vec(), Some("secret"));
        assert!(!stored.0.windows(8).any(|bytes| bytes == b"password"));
        assert_eq!(stored.table(["new", "secret"]).as_deref(), Some(&b"password"[..]));
        assert_eq!((stored.table(["new"]), stored.table([])), (None, None));
        assert_eq!(StoredUsers::new(b"none".to_vec(), None).table([]).as_deref(), Some(&b"none"[..]));
    }
}
