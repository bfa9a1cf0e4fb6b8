//! Copies messages whose invisible time is over to the retry topic of their group, which the group pops too.
//!
//! A message is done when its copy is confirmed (S3). If the master dies before, its successor makes the copy.

use crate::Pops;
use crate::message::retried;
use crate::state::PopState;
use crate::table::{Due, DueMessage};
use catalog::retry_topics::{recorded_owner, with_owner};
use catalog::{Change, Settings};
use config::error::ChangeError;
use config::quotas::copy_budget;
use groups::{GroupQueue, created_for, retry_topics};
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use proto::body::{SkipReason, TopicConfig};
use proto::message::{Message, Record};
use proto::topic::RETRY_PREFIX;
use queues::{AppendError, Appends, Mastership, RETRY, Writer};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use timers::append_or_send;

/// Messages that one round copies.
const BATCH: usize = 256;
/// Bytes after which a round ends. A planned change waits for it.
const BATCH_BYTES: usize = copy_budget::PER_PERIOD;
/// Copies gather up to so many bytes for one append. The first append starts a flush, and later ones need another.
const APPEND_BYTES: usize = 256 << 10;
/// Pause while a group does not exist. An operator may create it again.
const GROUP_RETRY: Duration = Duration::from_secs(60);

static ERRORS: LogLimiter = LogLimiter::new();

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error("the retry topic cannot be created: {0}")]
    Topic(#[from] ChangeError),
    #[error("the retry topic cannot be created")]
    SameTopic,
    #[error("the group does not exist: create it, or delete its offsets too")]
    NoGroup,
}

impl CopyError {
    fn pause(&self) -> Duration {
        if matches!(self, CopyError::NoGroup) { GROUP_RETRY } else { RETRY }
    }
}

/// Does what is due. Returns the pause until the next message is due.
pub(crate) async fn round(pops: &Arc<Pops>, mastership: &Arc<Mastership>, state: &PopState) -> Duration {
    if !may_copy(pops) {
        return Duration::from_millis(pops.redeliveries.lock().renewed_in(monotonic_ms()));
    }
    let Due { messages, free } = state.with_table(|table| table.due(wall_ms(), BATCH));
    for queue in free {
        pops.held.wake(&queue);
    }
    if !messages.is_empty() {
        copy_all(pops, mastership, state, messages).await;
    }
    let next = state.with_table(|it| it.next_due());
    next.map_or(Duration::MAX, |at| Duration::from_millis((at - wall_ms()).max(0) as u64))
}

/// A pop of a few bytes may cause a copy of megabytes.
fn may_copy(pops: &Pops) -> bool {
    let load = pops.replica.log_load();
    pops.redeliveries.lock().has_room(monotonic_ms(), load)
}

/// The name and the queue of a retry topic. `None` if the message's topic is gone.
type RetryQueue = Option<(String, i32)>;

/// What became of the messages of a round.
#[derive(Default)]
struct Round {
    done: Vec<DueMessage>,
    /// With the pauses before the next attempts.
    failed: Vec<(DueMessage, Duration)>,
    copies: Appends,
}

impl Round {
    /// Appends the copies of these messages, at once if it can.
    fn append(&mut self, pops: &Pops, writer: &Writer, gathered: Vec<(DueMessage, Message)>) {
        let (originals, copies): (Vec<_>, Vec<_>) = gathered.into_iter().unzip();
        if copies.len() > 1
            && !pops.replica.is_acting_master()
            && let Ok(append) = writer.append(&copies)
        {
            self.copies.add(append);
            return self.done.extend(originals);
        }
        // One of them may be illegal, or a file of the log too small for all.
        for (due, copy) in originals.into_iter().zip(copies) {
            match append_or_send(&pops.replica, writer, copy, Some(&due.queue.group)) {
                Ok(append) => append.into_iter().for_each(|append| self.copies.add(append)),
                Err(AppendError::Illegal(why)) => {
                    let (topic, queue, offset) = (&due.queue.topic, due.queue.queue_id, due.offset);
                    tracing::error!(%topic, queue, offset, why, "a popped message cannot be delivered again");
                    pops.groups.skip(&due.queue, offset..offset + 1, SkipReason::Lost);
                }
                Err(not_now) => {
                    self.fail(due, &not_now.into());
                    continue;
                }
            }
            self.done.push(due);
        }
    }

