//! Decides first of all whether a request may be executed.
//!
//! Controllers and replicas of the set prove with a secret who they are ([`node::access`]). Clients and operators need
//! a user or an account if the broker's file says so ([`crate::access_control`]). A replica that forwards a client's
//! request has checked the client's rights, and signs the request itself.

use super::Rpc;
use super::requests::{Handler, RequestRow};
use crate::forward::is_repeated_send;
use crate::wire::{no_namespaces, refuse, send, success};
use auth::Principal;
use node::remoting::Connection;
use produce::Attempt;
use proto::code::{request, response};
use proto::remoting::Frame;

/// The field in which Java's clients name their `namespaceV2`. With it, `nsd` says that no name has it as a prefix.
const NAMESPACE: &str = "ns";

impl Rpc {
    /// An `Err` is the answer to a request that is not executed. Call this in order of arrival, because signed requests
    /// are numbered.
    pub(super) fn admit(&self, connection: &Connection, command: &Frame, row: RequestRow) -> Result<Principal, Frame> {
        if let Some(namespace) = command.ext.get(NAMESPACE).filter(|it| !it.is_empty()) {
            return Err(refuse(response::NO_PERMISSION, no_namespaces("namespaceV2", namespace)));
        }
        let control = &self.server.access_control;
        if command.code == request::BATON_CHALLENGE && control.is_on() && !self.access.knows(command) {
            let why =
                "this access key is not the one of the set's replicas: sign each request as RocketMQ's clients do";
            return Err(refuse(response::NO_PERMISSION, why));
        }
        if let Some(challenge) = self.access.challenge(connection, command) {
            return Err(challenge);
        }
        if row.is_for_replicas {
            let admitted = match control.is_on() && self.access.is_open() {
                true => Err(refuse(response::NO_PERMISSION, "this broker has access control, and no replicas")),
                false => Principal::by_secret(&self.access, connection, command),
            };
            return admitted.map_err(|refusal| self.unproven(command, refusal));
        }
        if self.guards_stored_users(command.code) {
            return Principal::by_secret(&self.access, connection, command).map_err(for_tools);
        }
        if !control.is_on() {
            return Principal::by_address(&self.access, connection, command);
        }
        if let Some(principal) = Principal::by_session(&self.access, connection, command) {
            return Ok(principal);
        }
        // A hello is the proxy's own, although its link counts as the client's. It grants nothing.
        let is_hello_of_proxy = command.code == request::BATON_RELAY_HELLO && connection.is_proxied();
        if row.is_public && (!connection.is_stranger() || is_hello_of_proxy) {
            return Ok(Principal::unauthenticated(command));
        }
        let principal = control.admit(&self.server.broker, connection, command).map_err(|refusal| {
            // A peer with a wrong shared secret names no user, so the users' refusal would mislead.
            let has_failed = self.access.has_asked_for_challenge(connection) && !connection.is_trusted();
            has_failed.then(|| self.access.refuse(connection, command)).flatten().unwrap_or(refusal)
        })?;
        if matches!(row.handler, Handler::Send) && principal.is_user() {
            let broker = &self.server.broker;
            let attempt = if is_repeated_send(command) { Attempt::Repeat } else { Attempt::First };
            broker
                .sends
                .check_user_limits(&principal, attempt, || send::size(command))
                .map_err(|why| send::refused(broker, is_repeated_send(command), why))?;
        }
        Ok(principal)
    }

    /// Whether this request needs the shared secret because it is about users, who are kept while they are off. A
    /// stranger could read their passwords, or add one for later.
    pub(super) fn guards_stored_users(&self, code: i32) -> bool {
        super::users::is_about_users(code) && !self.server.access_control.is_on() && !self.access.is_open()
    }

    /// The answer to a request that only controllers and replicas may send, and whose sender has not proved to be one.
    /// RocketMQ's controllers never sign. So their news of a new master is not believed, but looked into at once.
    fn unproven(&self, command: &Frame, refusal: Frame) -> Frame {
        let must_sign = self.server.broker.config.access.demands_secret();
        if command.code != request::NOTIFY_BROKER_ROLE_CHANGED || must_sign {
            return refusal;
        }
        self.server.broker.replication.ask_controllers();
        success()
    }
}

/// `tools.yml` alone does not make Baton's `mqadmin` sign for brokers.
fn for_tools(refusal: Frame) -> Frame {
    let why = refusal.remark.unwrap_or_default();
    refuse(
        refusal.code,
        format!("{why}. Without a profile, Baton's tool signs it with `mqadmin --sign-for-brokers COMMAND`"),
    )
}
