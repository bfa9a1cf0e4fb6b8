//! Ends transactions, and resumes those that were given up. Begin with [`Transactions::end`].
//!
//! Java's producers end a transaction with a one-way request. If it is lost, the master asks them.

use crate::message::{committed, producer_group, resumed, still_open_at};
use crate::open::Claim;
use crate::scan::{is_late, may_be_given_up, op_entry};
use crate::{Master, Transactions};
use config::Config;
use config::error::OperationError;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::message::{Message, Record, parse_offset_message_id, sys_flag};
use proto::properties;
use proto::topic::{PARKED_TOPIC, TRANS_CHECK_MAX_TIME_TOPIC, TRANS_HALF_TOPIC};
use queues::{Ack, Append, AppendError, LogOffset, LogSlice, Replica, StoreError, Writer};
use std::time::Duration;
use timers::{can_return, in_present_queue, is_orphan, parked};

/// Maximum wait until the half queue has a message.
const HALF_DISPATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Messages with one id among which a committed one is looked for.
const MAX_EQUAL_IDS: usize = 32;

static FORGOTTEN: LogLimiter = LogLimiter::new();
static CONTRADICTED: LogLimiter = LogLimiter::new();

/// What a producer says about a transaction.
#[derive(Clone)]
pub struct TransactionEnd {
    pub topic: Option<String>,
    pub producer_group: String,
    /// Where the half queue has the prepared message.
    pub half_offset: i64,
    /// Where the log has the prepared message.
    pub position: LogOffset,
    /// `None` if the producer does not know yet. A check follows.
    pub decision: Option<CommitOrRollback>,
    pub is_check_response: bool,
    pub msg_id: String,
    pub transaction_id: Option<String>,
}

/// How a producer ends a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CommitOrRollback {
    Commit,
    Rollback,
}

impl Transactions {
    /// Commits a prepared message, or rolls it back, also if it was given up. A transaction that has ended stays as it
    /// is: the same end succeeds again, and the other one is refused. So after [`OperationError::NotMaster`] the next
    /// master can retry this.
    pub async fn end(&self, request: &TransactionEnd) -> Result<(), OperationError> {
        let replica = &self.replica;
        if request.is_check_response
            && let Some(master) = self.master.get()
        {
            master.claims.responded(&request.producer_group, request.half_offset);
        }
        let Some(end) = request.decision else { return Ok(()) };
        replica.when_released().await?;
        let master = self.master.get().ok_or_else(|| replica.not_master())?;
        decide(replica, &master, request, end).await
    }

    /// Prepares a message again that was given up. Its producers are asked as often as before.
    pub async fn resume_check(&self, id: &str) -> Result<(), OperationError> {
        let replica = &self.replica;
        let master = self.master.get();
        let (Some(master), false) = (master, replica.config.is_fixed_slave()) else { return Err(replica.not_master()) };
        let (claims, writer) = (&master.claims, &master.mastership.writer);
        let failed =
            |why: String| OperationError::Failed(format!("Put message back to {TRANS_HALF_TOPIC} failed: {why}"));
        let missing = || failed(format!("`{id}` is no message of {TRANS_CHECK_MAX_TIME_TOPIC}"));
        let at = LogOffset::new(parse_offset_message_id(id).ok_or_else(missing)?.1);
        let (half, half_offset) = {
            let record = replica.record_to_copy(at)?;
            let record = record.as_deref().and_then(|bytes| Record::decode(bytes).ok());
            let record = record.filter(|record| record.topic == TRANS_CHECK_MAX_TIME_TOPIC).ok_or_else(missing)?;
            // A damaged body would get a new, valid checksum.
            replica.log.intact_record_at(at).map_err(|error| failed(error.to_string()))?.ok_or_else(missing)?;
            if is_orphan(replica, &record).map_err(|error| failed(error.to_string()))? {
                return Err(failed("its topic was deleted since".into()));
            }
            (resumed(&record), still_open_at(&record))
        };
        if let Some(half_offset) = half_offset {
            let not_yet = || failed("this master still reads which transactions are open; try again".into());
            if claims.claim_given_up(half_offset).await.ok_or_else(not_yet)? == Claim::Ended {
                return Err(failed("the transaction was committed, rolled back or resumed since".into()));
            }
        }
        let append = writer.append(&[half]).map_err(|error| {
            half_offset.inspect(|offset| claims.release(*offset));
            failed(error.to_string())
        })?;
        match writer.confirmed(append).await {
            Ack::Acknowledged | Ack::SlaveNotAvailable => Ok(()),
            Ack::Timeout => Err(failed("the slaves do not have it yet".into())),
            Ack::Deposed => Err(replica.not_master()),
        }
    }
}

