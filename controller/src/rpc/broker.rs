//! Brokers' requests: ids (1012, 1013), registration (1003), the master (1004), heartbeats (904).

use super::{Failure, Service, json, refused, unexpected};
use crate::config::Config;
use crate::leader::{Leader, LeaderEnvironment, Registration};
use crate::liveness::{Heartbeat, Latencies, Latency, Pace, Profile, RaftLease, version_limit};
use crate::replicas::{ApplyBrokerId, Impairments, Outcome, newest_epoch};
use node::clock::wall_ms;
use node::remoting::Reply;
use proto::Epoch;
use proto::code::{request, response};
use proto::header::{
    ApplyBrokerIdRequest, ApplyBrokerIdResponse, BrokerHeartbeatRequest, GetNextBrokerIdRequest,
    GetNextBrokerIdResponse, GetReplicaInfoRequest, GetReplicaInfoResponse, HeaderError,
    RegisterBrokerToControllerRequest, RegisterBrokerToControllerResponse,
};
use proto::release::{Release, TOO_OLD, format_version_in, with_format_version};
use proto::remoting::Frame;
use std::sync::Arc;

/// The priority of a broker that reports none, as in RocketMQ.
const NO_PRIORITY: i32 = i32::MAX;
/// Longest accepted timeout in milliseconds, one day. A longer one comes from a wrong unit. It is cut, so that sums do
/// not overflow.
const LONGEST_TIMEOUT: i64 = 86_400_000;
/// Most bytes of a name. All controllers keep the names of all sets in memory and on disk.
const LONGEST_NAME: usize = 255;

/// Answers the requests with which replicas enter and change their sets, in a process and in the simulation.
pub struct BrokerRequests<'a, E> {
    pub leader: &'a Leader<E>,
    pub config: &'a Config,
}

