//! Finds the reasons that apply, with the most important one first, and what to do about each. Pure.

mod pace;
mod popped;

use crate::mqadmin::commands::{group_differences, popping};
use crate::mqadmin::java_text::seconds;
use client::MessageQueue;
use jiff::tz::TimeZone;
use proto::body::{ConsumerConnection, FlowSample, ProcessQueueInfo, SubscriptionData, SubscriptionGroupConfig};
use proto::topic::{dlq_topic, perm};
use std::collections::{BTreeMap, BTreeSet};

/// After so many milliseconds without a message taken from its cache, an application counts as hanging and not as slow.
const HANGS_MS: i64 = 10_000;

/// The answers of the brokers and the consumers.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Milliseconds since 1970.
    pub now_ms: i64,
    pub group: String,
    pub topic: String,
    /// The broker sets that have the topic.
    pub sets: Vec<Set>,
    /// Whether a broker has settings of the group, because it has connected once or an operator has created it.
    pub is_known: bool,
    /// Whether the group has `consumeEnable=false`.
    pub is_disabled: bool,
    /// Whether the group has `consumeBroadcastEnable=false`.
    pub may_not_broadcast: bool,
    /// The group's settings, by the names of the sets that know it.
    pub settings: BTreeMap<String, SubscriptionGroupConfig>,
    /// Whether the topic has `message.type=FIFO`.
    pub is_fifo: bool,
    pub connection: Option<ConsumerConnection>,
    pub members: Vec<Member>,
    /// The topic's queues, or the light queues of the lite topics that the group reads in their place.
    pub queues: Vec<Queue>,
    /// How far the group had come at earlier times, in all sets together.
    pub flow: Vec<FlowSample>,
    /// Groups that consume the topic, or have done so.
    pub readers: BTreeSet<String>,
    /// How many messages the group failed to consume and gets again.
    pub failed: i64,
    /// How many messages the group has popped and not acknowledged in time.
    pub unacknowledged: i64,
    /// How many messages the group failed to consume too often.
    pub dead: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Set {
    pub name: String,
    /// The address of the replica that was asked.
    pub address: String,
    pub has_master: bool,
    /// Whether it has stored messages that an in-sync replica does not confirm.
    pub waits_for_replica: bool,
    pub perm: i32,
    /// Consumers may read the queues with smaller ids. A topic can have more queues for producers.
    pub read_queues: i32,
}

/// A consumer and its queues. `queues` is `None` if the consumer did not answer.
#[derive(Clone, Debug, Default)]
pub struct Member {
    pub client_id: String,
    pub queues: Option<Vec<(MessageQueue, ProcessQueueInfo)>>,
    /// The queues that it pops from, which others may share. A negative id means all queues of that broker set.
    pub popped: Vec<MessageQueue>,
    /// The topics that the consumer itself subscribes to. Empty if it does not say.
    pub subscriptions: Vec<SubscriptionData>,
    /// Its queues do not tell: newer Java clients mark them as locked in any case.
    pub is_orderly: bool,
    pub held: Held,
}

/// The messages that a broker keeps invisible for a gRPC push consumer, until that has finished them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Held {
    pub messages: i64,
    /// How long ago it has got the oldest.
    pub oldest_ms: i64,
}

impl Member {
    /// Returns the state of a queue that this consumer has.
    fn state_of(&self, queue: &MessageQueue) -> Option<&(MessageQueue, ProcessQueueInfo)> {
        self.queues.iter().flatten().find(|(it, state)| it == queue && !state.droped)
    }

    fn pops(&self, queue: &MessageQueue) -> bool {
        let mut of_set = self.popped.iter().filter(|it| it.topic == queue.topic && it.broker_name == queue.broker_name);
        of_set.any(|it| it.queue_id < 0 || it.queue_id == queue.queue_id)
    }

    /// Returns the tags or the expression that this consumer wants of a topic, or `None` if it does not subscribe to
    /// it. Equal tags give equal texts, in whatever order the application names them.
    fn wants(&self, topic: &str) -> Option<String> {
        let subscription = self.subscriptions.iter().find(|it| it.topic == topic)?;
        let tags: Vec<&str> = subscription.tags_set.iter().map(String::as_str).collect();
        Some(if tags.is_empty() { subscription.sub_string.clone() } else { tags.join(" || ") })
    }
}

