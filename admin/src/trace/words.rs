//! A trace in words. Pure.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::body::{Fate, GroupTrace, MessageTrace, Recipient, SkipReason, TraceEvent, TraceStep};
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Line {
    pub at_ms: Option<i64>,
    pub text: String,
}

/// The steps of a message or of a group, and where they have led.
#[derive(Serialize)]
pub(crate) struct Timeline {
    pub lines: Vec<Line>,
    /// `None` for a message that is in its queue, where the groups' timelines go on.
    pub state: Option<String>,
}

pub(crate) fn of_message(trace: &MessageTrace, zone: &TimeZone) -> Timeline {
    let state = match trace.steps.last().map(|it| &it.event) {
        Some(TraceEvent::Delayed { .. }) => Some("waits for its time, and no group can get it before"),
        Some(TraceEvent::Prepared { .. }) => Some("waits for its producer's commit, and no group can get it before"),
        Some(TraceEvent::GivenUp) => Some("waits for its producer's commit, or for resumeCheckHalfMessage"),
        Some(TraceEvent::RolledBack | TraceEvent::Recalled { .. }) => Some("no group gets it"),
        Some(TraceEvent::Queued { .. }) if trace.groups.is_empty() => Some("no group reads this topic"),
        _ => None,
    };
    let left_out = trace.groups_left_out;
    let state = state.map(str::to_owned).or((left_out > 0).then(|| format!("{left_out} more groups are not shown")));
    Timeline { lines: lines(&trace.steps, zone), state }
}

pub(crate) fn of_group(group: &GroupTrace, zone: &TimeZone) -> Timeline {
    Timeline { lines: lines(&group.steps, zone), state: Some(state(group, zone)) }
}

pub(crate) fn time(ms: i64, zone: &TimeZone) -> String {
    let zoned = Timestamp::from_millisecond(ms).map(|it| it.to_zoned_datetime(zone.clone()));
    zoned.map_or_else(|_| ms.to_string(), |it| it.strftime("%F %T%.3f").to_string())
}

fn lines(steps: &[TraceStep], zone: &TimeZone) -> Vec<Line> {
    steps.iter().map(|it| Line { at_ms: it.at_ms, text: event(&it.event, zone) }).collect()
}

fn event(event: &TraceEvent, zone: &TimeZone) -> String {
    match event {
        TraceEvent::Stored { producer, host: None } => format!("stored, sent by {producer}"),
        TraceEvent::Stored { producer, host: Some(host) } => format!("stored, sent by {host} at {producer}"),
        TraceEvent::Delayed { until_ms } => format!("delayed until {}", time(*until_ms, zone)),
        TraceEvent::Recalled { by } => format!("recalled by {by}"),
        TraceEvent::Prepared { producer_group } => format!("prepared in a transaction of {producer_group}"),
        TraceEvent::GivenUp => "given up: its producers were asked too often, and did not know".into(),
        TraceEvent::Committed => "committed".into(),
        TraceEvent::RolledBack => "rolled back".into(),
        TraceEvent::EndNotKnown => "whether its transaction has ended is not known: only a master can tell".into(),
        TraceEvent::Queued { queue_id, offset } => format!("in queue {queue_id} at offset {offset}"),
        TraceEvent::Delivered { attempt, to } => format!("attempt {attempt} delivered to {}", recipient(to.as_ref())),
        TraceEvent::Failed { attempt } => format!("attempt {attempt} failed"),
        TraceEvent::DeadLetter => "became a dead letter".into(),
        TraceEvent::SentAgain { id } => format!("sent again by an operator, as {id}"),
    }
}

fn recipient(recipient: Option<&Recipient>) -> String {
    match recipient {
        Some(Recipient { address, client_id: Some(id) }) => format!("{id} at {address}"),
        Some(Recipient { address, client_id: None }) => address.clone(),
        None => "a consumer (which one is not known)".into(),
    }
}

pub(crate) fn state(GroupTrace { group, is_online, fate, .. }: &GroupTrace, zone: &TimeZone) -> String {
    let offline = if *is_online { "" } else { "; no consumer is connected" };
    match fate {
        Fate::Waiting { attempt, behind, held_up_by } => {
            let attempt = if *attempt > 1 { format!(" for attempt {attempt}") } else { String::new() };
            let place =
                if *behind > 0 { format!(" behind {}", messages(*behind)) } else { ", next in its queue".into() };
            let head = held_up_by.as_ref().map(|id| format!(", in order after {id}")).unwrap_or_default();
            format!("waits{attempt}{place}{head}{offline}")
        }
        Fate::Uncommitted { attempt, with, behind } => {
            let others = if *behind > 0 { format!(", nor {} before it", messages(*behind)) } else { String::new() };
            format!(
                "attempt {attempt} was pulled by {}, and is not committed{others}{offline}",
                recipient(with.as_ref())
            )
        }
        Fate::InFlight { attempt, with, until_ms } => {
            let (with, until) = (recipient(with.as_ref()), time(*until_ms, zone));
            format!("in flight with {with}, attempt {attempt}; unless acknowledged, it comes again at {until}")
        }
        Fate::Retrying { attempt, due_ms } => {
            format!("will be retried at {}, as attempt {attempt}{offline}", time(*due_ms, zone))
        }
        Fate::DeadLetter => format!("dead letter in {}", proto::topic::dlq_topic(group)),
        Fate::Consumed { is_inferred: false } => "consumed".into(),
        Fate::Consumed { is_inferred: true } => {
            "consumed, as far as the group's offset shows; by whom is not known".into()
        }
        Fate::Filtered { is_inferred: false } => "filtered out".into(),
        Fate::Filtered { is_inferred: true } => "filtered out, if the group had its present filter then".into(),
        Fate::Skipped { reason } => format!("skipped: {}", why_skipped(*reason)),
        Fate::Passed => "passed by the group's offset; whether consumed, filtered out or skipped is not known".into(),
        Fate::Broadcast => "not known: the group broadcasts, and each consumer keeps its own progress".into(),
        Fate::NotBegun => format!("the group has not begun to read this topic{offline}"),
    }
}

fn why_skipped(reason: SkipReason) -> &'static str {
    match reason {
        SkipReason::History => "it is from before the group began",
        SkipReason::Reset => "an operator has moved the group",
        SkipReason::TopicDeleted => "its topic was deleted",
        SkipReason::ExpireUnread | SkipReason::Expired => "it had expired",
        SkipReason::Lost => "no replica had an intact copy",
    }
}

fn messages(count: i64) -> String {
    format!("{count} message{}", if count == 1 { "" } else { "s" })
}