async fn decide(
    replica: &Replica,
    master: &Master,
    request: &TransactionEnd,
    end: CommitOrRollback,
) -> Result<(), OperationError> {
    let (claims, writer) = (&master.claims, &master.mastership.writer);
    with_half(&replica.live(), replica.log.record_at(request.position), request, |_| Ok(()))?;
    let half_offset = request.half_offset;
    // The queue has a message moments after its producer's response. Most producers need not wait for that.
    if !claims.is_at(half_offset, request.position) {
        check_queue(replica, writer, request).await?;
    }
    let (half_offsets, checks) = match claims.claim_end(half_offset).await {
        Some(Claim::Granted { half_offsets, checks }) => (half_offsets, checks),
        Some(Claim::Ended) => {
            // The request that has ended it may still wait for the slaves.
            require_confirmed(replica, writer.log_confirmed().await)?;
            if !claims.until_end_is_read(half_offset).await {
                return Err(OperationError::Unavailable("another request ends this transaction; try again".into()));
            }
            return ended_before(replica, request, end);
        }
        Some(Claim::Moving) | None => return Err(unknown(replica, writer)),
    };
    // A damaged body would get a new, valid checksum. The producer is asked once the message is repaired.
    let intact = replica.log.intact_record_at(request.position);
    let append =
        with_half(&replica.live(), intact, request, |half| append(replica, writer, half, end, &half_offsets, checks));
    let append = append.inspect_err(|why| match why {
        OperationError::Unavailable(_) => claims.release_to_ask_again(half_offset),
        _ => claims.release(half_offset),
    })?;
    require_confirmed(replica, writer.confirmed(append).await)
}

fn require_confirmed(replica: &Replica, ack: Ack) -> Result<(), OperationError> {
    match ack {
        Ack::Acknowledged | Ack::SlaveNotAvailable => Ok(()),
        Ack::Timeout => {
            let remark = "the transaction has ended here, but a failover may still undo that; try again";
            Err(OperationError::Failed(remark.into()))
        }
        Ack::Deposed => Err(replica.not_master()),
    }
}

/// Responds to the end of a transaction that is not open. A commit fails if a master may have closed it undecided.
fn ended_before(replica: &Replica, request: &TransactionEnd, end: CommitOrRollback) -> Result<(), OperationError> {
    use CommitOrRollback::{Commit, Rollback};
    // A half message that the disk has lost is not open either. The repair may have given it up during the claim.
    let half = replica.log.record_at(request.position);
    let recorded = with_half(&replica.live(), half, request, |half| recorded_end(replica, half))?;
    let contradiction = match (end, recorded) {
        (Commit, Some(Rollback) | None) if may_be_given_up(replica, request.position) => {
            return Err(given_up(request));
        }
        (Commit, Some(Rollback)) => "the transaction was rolled back, so nobody gets its message: send it again",
        (Rollback, Some(Commit)) => "the transaction was committed, so consumers get its message",
        _ => return Ok(()),
    };
    // Java's producers do not read the response.
    CONTRADICTED.log(|suppressed| {
        let (group, id) = (&request.producer_group, &request.msg_id);
        let advice = "let the checker answer UNKNOWN while the local transaction may still run";
        tracing::warn!(group, id, contradiction, suppressed, advice, "refused the other end of an ended transaction");
    });
    Err(OperationError::IllegalOperation(contradiction.into()))
}

