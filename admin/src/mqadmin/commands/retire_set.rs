//! `retireSet`: leads producers away from a broker set, and waits until all that it holds has been consumed.
//!
//! ```text
//! Retiring: no route leads there ─▶ wait until nothing is left ─▶ Retired: sends are refused ─▶ look once more
//! ```
//! The brokers go on taking sends until then. So no send with an old route fails, and consumers can retry. The
//! cluster's declaration has the state. Without one the nameservers and the replicas' files stand in for it.

use super::planned::duration_in;
use super::settings::write_perm;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Found, Replicas};
use crate::mqadmin::table::{Layout, cells};
use crate::mqadmin::{Context, note, print};
use anyhow::{Context as _, bail, ensure};
use proto::body::{Backlog, BacklogKind, BacklogPart, BrokerData, ClusterInfo, DeclareSetRequest, SetState};
use proto::code::{request, response};
use proto::remoting::Frame;
use proto::topic::{DLQ_PREFIX, group_of, is_system_topic, perm};
use proto::{MASTER_ID, Offset};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// Proxies have moved their clients away from a retired set by then.
const PROXIES_LEAVE: Duration = Duration::from_secs(1);
const FAILOVER: Duration = Duration::from_secs(15);
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);

pub(super) const RETIRE: Command = Command {
    name: "retireSet",
    about: "Baton: take a broker set out of service, when all that it holds has been consumed.",
    options: &[
        Opt::value("b", "brokerName", "the broker set").required(),
        Opt::value("w", "within", "give up after so long, e.g. 90s, 10m, 2h").or("10m"),
        Opt::value("r", "routeAge", "how long producers keep a route; RocketMQ's read it every 30 s").or("35s"),
        Opt::flag("u", "ignoreUnread", "do not wait for topics in which no group has an offset"),
        Opt::flag("e", "ignoreReserved", "do not wait for the end of a topic's reserve.time"),
        Opt::flag("k", "keep", "end a retirement: the set serves again"),
        Opt::flag("l", "lost", "the set is gone for good, with all that it holds: retire it at once"),
    ],
    action: Action::of(
        &[
            request::GET_BROKER_CLUSTER_INFO,
            request::GET_ALL_TOPIC_CONFIG,
            request::BATON_BACKLOG,
            request::BATON_DECLARE_SET,
            request::BATON_MOVE_DEAD_LETTERS,
            request::WIPE_WRITE_PERM_OF_BROKER,
            request::UPDATE_BROKER_CONFIG,
        ],
        &retire,
    ),
};

const PARTS: Layout = Layout::new(&["#Held By", "#Topic", "#Group", "#Messages"], "%-18s  %-40s  %-32s  %s");

async fn retire(context: &Context, given: &Given) -> anyhow::Result<()> {
    let name = given.required("b");
    let within = duration_in("w", given.required("w"))?;
    let route_age = duration_in("r", given.required("r"))?;
    let cluster = context.admin.cluster_info().await?;
    let keeper = Keeper::of(context, &cluster, name).await;
    if given.has("k") {
        keeper.set(context, given, SetState::Serving).await?;
        return print(&format!("broker set {name} serves again\n"));
    }
    if given.has("l") {
        ensure!(!cluster.broker_addr_table.contains_key(name), "broker set {name} runs: retire it without --lost");
        keeper.set(context, given, SetState::Retired).await?;
        return print(&format!("broker set {name} is retired. Its message groups go on in other sets\n"));
    }
    let set = set_in(&cluster, name)?;
    let orphans = topics_without_other_sets(context, &cluster, set).await?;
    ensure!(
        orphans.is_empty(),
        "no other set takes messages of {}: create these topics there with `mqadmin updateTopic`, or delete them. \
         Nothing is changed",
        orphans.join(", ")
    );
    // RocketMQ's broker does not know this request. Find that out before anything is changed.
    backlog(context, given).await?;
    keeper.set(context, given, SetState::Retiring).await?;
    let began = Instant::now();
    let deadline = began + within.max(route_age);
    loop {
        wait_until_empty(context, given, began + route_age, deadline).await?;
        // The last send that an old route brings has to be found, too.
        keeper.set(context, given, SetState::Retired).await?;
        tokio::time::sleep(PROXIES_LEAVE).await;
        if backlog(context, given).await.is_ok_and(|it| it.is_complete && it.parts.is_empty()) {
            break;
        }
        keeper.set(context, given, SetState::Retiring).await?;
    }
    print(&format!("broker set {name} is retired: it takes no sends, and holds nothing. Its brokers can be stopped\n"))
}

fn set_in<'a>(cluster: &'a ClusterInfo, name: &str) -> anyhow::Result<&'a BrokerData> {
    let unknown = || format!("broker set {name} is not known to the nameserver; see `mqadmin clusterList`");
    cluster.broker_addr_table.get(name).with_context(unknown)
}

