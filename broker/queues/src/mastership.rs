//! One uninterrupted time as master, and how a replica goes on where the last master has stopped (S13).

use crate::{LogOffset, Replica, WhileMaster, Writer};
use catalog::{Leadership, LeadershipOptions};
use config::error::OperationError;
use node::clock::wall_ms;
use proto::Epoch;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The right to change the log and the tables at one epoch. Both refuse changes once it is over.
pub struct Mastership {
    /// With fixed roles all masterships have the same epoch.
    pub epoch: Epoch,
    /// Where the log ended when the mastership began. Until the queues reach this, an offset beyond a queue's end may
    /// be right.
    pub log_end: LogOffset,
    /// Wall clock in ms.
    pub began_ms: i64,
    pub writer: Writer,
    pub tables: Arc<Leadership>,
    ended: CancellationToken,
}

/// Whether the queues have every message that the log had at the promotion (S13), and all that was confirmed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueState {
    Complete,
    Growing,
}

impl Mastership {
    pub fn lasts(&self) -> bool {
        !self.ended.is_cancelled()
    }

    /// Gives `work` up when this mastership ends.
    pub async fn while_it_lasts<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.ended.run_until_cancelled(work).await
    }
}

impl Replica {
    /// Ends the present mastership, and begins one at `epoch`. Returns false if nothing has changed. Only the promotion
    /// calls this, because each feature has to follow.
    pub fn set_mastership(&self, epoch: Option<Epoch>) -> bool {
        let present = self.mastership();
        if present.as_ref().map(|present| present.epoch) == epoch {
            return false;
        }
        if let Some(last) = present {
            last.tables.end();
            last.ended.cancel();
        }
        self.mastership.replace(epoch.map(|epoch| self.begin_mastership(epoch)));
        true
    }

    fn begin_mastership(&self, epoch: Epoch) -> Mastership {
        let options = LeadershipOptions {
            epoch,
            stored_by: self.config.consumer_state_stored_by(),
            has_stand_in: self.config.acting_master_enabled(),
            member_timeout: self.config.ha_max_time_slave_not_catchup,
        };
        let tables = Leadership::begin(self.catalog.clone(), self.replication.clone(), self.store.clone(), options);
        let ended = CancellationToken::new();
        Mastership {
            epoch,
            log_end: self.log.end(),
            began_ms: wall_ms(),
            writer: Writer::new(self, epoch, ended.clone()),
            tables: Arc::new(tables),
            ended,
        }
    }

    /// The present mastership, also of a slave that acts for its master.
    pub fn mastership(&self) -> Option<Arc<Mastership>> {
        self.mastership.get()
    }

    /// Like [`Replica::mastership`], with the refusal of a replica that has none.
    pub fn as_master(&self) -> Result<Arc<Mastership>, OperationError> {
        self.mastership().ok_or_else(|| self.not_master())
    }

    /// The mastership in which a client's request may append: this replica is the master, and its process goes on.
    pub fn check_master(&self) -> Result<Arc<Mastership>, OperationError> {
        if !self.is_master() || self.is_stopping() { Err(self.not_master()) } else { self.as_master() }
    }

    /// For tasks that follow each mastership.
    pub fn masterships(&self) -> &WhileMaster<Mastership> {
        &self.mastership
    }

    /// Like [`Replica::mastership`], but not of an acting slave.
    pub fn own_mastership(&self) -> Option<Arc<Mastership>> {
        if self.config.is_fixed_slave() { None } else { self.mastership() }
    }

    /// When this master began to accept writes: wall clock in ms. `None` unless this replica is the master.
    pub fn promoted_ms(&self) -> Option<i64> {
        self.own_mastership().map(|it| it.began_ms)
    }

    /// Whether every message that the log had when this replica became master is confirmed and in its queue.
    pub fn has_caught_up(&self) -> bool {
        // Later messages do not count. Under load there are always some that are in no queue yet.
        self.own_mastership().is_some_and(|mastership| self.log.dispatched_to() >= mastership.log_end)
    }

    /// The offset of the first message in a queue that this mastership has appended, if it is below `offset`. A
    /// consumer offset from before the mastership was then beyond the queue's end. So its group has not read the
    /// messages between the two.
    pub fn first_appended(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        let epoch = self.role.borrow().master_epoch;
        let start = match self.config.has_controllers() {
            true => self.replication.epochs().iter().find(|entry| entry.epoch == epoch)?.start,
            // A slave has appended none.
            false if !self.is_master() => return None,
            false => self.opened_at,
        };
        let queue = self.queues.get(topic, queue_id);
        let (min, max) = queue.local_bounds()?;
        let is_new = |at: i64| {
            let entries = queue.local_entries(at, 1).unwrap_or_default();
            entries.first().is_some_and(|entry| entry.is_pre_blank() || entry.offset >= start)
        };
        let mut first = offset.min(max);
        while first > min && is_new(first - 1) {
            first -= 1;
        }
        (first < offset.min(max)).then_some(first)
    }

    /// Where this mastership goes on with a queue that an earlier one has read up to `known`. That may be beyond the
    /// queue's end at the promotion.
    pub fn resume_at(&self, topic: &str, queue_id: i32, known: Option<i64>) -> i64 {
        let (min, end) = self.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
        let own = known.and_then(|known| self.first_appended(topic, queue_id, known));
        own.or(known).map_or(min, |offset| offset.min(end).max(min))
    }
}
