//! What a run needs of a cluster.

use super::step::{Set, Step};
use proto::remoting::Frame;
use std::collections::BTreeMap;

/// The topic whose messages fill the log's newest file. It has no group.
pub const FILLER: &str = "filler";
pub const LOG_FILE_BYTES: usize = 64 << 10;

/// The error says what was answered instead.
pub type Answered<T> = Result<T, String>;

/// What `baton apply` gets.
#[derive(Clone)]
pub struct ClusterFile {
    /// Each with its attributes.
    pub topics: BTreeMap<&'static str, BTreeMap<String, String>>,
    pub groups: Vec<&'static str>,
}

/// A command of the manual, for the whole cluster.
#[derive(Clone)]
pub enum Command<'a> {
    Apply {
        file: ClusterFile,
        prunes: bool,
        accepts_losses: bool,
    },
    /// `changes` are those of `updateTopic -a`.
    UpdateTopic {
        topic: &'a str,
        changes: String,
    },
    DeleteTopic(&'a str),
    UndeleteTopic(&'a str),
    DeleteGroup(&'a str),
    Skip {
        group: &'a str,
        topic: &'a str,
    },
    Rewind {
        group: &'a str,
        topic: &'a str,
    },
    DeleteOffsets {
        group: &'a str,
        topic: &'a str,
    },
    /// Copies the set A's part of a topic from the archive, once that has all of it.
    RestoreTopic {
        topic: &'a str,
        to: &'a str,
    },
    /// Retires the set B, and stops it.
    RetireSet,
}

/// A cluster that begins with the set A. Its settings are the defaults, but for small files and short delays.
pub trait Site: Sized {
    /// The target of the Makefile that plays steps here.
    const TARGET: &str;
    /// Whether commands go through the tools. Otherwise the site sends their requests itself.
    const HAS_TOOLS: bool;
    /// Whether the brokers have `messageIndexEnable`. Without it they cannot look up how a transaction has ended.
    const HAS_INDEX: bool;

    fn start(has_archive: bool) -> Self;

    /// Its `brokerName`.
    fn name(set: Set) -> &'static str {
        set.name()
    }

    fn supports(step: Step) -> bool;

    /// Asks a set's master.
    fn call(&mut self, set: Set, request: Frame) -> Answered<Frame>;

    /// `sets` are those that serve.
    fn command(&mut self, command: Command<'_>, sets: &[Set]) -> Answered<()>;

    /// Carries out a step of hosts or disks, and waits until the sets that run serve. Panics if they do not.
    fn strike(&mut self, step: Step);

    /// Makes all closed files of the logs old, and waits while they go.
    fn age_files(&mut self);

    /// In ms since 1970.
    fn now_ms(&self) -> i64;

    /// Lets a moment pass.
    fn pause(&mut self);
}
