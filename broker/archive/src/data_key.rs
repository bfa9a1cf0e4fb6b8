//! A random key that encrypts objects. Pure, except for its random numbers.
//!
//! ```text
//! a key          id (8)  key (32)
//! encrypted      id (8)  nonce (12)  the content in ChaCha20-Poly1305, with the object's name as associated data
//! ```
//! Nonces are random. A key serves one mastership at most, which writes far fewer than the 2^32 objects that this
//! allows.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

const ID_SIZE: usize = 8;
const SIZE: usize = ID_SIZE + 32;

pub(crate) type KeyId = [u8; ID_SIZE];

#[derive(Clone, Copy)]
pub(crate) struct DataKey([u8; SIZE]);

impl DataKey {
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    pub(crate) fn random() -> DataKey {
        DataKey(rand::random())
    }

    pub(crate) fn encode_all(keys: impl IntoIterator<Item = DataKey>) -> Vec<u8> {
        keys.into_iter().flat_map(|key| key.0).collect()
    }

    /// Also returns the bytes behind the last key.
    pub(crate) fn decode_all(bytes: &[u8]) -> (Vec<DataKey>, &[u8]) {
        let (keys, rest) = bytes.as_chunks();
        (keys.iter().copied().map(DataKey).collect(), rest)
    }

    pub(crate) fn id(&self) -> KeyId {
        *self.0.first_chunk().expect("a key begins with its id")
    }

    /// The key that has encrypted these bytes.
    pub(crate) fn id_in(encrypted: &[u8]) -> Option<KeyId> {
        encrypted.first_chunk().copied()
    }

    /// Appends the encrypted content to `out`.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    pub(crate) fn encrypt(&self, name: &str, content: &[u8], out: &mut Vec<u8>) {
        let nonce: [u8; NONCE_LEN] = rand::random();
        out.extend(self.id().into_iter().chain(nonce));
        let begin = out.len();
        out.extend_from_slice(content);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.cipher().seal_in_place_separate_tag(nonce, Aad::from(name), &mut out[begin..]);
        out.extend_from_slice(tag.expect("less than 256 GiB").as_ref());
    }

    /// `None` if the bytes or their name have been changed.
    pub(crate) fn decrypt(&self, name: &str, encrypted: &[u8]) -> Option<Vec<u8>> {
        let (nonce, content) = encrypted.strip_prefix(&self.id())?.split_first_chunk()?;
        let (nonce, mut content) = (Nonce::assume_unique_for_key(*nonce), content.to_vec());
        let size = self.cipher().open_in_place(nonce, Aad::from(name), &mut content).ok()?.len();
        content.truncate(size);
        Some(content)
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &self.0[ID_SIZE..]).expect("32 bytes"))
    }
}
