//! Topics with their queues, settings and consumer groups.

use super::caller::{Answer, Caller};
use super::groups;
use super::listing::{DETAILS, Listing};
use proto::body::{Storage, TopicStatsTable, TopicStorage};
use proto::code::request;
use proto::header::TopicStorageRequest;
use proto::remoting::Frame;
use proto::topic::{RETRY_PREFIX, is_system_group, is_system_topic, reply_topic};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) async fn list(caller: &Caller, listing: &Listing) -> Answer {
    let names = caller.admin.topic_list().await?.topic_list.into_iter().collect();
    let mut of_sets = BTreeSet::new();
    for (set, broker) in caller.topology.sets() {
        let cluster = broker.status["cluster"].as_str().unwrap_or_default();
        of_sets.extend([set.to_owned(), cluster.to_owned(), reply_topic(cluster)]);
    }
    let is_built_in = |it: &str| is_system_topic(it) || it.starts_with(RETRY_PREFIX) || of_sets.contains(it);
    Ok(listing.page(&names, is_built_in, async |it| Ok(sums(&queues(caller, it).await?))).await)
}

pub(super) async fn one(caller: &Caller, topic: &str) -> Answer {
    let (stats, sets) = (queues(caller, topic).await?, caller.sets_of(topic).await?);
    let (mut settings, mut readers, mut storage) = (Vec::new(), BTreeSet::new(), Vec::new());
    for (set, address) in &sets {
        settings.push(json!({ "set": set, "config": caller.admin.topic_config(address, topic).await? }));
        storage.extend(
            storage_in(caller, address, topic)
                .await
                .map(|it| json!({ "set": set, "keptFor": it.kept_for(), "figures": it })),
        );
        readers.extend(caller.admin.topic_consumed_by(address, topic).await?.group_list);
    }
    let addresses: Vec<_> = sets.iter().map(|it| it.1.as_str()).collect();
    let figures = async |group: &str| Ok(groups::Progress::of(caller, &addresses, group, Some(topic)).await?.sums());
    let mut answer = sums(&stats);
    answer["groups"] = Listing::default().page(&readers, is_system_group, figures).await;
    answer["flow"] = json!(groups::flow(caller, &addresses, None, Some(topic)).await?.map(|it| it.samples));
    answer["storage"] = storage.into();
    answer["settings"] = settings.into();
    answer["offsets"] = json!(stats.offset_table.iter().take(DETAILS).collect::<Vec<_>>());
    Ok(answer)
}

/// `None` for RocketMQ's brokers, and for a user who may not see the cluster's figures.
async fn storage_in(caller: &Caller, address: &str, topic: &str) -> Option<TopicStorage> {
    let header = TopicStorageRequest { topic: Some(topic.into()), only_watched: None };
    let question = Frame::request(request::BATON_TOPIC_STORAGE).with_header(&header);
    caller.admin.body::<Storage>(address, question).await.ok()?.topics.into_iter().find(|it| it.topic == topic)
}

/// The queues of all broker sets.
pub(super) async fn queues(caller: &Caller, topic: &str) -> Answer<TopicStatsTable> {
    let mut all = TopicStatsTable::default();
    for (_, address) in caller.sets_of(topic).await? {
        let stats = caller.admin.topic_stats(&address, topic).await?;
        all.topic_put_tps += stats.topic_put_tps;
        all.offset_table.extend(stats.offset_table);
    }
    all.offset_table.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(all)
}

pub(super) fn sums(stats: &TopicStatsTable) -> Value {
    let queues = || stats.offset_table.iter().map(|it| &it.1);
    json!({
        "queues": queues().count(),
        "messages": queues().map(|it| it.max_offset - it.min_offset).sum::<i64>(),
        "written": queues().map(|it| it.max_offset).sum::<i64>(),
        "lastMs": queues().map(|it| it.last_update_timestamp).max(),
        "rate": stats.topic_put_tps,
    })
}
