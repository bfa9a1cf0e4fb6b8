//! The table of users within the settings. It has their passwords, so format 4, which encrypted nothing else,
//! encrypted it with the shared secret.
//!
//! ```text
//! 0  the table                                  without a secret, or in an object that is encrypted as a whole
//! 1  the table as `secrets` encrypts it         only read
//! ```

use crate::secrets::Secrets;

const PLAIN: u8 = 0;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredUsers(pub(crate) Vec<u8>);

impl StoredUsers {
    pub fn new(table: &[u8]) -> StoredUsers {
        StoredUsers([&[PLAIN], table].concat())
    }

    /// `None` if the table is encrypted, and with none of these secrets.
    pub fn table(&self, secrets: Option<&Secrets>) -> Option<Vec<u8>> {
        match self.0.split_first()? {
            (&PLAIN, table) => Some(table.to_vec()),
            (_, encrypted) => secrets?.decrypt("", encrypted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::secrets;

    /// These bytes were computed with another library, as format 4 describes them.
    #[test]
    fn the_users_of_format_4_are_read() {
        let encrypted = b"\x7e\x8e\x17\x77\x6f\x18\xe1\xe7\x1f\xfc\xe4\xcf\x91\xb0\x4b\xac\x48\x90\xea\x70\x50";
        let stored = StoredUsers([&b"\x01sixteen  letters"[..], encrypted].concat());
        assert_eq!(stored.table(secrets(&["secret"]).as_ref()).as_deref(), Some(&b"users"[..]));
        assert_eq!(stored.table(secrets(&["new", "secret"]).as_ref()).as_deref(), Some(&b"users"[..]));
        assert_eq!((stored.table(secrets(&["new"]).as_ref()), stored.table(None)), (None, None));
    }
}
