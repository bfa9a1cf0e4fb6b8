//! Reads the logs, snapshots and backups of formats 1 and 2, which name no format. Pure.
//!
//! A state below [`proto::release::LOWEST_VERSION`] lasts only until a leader has raised it. Formats 2 to 4 have the
//! same rules.
//!
//! - `replay` finds out which release has written an entry.
//! - `format1` has the rules of format 1.
//! - `stored` reads the state in a snapshot or backup.

mod format1;
mod replay;
mod stored;

pub(crate) use replay::Replay;
pub(super) use stored::Stored;

use super::{Outcome, RaftCommand, Refusal, Replicas};
use proto::release::FormatVersion;

/// The version of a log until an entry raises it. With another one, stored logs would be applied by other rules.
pub(super) const UNMARKED_VERSION: FormatVersion = 2;

/// Applies a command by the rules of the state's version.
pub(super) fn change(state: &mut Replicas, index: u64, command: RaftCommand) -> Result<Outcome, Refusal> {
    if state.version == 1 { format1::change(state, index, command) } else { state.change(index, command) }
}

/// The JSON in a snapshot that names no format. Only some of these are compressed.
pub(crate) fn unpack_unmarked_snapshot(data: &[u8]) -> std::io::Result<Vec<u8>> {
    const ZSTD_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
    if data.starts_with(&ZSTD_MAGIC) { zstd::decode_all(data) } else { Ok(data.to_vec()) }
}
