//! Appends the sends of one read at once. They share the settings, the write permit, the log's lock and the wait.

use super::{Accepted, Announcement, Prerequisite, Send, SendOrigin, SendRequest, Sent};
use crate::broker::Broker;
use crate::produce::deduplication::Evidence;
use catalog::Settings;
use proto::message::{Message, offset_message_id};
use std::sync::Arc;
use store::Appended;

/// It refuses nothing itself: what it does not append goes through [`super::send`], which has the reasons.
pub struct PipelinedSends<'a> {
    broker: &'a Arc<Broker>,
    settings: Arc<Settings>,
    /// One for each send.
    messages: Vec<Message>,
    unique_keys: Vec<Option<String>>,
    /// Whether a repeat among them would have to be stored once.
    looks_up: bool,
}

impl<'a> PipelinedSends<'a> {
    /// `None` unless this replica is the master.
    pub fn new(broker: &'a Arc<Broker>, capacity: usize) -> Option<PipelinedSends<'a>> {
        broker.check_master().ok()?;
        let settings = Arc::clone(&broker.catalog.settings());
        let (messages, unique_keys) = (Vec::with_capacity(capacity), Vec::with_capacity(capacity));
        Some(PipelinedSends { broker, settings, messages, unique_keys, looks_up: false })
    }

    /// Takes a send of one message that may enter its own topic now. After `None` no later send may be added, because
    /// it would overtake this one.
    pub fn add(&mut self, request: SendRequest, origin: SendOrigin) -> Option<()> {
        let broker = self.broker;
        super::check_size(&broker.live(), request.body.len()).ok()?;
        let send = Send::new(broker, request, origin).ok()?;
        if send.request.is_batch || send.is_retry() {
            return None;
        }
        let (name, topic) = self.settings.topics.entry(&send.topic)?;
        // One that names its ids unique is mostly a repeat.
        if send.request.has_unique_ids || !matches!(send.needs(broker), Ok(Prerequisite::Nothing)) {
            return None;
        }
        self.looks_up |= Evidence::of(&broker.live(), &topic.config, false).is_some();
        let mut encoded = send.encode(broker, name.clone(), &topic.config).ok()?;
        self.messages.push(encoded.messages.pop().filter(|message| message.topic == *name)?);
        self.unique_keys.push(encoded.unique_key);
        Some(())
    }

    /// Appends all sends or none. Only the last one has a [`Sent::durability`], which holds for all.
    pub fn append(self) -> Option<Vec<Sent>> {
        let PipelinedSends { broker, messages, unique_keys, looks_up, .. } = self;
        let permit = super::write_permit(broker).ok()?;
        let appended = if looks_up { append_if_new(broker, &messages) } else { append(broker, &messages) }?;
        for message in &messages {
            broker.statistics.put(&message.topic, 1, message.body.len());
        }
        for run in messages.chunk_by(|one, next| one.topic == next.topic) {
            broker.metrics.put(&run[0].topic, run);
        }
        let sent = unique_keys.into_iter().enumerate().map(|(index, unique_key)| {
            let begin = appended.offsets[index];
            let next = appended.offsets.get(index + 1).copied();
            let response = Accepted {
                offset_ids: offset_message_id(&broker.store_host, begin),
                queue_id: messages[index].queue_id,
                queue_offset: appended.queue_offsets[index],
                unique_key,
                recall_handle: None,
            };
            Sent {
                response,
                position: (appended.epoch, begin..next.unwrap_or(appended.end)),
                permit,
                is_retry: false,
                announcement: next.is_none().then(|| Announcement(broker.clone())),
            }
        });
        Some(sent.collect())
    }
}

fn append(broker: &Broker, messages: &[Message]) -> Option<Appended> {
    broker.store.append_unannounced(messages, None).ok()
}

/// Equal messages among these are all new, because their connection still waits for the first one's answer.
fn append_if_new(broker: &Broker, messages: &[Message]) -> Option<Appended> {
    let fingerprints: Vec<_> = messages.iter().map(|it| broker.store.fingerprint(it)).collect();
    let recent = broker.store.recent_messages(broker.config.deduplication_window_messages);
    if messages.iter().zip(&fingerprints).any(|(it, fingerprint)| recent.copies(it, *fingerprint).next().is_some()) {
        return None;
    }
    append(broker, messages).inspect(|appended| recent.add(&fingerprints, appended))
}
