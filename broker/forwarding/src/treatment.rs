//! Which requests may be repeated at the next master. Slaves and proxies share this table. Begin with
//! [`Treatment::of`].

use proto::Millis;
use proto::code::request::*;
use proto::remoting::Frame;

/// No client lets a broker wait longer for messages.
pub(crate) const LONGEST_POLL: Millis = 60_000;
/// Clients wait longer than this for any answer.
const SHORTEST_CLIENT_TIMEOUT: Millis = 1_000;

/// What becomes of a request whose answer was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A later master gets it as a repeat, and stores it only if the log lacks it.
    Send,
    /// It fails, because no master can tell whether it was executed.
    AtMostOnce,
    /// It is sent again, because it has the same effect if it is executed twice.
    Repeatable,
}

/// What a relay has to know of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Treatment {
    pub kind: RequestKind,
    /// How long its client lets a master wait for messages.
    pub poll_ms: Millis,
    /// Whether it is sent even if its client may have given it up, because it can undo no later request.
    pub may_be_late: bool,
}

/// Who makes a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    Application,
    OperatorOrServer,
}

impl Treatment {
    pub const SEND: Treatment = Treatment { kind: RequestKind::Send, ..Treatment::REPEATABLE };
    pub const AT_MOST_ONCE: Treatment = Treatment { kind: RequestKind::AtMostOnce, ..Treatment::REPEATABLE };
    pub const REPEATABLE: Treatment = Treatment { kind: RequestKind::Repeatable, poll_ms: 0, may_be_late: false };
    /// The request says what becomes of one message.
    pub const SETTLEMENT: Treatment = Treatment { may_be_late: true, ..Treatment::REPEATABLE };

    pub fn of(request: &Frame) -> Treatment {
        let asked = match request.code {
            PULL_MESSAGE | LITE_PULL_MESSAGE => request.ext.get("suspendTimeoutMillis"),
            POP_MESSAGE | POP_LITE_MESSAGE | NOTIFICATION => request.ext.get("pollTime"),
            _ => None,
        };
        let poll_ms = LONGEST_POLL.min(asked.and_then(|text| text.parse().ok()).unwrap_or(0));
        Treatment { poll_ms, ..row(request.code).0 }
    }

    /// How much longer a request of this age may be sent. After that its client may have given it up, and it could
    /// overtake the newer requests that the client has sent elsewhere. `None` if that time is over.
    pub fn time_left(self, age: Millis, hold_ms: Millis) -> Option<Millis> {
        let age = if self.may_be_late { 0 } else { age };
        (self.poll_ms + hold_ms.max(SHORTEST_CLIENT_TIMEOUT)).checked_sub(age)
    }
}

impl RequestKind {
    pub fn of(code: i32) -> RequestKind {
        row(code).0.kind
    }
}

/// Whether producers or consumers make requests with this code.
pub fn is_of_applications(code: i32) -> bool {
    row(code).1 == Sender::Application
}

fn row(code: i32) -> (Treatment, Sender) {
    use Sender::{Application, OperatorOrServer};
    const REPEATABLE: Treatment = Treatment::REPEATABLE;
    match code {
        SEND_MESSAGE | SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE => (Treatment::SEND, Application),
        // A requester ignores a reply that comes twice, and a timer may be recalled twice.
        SEND_REPLY_MESSAGE | SEND_REPLY_MESSAGE_V2 | RECALL_MESSAGE => (REPEATABLE, Application),
        // The messages of a pop whose answer is lost come again: at once if it has an id, or else after their time.
        PULL_MESSAGE | LITE_PULL_MESSAGE | POP_MESSAGE | POP_LITE_MESSAGE | NOTIFICATION => (REPEATABLE, Application),
        // The message may be consumed once more than its group allows. After a failure Java's client does the same, and
        // the C++ client up to 1.2.4 forgets the message.
        CONSUMER_SEND_MSG_BACK => (REPEATABLE, Application),
        // Every master knows which transactions have ended, and ends none a second time.
        ACK_MESSAGE | BATCH_ACK_MESSAGE | CHANGE_MESSAGE_INVISIBLETIME | END_TRANSACTION => {
            (Treatment::SETTLEMENT, Application)
        }
        HEART_BEAT | UNREGISTER_CLIENT | CHECK_CLIENT_CONFIG | LITE_SUBSCRIPTION_CTL => (REPEATABLE, Application),
        GET_CONSUMER_LIST_BY_GROUP | QUERY_ASSIGNMENT | LOCK_BATCH_MQ | UNLOCK_BATCH_MQ => (REPEATABLE, Application),
        QUERY_CONSUMER_OFFSET | UPDATE_CONSUMER_OFFSET => (REPEATABLE, Application),
        GET_MAX_OFFSET | GET_MIN_OFFSET | SEARCH_OFFSET_BY_TIMESTAMP => (REPEATABLE, Application),
        GET_EARLIEST_MSG_STORETIME | PEEK_MESSAGE | POLLING_INFO => (REPEATABLE, Application),
        QUERY_MESSAGE | VIEW_MESSAGE_BY_ID => (REPEATABLE, Application),

        BATON_RENEW_MESSAGE | BATON_DEAD_LETTER => (REPEATABLE, OperatorOrServer),
        BATON_TRACE | BATON_GROUP_FLOW => (REPEATABLE, OperatorOrServer),
        GET_TOPIC_CONFIG | GET_SUBSCRIPTIONGROUP_CONFIG => (REPEATABLE, OperatorOrServer),
        GET_BROKER_LITE_INFO | GET_PARENT_TOPIC_INFO | GET_LITE_TOPIC_INFO => (REPEATABLE, OperatorOrServer),
        GET_LITE_CLIENT_INFO | GET_LITE_GROUP_INFO | TRIGGER_LITE_DISPATCH => (REPEATABLE, OperatorOrServer),
        AUTH_CREATE_USER..=AUTH_LIST_ACL => (REPEATABLE, OperatorOrServer),
        // A late repetition of a deletion, for example, would delete a topic that was created again.
        _ => (Treatment::AT_MOST_ONCE, OperatorOrServer),
    }
}
