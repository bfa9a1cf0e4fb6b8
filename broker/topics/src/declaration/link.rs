//! Exchanges entries with the controllers, and knows what these lack. Users and policies travel encrypted.

use super::reconcile::Progress;
use crate::Topics;
use catalog::declaration::{Declaration, Entry, Key, Kind};
use config::error::ChangeError;
use node::access::Keys;
use proto::Millis;
use proto::body::{DECLARATION_BATCH, DeclarationCursor, DeclarationPage, DeclareAction, OpaqueEntry};
use queues::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Half of the time after which a call to the controllers fails.
const WAIT: Millis = 1_500;

#[derive(Default)]
pub(super) struct Link {
    /// `None` before the first page.
    cursor: Option<DeclarationCursor>,
    /// The keys with which the entries were read. After a change of the secret they are read again, and encrypted anew.
    keys: Option<Arc<Keys>>,
    /// Entries of the copy that the controllers lack, each with the lowest version that they would take.
    owed: BTreeMap<Key, u64>,
    /// Entries that another secret has encrypted. This set can neither follow nor change them.
    pub(super) unreadable: BTreeSet<Key>,
    pub(super) progress: Progress,
}

impl Link {
    pub(super) fn is_read(&self, topics: &Topics) -> bool {
        self.cursor.is_some() && self.keys == keys(topics)
    }

    /// Offers these entries to the controllers, and returns their next ones. Call [`Link::advance`] when the copy has
    /// those.
    pub(super) async fn exchange(&mut self, topics: &Topics, offered: Vec<OpaqueEntry>) -> Result<Page, ChangeError> {
        if !self.is_read(topics) {
            (self.cursor, self.keys) = (None, keys(topics));
        }
        let page = query(&topics.replica, self.cursor.unwrap_or_default(), DeclareAction::Exchange(offered)).await?;
        let settings = topics.replica.catalog.settings();
        if self.cursor.is_none_or(|known| known.lineage != page.cursor.lineage) {
            self.owed = settings.declaration.entries().map(|entry| (entry.key.clone(), 0)).collect();
        }
        let entries = page.entries.iter().filter_map(|entry| self.take(&settings.declaration, entry)).collect();
        Ok(Page { entries, cursor: page.cursor, has_more: page.has_more })
    }

    pub(super) fn advance(&mut self, cursor: DeclarationCursor) {
        self.cursor = Some(cursor);
    }

    fn take(&mut self, copy: &Declaration, opaque: &OpaqueEntry) -> Option<Arc<Entry>> {
        let (key, version) = (Key::parse(&opaque.key)?, opaque.version);
        let own_version = copy.entry(key.kind, &key.name).map_or(0, |own| own.version);
        let keys = if is_secret(key.kind) { self.keys.as_ref() } else { None };
        let opened = keys.and_then(|keys| keys.open(&opaque.key, &opaque.value));
        let is_stale = keys.is_some() && opened.as_ref().is_none_or(|opened| opened.is_stale);
        let value = serde_json::from_str(opened.as_ref().map_or(&opaque.value, |opened| &opened.text)).ok();
        match value.is_none() && own_version < version {
            true => self.unreadable.insert(key.clone()),
            false => self.unreadable.remove(&key),
        };
        match own_version > version || (is_stale && !self.unreadable.contains(&key)) {
            true => self.owed.insert(key.clone(), version + 1),
            false => self.owed.remove(&key),
        };
        Some(Arc::new(Entry { key, version, value: value? }))
    }

    /// The next entries that the controllers have to get back.
    pub(super) fn owed<'a>(&'a self, copy: &'a Declaration) -> impl Iterator<Item = Entry> + 'a {
        self.owed.iter().filter_map(|(key, lowest)| {
            let own = copy.entry(key.kind, &key.name)?;
            Some(Entry { version: own.version.max(*lowest), ..Entry::clone(own) })
        })
    }

    /// As many of the first entries as one request takes. Fails if that is none.
    pub(super) fn batch(&self, entries: impl Iterator<Item = Entry>) -> Result<Vec<(Entry, OpaqueEntry)>, ChangeError> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for entry in entries {
            let opaque = self.encode(&entry);
            bytes += opaque.bytes();
            match bytes <= DECLARATION_BATCH {
                true => batch.push((entry, opaque)),
                false if batch.is_empty() => return Err(ChangeError::TooLarge(entry.key.to_string())),
                false => break,
            }
        }
        Ok(batch)
    }

    fn encode(&self, entry: &Entry) -> OpaqueEntry {
        let (key, text) = (entry.key.to_string(), serde_json::to_string(&entry.value).unwrap_or_default());
        let value = match &self.keys {
            Some(keys) if is_secret(entry.key.kind) => keys.seal(&key, &text),
            _ => text,
        };
        OpaqueEntry { key: key.into(), version: entry.version, value: value.into() }
    }
}

pub(super) struct Page {
    pub(super) entries: Vec<Arc<Entry>>,
    pub(super) cursor: DeclarationCursor,
    pub(super) has_more: bool,
}

fn is_secret(kind: Kind) -> bool {
    matches!(kind, Kind::User | Kind::Policy)
}

fn keys(topics: &Topics) -> Option<Arc<Keys>> {
    Some(topics.secret.as_ref()?.keys())
}

/// The controllers' cursor, as soon as it is another one than `known`, or after a while.
pub(super) async fn next_cursor(replica: &Replica, known: DeclarationCursor) -> Result<DeclarationCursor, ChangeError> {
    Ok(query(replica, known, DeclareAction::Wait(WAIT)).await?.cursor)
}

async fn query(
    replica: &Replica,
    after: DeclarationCursor,
    action: DeclareAction,
) -> Result<DeclarationPage, ChangeError> {
    replica.ask_controllers(after, action).await.map_err(ChangeError::Controllers)
}
