//! Asks all broker sets of a topic what has become of a message. `baton trace` and the console show the result in the
//! same [`words`].

pub(crate) mod words;

use client::{Admin, AdminError};
use futures_util::future::join_all;
use proto::body::{BrokerData, MessageTrace, Traces};
use proto::code::response::REQUEST_CODE_NOT_SUPPORTED;
use proto::header::TraceRequest;
use proto::properties::has_keys;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Found {
    /// The oldest first.
    pub messages: Vec<MessageTrace>,
    /// Whether older messages may have the same key.
    pub is_cut: bool,
    /// The sets that may have further ones, each with the reason why it has not told.
    pub left_out: BTreeMap<String, String>,
}

/// Fails only if the user may not read the topic.
pub(crate) async fn find(admin: &Admin, sets: &[BrokerData], request: &TraceRequest) -> Result<Found, AdminError> {
    // All sets but one lack the message. None may search its packs while another has it in the log.
    let in_logs = ask(admin, sets, &TraceRequest { without_packs: Some(true), ..request.clone() }).await?;
    if !in_logs.messages.is_empty() {
        return Ok(in_logs);
    }
    let told = Vec::from_iter(sets.iter().filter(|it| !in_logs.left_out.contains_key(&it.broker_name)).cloned());
    let mut found = ask(admin, &told, request).await?;
    found.left_out.extend(in_logs.left_out);
    Ok(found)
}

async fn ask(admin: &Admin, sets: &[BrokerData], request: &TraceRequest) -> Result<Found, AdminError> {
    let mut found = Found::default();
    for (set, answer) in sets.iter().zip(join_all(sets.iter().map(|it| of_set(admin, it, request))).await) {
        let why = match answer {
            Ok(Traces { messages, is_cut }) => {
                found.messages.extend(messages);
                found.is_cut |= is_cut;
                continue;
            }
            Err(AdminError::Refused { code: REQUEST_CODE_NOT_SUPPORTED, .. }) => {
                "its brokers are RocketMQ's, or of an older Baton".to_owned()
            }
            Err(AdminError::Refused { code, remark, .. }) if !proto::acl::is_refusal(code, &remark) => remark,
            Err(refused @ AdminError::Refused { .. }) => return Err(refused),
            Err(silence) => silence.to_string(),
        };
        found.left_out.insert(set.broker_name.clone(), why);
    }
    // Older messages may share a key, but not an id.
    let name = request.key.as_deref().unwrap_or_default();
    found.is_cut &= found.messages.is_empty() || found.messages.iter().any(|it| has_keys(it.keys.as_deref(), name));
    found.messages.sort_by_key(|it| it.steps.first().and_then(|step| step.at_ms));
    Ok(found)
}

/// The master first. After a failover the route may still name the old one.
async fn of_set(admin: &Admin, set: &BrokerData, request: &TraceRequest) -> Result<Traces, AdminError> {
    let mut answer = Err(AdminError::NoAddress { address: set.broker_name.clone() });
    for address in set.broker_addrs.values() {
        answer = admin.trace(address, request).await;
        if answer.as_ref().err().is_none_or(|it| it.code().is_some()) {
            break;
        }
    }
    answer
}
