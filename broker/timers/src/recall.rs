//! A producer takes back a timer that is not due yet.
//!
//! The recall is a message in the timer topic, as in RocketMQ. So it takes effect on every later master, too.

use crate::Timers;
use crate::wheel::message;
use crate::wheel::schedule::NotRecalled;
use catalog::Catalog;
use config::Config;
use config::error::{OperationError, topic_missing};
use node::clock::wall_ms;
use proto::timer::RecallHandle;
use proto::topic::perm;
use queues::{Ack, AppendError};
use std::net::SocketAddr;

/// A timer that is due within this time may be due before its recall is in the queue. So the recall counts at once.
const SOON_MS: i64 = 60_000;

impl Timers {
    /// Returns the id of the message. After [`OperationError::NotMaster`] the next master can retry this.
    pub async fn recall(&self, topic: &str, handle: &str, born_host: SocketAddr) -> Result<String, OperationError> {
        let replica = &self.replica;
        let handle = check(&replica.catalog, &replica.live(), topic, handle)?;
        replica.when_released().await?;
        let master = self.master.get().ok_or_else(|| replica.not_master())?;
        let writer = &master.mastership.writer;
        let (now, key) = (wall_ms(), &message::recalled_key(&handle.topic, &handle.unique_key));
        let latest = now.saturating_add(replica.live().longest_timer_s().saturating_mul(1000));
        if replica.catalog.timers(|timers| timers.may_have_delivered(handle.due, latest)) {
            return Err(early());
        }
        let is_soon = handle.due - now < SOON_MS;
        if is_soon {
            master.schedule.lock().recall(key, handle.due).map_err(not_recalled)?;
        }
        let append = writer.append(&[message::recall_message(&handle, born_host, replica.store_host, now)]).map_err(
            |error| {
                master.schedule.lock().ended.take_back(key, handle.due);
                match error {
                    AppendError::NotNow(_) if writer.is_superseded() => replica.not_master(),
                    error => OperationError::Failed(format!("recall failed, execute error: {error}")),
                }
            },
        )?;
        match writer.confirmed(append).await {
            Ack::Acknowledged | Ack::SlaveNotAvailable => Ok(handle.unique_key),
            Ack::Timeout => {
                let remark = "the message is recalled here, but the slaves do not have the recall yet; try again";
                Err(OperationError::Failed(remark.into()))
            }
            Ack::Deposed => Err(replica.not_master()),
        }
    }
}

/// Checks whether the message may be recalled.
fn check(catalog: &Catalog, config: &Config, topic: &str, handle: &str) -> Result<RecallHandle, OperationError> {
    if !config.recall_message_enable {
        let remark = "recall failed, operation is forbidden: set `recallMessageEnable=true` on the brokers";
        return Err(OperationError::Forbidden(remark.into()));
    }
    if !perm::is_writeable(config.broker_permission) && !config.allow_recall_when_broker_not_writeable {
        let remark = "recall failed, broker service not available: `brokerPermission` allows no writes";
        return Err(OperationError::Unavailable(remark.into()));
    }
    if catalog.settings().topics.get(topic).is_none() {
        return Err(topic_missing(topic));
    }
    let illegal = |remark: String| OperationError::IllegalOperation(format!("recall failed, {remark}"));
    let handle = RecallHandle::decode(handle)
        .ok_or_else(|| illegal("the recall handle is not one that a broker gives with the answer to a send".into()))?;
    if handle.topic != topic {
        return Err(illegal(format!("topic not match: the handle is for `{}`, not for `{topic}`", handle.topic)));
    }
    if handle.broker_name != config.broker_name {
        let (named, own) = (&handle.broker_name, &config.broker_name);
        return Err(illegal(format!("the message is on broker `{named}`, not on `{own}`")));
    }
    let wait = handle.due.saturating_sub(wall_ms());
    if wait <= 0 {
        return Err(too_late());
    }
    if wait > config.longest_timer_s().saturating_mul(1000) {
        return Err(illegal("timestamp invalid: it is beyond `timerMaxDelaySec`; raise that, or recall later".into()));
    }
    Ok(handle)
}

fn not_recalled(why: NotRecalled) -> OperationError {
    match why {
        NotRecalled::TooLate => too_late(),
        NotRecalled::TooMany => {
            let remark = "recall failed: too many messages that are due within a minute are recalled; try again soon";
            OperationError::Busy(remark.into())
        }
    }
}

fn early() -> OperationError {
    let remark = "recall failed, timestamp invalid: the clock was ahead, and the message may have been delivered then";
    OperationError::IllegalOperation(remark.into())
}

fn too_late() -> OperationError {
    OperationError::IllegalOperation("recall failed, timestamp invalid: the message is due already".into())
}
