//! The features as calls of gRPC. Each topic is read by a group of the same name.

use super::message::{Delivery, Filter, Mark, Message, RECEIVED_AT_ONCE};
use crate::requests::INVISIBLE_MS;
use admin::mqbench::quick_start::BROKER_SET;
use anyhow::{Context, bail, ensure};
use node::clock::wall_ms;
use node::remoting::ClientOptions;
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{self, Code, FilterType, Resource};

pub struct Grpc(node::grpc::Client);

impl Grpc {
    pub async fn connect(address: &str) -> anyhow::Result<Grpc> {
        let mut client = node::grpc::Client::connect(address, "baton-bench", &ClientOptions::default()).await?;
        // The answers depend on the SDK, and most users have this one.
        client.headers.insert(proto::grpc::LANGUAGE, "JAVA".parse()?);
        Ok(Grpc(client))
    }

    /// Commits a transaction, too.
    pub async fn send(&self, topic: &str, messages: &[Message]) -> anyhow::Result<()> {
        let messages_out = messages.iter().map(|it| converted(topic, it)).collect::<anyhow::Result<_>>()?;
        let request = v2::SendMessageRequest { messages: messages_out };
        let mut answer: v2::SendMessageResponse = self.0.unary("SendMessage", &request).await?;
        check(answer.status)?;
        if messages[0].mark != Mark::Transaction {
            return Ok(());
        }
        let v2::SendResultEntry { message_id, transaction_id, .. } = answer.entries.pop().context("no result")?;
        let resolution = v2::TransactionResolution::Commit.into();
        let commit = v2::EndTransactionRequest { topic: named(topic), message_id, transaction_id, resolution };
        check(self.0.unary::<v2::StatusResponse>("EndTransaction", &commit).await?.status)
    }

    /// The group's settings say whether it receives in order.
    pub async fn receive(&self, topic: &str, filter: Filter) -> anyhow::Result<Vec<Delivery>> {
        let (kind, expression) = match filter {
            Filter::Tag(tag) => (FilterType::Tag, tag.into()),
            Filter::Sql(expression) => (FilterType::Sql, expression),
        };
        let broker = Some(v2::Broker { name: BROKER_SET.into(), ..Default::default() });
        let request = v2::ReceiveMessageRequest {
            group: named(topic),
            message_queue: Some(v2::MessageQueue { topic: named(topic), broker, ..Default::default() }),
            filter_expression: Some(v2::FilterExpression { r#type: kind.into(), expression }),
            batch_size: RECEIVED_AT_ONCE,
            invisible_duration: Some(v2::Duration::from_ms(INVISIBLE_MS)),
            long_polling_timeout: Some(v2::Duration::default()),
            ..Default::default()
        };
        let mut deliveries = Vec::new();
        for answer in self.0.streamed::<v2::ReceiveMessageResponse>("ReceiveMessage", &request).await? {
            match answer.content {
                Some(Content::Status(status)) if status.code() != Code::MessageNotFound => check(Some(status))?,
                Some(Content::Message(message)) => {
                    let system = message.system_properties.unwrap_or_default();
                    let receipt = system.receipt_handle.unwrap_or_default();
                    deliveries.push(Delivery { id: system.message_id, body_bytes: message.body.len(), receipt });
                }
                _ => {}
            }
        }
        Ok(deliveries)
    }

    pub async fn ack(&self, topic: &str, delivery: Delivery) -> anyhow::Result<()> {
        let entries = vec![v2::AckMessageEntry { message_id: delivery.id, receipt_handle: delivery.receipt }];
        let request = v2::AckMessageRequest { group: named(topic), topic: named(topic), entries };
        check(self.0.unary::<v2::StatusResponse>("AckMessage", &request).await?.status)
    }

    pub async fn make_visible(&self, topic: &str, delivery: Delivery) -> anyhow::Result<()> {
        let request = v2::ChangeInvisibleDurationRequest {
            group: named(topic),
            topic: named(topic),
            receipt_handle: delivery.receipt,
            message_id: delivery.id,
            invisible_duration: Some(v2::Duration::default()),
            ..Default::default()
        };
        check(self.0.unary::<v2::StatusResponse>("ChangeInvisibleDuration", &request).await?.status)
    }
}

fn converted(topic: &str, message: &Message) -> anyhow::Result<v2::Message> {
    let born_timestamp = Some(v2::Timestamp::from_ms(wall_ms()));
    let mut system = v2::SystemProperties { message_id: message.id.clone(), born_timestamp, ..Default::default() };
    match &message.mark {
        Mark::None => {}
        Mark::DelayLevel => bail!("gRPC has no delay levels"),
        Mark::DueAt(time) => system.delivery_timestamp = Some(v2::Timestamp::from_ms(*time)),
        Mark::Transaction => system.set_message_type(v2::MessageType::Transaction),
        Mark::Group(group) => system.message_group = Some(group.clone()),
        Mark::Key(key) => system.keys.push(key.clone()),
        Mark::Tag(tag) => system.tag = Some((*tag).into()),
    }
    let (topic, body) = (named(topic), message.body.clone());
    Ok(v2::Message { topic, system_properties: Some(system), body, ..Default::default() })
}

fn named(name: &str) -> Option<Resource> {
    Some(Resource::named(name))
}

fn check(status: Option<v2::Status>) -> anyhow::Result<()> {
    let status = status.context("an answer without a status")?;
    ensure!(status.code() == Code::Ok, "{}", status.message);
    Ok(())
}
