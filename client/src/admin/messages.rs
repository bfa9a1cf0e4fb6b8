//! Requests to one broker that look for messages, or send one.

use super::{Admin, AdminError, Result, bad_header};
use crate::message::{Message, MessageView};
use crate::producer::{Prepared, ProducerOptions};
use proto::body::{ConsumeMessageDirectlyResult, MessageQueue, Traces, TruncatedParts};
use proto::code::{request, response};
use proto::header::{
    ConsumeMessageDirectlyRequest, QueryMessageRequest, TraceRequest, TruncatedMessagesRequest,
    TruncatedMessagesResponse, ViewMessageRequest,
};
use proto::remoting::Frame;

impl Admin {
    /// SEND_MESSAGE_V2 (310): sends a message once, and returns its id. Applications use a [`crate::Producer`].
    pub async fn send(&self, broker: &str, queue: &MessageQueue, message: &Message) -> Result<String> {
        let prepared = Prepared::single(message, &ProducerOptions::default());
        let mut prepared = prepared.map_err(|why| AdminError::IllegalMessage { why: why.to_string() })?;
        self.succeed(broker, prepared.command(queue)).await?;
        Ok(prepared.msg_id)
    }

    /// QUERY_MESSAGE (12): returns the newest messages with a key, oldest first. The caller compares their keys,
    /// because RocketMQ's brokers also return messages whose keys have the same hash.
    pub async fn query_message(&self, broker: &str, header: &QueryMessageRequest) -> Result<Vec<MessageView>> {
        let code = request::QUERY_MESSAGE;
        match self.succeed(broker, Frame::request(code).with_header(header)).await {
            Ok(answer) => decode(self, &answer, broker, code),
            Err(error) if error.code() == Some(response::QUERY_NOT_FOUND) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// BATON_TRACE (31080): returns what has become of the messages that the request names.
    pub async fn trace(&self, broker: &str, header: &TraceRequest) -> Result<Traces> {
        self.body(broker, Frame::request(request::BATON_TRACE).with_header(header)).await
    }

    /// VIEW_MESSAGE_BY_ID (33): returns the message at a physical offset of the broker's commit log.
    pub async fn view_message(&self, broker: &str, offset: i64) -> Result<MessageView> {
        let code = request::VIEW_MESSAGE_BY_ID;
        let request = Frame::request(code).with_header(&ViewMessageRequest { topic: None, offset });
        let found = decode(self, &self.succeed(broker, request).await?, broker, code)?;
        let why = || "it holds no message".to_owned();
        found.into_iter().next().ok_or_else(|| unreadable(broker, code, why()))
    }

    /// BATON_TRUNCATED_MESSAGES (31021): returns what the broker has cut from its log.
    pub async fn truncated_parts(&self, broker: &str) -> Result<TruncatedParts> {
        let header = TruncatedMessagesRequest::default();
        self.body(broker, Frame::request(request::BATON_TRUNCATED_MESSAGES).with_header(&header)).await
    }

    /// BATON_TRUNCATED_MESSAGES (31021): returns messages of one such part, and where to go on. `from` is `None` at the
    /// beginning, and the returned offset at the end. A message whose body cannot be read is an error of its own.
    pub async fn truncated_messages(
        &self,
        broker: &str,
        part: &str,
        from: Option<i64>,
    ) -> Result<(Vec<Result<MessageView>>, Option<i64>)> {
        let code = request::BATON_TRUNCATED_MESSAGES;
        let header = TruncatedMessagesRequest { part: Some(part.to_owned()), from_offset: from };
        let answer = self.succeed(broker, Frame::request(code).with_header(&header)).await?;
        let next: TruncatedMessagesResponse = answer.header().map_err(|error| bad_header(error, broker, code))?;
        let messages = MessageView::decode_each(&answer.body, "");
        let messages = messages.map(|it| it.map_err(|error| unreadable(broker, code, error.to_string())));
        Ok((messages.collect(), next.next_offset))
    }

    /// CONSUME_MESSAGE_DIRECTLY (309): has a consumer consume the message with this offset message id now.
    pub async fn consume_directly(
        &self,
        broker: &str,
        group: &str,
        client_id: &str,
        topic: &str,
        offset_msg_id: &str,
    ) -> Result<ConsumeMessageDirectlyResult> {
        let header = ConsumeMessageDirectlyRequest {
            consumer_group: group.to_owned(),
            client_id: Some(client_id.to_owned()),
            msg_id: Some(offset_msg_id.to_owned()),
            topic: Some(topic.to_owned()),
            ..ConsumeMessageDirectlyRequest::default()
        };
        self.body(broker, Frame::request(request::CONSUME_MESSAGE_DIRECTLY).with_header(&header)).await
    }
}

fn decode(admin: &Admin, answer: &Frame, broker: &str, request: i32) -> Result<Vec<MessageView>> {
    admin.decode(&answer.body, "").map_err(|error| unreadable(broker, request, error.to_string()))
}

fn unreadable(broker: &str, request: i32, why: String) -> AdminError {
    AdminError::Unreadable { address: broker.to_owned(), request, why }
}
