//! Handles the requests on the broker's port. Begin with [`Rpc::dispatch`], which maps each request code to a handler
//! in a sub-module.
//!
//! The handlers of a connection run in the order of arrival and must not block. Work that waits for disks, replicas or
//! time goes into [`Reply::Later`].

mod access_check;
mod accounts;
mod assignment;
mod cleaning;
mod clients;
mod configuration;
mod connections;
mod groups;
mod ha;
mod ignored_error;
mod locks;
mod offsets;
mod pop;
mod progress;
mod pull;
mod queries;
mod queues;
mod recall;
mod refused_query;
mod reply;
mod runtime;
mod send;
mod send_back;
mod slave_sync;
mod statistics;
mod topics;
mod transactions;
mod truncated;
mod unserved;
mod users;

pub(crate) use groups::progress;
pub(crate) use offsets::warm_beginning;
pub(crate) use reply::pass_on;

use crate::broker::{Broker, ChangeError};
use crate::forward::{self, ClientRequest, OrderGuard, Route};
use crate::metadata::MetadataError;
use crate::metadata::replication::NotReplicated;
use crate::tables::Change;
use futures_util::FutureExt;
use node::access::Access;
use node::audit::{self, Admission};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use node::remoting::{Connection, Handler, Reply};
use proto::code::{request, response};
use proto::header::{Header, MSG_REGION, TRACE_ON};
use proto::{Command, Offset};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use store::{LogSlice, StoreError};
use tokio::sync::Semaphore;

/// How long a reader waits until the queues have what was acknowledged before its request. Usually that takes less than
/// a millisecond. While the disk is busy, the first message of a queue may take much longer.
const LONGEST_DISPATCH: Duration = Duration::from_millis(400);

static NOT_COPIED: LogLimiter = LogLimiter::new();

/// The broker as the listener sees it.
pub struct Rpc {
    pub broker: Arc<Broker>,
    /// Checks the signatures of controllers and slaves, if these are required.
    pub access: Access,
}

impl Handler for Rpc {
    fn handle(&self, connection: &Arc<Connection>, command: Command) -> Reply {
        let (code, began) = (command.code, Instant::now());
        let (ignores_errors, asker) =
            (ignored_error::is_sender_of(&command), refused_query::Asker::of(connection, &command));
        let reply = self.answer(connection, command);
        let reply = match asker {
            Some(asker) => asker.watch(reply),
            None if ignores_errors => ignored_error::delay_refusal(reply),
            None => reply,
        };
        match reply {
            Reply::Now(answer) => {
                count(&self.broker, code, &answer, began);
                Reply::Now(answer)
            }
            Reply::Later(answer) => {
                let broker = self.broker.clone();
                Reply::Later(Box::pin(async move {
                    let answer = answer.await;
                    count(&broker, code, &answer, began);
                    answer
                }))
            }
            Reply::None => Reply::None,
        }
    }

    fn waits_for_reader(&self, code: i32) -> bool {
        use request::{LITE_PULL_MESSAGE, POP_LITE_MESSAGE, POP_MESSAGE, PULL_MESSAGE};
        // The answer to a forwarded pop is built whether the client reads or not, so it has to count at once.
        matches!(code, PULL_MESSAGE | LITE_PULL_MESSAGE | request::NOTIFICATION)
            || (matches!(code, POP_MESSAGE | POP_LITE_MESSAGE) && self.broker.is_master())
            || (code == POP_MESSAGE && self.broker.is_acting_master())
    }

    fn outlives_connection(&self, code: i32) -> bool {
        use request::{END_TRANSACTION, SEND_BATCH_MESSAGE, SEND_MESSAGE, SEND_MESSAGE_V2};
        matches!(code, SEND_MESSAGE | SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE | END_TRANSACTION)
            || matches!(code, request::UPDATE_CONSUMER_OFFSET | request::UNLOCK_BATCH_MQ)
    }

