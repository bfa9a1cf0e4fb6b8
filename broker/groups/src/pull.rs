//! Reads messages from one queue, with long polling. Begin with [`Groups::pull`].
//!
//! Every replica serves confirmed messages (S3), because a client's route may be old. With `slaveReadEnable` clients
//! are even sent to slaves.

mod check;
pub(crate) mod decision;
mod replica_choice;

use crate::caller::Caller;
use crate::clients::subscriptions::Subscription;
use crate::filter::subscription::TAG;
use crate::long_polling::NewestPull;
use crate::other_members::OtherMembers;
use crate::own_retries::OwnRetries;
use crate::read_filter::ReadFilter;
use crate::reads::Reader;
use crate::settings::is_reader;
use crate::{GroupQueue, Groups, lite_pull, long_polling, page_cache};
use catalog::ReadFrom;
use check::{Checked, check};
use config::counters::statistics::QueueRead;
use config::error::OperationError;
use decision::{MasterCertainty, PullDecision, PullOutcome, PullWait, ReadAuthority, decide, master_may_have};
use node::clock::monotonic_ms;
use proto::body::SubscriptionGroupConfig;
use proto::{BrokerId, MASTER_ID, Millis};
use queues::{
    Commit, DISPATCH_TIMEOUT, Eventual, Gap, GetResult, GetStatus, MessageBytes, Outcome, QueueState, ReadLimit,
    Replica,
};
use replica_choice::ReadableReplicas;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A waiting pull reads the queue again this often, even if it is not woken, as in Java.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two checks whether there is memory for the response.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a pull waits for the first heartbeat of its consumer.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(1);
/// Heartbeats of its client after which a pull waits no longer. An unauthenticated peer may send thousands of both.
const MAX_HEARTBEATS: usize = 10;
/// See [`PullWait::Briefly`].
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// Reads in a row that may find only unwanted messages. Then the consumer hears how far the pull has come. If its
/// connection broke before that, the next pull would begin at the same offset.
const MAX_FILTERED_READS: usize = 64;
/// Bytes of messages for a connection that leaves too much unread. With its header, such a response is so small
/// that it is always sent.
pub const SMALL_READ: usize = 32 << 10;
/// How long a pull beyond the end of its queue waits for the master's next lease. Heartbeats are more frequent.
const LEASE_WAIT: Duration = Duration::from_secs(1);
/// How long a pull that does not wait for messages waits for a block of a pack. Java's tools hang up after 3 s.
const BLOCK_WAIT: Duration = Duration::from_millis(2_500);
/// No queue has a message at this offset, so a group that an operator has moved is never there.
const NO_OFFSET: i64 = -1;

#[derive(Clone)]
pub struct PullRequest {
    pub group: String,
    pub topic: String,
    pub queue_id: i32,
    pub offset: i64,
    pub max_messages: i32,
    /// How far the group has consumed the queue.
    pub commit: Option<i64>,
    /// How long the pull may wait for a message.
    pub wait_ms: Option<i64>,
    pub expression_type: Option<String>,
    /// Without an expression, the subscription in the consumer's heartbeats counts.
    pub expression: Option<String>,
    pub subscription_version: i64,
}

/// A pull that passed its checks.
struct Pull {
    caller: Arc<dyn Caller>,
    request: PullRequest,
    topic: Arc<str>,
    group: Arc<SubscriptionGroupConfig>,
    filter: ReadFilter,
    subscription: Option<Arc<Subscription>>,
    arrived: Millis,
}

impl Checked {
    fn of(self, caller: &Arc<dyn Caller>, request: PullRequest) -> Pull {
        let Checked { topic, group, filter, subscription } = self;
        Pull { caller: caller.clone(), request, topic, group, filter, subscription, arrived: monotonic_ms() }
    }
}

pub const NO_MEMORY: &str = "no memory for the answer: peers leave too much unread";

/// The response to a pull.
pub struct Pulled {
    pub outcome: PullOutcome,
    pub cause: PullCause,
    /// Where the consumer goes on, and at which replica.
    pub next_offset: i64,
    pub next_replica: BrokerId,
    pub bounds: Range<i64>,
    pub group_sys_flag: Option<i32>,
    pub messages: Vec<MessageBytes>,
}

