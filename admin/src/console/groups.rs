//! Consumer groups with their backlog, clients and dead letters.

use super::caller::{Answer, Caller};
use super::listing::{DETAILS, Listing};
use super::{Failure, topics, trends};
use crate::mqadmin::commands::explain_consumer;
use axum::http::StatusCode;
use proto::body::{ConsumeStats, ConsumerConnection, GroupFlow};
use proto::light_queue;
use proto::topic::{dlq_topic, is_system_group, validate_group, validate_topic};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub(super) async fn list(caller: &Caller, listing: &Listing) -> Answer {
    let (brokers, mut names) = (brokers(caller), BTreeSet::new());
    for address in &brokers {
        names.extend(caller.admin.all_group_config(address).await?.subscription_group_table.into_keys());
    }
    let figures = async |group: &str| {
        let mut row = Progress::of(caller, &brokers, group, None).await?.sums();
        row["deadLetters"] = dead_letters(caller, group).await;
        Ok(row)
    };
    Ok(listing.page(&names, is_system_group, figures).await)
}

pub(super) async fn one(caller: &Caller, group: &str) -> Answer {
    let (brokers, mut settings) = (brokers(caller), None);
    for address in &brokers {
        settings = settings.or(caller.admin.group_config(address, group).await?);
    }
    let settings = settings.ok_or_else(|| Failure::not_found("No running broker knows this group. Check its name."))?;
    let progress = Progress::of(caller, &brokers, group, None).await?;
    let (queues, subscriptions) = (&progress.stats.offset_table, &progress.connection.subscription_table);
    let mut backlogs: BTreeMap<_, _> = subscriptions.keys().map(|topic| (topic.as_str(), 0)).collect();
    for (queue, at) in queues {
        // Lite topics count for their parent, which has a page and can be reset.
        *backlogs.entry(light_queue::parent(&queue.topic).unwrap_or(&queue.topic)).or_default() += at.lag();
    }
    let topic = |(name, backlog): (&str, i64)| {
        let filter = subscriptions.get(name).map(|it| &it.sub_string);
        json!({ "name": name, "backlog": backlog, "filter": filter })
    };
    let mut answer = progress.sums();
    answer["topics"] = backlogs.into_iter().take(DETAILS).map(topic).collect();
    answer["offsets"] = json!(queues.iter().take(DETAILS).collect::<Vec<_>>());
    answer["clients"] = json!(progress.connection.connection_set.iter().take(DETAILS).collect::<Vec<_>>());
    answer["deadLetters"] = dead_letters(caller, group).await;
    if validate_group(group).is_ok() {
        answer["trends"] = json!(trends::of_cluster(&caller.topology, &caller.options, Some(group)).await);
    }
    answer["flow"] = json!(progress.flow.map(|it| it.samples));
    answer["retries"] = settings.retry_max_times.into();
    Ok(answer)
}

/// `zone` is the browser's time zone.
pub(super) async fn explain(caller: &Caller, group: &str, topic: &str, zone: Option<String>) -> Answer {
    // A missing topic's name is compared with all others, so it must be short.
    validate_topic(topic).map_err(|why| Failure::new(StatusCode::BAD_REQUEST, why.to_string()))?;
    let zone = super::call::zone(zone);
    Ok(json!({ "reasons": explain_consumer::reasons(&caller.admin, group, topic, &zone).await? }))
}

fn brokers(caller: &Caller) -> Vec<&str> {
    caller.topology.sets().into_values().map(|it| it.address.as_str()).collect()
}

/// Null if they cannot be counted, as without the right for their topic.
async fn dead_letters(caller: &Caller, group: &str) -> Value {
    match topics::queues(caller, &dlq_topic(group)).await {
        Ok(queues) => topics::sums(&queues)["messages"].take(),
        Err(why) => (why.status == StatusCode::NOT_FOUND).then_some(0).into(),
    }
}

/// The last minutes of a group or a topic in all these broker sets. `None` if one of them does not tell.
pub(super) async fn flow(
    caller: &Caller,
    brokers: &[&str],
    group: Option<&str>,
    topic: Option<&str>,
) -> Answer<Option<GroupFlow>> {
    let mut all = GroupFlow::default();
    for address in brokers {
        let Some(flow) = caller.admin.group_flow(address, group, topic).await? else { return Ok(None) };
        all = all.joined(flow);
    }
    Ok(Some(all))
}

#[derive(Default)]
pub(super) struct Progress {
    stats: ConsumeStats,
    connection: ConsumerConnection,
    /// `None` if a broker does not tell.
    flow: Option<GroupFlow>,
}

impl Progress {
    /// In one topic, or in all.
    pub async fn of(caller: &Caller, brokers: &[&str], group: &str, topic: Option<&str>) -> Answer<Progress> {
        let mut all = Progress { flow: flow(caller, brokers, Some(group), topic).await?, ..Progress::default() };
        for address in brokers {
            let stats = caller.admin.consume_stats(address, group, topic).await?;
            all.stats.consume_tps += stats.consume_tps;
            all.stats.offset_table.extend(stats.offset_table);
            let connection = caller.admin.consumer_connection(address, group).await?.unwrap_or_default();
            all.connection = std::cmp::max_by_key(all.connection, connection, |it| it.connection_set.len());
        }
        all.stats.offset_table.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(all)
    }

    pub fn sums(&self) -> Value {
        json!({
            "backlog": self.stats.offset_table.iter().map(|it| it.1.lag()).sum::<i64>(),
            "consumers": self.connection.connection_set.len(),
            "lagMs": self.flow.as_ref().map(|it| it.lag_ms),
            "rate": self.stats.consume_tps,
        })
    }
}