fn master_of(set: &BrokerData) -> anyhow::Result<&str> {
    let master = set.broker_addrs.get(&MASTER_ID);
    master.map(String::as_str).with_context(|| format!("broker set {} has no master now", set.broker_name))
}

/// The topics to which nobody could send without this set.
async fn topics_without_other_sets(
    context: &Context,
    cluster: &ClusterInfo,
    set: &BrokerData,
) -> anyhow::Result<Vec<String>> {
    let table = context.admin.all_topic_config(master_of(set)?).await?.topic_config_table;
    let is_users = |topic: &String| {
        let is_the_sets = *topic == set.broker_name || cluster.cluster_addr_table.contains_key(topic);
        !is_the_sets && !is_system_topic(topic) && group_of(topic).is_none()
    };
    let writable = table.into_iter().filter(|(_, config)| perm::is_writeable(config.perm));
    let topics: BTreeSet<String> = writable.map(|(topic, _)| topic).filter(is_users).collect();
    let mut orphans = Vec::new();
    for topic in topics {
        let mut others = context.admin.topic_route(&topic).await?.queue_datas;
        others.retain(|queues| queues.broker_name != set.broker_name && queues.write_queue_nums > 0);
        orphans.extend((!others.iter().any(|queues| perm::is_writeable(queues.perm))).then_some(topic));
    }
    Ok(orphans)
}

async fn backlog(context: &Context, given: &Given) -> anyhow::Result<Backlog> {
    let cluster = context.admin.cluster_info().await?;
    let master = master_of(set_in(&cluster, given.required("b"))?)?;
    let mut backlog: Backlog = context.admin.body(master, Frame::request(request::BATON_BACKLOG)).await?;
    backlog.parts.retain(|part| part.kind != BacklogKind::Unread || is_dead_letters(part) || !given.has("u"));
    backlog.parts.retain(|part| part.kind != BacklogKind::Reserved || !given.has("e"));
    Ok(backlog)
}

fn is_dead_letters(part: &BacklogPart) -> bool {
    part.kind == BacklogKind::Unread && part.topic.starts_with(DLQ_PREFIX)
}

async fn move_dead_letters(context: &Context, given: &Given) -> anyhow::Result<()> {
    let cluster = context.admin.cluster_info().await?;
    let master = master_of(set_in(&cluster, given.required("b"))?)?;
    Ok(context.admin.succeed(master, Frame::request(request::BATON_MOVE_DEAD_LETTERS)).await.map(drop)?)
}

