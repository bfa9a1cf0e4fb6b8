//! Searches this replica's log for sends whose answer was lost, once the log matches the new master's.

use super::recover::{
    HistoryResult, LogSearch, Scan, SearchResult, SendIdentity, acknowledged, search_history, survives,
};
use crate::wire::with_send_fields;
use forwarding::queue::{RequestId, SearchOutcome};
use ha::{EpochSpan, Role};
use messaging::Broker;
use proto::remoting::Frame;
use proto::{Epoch, Millis, Offset};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Most bytes of the log that are searched for one send. A replica that does not know where to begin would have to read
/// a whole epoch.
const LONGEST: Offset = 1 << 30;
/// Allows for a proxy's and a master's coarse clocks.
const MARGIN_MS: Millis = 250;
/// A repeat may take this long from its proxy to the search. Its client has given up by then.
const TRANSIT_MS: Millis = 5_000;
/// Time between two checks whether a send that was found is confirmed.
const CONFIRMED_PERIOD: Duration = Duration::from_millis(2);

/// A send to search for.
pub(super) struct Job {
    pub request_id: RequestId,
    /// Appends of the send that were not acknowledged: epoch, end, and the answer if they survive.
    pub appended: Vec<(Epoch, Offset, Frame)>,
    /// Where this replica's own append began, if it was the master.
    pub own_begin: Option<(Epoch, Offset)>,
    pub scan: Option<Scan>,
    /// For a send that a proxy repeats: the time since its first attempt. Nothing else is known of that.
    pub repeat_age: Option<Millis>,
    pub what: Option<SendIdentity>,
}

/// What the log of the master of epoch `at` tells about a send.
pub(super) struct Finding {
    pub request_id: RequestId,
    pub at: Epoch,
    pub searched: SearchOutcome,
    pub answer: Option<Frame>,
}

/// A send that the log has. The client gets the answer once the send is confirmed.
struct Stored {
    request_id: RequestId,
    end: Offset,
    answer: Frame,
}

pub(super) async fn search(broker: Arc<Broker>, at: Epoch, jobs: Vec<Job>, findings: mpsc::Sender<Finding>) {
    let report = async |request_id, searched, answer| {
        let _stopping = findings.send(Finding { request_id, at, searched, answer }).await;
    };
    // Check before and after the search: the history and log of an older master do not count for epoch `at`.
    let did_match = log_matches(&broker, at);
    let (judged, stored) = evaluate(&broker, jobs).await;
    let valid = did_match && log_matches(&broker, at);
    if !valid {
        let stored = stored.into_iter().map(|it| it.request_id);
        for request_id in judged.into_iter().map(|it| it.0).chain(stored) {
            report(request_id, SearchOutcome::Again, None).await;
        }
        return;
    }
    for (request_id, searched) in judged {
        report(request_id, searched, None).await;
    }
    for Stored { request_id, end, answer } in stored {
        while log_matches(&broker, at) && broker.store.confirm_offset() < end && !findings.is_closed() {
            tokio::time::sleep(CONFIRMED_PERIOD).await;
        }
        match log_matches(&broker, at) {
            true => report(request_id, SearchOutcome::Found, Some(with_send_fields(&broker, answer))).await,
            false => report(request_id, SearchOutcome::Again, None).await,
        }
    }
}

