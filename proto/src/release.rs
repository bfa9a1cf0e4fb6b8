//! Which of Baton's own formats a program knows, and which build it is.
//!
//! One number covers the files of a store, the controllers' log and what its entries do. `docs/UPGRADING.md` lists the
//! formats.

use crate::remoting::Frame;
use std::fmt;

pub type FormatVersion = u32;

/// The oldest format that this build reads, and the newest that it can write.
pub const OLDEST_FORMAT: FormatVersion = 1;
pub const NEWEST_FORMAT: FormatVersion = 6;
/// This release's controllers serve at no lower version, and no process that lacks it takes part in a cluster. A leader
/// of the last release may still name version 4.
pub const LOWEST_VERSION: FormatVersion = 5;
/// In place of a version while no controller has named one. RocketMQ's controllers never do.
pub const NO_VERSION: FormatVersion = 0;
/// From this format on, a deleted topic keeps its entry in the declaration, so that the cluster undoes the deletion.
pub const DELETED_ENTRY_FORMAT: FormatVersion = 6;
/// From this format on, a group's entry in the declaration says which layouts of FIFO topics the group has finished.
pub const FINISHED_LAYOUTS_FORMAT: FormatVersion = 6;
/// From this format on, the offsets of a group have the ranges that it has skipped.
pub const SKIPS_FORMAT: FormatVersion = 6;
/// From this format on, a retry topic has one owner.
pub const RETRY_OWNER_FORMAT: FormatVersion = 6;
/// From this format on, a slow slave becomes a spare, and a slow master hands over.
pub const SLOW_REPLICA_FORMAT: FormatVersion = 6;

/// Why a process that lacks [`LOWEST_VERSION`] is refused.
pub const TOO_OLD: &str =
    "programs of formats 1 to 4 cannot run beside this release: follow `From formats 1 to 4` in docs/UPGRADING.md";

const OLDEST_FIELD: &str = "batonOldestFormat";
const NEWEST_FIELD: &str = "batonNewestFormat";
const BUILD_FIELD: &str = "batonBuild";
const VERSION_FIELD: &str = "batonFormatVersion";

/// Adds the cluster's format version, as far as the sender knows it.
pub fn with_format_version(frame: Frame, version: FormatVersion) -> Frame {
    frame.with_ext(VERSION_FIELD, version)
}

/// What [`with_format_version`] has added, or [`NO_VERSION`].
pub fn format_version_in(frame: &Frame) -> FormatVersion {
    frame.ext.get(VERSION_FIELD).and_then(|number| number.parse().ok()).unwrap_or(NO_VERSION)
}

/// What one of Baton's processes says about its program.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    pub oldest_format: FormatVersion,
    pub newest_format: FormatVersion,
    /// The version number, with the commit if `make build` has built the program.
    pub build: String,
}

impl Release {
    /// This program.
    pub fn own() -> Release {
        let commit = option_env!("BATON_COMMIT").filter(|it| !it.is_empty());
        let build = [env!("CARGO_PKG_VERSION")].into_iter().chain(commit).collect::<Vec<_>>().join("+");
        Release { oldest_format: OLDEST_FORMAT, newest_format: NEWEST_FORMAT, build }
    }

    /// What a process has reported.
    pub fn reported(oldest_format: FormatVersion, newest_format: FormatVersion, build: &str) -> Release {
        Release { oldest_format, newest_format, build: crate::printable(build) }
    }

    /// The release of the process that has applied for an id, or sent a registration or a heartbeat. RocketMQ's brokers
    /// report none.
    pub fn of_sender(request: &Frame) -> Option<Release> {
        let number = |name| request.ext.get(name)?.parse().ok();
        Some(Release::reported(number(OLDEST_FIELD)?, number(NEWEST_FIELD)?, request.ext.get(BUILD_FIELD)?))
    }

    /// Adds the fields that [`Release::of_sender`] reads.
    pub fn added_to(&self, request: Frame) -> Frame {
        let request = request.with_ext(OLDEST_FIELD, self.oldest_format).with_ext(NEWEST_FIELD, self.newest_format);
        request.with_ext(BUILD_FIELD, &self.build)
    }

    /// Fails if this release does not know a format.
    pub fn check(&self, format: FormatVersion) -> Result<(), UnknownFormat> {
        let is_known = (self.oldest_format..=self.newest_format).contains(&format);
        if is_known { Ok(()) } else { Err(UnknownFormat { format, release: self.clone() }) }
    }

    /// Fails, with the reason, if a process of this release cannot take part in a cluster of this version.
    pub fn check_peer(&self, version: FormatVersion) -> Result<(), String> {
        if self.newest_format < LOWEST_VERSION {
            return Err(TOO_OLD.to_owned());
        }
        self.check(version).map_err(|unknown| unknown.to_string())
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "build {}, formats {} to {}", self.build, self.oldest_format, self.newest_format)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "format {format} is in use, which this program ({release}) does not know: run a release that does, see \
     docs/UPGRADING.md"
)]
pub struct UnknownFormat {
    format: FormatVersion,
    release: Release,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_its_senders_release() {
        assert_eq!(Release::of_sender(&Frame::request(904)), None);
        assert_eq!(Release::of_sender(&Release::own().added_to(Frame::request(904))), Some(Release::own()));
    }

    #[test]
    fn a_peer_needs_the_lowest_version_and_the_clusters() {
        let check = |newest, version| Release::reported(1, newest, "0.1.0").check_peer(version);
        assert_eq!([check(5, 4), check(5, 5), check(4, 4)], [Ok(()), Ok(()), Err(TOO_OLD.to_owned())]);
        expect_test::expect![
            "format 6 is in use, which this program (build 0.1.0, formats 1 to 5) does not know: run a release that \
             does, see docs/UPGRADING.md"
        ]
        .assert_eq(&check(5, 6).unwrap_err());
    }
}
