//! Brokers' requests: ids (1012, 1013), registration (1003), heartbeats (904).

use super::{Failure, Service, json, refused, sync_state_set, unexpected};
use crate::liveness::{Heartbeat, LastRole, Profile, RaftLease};
use crate::raft::RaftError;
use crate::replicas::{ApplyBrokerId, LARGEST_GAP, Outcome, RaftCommand, Refusal, Register, Replicas, newest_epoch};
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use node::remoting::Reply;
use proto::code::response;
use proto::header::{
    ApplyBrokerIdRequest, ApplyBrokerIdResponse, BrokerHeartbeatRequest, GetNextBrokerIdRequest,
    GetNextBrokerIdResponse, HeaderError, RegisterBrokerToControllerRequest, RegisterBrokerToControllerResponse,
};
use proto::{BrokerId, Command};
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// The priority of a broker that reports none, as in RocketMQ.
const NO_PRIORITY: i32 = i32::MAX;
/// Longest accepted timeout in milliseconds, one day. A longer one comes from a wrong unit. It is cut, so that sums do
/// not overflow.
const LONGEST_TIMEOUT: i64 = 86_400_000;
/// Time between two looks whether a set with lost metadata has a master again.
const MASTER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the warnings about sets and replicas that find no room. A broker that is refused asks again.
static NO_ROOM: LogLimiter = LogLimiter::new();

/// Most bytes of a name. All controllers keep the names of all sets in memory and on disk.
const LONGEST_NAME: usize = 255;

impl Service {
    pub(super) async fn next_broker_id(&self, request: &Command) -> Result<Command, Failure> {
        self.lead()?;
        let GetNextBrokerIdRequest { cluster_name, broker_name } = request.header()?;
        let first_free = self.first_free_id(&broker_name).await?;
        let broker_set = broker_name.clone();
        let next = self.raft.read(move |it| it.next_broker_id(&broker_set)).await?;
        Ok(Command::response(response::SUCCESS).with_header(&GetNextBrokerIdResponse {
            cluster_name: Some(cluster_name),
            broker_name: Some(broker_name),
            next_broker_id: Some(next.max(first_free)),
        }))
    }

    /// The first id that no replica of a set with lost metadata uses, as far as this controller hears them. Waits until
    /// it has had time to hear all.
    async fn first_free_id(&self, broker_set: &str) -> Result<BrokerId, Failure> {
        loop {
            self.lead()?;
            let name = broker_set.to_owned();
            let seen = self.monitor.query(move |now, it| it.monitor.liveness.first_free_id(now, &name)).await;
            match seen {
                // The set may get a master earlier.
                Some(Err(wait)) => tokio::time::sleep(Duration::from_millis(wait).min(MASTER_CHECK_INTERVAL)).await,
                Some(Ok(id)) => return Ok(id),
                None => return Err(RaftError::Stopped.into()),
            }
        }
    }

    pub(super) async fn apply_broker_id(&self, request: &Command) -> Result<Command, Failure> {
        self.lead()?;
        let request: ApplyBrokerIdRequest = request.header()?;
        let header = ApplyBrokerIdResponse {
            cluster_name: Some(request.cluster_name.clone()),
            broker_name: Some(request.broker_name.clone()),
        };
        if request.cluster_name.len().max(request.broker_name.len()) > LONGEST_NAME {
            let text = format!("names of clusters and broker sets have at most {LONGEST_NAME} bytes");
            return Err(Failure::Text(response::CONTROLLER_INVALID_REQUEST, text));
        }
        if self.is_retired(&request.broker_name, request.applied_broker_id).await? {
            let why = Refusal::IsRetired { broker_set: request.broker_name, id: request.applied_broker_id };
            return Ok(refused(&why, &header));
        }
        let change = ApplyBrokerId {
            cluster: request.cluster_name,
            broker_set: request.broker_name,
            id: request.applied_broker_id,
            check_code: request.register_check_code,
            max_sets: Some(self.config.load().max_broker_sets),
            at_ms: wall_ms(),
        };
        let asked = change.clone();
        // Do not propose what will be refused: it would fill the Raft log.
        let check = move |it: &Replicas| match asked.id.saturating_sub(it.next_broker_id(&asked.broker_set)) {
            LARGEST_GAP.. => Err(Refusal::IdTaken { broker_set: asked.broker_set, id: asked.id }),
            _ => it.check_room(&asked),
        };
        if let Err(why) = self.raft.read(check).await? {
            NO_ROOM.log(|suppressed| warn!(suppressed, "{why}"));
            return Ok(refused(&why, &header));
        }
        match self.propose(RaftCommand::ApplyBrokerId(change)).await? {
            Outcome::BrokerIdApplied => Ok(Command::response(response::SUCCESS).with_header(&header)),
            Outcome::Refused(why) => Ok(refused(&why, &header)),
            other => Err(unexpected(&other)),
        }
    }