/// How a transaction has ended. An op entry does not say that, so this looks for the committed message. `None` if the
/// index cannot tell.
fn recorded_end(replica: &Replica, half: &Record<'_>) -> Result<Option<CommitOrRollback>, OperationError> {
    let [topic, key] =
        [properties::REAL_TOPIC, properties::UNIQ_KEY].map(|name| properties::get(half.properties, name));
    let (Some(topic), Some(key), true) = (topic, key, replica.config.message_index_enable) else { return Ok(None) };
    // A half message that was moved has had several offsets, and keeps its birth.
    let is_commit = |record: Record<'_>| {
        record.sys_flag & sys_flag::TRANSACTION_MASK == sys_flag::TRANSACTION_COMMIT
            && (record.prepared_transaction_offset == half.physical_offset
                || record.born_timestamp == half.born_timestamp)
    };
    let mut has_seen_all = true;
    for topic in [topic, PARKED_TOPIC] {
        let found = replica.queues.local_by_key(topic, key, MAX_EQUAL_IDS, usize::MAX, 0..=i64::MAX)?;
        if found.messages.iter().any(|bytes| Record::decode(bytes).is_ok_and(is_commit)) {
            return Ok(Some(CommitOrRollback::Commit));
        }
        if let Some(why) = found.why_behind() {
            return Err(OperationError::Busy(why));
        }
        has_seen_all &= !found.is_incomplete && found.messages.len() < MAX_EQUAL_IDS;
    }
    Ok(has_seen_all.then_some(CommitOrRollback::Rollback))
}

fn given_up(request: &TransactionEnd) -> OperationError {
    let advice = "if TRANS_CHECK_MAX_TIME_TOPIC has the message and consumers lack it, call resumeCheckHalfMessage";
    // Java's producers do not read the response.
    FORGOTTEN.log(|suppressed| {
        let (group, id) = (&request.producer_group, &request.msg_id);
        tracing::warn!(group, id, suppressed, advice, "refused to commit a transaction that may have been given up");
    });
    OperationError::Failed(format!("the transaction has ended or was given up; {advice}"))
}

/// Checks that the half queue has the message. The request may name a position inside another message, whose producer
/// has written there what looks like a half message.
async fn check_queue(replica: &Replica, writer: &Writer, request: &TransactionEnd) -> Result<(), OperationError> {
    let at = request.position;
    // The queue has a message moments after the producer's response, and on a new master when its queues are complete.
    if !replica.wait_dispatched(at.plus(1), HALF_DISPATCH_TIMEOUT).await {
        return Err(unknown(replica, writer));
    }
    let entries = replica.queues.get(TRANS_HALF_TOPIC, 0).local_entries(request.half_offset, 1)?;
    if entries.first().is_some_and(|entry| LogOffset::of_entry(entry) == at) {
        return Ok(());
    }
    Err(OperationError::Failed(format!("Find prepared transaction message failed: its queue has none at {at}")))
}

