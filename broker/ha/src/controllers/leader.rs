//! Finds the leader of the controllers.

#![expect(clippy::disallowed_types, reason = "the simulation does not run this")]

use super::addresses::address_of;
use super::group::{Group, NamedLeader};
use super::{Controllers, FIND_TIMEOUT, RequestError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::task::join_all;
use proto::code::{request, response};
use proto::header::GetMetadataInfoResponse;
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tracing::{error, info};

/// Time between two questions to each controller.
const WATCH_PERIOD: Duration = Duration::from_secs(2);

impl Controllers {
    pub(super) fn forget(&self, address: &str) {
        self.leader.lock().take_if(|it| it == address);
    }

    pub(super) async fn leader(&self) -> Result<String, RequestError> {
        if let Some(known) = self.leader.lock().clone() {
            return Ok(known);
        }
        // Only the brokers of a DLedger group know their id beforehand.
        let key = if self.config.preferred_id.is_some() { "dLegerPeers" } else { "controllerAddr" };
        let found = self.find_leader().await.map_err(|why| RequestError::NoLeader { key, why })?;
        info!(leader = %found, "found the controller leader");
        self.search.lock().reset();
        *self.leader.lock() = Some(found.clone());
        Ok(found)
    }

    /// Asks all controllers at once. A controller that calls itself leader is preferred to one that another controller
    /// names. The error says what is wrong with each of them.
    async fn find_leader(&self) -> Result<String, String> {
        let addresses = self.addresses.current();
        let mut answers: FuturesUnordered<_> = addresses.iter().map(|it| self.who_leads(it)).collect();
        let own = self.group.lock().clone();
        let (mut found, mut wrong) = (None::<NamedLeader>, BTreeSet::new());
        while let Some(answer) = answers.next().await {
            match (answer, &own, &found) {
                (Err(why), ..) => drop(wrong.insert(why)),
                (Ok(it), Some(own), _) if self.other_groups.lock().contains(&it.group) => {
                    wrong.insert(own.conflict(&it.group));
                }
                (Ok(it), None, Some(first)) if first.conflicts_with(&it) => {
                    return Err(first.group.conflict(&it.group));
                }
                (Ok(it), Some(own), _) if it.is_own_word && !own.has_other_members(&it.group) => found = Some(it),
                (Ok(it), ..) => found = found.filter(|it| it.is_own_word).or(Some(it)),
            }
            // Unless the known group leads, also wait for the addresses that may belong to another one.
            let is_known = |it: &Group| own.as_ref().is_some_and(|own| !own.has_other_members(it));
            let is_only_group = |it: &Group| is_known(it) || addresses.iter().all(|address| it.has(address));
            if found.as_ref().is_some_and(|it| it.is_own_word && is_only_group(&it.group)) {
                break;
            }
        }
        let found = found.ok_or_else(|| wrong.into_iter().collect::<Vec<_>>().join("; "))?;
        if !found.group.peers.is_empty() {
            self.addresses.on_members(&found.voters);
        }
        *self.group.lock() = Some(found.group);
        Ok(found.address)
    }

    /// Keeps noting which addresses belong to the own group, and which to another. Only two groups that lead at the
    /// same time prove that. One that appears while the own one is down may be its successor, from a backup.
    pub(crate) async fn watch_groups(self: Arc<Self>) {
        loop {
            tokio::time::sleep(WATCH_PERIOD).await;
            self.learn_members().await;
            self.look_for_other_groups().await;
        }
    }

    async fn look_for_other_groups(&self) {
        let Some(known) = self.group.lock().clone() else { return };
        let asked: Vec<String> = self.addresses.current().into_iter().chain(self.unlisted_leader()).collect();
        let answers = join_all(asked.iter().map(|it| self.who_leads(it))).await;
        let mut answers: Vec<NamedLeader> = answers.into_iter().flatten().collect();
        // A search may have found a successor meanwhile.
        if self.group.lock().as_ref() != Some(&known) {
            return;
        }
        self.other_groups.lock().retain(|it| asked.contains(&it.address) && it.stays_apart_from(&known, &answers));
        answers.retain(|it| !self.other_groups.lock().contains(&it.group));
        let Some(own) = known.leader_among(&answers) else { return };
        for other in answers.iter().filter(|it| own.conflicts_with(it)) {
            let why = own.group.conflict(&other.group);
            error!(why, "`controllerAddr` leads to two groups; this broker ignores the second");
            self.other_groups.lock().push(other.group.clone());
            self.forget(&other.group.address);
        }
        *self.group.lock() = Some(own.group.clone());
    }

    /// Asks the known leader for its members. When it dies, those that were added meanwhile may be the only ones left.
    async fn learn_members(&self) {
        let Some(leader) = self.leader.lock().clone() else { return };
        let Ok(NamedLeader { group, voters, is_own_word: true, .. }) = self.who_leads(&leader).await else { return };
        // Another group may have got the leader's address.
        if self.group.lock().as_ref().is_some_and(|own| own.shares_member(&group)) {
            self.addresses.on_members(&voters);
        }
    }

    async fn who_leads(&self, address: &str) -> Result<NamedLeader, String> {
        let request = Frame::request(request::CONTROLLER_GET_METADATA_INFO);
        let answer = self.client.call(address, request, FIND_TIMEOUT).await.map_err(|e| e.to_string())?;
        if answer.code == response::NO_PERMISSION {
            return Err(format!("{address}: {}", answer.remark.unwrap_or_default()));
        }
        let header = answer.header::<GetMetadataInfoResponse>();
        let header = header.ok().filter(|_| answer.code == response::SUCCESS);
        let header = header.ok_or_else(|| format!("{address}: no controller, but something else, answers there"))?;
        // Use the configured address, because a controller may know itself by another one.
        let leader = if header.is_leader { Some(address.to_owned()) } else { header.controller_leader_address };
        let leader = leader.filter(|it| !it.is_empty());
        let leader = leader.ok_or_else(|| format!("{address}: this controller knows no leader"))?;
        let group = Group { address: address.to_owned(), peers: header.peers.unwrap_or_default() };
        let observers: Vec<_> = answer.ext.get("observers").unwrap_or_default().split_terminator(';').collect();
        let votes = |peer: &&str| address_of(peer.trim_end_matches(';')).is_none_or(|it| !observers.contains(&it));
        let voters = group.peers.split_inclusive(';').filter(votes).collect();
        Ok(NamedLeader { address: leader, is_own_word: header.is_leader, group, voters })
    }
}
