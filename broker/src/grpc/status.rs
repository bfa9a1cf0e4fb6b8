//! The code of each refusal. A slave hears its master's refusals by remoting, and has to answer as the master would. So
//! all of them take the way through remoting's codes.

use crate::wire;
use config::error::OperationError;
use proto::code::response::*;
use proto::forward::MAY_HAVE_EFFECT;
use proto::grpc::v2::{Code, Status};
use proto::remoting::Frame;

pub fn of_error(error: OperationError) -> Status {
    of_answer(wire::refusal(error))
}

pub fn of_answer(answer: Frame) -> Status {
    let code = match answer.code {
        FLUSH_DISK_TIMEOUT => return Code::MasterPersistenceTimeout.because("the disk has not confirmed it in time"),
        FLUSH_SLAVE_TIMEOUT => {
            return Code::SlavePersistenceTimeout.because("the slaves have not confirmed it in time");
        }
        SLAVE_NOT_AVAILABLE => return Code::HaNotAvailable.because("the message is stored, but no slave can copy it"),
        _ if answer.ext.contains_key(MAY_HAVE_EFFECT) => Code::ProxyTimeout,
        NOT_LEADER_FOR_QUEUE => Code::PreconditionFailed,
        SYSTEM_BUSY | FLOW_CONTROL => Code::TooManyRequests,
        NO_PERMISSION => Code::Forbidden,
        INVALID_PARAMETER | MESSAGE_ILLEGAL | ILLEGAL_OPERATION => Code::BadRequest,
        TOPIC_NOT_EXIST => Code::TopicNotFound,
        SUBSCRIPTION_GROUP_NOT_EXIST => Code::ConsumerGroupNotFound,
        SUBSCRIPTION_PARSE_FAILED => Code::IllegalFilterExpression,
        NO_MESSAGE => Code::InvalidReceiptHandle,
        LMQ_QUOTA_EXCEEDED => Code::LiteTopicQuotaExceeded,
        LITE_SUBSCRIPTION_QUOTA_EXCEEDED => Code::LiteSubscriptionQuotaExceeded,
        REQUEST_CODE_NOT_SUPPORTED => Code::NotImplemented,
        _ => Code::InternalServerError,
    };
    code.because(answer.remark.unwrap_or_else(|| format!("the master has answered with code {}", answer.code)))
}

/// Passes on an answer that reports success.
pub fn successful(answer: Frame) -> Result<Frame, Status> {
    if answer.code == SUCCESS { Ok(answer) } else { Err(of_answer(answer)) }
}

pub fn internal(why: impl ToString) -> Status {
    Code::InternalServerError.because(why.to_string())
}

pub fn late() -> Status {
    Code::ProxyTimeout.because("the broker set has not answered before the deadline; the call may have taken effect")
}

/// The status of a response whose entries have these.
pub fn of_entries<'a>(mut entries: impl Iterator<Item = &'a Status>) -> Status {
    let first = entries.next().cloned().unwrap_or_else(Status::ok);
    if entries.all(|it| it.code == first.code) { first } else { Code::MultipleResults.because("see the entries") }
}