pub enum PullCause {
    Read(GetStatus),
    /// An operator has moved the group, or it has read messages that an election has lost.
    Reset,
    /// See [`NO_MEMORY`]. The client asks for the messages again.
    NoMemory,
}

/// The result of one read of the queue.
enum ReadAttempt {
    Ready(Pulled),
    /// There is no memory for the messages, because peers leave too much unread. The response does not have them.
    Postponed(Pulled),
    /// The queue has nothing for the consumer yet. Read again from `next`.
    Nothing {
        next: i64,
        response: Pulled,
        wait: PullWait,
    },
}

impl ReadAttempt {
    /// Whether there are messages that this replica could not read.
    fn is_unread(&self) -> bool {
        matches!(
            self,
            ReadAttempt::Nothing { response: Pulled { cause: PullCause::Read(GetStatus::OffsetFoundNull), .. }, .. }
        )
    }

    /// The response to a pull that does not wait for messages.
    fn at_once(self) -> Result<Pulled, OperationError> {
        match self {
            ReadAttempt::Ready(response) | ReadAttempt::Nothing { response, .. } => Ok(response),
            ReadAttempt::Postponed(_) => Err(OperationError::Busy(NO_MEMORY.into())),
        }
    }
}

impl Groups {
    /// Serves a pull of a group that exists, or refuses it.
    pub fn pull(self: &Arc<Self>, caller: &Arc<dyn Caller>, request: PullRequest) -> Outcome<Pulled> {
        let may_wait = request.wait_ms.is_some();
        match check(self, caller.id(), &request) {
            Ok(checked) => checked.of(caller, request).start(self),
            Err(refused) if may_wait && lacks_heartbeat(&refused) => after_heartbeat(self, caller, request),
            Err(refused) => Err(refused),
        }
    }
}

/// Whether a pull was refused because the broker does not know the consumer's subscription, or only an older one.
fn lacks_heartbeat(refused: &OperationError) -> bool {
    matches!(refused, OperationError::SubscriptionMissing(_) | OperationError::SubscriptionOutdated(_))
}

/// Serves a pull after its consumer's heartbeat. The pull may come first if the broker has just started, or if the
/// subscription is new or has changed. It changes whenever a consumer gets other queues. A refused consumer would pause
/// for seconds.
fn after_heartbeat(groups: &Arc<Groups>, caller: &Arc<dyn Caller>, request: PullRequest) -> Outcome<Pulled> {
    let (groups, caller, mut request) = (groups.clone(), caller.clone(), request);
    Eventual::later(async move {
        let deadline = Instant::now() + HEARTBEAT_WAIT;
        let mut heartbeats = 0;
        loop {
            // Register for the notification before the check, so that no heartbeat in between is missed.
            let mut heartbeat = std::pin::pin!(caller.heartbeat_received().notified());
            heartbeat.as_mut().enable();
            let in_time = match check(&groups, caller.id(), &request) {
                Ok(checked) => return checked.of(&caller, request).start(&groups)?.wait().await,
                Err(refused) if !lacks_heartbeat(&refused) || heartbeats == MAX_HEARTBEATS => return Err(refused),
                Err(refused) => tokio::time::timeout_at(deadline, heartbeat).await.map_err(|_| refused),
            };
            if let Err(refused) = in_time {
                // The consumer would also drop what other members want.
                let others = OtherMembers::whatever_it_reads(&groups, caller.id(), &request.group, &request.topic);
                match without_tags(&request, &refused) {
                    Some(for_all) if !others.differ() => request = for_all,
                    _ => return Err(refused),
                }
            }
            heartbeats += 1;
        }
    })
}

/// The pull of all messages, for a consumer whose newest tags the broker does not know. Java's consumer may fail to
/// send the heartbeat with them, and sends the next one after 30 s. Consumers drop messages with other tags themselves.
fn without_tags(request: &PullRequest, refused: &OperationError) -> Option<PullRequest> {
    let wants_tags = request.expression_type.as_deref() == Some(TAG);
    (matches!(refused, OperationError::SubscriptionOutdated(_)) && wants_tags)
        .then(|| PullRequest { expression: Some(String::new()), ..request.clone() })
}

