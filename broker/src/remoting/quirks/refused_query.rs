//! Serves the clients that take a refused offset for a missing one, by the rules of [`forwarding::refused_query`]. A
//! slave without a master also gives them its own copy of the offset.

use crate::connection_state::ConnectionState;
use crate::wire::{answered, header, success};
use forwarding::refused_query::Asker;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::header::{OffsetResponse, QueryConsumerOffsetRequest};
use proto::remoting::Frame;
use std::sync::Arc;

pub(crate) fn watch(asker: Asker, connection: Arc<Connection>, reply: Reply) -> Reply {
    Reply::Later(Box::pin(async move { asker.watch(&ConnectionState::of(&connection).doubt, answered(reply)).await }))
}

/// Such a question, which a member of the SyncStateSet answers itself if no master does. The group then repeats what it
/// has consumed since this replica copied the offsets.
pub(crate) struct Question(QueryConsumerOffsetRequest);

impl Question {
    pub fn of(request: &Frame) -> Option<Question> {
        Asker::of(request).and_then(|_| header(request).ok()).map(Question)
    }

    /// A replica outside the SyncStateSet may have missed an operator's reset (S13).
    pub fn answer_from_copy(&self, broker: &Broker) -> Option<Frame> {
        let role = broker.role.borrow().clone();
        let offset = broker.catalog.offset(&self.0.consumer_group, &self.0.topic, self.0.queue_id)?;
        role.sync_state_set.contains(&role.broker_id).then(|| success().with_header(&OffsetResponse { offset }))
    }
}
