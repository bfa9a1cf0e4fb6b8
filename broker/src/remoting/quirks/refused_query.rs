//! Serves the clients that take a refused offset for a missing one, by the rules of [`forwarding::refused_query`]. A
//! slave without a master also gives them its own copy of the offset.

use crate::connection_state::ConnectionState;
use crate::forward::ClientRequest;
use crate::wire::{answered, header, success};
use forwarding::refused_query::Asker;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::code::response;
use proto::header::{OffsetResponse, QueryConsumerOffsetRequest};
use std::sync::Arc;

pub(crate) fn watch(asker: Asker, connection: Arc<Connection>, reply: Reply) -> Reply {
    Reply::Later(Box::pin(async move { asker.watch(&ConnectionState::of(&connection).doubt, answered(reply)).await }))
}

/// Forwards a request. If it is such a question and no master answers, a member of the SyncStateSet answers it itself.
/// The group then repeats what it has consumed since this replica copied the offsets.
pub(crate) fn with_copy(
    broker: &Arc<Broker>,
    request: ClientRequest,
    forward: impl FnOnce(ClientRequest) -> Reply,
) -> Reply {
    let asked = Asker::of(&request.command).and_then(|_| header::<QueryConsumerOffsetRequest>(&request.command).ok());
    let Some(asked) = asked else { return forward(request) };
    let (broker, reply) = (broker.clone(), forward(request));
    Reply::Later(Box::pin(async move {
        let answer = answered(reply).await;
        let copy = if answer.code == response::SERVICE_NOT_AVAILABLE { copy(&broker, &asked) } else { None };
        copy.map_or(answer, |offset| success().with_header(&OffsetResponse { offset }))
    }))
}

/// A replica outside the SyncStateSet may have missed an operator's reset (S13).
fn copy(broker: &Broker, asked: &QueryConsumerOffsetRequest) -> Option<i64> {
    let role = broker.role.borrow().clone();
    let offset = broker.catalog.offset(&asked.consumer_group, &asked.topic, asked.queue_id);
    offset.filter(|_| role.sync_state_set.contains(&role.broker_id))
}
