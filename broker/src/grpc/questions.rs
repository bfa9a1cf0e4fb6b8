//! Turns what brokers ask of a client into commands on its Telemetry stream, and its answers back. The number of a
//! request is the nonce of its command.

use super::session::{Session, Stream};
use crate::wire::{BROKER_SET, json, refuse};
use node::clock::monotonic_ms;
use prost::Message;
use proto::body::{ConsumeMessageDirectlyResult, ConsumerRunningInfo, MessageQueue};
use proto::code::{request, response};
use proto::grpc::v2::telemetry_command::Command as Telemetry;
use proto::grpc::v2::{self, Code, Resource, Status};
use proto::grpc::{TransactionId, outgoing};
use proto::header::{CheckTransactionStateRequest, GetConsumerRunningInfoRequest};
use proto::light_queue::LITE_TOPIC_FIELD;
use proto::message::Record;
use proto::remoting::{Frame, MAX_FRAME};
use tokio::sync::mpsc;

pub async fn pass_on(session: &Session, mut requests: mpsc::Receiver<Frame>) {
    while let Some(request) = requests.recv().await {
        let is_passed_on = if let Some(stream) = session.stream()
            && let Some(command) = command(session, &stream, &request)
        {
            stream.commands.send(encoded(command)).await.is_ok()
        } else {
            false
        };
        if !is_passed_on && !request.is_one_way() {
            let answer = match request.code {
                request::GET_CONSUMER_RUNNING_INFO => Box::pin(running_info(session, None)).await,
                code => {
                    refuse(response::REQUEST_CODE_NOT_SUPPORTED, format!("this gRPC client takes no request {code}"))
                }
            };
            session.connection.answered(answer.answering(request.opaque));
        }
    }
}

/// Python's SDK ignores a command without a status.
pub fn encoded(command: Telemetry) -> Vec<u8> {
    v2::TelemetryCommand { status: Some(Status::ok()), command: Some(command) }.encode_to_vec()
}

fn command(session: &Session, stream: &Stream, request: &Frame) -> Option<Telemetry> {
    let nonce = request.opaque.to_string();
    let message = |it: &Record<'_>| {
        Some(Box::new(outgoing::message(it, &Resource::named(it.topic), outgoing::BodyDigest::Md5, MAX_FRAME)))
    };
    Some(match request.code {
        request::CHECK_TRANSACTION_STATE => {
            let half = Record::decode(&request.body).ok().filter(|it| may_write(session, stream, it.topic))?;
            let header: CheckTransactionStateRequest = request.header().ok()?;
            let (half_offset, position) = (header.tran_state_table_offset, header.commit_log_offset);
            let id = TransactionId {
                half_offset,
                position,
                is_check: true,
                broker_set: request.ext.get(BROKER_SET)?.to_owned(),
            };
            Telemetry::RecoverTransaction(v2::RecoverTransaction {
                message: message(&half),
                transaction_id: id.to_string(),
            })
        }
        request::CONSUME_MESSAGE_DIRECTLY => Telemetry::VerifyMessage(v2::VerifyMessage {
            nonce,
            message: message(&Record::decode(&request.body).ok()?),
        }),
        request::GET_CONSUMER_RUNNING_INFO
            if request.header::<GetConsumerRunningInfoRequest>().ok()?.jstack_enable? =>
        {
            Telemetry::PrintThreadStackTrace(v2::Nonce { nonce })
        }
        request::NOTIFY_UNSUBSCRIBE_LITE => {
            let lite_topic = request.ext.get(LITE_TOPIC_FIELD)?.to_owned();
            session.lite.lock().iter_mut().for_each(|known| known.forget(&lite_topic));
            Telemetry::UnsubscribeLite(v2::UnsubscribeLite { lite_topic })
        }
        _ => return None,
    })
}

/// A check shows the message. A master in another process leaves it to this one to know the client's user.
fn may_write(session: &Session, stream: &Stream, topic: &str) -> bool {
    let server = session.cluster.server();
    server.access_control.may_write(&server.broker.catalog.settings(), &session.principal(), topic, stream.source)
}

/// Takes what a client has written beside its settings.
pub async fn on_answer(session: &Session, status: Status, command: Telemetry) {
    let (nonce, answer) = match command {
        Telemetry::ThreadStackTrace(it) => (it.nonce, running_info(session, it.text).await),
        Telemetry::VerifyMessageResult(it) => {
            let consume_result = Some(if status.code() == Code::Ok { "CR_SUCCESS" } else { "CR_LATER" }.to_owned());
            let remark = Some(format!("{} {}", status.code, status.message));
            (it.nonce, json(&ConsumeMessageDirectlyResult { consume_result, remark, ..Default::default() }))
        }
        _ => return,
    };
    if let Ok(opaque) = nonce.parse() {
        session.connection.answered(answer.answering(opaque));
    }
}

/// An SDK tells only its threads. It pops all queues of its topics, and holds what this replica renews for it.
async fn running_info(session: &Session, jstack: Option<String>) -> Frame {
    let subscription_set: Vec<_> = session.roles.borrow().subscriptions.values().cloned().collect();
    let mut mq_pop_table = Vec::new();
    for subscription in &subscription_set {
        for set in &*session.cluster.sets(&subscription.topic).await.unwrap_or_default() {
            let queue = MessageQueue { broker_name: set.name.clone(), queue_id: -1, topic: subscription.topic.clone() };
            mq_pop_table.push((queue, Default::default()));
        }
    }
    let deliveries = session.renewals.deliveries.lock();
    let oldest_age = deliveries.oldest_delivered_at().map_or(0, |then| monotonic_ms().saturating_sub(then));
    let properties = [
        ("PROP_CONSUME_TYPE", "CONSUME_POP".to_owned()),
        ("BATON_HELD_MESSAGES", deliveries.len().to_string()),
        ("BATON_OLDEST_HELD_MILLIS", oldest_age.to_string()),
    ];
    let properties = properties.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    json(&ConsumerRunningInfo { jstack, subscription_set, mq_pop_table, properties, ..Default::default() })
}