    fn is_exempt(&self, code: i32, answer: Option<&Command>) -> bool {
        use response::{INVALID_PARAMETER, MESSAGE_ILLEGAL, NO_PERMISSION, SYSTEM_ERROR};
        let is_refused =
            |it: &Command| matches!(it.code, NO_PERMISSION | MESSAGE_ILLEGAL | INVALID_PARAMETER | SYSTEM_ERROR);
        match code {
            _ if answer.is_some_and(is_refused) => false,
            request::SEND_MESSAGE
            | request::SEND_MESSAGE_V2
            | request::SEND_BATCH_MESSAGE
            | request::SEND_REPLY_MESSAGE
            | request::SEND_REPLY_MESSAGE_V2
            | request::END_TRANSACTION
            | request::ACK_MESSAGE
            | request::CHANGE_MESSAGE_INVISIBLETIME
            | request::BATON_METADATA_SYNC => true,
            // The JSON of the first takes long to read, and the refusal of the second may come seconds later.
            request::BATCH_ACK_MESSAGE | request::CONSUMER_SEND_MSG_BACK => {
                answer.is_some_and(|it| it.code == response::SUCCESS)
            }
            request::PULL_MESSAGE | request::LITE_PULL_MESSAGE | request::POP_MESSAGE | request::POP_LITE_MESSAGE => {
                answer.is_some_and(|it| !it.body.is_empty())
            }
            _ => false,
        }
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.broker.connection_closed(connection.id);
    }
}

/// Counts an answer for metrics and statistics.
fn count(broker: &Broker, code: i32, answer: &Command, began: Instant) {
    let took = began.elapsed();
    broker.metrics.answered(code, answer.code, took);
    if matches!(code, request::SEND_MESSAGE | request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE) {
        broker.statistics.put_took(took);
    }
}

impl Rpc {
    fn answer(&self, connection: &Arc<Connection>, command: Command) -> Reply {
        match self.admit(connection, &command) {
            Ok(admission) => audit::logged(connection, command, admission, |it| self.route(connection, it)),
            Err(answer) => audit::logged(connection, command, Admission::Refused, |_| Reply::Now(answer)),
        }
    }

    /// Executes an admitted request here, or forwards it to the master.
    fn route(&self, connection: &Arc<Connection>, command: Command) -> Reply {
        if let Err(refused) =
            check_offsets_are_ours(&self.broker, &command).and(refused_query::check(connection, &command))
        {
            return Reply::Now(refused);
        }
        match forward::route(&self.broker, connection, &command) {
            Ok(Route::Local) => self.dispatch(connection, command, None),
            Ok(Route::Forwarded(_)) if self.guards_stored_users(command.code) => {
                users::forward_signed(&self.broker, command)
            }
            Ok(Route::Forwarded(idempotency)) => {
                if let Err(refused) = users::check_forwarded(&self.broker, &command) {
                    return Reply::Now(refused);
                }
                crate::alias::note_use(&self.broker, connection, &command);
                let command = pop::forwarded::with_short_wait(&self.broker.long_polling, command);
                let code = command.code;
                match ClientRequest::new(&self.broker, connection, command, None) {
                    Ok(origin) => refused_query::with_copy(&self.broker, origin, |it| {
                        pop::forwarded::until_stop(&self.broker, code, forward::forward(&self.broker, it, idempotency))
                    }),
                    Err(refused) => Reply::Now(refused),
                }
            }
            Err(refused) => Reply::Now(refused),
        }
    }

