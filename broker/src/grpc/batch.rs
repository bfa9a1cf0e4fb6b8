//! Popped messages on their way to a client. If its call ends first, they are given back, so that they neither use up
//! an attempt nor hold up their queue.

use super::cluster::Target;
use super::deliveries::Held;
use super::operation::{Operation, Settlement};
use super::renewal;
use super::session::Session;
use super::status::internal;
use node::task::join_all;
use pop::{Polled, PopRequest, TimeChange};
use proto::grpc::Receipt;
use proto::grpc::outgoing::{Delivery, Popped};
use proto::grpc::v2::Status;
use std::sync::Arc;

/// What a receive pops in one broker set.
pub struct Source {
    pub session: Arc<Session>,
    pub set: String,
    pub topic: String,
    pub group: String,
    pub is_lite: bool,
    pub is_renewed: bool,
}

pub struct Batch {
    pub source: Arc<Source>,
    pub polled: Polled,
    is_handed_over: bool,
}

impl Source {
    pub fn target(&self) -> Target<'_> {
        Target { set: &self.set, topic: &self.topic }
    }

    pub fn held(&self, receipt: &Receipt) -> Held {
        Held { handle: receipt.to_string(), topic: self.topic.clone(), group: self.group.clone() }
    }

    /// A pop in another process cannot be cancelled. So a task waits for its answer, also if the call does not.
    pub async fn pop(self: &Arc<Self>, operation: PopRequest) -> Result<Batch, Status> {
        let code = operation.code();
        let source = self.clone();
        let pop = async move {
            let polled = source.session.perform(source.target(), &operation).await?;
            Ok(Batch { source, polled, is_handed_over: false })
        };
        let Session { cluster, connection, .. } = &*self.session;
        match cluster.executes(connection, self.target(), code) {
            true => pop.await,
            false => node::task::spawn(pop).await.map_err(internal)?,
        }
    }

    pub fn give_back(&self, messages: Vec<Held>) {
        if !messages.is_empty() {
            let session = self.session.clone();
            node::task::spawn(async move { renewal::give_back(&session, messages).await });
        }
    }
}

impl Batch {
    pub fn deliveries(&self) -> Vec<Delivery<'_>> {
        let Source { set, is_lite, is_renewed, .. } = &*self.source;
        let Polled { handle, info, messages, .. } = &self.polled;
        Popped {
            broker_set: set,
            is_lite: *is_lite,
            is_renewed: *is_renewed,
            handle: *handle,
            counts: &info.counts,
            records: messages,
        }
        .deliveries()
    }

    /// Begins the invisible time anew. Fails if another consumer may have one of the messages by now.
    pub async fn renew(&self, invisible_ms: i64) -> Result<(), Status> {
        let Source { session, group, topic, .. } = &*self.source;
        let renewal = Settlement::Renew(TimeChange { invisible_ms, is_suspended: false, needs_issuer: false });
        let deliveries = self.deliveries();
        let renewals = deliveries.iter().map(|delivery| session.settle(group, topic, &delivery.receipt, renewal));
        match join_all(renewals).await.into_iter().find_map(Result::err) {
            Some(refusal) => Err(internal(format!("messages came too late, receive again: {}", refusal.message))),
            None => Ok(()),
        }
    }

    /// The client may get these messages from now on.
    pub fn hand_over(mut self) {
        self.is_handed_over = true;
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        // The client may have a repeated batch through another call with the same attempt id.
        if !self.is_handed_over && !self.polled.is_retry {
            let deliveries = self.deliveries();
            self.source.give_back(deliveries.iter().map(|delivery| self.source.held(&delivery.receipt)).collect());
        }
    }
}
