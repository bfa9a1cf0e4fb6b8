//! Learns which broker sets there are, and which replicas they have. Who is master the replicas say themselves.

use crate::{Proxy, listeners, observe};
use forwarding::masters::{Availabilities, Availability, Report, question};
use futures_util::future::join_all;
use proto::MASTER_ID;
use proto::body::{BrokerData, ClusterInfo, DeclaredSets, PROXY_REPORT, SetState, WITH_SETS};
use proto::code::{request, response};
use proto::header::WatchRoleResponse;
use proto::remoting::Frame;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Time between two rounds while each set has a master that tells of changes itself.
const USUAL_PERIOD: Duration = Duration::from_secs(5);
const URGENT_PERIOD: Duration = Duration::from_secs(1);
/// A change brings the next round forward, because the new master may be an unknown replica.
const SHORTEST_PERIOD: Duration = Duration::from_millis(200);
const ROLE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
struct FoundSet {
    replicas: BTreeSet<String>,
    master: Option<String>,
}

/// By name.
type FoundSets = BTreeMap<String, FoundSet>;

/// Never returns. While nobody names a set, its last replicas stay.
pub async fn run(proxy: Arc<Proxy>) {
    let mut availabilities = proxy.masters.subscribe();
    let mut logged_problems = Vec::new();
    loop {
        let found = match proxy.config.broker_addr.trim() {
            "" => ask_nameservers(&proxy).await,
            brokers => ask_brokers(&proxy, brokers).await,
        };
        *proxy.metrics.discovery_problem.lock() = found.as_ref().err().cloned();
        adopt(&proxy, found.unwrap_or_default()).await;
        let is_one_retiring = forget_retired(&proxy).await;
        let problems = observe::problems_of_setup(&proxy);
        problems.iter().filter(|problem| !logged_problems.contains(*problem)).for_each(|why| tracing::warn!("{why}"));
        logged_problems = problems;

        tokio::time::sleep(SHORTEST_PERIOD).await;
        let period = period(&availabilities.borrow_and_update());
        // Its brokers may be stopped a moment after it is retired.
        let period = if is_one_retiring { SHORTEST_PERIOD } else { period };
        _ = tokio::time::timeout(period - SHORTEST_PERIOD, availabilities.changed()).await;
    }
}

fn period(availabilities: &Availabilities) -> Duration {
    let tells_changes = |set: &Availability| set.target().is_some_and(|target| target.epoch().is_some());
    match availabilities.is_empty() {
        true => SHORTEST_PERIOD,
        false if availabilities.values().all(tells_changes) => USUAL_PERIOD,
        false => URGENT_PERIOD,
    }
}

/// Takes the new sets of a route, so that its client need not wait for the next round.
pub async fn learn_from<'a>(proxy: &Arc<Proxy>, sets: impl Iterator<Item = &'a BrokerData>) {
    let mut found = FoundSets::new();
    for set in sets.filter(|set| !proxy.ports.lock().is_known(&set.broker_name)) {
        add(proxy, &mut found, set);
    }
    // Even without a new set: another route may be opening its port just now.
    adopt(proxy, found).await;
}

async fn adopt(proxy: &Arc<Proxy>, found: FoundSets) {
    for (name, FoundSet { replicas, master }) in found.into_iter().filter(|it| !proxy.retired.lock().contains(&it.0)) {
        proxy.masters.note(&name, replicas, master);
        proxy.ports.lock().learn(&name);
    }
    listeners::open_set_ports(proxy).await;
}

pub fn is_served(proxy: &Proxy, set: &BrokerData) -> bool {
    proxy.config.uses_cluster(&set.cluster) && !proxy.retired.lock().contains(&set.broker_name)
}

