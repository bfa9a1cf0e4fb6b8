//! Notices messages that still wait for their delivery, and whose log files this replica lacks.
//!
//! As master it skips them. The other replicas copy its progress, so they skip them too, although they may have them.

use messaging::Broker;
use node::log_limiter::LogLimiter;
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC, TRANSACTION_GROUP};

/// Logs such messages. Call this regularly, and at a promotion.
pub fn warn(broker: &Broker) {
    static WARNINGS: LogLimiter = LogLimiter::new();
    // A replica that still copies has an old progress.
    let has_copied = broker.role.borrow().is_member_or_spare();
    let at_most = if has_copied && broker.config.has_controllers() { count(broker) } else { 0 };
    if at_most > 0 {
        let advice = "follow `Copy a replica anew` in docs/RECOVERY.md";
        let what = "this replica lacks the log files of delayed messages, timers or open transactions. As master it \
                    skips them for its whole set";
        WARNINGS.log(|_| tracing::warn!(at_most, advice, "{what}"));
    }
}

/// How many entries lie between the set's progress and the beginnings of this replica's queues.
fn count(broker: &Broker) -> i64 {
    let catalog = &broker.catalog;
    let mut progress = vec![
        (TIMER_TOPIC, 0, catalog.timers(|timers| timers.first_open)),
        (TRANS_HALF_TOPIC, 0, catalog.offset(TRANSACTION_GROUP, TRANS_HALF_TOPIC, 0)),
    ];
    let levels = 1..=broker.replica.delay_levels.max();
    progress.extend(levels.map(|level| (SCHEDULE_TOPIC, level - 1, Some(catalog.delay_offset(level)))));
    let lacking =
        |(topic, queue_id, at): (_, _, Option<i64>)| Some(broker.queues.get(topic, queue_id).bounds()?.0 - at?);
    progress.into_iter().filter_map(lacking).filter(|it| *it > 0).sum()
}
