//! The newest point of an archive can always be restored, and has the confirmed log.

use super::GroundTruth;
use crate::broker::CLUSTER;
use crate::packet::SetId;
use crate::records::{Authors, Entry};
use anyhow::ensure;
use archive::{Bucket, History, Piece, Point, PointName};
use proto::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Archived {
    /// By history.
    verified: BTreeMap<String, Verified>,
}

#[derive(Clone, Copy)]
struct Verified {
    point: PointName,
    log_end: Offset,
}

impl GroundTruth {
    /// Reads what is new since the last call.
    pub async fn verify_archive(&mut self, bucket: Arc<dyn Bucket>, set: SetId, authors: &Authors) {
        let verifying = async {
            for history in History::all(&bucket, CLUSTER, set.name()).await? {
                self.verify_history(&history, authors).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = verifying.await {
            self.fail("archive", error.to_string());
        }
    }

    /// Lets the next check read whole logs.
    pub fn forget_archive(&mut self) {
        self.archived.verified.clear();
    }

    pub fn has_archived(&self, end: Offset) -> bool {
        self.archived.verified.values().any(|verified| verified.log_end >= end)
    }

    async fn verify_history(&mut self, history: &History, authors: &Authors) -> anyhow::Result<()> {
        let known = self.archived.verified.get(history.id()).copied();
        let newest = history.newest_point().await?;
        let Some(name) = newest.filter(|name| known.is_none_or(|known| known.point != *name)) else { return Ok(()) };
        let point = history.point(name).await?;
        history.settings(&point.settings).await?;
        let unread = known.map_or(0, |known| known.log_end);
        for piece in history.log_of(&point, name.log_begin).await?.into_iter().filter(|piece| piece.to > unread) {
            let restored = Entry::all_of(&history.read(piece).await?, authors);
            // What a relaxed master has confirmed may be cut later, so there is no one log to compare with.
            match self.strict {
                true => self.compare_with_confirmed(piece, &restored)?,
                false => compare_with_epochs(&point, &restored, authors)?,
            }
        }
        self.archived.verified.insert(history.id().to_owned(), Verified { point: name, log_end: point.log_end });
        self.uses.archive_points += 1;
        Ok(())
    }

    fn compare_with_confirmed(&self, piece: Piece, restored: &[Entry]) -> anyhow::Result<()> {
        let confirmed = self.confirmed.between(piece.from, piece.to).iter().filter(|entry| entry.written.is_some());
        ensure!(confirmed.eq(restored), "the chunk {} is not what was confirmed", piece.chunk);
        Ok(())
    }
}

/// Each record is by the master that the point names for its offset.
fn compare_with_epochs(point: &Point, restored: &[Entry], authors: &Authors) -> anyhow::Result<()> {
    for entry in restored {
        let wrote = point.epochs.entries().iter().rfind(|epoch| epoch.start <= entry.from);
        let fits = wrote.is_none_or(|wrote| authors.include(wrote.epoch, entry));
        ensure!(fits, "the point {} has {entry:?} in the place of a record of {wrote:?}", point.name);
    }
    Ok(())
}