impl<E: LeaderEnvironment> BrokerRequests<'_, E> {
    /// Answers the requests 1001 to 1004, 1012, 1013 and 31013. A failure is an answer with its code.
    pub async fn answer(&self, command: &Frame) -> Frame {
        self.try_answer(command).await.unwrap_or_else(Failure::answer)
    }

    pub(super) async fn try_answer(&self, command: &Frame) -> Result<Frame, Failure> {
        match command.code {
            request::CONTROLLER_ALTER_SYNC_STATE_SET => self.alter_sync_state_set(command).await,
            request::CONTROLLER_ELECT_MASTER => self.elect_master(command).await,
            request::CONTROLLER_REGISTER_BROKER => self.register(command).await,
            request::CONTROLLER_GET_REPLICA_INFO => self.replica_info(command).await,
            request::CONTROLLER_GET_NEXT_BROKER_ID => self.next_broker_id(command).await,
            request::BATON_DECLARE => self.declare(command).await,
            request::CONTROLLER_APPLY_BROKER_ID => self.apply_broker_id(command).await,
            code => {
                Ok(Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, format!(" request type {code} not supported")))
            }
        }
    }

    async fn replica_info(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let GetReplicaInfoRequest { broker_name, boot_id } = request.header()?;
        self.check_registered(&broker_name, boot_id).await?;
        let Some(set) = self.leader.summary(broker_name).await? else {
            let (code, text) = (response::CONTROLLER_BROKER_METADATA_NOT_EXIST, "Broker metadata is not existed");
            return Ok(Frame::error(code, text));
        };
        let header = GetReplicaInfoResponse {
            master_broker_id: set.master,
            master_address: set.master_address.clone(),
            master_epoch: Some(set.master_epoch),
            master_ha_address: set.master_ha_address.clone(),
            master_boot_id: set.master_boot_id.clone(),
        };
        Ok(Frame::response(response::SUCCESS).with_header(&header).with_body(json(&set.members())))
    }

    /// Refuses the request of a process that has not registered with the set.
    pub(super) async fn check_registered(&self, broker_set: &str, boot_id: Option<String>) -> Result<(), Failure> {
        if self.leader.is_unregistered(broker_set, boot_id).await? {
            let text = "this process has not registered with these controllers".to_owned();
            return Err(Failure::Text(response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED, text));
        }
        Ok(())
    }

    async fn next_broker_id(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let GetNextBrokerIdRequest { cluster_name, broker_name, promised_epoch, max_offset } = request.header()?;
        if let Some(end) = max_offset.filter(|_| broker_name.len() <= LONGEST_NAME) {
            self.leader.on_older_messages(broker_name.clone(), end).await;
        }
        let next = self.leader.next_broker_id(broker_name.clone(), promised_epoch).await?;
        Ok(Frame::response(response::SUCCESS).with_header(&GetNextBrokerIdResponse {
            cluster_name: Some(cluster_name),
            broker_name: Some(broker_name),
            next_broker_id: Some(next),
        }))
    }

    async fn apply_broker_id(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let founders_limit = version_limit(Release::of_sender(request).as_ref(), format_version_in(request));
        let request: ApplyBrokerIdRequest = request.header()?;
        let header = ApplyBrokerIdResponse {
            cluster_name: Some(request.cluster_name.clone()),
            broker_name: Some(request.broker_name.clone()),
        };
        if request.cluster_name.len().max(request.broker_name.len()) > LONGEST_NAME {
            let text = format!("names of clusters and broker sets have at most {LONGEST_NAME} bytes");
            return Err(Failure::Text(response::CONTROLLER_INVALID_REQUEST, text));
        }
        self.leader.choose_first_version(founders_limit).await?;
        let change = ApplyBrokerId {
            cluster: request.cluster_name,
            broker_set: request.broker_name,
            id: request.applied_broker_id,
            check_code: request.register_check_code,
            max_sets: Some(self.config.max_broker_sets),
            promised: request.promised_epoch.map(|it| newest_epoch(Some(it), Epoch::ZERO)),
            at_ms: wall_ms(),
        };
        match self.leader.apply_broker_id(change).await? {
            Outcome::BrokerIdApplied => Ok(Frame::response(response::SUCCESS).with_header(&header)),
            Outcome::Refused(why) => Ok(refused(&why, &header)),
            other => Err(unexpected(&other)),
        }
    }

    async fn register(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let release = Release::of_sender(request);
        let remembered_version = format_version_in(request);
        let request: RegisterBrokerToControllerRequest = request.header()?;
        // RocketMQ's brokers name no process, and have none of Baton's formats.
        let version = if request.boot_id.is_some() { Some(self.leader.version().await?) } else { None };
        if let Some(version) = version {
            let checked = release.map_or_else(|| Err(TOO_OLD.to_owned()), |release| release.check_peer(version));
            checked.map_err(|why| Failure::Text(response::CONTROLLER_BROKER_ID_INVALID, why))?;
        }
        let mut header = RegisterBrokerToControllerResponse {
            cluster_name: Some(request.cluster_name.clone()),
            broker_name: Some(request.broker_name.clone()),
            ..Default::default()
        };
        let Registration { outcome, names_master } = self.leader.register(request).await?;
        let summary = match outcome {
            Outcome::Registered(summary) => summary,
            Outcome::Refused(why) => return Ok(refused(&why, &header)),
            other => return Err(unexpected(&other)),
        };
        // These controllers have lost their disks, or come from a backup that is older than the raise.
        if version.is_some_and(|version| version < remembered_version) {
            self.leader.raise_when_all_are_heard(remembered_version).await?;
        }
        let body = json(&summary.members());
        if names_master {
            header.master_broker_id = summary.master;
            header.master_address = summary.master_address;
            header.master_ha_address = summary.master_ha_address;
            header.master_boot_id = summary.master_boot_id;
            header.master_epoch = Some(summary.master_epoch);
            header.sync_state_set_epoch = Some(summary.sync_state_set_epoch);
        }
        let answer = Frame::response(response::SUCCESS).with_header(&header).with_body(body);
        Ok(match version {
            Some(version) => with_format_version(answer, version),
            None => answer,
        })
    }
}

