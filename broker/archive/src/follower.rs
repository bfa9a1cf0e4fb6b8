//! Finds what is new in a history, at a cost that does not grow with it.
//!
//! A bucket can list a few names from any place on. A folder cannot, so there the master names its newest objects in
//! the [`News`]. Those only save listings: a replaced master may write them late, and one of format 4 writes none.

use crate::bucket::ArchiveError;
use crate::history::{History, POINTS, Point};
use crate::names::{ChunkName, News, PointName};
use crate::plan::{self, Piece};
use proto::Offset;

/// After so many looks without a new point the news are not believed. A standby looks each second, and even an idle
/// master writes a point each minute.
const MOST_VAIN_LOOKS: u32 = 90;

pub struct Follower {
    history: History,
    /// What the news have said with the last point. `None` if that was found by a listing.
    chunks: Option<Vec<ChunkName>>,
    vain_looks: u32,
}

impl Follower {
    /// Its first look is a listing. So make a new one after an error.
    pub fn new(history: History) -> Follower {
        Follower { history, chunks: None, vain_looks: MOST_VAIN_LOOKS }
    }

    /// The newest point, if it is later than `known`.
    pub async fn point_after(&mut self, known: PointName) -> Result<Option<Point>, ArchiveError> {
        let news = if self.vain_looks < MOST_VAIN_LOOKS { self.history.news().await? } else { None };
        let Some(News { points, chunks }) = news.filter(|news| news.points.last() >= Some(&known)) else {
            let lost = || ArchiveError::Missing(self.history.full_name(&format!("{POINTS}/{known}")));
            let newest = self.history.newest_point().await?.ok_or_else(lost)?;
            (self.chunks, self.vain_looks) = (None, 0);
            return if newest > known { self.history.point(newest).await.map(Some) } else { Ok(None) };
        };
        for name in points.into_iter().rev().filter(|name| *name > known) {
            match self.history.point(name).await {
                // The news come first, so that a master that dies leaves no point that they do not name.
                Err(ArchiveError::Missing(_)) => {}
                point => {
                    (self.chunks, self.vain_looks) = (Some(chunks), 0);
                    return point.map(Some);
                }
            }
        }
        self.vain_looks += 1;
        Ok(None)
    }

    /// Like [`History::log_of`], for the point that was just found.
    pub async fn log_of(&mut self, point: &Point, from: Offset) -> Result<Vec<Piece>, ArchiveError> {
        let chunks = match self.chunks.take() {
            Some(chunks) => chunks,
            None => self.history.chunks_beginning_from(from).await?,
        };
        let pieces = plan::pieces(&chunks, &point.epochs, from..Offset::MAX);
        match self.history.check_whole(&pieces, from..point.log_end) {
            Ok(()) => Ok(pieces),
            // Another master has cut the log into other chunks, or this reader is far behind.
            Err(_) => self.history.log_of(point, from).await,
        }
    }
}
