//! Answers the requests to a controller: decodes each, makes one call, and encodes the answer. Texts and codes are
//! RocketMQ's. Begin with [`Service::answer`].
//!
//! Only the leader answers requests about broker sets. Every controller takes heartbeats, which keep its table up to
//! date, and says which one leads. An observer also answers questions that allow a stale answer.

pub(crate) use access::{ControllerAccess, Readers};
pub use broker::{BrokerRequests, decode_heartbeat};
pub use query::replicas_info;
mod access;
mod admin;
mod broker;
mod declaration;
mod election;
mod freeze;
mod history;
mod members;
mod planned;
mod query;
mod version;

use crate::config::{Config, Peers};
use crate::leader::Leader;
use crate::leader::process::Process;
use crate::metrics::{Metrics, common_labels};
use crate::monitor::task::MonitorHandle;
use crate::raft::{Raft, RaftError};
use crate::replicas::{Outcome, Refusal};
use arc_swap::ArcSwap;
use auth::audit;
use node::access::Secret;
use node::fair_semaphore::FairSemaphore;
use node::listener::{Gate, Login};
use node::remoting::{Connection, Handler, Limits, Reply};
use proto::code::{request, response};
use proto::header::{HeaderError, PackedHeader};
use proto::remoting::Frame;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

/// Questions that are answered at a time. Anybody may ask, also where there is a secret. An answer may have the history
/// of a set, and elections and heartbeats wait for the threads that look it up.
pub(crate) const QUESTIONS: usize = 64;
/// Questions with a body of more bytes are answered one at a time, because reading it takes milliseconds.
const LARGE_QUESTION: usize = 1 << 10;

/// Controllers answer within milliseconds, so few requests wait.
pub(crate) fn limits(config: &Config, wanted: Option<Secret>, users: Option<Login>) -> anyhow::Result<Limits> {
    let login = |secret: Secret| -> Login {
        Arc::new(move |name, key| secret.is_login(name, key) || users.as_ref().is_some_and(|has| has(name, key)))
    };
    let gate = Gate {
        networks: config.access.trusted_networks().map_err(anyhow::Error::msg)?.into(),
        checked_path: wanted.as_ref().map(|_| "/baton.raft.v1.RaftTransport/"),
        login: wanted.map(login),
        checks_calls: false,
    };
    Ok(Limits { in_flight: 256, address_memory: 32 << 20, gate, ..Limits::default() })
}

/// What every request may need.
pub(crate) struct Service {
    pub(crate) config: Arc<ArcSwap<Config>>,
    pub(crate) peers: Peers,
    pub(crate) raft: Raft,
    pub(crate) monitor: MonitorHandle,
    pub(crate) leader: Leader<Process>,
    pub(crate) metrics: Arc<Metrics>,
    /// The address on which this controller listens.
    pub(crate) local: SocketAddr,
    pub(crate) access: ControllerAccess,
    /// [`QUESTIONS`] permits.
    pub(crate) questions: FairSemaphore,
    /// One permit, see [`LARGE_QUESTION`].
    pub(crate) large_questions: FairSemaphore,
}

pub(crate) struct Rpc(pub(crate) Arc<Service>);

/// The state of a connection: a lock that is held while a question of the peer is answered.
#[derive(Default)]
struct QuestionLock(tokio::sync::Mutex<()>);

impl Handler for Rpc {
    #[expect(clippy::disallowed_methods, reason = "only for a metric")]
    fn handle(&self, connection: &Arc<Connection>, request: Frame) -> Reply {
        let (access, began) = (&self.0.access, Instant::now());
        if request.code == request::BATON_CHANGE_SECRET {
            return audit::change_secret(&access.secret, connection, request);
        }
        match access.admit(connection, &request) {
            Err(answer) => audit::refused(connection, request, |it| {
                count_answer(self.0.metrics.clone(), it.code, began, Reply::Now(answer))
            }),
            Ok(principal) => audit::admitted(connection, request, &principal, |it| self.execute(connection, it, began)),
        }
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.0.monitor.closed(connection.id);
    }
}

