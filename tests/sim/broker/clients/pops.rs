//! The requests of consumers that pop.

use crate::broker::Broker;
use crate::checks::HandOut;
use crate::ctx::SimContext;
use crate::packet::{Packet, Popped, Settling};
use crate::records::{POP_GROUP, Topic};
use proto::code::{request, response};
use proto::header::{
    AckMessageRequest, ChangeInvisibleTimeRequest, ChangeInvisibleTimeResponse, PopMessageRequest, PopMessageResponse,
};
use proto::message::Record;
use proto::pop::{ReceiptHandle, marked_topic};
use proto::remoting::Frame;
use proto::{Epoch, properties};

/// How long a popped message is invisible to others, in ms.
const INVISIBLE_MS: i64 = 1_000;
/// The same for one that is kept for longer.
const KEEP_MS: i64 = 1_500;
/// How long a pop waits for a message, in ms.
const POLL_MS: i64 = 400;
/// Most messages of one pop.
const MOST: i32 = 8;

/// `shows_too_soon`: see [`crate::mutants::Mutant::ShowsPoppedTooSoon`].
pub fn pop(shows_too_soon: bool) -> Frame {
    Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
        consumer_group: POP_GROUP.to_owned(),
        topic: Topic::Popped.name().to_owned(),
        queue_id: -1,
        max_msg_nums: MOST,
        invisible_time: if shows_too_soon { INVISIBLE_MS / 4 } else { INVISIBLE_MS },
        poll_time: POLL_MS,
        ..PopMessageRequest::default()
    })
}

pub fn settle(popped: &Popped, how: Settling) -> Frame {
    let Popped { topic, queue_id, queue_offset: offset, handle, .. } = popped.clone();
    let consumer_group = POP_GROUP.to_owned();
    let command = Frame::request(match how {
        Settling::Ack => request::ACK_MESSAGE,
        Settling::Change => request::CHANGE_MESSAGE_INVISIBLETIME,
        Settling::Renew => request::BATON_RENEW_MESSAGE,
        Settling::DeadLetter => request::BATON_DEAD_LETTER,
    });
    match how {
        Settling::Ack | Settling::DeadLetter => {
            let header = AckMessageRequest { consumer_group, topic, queue_id, extra_info: handle, offset };
            command.with_header(&header)
        }
        Settling::Change | Settling::Renew => command.with_header(&ChangeInvisibleTimeRequest {
            consumer_group,
            topic,
            queue_id,
            extra_info: handle,
            offset,
            invisible_time: KEEP_MS,
            ..Default::default()
        }),
    }
}

/// Reads a popped message as a client does. A message from a retry topic comes with its
/// handle. For others the client makes one from the answer.
fn popped(record: &Record<'_>, answer: &PopMessageResponse, broker_set: &str) -> Option<Popped> {
    let (queue_id, at) = (record.queue_id, record.queue_offset);
    let receipt = ReceiptHandle { pop_time: answer.pop_time, invisible_ms: answer.invisible_time, revive_queue_id: 0 };
    let own = || receipt.text(at, Topic::Popped.name(), broker_set, queue_id, at);
    let handle = properties::get(record.properties, properties::POP_CK).map_or_else(own, str::to_owned);
    let topic = marked_topic(POP_GROUP, Topic::Popped.name(), handle.split(' ').nth(4)?)?;
    let message = u32::from_be_bytes(*record.body.first_chunk()?);
    Some(Popped { message, topic, queue_id, queue_offset: at, position: record.physical_offset, handle })
}

impl Broker {
    /// Returns the messages that the consumer has popped. `epoch`: this broker has handed them out as its master.
    pub(super) fn popped(&mut self, ctx: &mut SimContext, epoch: Option<Epoch>, answer: &Frame) -> Vec<Popped> {
        let header: PopMessageResponse = answer.header().unwrap_or_default();
        let (mut body, mut all) = (&answer.body[..], Vec::new());
        while answer.code == response::SUCCESS && !body.is_empty() {
            let record = Record::decode(body).ok();
            let Some((size, popped)) = record.and_then(|it| Some((it.size, popped(&it, &header, self.set.name())?)))
            else {
                self.fails(ctx, "S12", format_args!("answers a pop with what is no message"));
                return all;
            };
            body = &body[size..];
            if let Some(epoch) = epoch {
                let pop_time = header.pop_time;
                let by = HandOut {
                    at: popped.position,
                    master: self.answerer(ctx, epoch),
                    pop_time,
                    visible_at: pop_time + INVISIBLE_MS,
                };
                let now = ctx.now;
                ctx.truth(self.set).hands_out(now, popped.message, by);
            }
            all.push(popped);
        }
        all
    }

    /// Returns what the consumer learns of a message that it keeps.
    pub(super) fn settled(
        &mut self,
        ctx: &mut SimContext,
        popped: Popped,
        how: Settling,
        epoch: Option<Epoch>,
        answer: &Frame,
    ) -> Option<Packet> {
        if answer.code != response::SUCCESS {
            return None;
        }
        let pop_time = ReceiptHandle::parse(&popped.handle)?.pop_time;
        let (wall, message) = (ctx.wall(self.node), popped.message);
        let it = match how {
            Settling::Ack => ChangeInvisibleTimeResponse { invisible_time: i64::MAX, ..Default::default() },
            Settling::Change => answer.header().ok()?,
            // It was renewed at some time after its pop.
            Settling::Renew => ChangeInvisibleTimeResponse { pop_time, invisible_time: KEEP_MS, revive_queue_id: 0 },
            // Only its confirmed copy ends the message.
            Settling::DeadLetter => return None,
        };
        ctx.truth(self.set).uses.renewed += u64::from(how == Settling::Renew);
        // Another master's clock may differ, so nothing is known of what it has done.
        if let Some(epoch) = epoch {
            let visible_at = it.pop_time + it.invisible_time;
            let by =
                HandOut { at: popped.position, master: self.answerer(ctx, epoch), pop_time: it.pop_time, visible_at };
            ctx.truth(self.set).acks_or_keeps(message, pop_time, wall, by);
        }
        let receipt = ReceiptHandle {
            pop_time: it.pop_time,
            invisible_ms: it.invisible_time,
            revive_queue_id: it.revive_queue_id,
        };
        let at = popped.queue_offset;
        let handle = receipt.text(at, &popped.topic, self.set.name(), popped.queue_id, at);
        (how != Settling::Ack).then(|| Packet::Kept(Popped { handle, ..popped }))
    }
}
