//! What a cluster has declared: a table of entries that only its brokers understand. Pure.
//!
//! One rule serves for changes and for recovery: an entry replaces one with a lower version. A broker that changes an
//! entry raises the version by one, so of two concurrent changes one fails. A broker that gives an entry back to
//! controllers that have lost it keeps the version, so the newest copy wins.

use super::Replicas;
use super::command::Declare;
use super::outcome::Outcome;
use proto::body::{DECLARATION_BATCH, DeclarationCursor, DeclarationPage, OpaqueEntry};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Clones share their nodes, because the Raft thread copies the state for each snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Declaration {
    head: DeclarationCursor,
    /// In the order of their last changes.
    entries: RedBlackTreeMapSync<u64, OpaqueEntry>,
    sequences: RedBlackTreeMapSync<Arc<str>, u64>,
}

impl Declaration {
    pub fn head(&self) -> DeclarationCursor {
        self.head
    }

    pub fn count(&self) -> usize {
        self.entries.size()
    }

    pub fn get(&self, key: &str) -> Option<&OpaqueEntry> {
        self.entries.get(self.sequences.get(key)?)
    }

    pub fn has_retired(&self, set: &str) -> bool {
        self.get(&OpaqueEntry::key_of_set(set)).is_some_and(OpaqueEntry::retires_set)
    }

    pub fn page(&self, after: DeclarationCursor) -> DeclarationPage {
        let after = if after.lineage == self.head.lineage { after.sequence } else { 0 };
        let (mut page, mut bytes) = (DeclarationPage { cursor: self.head, ..Default::default() }, 0);
        for (sequence, entry) in self.entries.range(after.saturating_add(1)..) {
            if bytes >= DECLARATION_BATCH {
                (page.cursor.sequence, page.has_more) = (sequence - 1, true);
                break;
            }
            bytes += entry.bytes();
            page.entries.push(entry.clone());
        }
        page
    }

    fn put(&mut self, sequence: u64, entry: OpaqueEntry) {
        if let Some(replaced) = self.sequences.get(&entry.key) {
            self.entries.remove_mut(replaced);
        }
        self.sequences.insert_mut(entry.key.clone(), sequence);
        self.entries.insert_mut(sequence, entry);
        self.head.sequence = sequence;
    }
}

impl Replicas {
    pub fn declaration(&self, cluster: &str) -> Declaration {
        self.declarations.get(cluster).cloned().unwrap_or_default()
    }

    pub(super) fn declare(&mut self, Declare { cluster, entries, at_ms }: Declare) -> Outcome {
        let begun = || Declaration { head: DeclarationCursor { lineage: at_ms, sequence: 0 }, ..Default::default() };
        let declaration = self.declarations.entry(cluster).or_insert_with(begun);
        if entries.iter().any(|entry| declaration.get(&entry.key).is_some_and(|known| known.version >= entry.version)) {
            return Outcome::Unchanged;
        }
        entries.into_iter().for_each(|entry| declaration.put(declaration.head.sequence + 1, entry));
        Outcome::Changed
    }
}

#[derive(Serialize, Deserialize)]
struct Stored {
    lineage: i64,
    entries: Vec<(u64, OpaqueEntry)>,
}

impl From<Stored> for Declaration {
    fn from(Stored { lineage, entries }: Stored) -> Declaration {
        let mut declaration = Declaration { head: DeclarationCursor { lineage, sequence: 0 }, ..Default::default() };
        entries.into_iter().for_each(|(sequence, entry)| declaration.put(sequence, entry));
        declaration
    }
}

impl From<Declaration> for Stored {
    fn from(declaration: Declaration) -> Stored {
        let entries = declaration.entries.iter().map(|(sequence, entry)| (*sequence, entry.clone())).collect();
        Stored { lineage: declaration.head.lineage, entries }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declare(state: &mut Replicas, cluster: &str, entries: &[(&str, u64, &str)]) -> Outcome {
        let entry = |(key, version, value): &(&str, u64, &str)| OpaqueEntry {
            key: (*key).into(),
            version: *version,
            value: (*value).into(),
        };
        state.declare(Declare { cluster: cluster.into(), entries: entries.iter().map(entry).collect(), at_ms: 7 })
    }

    fn values(page: &DeclarationPage) -> Vec<&str> {
        page.entries.iter().map(|it| &*it.value).collect()
    }

    #[test]
    fn one_outdated_entry_fails_its_whole_batch() {
        let mut state = Replicas::default();
        assert_eq!(declare(&mut state, "c", &[("a", 1, "first")]), Outcome::Changed);
        assert_eq!(declare(&mut state, "c", &[("b", 1, "with it"), ("a", 1, "rival")]), Outcome::Unchanged);
        assert_eq!(declare(&mut state, "other", &[("a", 1, "apart")]), Outcome::Changed);
        assert_eq!(values(&state.declaration("c").page(DeclarationCursor::default())), ["first"]);
    }

    #[test]
    fn a_reader_gets_each_change_once_and_everything_of_another_lineage() {
        let mut state = Replicas::default();
        declare(&mut state, "c", &[("a", 1, "a1"), ("b", 1, "b1")]);
        let read = state.declaration("c").head();
        declare(&mut state, "c", &[("a", 5, "a5")]);
        let state: Replicas = serde_json::from_slice(&serde_json::to_vec(&state).unwrap()).unwrap();
        assert_eq!(values(&state.declaration("c").page(read)), ["a5"]);
        assert_eq!(values(&state.declaration("c").page(DeclarationCursor { lineage: 6, ..read })), ["b1", "a5"]);
    }

    #[test]
    fn a_large_declaration_is_read_in_pages() {
        let (mut state, value) = (Replicas::default(), "x".repeat(DECLARATION_BATCH / 2));
        ["a", "b", "c"].iter().for_each(|key| _ = declare(&mut state, "c", &[(key, 1, &value)]));
        let first = state.declaration("c").page(DeclarationCursor::default());
        let second = state.declaration("c").page(first.cursor);
        assert_eq!([first, second].map(|it| (it.entries.len(), it.has_more)), [(2, true), (1, false)]);
    }
}
