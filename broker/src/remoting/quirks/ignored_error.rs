//! Makes up for a fault of RocketMQ's Go client, up to 2.1.2. It takes every answer to CONSUMER_SEND_MSG_BACK (36) for
//! a success, so after a refusal nobody would consume the message again. Without an answer in time it consumes the
//! message once more itself.

use crate::wire::answered;
use node::remoting::Reply;
use proto::code::{request, response};
use proto::forward::ForwardHeader;
use proto::remoting::Frame;
use std::time::Duration;

/// The language of that client.
const GO: &str = "GO";

/// The client waits for 3 s.
const TOO_LATE: Duration = Duration::from_millis(3_500);

/// Whether the sender does not notice a refusal. Another replica that passes the request on does.
pub(crate) fn is_sender_of(command: &Frame) -> bool {
    command.code == request::CONSUMER_SEND_MSG_BACK
        && command.language.name() == GO
        && matches!(ForwardHeader::read(&command.ext), Ok(None))
}

/// Delays a refusal until the client has given up.
pub(crate) fn delay_refusal(reply: Reply) -> Reply {
    Reply::Later(Box::pin(async move {
        let answer = answered(reply).await;
        if answer.code != response::SUCCESS {
            tokio::time::sleep(TOO_LATE).await;
        }
        answer
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::refuse;
    use futures_util::FutureExt;
    use proto::remoting::Language;
    use proto::{BrokerId, Epoch};

    #[tokio::test]
    async fn only_a_refusal_is_late() {
        let answered_at_once = |answer: Frame| match delay_refusal(Reply::Now(answer)) {
            Reply::Later(answer) => answer.now_or_never().is_some(),
            _ => panic!("the answer may be late"),
        };
        assert!(answered_at_once(Frame::response(response::SUCCESS)));
        assert!(!answered_at_once(refuse(response::SERVICE_NOT_AVAILABLE, "no master")));
    }

    #[test]
    fn only_gos_own_requests_count() {
        let from =
            |name| Frame { language: Language::from_name(name), ..Frame::request(request::CONSUMER_SEND_MSG_BACK) };
        assert!(is_sender_of(&from("GO")) && !is_sender_of(&from("JAVA")));
        assert!(is_sender_of(&from("GO").with_body("versions up to 2.1.0 add the message")));
        let mut forwarded = from("GO");
        let by =
            ForwardHeader { by: BrokerId(1), born_host: "10.0.0.1:1".parse().expect("an address"), epoch: Epoch(1) };
        by.write(&mut forwarded.ext);
        assert!(!is_sender_of(&forwarded));
    }
}
