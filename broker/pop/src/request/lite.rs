//! Lite topics. [`Pops::subscribe_lite`] says which of them a client reads, and its pop takes their messages.
//!
//! Each lite topic is popped in order, as a queue of its own. Its messages are acknowledged like others.

use super::read::Popped;
use super::{Pop, PopRequest};
use crate::check::check;
use crate::lite_topics::{LiteClient, LiteSubscriptions, TooManyLiteTopics};
use crate::waiting_pops::ANY_QUEUE;
use crate::{Master, Pops};
use catalog::Catalog;
use catalog::attributes::{LitePolicy, MOST_OF_CLIENT};
use config::error::OperationError;
use groups::clients::MAX_ID_BYTES;
use groups::{Caller, GroupQueue, check_bound};
use node::clock::monotonic_ms;
use proto::body::{LiteAction, LiteOffset, LiteOffsetKind, LiteSubscription, LiteSubscriptionRequest};
use proto::light_queue;
use proto::topic::validate_topic;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

/// Subscriptions in one request. Each copies all that its client reads.
const MAX_IN_REQUEST: usize = 1_000;

type Queues = BTreeSet<Arc<str>>;
type Changed = Result<(), TooManyLiteTopics>;

impl Pops {
    pub fn subscribe_lite(&self, request: LiteSubscriptionRequest) -> Result<(), OperationError> {
        let count = request.subscription_set.len();
        if !(1..=MAX_IN_REQUEST).contains(&count) {
            let remark = format!("the request names {count} subscriptions: want 1 to {MAX_IN_REQUEST}");
            return Err(OperationError::IllegalOperation(remark));
        }
        request.subscription_set.into_iter().try_for_each(|subscription| change(self, subscription))
    }

    /// The lite topics that each client reads. Their pops wait while the caller keeps the result.
    pub fn lite_subscriptions(&self) -> impl Deref<Target = LiteSubscriptions> {
        self.lite_topics.lock()
    }

    pub fn subscribed_light_queues(&self) -> BTreeSet<Arc<str>> {
        self.lite_topics.lock().all_queues(monotonic_ms())
    }

    /// Ends the subscriptions that their clients have not renewed.
    pub fn expire_lite_subscriptions(&self) {
        self.lite_topics.lock().expire(monotonic_ms());
    }

    /// Lets the waiting pops of a group, or of one of its clients, read their lite topics again.
    pub fn wake_lite_pops(&self, group: &str, client_id: Option<&str>) {
        let is_meant = |client: &&LiteClient| *client.group == *group && client_id.is_none_or(|id| *client.id == *id);
        let clients: Vec<_> = self.lite_topics.lock().clients().keys().filter(is_meant).cloned().collect();
        clients.iter().for_each(|client| self.held.waiting.wake(&client.awaited()));
    }
}

fn change(pops: &Pops, subscription: LiteSubscription) -> Result<(), OperationError> {
    let replica = &pops.replica;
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
        check(replica, &topic, &group, ANY_QUEUE)?;
        check_bound(&replica.catalog, &topic, &group)?;
    }
    let queue = |name: &String| {
        let queue = light_queue::of_lite_topic(&topic, name).map(Arc::<str>::from);
        queue.ok_or_else(|| illegal(format!("lite topic `{name}`: want 1 to 64 letters, digits, `_` or `-`")))
    };
    let named: Queues = lite_topic_set.iter().map(queue).collect::<Result<_, _>>()?;
    let client = LiteClient { id: client_id.into(), group: group.as_str().into(), topic: topic.into() };
    let policy = policy(&replica.catalog, &group);
    match action {
        LiteAction::PartialAdd if policy.is_wildcard => {
            return Err(illegal(format!("group {group} reads all lite topics already (lite.sub.wildcard)")));
        }
        LiteAction::PartialAdd => add(pops, &client, policy, &named, offset_option)?,
        LiteAction::PartialRemove => remove(pops, &client, policy, &named)?,
        LiteAction::CompleteAdd if policy.is_wildcard => read_all(pops, &client, policy)?,
        LiteAction::CompleteAdd => replace(pops, &client, policy, &named)?,
        LiteAction::CompleteRemove => replace(pops, &client, policy, &Queues::new())?,
    }
    // A pop of this client may wait for other lite topics.
    pops.held.waiting.wake(&client.awaited());
    Ok(())
}

