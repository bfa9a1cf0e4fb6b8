//! Keeps the packs in this replica's store as the list has them. A replica makes a pack of its own log if it can, and
//! fetches it from another replica otherwise.

use super::master::TOLD_FOR_MS;
use super::shelves::{Copy, Shelves};
use super::{Keeper, writer};
use crate::server::Server;
use anyhow::{Context, anyhow, bail};
use archive::Shelf;
use catalog::Pack;
use futures_util::FutureExt;
use messaging::Broker;
use node::clock::monotonic_ms;
use proto::Millis;
use proto::code::{request, response};
use proto::header::ReadPackRequest;
use proto::remoting::Frame;
use queues::pack_format::INDEX;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Longest wait for a part, which comes from the other replica's disk.
const ANSWER: Duration = Duration::from_secs(10);
/// A round ends after this long, so that the packs that it has made can replace the log.
pub(super) const ROUND_MS: Millis = 5_000;

#[derive(Debug, thiserror::Error)]
#[error("it has no intact copy")]
struct NoCopy;

/// Whether this replica lacks messages that it would have to serve as the master. It then joins no SyncStateSet.
pub(crate) fn lacks_any(broker: &Broker, shelves: &Shelves) -> bool {
    broker.queues.pack_table().all().any(|it| !has_log_of(broker, it) && shelves.lacks(it) && !shelves.is_nowhere(it))
}

/// A replica has the log up to a pack before it has the list with it.
fn has_log_of(broker: &Broker, pack: &Pack) -> bool {
    (0..=pack.log.start).contains(&broker.store.min_offset())
}

impl Keeper {
    /// Call this before anything of a pack is written, so that it is deleted if no list ever names it.
    pub(super) fn note_folder(&mut self, pack: &Pack) {
        if let Some(folders) = self.folders.as_mut().filter(|_| pack.history.is_none()) {
            folders.insert(pack.name(), None);
        }
    }

    /// Returns whether more work is waiting.
    pub(super) async fn complete_store(&mut self) -> anyhow::Result<bool> {
        let server = self.server.clone();
        let shelf = server.shelves.open(None).await?;
        if self.folders.is_none() {
            let names = shelf.packs().await?;
            for name in &names {
                if shelf.parts(name).await?.iter().any(|it| it == INDEX) {
                    server.shelves.copies.lock().insert(name.clone(), Copy::Whole);
                }
            }
            self.folders = Some(names.into_iter().map(|it| (it, None)).collect());
        }
        // A bucket that is away must not keep this replica from making its copies.
        let mut failure = self.release_copies().await.err();
        let mut lacking: Vec<_> =
            server.broker.queues.pack_table().all().filter(|it| server.shelves.lacks(it)).cloned().collect();
        lacking.sort_by_cached_key(|it| (server.shelves.is_nowhere(it), it.log.start));
        let (began, mut has_copied) = (monotonic_ms(), false);
        for pack in lacking {
            if monotonic_ms() - began >= ROUND_MS {
                break;
            }
            self.note_folder(&Pack { history: None, ..Pack::clone(&pack) });
            let is_damaged = server.shelves.copy_of(&pack) == Some(Copy::Damaged);
            match self.copy(&shelf, &pack).await {
                // A group that is moved back must not bring a whole archive onto each disk.
                Err(error) if error.is::<NoCopy>() && pack.history.is_some() && !is_damaged => {
                    server.shelves.copies.lock().insert(pack.name(), Copy::Released);
                }
                Ok(()) => {
                    server.shelves.repaired.fetch_add(is_damaged.into(), Ordering::Relaxed);
                    server.shelves.copies.lock().insert(pack.name(), Copy::Whole);
                    has_copied = true;
                }
                Err(error) => {
                    if error.is::<NoCopy>() && pack.history.is_none() {
                        server.shelves.copies.lock().insert(pack.name(), Copy::Nowhere);
                    }
                    failure =
                        Some(error.context(format!("this replica lacks the pack {} of {}", pack.name(), pack.topic)));
                }
            }
        }
        failure.map_or(Ok(has_copied), Err)
    }

    /// Fails with [`NoCopy`] if no member of the set has the pack.
    async fn copy(&self, shelf: &Shelf, pack: &Pack) -> anyhow::Result<()> {
        let (broker, name) = (&self.server.broker, pack.name());
        // This fails if the queues have gone with their topic, whose deletion an operator can undo.
        if has_log_of(broker, pack) && writer::from_log(&broker.store, shelf, pack).await.is_ok() {
            return Ok(());
        }
        if pack.history.is_some() && self.server.shelves.copy_of(pack) == Some(Copy::Damaged) {
            let archive = async {
                writer::from_shelf(shelf, &name, &self.server.shelves.open(pack.history.clone()).await?).await
            };
            if archive.await.is_ok() {
                return Ok(());
            }
        }
        let others = broker.replication.other_replicas().await.context("the other replicas are not known")?;
        let mut failure = anyhow!(NoCopy);
        for address in others.members.iter().chain(&others.behind) {
            let read = |part: String| self.fetch(address, &name, part).boxed();
            match writer::from_copy(shelf, &name, &read).await {
                Ok(()) => return Ok(()),
                Err(error) if error.is::<NoCopy>() || !others.members.contains(address) => {}
                Err(error) => failure = error.context(address.clone()),
            }
        }
        Err(failure)
    }

    async fn fetch(&self, address: &str, pack: &str, part: String) -> anyhow::Result<Vec<u8>> {
        let broker_name = self.server.broker.config.broker_name.clone();
        let header = ReadPackRequest { broker_name, pack: pack.to_owned(), part };
        let answer =
            self.client.call(address, Frame::request(request::BATON_READ_PACK).with_header(&header), ANSWER).await?;
        match answer.code {
            response::SUCCESS => Ok(answer.body.into()),
            response::QUERY_NOT_FOUND => bail!(NoCopy),
            code => bail!("code {code}: {}", answer.remark.unwrap_or_default()),
        }
    }

    /// Deletes the packs that are dropped or released, and those that no list has named for a day.
    pub(super) async fn clear_store(&mut self) -> anyhow::Result<()> {
        let Some(folders) = self.folders.as_mut().filter(|it| !it.is_empty()) else { return Ok(()) };
        let (Server { broker, shelves, .. }, now) = (&*self.server, monotonic_ms());
        let listed: BTreeMap<String, bool> =
            self.secured.0.all().map(|it| (it.name(), shelves.belongs_here(it))).collect();
        let mut gone = Vec::new();
        for (name, unlisted_since) in folders.iter_mut() {
            let is_unlisted = !listed.contains_key(name) && broker.catalog.is_current();
            *unlisted_since = is_unlisted.then(|| unlisted_since.unwrap_or(now));
            if listed.get(name) == Some(&false) || unlisted_since.is_some_and(|it| now - it >= TOLD_FOR_MS as Millis) {
                gone.push(name.clone());
            }
        }
        for name in gone {
            if let Entry::Occupied(copy) = shelves.copies.lock().entry(name.clone())
                && *copy.get() != Copy::Released
            {
                copy.remove();
            }
            shelves.open(None).await?.delete(&name, INDEX).await?;
            folders.remove(&name);
        }
        Ok(())
    }
}
