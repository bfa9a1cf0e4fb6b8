//! Warns of consumers that are deployed wrongly: two with the same client id, or members of a group that want different
//! messages.

use groups::clients::{Difference, beginning};
use node::log_limiter::LogLimiter;
use std::sync::Arc;

/// Clients may cause these warnings as often as they like.
static CONFLICTS: LogLimiter = LogLimiter::new();

pub(super) fn log(group: &str, client: &str, same_id: Option<[Arc<str>; 2]>, difference: Option<Difference>) {
    let (group, client) = (beginning(group), beginning(client));
    if let Some([one, other]) = same_id {
        let advice = "their queues are told apart here; give each consumer an `instanceName` of its own";
        CONFLICTS.log(|suppressed| {
            tracing::warn!(
                group, client, %one, %other, advice, suppressed, "two consumers have the same client id"
            );
        });
    }
    if let Some(Difference { topic, wishes }) = difference {
        let wish = |(client, expression): &(Arc<str>, Option<String>)| {
            let expression = expression.as_deref().map_or("nothing".to_owned(), |it| format!("`{}`", beginning(it)));
            format!("{} wants {expression}", beginning(client))
        };
        let [one, other] = [&wishes[0], &wishes[1]].map(wish);
        let advice =
            "a queue waits at a message that only another member wants; subscribe alike, or use several groups";
        CONFLICTS.log(|suppressed| {
            tracing::warn!(group, topic, one, other, advice, suppressed, "members of a group subscribe differently");
        });
    }
}
