//! Lite topics. [`subscribe_lite`] says which of them a client reads, and its pop takes their messages.
//!
//! Each lite topic is popped in order, as a queue of its own. Its messages are acknowledged like others.

use super::read::Popped;
use super::{Pop, PopRequest};
use crate::broker::Broker;
use crate::clients::LONGEST_ID;
use crate::consume::lite_topics::{BOUND_TO, LiteClient, TooManyLiteTopics};
use crate::consume::pop_check::check;
use crate::error::OperationError;
use crate::mastership::Mastership;
use crate::operation::Caller;
use crate::waiting::pop::table::GroupQueue;
use crate::waiting::pop::waiting_pops::ANY_QUEUE;
use catalog::Catalog;
use catalog::attributes::LitePolicy;
use catalog::attributes::MOST_OF_CLIENT;
use node::clock::monotonic_ms;
use proto::body::{LiteAction, LiteOffset, LiteOffsetKind, LiteSubscription, LiteSubscriptionRequest};
use proto::light_queue;
use proto::topic::validate_topic;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Subscriptions in one request. Each copies all that its client reads.
const MOST_IN_REQUEST: usize = 1_000;

type Queues = BTreeSet<Arc<str>>;
type Changed = Result<(), TooManyLiteTopics>;

pub fn subscribe_lite(broker: &Broker, request: LiteSubscriptionRequest) -> Result<(), OperationError> {
    let count = request.subscription_set.len();
    if !(1..=MOST_IN_REQUEST).contains(&count) {
        let remark = format!("the request names {count} subscriptions: want 1 to {MOST_IN_REQUEST}");
        return Err(OperationError::IllegalOperation(remark));
    }
    request.subscription_set.into_iter().try_for_each(|it| change(broker, it))
}

fn change(broker: &Broker, subscription: LiteSubscription) -> Result<(), OperationError> {
    let LiteSubscription { action, client_id, group, topic, lite_topic_set, offset_option } = subscription;
    let illegal = |why: String| OperationError::IllegalOperation(why);
    check_id(&client_id)?;
    // Also for removals: the name of each queue has a copy of the topic.
    validate_topic(&topic).map_err(|why| illegal(why.to_string()))?;
    if lite_topic_set.len() > MOST_OF_CLIENT.get() {
        return Err(TooManyLiteTopics { quota: MOST_OF_CLIENT.get() }.into());
    }
    let is_added = matches!(action, LiteAction::PartialAdd | LiteAction::CompleteAdd);
    if is_added {
        check(broker, &topic, &group, ANY_QUEUE)?;
        check_bound(&broker.catalog, &topic, &group)?;
    }
    let queue = |name: &String| {
        let queue = light_queue::of_lite_topic(&topic, name).map(Arc::<str>::from);
        queue.ok_or_else(|| illegal(format!("lite topic `{name}`: want 1 to 64 letters, digits, `_` or `-`")))
    };
    let named: Queues = lite_topic_set.iter().map(queue).collect::<Result<_, _>>()?;
    let client = LiteClient { id: client_id.into(), group: group.as_str().into(), topic: topic.into() };
    let policy = policy(&broker.catalog, &group);
    match action {
        LiteAction::PartialAdd if policy.is_wildcard => {
            return Err(illegal(format!("group {group} reads all lite topics already (lite.sub.wildcard)")));
        }
        LiteAction::PartialAdd => add(broker, &client, policy, &named, offset_option)?,
        LiteAction::PartialRemove => remove(broker, &client, policy, &named)?,
        LiteAction::CompleteAdd if policy.is_wildcard => read_all(broker, &client, policy)?,
        LiteAction::CompleteAdd => replace(broker, &client, policy, &named)?,
        LiteAction::CompleteRemove => replace(broker, &client, policy, &Queues::new())?,
    }
    // A pop of this client may wait for other lite topics.
    broker.held_pops.waiting.wake(&client.awaited());
    Ok(())
}

fn policy(catalog: &Catalog, group: &str) -> LitePolicy {
    LitePolicy::of(catalog.settings().groups.get(group).map(Arc::as_ref))
}