    /// Executes a request on this replica, in any role.
    pub(crate) fn dispatch(
        &self,
        connection: &Arc<Connection>,
        command: Command,
        order_guard: Option<OrderGuard>,
    ) -> Reply {
        let broker = &self.broker;
        let blocking = |kind, command, work| blocking(broker, kind, connection, command, work);
        let statistics = |command, work| blocking(LongWork::Statistics, command, work);
        match command.code {
            request::SEND_MESSAGE | request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => {
                send::send(broker, connection, command, order_guard)
            }
            request::SEND_REPLY_MESSAGE | request::SEND_REPLY_MESSAGE_V2 => reply::reply(broker, connection, command),
            request::CONSUMER_SEND_MSG_BACK => send_back::send_back(broker, &command),
            request::END_TRANSACTION => transactions::end(broker, connection, command),
            request::RECALL_MESSAGE => recall::recall(broker, connection, command),
            request::RESUME_CHECK_HALF_MESSAGE => transactions::resume(broker, &command),
            request::QUERY_CONSUMER_OFFSET => offsets::query(broker, connection.source.ip(), &command),
            request::PULL_MESSAGE | request::LITE_PULL_MESSAGE => pull::pull(broker, connection, command),
            request::POP_MESSAGE => pop::pop(broker, connection, &command),
            request::POP_LITE_MESSAGE => pop::pop_lite(broker, connection, &command),
            request::ACK_MESSAGE => pop::ack(broker, command),
            request::BATCH_ACK_MESSAGE => pop::ack_batch(broker, connection.source.ip(), command),
            request::CHANGE_MESSAGE_INVISIBLETIME => pop::change_invisible_time(broker, command),
            request::NOTIFICATION => pop::notification(broker, connection, &command),
            request::PEEK_MESSAGE => blocking(LongWork::Peeks, command, pop::peek),
            request::QUERY_ASSIGNMENT => assignment::query(broker, connection, &command),
            request::SET_MESSAGE_REQUEST_MODE => assignment::set_mode(broker, &command),
            request::BATON_HOLD_WRITES => ha::hold_writes(broker, &command),
            request::BATON_RELEASE_WRITES => ha::release_writes(broker, &command),
            request::BATON_METADATA_SYNC => slave_sync::baton(broker, connection, &command),
            request::BATON_READ_LOG => blocking(LongWork::LogReads, command, ha::read_log),
            request::HEART_BEAT => clients::heartbeat(broker, connection, &command),
            request::GET_CONSUMER_RUNNING_INFO => clients::running_info(broker, command),
            request::INVOKE_BROKER_TO_RESET_OFFSET => progress::reset(broker, &command),
            request::INVOKE_BROKER_TO_GET_CONSUMER_STATUS => {
                progress::consumer_status(broker, connection.source.ip(), &command)
            }
            request::CLONE_GROUP_OFFSET => progress::clone_offsets(broker, &command),
            request::QUERY_CORRECTION_OFFSET => statistics(command, progress::correction),
            request::UPDATE_AND_CREATE_TOPIC => topics::put(broker, &command),
            request::UPDATE_AND_CREATE_TOPIC_LIST => topics::put_list(broker, &command),
            request::DELETE_TOPIC_IN_BROKER => topics::delete(broker, &command),
            request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP => groups::put(broker, &command),
            request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => groups::put_list(broker, &command),
            request::DELETE_SUBSCRIPTIONGROUP => groups::delete(broker, &command),
            request::AUTH_CREATE_USER
            | request::AUTH_UPDATE_USER
            | request::AUTH_DELETE_USER
            | request::AUTH_CREATE_ACL
            | request::AUTH_UPDATE_ACL
            | request::AUTH_DELETE_ACL => users::change(broker, &command),
            request::UPDATE_AND_CREATE_ACL_CONFIG
            | request::DELETE_ACL_CONFIG
            | request::GET_BROKER_CLUSTER_ACL_INFO
            | request::UPDATE_GLOBAL_WHITE_ADDRS_CONFIG
            | request::GET_BROKER_CLUSTER_ACL_CONFIG => blocking(LongWork::Tables, command, accounts::answer),
            request::GET_CONSUMER_CONNECTION_LIST => statistics(command, connections::of_consumers),
            request::GET_PRODUCER_CONNECTION_LIST => statistics(command, connections::of_producers),
            request::GET_ALL_PRODUCER_INFO => statistics(command, |broker, _| connections::all_producers(broker)),
            request::GET_TOPIC_STATS_INFO => statistics(command, topics::stats),
            request::GET_CONSUME_STATS => statistics(command, groups::stats),
            request::GET_BROKER_CONSUME_STATS => statistics(command, statistics::consumption),
            request::QUERY_CONSUME_TIME_SPAN => statistics(command, statistics::time_span),
            request::GET_MAX_OFFSET => after_dispatch(broker, command, queues::max_offset),
            request::QUERY_CONSUME_QUEUE => blocking(LongWork::Queries, command, queues::entries),
            request::CLEAN_EXPIRED_CONSUMEQUEUE | request::CLEAN_UNUSED_TOPIC | request::DELETE_EXPIRED_COMMITLOG => {
                Reply::Later(Box::pin(cleaning::clean(broker.clone(), command.code)))
            }
            request::BATON_TRUNCATED_MESSAGES => blocking(LongWork::Queries, command, truncated::messages),
            request::UPDATE_BROKER_CONFIG => configuration::update(broker, command),
            request::QUERY_TOPIC_CONSUME_BY_WHO => statistics(command, topics::consumed_by),
            request::QUERY_MESSAGE => blocking(LongWork::Queries, command, queries::by_key),
            request::CONSUME_MESSAGE_DIRECTLY => queries::consume_directly(broker, &command),
            request::QUERY_TOPICS_BY_CONSUMER => statistics(command, groups::topics),
            request::GET_ALL_TOPIC_CONFIG => blocking(LongWork::Tables, command, topics::all),
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG => blocking(LongWork::Tables, command, groups::all),
            request::GET_ALL_CONSUMER_OFFSET => blocking(LongWork::Tables, command, slave_sync::consumer_offsets),
            _ => Reply::Now(self.answer_now(connection, &command).unwrap_or_else(|refused| refused)),
        }
    }

