//! What the tests of several modules need.

use proto::message::Message;

pub(crate) fn message(topic: &str, properties: &str) -> Message {
    let host = "10.0.0.1:4000".parse().expect("an address");
    Message {
        topic: topic.into(),
        queue_id: 0,
        flag: 0,
        sys_flag: 0,
        born_timestamp: 1,
        born_host: host,
        store_host: host,
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body: "body".into(),
        properties: properties.into(),
    }
}

/// Appends to a store that no broker leads, and returns the log's end.
#[expect(clippy::disallowed_methods, reason = "there is no mastership")]
pub(crate) fn append(store: &store::Store, messages: &[Message]) -> proto::Offset {
    store.append(messages).expect("appended").end
}
