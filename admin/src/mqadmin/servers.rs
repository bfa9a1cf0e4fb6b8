//! The servers that a command is for, and what became of it on each of them.

use super::Context;
use super::options::{Given, UsageError};
use super::print;
use super::table::Page;
use anyhow::{anyhow, bail};
use client::AdminError;
use futures_util::future::join_all;
use node::remoting::CallError;
use proto::MASTER_ID;
use proto::body::{BrokerData, ClusterInfo};
use proto::code::request;
use proto::remoting::Frame;

/// Which servers a command is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Servers {
    /// The broker at `-b`, or the masters of the cluster `-c`.
    Masters,
    /// The broker at `-b`, or all replicas of the cluster `-c`.
    Replicas,
    /// [`Servers::Masters`] if this option is `false`, else [`Servers::Replicas`].
    ReplicasUnless(&'static str),
    /// The broker at `-b`, or all replicas of the cluster `-c`, or all replicas that there are.
    AllReplicas,
    /// The list `-n`.
    Nameservers,
    /// The list `-a`.
    Controllers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Server {
    pub address: String,
    /// Empty if the operator has given the address.
    pub broker_set: String,
    /// The address of a slave's master, or `NO_MASTER`.
    pub master: Option<String>,
}

/// The servers that were found, and a line for each broker set without the wanted one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub servers: Vec<Server>,
    pub missing: Vec<String>,
}

impl Servers {
    /// # Errors
    /// If the options name no server, or the nameserver does not know the cluster.
    pub async fn find(self, context: &Context, given: &Given) -> anyhow::Result<Found> {
        let addresses = match (self, given.get("b")) {
            (Servers::Nameservers, _) if context.admin.namesrv().is_empty() => {
                bail!(AdminError::NoNameserver)
            }
            (Servers::Nameservers, _) => context.admin.namesrv().to_vec(),
            (Servers::Controllers, _) => client::nameservers(given.required("a")),
            (_, Some(address)) => client::Admin::check_address(address).map(|()| vec![address.to_owned()])?,
            (_, None) => {
                let info = context.admin.cluster_info().await?;
                let (mut found, cluster) =
                    (self.of_clusters(&info, given)?, given.get("c").filter(|it| !it.is_empty()));
                let mut absent = context.admin.absent_sets(&info).await;
                absent.retain(|_, of| cluster.is_none_or(|cluster| cluster == of));
                found.missing.extend(absent.keys().map(|set| super::absent_sets::down(set)));
                return Ok(found);
            }
        };
        let servers = addresses.into_iter().map(|address| Server { address, ..Server::default() });
        Ok(Found { servers: servers.collect(), missing: Vec::new() })
    }

    fn of_clusters(self, info: &ClusterInfo, given: &Given) -> anyhow::Result<Found> {
        let sets = match given.get("c").filter(|it| !it.is_empty()) {
            Some(cluster) => sets_of(info, cluster)?,
            None if self == Servers::AllReplicas => info.broker_addr_table.values().collect(),
            None => bail!(UsageError::MissingRequired(vec!["b or c".to_owned()])),
        };
        let replicas = match self {
            Servers::ReplicasUnless(option) if given.boolean(option) == Some(false) => Replicas::Master,
            Servers::Masters => Replicas::Master,
            _ => Replicas::All,
        };
        Ok(Found::of(sets, replicas))
    }
}

/// Which replicas of a broker set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replicas {
    Master,
    All,
}

/// Returns the broker sets of a cluster, or an error if there are none.
pub(crate) fn sets_of<'a>(info: &'a ClusterInfo, cluster: &str) -> anyhow::Result<Vec<&'a BrokerData>> {
    let names = info.cluster_addr_table.get(cluster);
    let sets: Vec<_> = names.into_iter().flatten().filter_map(|it| info.broker_addr_table.get(it)).collect();
    if sets.is_empty() {
        let known: Vec<&str> = info.cluster_addr_table.keys().map(String::as_str).collect();
        let known = if known.is_empty() { "none yet".to_owned() } else { known.join(", ") };
        bail!(
            "cluster {cluster} is not known to the nameserver; it knows: {known}. Names are case-sensitive; see \
             `mqadmin clusterList`"
        );
    }
    Ok(sets)
}

impl Found {
    pub fn of<'a>(sets: impl IntoIterator<Item = &'a BrokerData>, replicas: Replicas) -> Found {
        let mut found = Found::default();
        for set in sets {
            let master = set.broker_addrs.get(&MASTER_ID);
            if replicas == Replicas::Master && master.is_none() {
                found.missing.push(format!("broker set {} has no master now", set.broker_name));
            }
            let wanted = set.broker_addrs.iter().filter(|(id, _)| replicas == Replicas::All || **id == MASTER_ID);
            let master = master.map_or("NO_MASTER", String::as_str);
            found.servers.extend(wanted.map(|(id, address)| Server {
                address: address.clone(),
                broker_set: set.broker_name.clone(),
                master: (*id != MASTER_ID).then(|| master.to_owned()),
            }));
        }
        found
    }

    /// Asks all servers at once, and shows their answers in order.
    pub async fn show(
        self,
        context: &Context,
        page: impl AsyncFn(&Server) -> anyhow::Result<Page>,
    ) -> anyhow::Result<()> {
        let pages = join_all(self.servers.iter().map(|it| page(it))).await;
        let mut outcome = Outcome { done: Vec::new(), failed: self.missing };
        for (server, page) in self.servers.iter().zip(pages) {
            outcome.add(&server.address, page).map_or(Ok(()), |it| context.show(it))?;
        }
        outcome.result()
    }

    /// Sends each server the same request.
    pub async fn send(&self, context: &Context, request: Frame) -> anyhow::Result<Outcome> {
        let send = async |server: &Server| {
            context.admin.succeed(&server.address, request.clone()).await?;
            Ok(String::new())
        };
        self.each(send).await
    }

    /// Has one server after the other do something. `act` returns the text to print about a server that has done it.
    /// A server that fails does not keep the others from doing it.
    pub async fn each(&self, act: impl AsyncFn(&Server) -> anyhow::Result<String>) -> anyhow::Result<Outcome> {
        let mut outcome = Outcome { done: Vec::new(), failed: self.missing.clone() };
        let mut printed = Ok(());
        for server in &self.servers {
            if let Some(text) = &outcome.add(&server.address, act(server).await.map_err(with_doubt)) {
                printed = printed.and(print(text));
            }
        }
        printed.map(|()| outcome)
    }
}