    /// Requests that neither change settings nor wait for anything.
    fn answer_now(&self, connection: &Arc<Connection>, command: &Command) -> Answer {
        let broker = &self.broker;
        match command.code {
            request::UPDATE_CONSUMER_OFFSET => offsets::update(broker, command),
            request::GET_MIN_OFFSET => queues::min_offset(broker, command),
            request::SEARCH_OFFSET_BY_TIMESTAMP => queues::offset_by_time(broker, command),
            request::GET_EARLIEST_MSG_STORETIME => queues::earliest_time(broker, command),
            request::POLLING_INFO => pop::polling_info(broker, command),
            request::LITE_SUBSCRIPTION_CTL => pop::subscribe_lite(broker, command),
            request::VIEW_MESSAGE_BY_ID => queries::by_id(broker, command),
            request::UNREGISTER_CLIENT => clients::unregister(broker, connection, command),
            request::CHECK_CLIENT_CONFIG => clients::check_config(broker, command),
            request::GET_CONSUMER_LIST_BY_GROUP => clients::consumer_list(broker, connection, command),
            request::QUERY_SUBSCRIPTION_BY_CONSUMER => connections::subscription(broker, command),
            request::LOCK_BATCH_MQ => locks::lock(broker, command),
            request::UNLOCK_BATCH_MQ => locks::unlock(broker, command),
            request::GET_TOPIC_CONFIG => topics::get(broker, command),
            request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER => topics::system(broker),
            request::GET_SUBSCRIPTIONGROUP_CONFIG => groups::get(broker, command),
            request::VIEW_BROKER_STATS_DATA => statistics::view(broker, command),
            request::AUTH_GET_USER => users::get(broker, command),
            request::AUTH_LIST_USER => users::list(broker, command),
            request::AUTH_GET_ACL => users::get_acl(broker, command),
            request::AUTH_LIST_ACL => users::list_acls(broker, command),
            request::GET_BROKER_RUNTIME_INFO => runtime::info(broker, command),
            request::GET_BROKER_CONFIG => configuration::get(broker),
            request::GET_BROKER_EPOCH_CACHE => ha::epochs(broker),
            request::GET_BROKER_HA_STATUS => ha::status(broker),
            request::EXCHANGE_BROKER_HA_INFO => ha::exchange(broker, command),
            request::NOTIFY_BROKER_ROLE_CHANGED => ha::role_changed(broker, command),
            request::GET_ALL_DELAY_OFFSET => slave_sync::delay_offsets(broker),
            request::GET_ALL_MESSAGE_REQUEST_MODE => slave_sync::request_modes(broker),
            request::GET_TIMER_METRICS => slave_sync::timer_metrics(broker),
            request::GET_TIMER_CHECK_POINT => slave_sync::timer_check_point(broker, connection),
            other => Err(unserved::refuse(other)),
        }
    }
}

/// The field in which a request names the broker set that it is meant for.
pub(crate) const BROKER_SET: &str = "bname";

/// Refuses a request with offsets of another broker set. The sender's route is old, and this process has got the
/// address of that set's replica. The same offsets mean other messages here.
fn check_offsets_are_ours(broker: &Broker, command: &Command) -> Result<(), Command> {
    let has_offsets = matches!(
        command.code,
        request::PULL_MESSAGE
            | request::LITE_PULL_MESSAGE
            | request::QUERY_CONSUMER_OFFSET
            | request::UPDATE_CONSUMER_OFFSET
            | request::CONSUMER_SEND_MSG_BACK
            | request::BATON_METADATA_SYNC
    );
    let named = command.ext.get(BROKER_SET).filter(|_| has_offsets);
    named.map_or(Ok(()), |it| check_set(broker, it, response::SERVICE_NOT_AVAILABLE))
}

