//! What is sent and received, in a form that fits both protocols.

use anyhow::Context;
use bytes::Bytes;

/// Most messages that one receive returns.
pub const RECEIVED_AT_ONCE: i32 = 16;

/// What sets a message apart from a plain one.
#[derive(PartialEq, Eq)]
pub enum Mark {
    None,
    DelayLevel,
    /// Wall clock in ms.
    DueAt(i64),
    Transaction,
    Group(String),
    Key(String),
    Tag(&'static str),
}

pub enum Filter {
    Tag(&'static str),
    Sql(String),
}

pub struct Message {
    pub id: String,
    pub mark: Mark,
    pub body: Bytes,
}

pub struct Delivery {
    pub id: String,
    pub body_bytes: usize,
    pub receipt: String,
}

/// The id of a message tells its consumer who has sent it, and as which one.
pub fn id(cell: u32, worker: usize, number: u64) -> String {
    format!("{cell:08X}{worker:08X}{number:016X}")
}

pub fn worker_and_number(id: &str) -> anyhow::Result<(usize, u64)> {
    let part = |range| id.get(range).and_then(|it| u64::from_str_radix(it, 16).ok());
    let (worker, number) = part(8..16).zip(part(16..32)).with_context(|| format!("nobody has sent message `{id}`"))?;
    Ok((worker as usize, number))
}
