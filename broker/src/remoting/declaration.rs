//! Handles requests about the cluster's declaration: BATON_DECLARATION (31027), BATON_DECLARE_SET (31028).

use super::topics::only_on_master;
use super::work::declared;
use crate::wire::{Handled, HandledNow, body, json, refuse, success};
use catalog::{Change, Settings};
use messaging::Broker;
use proto::body::{DeclarationSummary, DeclareSetRequest, SetState};
use proto::code::response;
use proto::remoting::Frame;
use std::sync::Arc;
use topics::Declaring;

pub(super) fn summary(broker: &Broker, _: &Frame) -> HandledNow {
    let own_users = broker.config.init_users().unwrap_or_default().into_iter().filter_map(|it| it.username).collect();
    Ok(json(&DeclarationSummary { own_users, ..broker.catalog.settings().declaration.summary() }))
}

pub(super) fn set_state(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let DeclareSetRequest { broker_name: set, state } = body(command)?;
    let decide = move |broker: &Broker, Settings { declaration, topics, .. }: &Settings| {
        if !broker.config.has_controllers() && topics.other_sets().contains_key(&set) {
            return Ok(Change::PutOtherSet(set.clone(), state).into());
        }
        let why = match (declaration.state(&set), state) {
            (None, _) | (_, SetState::Joining) => "it has not joined this cluster".to_owned(),
            (Some(SetState::Joining), SetState::Serving | SetState::Retiring) => {
                "it is still joining the cluster".to_owned()
            }
            (Some(SetState::Serving), SetState::Retiring)
                if let Some((topic, other)) = declaration.topic_shared_with_retiring(&set) =>
            {
                format!(
                    "{other} is being retired, and no third set takes messages of {topic}. Nothing is changed; \
                     `retireSet -b {other} --keep` ends the other retirement"
                )
            }
            _ => return Ok(Declaring::State(set.clone(), state)),
        };
        Err(refuse(response::INVALID_PARAMETER, format!("broker set {}: {why}", proto::printable(&set))))
    };
    declared(broker, decide, success())
}
