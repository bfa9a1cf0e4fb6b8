//! What the handlers ask of a master. Each operation is a call of [`messaging`] if this replica is that master, and
//! becomes a remoting frame only if it leaves the process.

use super::status::{self, internal, successful};
use crate::server::Server;
use crate::wire::consume::caller;
use crate::wire::{self, headers};
use config::error::OperationError;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use pop::{PollResult, Polled, PopRequest, PoppedMessage, TimeChange};
use produce::{Accepted, Appended, Obstacle, SendOrigin, SendRequest};
use proto::body::{GetConsumerListByGroupResponseBody, LiteSubscriptionRequest};
use proto::code::{request, response};
use proto::forward::{ForwardHeader, ForwardOutcome, LAYOUT, UNIQUE_IDS};
use proto::grpc::v2::Status;
use proto::header::*;
use proto::pop::ReceiptHandle;
use proto::remoting::Frame;
use queues::Durability;
use std::sync::Arc;
use transactions::TransactionEnd;

pub trait Operation: Sync {
    type Output;
    /// Its row in `remoting/requests` says who may execute the operation.
    const CODE: i32;

    /// Differs from [`Self::CODE`] if the operation has a variant that other replicas may execute.
    fn code(&self) -> i32 {
        Self::CODE
    }
    fn execute(&self, here: Here<'_>) -> impl Future<Output = Result<Self::Output, Failure>> + Send;
    fn encode(&self) -> Frame;
    fn decode(answer: Frame) -> Result<Self::Output, Status>;
}

#[derive(Clone, Copy)]
pub struct Here<'a> {
    pub server: &'a Arc<Server>,
    pub connection: &'a Arc<Connection>,
}

pub enum Failure {
    /// The mastership has ended, and the next one can execute the operation.
    NotMaster,
    Refused(Status),
}

impl From<OperationError> for Failure {
    fn from(error: OperationError) -> Failure {
        match error {
            OperationError::NotMaster(_) => Failure::NotMaster,
            error => Failure::Refused(status::of_error(error)),
        }
    }
}

fn header<H: PackedHeader>(answer: Frame) -> Result<H, Status> {
    successful(answer)?.header().map_err(internal)
}

pub struct Append {
    pub send: SendRequest,
    /// Set if a proxy takes the send to this set's next master itself.
    pub forward_header: Option<ForwardHeader>,
}

impl Operation for Append {
    /// `None` if the mastership of the forward header is over.
    type Output = Option<Accepted>;
    const CODE: i32 = request::SEND_MESSAGE_V2;

    async fn execute(&self, Here { server, connection }: Here<'_>) -> Result<Self::Output, Failure> {
        let (broker, read_at) = (&server.broker, monotonic_ms());
        let epoch = self.forward_header.map(|forwarded| forwarded.epoch);
        let mut origin = SendOrigin { born_host: connection.peer, from: connection.source.ip(), has_waited: false };
        let refused = |error| match error {
            OperationError::NotMaster(_) => Failure::NotMaster,
            error => {
                Failure::Refused(status::of_answer(wire::send::refused(broker, self.send.repeat.is_some(), error)))
            }
        };
        let (stored, confirmation) = loop {
            let Appended { mut outcomes, confirmation, obstacle } =
                broker.sends.append(epoch, std::iter::once(Ok((self.send.clone(), origin))));
            match obstacle {
                None => break (outcomes.remove(0).map_err(refused)?, confirmation.expect("a stored send has one")),
                Some(Obstacle::NotMaster) => return Err(Failure::NotMaster),
                // The calls of a connection have no order, so no other waits behind this one.
                Some(Obstacle::Prerequisite(prerequisite)) => prerequisite.await.map_err(refused)?,
            }
            origin.has_waited = true;
        };
        let durability = confirmation.wait().await;
        if matches!(durability, Ok(Durability::Confirmed)) {
            return Ok(Some(stored.response));
        }
        let reply = wire::send::request(connection, self.encode()).map_or_else(Reply::Now, |mut request| {
            request.read_at = read_at;
            wire::send::settled(server, request, stored, durability)
        });
        Self::decode(wire::answered(reply).await).map_err(Failure::Refused)
    }

    fn encode(&self) -> Frame {
        let code = if self.send.is_batch { request::SEND_BATCH_MESSAGE } else { Self::CODE };
        let mut frame =
            Frame::request(code).with_header(&headers::of_plain_send(&self.send)).with_body(self.send.body.clone());
        self.forward_header.iter().for_each(|forwarded| forwarded.write(&mut frame.ext));
        if self.send.has_unique_ids {
            frame = frame.with_ext(UNIQUE_IDS, true);
        }
        if let Some(layout) = self.send.layout {
            frame = frame.with_ext(LAYOUT, layout);
        }
        self.send.repeat.iter().for_each(|repeat| repeat.write(&mut frame.ext));
        frame
    }

    fn decode(answer: Frame) -> Result<Self::Output, Status> {
        if ForwardOutcome::read(&answer).is_some() {
            Ok(None)
        } else {
            header(answer).map(headers::read_accepted).map(Some)
        }
    }
}

impl Operation for TransactionEnd {
    type Output = ();
    const CODE: i32 = request::END_TRANSACTION;

    async fn execute(&self, here: Here<'_>) -> Result<(), Failure> {
        Ok(here.server.broker.transactions.end(self).await?)
    }