/// Asks the epoch history first, and then the log about sends that the history does not settle.
async fn evaluate(broker: &Arc<Broker>, jobs: Vec<Job>) -> (Vec<(RequestId, SearchOutcome)>, Vec<Stored>) {
    let spans = broker.replication.epochs();
    let (mut judged, mut stored) = (Vec::new(), Vec::new());
    let mut search = LogSearch::new(&broker.config.broker_name);
    let of_repeats = match jobs.iter().filter_map(|job| job.repeat_age).max() {
        Some(age) => recent_part(broker, spans.clone(), age).await,
        None => HistoryResult::Absent,
    };
    for Job { request_id, mut appended, own_begin, scan, repeat_age, what } in jobs {
        let ends: Vec<_> = appended.iter().map(|(epoch, end, _)| (*epoch, *end)).collect();
        let place = if repeat_age.is_some() { of_repeats } else { search_history(&spans, &ends, scan) };
        match (place, what) {
            (HistoryResult::Survives(at), _) => {
                let (_, end, answer) = appended.swap_remove(at);
                stored.push(Stored { request_id, end, answer: acknowledged(answer) });
            }
            // The log has the first messages of a batch. To send it again would repeat them.
            _ if own_begin.is_some_and(|(epoch, begin)| survives(&spans, epoch, begin + 1)) => {
                judged.push((request_id, SearchOutcome::Unclear));
            }
            (HistoryResult::Absent, _) => judged.push((request_id, SearchOutcome::Absent)),
            (HistoryResult::Between(from, to), Some(what)) if to - from <= LONGEST => {
                let from = if what.of_twins > 0 { before_twins(broker, from).await } else { from };
                search.add(request_id, from, to, what)
            }
            _ => judged.push((request_id, SearchOutcome::Unclear)),
        }
    }
    if !search.is_empty() {
        let store = broker.store.clone();
        let walked = node::task::blocking(move || walk(&store, search)).await.unwrap_or_default();
        for (request_id, result) in walked {
            match result {
                Some(SearchResult::Found { end, answer }) => stored.push(Stored { request_id, end, answer }),
                Some(SearchResult::Absent) => judged.push((request_id, SearchOutcome::Absent)),
                Some(SearchResult::Part) | None => judged.push((request_id, SearchOutcome::Unclear)),
            }
        }
    }
    stored.sort_by_key(|it| it.end);
    (judged, stored)
}

/// Where the earlier twins of a send may begin, which itself lies behind `from`.
async fn before_twins(broker: &Broker, from: Offset) -> Offset {
    let store = broker.store.clone();
    node::task::blocking(move || store.record_stored_before(from, MARGIN_MS)).await.unwrap_or(from).min(from)
}

/// The part of the log that has all that was appended in the last `age`.
///
/// Each master has stamped its records by its own clock. So the time is counted back from the last record of each
/// epoch, which is never later than now.
async fn recent_part(broker: &Broker, spans: Vec<EpochSpan>, age: Millis) -> HistoryResult {
    let store = broker.store.clone();
    let end = store.max_offset();
    let find_start = move || {
        let mut start = end;
        for span in spans.iter().rev().filter(|span| span.start < end.min(span.end)) {
            // An earlier epoch had ended when the repeat set out.
            let allowance = if Some(span) == spans.last() { TRANSIT_MS } else { MARGIN_MS };
            start = start.min(store.record_stored_before(end.min(span.end), age + allowance));
            if start > span.start {
                break;
            }
        }
        start
    };
    match node::task::blocking(find_start).await {
        Ok(start) if start < end => HistoryResult::Between(start, end),
        Ok(_) => HistoryResult::Absent,
        Err(_) => HistoryResult::Unclear,
    }
}

/// Reads the log once for all sends. `None` for a send that was not found, if the log could not be read completely.
fn walk(store: &store::Store, mut search: LogSearch) -> Vec<(RequestId, Option<SearchResult>)> {
    let Some((from, to)) = search.range() else { return Vec::new() };
    let reached = store.walk(from, to, &mut |record| search.on_record(record));
    let complete = reached >= to && from >= store.min_offset();
    let all = search.results().into_iter();
    all.map(|(id, result)| (id, (complete || result != SearchResult::Absent).then_some(result))).collect()
}

/// Whether this replica's log matches that of the master of `epoch`, up to where the epoch begins.
pub(super) fn log_matches(broker: &Broker, epoch: Epoch) -> bool {
    let role = broker.role.borrow();
    role.master_epoch == epoch && role.role != Role::Unassigned && broker.replication.log_epoch() == epoch
}
