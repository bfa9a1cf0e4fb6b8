//! The part of a history that was written before its encryption began. Pure.
//!
//! Anybody who may write to the bucket can make a plain object. So each key list has this part behind its keys, where
//! releases that do not know it ignore it, and no plain object is read outside of it.
//!
//! ```text
//! log_below i64  epoch i64  number i64
//! ```

use crate::history::{LOG, POINTS, SETTINGS};
use crate::names::PointName;
use crate::shelf::PACKS;
use proto::{Epoch, Offset};

/// By default it is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlainPart {
    /// Chunks and packs that begin below this offset.
    log_below: Offset,
    /// Points and settings below this epoch and number.
    round_below: (i64, i64),
}

/// Where an object lies in its history.
enum Position {
    Log(Offset),
    Round((i64, i64)),
}

impl PlainPart {
    /// The part that has these objects. If there are any, it also has what masters before `epoch` upload late.
    pub(crate) fn covering(names: &[String], epoch: Epoch) -> PlainPart {
        let mut part = PlainPart::default();
        for position in names.iter().filter_map(|name| position(name)) {
            part.round_below = part.round_below.max((epoch.get().into(), 0));
            match position {
                Position::Log(from) => part.log_below = part.log_below.max(from.saturating_add(1)),
                Position::Round((epoch, number)) => {
                    part.round_below = part.round_below.max((epoch, number.saturating_add(1)));
                }
            }
        }
        part
    }

    /// The part that only has what both have.
    pub(crate) fn intersection(self, other: PlainPart) -> PlainPart {
        let log_below = self.log_below.min(other.log_below);
        PlainPart { log_below, round_below: self.round_below.min(other.round_below) }
    }

    pub(crate) fn contains(self, name: &str) -> bool {
        match position(name) {
            Some(Position::Log(from)) => from < self.log_below,
            Some(Position::Round(round)) => round < self.round_below,
            None => false,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [self.log_below, self.round_below.0, self.round_below.1].into_iter().flat_map(i64::to_be_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<PlainPart> {
        let ([log_below, epoch, number], []) = bytes.as_chunks() else { return None };
        let [log_below, epoch, number] = [log_below, epoch, number].map(|it| i64::from_be_bytes(*it));
        Some(PlainPart { log_below, round_below: (epoch, number) })
    }
}

fn position(name: &str) -> Option<Position> {
    let (kind, name) = name.split_once('/')?;
    let mut numbers = name.split('-').map(|number| number.parse().ok());
    Some(match kind {
        LOG | PACKS => Position::Log(numbers.next()??),
        SETTINGS => Position::Round((numbers.next()??, numbers.next()??)),
        POINTS => Position::Round(PointName::parse(name).map(|point| (point.epoch.get().into(), point.number))?),
        _ => return None,
    })
}
