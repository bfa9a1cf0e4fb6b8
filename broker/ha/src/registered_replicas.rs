//! The replicas of a broker set, as the nameservers know them.

#![expect(clippy::disallowed_types, reason = "the simulation does not run this")]

use crate::master_settings::{ANSWER as SETTINGS, MasterMismatch, MasterSettings, QUICK_ANSWER};
use crate::replica::epochs::EpochHistory;
use crate::replica::slave::COMPARED_BYTES;
use crate::shared::Shared;
use crate::{HaConfig, HaError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::remoting::Client;
use node::task::join_all;
use proto::body::{EpochEntryCache, GetBrokerMemberGroupResponseBody};
use proto::code::{request, response};
use proto::ha::EpochEntry;
use proto::header::{GetBrokerMemberGroupRequest, GetReplicaInfoRequest, GetReplicaInfoResponse, ReadLogRequest};
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, MASTER_ID, Offset};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for what a live nameserver answers from memory.
const ANSWER: Duration = Duration::from_millis(500);
/// How long a former slave waits for its master, which may just start again with controllers.
const MASTER_STARTS: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// Returns the addresses of the set's replicas, as all nameservers together know them. Empty if none answers.
pub async fn registered_replicas(config: &HaConfig, client: &Client) -> BTreeMap<BrokerId, String> {
    let answers = join_all(config.nameservers.iter().map(|it| ask_nameserver(config, client, it))).await;
    answers.into_iter().flatten().flatten().collect()
}

/// Sends GET_BROKER_MEMBER_GROUP (901).
async fn ask_nameserver(config: &HaConfig, client: &Client, address: &str) -> Option<BTreeMap<BrokerId, String>> {
    let header = GetBrokerMemberGroupRequest {
        cluster_name: Some(config.cluster_name.clone()),
        broker_name: config.broker_name.clone(),
    };
    let question = Frame::request(request::GET_BROKER_MEMBER_GROUP).with_header(&header);
    let answer = client.call(address, question, ANSWER).await.ok()?;
    let body: GetBrokerMemberGroupResponseBody = proto::json::from_slice(&answer.body).ok()?;
    Some(body.broker_member_group?.broker_addrs)
}

/// Fails if the nameservers name a live master that this broker must not copy. Call this before the store is opened,
/// because a new store would keep a wrong `file_size`.
///
/// A replica that has an id from the controllers does not ask. Its set may need it, and its restart has to be quick.
pub async fn check_master_at_start(config: &HaConfig, client: &Client, file_size: u64) -> Result<(), MasterMismatch> {
    let asks = match config.fixed_role {
        Some(role) => !role.is_master(),
        None => !config.identity_file.exists(),
    };
    if !asks {
        return Ok(());
    }
    let named = registered_replicas(config, client).await.remove(&MASTER_ID);
    let Some(master) = named.filter(|it| *it != config.broker_address) else { return Ok(()) };
    let Ok(settings) = MasterSettings::ask(client, &master, QUICK_ANSWER).await else { return Ok(()) };
    match settings.check(&config.cluster_name, &config.broker_name, file_size) {
        // Another broker has the address of a dead master. The controllers will name the right one.
        Err(MasterMismatch::Name { .. }) if config.fixed_role.is_none() => Ok(()),
        checked => checked,
    }
}

