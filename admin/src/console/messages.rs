//! Lists, finds and reads messages. It joins no group and commits no offset, so consumers do not notice it.

use super::caller::{Answer, Caller};
use super::listing::ROWS;
use crate::mqadmin::commands::find_message::{MOST_BY_KEY, id_query};
use base64::prelude::{BASE64_STANDARD, Engine};
use client::{MessageQueue, MessageView};
use proto::code::response;
use proto::header::QueryMessageRequest;
use proto::message::parse_offset_message_id;
use proto::properties::{KEY_SEPARATOR, has_keys};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Bytes of a body in a list, and of one that is opened.
const PREVIEW: usize = 240;
const WHOLE: usize = 256 << 10;
/// Of a search text that are looked up.
const MOST_WORDS: usize = 4;

/// Where a message is: at the same offset in the commit log of each replica of its set.
#[derive(Deserialize)]
pub(super) struct Place {
    pub set: String,
    pub offset: i64,
}

/// Where a page of messages begins. Pages go back in time.
#[derive(Deserialize, Serialize)]
pub(super) struct Cursor {
    topic: String,
    /// The latest store time.
    until: Option<i64>,
    /// The oldest offset that was shown of each queue, because many messages can have the same time.
    #[serde(default)]
    shown: BTreeMap<String, i64>,
}

/// Reads a queue backwards, one message at a time, because each may have megabytes.
struct Reader<'a> {
    address: &'a str,
    queue: MessageQueue,
    first: i64,
    /// Behind the next message. `None` until it has been looked up by its time.
    end: Option<i64>,
    next: Option<Value>,
    /// Store time and log offset of the next message, or an upper bound until that has been read.
    rank: (i64, i64),
}

impl Reader<'_> {
    async fn read(&mut self, caller: &Caller) -> Answer<()> {
        let (admin, MessageQueue { topic, queue_id, .. }) = (&caller.admin, &self.queue);
        let Some(end) = self.end else {
            self.end = Some(admin.search_offset(self.address, topic, *queue_id, self.rank.0 + 1).await?);
            return Ok(());
        };
        let found = match admin.read(self.address, &self.queue, end - 1, 1).await {
            // The queue is not among the topic's read queues.
            Err(error) if error.code() == Some(response::INVALID_PARAMETER) => None,
            read => read?.into_iter().next(),
        };
        match found {
            Some(it) => (self.rank, self.next) = ((it.store_timestamp, it.physical_offset), Some(row(&it, PREVIEW))),
            None => self.first = end,
        }
        Ok(())
    }

    fn has_more(&self) -> bool {
        self.end.is_none_or(|end| end > self.first)
    }
}

/// Merges the queues, newest message first. A queue is read only when it may have the next one.
pub(super) async fn browse(caller: &Caller, mut cursor: Cursor) -> Answer {
    let key = |queue: &MessageQueue| format!("{}/{}", queue.broker_name, queue.queue_id);
    let (sets, until) = (caller.sets_of(&cursor.topic).await?, cursor.until.unwrap_or(i64::MAX));
    let (mut readers, mut rows) = (Vec::new(), Vec::new());
    for (_, address) in &sets {
        for (queue, at) in caller.admin.topic_stats(address, &cursor.topic).await?.offset_table {
            let newest = at.last_update_timestamp;
            let end = cursor.shown.get(&key(&queue)).copied().or((newest <= until).then_some(at.max_offset));
            let rank = (newest.min(until), i64::MAX);
            readers.push(Reader { address, queue, first: at.min_offset, end, next: None, rank });
        }
    }
    while let Some(reader) = readers.iter_mut().filter(|it| it.has_more()).max_by_key(|it| it.rank) {
        match reader.next.take().zip(reader.end) {
            None => reader.read(caller).await?,
            Some(_) if rows.len() == ROWS => return Ok(json!({ "rows": rows, "older": cursor })),
            Some((row, end)) => {
                rows.push(row);
                (reader.end, cursor.until) = (Some(end - 1), Some(reader.rank.0));
                cursor.shown.insert(key(&reader.queue), end - 1);
            }
        }
    }
    Ok(json!({ "rows": rows }))
}

/// The newest messages that have `text` as a key, or as either kind of id. Brokers have keys and ids in one index.
pub(super) async fn find(caller: &Caller, topic: &str, text: &str, until: Option<i64>) -> Answer {
    let mut rows = Vec::new();
    for (set, address) in caller.sets_of(topic).await? {
        let mut found = Vec::new();
        // A space separates keys, so the index has the words of `order 17` one by one.
        for word in text.split(KEY_SEPARATOR).filter(|it| !it.is_empty()).take(MOST_WORDS) {
            let query = id_query(topic, word, 0..until.unwrap_or(i64::MAX));
            let query = QueryMessageRequest { max_num: MOST_BY_KEY, unique_key_query: None, ..query };
            found.extend(caller.admin.query_message(&address, &query).await?);
        }
        found.retain(|it| it.msg_id() == text || has_keys(it.keys(), text));
        found.sort_by_key(|it| it.physical_offset);
        found.dedup_by_key(|it| it.physical_offset);
        // The host in the id may be gone, and is the user's text. Only the offset is used.
        if let Some((_, offset)) = parse_offset_message_id(text).filter(|_| found.is_empty()) {
            found.extend(caller.admin.view_message(&address, offset).await.ok());
        }
        for mut message in found.into_iter().filter(|it| it.topic == topic) {
            message.broker_name.clone_from(&set);
            rows.push(row(&message, PREVIEW));
        }
        rows.sort_by_key(|it| Reverse((it["storedMs"].as_i64(), it["offset"].as_i64())));
        rows.truncate(MOST_BY_KEY as usize);
    }
    Ok(json!({ "isCut": rows.len() == MOST_BY_KEY as usize, "rows": rows }))
}

pub(super) async fn one(caller: &Caller, place: &Place) -> Answer {
    let message = at(caller, place).await?;
    let mut answer = row(&message, WHOLE);
    answer["topic"] = json!(message.topic);
    answer["bornHost"] = json!(message.born_host);
    answer["retries"] = message.reconsume_times.into();
    answer["properties"] = message.properties().collect();
    Ok(answer)
}

pub(super) async fn at(caller: &Caller, place: &Place) -> Answer<MessageView> {
    let mut message = caller.admin.view_message(caller.address_of(&place.set)?, place.offset).await?;
    message.broker_name.clone_from(&place.set);
    Ok(message)
}

/// Of each text it has `most` bytes.
fn row(message: &MessageView, most: usize) -> Value {
    let cut = |text: &str| text[..text.floor_char_boundary(most)].to_owned();
    let (field, body) = match str::from_utf8(&message.body) {
        Ok(text) => ("body", cut(text)),
        Err(_) => ("bodyBase64", BASE64_STANDARD.encode(&message.body[..most.min(message.body.len())])),
    };
    json!({
        field: body,
        "bytes": message.body.len(),
        "isCut": message.body.len() > most,
        "id": cut(&message.msg_id()),
        "tag": message.tags().map(cut),
        "keys": message.keys().map(cut),
        "storedMs": message.store_timestamp,
        "set": message.broker_name,
        "offset": message.physical_offset,
        "queue": message.queue_id,
        "queueOffset": message.queue_offset,
    })
}