    fn fail(&mut self, due: DueMessage, error: &CopyError) {
        let (group, topic) = (&due.queue.group, &due.queue.topic);
        ERRORS.log(|_| tracing::warn!(%group, %topic, %error, "popped messages cannot be delivered again yet"));
        self.failed.push((due, error.pause()));
    }
}

async fn copy_all(pops: &Arc<Pops>, mastership: &Arc<Mastership>, state: &PopState, messages: Vec<DueMessage>) {
    let (mut prepared, mut created) = (Vec::with_capacity(messages.len()), BTreeMap::new());
    for due in messages {
        let retry = ensure_retry_topic(pops, &due, &mut created).await;
        prepared.push((due, retry));
    }
    // Old messages come from the disk, and each may have megabytes.
    let (appending, held) = (pops.clone(), mastership.clone());
    let appended = node::task::blocking(move || append_all(&appending, &held.writer, prepared)).await;
    let Ok(Round { done, failed, copies }) = appended else { return };
    if !mastership.writer.all_confirmed(&copies).await {
        // The mastership has ended. The next one knows what is in flight.
        return;
    }
    let now = wall_ms();
    state.with_table(|table| {
        done.iter().for_each(|due| table.copied(due));
        failed.iter().for_each(|(it, pause)| table.not_copied(it, now + pause.as_millis() as i64));
    });
}

fn append_all(pops: &Pops, writer: &Writer, prepared: Vec<(DueMessage, Result<RetryQueue, CopyError>)>) -> Round {
    let (mut round, mut gathered) = (Round::default(), Vec::new());
    let (mut bytes, mut appended_bytes) = (0, 0);
    for (due, retry) in prepared {
        if bytes >= BATCH_BYTES || !may_copy(pops) {
            round.failed.push((due, Duration::ZERO));
            continue;
        }
        match retry.and_then(|retry| copy(pops, &due, retry)) {
            Ok(Some(copy)) => {
                bytes += copy.encoded_size();
                gathered.push((due, copy));
            }
            Ok(None) => round.done.push(due),
            Err(error) => round.fail(due, &error),
        }
        if bytes - appended_bytes >= APPEND_BYTES {
            round.append(pops, writer, std::mem::take(&mut gathered));
            appended_bytes = bytes;
        }
    }
    round.append(pops, writer, gathered);
    round
}

/// How many queues the topic of a popped message has. `None` if the topic is gone, and its messages with it. If only
/// the group is gone, its offsets may be there still, and so are its messages.
fn queues(settings: &Settings, popped: &GroupQueue) -> Result<Option<i32>, CopyError> {
    let Some(config) = settings.topics.config(&popped.topic) else { return Ok(None) };
    match settings.groups.get(&popped.group) {
        Some(_) => Ok(Some(config.read_queue_nums)),
        None => Err(CopyError::NoGroup),
    }
}

