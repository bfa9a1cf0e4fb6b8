//! How a request that only the master can serve is forwarded. `remoting/requests` has this for each request.

/// Whether a forwarded request may be executed twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// Appends messages. The log can be searched for them by their keys.
    Send,
    /// Must not be executed twice, and cannot be found in the log.
    Append,
    /// Has the same effect if it is executed twice.
    Repeatable,
}

#[derive(Clone, Copy, Debug)]
pub struct Forwarding {
    pub idempotency: Idempotency,
    pub fallback: Fallback,
    /// Whether the request changes how far a consumer group is, or must not overtake such a change.
    pub is_about_progress: bool,
    /// Whether a repeat at the next master has to come before later requests of its connection, which it would undo.
    pub keeps_order: bool,
    /// Whether the master may hold the request for seconds, until another client sends or answers.
    pub waits_for_clients: bool,
    /// Whether it is a consumer's that waits for messages. Each idle consumer has some open all the time.
    pub is_waiting_read: bool,
}

/// Who answers while the master is away, and no other replica will take its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    Nobody,
    /// Consumers need the answer to read.
    AnySlave,
    /// It refuses messages that consumers send back, so that these send them to another master.
    ActingSlave,
}

impl Forwarding {
    pub const SEND: Forwarding = Forwarding { idempotency: Idempotency::Send, ..Forwarding::REPEATABLE };
    pub const REPEATABLE: Forwarding = Forwarding {
        idempotency: Idempotency::Repeatable,
        fallback: Fallback::Nobody,
        is_about_progress: false,
        keeps_order: false,
        waits_for_clients: false,
        is_waiting_read: false,
    };
}
