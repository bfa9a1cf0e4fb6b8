//! The features as requests of remoting, to a broker or to a proxy. Each topic is read by a group of the same name.

use super::message::{Delivery, Filter, Mark, Message, RECEIVED_AT_ONCE};
use crate::clients::Clients;
use crate::measuring::TIMEOUT;
use crate::requests::{INVISIBLE_MS, PRODUCERS, send_header};
use admin::mqbench::quick_start::BROKER_SET;
use anyhow::{Context, bail};
use proto::batch::{self, BatchMessage};
use proto::code::{request, response};
use proto::header::*;
use proto::message::{Record, parse_offset_message_id, records, sys_flag};
use proto::pop::{ReceiptHandle, marked_topic};
use proto::remoting::Frame;
use proto::{Offset, properties};
use std::time::{Duration, Instant};

/// All requests share one connection, as those of an application do.
const CONNECTION: usize = 0;
const PAUSE_WHEN_BUSY: Duration = Duration::from_millis(20);

pub struct Remoting(pub Clients);

impl Remoting {
    async fn succeed(&self, code: i32, header: &impl PackedHeader) -> anyhow::Result<Frame> {
        self.0.succeed(CONNECTION, Frame::request(code).with_header(header)).await
    }

    /// Commits a transaction, too. Returns where the log has the first message.
    pub async fn send(&self, topic: &str, queue_id: i32, messages: &[Message]) -> anyhow::Result<Offset> {
        let first = &messages[0];
        let mut header = send_header(topic, queue_id, &properties_of(first));
        let (mut code, mut body) = (request::SEND_MESSAGE_V2, first.body.clone());
        if messages.len() > 1 {
            let inner = |it: &Message| BatchMessage { flag: 0, body: it.body.clone(), properties: properties_of(it) };
            body = batch::encode(&messages.iter().map(inner).collect::<Vec<_>>())?.into();
            (code, header.batch) = (request::SEND_BATCH_MESSAGE, Some(true));
        } else if first.mark == Mark::Transaction {
            header.sys_flag = sys_flag::TRANSACTION_PREPARED;
        }
        let answer = self.0.succeed(CONNECTION, Frame::request(code).with_header(&header).with_body(body)).await?;
        let SendMessageResponse { msg_id, queue_offset, .. } = answer.header()?;
        let (_, position) = msg_id.split(',').next().and_then(parse_offset_message_id).context("an unreadable id")?;
        if first.mark == Mark::Transaction {
            let commit = EndTransactionRequest {
                topic: Some(topic.into()),
                producer_group: PRODUCERS.into(),
                tran_state_table_offset: queue_offset,
                commit_log_offset: position,
                commit_or_rollback: sys_flag::TRANSACTION_COMMIT,
                msg_id: first.id.clone(),
                ..Default::default()
            };
            self.succeed(request::END_TRANSACTION, &commit).await?;
        }
        Ok(position)
    }

