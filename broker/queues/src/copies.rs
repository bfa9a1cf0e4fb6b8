//! Limits the copies of stored messages that small requests cause.

use crate::{LogOffset, Replica};
use config::error::OperationError;
use config::quotas::copy_budget::LogLoad;
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use std::sync::atomic::Ordering;
use store::LogSlice;

static NOT_COPIED: LogLimiter = LogLimiter::new();

impl Replica {
    pub fn log_load(&self) -> LogLoad {
        // A slave that acts for its master copies to another set, which may be busy.
        let sent_at = if self.is_master() { self.quotas.sent_at.load(Ordering::Relaxed) } else { monotonic_ms() };
        LogLoad { sent_at, unconfirmed: (self.store.max_offset() - self.store.confirm_offset()).max(0) as usize }
    }

    /// The record at `offset`, for a request that copies it. Refuses the request if such copies take too much at
    /// present.
    pub fn record_to_copy(&self, offset: LogOffset) -> Result<Option<LogSlice>, OperationError> {
        self.copying(offset, || Ok(self.log.message_at(offset)?))
    }

    /// [`Replica::record_to_copy`] for a record that `read` gives.
    pub fn copying<R: AsRef<[u8]>>(
        &self,
        offset: LogOffset,
        read: impl FnOnce() -> Result<Option<R>, OperationError>,
    ) -> Result<Option<R>, OperationError> {
        let load = self.log_load();
        if !self.quotas.copies.lock().has_room(monotonic_ms(), load) {
            let why = "too many bytes of stored messages are copied at present; ask again, or send the message itself";
            NOT_COPIED.log(|suppressed| tracing::warn!(%offset, suppressed, "refused to copy a message: {why}"));
            return Err(OperationError::Busy(why.into()));
        }
        let record = read()?;
        self.quotas.copies.lock().spend(record.as_ref().map_or(0, |it| it.as_ref().len()));
        Ok(record)
    }
}
