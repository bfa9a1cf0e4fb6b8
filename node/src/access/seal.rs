//! Encrypts short texts with the shared secret, for places that other programs keep.

use super::keys::Keys;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::SystemRandom;

/// A text that was sealed.
#[derive(Debug, PartialEq, Eq)]
pub struct Opened {
    pub text: String,
    /// Only a former key has opened it, which a new server does not have.
    pub is_stale: bool,
}

impl Keys {
    /// The result opens only under the same `name`.
    pub fn seal(&self, name: &str, text: &str) -> String {
        let nonce: [u8; NONCE_LEN] = ring::rand::generate(&SystemRandom::new()).expect("random numbers").expose();
        let mut sealed = text.as_bytes().to_vec();
        let (cipher, unique) = (cipher(&self.current), Nonce::assume_unique_for_key(nonce));
        cipher.seal_in_place_append_tag(unique, Aad::from(name), &mut sealed).expect("less than 256 GiB");
        STANDARD.encode([&nonce, &sealed[..]].concat())
    }

    pub fn open(&self, name: &str, sealed: &str) -> Option<Opened> {
        let bytes = STANDARD.decode(sealed).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk()?;
        let open = |key: &str, is_stale| {
            let (nonce, mut sealed) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
            let text = cipher(key).open_in_place(nonce, Aad::from(name), &mut sealed).ok()?;
            Some(Opened { text: String::from_utf8(text.to_vec()).ok()?, is_stale })
        };
        self.accepted().find_map(|key| open(key, false)).or_else(|| self.former.iter().find_map(|key| open(key, true)))
    }
}

fn cipher(secret: &str) -> LessSafeKey {
    let key = Salt::new(HKDF_SHA256, b"baton seal").extract(secret.as_bytes());
    LessSafeKey::new(UnboundKey::from(key.expand(&[], &CHACHA20_POLY1305).expect("32 bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_text_opens_with_its_name_and_a_key_of_its_time() {
        let sealed = Keys::only("old").seal("user/shop", "password");
        let rotated = Keys { former: vec!["old".into()], ..Keys::only("new") };
        assert_eq!(rotated.open("user/shop", &sealed), Some(Opened { text: "password".into(), is_stale: true }));
        assert_eq!(Keys::only("old").open("user/shop", &sealed).map(|it| it.is_stale), Some(false));
        assert_eq!(rotated.open("user/other", &sealed), None);
        assert_eq!(Keys::only("new").open("user/shop", &sealed), None);
    }
}