/// Checks that new controllers would not make this replica the master in the place of another one. Only the messages of
/// one of the two would stay. `log_end` is the end of this replica's log.
///
/// A former slave needs a master with controllers. Any other replica only needs that none has a fixed role.
pub(crate) async fn check_master(config: &HaConfig, client: &Client, log_end: Offset) -> Result<(), HaError> {
    let deadline = Instant::now() + MASTER_STARTS;
    // In a DLedger group the master needs this slave's vote, so the slave cannot wait for it.
    let needs_master = config.was_slave && config.preferred_id.is_none();
    while !master_has_controllers(config, client).await? && needs_master && log_end > 0 {
        if Instant::now() >= deadline {
            let name = &config.broker_name;
            return Err(HaError::Identity(format!(
                "this broker was a slave, and no nameserver knows a master of `brokerName={name}` with controllers: \
                 start the master first. If it is lost for good, remove `brokerRole=SLAVE` from this broker's file. It \
                 then becomes the master, and what it has not copied is lost"
            )));
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
    Ok(())
}

/// False if no master of this set answers. Fails if there is one with a fixed role.
async fn master_has_controllers(config: &HaConfig, client: &Client) -> Result<bool, HaError> {
    let named = registered_replicas(config, client).await.remove(&MASTER_ID);
    let Some(master) = named.filter(|it| *it != config.broker_address) else { return Ok(false) };
    match has_controllers(config, client, &master).await {
        Some(false) => {}
        known => return Ok(known.is_some()),
    }
    let name = &config.broker_name;
    let keys = match config.preferred_id {
        Some(_) => "the keys of this DLedger group",
        None => "`enableControllerMode=true` and this `controllerAddr`",
    };
    Err(HaError::Identity(format!(
        "the master of `brokerName={name}` at {master} has no controllers yet: restart it first, with {keys}. Then \
         start this broker again. Otherwise both would be masters, and messages would be lost"
    )))
}

/// The address of the set's live master, if it has a fixed role or other controllers than this broker. It has other
/// ones if the two files have no controller in common, or if one that only the master's names has elected it.
///
/// Without an answer within [`QUICK_ANSWER`] this returns `seen`, the last result. A set whose controllers are new must
/// not wait for long. But a master that was seen may just be starting again, with messages that only it has.
pub(crate) async fn master_elsewhere(config: &HaConfig, client: &Client, seen: Option<String>) -> Option<String> {
    let has_elected = async |address: &str| {
        let header = GetReplicaInfoRequest { broker_name: config.broker_name.clone(), boot_id: None };
        let question = Frame::request(request::CONTROLLER_GET_REPLICA_INFO).with_header(&header);
        let answer = client.call(address, question, ANSWER).await.ok()?;
        answer.header::<GetReplicaInfoResponse>().ok()?.master_address
    };
    let search = async {
        let named = registered_replicas(config, client).await.remove(&MASTER_ID);
        let master = named.filter(|it| *it != config.broker_address).or_else(|| seen.clone())?;
        let settings = MasterSettings::ask_registered(config, client, &master, ANSWER).await?;
        // A master that is stopping refuses the request, which tells nothing.
        if !settings.has_controllers()? {
            return Some(Some(master));
        }
        let (own, others): (Vec<&str>, Vec<&str>) =
            settings.controllers().into_iter().partition(|it| config.controllers.iter().any(|own| own == it));
        // Its controllers may be gone. It goes on acknowledging without them (S8).
        if own.is_empty() && !others.is_empty() {
            return Some(Some(master));
        }
        // A silent controller must not use up the time.
        let answers: FuturesUnordered<_> = others.into_iter().map(has_elected).collect();
        Some(answers.filter_map(std::future::ready).next().await.map(|_| master))
    };
    tokio::time::timeout(QUICK_ANSWER, search).await.ok().flatten().unwrap_or(seen)
}

/// Whether the broker at this address has controllers. `None` unless a broker of this set answers.
pub(crate) async fn has_controllers(config: &HaConfig, client: &Client, address: &str) -> Option<bool> {
    MasterSettings::ask_registered(config, client, address, SETTINGS).await?.has_controllers()
}

/// The result of a check that has found nothing against this replica's joining its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogCheck {
    Passed,
    /// The master or the controllers do not answer.
    Unanswered,
    /// The set has no master that could tell.
    NoMaster,
}

/// Checks, before this replica joins a set, that its log has something in common with the master's. Otherwise it would
/// set its whole log aside. That is so if an empty broker has had controllers before the one with the messages.
///
/// Each history begins with epoch 1, so the bytes have to agree too. The master needs all of a log that ends in its own
/// `epoch`. It also needs all of a log without epochs, whose messages may have been acknowledged under a fixed role.
pub(crate) async fn check_log(
    shared: &Shared,
    client: &Client,
    master: &str,
    epoch: Epoch,
) -> Result<LogCheck, HaError> {
    // An empty log may have no file, and its smallest offset is -1 then.
    let (begin, end) = (shared.store.min_offset().max(0), shared.store.max_offset());
    if begin >= end {
        return Ok(LogCheck::Passed);
    }
    let question = Frame::request(request::GET_BROKER_EPOCH_CACHE);
    let answer = client.call(master, question, SETTINGS).await.ok().filter(|it| it.code == response::SUCCESS);
    let Some(cache) = answer.and_then(|it| proto::json::from_slice::<EpochEntryCache>(&it.body).ok()) else {
        return Ok(LogCheck::Unanswered);
    };
    let entries = cache.epoch_list.iter().map(|it| EpochEntry { epoch: it.epoch, start: it.start_offset });
    let history = EpochHistory::from_entries(entries).unwrap_or_default();
    let own = shared.epochs.current();
    // RocketMQ's master records its epoch anew when it restarts.
    let may_be_cut = own.last().is_some_and(|last| last.epoch != epoch || !history.entries().contains(&last));
    let common = own.common_point(end, &history, cache.max_offset);
    if let Some(common) = common.filter(|it| it.at >= end || (may_be_cut && it.at > begin)) {
        match last_bytes_differ(shared, client, master, common.at.min(end)).await {
            Some(true) => {}
            Some(false) => return Ok(LogCheck::Passed),
            None => return Ok(LogCheck::Unanswered),
        }
    }
    let name = &shared.config.broker_name;
    Err(HaError::Identity(format!(
        "the master of `brokerName={name}` at {master} has another log, and as its slave this broker would lose its \
         messages. Only one log can stay: follow `Choose the log that stays` in docs/RECOVERY.md"
    )))
}

/// Whether the master has other bytes just below `end`. `None` without an answer. False if it cannot tell, because it
/// is RocketMQ's or has deleted them.
async fn last_bytes_differ(shared: &Shared, client: &Client, master: &str, end: Offset) -> Option<bool> {
    let offset = (end - COMPARED_BYTES as Offset).max(shared.store.min_offset());
    let own = shared.store.slice(offset, (end - offset) as usize)?.to_vec();
    let broker_name = shared.config.broker_name.clone();
    let header = ReadLogRequest { broker_name, offset, size: own.len() as i32, epoch: Epoch::NONE, epoch_start: 0 };
    let question = Frame::request(request::BATON_READ_LOG).with_header(&header);
    let answer = shared.config.for_replicas(client.clone()).call(master, question, SETTINGS).await.ok()?;
    Some(answer.code == response::SUCCESS && answer.body != own)
}