/// Asks the masters. An answer is about the sets of one cluster, so the others stay as they are. Returns whether a
/// set is about to be retired.
async fn forget_retired(proxy: &Proxy) -> bool {
    let question = Frame::request(request::BATON_WATCH_ROLE).with_ext(WITH_SETS, true);
    let ask = async |address: String| {
        let answer = proxy.own_client.call(&address, question.clone(), ROLE_TIMEOUT).await.ok()?;
        proto::json::from_slice::<DeclaredSets>(&answer.body).ok()
    };
    let batons = |set: &Availability| set.target().filter(|it| it.epoch().is_some()).map(|it| it.address.clone());
    let masters: Vec<String> = proxy.environment.availabilities.borrow().values().filter_map(batons).collect();
    let answers = join_all(masters.into_iter().map(ask).collect::<Vec<_>>()).await;
    let states: DeclaredSets = answers.into_iter().flatten().flatten().collect();
    for (set, state) in &states {
        if *state != SetState::Retired {
            proxy.retired.lock().remove(set);
        } else if proxy.retired.lock().insert(set.clone()) {
            tracing::info!(broker_set = set, "this set is retired, and forgotten");
            proxy.masters.forget(set);
            proxy.ports.lock().forget(set);
        }
    }
    states.values().any(|state| *state == SetState::Retiring)
}

fn add(proxy: &Proxy, found: &mut FoundSets, set: &BrokerData) {
    if is_served(proxy, set) {
        let known = found.entry(set.broker_name.clone()).or_default();
        known.replicas.extend(set.broker_addrs.values().cloned());
        known.master = known.master.take().or_else(|| set.broker_addrs.get(&MASTER_ID).cloned());
    }
}

/// Asks all, because one that has just started knows few brokers. Each also lists the proxy for operators' tools.
async fn ask_nameservers(proxy: &Proxy) -> Result<FoundSets, String> {
    let report = String::from_utf8_lossy(&proto::json::to_vec(&observe::report(proxy))).into_owned();
    let question = Frame::request(request::GET_BROKER_CLUSTER_INFO).with_ext(PROXY_REPORT, report);
    let mut found = FoundSets::new();
    let mut why = format!("none has registered (`rocketMQClusterName={}`)", proxy.config.cluster);
    for answer in proxy.nameservers.ask_each(&question).await {
        match answer.and_then(cluster_info) {
            Ok(cluster) => cluster.broker_addr_table.values().for_each(|set| add(proxy, &mut found, set)),
            Err(error) => why = error,
        }
    }
    if found.is_empty() { Err(format!("the nameservers name no broker: {why}")) } else { Ok(found) }
}

fn cluster_info(answer: Frame) -> Result<ClusterInfo, String> {
    let remark = proto::printable(answer.remark.as_deref().unwrap_or_default());
    match answer.code {
        response::SUCCESS => proto::json::from_slice(&answer.body).map_err(|error| error.to_string()),
        response::NO_PERMISSION => {
            Err(format!("{remark} Give the proxy a user in `innerClientAuthenticationCredentials`"))
        }
        code => Err(format!("code {code}: {remark}")),
    }
}

/// For `brokerAddr`. A broker that does not name its set counts as the master of one.
async fn ask_brokers(proxy: &Proxy, brokers: &str) -> Result<FoundSets, String> {
    let ask = async |address| {
        let answer = proxy.own_client.call(address, question(Report::Unreachable), ROLE_TIMEOUT).await.ok()?;
        let role = answer.header::<WatchRoleResponse>().ok();
        (answer.code != response::GO_AWAY).then(|| (address, role.map(|role| role.broker_name)))
    };
    let asking: Vec<_> = node::properties::list(brokers).map(ask).collect();
    let mut found = FoundSets::new();
    for (address, name) in join_all(asking).await.into_iter().flatten() {
        let set = found.entry(name.unwrap_or_else(|| address.to_owned())).or_default();
        set.replicas.insert(address.to_owned());
        set.master.get_or_insert_with(|| address.to_owned());
    }
    if found.is_empty() { Err("no broker of `brokerAddr` answers".to_owned()) } else { Ok(found) }
}
