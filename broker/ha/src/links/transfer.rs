//! What a master sends to a slave after the handshake: the log from the offset that the slave asks for, and heartbeats
//! with the confirm offset. Both the broker and the simulator run it.

use crate::replica::epochs::EpochHistory;
use proto::ha::{SlaveHandshake, SlaveKind, TransferHeader};
use proto::{Millis, Offset};
use std::sync::Arc;
use store::{LogSlice, Store, StoreError};

/// A slave's consumers wait until it hears of the confirm offset. While packets follow each other within this time, the
/// next one tells it. Otherwise a heartbeat does: at once if the last packet came after such a pause, else after one.
const PAUSE_MS: Millis = 5;

/// What the master sends to one slave, from the slave's first acknowledgement on.
pub struct Transfer {
    /// The master's epoch history when the slave connected.
    history: Arc<EpochHistory>,
    kind: SlaveKind,
    heartbeat_ms: Millis,
    next: Offset,
    told: Offset,
    sent_at: Millis,
    bytes_sent_at: Millis,
    /// When a confirm offset that the slave lacks is worth a heartbeat.
    tells_at: Millis,
}

pub enum Next {
    /// The bytes follow the header.
    Bytes(TransferHeader, LogSlice),
    Heartbeat(TransferHeader),
    /// Nothing is due until the log grows or the confirm offset moves, or until this time.
    Wait(Millis),
    /// The master has deleted the bytes that the slave needs next. A Baton slave is told so with this header, and
    /// begins anew (`slave::Output::LeftBehind`). Then the master closes the connection.
    Refuse(Option<TransferHeader>, String),
}

impl Transfer {
    /// `request` is the offset in the slave's first acknowledgement: where to start, or 0 if its log is empty.
    pub fn new(
        store: &Store,
        history: Arc<EpochHistory>,
        slave: &SlaveHandshake,
        request: Offset,
        heartbeat_ms: Millis,
        now: Millis,
    ) -> Transfer {
        let next = match request {
            1.. => request,
            _ if slave.sync_from_last_file => last_file(store),
            _ => store.min_offset().max(0),
        };
        Transfer {
            history,
            kind: slave.kind,
            heartbeat_ms,
            next,
            told: -1,
            sent_at: now,
            bytes_sent_at: now,
            tells_at: now,
        }
    }

    /// The offset of the next byte to send.
    pub fn offset(&self) -> Offset {
        self.next
    }

    /// Returns what to do next. A packet has at most `most` bytes of the log. Fails if the disk cannot read the log.
    pub fn next(&mut self, now: Millis, store: &Store, most: usize) -> Result<Next, StoreError> {
        let confirm_offset = store.confirm_offset();
        if let Some((header, body)) = self.chunk(store, most, confirm_offset)? {
            self.next += body.len() as Offset;
            self.tells_at = if now >= self.bytes_sent_at + PAUSE_MS { now } else { now + PAUSE_MS };
            self.bytes_sent_at = now;
            (self.told, self.sent_at) = (confirm_offset, now);
            return Ok(Next::Bytes(header, body));
        }
        let oldest = store.min_offset().max(0);
        if self.next < oldest {
            let tells = self.kind != SlaveKind::Java;
            let why = format!("its log ends at {}, the oldest byte here is {oldest}", self.next);
            return Ok(Next::Refuse(tells.then(|| self.heartbeat(oldest, confirm_offset)), why));
        }
        let heartbeat_at = self.sent_at + self.heartbeat_ms;
        let due = if self.told == confirm_offset { heartbeat_at } else { heartbeat_at.min(self.tells_at) };
        if now < due {
            return Ok(Next::Wait(due));
        }
        (self.told, self.sent_at, self.tells_at) = (confirm_offset, now, now + PAUSE_MS);
        Ok(Next::Heartbeat(self.heartbeat(self.next, confirm_offset)))
    }

    /// The next packet with bytes, which all belong to one epoch and one file. `None` if there are no bytes to send.
    fn chunk(
        &self,
        store: &Store,
        most: usize,
        confirm_offset: Offset,
    ) -> Result<Option<(TransferHeader, LogSlice)>, StoreError> {
        let (entry, end) = self.history.covering(self.next);
        let limit = end.map_or(most, |end| most.min((end - self.next) as usize));
        let Some(body) = store.read_log(self.next, limit)?.filter(|it| !it.is_empty()) else { return Ok(None) };
        let header = TransferHeader {
            body_size: body.len(),
            offset: self.next,
            epoch: entry.epoch,
            epoch_start: entry.start,
            confirm_offset,
        };
        Ok(Some((header, body)))
    }

    /// A packet without bytes. It names the epoch of the last byte sent, so that a RocketMQ slave never learns of an
    /// epoch without having a byte of it. Such a slave could not record the next epoch if that started at the same
    /// offset.
    fn heartbeat(&self, next: Offset, confirm_offset: Offset) -> TransferHeader {
        let (entry, _) = self.history.covering((next - 1).max(0));
        TransferHeader { body_size: 0, offset: next, epoch: entry.epoch, epoch_start: entry.start, confirm_offset }
    }
}

/// The start of the last file. Each step passes one file, because a slice ends with its file at the latest.
fn last_file(store: &Store) -> Offset {
    let (mut start, max) = (store.min_offset().max(0), store.max_offset());
    loop {
        let file = store.slice(start, usize::MAX).map_or(0, |it| it.len()) as Offset;
        if file == 0 || start + file >= max {
            return start;
        }
        start += file;
    }
}