/// Refuses a request with this code, unless `named` is this broker set, one of its aliases, or empty.
fn check_set(broker: &Broker, named: &str, code: i32) -> Result<(), Command> {
    let own = &broker.config.broker_name;
    if named.is_empty() || named == own || proto::alias::parse(named).is_some_and(|it| it.0 == own) {
        return Ok(());
    }
    Err(refuse(
        code,
        format!("the request is for {}, and this is {own}: look up the route again", proto::printable(named)),
    ))
}

/// The answer of a handler. A refusal is an answer too; as an `Err` it lets `?` end the handler early.
type Answer = Result<Command, Command>;

/// The answer to a request that another one had to precede.
async fn answered(reply: Reply) -> Command {
    match reply {
        Reply::Now(answer) => answer,
        Reply::Later(answer) => answer.await,
        Reply::None => refuse(response::SYSTEM_ERROR, "the request was not answered"),
    }
}

pub(crate) fn refuse(code: i32, remark: impl Into<String>) -> Command {
    Command::error(code, remark)
}

/// Reads the header of a request. The error is Java's answer to a header that it cannot read.
fn header<H: Header>(command: &Command) -> Result<H, Command> {
    command.header().map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
}

fn body<T: DeserializeOwned>(command: &Command) -> Result<T, Command> {
    let what = "the request's body cannot be read";
    let read =
        if proto::audit::action(command).is_some() { proto::json::from_change } else { proto::json::from_request };
    read(&command.body).map_err(|error| refuse(response::SYSTEM_ERROR, format!("{what}: {error}")))
}

/// Adds the two fields that clients read of every answer to a send. Clients fail without them.
pub(crate) fn with_send_fields(broker: &Broker, answer: Command) -> Command {
    answer.with_ext(MSG_REGION, &broker.config.region_id).with_ext(TRACE_ON, broker.live().trace_on)
}

fn success() -> Command {
    Command::response(response::SUCCESS)
}

fn json(value: &impl Serialize) -> Command {
    match proto::json::to_answer(value) {
        Ok(body) => success().with_body(body),
        Err(error) => refuse(response::SYSTEM_ERROR, error.why),
    }
}

fn topic_missing(topic: &str) -> Command {
    let see = "See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.";
    refuse(response::TOPIC_NOT_EXIST, format!("topic[{topic}] not exist, apply first please!\n{see}"))
}

fn group_missing(group: &str) -> Command {
    let remark = format!("subscription group [{group}] does not exist: create it with `mqadmin updateSubGroup`");
    refuse(response::SUBSCRIPTION_GROUP_NOT_EXIST, remark)
}

/// The record at `offset`, for a request that copies it. Refuses the request if such copies take too much at present.
fn record_to_copy(broker: &Broker, offset: Offset) -> Result<Option<LogSlice>, Command> {
    if !broker.copies.lock().has_room(monotonic_ms()) {
        let why = "too many bytes of stored messages are copied at present; ask again, or send the message itself";
        NOT_COPIED.log(|suppressed| tracing::warn!(offset, suppressed, "refused to copy a message: {why}"));
        return Err(refuse(response::SYSTEM_BUSY, why));
    }
    let record = broker.store.message_at(offset).map_err(unreadable)?;
    broker.copies.lock().spend(record.as_ref().map_or(0, |it| it.len()));
    Ok(record)
}

fn unreadable(error: StoreError) -> Command {
    refuse(response::SYSTEM_ERROR, error.to_string())
}

fn not_master(broker: &Broker) -> Command {
    let role = broker.role.borrow();
    let master = match &role.role {
        ::ha::Role::Slave { master } => format!("; the master is {} at {}", master.id, master.address),
        _ => String::new(),
    };
    refuse(
        response::SERVICE_NOT_AVAILABLE,
        format!("service not available now: this replica is not the master{master}"),
    )
}

