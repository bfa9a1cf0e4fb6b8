//! Reads the declarations of clusters, and waits for their changes.

use super::{Leader, LeaderEnvironment};
use crate::raft::RaftError;
use crate::replicas::{Declaration, Replicas};
use proto::Millis;
use proto::body::DeclarationCursor;

impl<E: LeaderEnvironment> Leader<E> {
    pub(crate) async fn declaration(&self, cluster: String) -> Result<Declaration, RaftError> {
        self.env.read(move |state| state.declaration(&cluster)).await
    }

    /// The cluster of a process, its declaration, and the format version. `None` unless the process has registered.
    pub(crate) async fn declaration_for(
        &self,
        broker_set: String,
        boot_id: String,
    ) -> Result<Option<(String, Declaration)>, RaftError> {
        self.term()?;
        let read = move |state: &Replicas| {
            let set = state.get(&broker_set)?;
            let is_registered = set.replicas.values().any(|replica| replica.boot_id.as_ref() == Some(&boot_id));
            is_registered.then(|| (set.cluster.clone(), state.declaration(&set.cluster)))
        };
        self.env.read(read).await
    }

    /// The newest cursor, as soon as that may be another one than `known`, and after `longest` at the latest.
    pub(crate) async fn declared_after(
        &self,
        cluster: String,
        known: DeclarationCursor,
        longest: Millis,
    ) -> Result<DeclarationCursor, RaftError> {
        let next_change = self.env.next_declaration(longest);
        let head = self.declaration(cluster.clone()).await?.head();
        if head != known {
            return Ok(head);
        }
        next_change.await;
        Ok(self.declaration(cluster).await?.head())
    }
}
