//! Keeps a command that goes by routes from passing for complete while a set is wholly down. No route has such a set.

use super::Context;
use super::options::Given;
use super::servers::Partly;
use proto::body::PLACED_ON;
use proto::code::request;
use proto::remoting::Frame;

/// These show figures of all sets of a topic or a group, or move a group in all of them.
const COVER_ALL_SETS: [&str; 11] = [
    "cloneGroupOffset",
    "consumerProgress",
    "deleteConsumerOffset",
    "printMsg",
    "printMsgByQueue",
    "queryMsgByKey",
    "queryMsgByUniqueKey",
    "resetOffsetByTime",
    "skipAccumulatedMessage",
    "statsAll",
    "topicStatus",
];

/// Call this after a command has succeeded.
pub(super) async fn check(context: &Context, command: &str, given: &Given) -> anyhow::Result<()> {
    if !COVER_ALL_SETS.contains(&command) {
        return Ok(());
    }
    let Ok(info) = context.admin.cluster_info().await else { return Ok(()) };
    let mut absent: Vec<String> = context.admin.absent_sets(&info).await.into_keys().collect();
    if let Some(topic) = given.get("t").filter(|_| !absent.is_empty())
        && let Some(placed_on) = placed_on(context, topic).await
    {
        absent.retain(|set| placed_on.split(',').any(|placed| placed == set));
    }
    let failed: Vec<String> = absent.iter().map(|set| down(set)).collect();
    anyhow::ensure!(failed.is_empty(), Partly { done: "the sets that run".to_owned(), failed: failed.join("; ") });
    Ok(())
}

pub(super) fn down(set: &str) -> String {
    format!("broker set {set} is down")
}

async fn placed_on(context: &Context, topic: &str) -> Option<String> {
    let route = context.admin.topic_route(topic).await.ok()?;
    let broker = route.broker_datas.first()?.broker_addrs.values().next()?;
    let answer =
        context.admin.succeed(broker, Frame::request(request::GET_TOPIC_CONFIG).with_ext("topic", topic)).await;
    answer.ok()?.ext.get(PLACED_ON).map(str::to_owned)
}