/// Waits for two empty backlogs with the same log, the second one not before `earliest`. A failover does not end it.
async fn wait_until_empty(
    context: &Context,
    given: &Given,
    earliest: Instant,
    deadline: Instant,
) -> anyhow::Result<()> {
    let mut empty_at: Option<Offset> = None;
    let (mut noted_at, mut unmoved) = (Instant::now(), None);
    loop {
        let asked_at = Instant::now();
        let answer = backlog(context, given).await;
        if answer.iter().flat_map(|backlog| &backlog.parts).any(is_dead_letters) {
            move_dead_letters(context, given).await.unwrap_or_else(|error| unmoved = Some(error));
        }
        let empty = answer.as_ref().ok().filter(|backlog| backlog.is_complete && backlog.parts.is_empty());
        let before = std::mem::replace(&mut empty_at, empty.map(|backlog| backlog.log_end));
        if empty_at.is_some() && empty_at == before && asked_at >= earliest {
            return Ok(());
        }
        let needs_second_look = empty_at.is_some() && before.is_none();
        if asked_at >= deadline && !needs_second_look {
            unmoved.inspect(|error| note(&format!("{error:#}")));
            return give_up(context, given.required("b"), &answer?.parts);
        }
        if noted_at.elapsed() >= PROGRESS_PERIOD {
            note(&match answer {
                Ok(backlog) if backlog.parts.is_empty() => "waiting for producers to read their routes".to_owned(),
                Ok(backlog) => {
                    format!("{} messages are left", backlog.parts.iter().map(|part| part.messages).sum::<i64>())
                }
                Err(error) => format!("{error:#}"),
            });
            noted_at = Instant::now();
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

fn give_up(context: &Context, name: &str, parts: &[BacklogPart]) -> anyhow::Result<()> {
    let next = "Run this again to go on waiting, or with --keep to keep the set";
    ensure!(!parts.is_empty(), "broker set {name} still gets messages from producers that use no nameserver. {next}");
    let held_by = |kind| match kind {
        BacklogKind::Lag => "a group's lag",
        BacklogKind::Unread => "no group",
        BacklogKind::Delayed => "delays and retries",
        BacklogKind::Timers => "timers",
        BacklogKind::Transactions => "open transactions",
        BacklogKind::Reserved => "reserve.time",
    };
    context
        .show(PARTS.page(parts.iter().map(|part| cells![held_by(part.kind), part.topic, part.group, part.messages])))?;
    bail!("broker set {name} still holds these messages. {next}")
}

/// Who keeps the state of a set.
enum Keeper {
    /// The declaration of this cluster.
    Declaration(String),
    Replicas,
}

impl Keeper {
    async fn of(context: &Context, info: &ClusterInfo, set: &str) -> Keeper {
        for cluster in info.cluster_addr_table.keys() {
            if context.admin.declared_sets(info, cluster).await.contains_key(set) {
                return Keeper::Declaration(cluster.clone());
            }
        }
        Keeper::Replicas
    }

    async fn set(&self, context: &Context, given: &Given, state: SetState) -> anyhow::Result<()> {
        match self {
            Keeper::Declaration(cluster) => declare(context, cluster, given.required("b"), state).await,
            Keeper::Replicas if given.has("l") => {
                let name = given.required("b");
                ensure!(tell_other_sets(context, name, state).await?, "no running broker set knows a set {name}");
                Ok(())
            }
            Keeper::Replicas => {
                configure(context, given, state).await?;
                tell_other_sets(context, given.required("b"), state).await.map(drop)
            }
        }
    }
}

/// Asks the set's own master if it has one, because that then acts on the state when it answers. Outlasts a failover.
async fn declare(context: &Context, cluster: &str, set: &str, state: SetState) -> anyhow::Result<()> {
    let body = proto::json::to_vec(&DeclareSetRequest { broker_name: set.to_owned(), state });
    let (request, began) = (Frame::request(request::BATON_DECLARE_SET).with_body(body), Instant::now());
    let attempt = async || {
        let info = context.admin.cluster_info().await?;
        let others =
            || info.broker_addr_table.values().filter(|it| it.cluster == cluster).find(|it| master_of(it).is_ok());
        let asked = info.broker_addr_table.get(set).or_else(others).context("the cluster has no master now")?;
        anyhow::Ok(context.admin.succeed(master_of(asked)?, request.clone()).await?)
    };
    loop {
        match attempt().await {
            Err(error) if began.elapsed() < FAILOVER && !is_final(&error) => tokio::time::sleep(LOOK_AGAIN).await,
            answer => return answer.map(drop),
        }
    }
}

/// Each set with fixed roles remembers the others, and lets message groups wait for them. Returns whether any has known
/// this set. A master that is missed names the cure when it refuses a message group.
async fn tell_other_sets(context: &Context, set: &str, state: SetState) -> anyhow::Result<bool> {
    let body = proto::json::to_vec(&DeclareSetRequest { broker_name: set.to_owned(), state });
    let request = Frame::request(request::BATON_DECLARE_SET).with_body(body);
    let (info, mut is_known) = (context.admin.cluster_info().await?, false);
    for master in info.broker_addr_table.values().filter(|it| it.broker_name != set).flat_map(master_of) {
        is_known |= context.admin.succeed(master, request.clone()).await.is_ok();
    }
    Ok(is_known)
}

fn is_final(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref().and_then(client::AdminError::code);
    matches!(code, Some(response::INVALID_PARAMETER | response::NO_PERMISSION))
}

/// On all replicas, because any of them may become the master.
async fn configure(context: &Context, given: &Given, state: SetState) -> anyhow::Result<()> {
    let is_retired = state == SetState::Retired;
    let permission = if is_retired { perm::READ } else { perm::READ | perm::WRITE };
    let keys = format!("retired={is_retired}\nbrokerPermission={permission}\n");
    let cluster = context.admin.cluster_info().await?;
    let request = Frame::request(request::UPDATE_BROKER_CONFIG).with_body(keys);
    Found::of([set_in(&cluster, given.required("b"))?], Replicas::All).send(context, request).await?.result()?;
    match state {
        SetState::Retiring => write_perm(context, given, request::WIPE_WRITE_PERM_OF_BROKER, "wipe").await,
        SetState::Serving => write_perm(context, given, request::ADD_WRITE_PERM_OF_BROKER, "add").await,
        SetState::Joining | SetState::Retired => Ok(()),
    }
}

/// For `addWritePerm`, after which a set has to get sends again.
pub(super) async fn end_retiring(context: &Context, set: &str) -> anyhow::Result<()> {
    let Ok(info) = context.admin.cluster_info().await else { return Ok(()) };
    let Some(BrokerData { cluster, .. }) = info.broker_addr_table.get(set) else { return Ok(()) };
    match context.admin.declared_sets(&info, cluster).await.get(set) {
        Some(SetState::Retiring) => declare(context, cluster, set, SetState::Serving).await,
        _ => Ok(()),
    }
}
