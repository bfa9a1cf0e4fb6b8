//! Decides which chunks make up a log, where a new master goes on, and what has expired. Pure.

use crate::names::{ChunkName, PointName};
use ha::replica::epochs::EpochHistory;
use proto::{Epoch, Offset};
use std::ops::Range;

/// No chunk has more of the log, except one that ends with the unused rest of a file.
pub(crate) const LONGEST_CHUNK: Offset = 64 << 20;
/// How much of a history expires at once. A clock that is wrong by days then takes hours to delete it.
const MOST_EXPIRED_MS: i64 = 3_600_000;

/// The part of a chunk that a log takes from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    pub chunk: ChunkName,
    pub from: Offset,
    pub to: Offset,
}

/// The epoch that wrote the log at `offset`, and where it ends.
pub(crate) fn epoch_at(epochs: &EpochHistory, offset: Offset) -> (Epoch, Offset) {
    let (begun, later) = epochs.entries().split_at(epochs.entries().partition_point(|entry| entry.start <= offset));
    (begun.last().map_or(Epoch::ZERO, |entry| entry.epoch), later.first().map_or(Offset::MAX, |entry| entry.start))
}

/// Up to where a chunk belongs to the log with these epochs. An unclean election may have cut its epoch short, or
/// have dropped it.
fn valid_end(chunk: &ChunkName, epochs: &EpochHistory) -> Offset {
    let entries = epochs.entries();
    let is_known = entries.iter().any(|entry| entry.epoch == chunk.epoch);
    match entries.iter().position(|entry| entry.epoch > chunk.epoch) {
        _ if chunk.epoch == Epoch::ZERO => chunk.to,
        None if is_known => chunk.to,
        // A replica knows no epochs from before its log began.
        Some(next) if is_known || next == 0 => chunk.to.min(entries[next].start),
        _ => chunk.from,
    }
}

/// The log from `wanted.start` on, as far as the chunks have it without a gap. They are in order, and may overlap,
/// because each master cuts the log into its own.
pub(crate) fn pieces(chunks: &[ChunkName], epochs: &EpochHistory, wanted: Range<Offset>) -> Vec<Piece> {
    let mut rest = &chunks[chunks.partition_point(|chunk| chunk.from < wanted.start - LONGEST_CHUNK)..];
    let mut pieces = Vec::new();
    let mut at = wanted.start;
    while at < wanted.end {
        let (begun, later) = rest.split_at(rest.partition_point(|chunk| chunk.from <= at));
        let candidates =
            begun.iter().map(|chunk| Piece { chunk: *chunk, from: at, to: valid_end(chunk, epochs).min(wanted.end) });
        let Some(longest) = candidates.max_by_key(|piece| piece.to).filter(|piece| piece.to > at) else { break };
        pieces.push(longest);
        at = longest.to;
        rest = later;
    }
    pieces
}

/// The epochs of a log that ends at `end`, and those with which `later` goes on. `None` if `later` has cut that log.
pub(crate) fn joined(own: &EpochHistory, end: Offset, later: &EpochHistory) -> Option<EpochHistory> {
    own.common_point(end, later, Offset::MAX).filter(|common| common.at >= end)?;
    let added = later.entries().iter().filter(|entry| entry.epoch > own.last_epoch());
    EpochHistory::from_entries(own.entries().iter().chain(added).copied()).ok()
}

/// What counts as archived for a master that has `log`, if `archived` did before. A restore gives what the set had, so
/// it begins no earlier than that log. If the log has expired before its upload, the archive begins anew.
pub(crate) fn continued(archived: Range<Offset>, log: Range<Offset>) -> Range<Offset> {
    let begin = archived.start.max(log.start);
    if begin <= archived.end && begin <= log.end { begin..archived.end.min(log.end) } else { log.start..log.start }
}

