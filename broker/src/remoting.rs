//! Serves the remoting requests on the broker's port. Begin with [`requests`], which has the handler of each. Those of
//! producers and consumers are in [`crate::wire`], those of operators and replicas in the sub-modules.
//!
//! The handlers of a connection run in the order of arrival and must not block. Work that waits for disks, replicas or
//! time goes into [`Reply::Later`].

mod access_check;
mod accounts;
mod assignment;
mod backlog;
mod care;
mod cleaning;
mod clients;
mod configuration;
mod connections;
mod declaration;
mod deletions;
pub(crate) mod groups;
mod ha;
mod lite_topics;
mod locks;
mod packs;
mod progress;
mod queries;
mod queues;
pub(crate) mod quirks;
mod relays;
pub(crate) mod reply;
pub(crate) mod requests;
pub(crate) mod runtime;
mod slave_sync;
mod statistics;
mod topics;
mod trace;
mod truncated;
mod unserved;
pub(crate) mod users;
pub(crate) mod work;

use crate::router;
use crate::server::Server;
use crate::wire::Handled;
use auth::{Principal, audit};
use forwarding::refused_query::Asker;
use futures_util::FutureExt;
use node::access::Access;
use node::remoting::{Connection, Handler, PipelineReply, Reply};
use proto::code::{request, response};
use proto::remoting::Frame;
use quirks::{ignored_error, refused_query};
use requests::{Exemption, OnClose, RequestRow};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The broker as the listener sees it.
pub struct Rpc {
    pub server: Arc<Server>,
    /// Checks the signatures of controllers and slaves, if these are required.
    pub access: Access,
}

impl Handler for Rpc {
    fn handle(&self, connection: &Arc<Connection>, command: Frame) -> Reply {
        if command.code == request::BATON_CHANGE_SECRET {
            return audit::change_secret(&self.access, connection, command);
        }
        let (row, began) = (requests::of(command.code), Instant::now());
        let (ignores_errors, asker) = (ignored_error::is_sender_of(&command), Asker::of(&command));
        let admission = self.admit(connection, &command, row);
        let reply = self.answer(connection, command, admission);
        let reply = match asker {
            Some(asker) => refused_query::watch(asker, connection.clone(), reply),
            None if ignores_errors => ignored_error::delay_refusal(reply),
            None => reply,
        };
        self.counted(reply, row, began)
    }

    fn joins_pipeline(&self, request: &Frame) -> bool {
        request.code == request::SEND_MESSAGE_V2 && !request.is_one_way()
    }

    fn handle_pipeline(&self, connection: &Arc<Connection>, mut commands: Vec<Frame>) -> PipelineReply {
        let (row, began) = (requests::of(request::SEND_MESSAGE_V2), Instant::now());
        let mut admissions: Vec<_> = commands.iter().map(|command| self.admit(connection, command, row)).collect();
        let admitted = admissions.iter().take_while(|admission| admission.is_ok()).count();
        let PipelineReply { shared, single: held } =
            router::serve_sends(&self.server, connection, &mut commands, admitted);
        let admissions = admissions.drain(admissions.len() - commands.len()..);
        let rest =
            commands.into_iter().zip(admissions).map(|(frame, admission)| self.answer(connection, frame, admission));
        let single = held.into_iter().chain(rest).map(|reply| self.counted(reply, row, began)).collect();
        let server = self.server.clone();
        let count_all = move |answers: &Vec<Frame>| {
            let took = began.elapsed();
            answers.iter().for_each(|answer| count(&server, row, answer, took));
        };
        PipelineReply { shared: shared.map(|answers| answers.inspect(count_all).boxed()), single }
    }

    fn waits_for_reader(&self, code: i32) -> bool {
        use request::{LITE_PULL_MESSAGE, POP_LITE_MESSAGE, POP_MESSAGE, PULL_MESSAGE};
        // The answer to a forwarded pop is built whether the client reads or not, so it has to count at once.
        matches!(code, PULL_MESSAGE | LITE_PULL_MESSAGE | request::NOTIFICATION)
            || (matches!(code, POP_MESSAGE | POP_LITE_MESSAGE) && self.server.broker.replica.is_master())
            || (code == POP_MESSAGE && self.server.broker.replica.is_acting_master())
    }

    fn keeps_answer(&self, code: i32) -> bool {
        matches!(code, request::POP_MESSAGE | request::POP_LITE_MESSAGE)
    }

    fn outlives_connection(&self, code: i32, is_one_way: bool) -> bool {
        match requests::of(code).on_close {
            OnClose::Cancel => false,
            OnClose::FinishOneWay => is_one_way,
            OnClose::Finish => true,
        }
    }

    fn is_exempt(&self, code: i32, answer: Option<&Frame>) -> bool {
        use response::{INVALID_PARAMETER, MESSAGE_ILLEGAL, NO_PERMISSION, SYSTEM_ERROR};
        let is_refused =
            |it: &Frame| matches!(it.code, NO_PERMISSION | MESSAGE_ILLEGAL | INVALID_PARAMETER | SYSTEM_ERROR);
        match requests::of(code).exemption {
            _ if answer.is_some_and(is_refused) => false,
            Exemption::Never => false,
            Exemption::Always => true,
            Exemption::OnSuccess => answer.is_some_and(|it| it.code == response::SUCCESS),
            Exemption::WithMessages => answer.is_some_and(|it| !it.body.is_empty()),
        }
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.server.connection_closed(connection.id);
    }
}

/// Counts an answer for metrics and statistics.
fn count(server: &Server, row: RequestRow, answer: &Frame, took: Duration) {
    if let Some(name) = row.metric {
        server.metrics.answered(name, answer.code, took);
    }
    if matches!(row.handler, requests::Handler::Send) {
        server.send_answered(took);
    }
}

impl Rpc {
    /// Counts the answer when it is ready.
    fn counted(&self, reply: Reply, row: RequestRow, began: Instant) -> Reply {
        match reply {
            Reply::Now(answer) => {
                count(&self.server, row, &answer, began.elapsed());
                Reply::Now(answer)
            }
            Reply::Later(answer) => {
                let server = self.server.clone();
                Reply::Later(Box::pin(async move {
                    let answer = answer.await;
                    count(&server, row, &answer, began.elapsed());
                    answer
                }))
            }
            Reply::None => Reply::None,
        }
    }

    fn answer(&self, connection: &Arc<Connection>, command: Frame, admission: Result<Principal, Frame>) -> Reply {
        match admission {
            Ok(principal) => audit::admitted(connection, command, &principal, |command| {
                self.route(connection, &principal, command).unwrap_or_else(Reply::Now)
            }),
            Err(answer) => audit::refused(connection, command, |_| Reply::Now(answer)),
        }
    }

    fn route(&self, connection: &Arc<Connection>, principal: &Principal, command: Frame) -> Handled {
        let server = &self.server;
        if self.guards_stored_users(command.code) && router::needed_forwarding(server, connection, &command)?.is_some()
        {
            return users::forward_signed(server, command);
        }
        router::serve(server, connection, principal, command)
    }
}

#[cfg(test)]
pub(crate) mod tests;