/// Takes a heartbeat, on every controller and in order of arrival. RocketMQ's brokers send it one-way. Baton's wait for
/// the answer, which has the lease.
pub(super) fn heartbeat(service: Arc<Service>, connection: u64, request: &Frame) -> Reply {
    let raft_lease = if service.raft.lease_holds() { RaftLease::Held } else { RaftLease::NotHeld };
    let heartbeat = match decode_heartbeat(request, connection, &service.config.load(), raft_lease) {
        Ok(it) => it,
        Err(refusal) => return Reply::Now(refusal),
    };
    if request.is_one_way() {
        service.monitor.send_heartbeat(heartbeat);
        return Reply::None;
    }
    let answer = service.monitor.heartbeat(heartbeat);
    Reply::Later(Box::pin(async move {
        let header = answer.await;
        let answer = Frame::error(response::SUCCESS, "Heart beat success").with_header(&header);
        with_format_version(answer, service.raft.versions.current())
    }))
}

/// Decodes request 904, with defaults for what RocketMQ's brokers leave out. The error is the answer to a faulty one.
pub fn decode_heartbeat(
    request: &Frame,
    connection: u64,
    config: &Config,
    raft_lease: RaftLease,
) -> Result<Heartbeat, Frame> {
    let it: BrokerHeartbeatRequest = match request.header() {
        Ok(it) => it,
        Err(why @ HeaderError::IllTyped { field: "brokerId", .. }) => {
            let text = format!("Heart beat with empty brokerId: {why}");
            return Err(Frame::error(response::CONTROLLER_INVALID_REQUEST, text));
        }
        Err(why) => return Err(Failure::Header(why).answer()),
    };
    let Some(id) = it.broker_id else {
        return Err(Frame::error(response::CONTROLLER_INVALID_REQUEST, "Heart beat with empty brokerId"));
    };
    let default_timeout = config.default_heartbeat_timeout_mills as i64;
    let millis = |it: i64| it.clamp(0, LONGEST_TIMEOUT) as u64;
    let round_trip = it.round_trip_mills.map_or(0, millis);
    let latency =
        |usual: Option<i64>, worst: Option<i64>| Some(Latency { usual: millis(usual?), worst: millis(worst?) });
    Ok(Heartbeat {
        broker_set: it.broker_name,
        id,
        connection,
        address: it.broker_addr,
        timeout: it.heartbeat_timeout_mills.unwrap_or(default_timeout).clamp(1, LONGEST_TIMEOUT) as u64,
        pace: it.interval_mills.filter(|it| *it > 0).map(|it| Pace { interval: millis(it), round_trip }),
        epoch: it.epoch.unwrap_or(Epoch::NONE),
        promised: it.promised_epoch,
        max_offset: it.max_offset.unwrap_or(-1),
        confirm_offset: it.confirm_offset.unwrap_or(-1),
        priority: it.election_priority.unwrap_or(NO_PRIORITY),
        release: Release::of_sender(request),
        remembered_version: format_version_in(request),
        boot_id: it.boot_id,
        min_in_sync: it.min_in_sync_replicas,
        disk_probe_age: it.disk_probe_age_mills.map(|age| age.max(0) as u64),
        impairments: Impairments {
            has_damage: it.has_damage == Some(true),
            is_full: it.is_full == Some(true),
            lacks_nameserver: it.lacks_nameserver == Some(true),
            is_unreachable: it.has_wrong_address == Some(true),
            lacks_files: false,
        },
        min_offset: it.min_offset,
        zone: it.broker_zone.filter(|it| !it.is_empty()),
        latencies: Latencies {
            sync: latency(it.sync_mills, it.worst_sync_mills),
            neighbour: latency(it.neighbour_mills, it.worst_neighbour_mills),
        },
        is_learner: it.async_learner == Some(true),
        profile: if it.all_ack_in_sync_state_set == Some(true) { Profile::Strict } else { Profile::Relaxed },
        raft_lease,
    })
}