impl From<ChangeError> for Command {
    fn from(error: ChangeError) -> Command {
        let code = match &error {
            ChangeError::Metadata(MetadataError::NotMaster | MetadataError::Stopped)
            | ChangeError::NotReplicated(NotReplicated::Deposed) => response::SERVICE_NOT_AVAILABLE,
            ChangeError::Metadata(MetadataError::NotWritten(_) | MetadataError::BeingDeleted(_))
            | ChangeError::NotReplicated(NotReplicated::ReplicaBehind(_) | NotReplicated::TooFew(_))
            | ChangeError::TooFew(_) => response::SYSTEM_ERROR,
        };
        refuse(code, error.to_string())
    }
}

/// Kinds of requests that take long to compute, or that read old messages from the disk. Each kind has a limit of its
/// own, so that slaves that need tables do not wait behind statistics. Baton's slaves also have a kind of their own,
/// because new topics wait for them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LongWork {
    Statistics,
    Tables,
    Sync,
    Queries,
    /// Slaves forward these on the connection that carries their clients' sends, so no quota may delay them.
    Peeks,
    /// Bytes with which another replica compares or repairs its log.
    LogReads,
    /// Where a group begins, to where it is moved, or what it acknowledges at once.
    Offsets,
    /// A question to all consumers of a group.
    ConsumerStatus,
}

impl LongWork {
    /// Whether the work waits for its address's quota. What replicas and consumers need to go on does not.
    fn has_quota(self) -> bool {
        matches!(self, LongWork::Statistics | LongWork::Queries)
    }
}

/// Computes an answer on a blocking thread, a few of each kind at a time. The threads that serve sends stay free.
fn blocking(
    broker: &Arc<Broker>,
    kind: LongWork,
    connection: &Connection,
    command: Command,
    work: fn(&Broker, &Command) -> Answer,
) -> Reply {
    let (broker, from, quota) = (broker.clone(), connection.source.ip(), connection.long_work.clone());
    Reply::Later(Box::pin(async move {
        let reservation = if kind.has_quota() { quota.reserve().await } else { Default::default() };
        let working = broker.clone();
        let work = move || reservation.metered(|| work(&working, &command));
        computed(&broker, kind, Some(from), work).await.flatten().unwrap_or_else(|refused| refused)
    }))
}

async fn long_work(broker: &Broker, kind: LongWork, work: impl FnOnce() -> Answer + Send + 'static) -> Command {
    computed(broker, kind, None, work).await.flatten().unwrap_or_else(|refused| refused)
}

/// Does work on a blocking thread, when it is the turn of its kind and of the address that asks. All work without an
/// address shares one turn.
pub(crate) async fn computed<T: Send + 'static>(
    broker: &Broker,
    kind: LongWork,
    from: Option<IpAddr>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Command> {
    let permit = broker.long_work[kind as usize].acquire(from).await;
    // The work keeps the permit, because it goes on when the client hangs up.
    let done = node::task::computing(move || (work(), permit)).await;
    done.map(|it| it.0).map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
}

/// Answers once the queues have every message that was acknowledged before the request.
fn after_dispatch(broker: &Arc<Broker>, command: Command, answer: fn(&Broker, &Command) -> Answer) -> Reply {
    let Some(end) = broker.undispatched() else {
        return Reply::Now(answer(broker, &command).unwrap_or_else(|refused| refused));
    };
    let broker = broker.clone();
    Reply::Later(Box::pin(async move {
        broker.wait_dispatched(end, LONGEST_DISPATCH).await;
        answer(&broker, &command).unwrap_or_else(|refused| refused)
    }))
}

/// Does work that goes on if the client hangs up. It begins with one of `permits`, because the limits of the connection
/// no longer count it then.
fn detached(permits: &Arc<Semaphore>, work: impl Future<Output = Command> + Send + 'static) -> Reply {
    let begin = |permit| node::task::spawn(async move { (work.await, permit).0 });
    let done = match permits.clone().try_acquire_owned() {
        Ok(permit) => begin(Ok(permit)).left_future(),
        Err(_) => permits.clone().acquire_owned().then(begin).right_future(),
    };
    Reply::Later(Box::pin(async move {
        done.await.unwrap_or_else(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
    }))
}

/// Changes settings, waits for the slaves, and answers `then`.
fn after(broker: &Arc<Broker>, changes: Vec<Change>, then: Command) -> Reply {
    let broker = broker.clone();
    Reply::Later(Box::pin(async move {
        match broker.change(changes).await {
            Ok(_) => then,
            Err(error) => error.into(),
        }
    }))
}

#[cfg(test)]
mod tests;
