//! Asks all servers that the nameservers lead to. A server that does not answer is a fact, too.

use crate::mqadmin::Context;
use crate::mqadmin::commands::values::Values;
use client::{Admin, AdminError, AdminOptions};
use futures_util::future::join_all;
use node::clock::wall_ms;
use node::tls::EXPIRY_KEY;
use proto::body::{
    ClusterInfo, DeclarationSummary, ProxyList, ProxyReport, ReplicasInfo, Storage, SubscriptionGroupConfig,
};
use proto::code::request;
use proto::header::TopicStorageRequest;
use proto::remoting::Frame;
use rustix::process::{Resource, getrlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

pub(super) type Answer<T> = Result<T, AdminError>;

#[derive(Default)]
pub(super) struct Facts {
    pub nameservers: Vec<Nameserver>,
    pub sets: BTreeMap<String, Vec<Replica>>,
    pub controllers: Vec<Controllers>,
    /// As they describe themselves to the nameservers, by their addresses.
    pub proxies: BTreeMap<String, ProxyReport>,
    /// The sets that should serve, and that no nameserver knows.
    pub absent_sets: Vec<String>,
    /// By the names of the sets whose masters have answered.
    pub consumers: BTreeMap<String, Answer<Consumers>>,
    /// When the first certificate of each server expires, in seconds since 1970. Proxies report theirs as a problem.
    pub certificates: BTreeMap<String, i64>,
    pub now_ms: i64,
    /// Of this host: the hard limit of open files, and `vm.max_map_count`.
    pub file_limit: Option<u64>,
    pub map_limit: Option<u64>,
}

pub(super) struct Nameserver {
    pub address: String,
    pub cluster: Answer<ClusterInfo>,
}

pub(super) struct Replica {
    pub address: String,
    pub is_master: bool,
    /// `None` if it was not asked: it has told a nameserver on another host a loopback address.
    pub report: Option<Answer<Report>>,
}

pub(super) struct Report {
    /// Its settings and its runtime information.
    pub values: Values,
    /// This host's clock at the question and at the answer.
    pub asked: RangeInclusive<i64>,
    pub storage: Storage,
}

/// The consumer groups of one broker set.
#[derive(Default)]
pub(super) struct Consumers {
    pub cluster: String,
    pub groups: BTreeMap<String, SubscriptionGroupConfig>,
    pub declaration: DeclarationSummary,
}

/// One Raft group.
pub(super) struct Controllers {
    /// Whether each of those that brokers name knows a leader. Observers count neither here nor as members.
    pub named: Vec<(String, Answer<bool>)>,
    /// The rest is what the leader says.
    pub members: usize,
    pub settings: Values,
    pub sets: BTreeMap<String, ReplicasInfo>,
}

impl Replica {
    pub fn values(&self) -> Option<&Values> {
        Some(&self.report.as_ref()?.as_ref().ok()?.values)
    }
}

pub(super) fn is_loopback(address: &str) -> bool {
    ["127.", "localhost", "[::1]", "::1"].iter().any(|it| address.starts_with(it))
}

pub(super) async fn gather(context: &Context) -> Answer<Facts> {
    let admin = &context.admin;
    admin.namesrv().first().ok_or(AdminError::NoNameserver)?;
    admin.namesrv().iter().try_for_each(|it| Admin::check_address(it))?;
    let nameserver = async |address: &String| {
        let only = Admin::new(AdminOptions { namesrv: vec![address.clone()], ..admin.options().clone() });
        Nameserver { address: address.clone(), cluster: only.cluster_info().await }
    };
    let nameservers = join_all(admin.namesrv().iter().map(nameserver)).await;
    let proxies = proxies(admin, &nameservers).await;
    let sets = sets(admin, &nameservers).await;
    let known = nameservers.iter().find_map(|it| it.cluster.as_ref().ok()).cloned().unwrap_or_default();
    let absent_sets = admin.absent_sets(&known).await.into_keys().filter(|set| !sets.contains_key(set)).collect();
    let of_set = async |(name, replicas): (&String, &Vec<Replica>)| {
        let master = replicas.iter().find(|it| it.is_master)?;
        let cluster = master.values()?.text("brokerClusterName");
        Some((name.clone(), consumers(admin, &master.address, cluster).await))
    };
    let consumers = join_all(sets.iter().map(of_set)).await.into_iter().flatten().collect();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (name, replicas) in &sets {
        let named = replicas.iter().filter_map(Replica::values).map(Values::controllers).find(|it| !it.is_empty());
        named.into_iter().for_each(|it| groups.entry(it).or_default().push(name.clone()));
    }
    // Brokers name these controllers, so they get signatures only if brokers do.
    let credentials = admin.options().credentials.clone().filter(|_| context.credentials.is_some());
    let admin = Admin::new(AdminOptions { credentials, ..admin.options().clone() });
    let controllers = join_all(groups.iter().map(|(named, sets)| controllers(&admin, named, sets))).await;
    let map_limit = std::fs::read_to_string("/proc/sys/vm/max_map_count").ok().and_then(|it| it.trim().parse().ok());
    let certificates = certificates(&context.admin, &nameservers, &admin, &controllers, &sets).await;
    Ok(Facts {
        certificates,
        absent_sets,
        now_ms: wall_ms(),
        nameservers,
        sets,
        controllers,
        proxies,
        consumers,
        file_limit: getrlimit(Resource::Nofile).maximum,
        map_limit,
    })
}

async fn certificates(
    for_nameservers: &Admin,
    nameservers: &[Nameserver],
    for_controllers: &Admin,
    controllers: &[Controllers],
    sets: &BTreeMap<String, Vec<Replica>>,
) -> BTreeMap<String, i64> {
    let ask = async |(admin, kind, address, code): (&Admin, &str, &String, i32)| {
        let answer = admin.succeed(address, Frame::request(code)).await.ok()?;
        Some((format!("{kind} {address}"), answer.ext.get(EXPIRY_KEY)?.parse().ok()?))
    };
    let nameservers = nameservers.iter().filter(|it| it.cluster.is_ok());
    let nameservers = nameservers.map(|it| (for_nameservers, "nameserver", &it.address, request::GET_NAMESRV_CONFIG));
    let controllers = controllers.iter().flat_map(|group| &group.named).filter(|it| it.1.is_ok());
    let controllers =
        controllers.map(|it| (for_controllers, "controller", &it.0, request::CONTROLLER_GET_METADATA_INFO));
    let of_broker = |it: &Replica| Some((format!("broker {}", it.address), it.values()?.number(EXPIRY_KEY)? as i64));
    let asked = join_all(nameservers.chain(controllers).map(ask)).await;
    asked.into_iter().flatten().chain(sets.values().flatten().filter_map(of_broker)).collect()
}

/// RocketMQ's nameservers know none.
async fn proxies(admin: &Admin, nameservers: &[Nameserver]) -> BTreeMap<String, ProxyReport> {
    let ask = async |nameserver: &Nameserver| {
        let answer = admin.succeed(&nameserver.address, Frame::request(request::BATON_PROXIES)).await.ok()?;
        proto::json::from_slice::<ProxyList>(&answer.body).ok()
    };
    let lists = join_all(nameservers.iter().filter(|nameserver| nameserver.cluster.is_ok()).map(ask)).await;
    let all = lists.into_iter().flatten().flat_map(|list| list.proxies);
    all.map(|proxy| (format!("{}:{}", proxy.host, proxy.grpc_port), proxy)).collect()
}

async fn sets(admin: &Admin, nameservers: &[Nameserver]) -> BTreeMap<String, Vec<Replica>> {
    let mut registered = BTreeMap::<&String, BTreeMap<&String, bool>>::new();
    for (name, set) in nameservers.iter().flat_map(|it| &it.cluster).flat_map(|it| &it.broker_addr_table) {
        registered.entry(name).or_default().extend(set.broker_addrs.iter().map(|it| (it.1, *it.0 == proto::MASTER_ID)));
    }
    let is_local = nameservers.iter().any(|it| is_loopback(&it.address));
    let replica = async |(address, is_master): (&String, bool)| {
        let report = if is_local || !is_loopback(address) { Some(report(admin, address).await) } else { None };
        Replica { address: address.clone(), is_master, report }
    };
    let set =
        async |(name, all): (&String, BTreeMap<_, _>)| (name.clone(), join_all(all.into_iter().map(&replica)).await);
    join_all(registered.into_iter().map(set)).await.into_iter().collect()
}

async fn report(admin: &Admin, broker: &str) -> Answer<Report> {
    let (mut values, began) = (Values::parse(&admin.broker_config(broker).await?), wall_ms());
    values.0.extend(admin.broker_runtime_info(broker).await?);
    let asked = began..=wall_ms();
    // RocketMQ's brokers have no packs.
    let watched = Frame::request(request::BATON_TOPIC_STORAGE)
        .with_header(&TopicStorageRequest { only_watched: Some(true), topic: None });
    Ok(Report { values, asked, storage: admin.body(broker, watched).await.unwrap_or_default() })
}

async fn consumers(admin: &Admin, master: &str, cluster: &str) -> Answer<Consumers> {
    let groups = admin.all_group_config(master).await?.subscription_group_table;
    // RocketMQ's brokers have none.
    let declaration = admin.body(master, Frame::request(request::BATON_DECLARATION)).await.unwrap_or_default();
    Ok(Consumers { cluster: cluster.to_owned(), groups, declaration })
}

async fn controllers(admin: &Admin, named: &BTreeSet<String>, sets: &[String]) -> Controllers {
    let mut group = Controllers { named: Vec::new(), members: 0, settings: Values::default(), sets: BTreeMap::new() };
    let mut leaders = BTreeSet::new();
    for (address, answer) in named.iter().zip(join_all(named.iter().map(|it| admin.controller_metadata(it))).await) {
        let knows_leader = answer.map(|metadata| {
            let leader = if metadata.is_leader { Some(address.clone()) } else { metadata.controller_leader_address };
            leader.filter(|it| !it.is_empty()).map(|it| leaders.insert(it)).is_some()
        });
        group.named.push((address.clone(), knows_leader));
    }
    // The others still name a leader that has just failed. That is the leader's problem, and not theirs.
    leaders.retain(|leader| !group.named.iter().any(|(address, answer)| address == leader && answer.is_err()));
    for leader in leaders {
        let Err(why) = ask_leader(admin, &leader, sets, &mut group).await else { break };
        group.named.retain(|it| it.0 != leader);
        group.named.push((leader, Err(why)));
    }
    group
}

async fn ask_leader(admin: &Admin, leader: &str, sets: &[String], group: &mut Controllers) -> Answer<()> {
    group.sets = admin.sync_state_data(leader, sets).await?.replicas_info_table;
    let told = admin.succeed(leader, Frame::request(request::CONTROLLER_GET_METADATA_INFO)).await?;
    let observers = client::nameservers(told.ext.get("observers").unwrap_or(""));
    let peers = node::properties::list(told.ext.get("peers").unwrap_or("")).count();
    group.members = peers.saturating_sub(observers.len());
    group.named.retain(|it| !observers.contains(&it.0));
    // Only those with the controllers' secret may read this.
    group.settings = Values::parse(&admin.controller_config(leader).await.unwrap_or_default());
    Ok(())
}
