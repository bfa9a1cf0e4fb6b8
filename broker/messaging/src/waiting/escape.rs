//! Where a message goes that is due: into this log, or to another master while this slave acts for its own.

use super::timers::message::without_time;
use crate::append::{InternalAppend, InternalAppendError};
use crate::broker::Broker;
use proto::message::{Message, sys_flag};
use proto::properties;

/// Appends a message that is due. A slave that acts for its master sends it to another master, and returns `None`.
/// `popped_by` names the group if the message is for the retry topic of a pop.
pub(crate) fn append_or_send(
    broker: &Broker,
    message: Message,
    popped_by: Option<&str>,
) -> Result<Option<InternalAppend>, InternalAppendError> {
    match broker.is_acting_master() {
        true => send_to_other_master(broker, as_sent(message), popped_by).map(|()| None),
        false => broker.put(message).map(Some),
    }
}

/// Sends a message to another master, and blocks the thread until that one has it.
pub(crate) fn send_to_other_master(
    broker: &Broker,
    message: Message,
    popped_by: Option<&str>,
) -> Result<(), InternalAppendError> {
    broker.peers.send(broker, message, popped_by).map_err(InternalAppendError::NotNow)
}

/// The message as a producer would send it now. The other master must not delay it again, nor take it for the beginning
/// of a transaction.
fn as_sent(message: Message) -> Message {
    let due = without_time(message.properties);
    let waits = [properties::DELAY, properties::TRANSACTION_PREPARED];
    let properties = waits.iter().fold(due, |all, name| properties::remove(&all, name).into_owned());
    Message { properties, sys_flag: message.sys_flag & !sys_flag::TRANSACTION_MASK, ..message }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::append::tests::message;

    #[test]
    fn a_message_that_was_due_waits_no_second_time() {
        let waited = "TAGS\u{1}A\u{2}DELAY\u{1}3\u{2}TIMER_DELAY_MS\u{1}5\u{2}TRAN_MSG\u{1}true\u{2}";
        let sent = as_sent(Message { sys_flag: sys_flag::TRANSACTION_COMMIT | 1, ..message("T", waited) });
        assert_eq!((sent.properties.as_str(), sent.sys_flag), ("TAGS\u{1}A\u{2}", 1));
    }
}