fn policy(catalog: &Catalog, group: &str) -> LitePolicy {
    LitePolicy::of(catalog.settings().groups.get(group).map(Arc::as_ref))
}

fn add(pops: &Pops, client: &LiteClient, policy: LitePolicy, named: &Queues, offset: Option<LiteOffset>) -> Changed {
    // Held until the group has moved, so that no pop reads from the old offset.
    let (mut subscriptions, now) = (pops.lite_topics.lock(), monotonic_ms());
    subscriptions.change(now, client.clone(), policy.quota, |queues| queues.extend(named.iter().cloned()))?;
    let losers = if policy.is_exclusive { subscriptions.rivals(now, client, named) } else { Vec::new() };
    for (queue, loser) in &losers {
        subscriptions.evict(queue, loser);
        if policy.resets_on_takeover {
            rewind(pops, queue, &client.group);
        }
    }
    if let Some(offset) = offset {
        named.iter().for_each(|queue| move_group(pops, queue, &client.group, offset));
    }
    drop(subscriptions);
    losers.iter().for_each(|(queue, loser)| tell_loser(pops, queue, loser));
    Ok(())
}

fn remove(pops: &Pops, client: &LiteClient, policy: LitePolicy, named: &Queues) -> Changed {
    let (mut subscriptions, now) = (pops.lite_topics.lock(), monotonic_ms());
    let removed = subscriptions.change(now, client.clone(), policy.quota, |queues| *queues = &*queues - named)?;
    if policy.resets_on_unsubscribe {
        removed.iter().for_each(|queue| rewind(pops, queue, &client.group));
    }
    Ok(())
}

/// Takes nothing from other clients. A client that repeats what it has lost has missed the notice, and gets it again.
fn replace(pops: &Pops, client: &LiteClient, policy: LitePolicy, named: &Queues) -> Changed {
    let (mut subscriptions, now) = (pops.lite_topics.lock(), monotonic_ms());
    let rivals = if policy.is_exclusive { subscriptions.rivals(now, client, named) } else { Vec::new() };
    let lost: Queues = rivals.into_iter().map(|it| it.0).collect();
    subscriptions.change(now, client.clone(), policy.quota, |queues| *queues = named - &lost)?;
    drop(subscriptions);
    lost.iter().for_each(|queue| tell_loser(pops, queue, client));
    Ok(())
}

fn read_all(pops: &Pops, client: &LiteClient, policy: LitePolicy) -> Changed {
    replace(pops, client, policy, &Queues::from([light_queue::wildcard(&client.topic).into()]))
}

fn tell_loser(pops: &Pops, queue: &str, loser: &LiteClient) {
    let lite_topic = light_queue::split(queue).unwrap_or_default().1;
    let connections = pops.groups.clients().connections_of(&loser.id);
    connections.into_iter().for_each(|connection| pops.consumers.unsubscribe(connection, loser, lite_topic));
}

fn check_id(client_id: &str) -> Result<(), OperationError> {
    match client_id.len() {
        1..=MAX_ID_BYTES => Ok(()),
        len => Err(OperationError::IllegalOperation(format!("a clientId of {len} bytes: want 1 to {MAX_ID_BYTES}"))),
    }
}

/// Moves a group to where a client wants to begin.
fn move_group(pops: &Pops, queue: &Arc<str>, group: &str, to: LiteOffset) {
    let replica = &pops.replica;
    let Some((min, max)) = replica.queues.get(queue, light_queue::QUEUE_ID).bounds() else { return };
    let committed = replica.catalog.offset(group, queue, light_queue::QUEUE_ID);
    let offset = match (to.kind, to.value) {
        (LiteOffsetKind::Policy, 1) => Some(min),
        (LiteOffsetKind::Policy, 2) => Some(max),
        (LiteOffsetKind::Offset, offset) => Some(offset),
        (LiteOffsetKind::TailN, count) => committed.map(|committed| committed.saturating_sub(count)),
        (LiteOffsetKind::Timestamp, time) => {
            Some(replica.queues.get(queue, light_queue::QUEUE_ID).local_offset_by_time(time))
        }
        (LiteOffsetKind::Policy, _) => None,
    };
    if let Some(offset) = offset.map(|offset| offset.clamp(min, max)).filter(|offset| Some(*offset) != committed) {
        reset(pops, queue, group, offset);
    }
}

