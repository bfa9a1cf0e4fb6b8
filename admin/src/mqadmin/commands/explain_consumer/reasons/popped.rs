//! The reasons of groups that pop, in order or not, and of those that read lite topics. Pure.

use super::{Facts, HANGS_MS, Held, Member, Queue, Reason, count};
use crate::mqadmin::commands::popping;
use proto::light_queue;
use std::cmp::Reverse;

/// A group may read thousands of lite topics.
const LITE_ROWS: usize = 32;

impl Facts {
    pub(super) fn holds_too_long(&self, member: &Member) -> Option<Reason> {
        let Held { messages, oldest_ms } = member.held;
        (messages > 0 && oldest_ms > self.patience_ms(messages).unwrap_or(HANGS_MS)).then(|| {
            let (client, messages, seconds) = (&member.client_id, count(messages, "message"), oldest_ms / 1000);
            Reason(
                format!("Consumer {client} holds {messages}, and has not finished the oldest in {seconds} s."),
                "Its listener hangs, is slow, or keeps failing on an ordered message, and no other consumer gets them \
                 meanwhile. Read its log, and take a thread dump; a restart frees them."
                    .to_owned(),
            )
        })
    }

    pub(super) fn pops_in_order(&self, set: &str) -> bool {
        self.all_pop() && (self.is_fifo || self.settings.get(set).is_some_and(|it| it.consume_message_orderly))
    }

    pub(super) fn reads_lite_topics(&self) -> bool {
        self.settings.values().any(|it| popping::reads_lite_topics(it, &self.topic))
    }

    pub(super) fn lite_progress(&self, waiting: i64) -> Reason {
        let (group, topic) = (&self.group, &self.topic);
        let lite_topics = count(self.queues.len() as i64, "lite topic");
        if waiting > 0 {
            return Reason(
                format!("Group {group} reads {lite_topics} of {topic}: {} behind now.", count(waiting, "message")),
                "Run this again in 10 s. If `next` of a lite topic stays, the application fails at that message, or no \
                 client subscribes to it any more."
                    .to_owned(),
            );
        }
        Reason(
            format!("Group {group} has nothing left to read in {lite_topics} of {topic}."),
            format!(
                "It gets only the lite topics that its clients name: see `mqadmin getLiteClientInfo -p {topic} …`."
            ),
        )
    }

    /// The lite topics in which most messages wait.
    pub(super) fn lite_table(&self) -> String {
        let mut behind: Vec<&Queue> = self.queues.iter().filter(|it| it.waiting() > 0).collect();
        if behind.is_empty() {
            return String::new();
        }
        behind.sort_by_key(|it| Reverse(it.waiting()));
        let mut table = format!("\n{:<32} {:>12} {:>12}  lite topic\n", "broker set", "next", "waiting");
        for it in behind.into_iter().take(LITE_ROWS) {
            let name = light_queue::split(&it.queue.topic).unwrap_or_default().1;
            table += &format!("{:<32} {:>12} {:>12}  {name}\n", it.queue.broker_name, it.next, it.waiting());
        }
        table
    }
}
