//! Writes one log line for each administrative change: user, peer, action, object and outcome.
//!
//! Each server passes its requests through [`admitted`] or [`refused`], right after its access check.
//! [`proto::audit`] says which of them are changes. The line has the answer's code and not its text, which may quote a
//! secret.

use crate::Principal;
use node::access::Access;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use node::token_bucket::TokenBucket;
use parking_lot::Mutex;
use proto::code::response;
use proto::remoting::Frame;
use proto::{Millis, printable};
use std::net::SocketAddr;

/// Enough for a script that sets up a cluster without access control.
static UNSIGNED: Mutex<Budget> = Mutex::new(Budget::new(1000));
/// Apart from the other one, so that refused requests do not hide changes.
static REFUSED: Mutex<Budget> = Mutex::new(Budget::new(20));
const LINES_PER_SECOND: u64 = 1;

/// What the access check has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// A user, or somebody with the shared secret, has signed the request. These lines are never left out.
    Signed,
    /// The request needs no signature.
    Unsigned,
    Refused,
}

impl Admission {
    /// See [`Budget::take`].
    fn take_line(self) -> Option<u64> {
        match self {
            Admission::Signed => Some(0),
            Admission::Unsigned => UNSIGNED.lock().take(monotonic_ms()),
            Admission::Refused => REFUSED.lock().take(monotonic_ms()),
        }
    }
}

/// Writes the line of a change that this server has asked of another one for `peer`. The other server authenticates
/// `user`, so this one has no principal. `code` is that of the answer.
pub fn relayed(
    user: &str,
    peer: SocketAddr,
    action: &'static str,
    object: String,
    admission: Admission,
    code: Option<i32>,
) {
    if let Some(suppressed) = admission.take_line() {
        drop(Line { user: printable(user), peer, action, object, admission, code, suppressed });
    }
}

/// Has `execute` answer the request. If that is an administrative change, its line is written with the answer.
pub fn admitted(
    connection: &Connection,
    request: Frame,
    principal: &Principal,
    execute: impl FnOnce(Frame) -> Reply,
) -> Reply {
    let admission = if principal.is_authenticated() { Admission::Signed } else { Admission::Unsigned };
    logged(connection, request, principal, admission, execute)
}

/// Like [`admitted`], for a request that the access check has refused. The line has the name that its sender claims.
pub fn refused(connection: &Connection, request: Frame, answer: impl FnOnce(Frame) -> Reply) -> Reply {
    let principal = Principal::unauthenticated(&request);
    logged(connection, request, &principal, Admission::Refused, answer)
}

/// Answers BATON_CHANGE_SECRET, the same at each kind of server. Only those who have the present secret change it.
pub fn change_secret(access: &Access, connection: &Connection, request: Frame) -> Reply {
    match Principal::by_session(access, connection, &request) {
        Some(principal) => admitted(connection, request, &principal, |request| access.change_secret(request)),
        None => refused(connection, request, |_| {
            Reply::Now(Frame::error(response::NO_PERMISSION, "only the present secret's signature changes it"))
        }),
    }
}

fn logged(
    connection: &Connection,
    request: Frame,
    principal: &Principal,
    admission: Admission,
    execute: impl FnOnce(Frame) -> Reply,
) -> Reply {
    let Some(line) = Line::of(connection, &request, principal, admission) else { return execute(request) };
    match execute(request) {
        Reply::Now(answer) => Reply::Now(line.answered(answer)),
        Reply::Later(answer) => Reply::Later(Box::pin(async move { line.answered(answer.await) })),
        Reply::None => Reply::None,
    }
}

/// Written when it is dropped. So a peer cannot hide its change by closing the connection before the answer.
struct Line {
    user: String,
    peer: SocketAddr,
    action: &'static str,
    object: String,
    admission: Admission,
    code: Option<i32>,
    suppressed: u64,
}

/// Bytes of the object that a stranger can bring into the log with one line.
const LONGEST_UNSIGNED: usize = 1024;
/// A longer body of a refused request is not parsed, because a stranger could keep a thread busy with that.
const LONGEST_REFUSED_BODY: usize = 4096;

impl Line {
    fn of(connection: &Connection, request: &Frame, principal: &Principal, admission: Admission) -> Option<Line> {
        let action = proto::audit::action(request)?;
        let suppressed = admission.take_line()?;
        let user = match (admission, principal.name()) {
            (Admission::Signed | Admission::Refused, Some(name)) => printable(name),
            // A signature for the connection names nobody.
            (Admission::Signed, None) => "(shared secret)".to_owned(),
            (Admission::Unsigned, _) | (Admission::Refused, None) => "-".to_owned(),
        };
        let mut object = match admission == Admission::Refused && request.body.len() > LONGEST_REFUSED_BODY {
            true => proto::audit::object(&request.clone().with_body(Vec::new())),
            false => proto::audit::object(request),
        };
        if admission != Admission::Signed {
            object.truncate(object.floor_char_boundary(LONGEST_UNSIGNED));
        }
        Some(Line { user, peer: connection.source, action, object, admission, code: None, suppressed })
    }

    fn answered(mut self, answer: Frame) -> Frame {
        self.code = Some(answer.code);
        answer
    }

    fn outcome(&self) -> &'static str {
        match self.code {
            _ if self.admission == Admission::Refused => "refused",
            Some(response::SUCCESS) => "done",
            Some(_) => "failed",
            None => "unknown",
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        tracing::info!(
            target: "audit",
            user = self.user,
            peer = %self.peer,
            action = self.action,
            object = self.object,
            outcome = self.outcome(),
            code = self.code,
            suppressed = (self.suppressed > 0).then_some(self.suppressed),
            "administrative change"
        );
    }
}

/// Allows a number of lines at once, and then [`LINES_PER_SECOND`].
struct Budget {
    lines: u64,
    bucket: TokenBucket,
    suppressed: u64,
}

impl Budget {
    const fn new(lines: u64) -> Budget {
        Budget { lines, bucket: TokenBucket::FULL, suppressed: 0 }
    }

    /// Returns how many lines were left out since the last one; `None` if this one is left out too.
    fn take(&mut self, now: Millis) -> Option<u64> {
        self.bucket.refill(now, LINES_PER_SECOND);
        if !self.bucket.try_take(1, self.lines) {
            self.suppressed += 1;
            return None;
        }
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_budget_are_counted() {
        let mut budget = Budget::new(2);
        let taken = [0, 0, 0, 999, 1000, 1000, 9000, 9000, 9000].map(|now| budget.take(now));
        assert_eq!(taken, [Some(0), Some(0), None, None, Some(2), None, Some(1), Some(0), None]);
    }
}
