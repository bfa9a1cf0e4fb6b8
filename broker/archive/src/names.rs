//! The names of objects. Pure. Numbers have a fixed width, so a listing is in their order.

use proto::{Epoch, Offset};
use std::fmt;

/// Points are listed newest first, so that a new master finds the newest one with one request. Their names have
/// these numbers minus the epoch, and minus the number.
const LAST_EPOCH: i64 = 9_999_999_999;
const LAST_NUMBER: i64 = 999_999_999_999;

/// The log from `from` to `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkName {
    pub from: Offset,
    pub to: Offset,
    /// The epoch that wrote these bytes, whoever has uploaded them. 0 for bytes from before the first known epoch.
    pub epoch: Epoch,
}

/// Later points are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PointName {
    /// Of the master that wrote it.
    pub epoch: Epoch,
    pub number: i64,
    /// That master's clock when it read the tables, in milliseconds since 1970.
    pub time_ms: i64,
    /// Where the restored log begins.
    pub log_begin: Offset,
}

/// Later lists are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyListName {
    /// Of the master that wrote it.
    pub epoch: Epoch,
    pub number: i64,
}

/// The newest objects of a history in a folder. It is stored as one name a line.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// The last one may not be written yet.
    pub points: Vec<PointName>,
    pub chunks: Vec<ChunkName>,
}

impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.points.iter().try_for_each(|point| writeln!(f, "{point}"))?;
        self.chunks.iter().try_for_each(|chunk| writeln!(f, "{chunk}"))
    }
}

impl News {
    pub(crate) fn parse(text: &str) -> News {
        let mut chunks: Vec<_> = text.lines().filter_map(ChunkName::parse).collect();
        chunks.sort_unstable();
        News { points: text.lines().filter_map(PointName::parse).collect(), chunks }
    }
}

impl fmt::Display for ChunkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:020}-{:010}", self.from, self.to, self.epoch)
    }
}

impl fmt::Display for PointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let epoch = LAST_EPOCH - i64::from(self.epoch.get());
        write!(f, "{epoch:010}-{:012}-{:013}-{:020}", LAST_NUMBER - self.number, self.time_ms, self.log_begin)
    }
}

impl fmt::Display for KeyListName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:012}", self.epoch, self.number)
    }
}

impl KeyListName {
    pub(crate) fn parse(name: &str) -> Option<KeyListName> {
        let [epoch, number] = numbers(name)?;
        Some(KeyListName { epoch: Epoch(epoch.try_into().ok()?), number }).filter(|list| list.to_string() == name)
    }
}

impl ChunkName {
    pub(crate) fn parse(name: &str) -> Option<ChunkName> {
        let [from, to, epoch] = numbers(name)?;
        Some(ChunkName { from, to, epoch: Epoch(epoch.try_into().ok()?) })
            .filter(|chunk| chunk.to_string() == name && from < to)
    }
}

impl PointName {
    pub(crate) fn parse(name: &str) -> Option<PointName> {
        let [epoch, number, time_ms, log_begin] = numbers(name)?;
        let epoch = Epoch((LAST_EPOCH - epoch).try_into().ok()?);
        Some(PointName { epoch, number: LAST_NUMBER - number, time_ms, log_begin })
            .filter(|point| point.to_string() == name)
    }

    /// The name of the settings that this point is the first to use. Those of later points come later in a listing.
    pub(crate) fn of_settings(self) -> String {
        format!("{:010}-{:012}-{:013}", self.epoch, self.number, self.time_ms)
    }
}

/// Whether Baton has named this object. Others in the same folder are left alone.
pub(crate) fn is_settings(name: &str) -> bool {
    numbers::<3>(name).is_some()
}

fn numbers<const N: usize>(name: &str) -> Option<[i64; N]> {
    name.split('-').map(|number| number.parse().ok()).collect::<Option<Vec<i64>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later releases have to read these names.
    #[test]
    fn names_are_read_as_they_were_written() {
        let chunk = ChunkName { from: 4096, to: 8000, epoch: Epoch(3) };
        assert_eq!(chunk.to_string(), "00000000000000004096-00000000000000008000-0000000003");
        assert_eq!(ChunkName::parse(&chunk.to_string()), Some(chunk));
        let point = PointName { epoch: Epoch(3), number: 17, time_ms: 1_800_000_000_000, log_begin: 4096 };
        assert_eq!(point.to_string(), "9999999996-999999999982-1800000000000-00000000000000004096");
        assert_eq!(PointName::parse(&point.to_string()), Some(point));
        assert_eq!(point.of_settings(), "0000000003-000000000017-1800000000000");
        assert_eq!(ChunkName::parse(&format!("{chunk} (copy)")), None);
        assert_eq!(KeyListName::parse("0000000003-000000000017"), Some(KeyListName { epoch: Epoch(3), number: 17 }));
    }

    #[test]
    fn a_later_epoch_is_listed_first_whatever_its_clock_says() {
        let point = |epoch, number, time_ms| PointName { epoch, number, time_ms, log_begin: 0 }.to_string();
        assert!([point(Epoch(10), 1, 5), point(Epoch(9), 100, 7), point(Epoch(9), 99, 9)].is_sorted());
    }
}