impl Rpc {
    fn execute(&self, connection: &Arc<Connection>, request: Frame, began: Instant) -> Reply {
        let service = self.0.clone();
        let (code, metrics) = (request.code, service.metrics.clone());
        if let Some(refusal) = unfit(&request) {
            return count_answer(metrics, code, began, Reply::Now(refusal));
        }
        if code == request::BROKER_HEARTBEAT {
            return count_answer(metrics, code, began, broker::heartbeat(service, connection.id, &request));
        }
        let connection = connection.clone();
        Reply::Later(Box::pin(async move {
            // A connection waits with one question at a time. Otherwise a broker would wait behind thousands of a
            // stranger's.
            let peer = (connection.source.ip(), connection.is_trusted());
            let QuestionLock(mutex) = connection.state::<QuestionLock>();
            let permits =
                if request.body.len() > LARGE_QUESTION { &service.large_questions } else { &service.questions };
            let _turn = match access::is_question(code) {
                true => Some((mutex.lock().await, permits.acquire(peer).await)),
                false => None,
            };
            let answered = service.answer(request).await;
            let status = answered.as_ref().map_or_else(Failure::status, status);
            metrics.answered(code, status, began.elapsed());
            answered.unwrap_or_else(Failure::answer)
        }))
    }
}

/// Longest accepted field in bytes. Brokers and tools send no longer ones, and every controller keeps what it accepts
/// in memory.
const LONGEST_FIELD: usize = 1_024;

/// Refuses a request with a field that is too long or not printable. Names and addresses are shown in logs, files and
/// on screens.
fn unfit(request: &Frame) -> Option<Frame> {
    let unfit = |value: &str| value.len() > LONGEST_FIELD || value.chars().any(char::is_control);
    let (field, value) = request.ext.iter().find(|it| unfit(it.1))?;
    let field = proto::printable(field);
    let text = match value.len() {
        length if length > LONGEST_FIELD => {
            format!("field `{field}` has {length} bytes: want at most {LONGEST_FIELD}")
        }
        _ => format!("field `{field}` has an unprintable character"),
    };
    Some(Frame::error(response::CONTROLLER_INVALID_REQUEST, text))
}

/// The status for the metrics. As in RocketMQ, "success" is any answer, and "failed" is what the controller itself
/// could not do.
fn status(answer: &Frame) -> &'static str {
    if answer.code == response::SYSTEM_ERROR { "failed" } else { "success" }
}

fn count_answer(metrics: Arc<Metrics>, code: i32, began: Instant, reply: Reply) -> Reply {
    match reply {
        Reply::Later(answer) => Reply::Later(Box::pin(async move {
            let answer = answer.await;
            metrics.answered(code, status(&answer), began.elapsed());
            answer
        })),
        Reply::Now(answer) => {
            metrics.answered(code, status(&answer), began.elapsed());
            Reply::Now(answer)
        }
        Reply::None => {
            metrics.answered(code, "success", began.elapsed());
            Reply::None
        }
    }
}

impl Service {
    pub(crate) fn labels(&self) -> [(&'static str, String); 3] {
        let peer = self.peers.name(self.peers.self_id).unwrap_or_default().to_owned();
        common_labels(self.local.to_string(), self.config.load().group().to_owned(), peer)
    }

    async fn answer(&self, command: Frame) -> Result<Frame, Failure> {
        match command.code {
            request::CONTROLLER_GET_METADATA_INFO => Ok(node::tls::with_expiry(self.metadata())),
            request::CONTROLLER_GET_SYNC_STATE_DATA => self.sync_state_data(&command).await,
            request::CLEAN_BROKER_DATA => self.clean_broker_data(&command).await,
            request::UPDATE_CONTROLLER_CONFIG => self.update_config(&command).await,
            request::GET_CONTROLLER_CONFIG => Ok(self.get_config()),
            request::BATON_HISTORY => self.history(&command).await,
            request::BATON_EXPLAIN => self.explain(&command).await,
            request::BATON_LAST_HEARTBEAT => self.last_heartbeat(&command).await,
            request::BATON_CONTROLLERS => self.controllers(&command).await,
            request::BATON_SWITCHOVER => self.switchover(&command).await,
            request::BATON_DRAIN => self.drain(&command).await,
            request::BATON_PAUSE => self.pause(&command).await,
            request::BATON_RETIRE => self.retire(&command).await,
            _ => BrokerRequests { leader: &self.leader, config: &self.config.load_full() }.try_answer(&command).await,
        }
    }
}

/// Why a request gets no regular answer.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("{1}")]
    Text(i32, String),
}