fn add(
    broker: &Broker,
    client: &LiteClient,
    policy: LitePolicy,
    named: &Queues,
    offset: Option<LiteOffset>,
) -> Changed {
    // Held until the group has moved, so that no pop reads from the old offset.
    let (mut subscriptions, now) = (broker.lite_topics.lock(), monotonic_ms());
    subscriptions.change(now, client.clone(), policy.quota, |it| it.extend(named.iter().cloned()))?;
    let losers = if policy.is_exclusive { subscriptions.rivals(now, client, named) } else { Vec::new() };
    for (queue, loser) in &losers {
        subscriptions.evict(queue, loser);
        if policy.resets_on_takeover {
            rewind(broker, queue, &client.group);
        }
    }
    if let Some(offset) = offset {
        named.iter().for_each(|it| move_group(broker, it, &client.group, offset));
    }
    drop(subscriptions);
    losers.iter().for_each(|(queue, loser)| tell_loser(broker, queue, loser));
    Ok(())
}

fn remove(broker: &Broker, client: &LiteClient, policy: LitePolicy, named: &Queues) -> Changed {
    let (mut subscriptions, now) = (broker.lite_topics.lock(), monotonic_ms());
    let removed = subscriptions.change(now, client.clone(), policy.quota, |it| *it = &*it - named)?;
    if policy.resets_on_unsubscribe {
        removed.iter().for_each(|it| rewind(broker, it, &client.group));
    }
    Ok(())
}

/// Takes nothing from other clients. One that repeats what it has lost has missed the notice, and gets it again.
fn replace(broker: &Broker, client: &LiteClient, policy: LitePolicy, named: &Queues) -> Changed {
    let (mut subscriptions, now) = (broker.lite_topics.lock(), monotonic_ms());
    let rivals = if policy.is_exclusive { subscriptions.rivals(now, client, named) } else { Vec::new() };
    let lost: Queues = rivals.into_iter().map(|it| it.0).collect();
    subscriptions.change(now, client.clone(), policy.quota, |it| *it = named - &lost)?;
    drop(subscriptions);
    lost.iter().for_each(|it| tell_loser(broker, it, client));
    Ok(())
}

fn read_all(broker: &Broker, client: &LiteClient, policy: LitePolicy) -> Changed {
    replace(broker, client, policy, &Queues::from([light_queue::wildcard(&client.topic).into()]))
}

fn tell_loser(broker: &Broker, queue: &str, loser: &LiteClient) {
    let lite_topic = light_queue::split(queue).unwrap_or_default().1;
    let connections = broker.clients.lock().connections_of(&loser.id);
    connections.into_iter().for_each(|connection| broker.links.unsubscribe(connection, loser, lite_topic));
}

/// Lets the waiting pops of a group, or of one of its clients, read their lite topics again.
pub fn wake_lite_pops(broker: &Broker, group: &str, client_id: Option<&str>) {
    let is_meant = |it: &&LiteClient| *it.group == *group && client_id.is_none_or(|id| *it.id == *id);
    let clients: Vec<_> = broker.lite_topics.lock().clients().keys().filter(is_meant).cloned().collect();
    clients.iter().for_each(|it| broker.held_pops.waiting.wake(&it.awaited()));
}

fn check_id(client_id: &str) -> Result<(), OperationError> {
    match client_id.len() {
        1..=LONGEST_ID => Ok(()),
        len => Err(OperationError::IllegalOperation(format!("a clientId of {len} bytes: want 1 to {LONGEST_ID}"))),
    }
}

/// Refuses a topic that has no lite topics, and a group that does not read them.
pub fn check_bound(catalog: &Catalog, topic: &str, group: &str) -> Result<(), OperationError> {
    let settings = catalog.settings();
    if !settings.topics.config(topic).is_some_and(light_queue::is_parent) {
        let remark = format!("the topic [{topic}] message type not match: it has no lite topics");
        return Err(OperationError::InvalidArgument(remark));
    }
    let bound_to = settings.groups.get(group).and_then(|it| it.attributes.get(BOUND_TO));
    if bound_to.is_none_or(|it| it != topic) {
        let remark = format!("subscription bind topic not match, {group}: set its attribute {BOUND_TO}={topic}");
        return Err(OperationError::InvalidArgument(remark));
    }
    Ok(())
}

