//! Where a message goes that is due: into this log, or to another master while this slave acts for its own.

use crate::wheel::message::without_time;
use proto::message::{Message, sys_flag};
use proto::properties;
use queues::{Append, AppendError, Replica, Writer};

/// Appends a message that is due. A slave that acts for its master sends it to another master, and returns `None`.
/// `popped_by` names the group if the message is for the retry topic of a pop.
pub fn append_or_send(
    replica: &Replica,
    writer: &Writer,
    message: Message,
    popped_by: Option<&str>,
) -> Result<Option<Append>, AppendError> {
    match replica.is_acting_master() {
        true => send_to_other_master(replica, as_sent(message), popped_by).map(|()| None),
        false => writer.append(&[message]).map(Some),
    }
}

/// Sends a message to another master, and blocks the thread until that one has it.
pub fn send_to_other_master(replica: &Replica, message: Message, popped_by: Option<&str>) -> Result<(), AppendError> {
    replica.peers.send(replica, message, popped_by).map_err(AppendError::NotNow)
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

    fn message(topic: &str, properties: &str) -> Message {
        queues::own_message(topic, properties.into(), "10.0.0.1:4000".parse().expect("an address"), 1)
    }

    #[test]
    fn a_message_that_was_due_waits_no_second_time() {
        let waited = "TAGS\u{1}A\u{2}DELAY\u{1}3\u{2}TIMER_DELAY_MS\u{1}5\u{2}TRAN_MSG\u{1}true\u{2}";
        let sent = as_sent(Message { sys_flag: sys_flag::TRANSACTION_COMMIT | 1, ..message("T", waited) });
        assert_eq!((sent.properties.as_str(), sent.sys_flag), ("TAGS\u{1}A\u{2}", 1));
    }
}
