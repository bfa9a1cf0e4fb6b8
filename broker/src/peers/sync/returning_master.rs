//! What a master with a fixed role takes over when it returns. While it was away, a slave has kept the offsets of its
//! consumers, and may have delivered messages for it ([`crate::peers::acting`]).

use super::java::{DeliveryProgress, ask_progress};
use catalog::{Catalog, OffsetFile, Progress};
use ha::HaConfig;
use node::remoting::Client;
use proto::body::{KvTable, TimerProgress};
use proto::code::{request, response};
use proto::header::ReadLogRequest;
use proto::remoting::Frame;
use proto::topic::{REVIVE_GROUP, SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC, TRANSACTION_GROUP};
use proto::{Epoch, MASTER_ID, Offset};
use queues::log_position;
use std::ops::Range;
use std::time::Duration;
use store::Store;

/// Longest wait for a slave. Clients wait for this master meanwhile.
const LONGEST: Duration = Duration::from_secs(3);
/// How many of a slave's last bytes are compared with this log. They contain some messages, whose timestamps and ids no
/// other log has.
const COMPARED_BYTES: Offset = 4096;

/// Asks each slave for its offsets and deliveries, and takes over those that are ahead of this master's. If a slave
/// does not answer, some messages are delivered twice.
pub async fn take_over_progress(config: &HaConfig, store: &Store, catalog: &Catalog, client: &Client) {
    let slaves = ha::registered_replicas(config, client).await.into_iter().filter(|it| it.0 != MASTER_ID);
    for (slave, address) in slaves {
        match ask(config, store, &config.for_replicas(client.clone()), &address).await {
            Ok((log, progress)) => {
                let begin = log.start;
                if begin > store.min_offset() {
                    let effect = "where this master has older messages to deliver, those of the slave come twice";
                    tracing::info!(slave = slave.get(), begin, effect, "the slave's log begins later than this one");
                }
                #[expect(clippy::disallowed_methods, reason = "it compares two logs")]
                let has_from = |topic: &str, queue_id, offset: i64| {
                    let (min, _) = store.queue_bounds(topic, queue_id).unwrap_or_default();
                    has_message(&log, log_position(store.entries(topic, queue_id, offset.max(min), 1)).get())
                };
                let offsets = catalog.edit(|own| take(own, progress, has_from));
                tracing::info!(slave = slave.get(), offsets, "took over what the slave has kept for this master");
            }
            Err(error) => {
                let effect = "what it has delivered for this master may come twice";
                tracing::warn!(
                    slave = slave.get(),
                    %error,
                    effect,
                    "cannot take over what a slave has kept for this master"
                );
            }
        }
    }
}

/// Whether a slave's log has the message at `position`, which is [`Offset::MAX`] if there is no such message. A slave
/// that has not copied a queue's messages yet takes them for expired.
fn has_message(log: &Range<Offset>, position: Offset) -> bool {
    position == Offset::MAX || log.contains(&position)
}

/// Returns where the slave's log begins and ends, and its progress.
async fn ask(
    config: &HaConfig,
    store: &Store,
    client: &Client,
    slave: &str,
) -> Result<(Range<Offset>, DeliveryProgress), String> {
    let progress = async {
        let log = ask_log(client, slave).await?;
        // The offsets of other queues would take groups past messages that they have not read.
        if !is_copy(config, store, client, slave, log.clone()).await? {
            return Err("its log is no copy of this one".to_owned());
        }
        Ok((log, ask_progress(client, slave).await.map_err(|it| it.to_string())?))
    };
    tokio::time::timeout(LONGEST, progress).await.unwrap_or_else(|_| Err(format!("no answer within {LONGEST:?}")))
}

async fn ask_log(client: &Client, slave: &str) -> Result<Range<Offset>, String> {
    let question = Frame::request(request::GET_BROKER_RUNTIME_INFO);
    let answer = client.call(slave, question, LONGEST).await.map_err(|it| it.to_string())?;
    let figures: KvTable = proto::json::from_slice(&answer.body).unwrap_or_default();
    let offset = |key: &str| figures.table.get(key).and_then(|it| it.parse::<Offset>().ok());
    let ends = offset("commitLogMinOffset").zip(offset("commitLogMaxOffset"));
    let (begin, end) = ends.ok_or_else(|| format!("it does not tell where its log ends: {:?}", answer.remark))?;
    Ok(begin..end)
}