/// The retry topic for a message, and the queue of its copy. `None` if the message's topic is gone. `created` has the
/// topics that this round had to create, and whether that worked.
async fn ensure_retry_topic(
    pops: &Pops,
    due: &DueMessage,
    created: &mut BTreeMap<String, bool>,
) -> Result<RetryQueue, CopyError> {
    let replica = &pops.replica;
    let (group, topic) = (&due.queue.group, &due.queue.topic);
    let Some(queues) = queues(&replica.catalog.settings(), &due.queue)? else { return Ok(None) };
    let queues = if replica.live().use_separate_retry_queue { queues.max(1) } else { 1 };
    // What was popped from a retry topic stays there.
    let retry = match topic.starts_with(RETRY_PREFIX) {
        true => topic.to_string(),
        false => retry_topics(replica, group, topic).swap_remove(0),
    };
    if !replica.is_master() {
        // The master that takes the copy creates the retry topic.
        return Ok(Some((retry, 0)));
    }
    let known = replica.catalog.settings().topics.get(&retry).cloned();
    let is_free = || {
        let is_alone = || replica.catalog.groups_of(&retry).iter().all(|reader| **reader == **group);
        groups::has_retry_owners(replica) && recorded_owner(&replica.catalog.settings(), &retry).is_none() && is_alone()
    };
    let change = match &known {
        None => Some(Change::CreateTopic(created_for(replica, group, retry.clone(), queues))),
        // A topic from an older release gets its owner, unless other groups have retries there.
        Some(known) if retry != **topic && is_free() => {
            let owned = with_owner(TopicConfig::clone(&known.config), group);
            (owned != *known.config).then(|| Change::SetAttributes(retry.clone(), owned.attributes))
        }
        Some(_) => None,
    };
    if change.is_some()
        || known.as_ref().is_some_and(|topic| !pops.topics.is_queue_replicated(&retry, 0, topic.created))
    {
        match created.get(&retry) {
            Some(true) => {}
            Some(false) => return Err(CopyError::SameTopic),
            None => {
                let changed = pops.topics.change(Vec::from_iter(change)).await;
                created.insert(retry.clone(), changed.is_ok());
                changed?;
            }
        }
    }
    let queues = known.map_or(queues, |it| it.config.read_queue_nums).max(1);
    let queue_id = if replica.live().use_separate_retry_queue { due.queue.queue_id % queues } else { 0 };
    Ok(Some((retry, queue_id)))
}

/// Makes the copy of a message. `None` if there is nothing to deliver any more.
fn copy(pops: &Pops, due: &DueMessage, retry: RetryQueue) -> Result<Option<Message>, CopyError> {
    let replica = &pops.replica;
    let Some((retry, queue_id)) = retry else { return Ok(None) };
    let source = replica.queues.get(&due.queue.topic, due.queue.queue_id);
    let is_complete = !replica.is_master() || replica.has_caught_up();
    let is_beyond_end = due.offset >= source.end();
    if is_beyond_end && !is_complete {
        return Err(AppendError::NotNow("this master's log is not confirmed yet".to_owned()).into());
    }
    // Another replica may have what this disk cannot read. If none has it, a filler soon takes its place (`repair`).
    let record = source.record(due.offset).map_err(|error| AppendError::NotNow(error.to_string()))?;
    let (offsets, first) = (due.offset..due.offset + 1, source.first());
    if record.is_none() && (is_beyond_end || due.offset < first) {
        pops.groups.skip_gaps(&due.queue, &source.gaps_before(offsets.start, first.min(offsets.end)));
        return Ok(None);
    }
    pops.redeliveries.lock().spend(record.as_deref().map_or(0, <[u8]>::len));
    let record = record.as_deref().and_then(|bytes| Record::decode(bytes).ok());
    if record.is_none() {
        pops.groups.skip(&due.queue, offsets, SkipReason::Lost);
    }
    Ok(record.map(|record| retried(&record, due, retry, queue_id, replica.store_host)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Stamp;
    use proto::Epoch;

    #[test]
    fn messages_of_a_group_that_is_gone_are_kept_until_their_topic_is_gone_too() {
        let mut settings = Settings::default();
        let at = Stamp { epoch: Epoch(1), settings: 1, now_ms: 1 };
        let popped = GroupQueue { topic: "T".into(), group: "G".into(), queue_id: 0 };
        settings.apply(Change::PutTopic(catalog::topics::derived("T".into(), 4)), at);
        assert!(matches!(queues(&settings, &popped), Err(error @ CopyError::NoGroup) if error.pause() == GROUP_RETRY));
        settings.apply(Change::PutGroup(catalog::groups::auto_created("G")), at);
        assert!(matches!(queues(&settings, &popped), Ok(Some(4))));
        settings.apply(Change::RemoveTopic("T".into()), at);
        assert!(matches!(queues(&settings, &popped), Ok(None)));
    }
}
