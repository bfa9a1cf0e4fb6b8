//! Makes room at an operator's word: CLEAN_EXPIRED_CONSUMEQUEUE (306), CLEAN_UNUSED_TOPIC (316),
//! DELETE_EXPIRED_COMMITLOG (329).

use super::work::long_work;
use crate::disk::retention::{self, FreeSpace};
use crate::wire::{Handled, HandledNow, later, refusal, success};
use messaging::{Broker, LongWork};
use node::clock::wall_ms;
use proto::code::request;
use proto::remoting::Frame;
use std::sync::Arc;
use store::AgeOf;

/// Deletes expired log files, the queue files that point only into them, and the empty queues of unused topics.
/// RocketMQ has a request for each of the three.
pub(super) fn clean(broker: &Arc<Broker>, command: &Frame) -> Handled {
    later(clean_now(broker.clone(), command.code))
}

async fn clean_now(broker: Arc<Broker>, code: i32) -> HandledNow {
    let (cleaned, needed_from) = (broker.clone(), retention::needed_by_others(&broker).await);
    let age = if code == request::DELETE_EXPIRED_COMMITLOG { AgeOf::FileUnlessMissing } else { AgeOf::File };
    let clean = move || {
        let cleaned = retention::clean(&cleaned, wall_ms(), FreeSpace::Enough, age, needed_from);
        let files = cleaned.map_err(refusal)?;
        tracing::info!(files, code, "an operator had expired files deleted");
        Ok(success())
    };
    long_work(&broker, LongWork::Statistics, clean).await
}
