//! Makes room at an operator's word: CLEAN_EXPIRED_CONSUMEQUEUE (306), CLEAN_UNUSED_TOPIC (316),
//! DELETE_EXPIRED_COMMITLOG (329).

use crate::disk::retention::{self, Cleaning, FreeSpace};
use crate::wire::{Handled, HandledNow, later, refuse, success};
use config::quotas::LongWork;
use messaging::Broker;
use node::clock::wall_ms;
use proto::code::{request, response};
use proto::remoting::Frame;
use std::sync::Arc;
use store::AgeOf;

/// Deletes expired log files, the queue files that point only into them, and the empty queues of unused topics.
/// RocketMQ has a request for each of the three.
pub(super) fn clean(broker: &Arc<Broker>, command: &Frame) -> Handled {
    // The task goes on if the operator hangs up. Dead letters that were moved half way would be there twice.
    let cleaning = node::task::spawn(clean_now(broker.clone(), command.code));
    later(async move { cleaning.await.map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))? })
}

async fn clean_now(broker: Arc<Broker>, code: i32) -> HandledNow {
    let needed_from = retention::needed_by_others(&broker).await;
    let age = if code == request::DELETE_EXPIRED_COMMITLOG { AgeOf::FileUnlessMissing } else { AgeOf::File };
    let _turn = broker.replica.quotas.long_work[LongWork::Statistics as usize].acquire(None::<std::net::IpAddr>).await;
    let cleaning = Cleaning { now_ms: wall_ms(), free: FreeSpace::Enough, age, needed_from };
    let files =
        retention::expire(&broker, cleaning).await.map_err(|it| refuse(response::SYSTEM_ERROR, it.to_string()))?;
    retention::name_lagging_groups(&broker).await;
    tracing::info!(files, code, "an operator had expired files deleted");
    Ok(success())
}