#[derive(Clone, Debug, Default)]
pub struct Queue {
    pub queue: MessageQueue,
    pub min: i64,
    /// The end of the queue: one more than the last offset.
    pub max: i64,
    /// The offset at which the group continues.
    pub next: i64,
    /// When the newest message was stored, in milliseconds since 1970. 0: the queue is empty.
    pub stored_ms: i64,
    /// The tags of the newest messages.
    pub tags: Vec<Option<String>>,
}

impl Queue {
    fn waiting(&self) -> i64 {
        (self.max - self.next).max(0)
    }
}

/// How many messages a consumer has fetched and not finished. An orderly one counts those apart that it works on.
fn unfinished(state: &ProcessQueueInfo) -> i64 {
    state.cached_msg_count.saturating_add(state.transaction_msg_count)
}

/// Returns a text such as `3 messages` or `1 message`.
fn count(number: i64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// Returns a text such as `queues 0, 1 of broker-a, 3 of broker-b`.
fn names<'a>(queues: impl Iterator<Item = &'a MessageQueue>) -> String {
    let mut of_set = BTreeMap::<&str, Vec<String>>::new();
    for it in queues {
        of_set.entry(&it.broker_name).or_default().push(it.queue_id.to_string());
    }
    let all: Vec<String> = of_set.iter().map(|(set, ids)| format!("{} of {set}", ids.join(", "))).collect();
    let is_one = of_set.values().map(Vec::len).sum::<usize>() == 1;
    format!("queue{} {}", if is_one { "" } else { "s" }, all.join(", "))
}

/// The reason, and what to do about it.
pub(super) struct Reason(pub String, pub String);

impl Facts {
    pub fn text(&self, zone: &TimeZone) -> String {
        let mut out = String::new();
        for (index, Reason(what, cure)) in self.reasons(zone).into_iter().enumerate() {
            let also = if index == 0 { "" } else { "Also: " };
            out += &format!("{also}{what}\n  {cure}\n");
        }
        if self.reads_lite_topics() {
            return out + &self.lite_table();
        }
        if !self.queues.is_empty() {
            out += &format!(
                "\n{:<32} {:>5} {:>12} {:>12} {:>12}  {}\n",
                "broker set", "queue", "first", "next", "waiting", "read by"
            );
        }
        for it in &self.queues {
            let MessageQueue { broker_name, queue_id, .. } = &it.queue;
            let (min, next, waiting, reader) = (it.min, it.next, it.waiting(), self.reader(&it.queue));
            out += &format!("{broker_name:<32} {queue_id:>5} {min:>12} {next:>12} {waiting:>12}  {reader}\n");
        }
        out
    }

    pub(super) fn reasons(&self, zone: &TimeZone) -> Vec<Reason> {
        let mut found: Vec<Reason> = self.sets.iter().filter_map(|it| self.of_set(it)).collect();
        found.extend(self.sets.iter().filter_map(|it| self.unreadable(it)));
        if self.is_disabled {
            found.push(Reason(
                format!("Group {} is switched off (consumeEnable=false).", self.group),
                format!("`mqadmin updateSubGroup -c CLUSTER -g {} -s true` switches it on.", self.group),
            ));
        }
        if self.may_not_broadcast && self.broadcasts() {
            found.push(Reason(
                format!("Group {} may not broadcast (consumeBroadcastEnable=false).", self.group),
                format!("`mqadmin updateSubGroup -c CLUSTER -g {} -d true` allows it.", self.group),
            ));
        }
        found.extend(self.different_settings());
        found.extend(self.departed_filters());
        let subscription = self.connection.as_ref().map(|it| (it, it.subscription_table.get(&self.topic)));
        found.extend(match (self.different_subscriptions(), subscription) {
            // The broker has the subscription of one member only. What follows from that is untrue for the others.
            (Some(different), _) => vec![different],
            (None, None) => vec![self.nobody()],
            (None, Some((connection, None))) => vec![self.not_subscribed(connection)],
            (None, Some((_, Some(subscription)))) => self.of_subscriber(subscription, zone),
        });
        found.extend(self.same_ids());
        found.extend(self.failures());
        if found.is_empty() {
            found.push(self.nothing_wrong(zone));
        } else if self.connection.is_some() && !self.broadcasts() && pace::Pace::of(&self.flow).is_some() {
            found.extend(self.backlog());
        }
        found
    }

