//! Encodes and decodes RocketMQ's wire and disk formats, and Baton's few additions. Begin with [`remoting`], a frame,
//! and [`message`], a message in the commit log.
//!
//! Pure: no I/O, no clock, no randomness. Each format has one file with its constants, layout, encoder, decoder and
//! tests. Decoders never panic, and check every length before they allocate. The formats are those of Apache RocketMQ 5
//! (modules `remoting`, `store` and `common`).

pub mod acl;
pub mod audit;
pub mod batch;
pub mod body;
pub mod code;
pub mod compression;
mod data_version;
pub mod forward;
pub mod grpc;
pub mod ha;
pub mod header;
pub mod json;
pub mod light_queue;
pub mod message;
pub mod network;
mod numbers;
pub mod pop;
pub mod properties;
pub mod queue_entry;
pub mod release;
pub mod remoting;
pub mod route_json;
pub mod signature;
pub mod timer;
pub mod topic;
pub mod weak_settings;

#[rustfmt::skip]
pub mod raft_transport;

pub use numbers::{BrokerId, Epoch, MASTER_ID};
pub use remoting::{Decoded, FrameError, MAX_FRAME};

/// The `version` that RocketMQ 5.5.0 sends. Clients choose their behaviour by it, so Baton sends it in every frame.
pub const VERSION: i32 = 513;
/// Text of [`VERSION`], as `clusterList` shows it.
pub const VERSION_NAME: &str = "V5_5_0";

/// Milliseconds: an instant on a caller-defined clock, or a duration.
pub type Millis = u64;

/// Physical offset in a commit log, in bytes.
pub type Offset = i64;

/// A text that a peer has chosen, for logs and answers: without control characters, and cut to 255 characters.
pub fn printable(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(255).collect()
}

/// Two upper-case hex digits for each byte.
pub fn upper_hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut digits = vec![0; 2 * bytes.len()];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]];
    }
    String::from_utf8(digits).expect("ASCII")
}
