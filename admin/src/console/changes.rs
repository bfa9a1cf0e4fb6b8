//! What the console can change. Each attempt gets a line in the audit log, with the browser's address.

use super::Failure;
use super::caller::{Answer, Caller, Credentials, in_time};
use super::messages::{self, Place};
use super::topology::Kind;
use crate::mqadmin::commands::{find_message, planned, reset_offset};
use auth::audit::{self, Admission};
use axum::http::StatusCode;
use client::routing::TopicRoute;
use client::{Admin, AdminOptions, Message, MessageQueue, Signing};
use proto::BrokerId;
use proto::code::response::{NO_PERMISSION, SUCCESS, SYSTEM_ERROR};
use proto::header::SwitchoverRequest;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use rand::seq::IndexedRandom;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
pub(super) enum Change {
    Send {
        topic: String,
        body: String,
        #[serde(default)]
        properties: BTreeMap<String, String>,
    },
    /// Gives a dead letter to its group again.
    Redeliver(Place),
    /// Without a time the group skips all messages.
    ResetOffset {
        group: String,
        topic: String,
        time: Option<i64>,
    },
    Switchover(Switchover),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Switchover {
    set: String,
    to: BrokerId,
    #[serde(default)]
    dry_run: bool,
    /// The controllers' shared secret, as the user has typed it.
    secret: Option<Credentials>,
}

pub(super) async fn audited(caller: &Caller, change: &Change) -> Answer {
    // A name must not look like further fields.
    let name = |it: &str| proto::printable(it).replace([' ', '='], "?");
    let mut user = caller.user.as_deref();
    let (action, object, mut answer) = match change {
        Change::Send { topic, body, properties } => {
            let properties = properties.clone().into_iter().collect();
            let message = Message { properties, ..Message::new(topic, body.clone()) };
            ("sendMessage", format!("topic={}", name(topic)), in_time(send(caller, &message)).await)
        }
        Change::Redeliver(place) => {
            let object = format!("brokerName={} offset={}", name(&place.set), place.offset);
            ("redeliverMessage", object, in_time(redeliver(caller, place)).await)
        }
        Change::ResetOffset { group, topic, time } => {
            let object = format!("group={} topic={} timestamp={}", name(group), name(topic), time.unwrap_or(-1));
            ("resetOffset", object, in_time(reset(caller, group, topic, *time)).await)
        }
        Change::Switchover(it) if it.dry_run => return in_time(switch_over(caller, it)).await,
        Change::Switchover(it) => {
            let is_checked = caller.topology.leader_of(&it.set).is_some_and(|it| it.status["demandsSecret"] == true);
            user = (is_checked && it.secret.is_some()).then_some("(shared secret)");
            let object = format!("brokerName={} brokerId={}", name(&it.set), it.to);
            ("switchover", object, in_time(switch_over(caller, it)).await)
        }
    };
    // Only success proves the name, so other lines count against the budgets for strangers.
    let (admission, code) = match &mut answer {
        Ok(_) => (if user.is_some() { Admission::Signed } else { Admission::Unsigned }, Some(SUCCESS)),
        Err(why) if why.status == StatusCode::FORBIDDEN => (Admission::Refused, Some(NO_PERMISSION)),
        Err(why) if why.status == StatusCode::GATEWAY_TIMEOUT => {
            why.text += ". The change may still be made.";
            (Admission::Unsigned, None)
        }
        Err(_) => (Admission::Unsigned, Some(SYSTEM_ERROR)),
    };
    audit::relayed(user.unwrap_or("-"), caller.peer, action, format!("via=console {object}"), admission, code);
    answer
}

/// As with a producer, the first message creates its topic if the brokers allow that.
async fn send(caller: &Caller, message: &Message) -> Answer {
    let route = async |topic: &str| caller.admin.topic_route(topic).await.map(TopicRoute::new);
    let route = match route(&message.topic).await {
        Err(error) if Admin::is_no_topic(&error) => route(AUTO_CREATE_TOPIC_KEY_TOPIC).await?.inherited(1),
        found => found?,
    };
    let queue = route.publish_queues(&message.topic).choose(&mut rand::rng()).cloned();
    let queue =
        queue.ok_or_else(|| Failure::new(StatusCode::CONFLICT, "This topic is read-only, or has no master now."))?;
    send_to(caller, &queue, message).await
}

async fn send_to(caller: &Caller, queue: &MessageQueue, message: &Message) -> Answer {
    Ok(json!({ "id": caller.admin.send(caller.address_of(&queue.broker_name)?, queue, message).await? }))
}

async fn redeliver(caller: &Caller, place: &Place) -> Answer {
    let (copy, is_dead_letter) = find_message::copy_of(&messages::at(caller, place).await?);
    if !is_dead_letter {
        return Err(Failure::new(StatusCode::BAD_REQUEST, "This message is no dead letter."));
    }
    send_to(caller, &MessageQueue { topic: copy.topic.clone(), broker_name: place.set.clone(), queue_id: 0 }, &copy)
        .await
}

async fn reset(caller: &Caller, group: &str, topic: &str, time: Option<i64>) -> Answer {
    // Brokers take a time before 1970 for the end of the queues.
    reset_offset::move_group(&caller.admin, group, topic, time.map(|it| it.max(0))).await?;
    let moved = caller.admin.topic_route(topic).await?.broker_datas;
    let mut missed = caller.unreached_sets().await;
    missed.retain(|set, cluster| {
        moved.iter().any(|it| it.cluster == *cluster) && moved.iter().all(|it| it.broker_name != *set)
    });
    if missed.is_empty() {
        return Ok(json!({}));
    }
    let missed = Vec::from_iter(missed.into_keys()).join(", ");
    let why = format!(
        "The group was moved only in the broker sets that run. {missed} cannot be reached, and may have this topic \
         too: reset it again when that is back."
    );
    Err(Failure::new(StatusCode::BAD_GATEWAY, why))
}

async fn switch_over(caller: &Caller, wanted: &Switchover) -> Answer {
    let (topology, Switchover { set, to, dry_run, secret }) = (&caller.topology, wanted);
    let leader = topology.leader_of(set).ok_or_else(|| Failure::not_found("No controller leader knows this set."))?;
    let is_open = topology.sets().get(set.as_str()).is_some_and(|it| !it.checks_users());
    // Then only a firewall keeps the brokers' users from the controllers, and the console must not lead around it.
    if !is_open && leader.status["demandsSecret"] != true && topology.own().kind != Kind::Controller {
        return Err(Failure::forbidden(
            "The controllers check nobody. Use the console on a controller's port, or give them a secret.",
        ));
    }
    let credentials = secret.clone().map(|it| (it.name, it.password));
    let options = AdminOptions { credentials, signing: Signing::ChallengeOnly, ..caller.admin.options().clone() };
    let admin = Admin::new(options).on_behalf_of(caller.peer.ip(), BTreeSet::new());
    let request = SwitchoverRequest {
        broker_name: set.clone(),
        broker_id: Some(*to),
        master_broker_id: None,
        dry_run: Some(*dry_run),
    };
    let done = admin.switchover(&leader.address, &request).await.map_err(|error| match error.code() {
        Some(NO_PERMISSION) => {
            Failure::forbidden("The controllers refuse this access key or secret. Their log says why.")
        }
        _ => error.into(),
    })?;
    Ok(json!({ "master": done.master_broker_id, "lagBytes": done.lag, "risk": planned::risk(&done) }))
}