/// Lets a group get all messages again, also those that it has popped and not acknowledged.
fn rewind(pops: &Pops, queue: &Arc<str>, group: &str) {
    if let Some((min, _)) = pops.replica.queues.get(queue, light_queue::QUEUE_ID).bounds() {
        reset(pops, queue, group, min);
    }
}

fn reset(pops: &Pops, queue: &Arc<str>, group: &str, offset: i64) {
    if pops.replica.catalog.has_room(group, queue, light_queue::QUEUE_ID) {
        let queue = GroupQueue { topic: queue.clone(), group: group.into(), queue_id: light_queue::QUEUE_ID };
        pops.reset_offset(&queue, offset);
    }
}

/// The light queues that a client reads.
pub(super) fn queues(pops: &Pops, client: &LiteClient) -> Vec<Arc<str>> {
    pops.lite_topics.lock().queues(monotonic_ms(), client)
}

/// Like [`queues()`], with each light queue in place of a wildcard.
pub(super) fn readable_queues(pops: &Pops, client: &LiteClient) -> Vec<Arc<str>> {
    match policy(&pops.replica.catalog, &client.group).is_wildcard {
        true => pops.replica.queues.local_topics(&light_queue::wildcard(&client.topic)),
        false => queues(pops, client),
    }
}

impl Pop {
    pub(super) fn of_lite_topics(
        master: Arc<Master>,
        pops: &Pops,
        caller: Arc<dyn Caller>,
        mut request: PopRequest,
    ) -> Result<Pop, OperationError> {
        let replica = &pops.replica;
        let id = request.lite_client.take().unwrap_or_default().into();
        // A client may have subscribed before the first message, when there was no queue to keep an offset for.
        let request =
            PopRequest { begins_at_end: false, queue_id: ANY_QUEUE, in_order: true, expression: None, ..request };
        let pop = Pop::new(master, replica, caller, request)?;
        check_bound(&replica.catalog, &pop.from.topic, &pop.from.group)?;
        let (group, topic) = (pop.from.group.clone(), pop.from.topic.clone());
        let (policy, client) = (policy(&replica.catalog, &group), LiteClient { id, group, topic });
        if policy.is_wildcard {
            check_id(&client.id)?;
            read_all(pops, &client, policy)?;
        }
        Ok(Pop { lite: Some(client), ..pop })
    }

    /// Reads the client's lite topics. Each pop begins with any of them, so that all are read.
    pub(super) async fn read_lite_topics(&self, pops: &Pops, client: &LiteClient, popped: &mut Popped) {
        let replica = &pops.replica;
        let mut queues = readable_queues(pops, client);
        if !queues.is_empty() {
            let first = fastrand::usize(0..queues.len());
            queues.rotate_left(first);
        }
        for (at, queue) in queues.iter().enumerate() {
            // Another replica may have become the master in the last pause.
            if self.state().is_none() {
                return;
            }
            // A deletion removes the offsets before the messages, which would all come again.
            if has_unfinished(&replica.catalog, &replica.queues, queue, &client.group)
                && !replica.catalog.settings().topics.is_being_deleted(queue)
            {
                self.read_queue(pops, queue, light_queue::QUEUE_ID, popped);
            }
            if !self.goes_on(&pops.held, at, popped).await {
                return;
            }
        }
    }
}

/// Whether the group has not finished all messages of a light queue. This costs less than an empty pop.
fn has_unfinished(catalog: &Catalog, queues: &queues::Queues, queue: &str, group: &str) -> bool {
    let Some((_, end)) = queues.get(queue, light_queue::QUEUE_ID).bounds() else { return false };
    // A pop moves an offset back that is beyond the end.
    catalog.offset(group, queue, light_queue::QUEUE_ID) != Some(end)
}