impl Pull {
    /// Stores how far the group has consumed the queue. A slave forwards it to the master if there is one.
    fn commit(&self, groups: &Groups, commit_offset: i64) {
        let replica = &groups.replica;
        let PullRequest { group, topic, queue_id, .. } = &self.request;
        // Each offset takes memory, here and on every slave. A pull may name any light queue.
        if !replica.has_queue(topic, *queue_id) {
            return;
        }
        let commit_offset =
            groups.commit_before_fork(Commit { group, topic, queue_id: *queue_id, offset: commit_offset });
        if replica.is_master() || replica.is_slave_without_master() {
            groups.commit_for_consumer(group, topic, *queue_id, commit_offset);
            return;
        }
        replica.peers.commit(replica, Commit { group, topic, queue_id: *queue_id, offset: commit_offset });
    }

    fn start(self, groups: &Arc<Groups>) -> Outcome<Pulled> {
        let request = &self.request;
        // A consumer that reads ahead may commit the very offset to which it was moved. That must not end the reset.
        let is_reset = || groups.replica.catalog.is_reset(&request.group, &request.topic, request.queue_id);
        if let Some(offset) = request.commit.filter(|offset| *offset >= 0 && !is_reset()) {
            self.commit(groups, offset);
        }
        let end = || groups.replica.queues.get(&self.topic, request.queue_id).end();
        if !groups.replica.is_master() || request.offset <= end() {
            if request.commit.is_none() {
                let PullRequest { ref group, ref topic, queue_id, offset, .. } = *request;
                lite_pull::note_beginning(groups, Commit { group, topic, queue_id, offset });
            }
            return self.read(groups);
        }
        // The consumer may have read on at a successor, of which this master knows nothing (S5).
        let groups = groups.clone();
        Eventual::later(async move {
            let _or_unsure = tokio::time::timeout(LEASE_WAIT, groups.replica.until_confirmed_for(self.arrived)).await;
            self.read(&groups)?.wait().await
        })
    }

    fn read(self, groups: &Arc<Groups>) -> Outcome<Pulled> {
        let request = &self.request;
        if request.wait_ms.is_none() {
            return self.read_once(groups);
        }
        let (next, response) = match self.try_read(groups, request.offset) {
            ReadAttempt::Ready(response) => return Ok(Eventual::Ready(response)),
            ReadAttempt::Postponed(response) => (request.offset, response),
            ReadAttempt::Nothing { next, response, .. } => (next, response),
        };
        let Some(permit) = groups.long_polling.permit(self.caller.id()) else {
            return Ok(Eventual::Ready(response));
        };
        let groups = groups.clone();
        Eventual::later(async move {
            let _permit = permit;
            Ok(self.wait(&groups, next).await)
        })
    }

    /// Responds to a pull that does not wait for messages. A producer may have its response before the queue has the
    /// message, so a master that finds nothing reads again once its queues are complete.
    fn read_once(self, groups: &Arc<Groups>) -> Outcome<Pulled> {
        // Ask this before the read, because the queue may get the message in between.
        let undispatched = groups.replica.undispatched();
        let attempt = self.try_read(groups, self.request.offset);
        if attempt.is_unread() && !groups.replica.queues.pack_table().is_empty() {
            return Eventual::later(self.read_after_block(groups.clone()));
        }
        let (Some(end), ReadAttempt::Nothing { .. }) = (undispatched, &attempt) else {
            return attempt.at_once().map(Eventual::Ready);
        };
        let groups = groups.clone();
        Eventual::later(async move {
            groups.replica.wait_dispatched(end, DISPATCH_TIMEOUT).await;
            self.try_read(&groups, self.request.offset).at_once()
        })
    }

    /// Tools take a response without messages for the end of the queue, so this pull is refused if its pack stays away.
    async fn read_after_block(self, groups: Arc<Groups>) -> Result<Pulled, OperationError> {
        let PullRequest { queue_id, offset, .. } = self.request;
        let queue = groups.replica.queues.get(&self.topic, queue_id);
        let _or_late = tokio::time::timeout(BLOCK_WAIT, queue.until_block_is_tried(offset)).await;
        let attempt = self.try_read(&groups, offset);
        if attempt.is_unread() && queue.awaits_block(offset) {
            return Err(OperationError::Unavailable(
                "these messages are in a pack that is not read yet; ask again".into(),
            ));
        }
        attempt.at_once()
    }

