//! Verifies the copies of packs before a consumer needs them. `copies` replaces a damaged one in this replica's store,
//! and this module one in the archive.

use super::shelves::{Copy, Shelves};
use super::{Keeper, writer};
use crate::server::Server;
use anyhow::{Context, ensure};
use archive::{ArchiveError, History};
use catalog::Pack;
use node::clock::monotonic_ms;
use proto::body::{ArchiveVerification, ScrubStatus};
use queues::pack_format::{INDEX, Index};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The master lists the archived packs after so many times `cleanResourceInterval`: by default each ten minutes.
const LISTING_INTERVALS: u64 = 60;
/// An archive that has lost a folder would have thousands.
const MAX_PROBLEMS: usize = 20;

/// The packs of which this replica's store has a copy that is not known to be damaged.
pub(crate) fn local_packs(server: &Server) -> Vec<Arc<Pack>> {
    let is_here = |pack: &&Arc<Pack>| !pack.is_dropped() && server.shelves.copy_of(pack) == Some(Copy::Whole);
    server.broker.queues.pack_table().all().filter(is_here).cloned().collect()
}

/// Reads this replica's whole copy of a pack. If that is damaged, the next round replaces it.
pub(crate) async fn scrub(shelves: &Shelves, pack: &Pack) {
    let name = &pack.name();
    if let Err(error) = read_whole(|part| async move { shelves.own_part(name, &part).await }).await
        && shelves.copy_of(pack) == Some(Copy::Damaged)
    {
        tracing::warn!(topic = pack.topic, %error, "a pack is damaged; taking another copy");
    }
}

/// Adds the damaged and the repaired copies in this replica's store.
pub(crate) fn count_damage(server: &Server, status: &mut ScrubStatus) {
    let is_open = |pack: &&Arc<Pack>| matches!(server.shelves.copy_of(pack), Some(Copy::Damaged | Copy::Nowhere));
    status.open +=
        server.broker.queues.pack_table().all().filter(|pack| !pack.is_dropped()).filter(is_open).count() as u64;
    status.repaired += server.shelves.repaired.load(Ordering::Relaxed);
}

/// Reads each archived pack, and uploads a damaged one again if this master has a copy. Calls `report` after each pack.
pub(crate) async fn verify_archived(
    server: &Server,
    own: &History,
    report: impl Fn(&ArchiveVerification),
) -> ArchiveVerification {
    let (shelves, table, mut verification) =
        (&server.shelves, server.broker.queues.pack_table(), ArchiveVerification::default());
    let archived: Vec<_> = table.all().filter(|pack| pack.history.is_some() && !pack.is_dropped()).collect();
    verification.total_objects = archived.len() as u64;
    for pack in archived {
        let name = &pack.name();
        let read = async {
            let shelf = &shelves.open(pack.history.clone()).await?;
            read_whole(|part| async move { shelf.get(name, &part).await }).await
        };
        if let Err(error) = read.await {
            let is_lost = matches!(error, ArchiveError::Missing(_) | ArchiveError::Damaged { .. });
            if !is_lost || upload_again(shelves, own, pack).await.is_err() {
                verification.problems.push(format!("a pack of {}: {error}", pack.topic));
            }
            // A bucket that fails does so for the next pack too.
            if !is_lost || verification.problems.len() >= MAX_PROBLEMS {
                break;
            }
        }
        verification.read_objects += 1;
        report(&verification);
    }
    verification
}

async fn read_whole<F>(read: impl Fn(String) -> F) -> Result<(), ArchiveError>
where
    F: Future<Output = Result<Vec<u8>, ArchiveError>>,
{
    let index = Index::decode(&read(INDEX.to_owned()).await?);
    for part in index.map_err(|why| ArchiveError::Damaged { name: INDEX.to_owned(), why })?.parts() {
        read(part).await?;
    }
    Ok(())
}

/// Whether the archive lists each part that this replica's copy has.
pub(super) async fn is_complete_in_archive(shelves: &Shelves, pack: &Pack) -> Result<bool, ArchiveError> {
    let name = pack.name();
    let archived = shelves.open(pack.history.clone()).await?.parts(&name).await?;
    let index = Index::decode(&shelves.own_part(&name, INDEX).await?);
    let mut parts = index.map_err(|why| ArchiveError::Damaged { name, why })?.parts();
    parts.push(INDEX.to_owned());
    Ok(parts.iter().all(|part| archived.binary_search(part).is_ok()))
}

async fn upload_again(shelves: &Shelves, own: &History, pack: &Pack) -> anyhow::Result<()> {
    ensure!(pack.history.as_deref() == Some(own.id()), "it belongs to another history");
    writer::from_shelf(&own.shelf(), &pack.name(), &shelves.open(None).await?).await?;
    tracing::warn!(topic = pack.topic, name = pack.name(), "the archive had lost a pack, which is uploaded again");
    Ok(())
}

impl Keeper {
    /// Uploads the packs again that the archive lacks, as far as this master has a copy.
    pub(super) async fn complete_archive(&mut self) -> anyhow::Result<()> {
        let (server, now) = (self.server.clone(), monotonic_ms());
        let Some(own) = server.shelves.own_history() else { return Ok(()) };
        if now < self.archive_due {
            return Ok(());
        }
        for pack in local_packs(&server).iter().filter(|pack| pack.history.as_deref() == Some(own.id())) {
            if !is_complete_in_archive(&server.shelves, pack).await? {
                let uploaded = upload_again(&server.shelves, &own, pack).await;
                uploaded.with_context(|| format!("the archive lacks a pack of {}", pack.topic))?;
            }
        }
        self.archive_due = monotonic_ms() + LISTING_INTERVALS * server.broker.replica.live().clean_resource_interval;
        Ok(())
    }
}
