//! Pops and notifications that a slave passes on, and that wait for messages on the master.

use crate::wire::consume::{notified, polled};
use groups::LongPolling;
use messaging::Broker;
use node::remoting::Reply;
use pop::{PollResult, Polled, age};
use proto::code::request;
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;

/// How long such a request may wait on the master. The slave waits for answers for some seconds only.
const LONGEST_WAIT_MS: i64 = 3_000;
/// How long a stopping slave still waits for the master's answer, which may be under way with messages.
const STOP_GRACE: Duration = Duration::from_millis(100);

fn may_wait(code: i32) -> bool {
    matches!(code, request::POP_MESSAGE | request::POP_LITE_MESSAGE | request::NOTIFICATION)
}

/// Lets the request wait only briefly. Its client asks again. Other requests stay as they are.
///
/// Once the broker stops, the request does not wait at all: it would take messages after [`until_stop`] has answered.
pub(crate) fn with_short_wait(polling: &LongPolling, mut command: Frame) -> Frame {
    let number = |name: &str| command.ext.get(name).and_then(|it| it.parse::<i64>().ok());
    if may_wait(command.code)
        && let Some(poll_time) = number("pollTime")
    {
        let longest = age(number("bornTime"), poll_time).max(0).saturating_add(LONGEST_WAIT_MS);
        let shorter = if polling.is_closed() { 0 } else { poll_time.min(longest) };
        command.ext.insert("pollTime", shorter.to_string());
    }
    command
}

/// Answers the request `code` without messages when this broker stops, as a master does. The request would otherwise
/// delay the stop, and get no answer. Replies to other requests stay as they are.
pub(crate) fn until_stop(broker: &Arc<Broker>, code: i32, reply: Reply) -> Reply {
    let mut answer = match reply {
        Reply::Later(answer) if may_wait(code) => answer,
        other => return other,
    };
    let broker = broker.clone();
    Reply::Later(Box::pin(async move {
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            () = broker.groups.long_polling().closed() => {}
        }
        tokio::time::timeout(STOP_GRACE, answer).await.unwrap_or_else(|_| match code {
            request::NOTIFICATION => notified(PollResult::Nothing),
            _ => polled(Polled::default()),
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_pop_waits_briefly_and_not_at_all_once_the_slave_stops() {
        let polling = LongPolling::default();
        let forwarded = || with_short_wait(&polling, Frame::request(request::POP_MESSAGE).with_ext("pollTime", 15_000));
        assert_eq!(&forwarded().ext["pollTime"], "3000");
        polling.close();
        assert_eq!(&forwarded().ext["pollTime"], "0");
    }
}