    fn of_set(&self, set: &Set) -> Option<Reason> {
        let (name, topic) = (&set.name, &self.topic);
        if !set.has_master {
            return Some(Reason(
                format!("Broker set {name} has no master: nobody can write to it, so nothing new arrives."),
                format!(
                    "`mqadmin explain -a CONTROLLERS -b {name}` says why. Without controllers, start its master again."
                ),
            ));
        }
        if set.waits_for_replica {
            return Some(Reason(
                format!("Broker set {name} waits for a replica: sends fail, and consumers see no new messages."),
                format!(
                    "Start the replicas and controllers that are down. `mqadmin explain -a CONTROLLERS -b {name}` says \
                     more. If most controllers are lost, see docs/CONTROLLER.md."
                ),
            ));
        }
        (!perm::is_readable(set.perm)).then(|| {
            Reason(
                format!("Topic {topic} may not be read on {name} (perm {}).", perm::text(set.perm)),
                format!("`mqadmin updateTopic -b {} -t {topic} -p 6` allows it.", set.address),
            )
        })
    }

    fn different_settings(&self) -> Option<Reason> {
        let of_sets = self.settings.iter().map(|(set, settings)| (set.as_str(), settings)).collect();
        let differences = group_differences::differences(&of_sets);
        (!differences.is_empty()).then(|| {
            Reason(
                format!("Broker sets have different settings for group {}: {}.", self.group, differences.join(". ")),
                format!("{}.", group_differences::cure(&self.group)),
            )
        })
    }

    /// Finds messages in queues that a topic has for producers only (`updateTopic` with more -w than -r).
    fn unreadable(&self, set: &Set) -> Option<Reason> {
        let hidden = |it: &&Queue| it.queue.broker_name == set.name && it.queue.queue_id >= set.read_queues;
        let hidden: Vec<&Queue> = self.queues.iter().filter(hidden).filter(|it| it.waiting() > 0).collect();
        let of_set = self.queues.iter().filter(|it| it.queue.broker_name == set.name);
        let queues = of_set.map(|it| it.queue.queue_id + 1).max().filter(|_| !hidden.is_empty())?;
        let waiting = hidden.iter().map(|it| it.waiting()).sum();
        let (are, names) = (if waiting == 1 { "is" } else { "are" }, names(hidden.iter().map(|it| &it.queue)));
        Some(Reason(
            format!("{} {are} in queues that nobody may read: {names}.", count(waiting, "message")),
            format!(
                "The topic has {} read queues there. `mqadmin updateTopic -b {} -t {} -r {queues}` lets \
                 consumers read all.",
                set.read_queues, set.address, self.topic
            ),
        ))
    }

    fn is_readable(&self, queue: &Queue) -> bool {
        let set = self.sets.iter().find(|it| it.name == queue.queue.broker_name);
        set.is_none_or(|it| queue.queue.queue_id < it.read_queues)
    }