impl Failure {
    /// The status for the metrics, as RocketMQ counts it.
    fn status(&self) -> &'static str {
        match self {
            Failure::Raft(RaftError::Timeout) => "timeout",
            Failure::Raft(RaftError::NotLeader) => "success",
            Failure::Text(code, _) if *code != response::SYSTEM_ERROR => "success",
            Failure::Raft(_) | Failure::Header(_) | Failure::Text(..) => "failed",
        }
    }

    fn answer(self) -> Frame {
        match self {
            Failure::Raft(RaftError::NotLeader) => Frame::error(response::CONTROLLER_NOT_LEADER, self.to_string()),
            Failure::Raft(_) | Failure::Header(_) => Frame::error(response::SYSTEM_ERROR, self.to_string()),
            Failure::Text(code, text) => Frame::error(code, text),
        }
    }
}

/// The code that RocketMQ answers for a refusal.
fn code_of(why: &Refusal) -> i32 {
    use Refusal::*;
    match why {
        IdTaken { .. } | IdInUse { .. } | OtherHistory { .. } | IsRetired { .. } => {
            response::CONTROLLER_BROKER_ID_INVALID
        }
        SetNotRegistered(_) | IdNotRegistered { .. } | ElectUnknownSet => {
            response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED
        }
        NobodyElectable => response::CONTROLLER_MASTER_NOT_AVAILABLE,
        ElectFailed(_) | NeedlessLoss { .. } | ElectionsPaused { .. } => response::CONTROLLER_ELECT_MASTER_FAILED,
        TooManySets { .. } | OtherSet { .. } | TooManyReplicas { .. } => response::CONTROLLER_INVALID_REQUEST,
        DrainBelowMinimum { .. } | RetireOnly { .. } => response::SYSTEM_ERROR,
        // The replica's process may be ending, so `mqadmin` asks again.
        RetireLiving { .. } => response::SYSTEM_BUSY,
        AlterUnknownSet | AlterEqual | AlterWithoutMaster(_) => response::CONTROLLER_ALTER_SYNC_STATE_SET_FAILED,
        AlterOtherMaster { .. } => response::CONTROLLER_INVALID_MASTER,
        AlterOtherEpoch { .. } => response::CONTROLLER_FENCED_MASTER_EPOCH,
        AlterOtherSetEpoch { .. } => response::CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH,
        AlterUnknownReplica(_) => response::CONTROLLER_INVALID_REPLICAS,
        AlterDeadReplica(_) => response::CONTROLLER_BROKER_NOT_ALIVE,
        CleanLivingSet { .. }
        | CleanLastInSync { .. }
        | CleanHasMaster(_)
        | CleanLiveReplica { .. }
        | CleanUnknownSet(_) => response::CONTROLLER_INVALID_CLEAN_BROKER_METADATA,
    }
}

/// A refusal, with the header that RocketMQ sends even then.
fn refused(why: &Refusal, header: &impl PackedHeader) -> Frame {
    Frame::error(code_of(why), why.to_string()).with_header(header)
}

/// The error for an outcome that the command cannot have. Only a controller of another version could produce it.
fn unexpected(outcome: &Outcome) -> Failure {
    Failure::Text(response::SYSTEM_ERROR, format!("unexpected outcome {outcome:?}"))
}

fn json(body: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(body).unwrap_or_default()
}

#[cfg(test)]
mod tests;