    /// Whether an operator has removed this replica. It asks several times a second for as long as it runs. If each
    /// request were proposed, it would fill the Raft log.
    async fn is_retired(&self, broker_set: &str, id: BrokerId) -> Result<bool, Failure> {
        let broker_set = broker_set.to_owned();
        Ok(self.raft.read(move |it| it.get(&broker_set).is_some_and(|set| set.retired.contains(&id))).await?)
    }

    /// Whether the replica's store does not know the process that has registered last.
    async fn has_older_copy(&self, request: &RegisterBrokerToControllerRequest) -> Result<bool, Failure> {
        let Some(earlier) = &request.earlier_boot_ids else { return Ok(false) };
        let (broker_set, id) = (request.broker_name.clone(), request.broker_id);
        let known: Vec<_> = earlier.split(';').map(str::to_owned).chain(request.boot_id.clone()).collect();
        let is_newer = move |it: &Replicas| Some(it.get(&broker_set)?.replicas.get(&id)?.is_newer_than(&known));
        Ok(self.raft.read(is_newer).await?.unwrap_or(false))
    }

    pub(super) async fn register(&self, request: &Command) -> Result<Command, Failure> {
        self.lead()?;
        let request: RegisterBrokerToControllerRequest = request.header()?;
        let mut header = RegisterBrokerToControllerResponse {
            cluster_name: Some(request.cluster_name.clone()),
            broker_name: Some(request.broker_name.clone()),
            ..Default::default()
        };
        if self.is_retired(&request.broker_name, request.broker_id).await? {
            // It then applies for its id, and is told why it may not join.
            let why = Refusal::IdNotRegistered { broker_set: request.broker_name, id: request.broker_id };
            return Ok(refused(&why, &header));
        }
        let (id, last_role) = (request.broker_id, last_role(&request));
        let is_older_copy = self.has_older_copy(&request).await?;
        let first_boot_id = request.earlier_boot_ids.as_ref().and_then(|it| it.rsplit(';').next()).map(str::to_owned);
        let change = Register {
            first_boot_id: first_boot_id.or_else(|| request.boot_id.clone()),
            broker_set: request.broker_name,
            id: request.broker_id,
            address: request.broker_address,
            ha_address: request.ha_address,
            boot_id: request.boot_id,
            unclean: request.unclean_shutdown.unwrap_or(false),
            has_lost: request.lost_flushed.unwrap_or(false) || is_older_copy,
            taken_by: None,
            promised: newest_epoch(request.promised_epoch, 0),
            withdrawn: request.withdrawn_epoch,
            at_ms: wall_ms(),
        };
        let change = self.monitor.query(move |now, it| it.monitor.registration(now, change)).await;
        let summary = match self.propose(change.ok_or(RaftError::Stopped)?).await? {
            Outcome::Registered(summary) => summary,
            Outcome::Refused(why) => return Ok(refused(&why, &header)),
            other => return Err(unexpected(&other)),
        };
        if is_older_copy {
            let effect = "it may lack acknowledged messages, and does not count as in sync";
            warn!(broker_set = header.broker_name, id, effect, "a replica has started on an older copy of its store");
        }
        if summary.master.is_none() {
            self.monitor.registered(&summary, id, last_role).await;
        }
        let body = json(&sync_state_set(&summary));
        // The answer names no dead master, so that the broker asks for an election.
        if let Some(master) = self.alive_master(&summary.broker_set, summary.master).await {
            header.master_broker_id = Some(master);
            header.master_address = summary.master_address;
            header.master_ha_address = summary.master_ha_address;
            header.master_epoch = Some(summary.master_epoch);
            header.sync_state_set_epoch = Some(summary.sync_state_set_epoch);
        }
        Ok(Command::response(response::SUCCESS).with_header(&header).with_body(body))
    }