    /// Waits until the queue has a wanted message or the time is up. Unwanted messages only move the offset on.
    async fn wait(self, groups: &Groups, mut offset: i64) -> Pulled {
        let limit = match groups.replica.live().long_polling_enable {
            true => long_polling::max_wait(self.request.wait_ms.unwrap_or(0)),
            false => Duration::from_millis(groups.replica.live().short_polling_time_mills),
        };
        let mut newest_pull = self.replace_older_pull(groups);
        let began = Instant::now();
        let mut deadline = began + limit;
        let wait_at = |offset| groups.long_polling.wait_at(&self.topic, self.request.queue_id, offset);
        let mut waiting_pull = wait_at(offset);
        let mut filtered_reads = 0;
        loop {
            if !waiting_pull.waits_for(offset) {
                waiting_pull = wait_at(offset);
            }
            // A pull may already wait where an operator moves its group. The consumer is told all the same, because it
            // still has the messages from before.
            if let Some(moved) = self.moved(groups, NO_OFFSET) {
                return moved;
            }
            let (mut recheck_at, mut lacks_memory) = (Instant::now() + RECHECK_INTERVAL, false);
            let attempt = self.try_read(groups, offset);
            self.filter.shrink();
            let response = match attempt {
                ReadAttempt::Postponed(response) => {
                    (recheck_at, lacks_memory) = (deadline, true);
                    response
                }
                ReadAttempt::Ready(response) if response.outcome != PullOutcome::Retry => return response,
                ReadAttempt::Ready(filtered) => {
                    let next = filtered.next_offset;
                    filtered_reads += 1;
                    if next > offset && filtered_reads == MAX_FILTERED_READS {
                        return filtered;
                    }
                    if next > offset {
                        offset = next;
                        tokio::task::yield_now().await;
                        continue;
                    }
                    Pulled { outcome: PullOutcome::NotFound, ..filtered }
                }
                ReadAttempt::Nothing { next, response, wait } => {
                    offset = next;
                    if wait == PullWait::Briefly {
                        deadline = deadline.min(began + SHORT_WAIT);
                    }
                    response
                }
            };
            if groups.long_polling.is_closed() {
                return response;
            }
            tokio::select! {
                biased;
                () = waiting_pull.woken(), if !lacks_memory => {}
                () = self.memory(), if lacks_memory => {}
                () = replaced(newest_pull.as_mut()) => return response,
                () = tokio::time::sleep_until(recheck_at.min(deadline)) => {}
            }
            if Instant::now() >= deadline || self.has_old_filter(groups) {
                return response;
            }
            filtered_reads = 0;
        }
    }

    /// Whether the consumer has changed its subscription since. This pull would pass messages that it wants now.
    fn has_old_filter(&self, groups: &Groups) -> bool {
        let Some(own) = &self.subscription else { return false };
        let clients = groups.clients.lock();
        let consumers = clients.consumers(&self.request.group);
        let present = consumers.and_then(|consumers| consumers.subscription(self.caller.id(), &self.topic));
        present.is_some_and(|present| !Arc::ptr_eq(&present.to, own))
    }

    /// Ends when there is memory for a response.
    async fn memory(&self) {
        while self.caller.lacks_memory() {
            tokio::time::sleep(ROOM_CHECK_INTERVAL).await;
        }
    }

    /// Registers this pull as its reader's newest, and ends the one that waits already. `None` for broadcasting groups:
    /// all their members read every queue, and behind a proxy they share a connection.
    fn replace_older_pull(&self, groups: &Groups) -> Option<NewestPull> {
        let request = &self.request;
        let broadcasting = groups.clients.lock().consumers(&request.group).is_some_and(|it| it.is_broadcasting());
        let (group, topic) = (request.group.clone(), self.topic.clone());
        let reader =
            long_polling::PullSource { connection: self.caller.id(), group, topic, queue_id: request.queue_id };
        (!broadcasting).then(|| groups.long_polling.replace(reader))
    }