/// Whether a slave's log is a part of this one, as far as its last bytes tell. The slave may not know that itself: it
/// may have started while this master was away.
async fn is_copy(
    config: &HaConfig,
    store: &Store,
    client: &Client,
    slave: &str,
    log: Range<Offset>,
) -> Result<bool, String> {
    let ask = async |question| client.call(slave, question, LONGEST).await.map_err(|it| it.to_string());
    let Range { start: begin, end } = log;
    if end <= begin.max(0) {
        return Ok(true);
    }
    let mut at = (end - COMPARED_BYTES).max(begin).max(store.min_offset());
    if end > store.max_offset() || at >= end {
        return Ok(false);
    }
    while at < end {
        let (broker_name, size) = (config.broker_name.clone(), i32::try_from(end - at).unwrap_or(i32::MAX));
        let question = ReadLogRequest { broker_name, offset: at, size, epoch: Epoch::NONE, epoch_start: 0 };
        let answer = ask(Frame::request(request::BATON_READ_LOG).with_header(&question)).await?;
        let holds = || store.holds(at, &answer.body).map_err(|it| it.to_string());
        match answer.code {
            response::SUCCESS if !answer.body.is_empty() && holds()? => at += answer.body.len() as Offset,
            response::SUCCESS => return Ok(false),
            // RocketMQ's slaves do not know this request.
            response::REQUEST_CODE_NOT_SUPPORTED => return Ok(true),
            code => return Err(format!("code {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
    Ok(true)
}

/// Returns the number of consumer offsets that were taken. `has_from` says whether the slave has the messages of a
/// topic and queue from a queue offset on. A slave whose log begins later has passed messages without reading them.
///
/// How far the slave has read the records of a RocketMQ master's pops is not taken. Only its own process knows what it
/// found there, so this master has to read them itself.
fn take(own: &mut Progress, progress: DeliveryProgress, has_from: impl Fn(&str, i32, i64) -> bool) -> usize {
    let has_unread = |group: &str, topic: &str, queue_id| {
        has_from(topic, queue_id, own.offsets().get(group, topic, queue_id).unwrap_or(0))
    };
    let OffsetFile { offset_table: mut offsets, pop_table, .. } = progress.offsets.unwrap_or_default();
    for (key, queues) in &mut offsets {
        queues.retain(|queue_id, _| match proto::topic::split_key(key) {
            None | Some((_, REVIVE_GROUP)) => false,
            // The offsets of half messages and of their ends are valid only together.
            Some((_, TRANSACTION_GROUP)) => has_unread(TRANSACTION_GROUP, TRANS_HALF_TOPIC, 0),
            Some((topic, group)) => has_unread(group, topic, *queue_id),
        });
    }
    let taken = own.advance(offsets, pop_table);
    let delays = progress.delays.unwrap_or_default();
    for (level, offset) in delays.offset_table {
        if has_from(SCHEDULE_TOPIC, level.saturating_sub(1), own.delays().get(level)) {
            own.delivered(level, offset);
        }
    }
    let TimerProgress { delivered, first_open, .. } = *own.delays().timers();
    let timers = delays.timers.or(progress.timers).filter(|it| it.delivered > delivered);
    if let Some(timers) = timers.filter(|_| has_from(TIMER_TOPIC, 0, first_open.unwrap_or(0))) {
        own.change_timers(|it| *it = timers);
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{InFlightRun, PopProgress};
    use proto::body::DelayOffsetTable;
    use proto::timer::TimerRank;

    #[test]
    fn a_slave_has_read_no_message_before_its_log_or_behind_it() {
        let has = |position| has_message(&(100..200), position);
        assert_eq!([99, 100, 199, 200, Offset::MAX].map(has), [false, true, true, false, true]);
    }

    #[test]
    fn a_master_takes_only_what_is_further_than_its_own() {
        let mut own = Progress::default();
        own.commit("G", "T", 0, 12);
        own.commit("G", "T", 1, 3);
        own.delivered(1, 5);
        let timers = |ms| TimerProgress { delivered: (TimerRank::before(ms), 1), ..TimerProgress::default() };
        let progress = |ms| DeliveryProgress {
            offsets: Some(OffsetFile {
                offset_table: [
                    ("T@G".to_owned(), [(0, 7), (1, 9), (2, 1)].into()),
                    (format!("R@{REVIVE_GROUP}"), [(0, 5)].into()),
                ]
                .into(),
                ..OffsetFile::default()
            }),
            delays: Some(DelayOffsetTable { offset_table: [(1, 4), (2, 6)].into(), ..DelayOffsetTable::default() }),
            timers: Some(timers(ms)),
        };
        let before = own.delays().clone();
        assert_eq!(
            take(&mut own, progress(2_000), |_, _, _| false),
            0,
            "the slave lacks what this master has to deliver"
        );
        assert_eq!(*own.delays(), before);
        assert_eq!(take(&mut own, progress(2_000), |_, _, _| true), 2);
        assert_eq!(own.offsets().of("G", "T"), [(0, 12), (1, 9), (2, 1)].into());
        assert_eq!(own.offsets().get(REVIVE_GROUP, "R", 0), None, "it reads the records of pops itself");
        assert_eq!([1, 2].map(|level| own.delays().get(level)), [5, 6]);
        assert_eq!(take(&mut own, progress(1_000), |_, _, _| true), 0);
        assert_eq!(*own.delays().timers(), timers(2_000));
    }

    #[test]
    fn a_master_takes_the_pops_of_a_slave_that_still_waits_for_what_the_master_has_finished() {
        let taken = |in_flight: &[(i64, i64)]| {
            let mut own = Progress::default();
            own.commit("G", "T", 0, 5);
            let in_flight =
                in_flight.iter().map(|&(offset, count)| InFlightRun { offset, count, ..Default::default() });
            let popped = PopProgress { next: 1000, in_flight: in_flight.collect(), ..PopProgress::default() };
            let offsets = OffsetFile {
                offset_table: [("T@G".to_owned(), [(0, 0)].into())].into(),
                pop_table: [("T@G".to_owned(), [(0, popped)].into())].into(),
                ..OffsetFile::default()
            };
            take(&mut own, DeliveryProgress { offsets: Some(offsets), delays: None, timers: None }, |_, _, _| true);
            let in_flight = own.offsets().popped().flat_map(|it| &it.4.in_flight).map(|it| (it.offset, it.count));
            (own.offsets().get("G", "T", 0), in_flight.collect::<Vec<_>>())
        };
        assert_eq!(taken(&[(0, 2)]), (Some(1000), vec![]));
        assert_eq!(taken(&[(0, 7), (900, 1)]), (Some(5), vec![(5, 2), (900, 1)]));
    }
}
