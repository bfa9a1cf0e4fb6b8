//! The data keys of a history, as far as this process has read or made them.
//!
//! They are stored in *key lists*: plain envelopes around the keys as `secrets` encrypts them. A history normally has
//! one list, and `key_keeper` says why it may have more.

use crate::bucket::ArchiveError;
use crate::data_key::{DataKey, KeyId};
use crate::envelope;
use crate::history::{History, KEYS, computing};
use crate::names::KeyListName;
use crate::plain_part::PlainPart;
use crate::secrets::Secrets;
use std::collections::{BTreeMap, BTreeSet};

/// A list that was replaced after the listing is looked for so often.
const LISTINGS: usize = 3;

#[derive(Default)]
pub(crate) struct Keyring {
    /// None is ever removed.
    pub keys: BTreeMap<KeyId, DataKey>,
    /// The lists of which `keys` has all that was ever used.
    pub opened: BTreeSet<KeyListName>,
    /// Encrypts what is written. The bucket has had it in a list before.
    pub writing: Option<DataKey>,
    /// `None` until a list has named it.
    pub plain_part: Option<PlainPart>,
    /// Whether a plain object has caused a look at the lists.
    has_looked: bool,
    has_read_plain: bool,
}

/// The key lists that the bucket has, oldest first. An error says why one is not opened.
pub(crate) type KeyLists = Vec<(KeyListName, Result<(), ArchiveError>)>;

impl History {
    /// Whether an object without encryption was read. Anybody who may write to the bucket can make such an object.
    pub fn has_read_plain(&self) -> bool {
        self.keyring().has_read_plain
    }

    /// Fails if this object, which is plain, has to be encrypted.
    pub(crate) async fn admit_plain(&self, name: &str) -> Result<(), ArchiveError> {
        let is_known = {
            let keyring = self.keyring();
            keyring.has_looked || keyring.plain_part.is_some()
        };
        if !is_known {
            self.open_key_lists(self.secrets()?.as_ref()).await?;
        }
        let mut keyring = self.keyring();
        keyring.has_looked = true;
        if keyring.plain_part.is_some_and(|part| !part.contains(name)) {
            let why = "it is plain, although the set has encrypted it: somebody else has written it".to_owned();
            return Err(ArchiveError::Damaged { name: self.full_name(name), why });
        }
        keyring.has_read_plain = true;
        Ok(())
    }

    /// Adds the keys of all lists that the secrets open. Fails only if the bucket does.
    pub(crate) async fn open_key_lists(&self, secrets: Option<&Secrets>) -> Result<KeyLists, ArchiveError> {
        for _ in 1..LISTINGS {
            match self.open_listed(secrets).await {
                Err(ArchiveError::Missing(_)) => {}
                lists => return lists,
            }
        }
        self.open_listed(secrets).await
    }

    async fn open_listed(&self, secrets: Option<&Secrets>) -> Result<KeyLists, ArchiveError> {
        let mut lists = Vec::new();
        for name in self.list(KEYS, "", usize::MAX).await? {
            let Some(name) = KeyListName::parse(&name) else { continue };
            match self.open_key_list(name, secrets).await {
                Err(error @ ArchiveError::Damaged { .. }) => {
                    lists.push((name, Err(ArchiveError::DamagedKeys(error.to_string()))));
                }
                opened @ (Ok(()) | Err(ArchiveError::NoSecret(_) | ArchiveError::OtherSecret(_))) => {
                    lists.push((name, opened));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(lists)
    }

    async fn open_key_list(&self, name: KeyListName, secrets: Option<&Secrets>) -> Result<(), ArchiveError> {
        if self.keyring().opened.contains(&name) {
            return Ok(());
        }
        let secrets = secrets.cloned().ok_or_else(|| ArchiveError::NoSecret(self.folder().to_owned()))?;
        let stored = self.stored_key_list(name).await?;
        let keys = computing(move || Ok(secrets.decrypt(&object_name(name), &stored))).await?;
        let keys = keys.ok_or_else(|| ArchiveError::OtherSecret(self.folder().to_owned()))?;
        let mut keyring = self.keyring();
        let (keys, rest) = DataKey::decode_all(&keys);
        keyring.keys.extend(keys.into_iter().map(|key| (key.id(), key)));
        keyring.plain_part =
            keyring.plain_part.into_iter().chain(PlainPart::decode(rest)).reduce(PlainPart::intersection);
        keyring.opened.insert(name);
        Ok(())
    }

    /// Checks the list's checksum, and does not decrypt it.
    pub(crate) async fn stored_key_list(&self, name: KeyListName) -> Result<Vec<u8>, ArchiveError> {
        let name = object_name(name);
        envelope::unwrap(&name, &self.full_name(&name), &self.get_object(&name).await?, None)
    }

    pub(crate) async fn put_key_list(
        &self,
        name: KeyListName,
        keys: Vec<DataKey>,
        plain_part: PlainPart,
        secrets: Secrets,
    ) -> Result<(), ArchiveError> {
        let name = object_name(name);
        let content = [DataKey::encode_all(keys), plain_part.encode()].concat();
        let wrap = move |name: &str| envelope::wrap(name, &secrets.encrypt(name, content), None);
        self.put_object(name, wrap).await
    }

    pub(crate) async fn delete_key_list(&self, name: KeyListName) -> Result<(), ArchiveError> {
        self.delete(object_name(name)).await
    }
}

fn object_name(name: KeyListName) -> String {
    format!("{KEYS}/{name}")
}