    /// Tells a consumer where an operator has moved its group, or where lost messages begin. `None` if it may read at
    /// `offset`.
    fn moved(&self, groups: &Groups, offset: i64) -> Option<Pulled> {
        let PullRequest { group, topic, queue_id, .. } = &self.request;
        let read_from = groups.replica.catalog.edit(|progress| progress.read_from(group, topic, *queue_id, offset));
        let fork = groups.fork_before_pull(Commit { group, topic, queue_id: *queue_id, offset }, self.caller.id());
        let next_offset = match read_from {
            ReadFrom::Asked => fork?,
            ReadFrom::Reset => {
                // If this is a slave, the master learns that the reset has taken effect.
                self.commit(groups, offset);
                return None;
            }
            ReadFrom::Moved(to) => to,
        };
        let (min_offset, max_offset) = groups.replica.queues.get(topic, *queue_id).bounds().unwrap_or((0, 0));
        Some(Pulled {
            outcome: PullOutcome::Moved,
            cause: PullCause::Reset,
            next_offset,
            next_replica: MASTER_ID,
            bounds: min_offset..max_offset,
            group_sys_flag: None,
            messages: Vec::new(),
        })
    }

    fn try_read(&self, groups: &Groups, offset: i64) -> ReadAttempt {
        let replica = &groups.replica;
        if let Some(moved) = self.moved(groups, offset) {
            return ReadAttempt::Ready(moved);
        }
        let max_messages =
            (self.request.max_messages.max(1) as usize).min(replica.live().max_transfer_count_on_message_in_memory);
        let max_bytes = match self.caller.lacks_memory() {
            true => replica.live().max_transfer_bytes_on_message_in_memory.min(SMALL_READ),
            false => replica.largest_read(),
        };
        groups.retry_readers.pulls(&self.request.group, &self.topic);
        // Before the read: queues that are complete afterwards may have lacked the consumer's offset during it.
        let (authority, view) = read_authority(replica);
        let began = Instant::now();
        let others = OtherMembers::of(groups, self.caller.id(), &self.request.group, &self.topic, &self.filter);
        let mut found = others.read(&self.filter, offset, |filter| {
            let own = OwnRetries { filter, topic: &self.topic, group: &self.request.group };
            let limit = ReadLimit { messages: max_messages, bytes: max_bytes };
            replica.queues.get(&self.topic, self.request.queue_id).read(&self.request.group, offset, limit, &own)
        });
        if let Some(end) = self.barrier(groups).map(|barrier| barrier.max(offset))
            && found.next_begin_offset > end
            && offset >= found.min_offset
        {
            found.end_at(offset, end);
        }
        let found_messages = if found.status == GetStatus::Found { found.messages.len() } else { 0 };
        let found_bytes = found.messages.iter().map(|it| it.len()).sum();
        let read = QueueRead {
            topic: &self.topic,
            group: &self.request.group,
            queue_id: self.request.queue_id,
            offset,
            next: found.next_begin_offset,
            messages: found_messages,
            bytes: found_bytes,
            took: began.elapsed(),
        };
        replica.statistics.pulled(read);
        replica.metrics.got(read.topic, read.group, found_messages, found_bytes, read.took);
        let is_unconfirmed = || offset > found.max_offset && !replica.was_master_at(self.arrived);
        let authority = if authority == ReadAuthority::Master && is_unconfirmed() {
            ReadAuthority::UnsureMaster
        } else {
            authority
        };
        self.decide(groups, authority, &view, offset, found)
    }

    /// Where the messages of a FIFO topic begin that have to wait for earlier ones in other queues. A group that
    /// neither commits offsets nor locks queues would wait for ever, so it has no barrier. Nor has a lite pull
    /// consumer, which may read only some queues, and commits only behind what it has polled.
    fn barrier(&self, groups: &Groups) -> Option<i64> {
        let replica = &groups.replica;
        let (PullRequest { group, topic, queue_id, .. }, set) = (&self.request, &replica.config.broker_name);
        let settings = replica.catalog.settings();
        let barrier = settings.declaration.barrier(topic, set, *queue_id, group)?;
        let is_followed = replica.catalog.has_offsets(group, topic)
            || settings.declaration.group(group).is_some_and(|entry| entry.reads_elsewhere_since(set, topic).is_some())
            || replica.catalog.read(|progress| progress.locks().is_group_locked(monotonic_ms(), group));
        let is_exempt = || {
            groups
                .clients
                .lock()
                .consumers(group)
                .is_some_and(|consumers| consumers.is_broadcasting() || consumers.pulls_actively())
        };
        (is_followed && is_reader(replica, &settings, group) && !is_exempt()).then_some(barrier)
    }