/// How many of the points, oldest first, are not needed to restore every moment from `cutoff_ms` on.
pub(crate) fn expired(points: &[PointName], cutoff_ms: i64) -> usize {
    // A point of a master whose clock was ahead is no newer than those after it.
    let mut times: Vec<i64> = points.iter().skip(1).map(|point| point.time_ms).collect();
    (1..times.len()).rev().for_each(|index| times[index - 1] = times[index - 1].min(times[index]));
    let cutoff_ms = times.first().map_or(cutoff_ms, |first| cutoff_ms.min(first + MOST_EXPIRED_MS));
    times.partition_point(|time| *time <= cutoff_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::ha::EpochEntry;

    fn epochs(entries: &[(Epoch, Offset)]) -> EpochHistory {
        EpochHistory::from_entries(entries.iter().map(|&(epoch, start)| EpochEntry { epoch, start })).unwrap()
    }

    /// Each piece as its chunk's beginning and epoch, and its own end.
    fn plan(
        chunks: &[(Offset, Offset, Epoch)],
        history: &[(Epoch, Offset)],
        from: Offset,
    ) -> Vec<(Offset, Epoch, Offset)> {
        let mut chunks: Vec<_> = chunks.iter().map(|&(from, to, epoch)| ChunkName { from, to, epoch }).collect();
        chunks.sort();
        let pieces = pieces(&chunks, &epochs(history), from..Offset::MAX);
        pieces.iter().map(|piece| (piece.chunk.from, piece.chunk.epoch, piece.to)).collect()
    }

    #[test]
    fn chunks_may_overlap_and_a_gap_ends_the_log() {
        let chunks = [(0, 10, 1), (10, 20, 1), (10, 30, 1), (20, 40, 1), (50, 60, 1)]
            .map(|(from, to, epoch)| (from, to, Epoch(epoch)));
        assert_eq!(plan(&chunks, &[(Epoch(1), 0)], 5), [(0, Epoch(1), 10), (10, Epoch(1), 30), (20, Epoch(1), 40)]);
    }

    #[test]
    fn what_an_unclean_election_has_cut_is_not_restored() {
        let chunks = [(0, 30, 1), (30, 50, 1), (20, 90, 2), (20, 25, 3), (25, 40, 3), (40, 70, 4)]
            .map(|(from, to, epoch)| (from, to, Epoch(epoch)));
        assert_eq!(
            plan(&chunks, &[(Epoch(1), 0), (Epoch(3), 20)], 0),
            [(0, Epoch(1), 20), (20, Epoch(3), 25), (25, Epoch(3), 40)]
        );
        assert_eq!(plan(&chunks, &[(Epoch(1), 0)], 0), [(0, Epoch(1), 30), (30, Epoch(1), 50)], "before that election");
        assert_eq!(plan(&chunks, &[(Epoch(3), 20)], 0)[0], (0, Epoch(1), 20), "on a replica that has come later");
    }

    #[test]
    fn a_log_goes_on_with_later_epochs_unless_they_have_cut_it() {
        let (own, later) = (epochs(&[(Epoch(1), 0), (Epoch(2), 10)]), epochs(&[(Epoch(2), 10), (Epoch(3), 30)]));
        assert_eq!(joined(&own, 30, &later), Some(epochs(&[(Epoch(1), 0), (Epoch(2), 10), (Epoch(3), 30)])));
        assert_eq!(joined(&own, 31, &later), None);
        assert_eq!(joined(&own, 99, &own).as_ref(), Some(&own));
    }

    #[test]
    fn a_chunk_has_the_epoch_that_wrote_it() {
        let history = epochs(&[(Epoch(2), 10), (Epoch(3), 20), (Epoch(4), 20)]);
        assert_eq!(
            [5, 10, 20].map(|at| epoch_at(&history, at)),
            [(Epoch(0), 10), (Epoch(2), 20), (Epoch(4), Offset::MAX)]
        );
    }

    #[test]
    fn the_archive_begins_anew_if_the_log_has_no_common_part_with_it() {
        assert_eq!(continued(10..50, 0..90), 10..50);
        assert_eq!(continued(10..50, 30..90), 30..50);
        assert_eq!(continued(10..50, 60..90), 60..60, "the log has expired before its upload");
        assert_eq!(continued(Range { start: 10, end: 5 }, 0..90), 0..0, "an unclean election has cut more");
    }

    #[test]
    fn the_point_before_the_cutoff_stays_and_a_wrong_clock_deletes_slowly() {
        let expired = |minutes: &[i64], cutoff: i64| {
            let point = |minute: &i64| PointName { epoch: Epoch(1), number: 1, time_ms: minute * 60_000, log_begin: 0 };
            expired(&minutes.iter().map(point).collect::<Vec<_>>(), cutoff * 60_000)
        };
        assert_eq!([5, 10, 25, 999].map(|cutoff| expired(&[0, 10, 20, 30], cutoff)), [0, 1, 2, 3]);
        assert_eq!(expired(&[0, 500, 530, 600, 700], 99_999), 2);
        assert_eq!(expired(&[0, 99_999, 20, 30], 25), 2);
        assert_eq!((expired(&[], 5), expired(&[0], 5)), (0, 0));
    }
}