/// Passes on the record that was read, if it is the half message that the request names.
fn with_half<T>(
    config: &Config,
    record: Result<Option<LogSlice>, StoreError>,
    request: &TransactionEnd,
    then: impl FnOnce(&Record<'_>) -> Result<T, OperationError>,
) -> Result<T, OperationError> {
    let record = record?;
    then(&find(config, record.as_deref().and_then(|bytes| Record::decode(bytes).ok()), request)?)
}

/// Checks that the request names a half message, and the one that its producer has prepared.
fn find<'a>(
    config: &Config,
    record: Option<Record<'a>>,
    request: &TransactionEnd,
) -> Result<Record<'a>, OperationError> {
    let wrong = |remark: String| OperationError::Failed(remark);
    let at = request.position;
    let half = record
        .filter(|record| record.topic == TRANS_HALF_TOPIC)
        .ok_or_else(|| wrong(format!("Find prepared transaction message failed: there is none at {at}")))?;
    if producer_group(half.properties) != Some(request.producer_group.as_str()) {
        let group = &request.producer_group;
        return Err(wrong(format!("The producer group wrong: `{group}` has not prepared the message at {at}")));
    }
    // A gRPC producer's group is its topic, and its rights were checked for that one.
    let real_topic = properties::get(half.properties, properties::REAL_TOPIC);
    if request.topic.as_ref() == Some(&request.producer_group) && real_topic != request.topic.as_deref() {
        let topic = &request.producer_group;
        return Err(OperationError::Forbidden(format!("the message at {at} is not one of topic {topic}")));
    }
    if half.queue_offset != request.half_offset {
        let (given, real) = (request.half_offset, half.queue_offset);
        return Err(wrong(format!("The transaction state table offset wrong: {given}, not {real}")));
    }
    if names_another(request, &half) {
        let id = &request.msg_id;
        return Err(wrong(format!("Find prepared transaction message failed: the one at {at} is not {id}")));
    }
    if !request.is_check_response && is_late(config, &half, wall_ms()) {
        let remark = "Message commit fail, because the immunity time is over: only the answer to a check counts";
        return Err(OperationError::IllegalOperation(remark.into()));
    }
    Ok(half)
}

/// Whether the request's ids belong to another message. A producer rolls back what an old master could not replicate.
/// The new master may have prepared another message at the same position.
fn names_another(request: &TransactionEnd, half: &Record<'_>) -> bool {
    let Some(key) = properties::get(half.properties, properties::UNIQ_KEY) else { return false };
    // An offset id names only the position.
    let is_offset_id = parse_offset_message_id(&request.msg_id).is_some_and(|id| id.1 == request.position.get());
    let ids = [(!is_offset_id).then_some(request.msg_id.as_str()), request.transaction_id.as_deref()];
    let ids: Vec<&str> = ids.into_iter().flatten().filter(|it| !it.is_empty()).collect();
    let own = [Some(key), properties::get(half.properties, properties::TRANSACTION_ID)];
    !ids.is_empty() && !ids.iter().any(|id| own.contains(&Some(id)))
}

/// Appends the committed message, if there is one, together with the op entry.
fn append(
    replica: &Replica,
    writer: &Writer,
    half: &Record<'_>,
    end: CommitOrRollback,
    half_offsets: &[i64],
    checks: i32,
) -> Result<Append, OperationError> {
    let op = op_entry(replica.store_host, half_offsets);
    let topic = properties::get(half.properties, properties::REAL_TOPIC).unwrap_or_default();
    let illegal = |why: String| OperationError::IllegalMessage(format!("the message cannot be committed: {why}"));
    let not_now = |why: String| OperationError::Unavailable(format!("service not available now: {why}"));
    let messages: Vec<Message> = match end {
        CommitOrRollback::Commit => {
            let message = committed(half, checks).map_err(|error| illegal(error.to_string()))?;
            match is_orphan(replica, half).map_err(|error| not_now(error.to_string()))? {
                false => vec![in_present_queue(&replica.catalog, message), op],
                true if can_return(replica, half) => vec![parked(message, half), op],
                // The message goes with its topic, as if it had been committed before the deletion.
                true => return append(replica, writer, half, CommitOrRollback::Rollback, half_offsets, checks),
            }
        }
        CommitOrRollback::Rollback => vec![op],
    };
    let append = writer.append(&messages).map_err(|error| match error {
        AppendError::Illegal(why) => illegal(why),
        AppendError::NotNow(_) if writer.is_superseded() => replica.not_master(),
        AppendError::NotNow(why) => not_now(why),
    })?;
    match end {
        CommitOrRollback::Commit => replica.metrics.committed(topic, wall_ms().saturating_sub(half.born_timestamp)),
        CommitOrRollback::Rollback => replica.metrics.rolled_back(topic),
    }
    Ok(append)
}

/// Whether the transaction has ended is not known.
fn unknown(replica: &Replica, writer: &Writer) -> OperationError {
    if writer.is_superseded() {
        return replica.not_master();
    }
    let remark = "this new master still reads which transactions are open; the producer will be asked";
    OperationError::Unavailable(remark.into())
}
