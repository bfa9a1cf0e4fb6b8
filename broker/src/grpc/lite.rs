//! SyncLiteSubscription: which lite topics a client reads.

pub(super) mod known;

use super::call::{Arrival, group_name, topic_name};
use super::cluster::Target;
use super::session::Session;
use super::settings::LITE_QUOTA;
use known::{KnownSubscription, Master};
use proto::body::{LiteAction, LiteOffset, LiteOffsetKind, LiteSubscription, LiteSubscriptionRequest};
use proto::code::request;
use proto::grpc::v2::offset_option::OffsetType;
use proto::grpc::v2::{self, Code, LiteSubscriptionAction, Status};
use proto::{light_queue, printable};
use std::collections::BTreeMap;

pub async fn subscribe(arrival: Arrival, request: v2::SyncLiteSubscriptionRequest) -> Result<(), Status> {
    let (topic, group) = (topic_name(&request.topic)?, group_name(&request.group)?);
    let session = arrival.admit_consumer(request::LITE_SUBSCRIPTION_CTL, topic, group).await?;
    if let Some(name) = request.lite_topic_set.iter().find(|it| light_queue::of_lite_topic(topic, it).is_none()) {
        let why = format!("lite topic `{}`: want 1 to 64 letters, digits, `_` or `-`", printable(name));
        return Err(Code::IllegalLiteTopic.because(why));
    }
    session.joins(group);
    let subscription = LiteSubscription {
        action: match request.action() {
            LiteSubscriptionAction::PartialAdd => LiteAction::PartialAdd,
            LiteSubscriptionAction::PartialRemove => LiteAction::PartialRemove,
            LiteSubscriptionAction::CompleteAdd => LiteAction::CompleteAdd,
            LiteSubscriptionAction::CompleteRemove => LiteAction::CompleteRemove,
        },
        client_id: session.id.clone(),
        group: group.to_owned(),
        topic: topic.to_owned(),
        offset_option: request.offset_option.and_then(|it| it.offset_type).map(offset),
        lite_topic_set: request.lite_topic_set.into_iter().collect(),
    };
    let mut masters = BTreeMap::new();
    for set in sets_reached(&session, topic).await? {
        masters.insert(set.clone(), master(&session, Target { set: &set, topic }).await);
    }
    tell_masters(&session, subscription.clone()).await?;
    tell_other_sets(&session, &subscription).await;
    remember(&session, subscription, masters);
    Ok(())
}

/// Some SDKs make the call only at the broker that they were given, and receive at each set.
async fn tell_other_sets(session: &Session, subscription: &LiteSubscription) {
    let topic = &subscription.topic;
    let (Ok(sets), Ok(told)) = (session.cluster.sets(topic).await, sets_reached(session, topic).await) else { return };
    let request = LiteSubscriptionRequest { subscription_set: vec![subscription.clone()] };
    for set in sets.iter().filter(|set| !told.contains(&set.name) && !session.cluster.is_in_trouble(set)) {
        let _or_in_30_s = session.perform(Target { set: &set.name, topic }, &request).await;
    }
}

/// `masters` have heard of this change. One that has missed earlier ones still has to be told all.
fn remember(session: &Session, change: LiteSubscription, mut masters: BTreeMap<String, Master>) {
    let mut known = session.lite.lock();
    let before = known.take();
    if let Some(before) = before.as_ref().filter(|_| change.action != LiteAction::CompleteAdd) {
        masters.retain(|set, master| before.told.get(set) == Some(master));
    }
    let before = before.map(|before| before.whole.lite_topic_set).unwrap_or_default();
    let lite_topic_set = match change.action {
        LiteAction::PartialAdd => &before | &change.lite_topic_set,
        LiteAction::PartialRemove => &before - &change.lite_topic_set,
        LiteAction::CompleteAdd => change.lite_topic_set,
        LiteAction::CompleteRemove => return,
    };
    if lite_topic_set.len() <= LITE_QUOTA as usize {
        let whole = LiteSubscription { action: LiteAction::CompleteAdd, offset_option: None, lite_topic_set, ..change };
        *known = Some(KnownSubscription { whole, told: masters });
    }
}

/// Subscriptions are only in a master's memory, and the SDKs repeat them only every 30 s.
pub async fn tell_new_master(session: &Session, target: Target<'_>) {
    let master = master(session, target).await;
    let is_untold = |known: &&KnownSubscription| known.told.get(target.set) != Some(&master);
    let Some(whole) = session.lite.lock().as_ref().filter(is_untold).map(|known| known.whole.clone()) else { return };
    let request = LiteSubscriptionRequest { subscription_set: vec![whole] };
    if session.perform(target, &request).await.is_ok()
        && let Some(known) = &mut *session.lite.lock()
        && known.whole.lite_topic_set == request.subscription_set[0].lite_topic_set
    {
        known.told.insert(target.set.to_owned(), master);
    }
}

async fn master(session: &Session, Target { set, topic }: Target<'_>) -> Master {
    if set == session.cluster.own_set() {
        return Master::OfOwnSet(session.cluster.broker().role.borrow().master_epoch);
    }
    let sets = session.cluster.sets(topic).await.unwrap_or_default();
    Master::OfOtherSet(sets.iter().find(|other| other.name == set).and_then(|other| other.master.clone()))
}

/// The client makes the same call at each endpoint of its route, so a change goes only to the sets behind this one.
async fn sets_reached(session: &Session, topic: &str) -> Result<Vec<String>, Status> {
    let sets = session.cluster.sets(topic).await?;
    let roles = session.roles.borrow();
    let is_reached = |name: &String| name == session.cluster.own_set() || roles.other_sets.contains_key(name);
    Ok(sets.iter().map(|set| set.name.clone()).filter(is_reached).collect())
}

pub async fn tell_masters(session: &Session, subscription: LiteSubscription) -> Result<(), Status> {
    let topic = &subscription.topic.clone();
    let request = LiteSubscriptionRequest { subscription_set: vec![subscription] };
    let mut outcome = Ok(());
    for set in &sets_reached(session, topic).await? {
        outcome = outcome.and(session.perform(Target { set, topic }, &request).await);
    }
    outcome
}

fn offset(option: OffsetType) -> LiteOffset {
    let (kind, value) = match option {
        OffsetType::Policy(policy) => (LiteOffsetKind::Policy, policy.into()),
        OffsetType::Offset(offset) => (LiteOffsetKind::Offset, offset),
        OffsetType::TailN(count) => (LiteOffsetKind::TailN, count),
        OffsetType::Timestamp(time) => (LiteOffsetKind::Timestamp, time),
    };
    LiteOffset { kind, value }
}