    async fn alive_master(&self, broker_set: &str, master: Option<i64>) -> Option<i64> {
        let (id, broker_set) = (master?, broker_set.to_owned());
        let alive = self.monitor.query(move |now, it| it.monitor.liveness.is_alive(now, &broker_set, id)).await;
        alive.unwrap_or(false).then_some(id)
    }
}

/// A SyncStateSet that cannot be read counts as none. The controllers then wait for the replicas as without it.
fn last_role(request: &RegisterBrokerToControllerRequest) -> Option<LastRole> {
    let ids = request.last_sync_state_set.iter().flat_map(|it| it.split(';'));
    let sync_state_set = ids.map(|it| it.parse().ok()).collect::<Option<_>>().unwrap_or_default();
    Some(LastRole { epoch: request.last_role_epoch?, sync_state_set })
}

/// Takes a heartbeat, on every controller and in order of arrival. RocketMQ's brokers send it one-way. Baton's wait for
/// the answer, which has the lease.
pub(super) fn heartbeat(service: Arc<Service>, connection: u64, request: &Command) -> Reply {
    let it: BrokerHeartbeatRequest = match request.header() {
        Ok(it) => it,
        Err(why @ HeaderError::IllTyped { field: "brokerId", .. }) => {
            let text = format!("Heart beat with empty brokerId: {why}");
            return Reply::Now(Command::error(response::CONTROLLER_INVALID_REQUEST, text));
        }
        Err(why) => return Reply::Now(Failure::Header(why).answer()),
    };
    let Some(id) = it.broker_id else {
        return Reply::Now(Command::error(response::CONTROLLER_INVALID_REQUEST, "Heart beat with empty brokerId"));
    };
    let default_timeout = service.config.load().default_heartbeat_timeout_mills as i64;
    let heartbeat = Heartbeat {
        broker_set: it.broker_name,
        id,
        connection,
        address: it.broker_addr,
        timeout: it.heartbeat_timeout_mills.unwrap_or(default_timeout).clamp(1, LONGEST_TIMEOUT) as u64,
        epoch: it.epoch.unwrap_or(-1),
        promised: it.promised_epoch,
        max_offset: it.max_offset.unwrap_or(-1),
        confirm_offset: it.confirm_offset.unwrap_or(-1),
        priority: it.election_priority.unwrap_or(NO_PRIORITY),
        boot_id: it.boot_id,
        min_in_sync: it.min_in_sync_replicas,
        disk_probe_age: it.disk_probe_age_mills.map(|age| age.max(0) as u64),
        zone: it.broker_zone.filter(|it| !it.is_empty()),
        is_learner: it.async_learner == Some(true),
        profile: if it.all_ack_in_sync_state_set == Some(true) { Profile::Strict } else { Profile::Relaxed },
        raft_lease: if service.raft.lease_holds() { RaftLease::Held } else { RaftLease::NotHeld },
    };
    if request.is_one_way() {
        service.monitor.send_heartbeat(heartbeat);
        return Reply::None;
    }
    let answer = service.monitor.heartbeat(heartbeat);
    Reply::Later(Box::pin(async move {
        let header = answer.await;
        Command::error(response::SUCCESS, "Heart beat success").with_header(&header)
    }))
}