/// Moves a group to where a client wants to begin.
fn move_group(broker: &Broker, queue: &Arc<str>, group: &str, to: LiteOffset) {
    let Some((min, max)) = broker.queues.get(queue, light_queue::QUEUE_ID).bounds() else { return };
    let committed = broker.catalog.offset(group, queue, light_queue::QUEUE_ID);
    let offset = match (to.kind, to.value) {
        (LiteOffsetKind::Policy, 1) => Some(min),
        (LiteOffsetKind::Policy, 2) => Some(max),
        (LiteOffsetKind::Offset, offset) => Some(offset),
        (LiteOffsetKind::TailN, count) => committed.map(|it| it.saturating_sub(count)),
        (LiteOffsetKind::Timestamp, time) => {
            Some(broker.queues.get(queue, light_queue::QUEUE_ID).local_offset_by_time(time))
        }
        (LiteOffsetKind::Policy, _) => None,
    };
    if let Some(offset) = offset.map(|it| it.clamp(min, max)).filter(|it| Some(*it) != committed) {
        reset(broker, queue, group, offset);
    }
}

/// Lets a group get all messages again, also those that it has popped and not acknowledged.
fn rewind(broker: &Broker, queue: &Arc<str>, group: &str) {
    if let Some((min, _)) = broker.queues.get(queue, light_queue::QUEUE_ID).bounds() {
        reset(broker, queue, group, min);
    }
}

fn reset(broker: &Broker, queue: &Arc<str>, group: &str, offset: i64) {
    if broker.catalog.has_room(group, queue, light_queue::QUEUE_ID) {
        let queue = GroupQueue { topic: queue.clone(), group: group.into(), queue_id: light_queue::QUEUE_ID };
        broker.reset_offset(&queue, offset);
    }
}

/// The light queues that a client reads.
pub(super) fn queues(broker: &Broker, client: &LiteClient) -> Vec<Arc<str>> {
    broker.lite_topics.lock().queues(monotonic_ms(), client)
}

/// The same, with each light queue in place of a wildcard.
pub(super) fn readable_queues(broker: &Broker, client: &LiteClient) -> Vec<Arc<str>> {
    match policy(&broker.catalog, &client.group).is_wildcard {
        true => broker.queues.local_topics(&light_queue::wildcard(&client.topic)),
        false => queues(broker, client),
    }
}

impl Pop {
    pub(super) fn of_lite_topics(
        master: Arc<Mastership>,
        broker: &Broker,
        caller: Arc<dyn Caller>,
        mut request: PopRequest,
    ) -> Result<Pop, OperationError> {
        let id = request.lite_client.take().unwrap_or_default().into();
        // A client may have subscribed before the first message, when there was no queue to keep an offset for.
        let request =
            PopRequest { begins_at_end: false, queue_id: ANY_QUEUE, in_order: true, expression: None, ..request };
        let pop = Pop::new(master, broker, caller, request)?;
        check_bound(&broker.catalog, &pop.from.topic, &pop.from.group)?;
        let (group, topic) = (pop.from.group.clone(), pop.from.topic.clone());
        let (policy, client) = (policy(&broker.catalog, &group), LiteClient { id, group, topic });
        if policy.is_wildcard {
            check_id(&client.id)?;
            read_all(broker, &client, policy)?;
        }
        Ok(Pop { lite: Some(client), ..pop })
    }

    /// Reads the client's lite topics. Each pop begins with any of them, so that all are read.
    pub(super) async fn read_lite_topics(&self, broker: &Broker, client: &LiteClient, popped: &mut Popped) {
        let mut queues = readable_queues(broker, client);
        if !queues.is_empty() {
            let first = fastrand::usize(0..queues.len());
            queues.rotate_left(first);
        }
        for (at, queue) in queues.iter().enumerate() {
            // Another replica may have become the master in the last pause.
            if self.pops().is_none() {
                return;
            }
            // A deletion removes the offsets before the messages, which would all come again.
            if has_unfinished(&broker.catalog, &broker.queues, queue, &client.group)
                && !broker.catalog.settings().topics.is_being_deleted(queue)
            {
                self.read_queue(broker, queue, light_queue::QUEUE_ID, popped);
            }
            if !self.goes_on(&broker.held_pops, at, popped).await {
                return;
            }
        }
    }
}

/// Whether the group has not finished all messages of a light queue. This costs less than to pop it in vain.
fn has_unfinished(catalog: &Catalog, queues: &queues::Queues, queue: &str, group: &str) -> bool {
    let Some((_, end)) = queues.get(queue, light_queue::QUEUE_ID).bounds() else { return false };
    // A pop moves an offset back that is beyond the end.
    catalog.offset(group, queue, light_queue::QUEUE_ID) != Some(end)
}