    fn broadcasts(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| it.message_model.as_deref() == Some("BROADCASTING"))
    }

    fn all_pop(&self) -> bool {
        self.connection.as_ref().is_some_and(popping::all_pop)
    }

    fn is_popped(&self, queue: &MessageQueue) -> bool {
        self.all_pop() || self.members.iter().any(|it| it.pops(queue))
    }

    fn nobody(&self) -> Reason {
        let (group, topic) = (&self.group, &self.topic);
        if self.is_known {
            let brokers: Vec<&str> = self.sets.iter().map(|it| it.address.as_str()).collect();
            return Reason(
                format!("Nobody is connected as consumer group {group}."),
                format!("Start the application, and check that its host reaches {}.", brokers.join(", ")),
            );
        }
        let others: Vec<&str> = self.readers.iter().map(String::as_str).collect();
        let others = if others.is_empty() { "none".to_owned() } else { others.join(", ") };
        Reason(
            format!("No consumer has ever connected as group {group}."),
            format!(
                "Check the name, also its case. With a namespace it is NAMESPACE%{group}. Groups that read {topic}: \
                 {others}. With access control, the brokers' logs name the clients that they refuse."
            ),
        )
    }

    fn not_subscribed(&self, connection: &ConsumerConnection) -> Reason {
        let is_own = |it: &&String| !it.starts_with(proto::topic::RETRY_PREFIX);
        let topics: Vec<&str> = connection.subscription_table.keys().filter(is_own).map(String::as_str).collect();
        let topics = if topics.is_empty() { "nothing".to_owned() } else { topics.join(", ") };
        Reason(
            format!("Group {} is connected, and does not subscribe to topic {}.", self.group, self.topic),
            format!("It subscribes to {topics}. All members of a group have to subscribe to the same topics."),
        )
    }

    fn departed_filters(&self) -> Option<Reason> {
        let filters = self.connection.as_ref()?.departed_filters.get(&self.topic)?.join("`, `");
        Some(Reason(
            format!("A member that has just left group {} wanted `{filters}` of topic {}.", self.group, self.topic),
            "It may be restarting, so a queue waits at a message that only it wants. That ends within two minutes."
                .into(),
        ))
    }

    /// Finds members that want different messages of the topic. They share its queues as if all wanted the same.
    fn different_subscriptions(&self) -> Option<Reason> {
        let (group, topic) = (&self.group, &self.topic);
        let mut members_by_filter = BTreeMap::<Option<String>, Vec<&str>>::new();
        for member in self.members.iter().filter(|it| !it.subscriptions.is_empty()) {
            members_by_filter.entry(member.wants(topic)).or_default().push(&member.client_id);
        }
        if members_by_filter.len() < 2 {
            return None;
        }
        let is_unread = members_by_filter.contains_key(&None);
        let filters = members_by_filter.iter().rev().map(|(filter, members)| {
            let filter = filter.as_ref().map_or("nothing".to_owned(), |it| format!("`{it}`"));
            format!("{filter} ({})", members.join(", "))
        });
        let filters: Vec<String> = filters.collect();
        let effect = match is_unread {
            true => "The queues that fall to a member without this topic are not read.",
            false if self.all_pop() => "Each message waits for a member that wants it, and so do those behind it.",
            false => "A queue stands still at the first message that only another member wants.",
        };
        Some(Reason(
            format!("Members of group {group} want different messages of topic {topic}: {}.", filters.join(", ")),
            format!("{effect} Give all members the same subscriptions, or use several groups."),
        ))
    }

    /// Finds members with the same client id. Of RocketMQ's brokers they get the same queues.
    fn same_ids(&self) -> Option<Reason> {
        let mut addresses_by_id = BTreeMap::<&str, Vec<&str>>::new();
        for it in self.connection.iter().flat_map(|it| &it.connection_set) {
            addresses_by_id.entry(&it.client_id).or_default().push(&it.client_addr);
        }
        let (id, addresses) = addresses_by_id.into_iter().find(|(_, addresses)| addresses.len() > 1)?;
        Some(Reason(
            format!("Several consumers call themselves {id}: {}.", addresses.join(", ")),
            "Give each an `instanceName` of its own. If it is only one, its lost connection is forgotten in 2 minutes."
                .to_owned(),
        ))
    }

    fn of_subscriber(&self, to: &SubscriptionData, zone: &TimeZone) -> Vec<Reason> {
        let mut found: Vec<Reason> = self.members.iter().filter_map(|it| self.holds_too_long(it)).collect();
        if self.reads_lite_topics() {
            return found;
        }
        found.extend(self.filtered(to));
        if self.queues.iter().all(|it| it.stored_ms == 0) {
            found.push(Reason(
                format!("Topic {} has no messages.", self.topic),
                format!(
                    "`mqadmin sendMessage -t {} -p hello` sends one. Delayed and uncommitted ones come later.",
                    self.topic
                ),
            ));
        } else if self.broadcasts() {
            let group = &self.group;
            found.push(Reason(
                format!("Group {group} broadcasts: each consumer keeps its own progress, and brokers do not know it."),
                "Look at the log of the consumer that gets nothing.".to_owned(),
            ));
        } else {
            found.extend(self.held(zone));
        }
        found.extend(self.without_queue());
        found
    }

    /// Brokers skip messages with other tags, and the group's offset advances as if it had consumed them.
    fn filtered(&self, to: &SubscriptionData) -> Option<Reason> {
        let seen: Vec<Option<&str>> = self.queues.iter().flat_map(|it| &it.tags).map(Option::as_deref).collect();
        let is_wanted = |it: &Option<&str>| it.is_some_and(|tag| to.tags_set.contains(tag));
        if to.tags_set.is_empty() || seen.is_empty() || seen.iter().any(is_wanted) {
            return None;
        }
        let mut counts = BTreeMap::<&str, usize>::new();
        seen.iter().for_each(|it| *counts.entry(it.unwrap_or("(no tag)")).or_default() += 1);
        let counts: Vec<String> = counts.iter().map(|(tag, count)| format!("{tag}: {count}")).collect();
        Some(Reason(
            format!("None of the newest {} messages has a tag that the group wants (`{}`).", seen.len(), to.sub_string),
            format!("They have {}. Tags are case-sensitive, and `||` separates them.", counts.join(", ")),
        ))
    }

    /// `None` if no message waits.
    fn backlog(&self) -> Option<Reason> {
        let waiting: i64 = self.queues.iter().map(Queue::waiting).sum();
        let is_locked = |it: &Queue| self.members.iter().any(|of| of.is_orderly && of.state_of(&it.queue).is_some());
        let is_ordered = |it: &Queue| it.waiting() > 0 && (is_locked(it) || self.pops_in_order(&it.queue.broker_name));
        (waiting > 0 && !self.reads_lite_topics()).then(|| self.progress(waiting, self.queues.iter().any(is_ordered)))
    }

    /// The group consumes messages, or has consumed all of them.
    fn nothing_wrong(&self, zone: &TimeZone) -> Reason {
        let (group, topic) = (&self.group, &self.topic);
        let waiting: i64 = self.queues.iter().map(Queue::waiting).sum();
        if self.reads_lite_topics() {
            return self.lite_progress(waiting);
        }
        if let Some(backlog) = self.backlog() {
            return backlog;
        }
        let subscription = self.connection.as_ref().and_then(|it| it.subscription_table.get(topic));
        if let Some(sql) = subscription.filter(|it| it.expression_type == "SQL92") {
            return Reason(
                format!("Group {group} has nothing left to read. It wants only messages with `{}`.", sql.sub_string),
                "Brokers skip the others. `mqadmin consumeMessage` shows the properties that messages have.".to_owned(),
            );
        }
        let newest = seconds(self.queues.iter().map(|it| it.stored_ms).max().unwrap_or_default(), zone);
        Reason(
            format!("Group {group} has nothing left to read: the newest message was stored at {newest}."),
            format!(
                "A new group may skip what was there before it (CONSUME_FROM_LAST_OFFSET). `mqadmin resetOffsetByTime \
                 -g {group} -t {topic} -s 0` lets it read everything again."
            ),
        )
    }

    /// Finds queues whose messages are not consumed, because the queue has no consumer or because its application
    /// hangs.
    fn held(&self, zone: &TimeZone) -> Vec<Reason> {
        let waits: Vec<&Queue> = self.queues.iter().filter(|it| it.waiting() > 0 && self.is_readable(it)).collect();
        let mut found = Vec::new();
        let is_orphan = |it: &MessageQueue| self.holder(it).is_none() && !self.is_popped(it);
        let orphans: Vec<&&Queue> = waits.iter().filter(|it| is_orphan(&it.queue)).collect();
        if !orphans.is_empty() && self.members.iter().all(|it| it.queues.is_some()) {
            let waiting = count(orphans.iter().map(|it| it.waiting()).sum(), "message");
            found.push(Reason(
                format!("No consumer has {}; waiting there: {waiting}.", names(orphans.iter().map(|it| &it.queue))),
                "Consumers share the queues anew within 20 s, unless suspended; if this stays, start them again."
                    .to_owned(),
            ));
            let has_go = self.connection.iter().flat_map(|it| &it.connection_set).any(|it| it.language == "GO");
            if has_go && orphans.iter().any(|it| it.next == it.min) {
                found.push(Reason(
                    "Go's client 2.1.1 takes no older queue in which its group has no offset.".to_owned(),
                    "Use 2.1.2, or give a new group its offsets with `mqadmin resetOffsetByTime`.".to_owned(),
                ));
            }
        }
        for member in &self.members {
            let of_member = waits.iter().filter_map(|it| member.state_of(&it.queue));
            let hangs: Vec<_> = of_member.filter(|(_, it)| self.hangs(member, it)).collect();
            let Some(since) = hangs.iter().map(|(_, it)| it.last_consume_timestamp).max() else { continue };
            let fetched = count(hangs.iter().map(|(_, it)| unfinished(it)).sum(), "message");
            let (client, queues) = (&member.client_id, names(hangs.iter().map(|(queue, _)| queue)));
            found.push(Reason(
                format!("Consumer {client} has fetched {fetched} from {queues}, and does not finish."),
                format!(
                    "Its application hangs: it was last given one at {}. Take a thread dump.",
                    seconds(since, zone)
                ),
            ));
        }
        found
    }

    /// Whether the consumer has messages of a queue, and its application has taken none for [`HANGS_MS`]. All its
    /// queues share its threads, so those of one may only wait for their turn.
    fn hangs(&self, member: &Member, state: &ProcessQueueInfo) -> bool {
        let idle_ms = |it: &ProcessQueueInfo| self.now_ms.saturating_sub(it.last_consume_timestamp);
        let all = || member.queues.iter().flatten().map(|(_, it)| it);
        // In order a queue keeps its thread.
        let waits_its_turn = !member.is_orderly
            && all().any(|it| unfinished(it) > 0 && idle_ms(it) <= HANGS_MS)
            && self.patience_ms(all().map(unfinished).sum()).is_none_or(|patience| idle_ms(state) <= patience);
        let is_slow = self.patience_ms(1).is_some_and(|patience| idle_ms(state) <= patience);
        unfinished(state) > 0 && idle_ms(state) > HANGS_MS && !waits_its_turn && !is_slow
    }

    /// Finds members that get no messages because others have all queues, or because they have just started.
    fn without_queue(&self) -> Option<Reason> {
        let has_one = |it: &Vec<(MessageQueue, ProcessQueueInfo)>| it.iter().any(|(it, _)| it.topic == self.topic);
        let idle = self.members.iter().filter(|it| it.queues.as_ref().is_some_and(|it| !has_one(it)));
        let idle = idle.filter(|it| !self.all_pop() && it.popped.iter().all(|it| it.topic != self.topic));
        let idle: Vec<&str> = idle.map(|it| it.client_id.as_str()).collect();
        if idle.is_empty() {
            return None;
        }
        // Each member of a broadcasting group has all queues for itself.
        if self.broadcasts() || idle.len() == self.members.len() {
            // If messages wait, [`Facts::held`] already names their queues.
            let is_named = !self.broadcasts() && self.queues.iter().any(|it| it.waiting() > 0);
            return (!is_named).then(|| {
                Reason(
                    format!("Without a queue until now: {}.", idle.join(", ")),
                    "A consumer takes its queues within 20 s of its start; if this stays, its log says why.".to_owned(),
                )
            });
        }
        let members = count(self.members.len() as i64, "consumer");
        let queues = count(self.queues.iter().filter(|it| self.is_readable(it)).count() as i64, "queue");
        Some(Reason(
            format!("Other members of the group have all queues; without one: {}.", idle.join(", ")),
            format!("{members} share {queues}. `mqadmin updateTopic … -r N -w N` makes more."),
        ))
    }

    fn failures(&self) -> Vec<Reason> {
        let mut found = Vec::new();
        if self.failed > 0 {
            found.push(Reason(
                format!("{} failed in the application, to come again after a delay.", count(self.failed, "message")),
                "The application's log says why it did not answer CONSUME_SUCCESS.".to_owned(),
            ));
        }
        if self.unacknowledged > 0 {
            found.push(Reason(
                format!(
                    "The group has popped up to {} and not acknowledged in time.",
                    count(self.unacknowledged, "message")
                ),
                "The application fails or hangs: look at its log, and take a thread dump.".to_owned(),
            ));
        }
        if self.dead > 0 {
            let dead = dlq_topic(&self.group);
            found.push(Reason(
                format!("{} failed too often, to be delivered no more.", count(self.dead, "message")),
                format!("`mqadmin consumeMessage -t {dead}` shows them."),
            ));
        }
        found
    }

    fn holder(&self, queue: &MessageQueue) -> Option<&Member> {
        self.members.iter().find(|it| it.state_of(queue).is_some())
    }

    fn reader(&self, queue: &MessageQueue) -> &str {
        match self.holder(queue) {
            Some(member) => &member.client_id,
            None if self.is_popped(queue) => "members that pop",
            None if self.members.iter().any(|it| it.queues.is_none()) => "not known",
            None => "nobody",
        }
    }
}

#[cfg(test)]
mod tests;
