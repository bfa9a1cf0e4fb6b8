//! Keeps all data keys of a history in one list, which the current secret opens.
//!
//! Each mastership and each new secret get a new data key, so a secret that has leaked opens nothing that is written
//! after its change. The master writes that key and all earlier ones as a new list, and only then uses it.
//!
//! No list is overwritten. A master deletes only lists that come before its own, and whose keys that has. So whatever
//! crashes or arrives late, some list has each key that was used, and a replaced master cannot take the list away that
//! its successor has written with a newer secret. Its own late list goes at the successor's next look.

use crate::bucket::ArchiveError;
use crate::data_key::DataKey;
use crate::history::History;
use crate::names::KeyListName;
use crate::plain_part::PlainPart;
use crate::secrets::Secrets;
use proto::Epoch;

/// Serves one mastership.
pub(crate) struct KeyKeeper {
    history: History,
    epoch: Epoch,
    /// A put that has failed may still arrive, so its number is used up.
    last_number: i64,
    own: Option<OwnList>,
    /// Lists that the own one makes needless.
    replaced: Vec<KeyListName>,
}

struct OwnList {
    name: KeyListName,
    secret: String,
    /// How many keys it has.
    keys: usize,
}

impl KeyKeeper {
    pub(crate) fn new(history: History, epoch: Epoch) -> KeyKeeper {
        KeyKeeper { history, epoch, last_number: 0, own: None, replaced: Vec::new() }
    }

    /// Whether the bucket has this master's list, with the current secret. Without it nothing could be restored.
    pub(crate) async fn has_own_list(&self, secrets: &Secrets) -> Result<bool, ArchiveError> {
        let Some(own) = self.own.as_ref().filter(|own| own.secret == secrets.current) else { return Ok(false) };
        match self.history.stored_key_list(own.name).await {
            Err(ArchiveError::Missing(_) | ArchiveError::Damaged { .. }) => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Looks at all lists, and writes a new one unless the own one will do.
    pub(crate) async fn renew(&mut self, secrets: &Secrets) -> Result<(), ArchiveError> {
        let lists = self.history.open_key_lists(Some(secrets)).await?;
        if let Some((newest, opened)) = lists.last() {
            if newest.epoch > self.epoch {
                return Err(ArchiveError::later_master(newest.epoch));
            }
            // The next points would need objects that the current secret does not open.
            opened.clone()?;
            self.last_number = self.last_number.max(newest.number);
        }
        let known = self.history.keyring().keys.len();
        let complete = self.own.as_ref().filter(|own| own.keys == known).map(|own| own.name);
        let own = match complete {
            Some(name) if self.has_own_list(secrets).await? => name,
            _ => self.write(secrets).await?,
        };
        self.replaced = lists.iter().filter(|(name, opened)| *name < own && opened.is_ok()).map(|it| it.0).collect();
        Ok(())
    }

    async fn write(&mut self, secrets: &Secrets) -> Result<KeyListName, ArchiveError> {
        let known = self.history.keyring().plain_part;
        let plain_part = match known {
            Some(part) => part,
            None => PlainPart::covering(&self.history.all_names().await?, self.epoch),
        };
        self.last_number += 1;
        let (name, key) = (KeyListName { epoch: self.epoch, number: self.last_number }, DataKey::random());
        let keys: Vec<_> = self.history.keyring().keys.values().copied().chain([key]).collect();
        let own = OwnList { name, secret: secrets.current.clone(), keys: keys.len() };
        // If the put fails and arrives all the same, its new key is never used.
        self.history.keyring().opened.insert(name);
        self.history.put_key_list(name, keys, plain_part, secrets.clone()).await?;
        let mut keyring = self.history.keyring();
        keyring.keys.insert(key.id(), key);
        keyring.plain_part = Some(plain_part);
        (keyring.writing, self.own) = (Some(key), Some(own));
        Ok(name)
    }

    /// After an error the next [`KeyKeeper::renew`] finds the rest.
    pub(crate) async fn delete_replaced(&mut self) -> Result<(), ArchiveError> {
        for name in std::mem::take(&mut self.replaced) {
            self.history.delete_key_list(name).await?;
        }
        Ok(())
    }
}
