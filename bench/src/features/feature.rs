//! The lines of the table.

use super::message::{Filter, Mark};
use super::servers::Interface;
use node::clock::wall_ms;
use std::time::Duration;

/// That of delay level 1, the shortest. Timers take the same.
pub const DELAY: Duration = Duration::from_secs(1);
/// One of so many messages passes a filter. It shares no factor with the number of queues.
const MATCHING: u64 = 3;
const WANTED_TAG: &str = "wanted";

/// An operation is one message, or one query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Feature {
    /// Sent to 8 queues
    Send,
    /// Sent, 16 in each request
    Batch,
    /// Sent to 256 queues
    ManyQueues,
    /// Sent with a delay level, until it is in its topic
    Delay,
    /// Sent with a time of delivery, until it is in its topic
    Timer,
    /// Prepared and committed, until it is in its topic
    Transaction,
    /// Sent in 64 message groups, and then received in order and acknowledged
    Order,
    /// Sent back, until it is in the retry topic
    SendBack,
    /// Found by its key
    Query,
    /// Received from a backlog in memory, and acknowledged
    Backlog,
    /// The same, but first received and made visible again
    Retry,
    /// As backlog, for the one message in three that has the tag
    Tag,
    /// As tag, by an SQL92 expression
    Sql,
    /// As backlog, from the disk. Needs root
    ColdBacklog,
}

impl Feature {
    pub fn exists_in(self, interface: Interface) -> bool {
        interface != Interface::Grpc || !matches!(self, Feature::Delay | Feature::SendBack | Feature::Query)
    }

    pub fn queues(self) -> i32 {
        if self == Feature::ManyQueues { 256 } else { crate::sends::QUEUES }
    }

    pub fn messages_per_send(self) -> u64 {
        if self == Feature::Batch { 16 } else { 1 }
    }

    pub fn mark(self, worker: usize, number: u64) -> Mark {
        match self {
            Feature::Delay => Mark::DelayLevel,
            Feature::Timer => Mark::DueAt(wall_ms() + DELAY.as_millis() as i64),
            Feature::Transaction => Mark::Transaction,
            Feature::Order => Mark::Group(format!("group-{worker}")),
            Feature::Query => Mark::Key(key(number)),
            Feature::Tag | Feature::Sql => Mark::Tag(if self.deliveries(number) > 0 { WANTED_TAG } else { "other" }),
            _ => Mark::None,
        }
    }

    pub fn filter(self) -> Filter {
        match self {
            Feature::Tag => Filter::Tag(WANTED_TAG),
            Feature::Sql => Filter::Sql(format!("TAGS = '{WANTED_TAG}'")),
            _ => Filter::Tag("*"),
        }
    }

    /// How often a consumer has to get the message with this number.
    pub fn deliveries(self, number: u64) -> u8 {
        match self {
            Feature::Tag | Feature::Sql => number.is_multiple_of(MATCHING).into(),
            Feature::Retry => 2,
            _ => 1,
        }
    }
}

pub fn key(number: u64) -> String {
    format!("key-{number}")
}
