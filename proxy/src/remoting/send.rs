//! Holds a send until its topic is known to be no other cluster's. See [`own_topics`].

use super::{ClientState, Port, refuse};
use crate::own_topics;
use forwarding::treatment::Treatment;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::remoting::Connection;
use proto::code::{request, response};
use proto::remoting::Frame;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl Port {
    /// A send that is held holds up the sends behind it.
    pub(super) fn send(&self, connection: &Arc<Connection>, command: Frame) -> BoxFuture<'static, Frame> {
        let mut held_send = ClientState::of(connection).held_send.lock();
        let earlier = held_send.take().filter(|earlier| !earlier.is_cancelled());
        if earlier.is_none() && !own_topics::is_in_doubt(&self.proxy, topic_of(&command)) {
            return self.relay(connection, command, Treatment::SEND);
        }
        let holds_later_ones = held_send.insert(CancellationToken::new()).clone().drop_guard();
        let (port, connection) = (self.clone(), connection.clone());
        Box::pin(async move {
            if let Some(earlier) = earlier {
                earlier.cancelled().await;
            }
            let answer = match own_topics::check(&port.proxy, topic_of(&command)).await {
                Ok(()) => port.relay(&connection, command, Treatment::SEND),
                Err(why) => refuse(command.code, Frame::error(response::NO_PERMISSION, why)).boxed(),
            };
            drop(holds_later_ones);
            answer.await
        })
    }
}

fn topic_of(send: &Frame) -> &str {
    send.ext.get(if send.code == request::SEND_MESSAGE { "topic" } else { "b" }).unwrap_or_default()
}