    fn encode(&self) -> Frame {
        Frame::request(Self::CODE).with_header(&headers::of_end(self.clone()))
    }

    fn decode(answer: Frame) -> Result<(), Status> {
        successful(answer).map(drop)
    }
}

impl Operation for RecallMessageRequest {
    /// The message's id.
    type Output = String;
    const CODE: i32 = request::RECALL_MESSAGE;

    async fn execute(&self, here: Here<'_>) -> Result<String, Failure> {
        Ok(here.server.broker.timers.recall(&self.topic, &self.recall_handle, here.connection.peer).await?)
    }

    fn encode(&self) -> Frame {
        Frame::request(Self::CODE).with_header(self)
    }

    fn decode(answer: Frame) -> Result<String, Status> {
        header(answer).map(|it: RecallMessageResponse| it.msg_id)
    }
}

impl Operation for PopRequest {
    type Output = Polled;
    const CODE: i32 = request::POP_MESSAGE;

    fn code(&self) -> i32 {
        if self.lite_client.is_some() { request::POP_LITE_MESSAGE } else { Self::CODE }
    }

    async fn execute(&self, here: Here<'_>) -> Result<Polled, Failure> {
        let broker = &here.server.broker;
        Ok(broker.pops.pop(caller(here.connection), self.clone())?.wait().await?)
    }

    fn encode(&self) -> Frame {
        headers::frame_of_pop(self.clone())
    }

    fn decode(answer: Frame) -> Result<Polled, Status> {
        let messages = answer.body.clone();
        let is_retry = answer.ext.contains_key(wire::REPEATED);
        let (result, header) = match answer.code {
            response::POLLING_TIMEOUT | response::PULL_NOT_FOUND => (PollResult::Nothing, Default::default()),
            response::POLLING_FULL => (PollResult::Full, Default::default()),
            _ => (PollResult::HasMessages, header(answer)?),
        };
        Ok(Polled { result, messages, is_retry, ..headers::read_polled(header) })
    }
}

impl Operation for LiteSubscriptionRequest {
    type Output = ();
    const CODE: i32 = request::LITE_SUBSCRIPTION_CTL;

    async fn execute(&self, here: Here<'_>) -> Result<(), Failure> {
        Ok(here.server.broker.pops.subscribe_lite(self.clone())?)
    }

    fn encode(&self) -> Frame {
        Frame::request(Self::CODE).with_body(proto::json::to_vec(self))
    }

    fn decode(answer: Frame) -> Result<(), Status> {
        successful(answer).map(drop)
    }
}

/// The client ids of a group's consumers.
pub struct Members(pub String);

impl Operation for Members {
    type Output = Vec<String>;
    const CODE: i32 = request::GET_CONSUMER_LIST_BY_GROUP;

    async fn execute(&self, here: Here<'_>) -> Result<Vec<String>, Failure> {
        Ok(here.server.consumers(&self.0).into_iter().map(|(client, _)| client.id.to_string()).collect())
    }

    fn encode(&self) -> Frame {
        Frame::request(Self::CODE).with_header(&GetConsumerListByGroupRequest { consumer_group: self.0.clone() })
    }

    fn decode(answer: Frame) -> Result<Vec<String>, Status> {
        let list = proto::json::from_slice::<GetConsumerListByGroupResponseBody>(&successful(answer)?.body);
        list.map(|list| list.consumer_id_list).map_err(internal)
    }
}

/// What a consumer says about a popped message.
pub struct Settle(pub PoppedMessage, pub Settlement);

#[derive(Clone, Copy)]
pub enum Settlement {
    Ack,
    DeadLetter,
    Renew(TimeChange),
    Change(TimeChange),
}

impl Operation for Settle {
    /// The new handle, after [`Settlement::Change`].
    type Output = Option<ReceiptHandle>;
    const CODE: i32 = request::ACK_MESSAGE;

    async fn execute(&self, here: Here<'_>) -> Result<Self::Output, Failure> {
        let broker = &here.server.broker;
        let pops = &broker.pops;
        let message = self.0.clone();
        let settled = match self.1 {
            Settlement::Ack => pops.ack(message),
            Settlement::DeadLetter => pops.dead_letter(message),
            Settlement::Renew(time) => pops.renew(message, time),
            Settlement::Change(time) => {
                return Ok(Some(pops.change_invisible_time(message, time)?.wait().await?));
            }
        };
        Ok(settled?.wait().await.map(|()| None)?)
    }

    fn encode(&self) -> Frame {
        let frame = |code, time| headers::frame_of_receipt(code, self.0.clone(), time);
        match self.1 {
            Settlement::Ack => frame(request::ACK_MESSAGE, None),
            Settlement::DeadLetter => frame(request::BATON_DEAD_LETTER, None),
            Settlement::Renew(time) => frame(request::BATON_RENEW_MESSAGE, Some(time)),
            Settlement::Change(time) => frame(request::CHANGE_MESSAGE_INVISIBLETIME, Some(time)),
        }
    }

    fn decode(answer: Frame) -> Result<Self::Output, Status> {
        let Ok(changed) = successful(answer)?.header() else { return Ok(None) };
        let ChangeInvisibleTimeResponse { pop_time, invisible_time: invisible_ms, revive_queue_id } = changed;
        Ok(Some(ReceiptHandle { pop_time, invisible_ms, revive_queue_id }))
    }
}
