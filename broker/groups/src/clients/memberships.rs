//! In which groups each connection is, and which connections a client has.

use super::{ConnectionId, MAX_GROUPS};
use crate::Limit;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Groups of all connections together. They take some 1 GB.
const MAX_MEMBERSHIPS: Limit<usize> = Limit { usual: 1_000_000, small: 20_000 };
/// Beyond [`MAX_MEMBERSHIPS`] a connection may be in so many groups. So unauthenticated peers do not keep ordinary
/// clients out.
const ORDINARY: usize = 10;

/// What a client is in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Producer,
    Consumer,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Memberships {
    /// The id that the client has in each group.
    of_connection: BTreeMap<ConnectionId, BTreeMap<(Side, String), Arc<str>>>,
    /// In how many groups a connection has this id.
    of_client: BTreeMap<(Arc<str>, ConnectionId), usize>,
    /// Groups of all connections, by their [`weight`].
    all: usize,
}

/// As how many memberships one counts. Each may have its own copy of a long id.
fn weight(id: &str) -> usize {
    1 + id.len() / 256
}

impl Memberships {
    /// A client is in a group from now on, or has a new id there. False if its connection is in [`MAX_GROUPS`]
    /// already, or all connections are in too many.
    pub(super) fn enter(&mut self, connection: ConnectionId, side: Side, group: &str, id: &Arc<str>) -> bool {
        let groups = self.of_connection.entry(connection).or_default();
        let key = (side, group.to_owned());
        let max = if self.all < MAX_MEMBERSHIPS.get() { MAX_GROUPS } else { ORDINARY };
        if groups.len() >= max && !groups.contains_key(&key) {
            return false;
        }
        let before = groups.insert(key, id.clone());
        *self.of_client.entry((id.clone(), connection)).or_default() += 1;
        self.all += weight(id);
        if let Some(before) = before {
            self.uncount(before, connection);
        }
        true
    }

    /// False if the connection was not in the group.
    pub(super) fn leave(&mut self, connection: ConnectionId, side: Side, group: &str) -> bool {
        let Some(groups) = self.of_connection.get_mut(&connection) else { return false };
        let Some(id) = groups.remove(&(side, group.to_owned())) else { return false };
        if groups.is_empty() {
            self.of_connection.remove(&connection);
        }
        self.uncount(id, connection);
        true
    }

    fn uncount(&mut self, id: Arc<str>, connection: ConnectionId) {
        self.all -= weight(&id);
        let key = (id, connection);
        if let Some(count) = self.of_client.get_mut(&key) {
            *count -= 1;
            if *count == 0 {
                self.of_client.remove(&key);
            }
        }
    }

    pub(super) fn groups_of(&self, connection: ConnectionId) -> Vec<(Side, String)> {
        self.of_connection.get(&connection).map(|groups| groups.keys().cloned().collect()).unwrap_or_default()
    }

    /// At most `max` connections of a client, the newest first.
    pub(crate) fn newest_of(&self, client_id: &str, max: usize) -> Vec<ConnectionId> {
        let id: Arc<str> = client_id.into();
        let all = self.of_client.range((id.clone(), 0)..=(id, ConnectionId::MAX));
        all.rev().take(max).map(|((_, connection), _)| *connection).collect()
    }
}