/// Says that a change without an answer may still be done: a server that hangs executes it when it continues.
fn with_doubt(error: anyhow::Error) -> anyhow::Error {
    let Some(AdminError::Call(CallError::Timeout { code, .. } | CallError::Closed { code, .. })) = error.downcast_ref()
    else {
        return error;
    };
    match *code {
        // These read the old settings, so the change itself was not sent.
        request::GET_TOPIC_CONFIG | request::GET_SUBSCRIPTIONGROUP_CONFIG => error,
        _ => anyhow!("{error:#}, but it may still be done there"),
    }
}

/// What became of a command on several servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Addresses.
    pub done: Vec<String>,
    /// Why others have not done it. Each line names its server.
    pub failed: Vec<String>,
}

impl Outcome {
    /// Notes what became of it on one server, and returns the answer if there is one.
    pub fn add<T>(&mut self, address: &str, result: Result<T, impl Into<anyhow::Error>>) -> Option<T> {
        let answer = result.map_err(|error| self.failed.push(format!("{:#}", error.into()))).ok()?;
        self.done.push(address.to_owned());
        Some(answer)
    }

    /// # Errors
    /// [`Partly`] if only some servers have done it.
    pub fn result(self) -> anyhow::Result<()> {
        let failed = self.failed.join("; ");
        match self.done.as_slice() {
            _ if failed.is_empty() => Ok(()),
            [] => bail!(failed),
            done => bail!(Partly { done: done.join(", "), failed }),
        }
    }
}

/// Some servers have done it, and others have not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("done on {done}; not everywhere: {failed}")]
pub(crate) struct Partly {
    pub done: String,
    pub failed: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqadmin::options::{Opt, parse};
    use proto::BrokerId;
    use std::collections::BTreeMap;

    fn info() -> ClusterInfo {
        let set = |name: &str, addresses: &[(i64, &str)]| {
            let broker_addrs = addresses.iter().map(|(id, address)| (BrokerId(*id), (*address).to_owned())).collect();
            (name.to_owned(), BrokerData { broker_name: name.to_owned(), broker_addrs, ..BrokerData::default() })
        };
        ClusterInfo {
            broker_addr_table: BTreeMap::from([set("a", &[(0, "a:1"), (2, "a:2")]), set("b", &[(1, "b:1")])]),
            cluster_addr_table: BTreeMap::from([("c1".into(), ["a".into(), "b".into()].into())]),
        }
    }

    fn found(servers: Servers, line: &str) -> String {
        let options = [Opt::value("c", "clusterName", ""), Opt::value("a", "all", "")];
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        match servers.of_clusters(&info(), &parse(&options, &args).expect("known options")) {
            Ok(Found { servers, missing }) => {
                let addresses = servers.iter().map(|it| it.address.clone());
                addresses.chain(missing).collect::<Vec<_>>().join(" | ")
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_set_without_a_master_is_missing() {
        assert_eq!(found(Servers::Masters, "-c c1"), "a:1 | broker set b has no master now");
        assert_eq!(found(Servers::Replicas, "-c c1"), "a:1 | a:2 | b:1");
        assert_eq!(found(Servers::ReplicasUnless("a"), "-c c1"), "a:1 | a:2 | b:1");
        assert_eq!(found(Servers::ReplicasUnless("a"), "-c c1 -a false"), found(Servers::Masters, "-c c1"));
        assert_eq!(found(Servers::AllReplicas, ""), "a:1 | a:2 | b:1");
        assert_eq!(found(Servers::Replicas, ""), "Missing required option: b or c");
    }

    #[test]
    fn an_unknown_cluster_names_the_known_ones() {
        assert_eq!(
            found(Servers::Masters, "-c C1"),
            "cluster C1 is not known to the nameserver; it knows: c1. Names are case-sensitive; see `mqadmin \
             clusterList`"
        );
    }

    #[test]
    fn a_change_without_an_answer_may_still_be_done() {
        let is_open = |error: CallError| with_doubt(AdminError::from(error).into()).to_string().contains("may still");
        let late = |code| CallError::Timeout { address: "a:1".into(), code, timeout_ms: 5000 };
        assert!(is_open(late(request::AUTH_DELETE_USER)));
        assert!(!is_open(late(request::GET_TOPIC_CONFIG)) && !is_open(CallError::Refused { address: "a:1".into() }));
    }

    #[test]
    fn the_outcome_says_who_has_done_it() {
        let outcome = |done: &[&str], failed: &[&str]| {
            let owned = |it: &[&str]| it.iter().map(|it| (*it).to_owned()).collect();
            Outcome { done: owned(done), failed: owned(failed) }.result().map_err(|it| it.to_string())
        };
        assert_eq!(outcome(&["a:1"], &[]), Ok(()));
        assert_eq!(outcome(&[], &["a:1: connection refused"]), Err("a:1: connection refused".into()));
        let partly = "done on a:1; not everywhere: b:1: connection refused";
        assert_eq!(outcome(&["a:1"], &["b:1: connection refused"]), Err(partly.into()));
    }
}