    /// Asks again while the broker refuses, because it copies only so many bytes a second.
    pub async fn send_back(&self, group: &str, offset: Offset) -> anyhow::Result<()> {
        let header = ConsumerSendMsgBackRequest { offset, group: group.into(), delay_level: 1, ..Default::default() };
        let (request, began) = (Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&header), Instant::now());
        loop {
            let answer = self.0.call(CONNECTION, request.clone()).await?;
            match answer.code {
                response::SUCCESS => return Ok(()),
                response::SYSTEM_BUSY if began.elapsed() < TIMEOUT => tokio::time::sleep(PAUSE_WHEN_BUSY).await,
                code => bail!("a send back was answered {code}: {}", answer.remark.unwrap_or_default()),
            }
        }
    }

    /// Fails unless exactly the message with this key is found.
    pub async fn query(&self, topic: &str, key: &str) -> anyhow::Result<Frame> {
        let (topic, end_timestamp) = (topic.into(), i64::MAX);
        let header = QueryMessageRequest { topic, key: key.into(), max_num: 32, end_timestamp, ..Default::default() };
        let answer = self.succeed(request::QUERY_MESSAGE, &header).await?;
        let found = records(&answer.body).collect::<Result<Vec<_>, _>>()?;
        // Keys with the same hash come too, and are left to the client.
        match found.iter().filter(|it| properties::get(it.properties, properties::KEYS) == Some(key)).count() {
            1 => Ok(answer),
            count => bail!("{count} messages have the key {key}"),
        }
    }

    pub async fn receive(&self, topic: &str, filter: Filter, in_order: bool) -> anyhow::Result<Vec<Delivery>> {
        let (kind, expression) = match filter {
            Filter::Tag(tag) => ("TAG", tag.into()),
            Filter::Sql(expression) => ("SQL92", expression),
        };
        let header = PopMessageRequest {
            consumer_group: topic.into(),
            topic: topic.into(),
            queue_id: -1,
            max_msg_nums: RECEIVED_AT_ONCE,
            invisible_time: INVISIBLE_MS,
            expression_type: Some(kind.into()),
            expression: Some(expression),
            order: Some(in_order),
            ..Default::default()
        };
        let answer = self.0.call(CONNECTION, Frame::request(request::POP_MESSAGE).with_header(&header)).await?;
        if !matches!(answer.code, response::SUCCESS | response::POLLING_TIMEOUT) {
            bail!("a pop was answered {}: {}", answer.code, answer.remark.unwrap_or_default());
        }
        let PopMessageResponse { pop_time, invisible_time: invisible_ms, revive_queue_id, .. } = answer.header()?;
        let handle = ReceiptHandle { pop_time, invisible_ms, revive_queue_id };
        let delivery = |Record { queue_id, queue_offset, body, properties: text, .. }| Delivery {
            id: properties::get(text, properties::UNIQ_KEY).unwrap_or_default().into(),
            body_bytes: body.len(),
            // A message from the retry topic brings its handle.
            receipt: properties::get(text, properties::POP_CK)
                .map_or_else(|| handle.text(queue_offset, topic, BROKER_SET, queue_id, queue_offset), str::to_owned),
        };
        records(&answer.body).map(|record| Ok(delivery(record?))).collect()
    }

    pub async fn ack(&self, topic: &str, delivery: Delivery) -> anyhow::Result<()> {
        self.succeed(request::ACK_MESSAGE, &ack_header(topic, delivery.receipt)?).await.map(drop)
    }

    pub async fn make_visible(&self, topic: &str, delivery: Delivery) -> anyhow::Result<()> {
        let AckMessageRequest { consumer_group, topic, queue_id, extra_info, offset } =
            ack_header(topic, delivery.receipt)?;
        let header =
            ChangeInvisibleTimeRequest { consumer_group, topic, queue_id, extra_info, offset, ..Default::default() };
        self.succeed(request::CHANGE_MESSAGE_INVISIBLETIME, &header).await.map(drop)
    }
}

fn properties_of(message: &Message) -> String {
    let mut text = properties::build([(properties::UNIQ_KEY, &*message.id)]);
    let mut add = |name, value: &str| properties::push(&mut text, name, value);
    match &message.mark {
        Mark::None => {}
        Mark::DelayLevel => add(properties::DELAY, "1"),
        Mark::DueAt(time) => add(properties::TIMER_DELIVER_MS, &time.to_string()),
        Mark::Group(group) => add(properties::SHARDING_KEY, group),
        Mark::Key(key) => add(properties::KEYS, key),
        Mark::Tag(tag) => add(properties::TAGS, tag),
        Mark::Transaction => {
            add(properties::TRANSACTION_PREPARED, "true");
            add(properties::PRODUCER_GROUP, PRODUCERS);
        }
    }
    text
}

fn ack_header(topic: &str, receipt: String) -> anyhow::Result<AckMessageRequest> {
    let [.., mark, _, queue_id, offset] = receipt.split(' ').collect::<Vec<_>>()[..] else {
        bail!("`{receipt}` is no receipt handle");
    };
    Ok(AckMessageRequest {
        consumer_group: topic.into(),
        topic: marked_topic(topic, topic, mark).context("a receipt handle of no known topic")?,
        queue_id: queue_id.parse()?,
        offset: offset.parse()?,
        extra_info: receipt,
    })
}