    fn decide(
        &self,
        groups: &Groups,
        authority: ReadAuthority,
        view: &ReadableReplicas,
        offset: i64,
        found: GetResult,
    ) -> ReadAttempt {
        let PullDecision { outcome, next, wait } = decide(authority, found.status, offset, found.next_begin_offset);
        let response = Pulled {
            outcome,
            cause: PullCause::Read(found.status),
            next_offset: next,
            next_replica: self.suggested(&groups.replica, view, &found),
            bounds: found.min_offset..found.max_offset,
            group_sys_flag: Some(self.group.group_sys_flag),
            messages: found.messages,
        };
        // Messages of megabytes are copied only for a response that can be sent.
        if !self.caller.admits(response.messages.iter().map(|message| message.len()).sum()) {
            let empty = Pulled { next_offset: offset, messages: Vec::new(), ..response };
            return ReadAttempt::Postponed(Pulled {
                outcome: PullOutcome::NotFound,
                cause: PullCause::NoMemory,
                ..empty
            });
        }
        if next > offset && !found.gaps.is_empty() {
            self.skip(groups, offset, &found.gaps);
        }
        if next > offset && outcome != PullOutcome::Moved {
            let reader = Reader { group: &self.request.group, topic: &self.topic, queue_id: self.request.queue_id };
            groups.reads.pulled(reader, offset..next, &found.offsets, self.caller.client());
        }
        match wait {
            PullWait::No => ReadAttempt::Ready(response),
            PullWait::AsAsked | PullWait::Briefly => ReadAttempt::Nothing { next, response, wait },
        }
    }

    /// A pull at 0 without progress only looks for the queue's first message.
    fn skip(&self, groups: &Groups, offset: i64, gaps: &[Gap]) {
        let PullRequest { group, queue_id, .. } = &self.request;
        if offset > 0 || groups.replica.catalog.offset(group, &self.topic, *queue_id).is_some() {
            let queue = GroupQueue { topic: self.topic.clone(), group: group.as_str().into(), queue_id: *queue_id };
            groups.skip_gaps(&queue, gaps);
        }
    }

    fn suggested(&self, replica: &Replica, view: &ReadableReplicas, found: &GetResult) -> BrokerId {
        // A slave may be able to read what the master cannot.
        let is_masters_fault = found.status == GetStatus::OffsetFoundNull && replica.is_master();
        // Only the master moves a consumer back that is beyond the queue's end.
        let is_beyond = found.status == GetStatus::OffsetOverflowBadly;
        if !replica.live().slave_read_enable || is_beyond || (master_may_have(found.status) && !is_masters_fault) {
            return MASTER_ID;
        }
        let last = found.messages.last().and_then(|record| page_cache::physical_offset(record));
        let cold = last.is_some_and(|last| page_cache::is_cold(replica.log.end().bytes_since(last)));
        view.suggest(&replica_choice::NextRead {
            group: &self.group,
            topic: &self.topic,
            queue_id: self.request.queue_id,
            cold,
            spread: replica.live().slave_read_spread,
        })
    }
}

async fn replaced(newest: Option<&mut NewestPull>) {
    match newest {
        Some(newest) => newest.replaced().await,
        None => std::future::pending().await,
    }
}

/// What this replica may tell a consumer about the end of a queue, and to which replicas it may send one.
fn read_authority(replica: &Replica) -> (ReadAuthority, ReadableReplicas) {
    let reads_alone = replica.is_master() && !replica.live().slave_read_enable;
    let view = if reads_alone { ReadableReplicas::default() } else { ReadableReplicas::of(replica) };
    let authority = match replica.is_master() {
        true => master_authority(replica),
        // No replica has more for now. But the master may return with messages that this one has never copied.
        false if replica.is_acting_master() => ReadAuthority::Slave,
        false => view.authority(),
    };
    (authority, view)
}

/// What this master may tell a consumer about the end of a queue. Ask this before the read.
pub fn master_authority(replica: &Replica) -> ReadAuthority {
    // A consumer may have read messages on a slave that are not in this replica's queues yet.
    let has_all = replica.has_caught_up() && replica.log.dispatch_behind() <= 0;
    let queues = if has_all { QueueState::Complete } else { QueueState::Growing };
    let is_doubtful = replica.may_be_deposed();
    let certainty = if is_doubtful { MasterCertainty::Doubtful } else { MasterCertainty::Certain };
    ReadAuthority::of_master(queues, certainty)
}
