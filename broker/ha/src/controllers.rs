//! Sends this broker's requests to the controllers: questions to their leader, heartbeats to all of them.
//!
//! The broker searches for the leader again when the known one answers "not leader" (2007), closes the connection or is
//! silent. Every answer becomes a [`BrokerSetView`] or a [`ProposalOutcome`], as far as [`Enrolment`] allows.

mod addresses;
mod answers;
mod group;
mod leader;
mod pace;
pub(crate) mod thread;

pub(crate) use answers::notified;
pub(crate) use pace::Pace;

use addresses::Addresses;
use answers::{altered, elected, never_sent, ok, registered, replica_info};
use proto::header::DERIVED_MINIMUM;

use crate::failure_warning::FailureWarning;
use crate::files::boot_ids::BootIds;
use crate::files::identity::{Identity, IdentityFile};
use crate::neighbours::Latencies;
use crate::registered_replicas::{LogCheck, check_log, master_elsewhere};
use crate::replica::ProposalPurpose;
use crate::replica::enrolment::{Enrolment, Input, Obstacle, Outcome, Output};
use crate::replica::role::{BrokerSetView, ControllerAnswer};
use crate::replica::sync_state_set::ProposalOutcome;
use crate::replica_addresses::{Kind, Known, OtherReplicas, resolved};
use crate::shared::Shared;
use crate::{Acknowledgement, HaConfig, HaError, Loss, MasterAddress};
use group::Group;
use node::clock::monotonic_ms;
use node::remoting::{CallError, Client};
use node::task::join_all;
use parking_lot::Mutex;
use proto::body::{BrokerReplicasInfo, KvTable, ReplicaIdentity, ReplicasInfo, SyncStateSet};
use proto::code::{request, response};
use proto::header::*;
use proto::release::{FormatVersion, LOWEST_VERSION, Release, format_version_in, with_format_version};
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

/// Longest wait for one answer. RocketMQ's brokers use the same timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than [`CALL_TIMEOUT`], because a proposal in doubt delays acknowledgements. A Raft commit takes
/// milliseconds, and the election of a controller leader less than a second.
const ALTER_TIMEOUT: Duration = Duration::from_millis(1500);
/// For questions that a live process answers from memory, such as who leads.
pub(crate) const FIND_TIMEOUT: Duration = Duration::from_millis(500);
/// Longest wait for a master's figures, where other work waits behind the question.
const FIGURES_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the same request or the search for the leader fails before it is a warning. Controllers that have just
/// started have a leader after a second or two.
const ELECTION_TIME: Duration = Duration::from_secs(3);
/// How long a former slave waits when it founds a DLedger group. Among equal logs the first replica that asks is
/// elected, and the former master has the newest topics and offsets.
const MASTER_GOES_FIRST: Duration = Duration::from_secs(3);
/// How long until the same warning is logged again.
const REPEAT_WARNING: Duration = Duration::from_secs(60);
/// How often a master that wants to hand over looks for the controllers' next leader.
const NEXT_LEADER_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Controllers {
    config: HaConfig,
    pub client: Client,
    addresses: Addresses,
    boot_ids: Arc<BootIds>,
    /// Whether this is the store's first process, which gets its id.
    has_new_id: bool,
    leader: Mutex<Option<String>>,
    /// Notified when a heartbeat has shown another leader.
    leader_changed: tokio::sync::Notify,
    /// The group of the leader that was found last.
    group: Mutex<Option<Group>>,
    /// What has answered beside that group.
    other_groups: Mutex<Vec<Group>>,
    /// The search for a leader that is under way.
    search: Mutex<FailureWarning>,
    /// The kinds of requests that fail at present.
    failing: Mutex<BTreeMap<&'static str, FailureWarning>>,
    pub enrolment: Mutex<Enrolment>,
    /// See [`crate::Replication::format_version`].
    format_version: watch::Sender<FormatVersion>,
}

/// What this replica says about itself in a heartbeat.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat {
    pub id: BrokerId,
    /// The last epoch in this replica's log.
    pub epoch: Epoch,
    /// The newest epoch that this replica has promised (S2).
    pub promised: Epoch,
    pub max_offset: i64,
    pub confirm_offset: i64,
    pub disk_probe_age_ms: u64,
    /// Whether the disk lacks something that a master has to serve, although the replica could take writes.
    pub has_damage: bool,
    /// Whether a disk has reached `diskSpaceWarningLevelRatio`, so that the replica refuses sends.
    pub is_full: bool,
    pub lacks_nameserver: bool,
    /// Whether another broker answers at an address that the replica publishes.
    pub has_wrong_address: bool,
    pub min_offset: Offset,
    pub latencies: Latencies,
    /// `None` unless the controllers choose it.
    pub pace: Option<Pace>,
}

/// Why a request has no usable answer.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("no controller of `{key}` leads: {why}")]
    NoLeader { key: &'static str, why: String },
    #[error("controller answered {code}: {remark}")]
    Code { code: i32, remark: String },
    #[error("controller's answer: {0}")]
    Answer(String),
    #[error("controller's answer: {0}")]
    Header(#[from] HeaderError),
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error(
        "this broker has messages from before it had controllers, and no master of its set answers whether it has them \
         too. Start that master. If it is gone for good, or if this is a DLedger group that has run with fixed roles, \
         follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    LogsNotCompared,
    #[error("this broker has a log and no id, and waits until its set's master answers whether it has the same log")]
    MasterIsSilent,
    #[error(
        "this broker is empty, the controllers do not know its set, and the archive has that set's messages (history \
         {0}). It waits for a replica that has them: follow `Restore a lost set` in docs/BACKUP.md. To begin a new, \
         empty set, start it once without `tieredStorageLevel`"
    )]
    SetIsArchived(String),
    #[error(
        "the master of this broker set is another process with this broker's address, {0}. This broker does not follow \
         it. If both run, give each its own `brokerIP1`, and restart the one that you have changed"
    )]
    AddressTaken(String),
}

/// The warning about a request, or the search for a leader, that fails.
fn no_failure() -> FailureWarning {
    FailureWarning::new(ELECTION_TIME, REPEAT_WARNING)
}

impl Controllers {
    pub(crate) fn new(
        config: HaConfig,
        client: Client,
        boot_id: String,
        format_version: watch::Sender<FormatVersion>,
    ) -> Controllers {
        let has_id = config.identity_file.exists();
        let boot_ids = Arc::new(BootIds::open(config.boot_ids_files.clone(), boot_id, has_id));
        let has_new_id = boot_ids.earlier.is_empty() && !has_id;
        Controllers {
            addresses: Addresses::new(config.controllers.clone()),
            enrolment: Mutex::new(Enrolment::new(config.broker_address.clone(), config.nameservers.len())),
            config,
            client,
            boot_ids,
            has_new_id,
            leader: Mutex::default(),
            leader_changed: tokio::sync::Notify::new(),
            group: Mutex::default(),
            other_groups: Mutex::default(),
            search: Mutex::new(no_failure()),
            failing: Mutex::default(),
            format_version,
        }
    }

    pub(crate) fn boot_id(&self) -> &str {
        &self.boot_ids.own
    }

    /// Whether the master is another process at this one's address. This one has then registered with other
    /// controllers, or not at all, and must not lead in its place (S2).
    pub(crate) fn names_other_process(&self, view: &BrokerSetView) -> bool {
        let here = view.master.as_ref().filter(|it| it.address == self.config.broker_address);
        here.and_then(|it| it.boot_id.as_ref()).is_some_and(|it| *it != self.boot_ids.own)
    }

    /// A request that names this program's release, and the format version that this process has learnt.
    fn request_with_formats(&self, code: i32) -> Frame {
        with_format_version(Release::own().added_to(Frame::request(code)), *self.format_version.borrow())
    }

    /// Takes the format version from an answer of controllers that have registered this process.
    fn learn_format_version(&self, answer: &Frame) {
        let told = format_version_in(answer);
        let has_risen = self.format_version.send_if_modified(|known| {
            let is_newer = told > *known;
            *known = told.max(*known);
            is_newer
        });
        if has_risen {
            info!(format_version = told, "the cluster's format");
        }
    }

    pub(crate) fn step(&self, input: Input<'_>) -> Output {
        self.enrolment.lock().step(monotonic_ms(), input)
    }

    /// Answers the questions of the enrolment, until it lets this replica proceed or has it wait.
    async fn enrol(&self, mut input: Input<'_>) -> Result<(), RequestError> {
        loop {
            input = match self.step(input) {
                Output::Proceed | Output::Enrolled | Output::LogRefusal => return Ok(()),
                Output::Wait(obstacle) => return Err(obstacle.into()),
                Output::AskMaster(check) => {
                    Input::Master(check, self.view(None).await.ok().and_then(|it| Some(it?.master?.address)))
                }
                Output::Search(check, seen) => match master_elsewhere(&self.config, &self.client, seen).await {
                    // Two files may have different names for the same controllers.
                    Some(master) if self.hear(&master).await => Input::Found(check, None),
                    found => Input::Found(check, found),
                },
                Output::AskSet(promised, master) => {
                    self.leader().await?;
                    Input::Set(promised, master, self.broker_set().await)
                }
            };
        }
    }

    /// Whether the controllers hear the replica at this address.
    async fn hear(&self, address: &str) -> bool {
        let Some(set) = self.broker_set().await else { return false };
        set.in_sync_replicas.iter().chain(&set.not_in_sync_replicas).any(|it| it.alive && it.broker_address == address)
    }

    /// Returns the view if this replica may act upon it.
    async fn checked(&self, view: Option<BrokerSetView>) -> Result<Option<BrokerSetView>, RequestError> {
        self.enrol(Input::View(view.as_ref())).await.map(|()| view)
    }

    pub(crate) fn addresses(&self) -> watch::Receiver<Vec<String>> {
        self.addresses.watch()
    }

    /// With `fetchControllerAddrByDnsLookup`, follows the addresses of the names in `controllerAddr`, and never ends.
    pub(crate) async fn look_up(self: Arc<Self>) {
        let names = self.config.controllers.clone();
        let resolve = async |name: String| node::resolver::resolve(&name).await;
        match self.config.looks_up_controllers {
            true => self.addresses.look_up(names, resolve).await,
            false => addresses::warn_of_shared_names(names).await,
        }
    }

    /// The leader's address, if it is known and the file does not name it. An operator may have added that controller.
    pub(crate) fn unlisted_leader(&self) -> Option<String> {
        self.leader.lock().as_ref().filter(|it| !self.addresses.current().contains(it)).cloned()
    }

    pub(crate) fn disconnect(&self) {
        let unlisted = self.unlisted_leader();
        self.addresses.current().iter().chain(&unlisted).for_each(|it| self.client.close(it));
    }

    /// Returns the id of this replica. A new replica gets its id from the controllers, and asks until they grant one.
    /// Fails only if the identity files cannot be used, or if this replica would lose its messages in the set.
    pub(crate) async fn identify(&self, shared: &Shared, promised: Epoch) -> Result<BrokerId, HaError> {
        let file =
            IdentityFile::new(self.config.identity_file.clone(), &self.config.cluster_name, &self.config.broker_name);
        let mut identity = file.load()?;
        let has_epochs = shared.epochs.current().last().is_some();
        if matches!(identity, Identity::Unknown) && self.config.preferred_id.is_none() && has_epochs {
            let (identity_file, advice) =
                (self.config.identity_file.display(), "remove its old id with `mqadmin removeBroker`");
            warn!(%identity_file, advice, "this replica has a past and no identity file: it joins with a new id");
        }
        let is_new = promised == Epoch::ZERO && !has_epochs;
        // Messages from before this replica had controllers may be in no other log.
        let older_end = Some(shared.store.max_offset()).filter(|it| is_new && *it > 0);
        let (mut preferred, mut pause) = (self.config.preferred_id, Duration::from_millis(50));
        loop {
            let next = match &identity {
                Identity::Known(id) if older_end.is_none() => return Ok(*id),
                // The leader may have changed, or elected another replica, since this one has asked for its id.
                Identity::Known(id) => match self.next_id(promised, older_end).await {
                    Ok(_) if self.check_masters_log(shared, *id).await? == LogCheck::Passed => return Ok(*id),
                    Ok(_) => Err(RequestError::LogsNotCompared),
                    Err(e) => Err(e),
                },
                Identity::Unknown if is_new && let Err(e) = self.check_set_exists().await => Err(e),
                Identity::Unknown => match self.next_id(promised, older_end).await {
                    // The answer comes when replicas with a past have had time to claim their ids.
                    Ok(next) => Ok(file.apply_for(preferred.take().unwrap_or(next), &self.check_code())?),
                    Err(e) => Err(e),
                },
                // A log with epochs is not checked again. Without a master it joins, because an election may need it.
                Identity::Applying { id, .. }
                    if self.check_masters_log(shared, *id).await? == LogCheck::Unanswered && has_epochs =>
                {
                    Err(RequestError::MasterIsSilent)
                }
                Identity::Applying { id, check_code } => {
                    match self.apply(*id, check_code, is_new.then_some(Epoch::ZERO)).await {
                        Ok(()) => {
                            if older_end.is_some() && self.config.was_slave && self.config.preferred_id.is_some() {
                                tokio::time::sleep(MASTER_GOES_FIRST).await;
                            }
                            Ok(file.granted(*id)?)
                        }
                        Err(RequestError::Code { code: response::CONTROLLER_BROKER_ID_INVALID, remark }) => {
                            info!(id = id.get(), %remark, "replica id is taken, asking for another");
                            tokio::time::sleep(pause).await;
                            Ok(file.taken()?)
                        }
                        Err(e) => Err(e),
                    }
                }
            };
            match next {
                Ok(next) => {
                    self.succeeded("replica id");
                    identity = next;
                }
                Err(e) => {
                    self.failed("replica id", &e);
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(Duration::from_millis(250));
                }
            }
        }
    }

    /// Fails if this empty replica would begin a set anew that the archive has. A restored replica would then have to
    /// give its log up.
    async fn check_set_exists(&self) -> Result<(), RequestError> {
        let Some(newest) = self.config.archived_histories.iter().max() else { return Ok(()) };
        match self.view(None).await? {
            Some(view) if view.epoch > Epoch::ZERO => Ok(()),
            _ => Err(RequestError::SetIsArchived(newest.clone())),
        }
    }

    /// Fails if this replica would lose its messages as a slave.
    async fn check_masters_log(&self, shared: &Shared, me: BrokerId) -> Result<LogCheck, HaError> {
        match self.view(None).await {
            Ok(Some(BrokerSetView { master: Some(it), epoch, .. })) if it.address != self.config.broker_address => {
                match check_log(shared, &self.client, &it.address, epoch).await? {
                    LogCheck::Passed => self.check_beginning(shared, &it).await,
                    unchecked => Ok(unchecked),
                }
            }
            Ok(Some(it)) if it.set.members.is_empty() || it.set.members.contains(&me) => Ok(LogCheck::Passed),
            Ok(None) => Ok(LogCheck::Passed),
            Ok(Some(_)) => Ok(LogCheck::NoMaster),
            Err(_) => Ok(LogCheck::Unanswered),
        }
    }

    /// Fails if a log from before the controllers lacks the master's oldest files. It would count as in sync without
    /// their messages.
    async fn check_beginning(&self, shared: &Shared, master: &MasterAddress) -> Result<LogCheck, HaError> {
        let begin = shared.store.min_offset();
        let may_lack_files = self.config.sync_from_last_file || self.config.async_learner;
        if begin <= 0 || may_lack_files || shared.epochs.current().last().is_some() {
            return Ok(LogCheck::Passed);
        }
        match self.oldest_offset(master).await {
            Some(oldest) if oldest < begin => Err(HaError::Identity(format!(
                "this broker's log begins at {begin}, and that of its master at {oldest}. After a failover the older \
                 messages would be missing. To copy the whole log, follow `Copy a replica anew` in docs/RECOVERY.md. \
                 If nobody needs these messages, start it once with `syncFromLastFile=true`"
            ))),
            Some(_) => Ok(LogCheck::Passed),
            None => Ok(LogCheck::Unanswered),
        }
    }

    fn check_code(&self) -> String {
        format!("{};{}", self.config.broker_address, node::clock::wall_ms())
    }

    /// With `older_end` the controllers also learn that no replica with a shorter log may be the first master (S7).
    async fn next_id(&self, promised: Epoch, older_end: Option<Offset>) -> Result<BrokerId, RequestError> {
        let header = GetNextBrokerIdRequest {
            max_offset: older_end,
            promised_epoch: Some(promised).filter(|it| *it > Epoch::ZERO),
            cluster_name: self.config.cluster_name.clone(),
            broker_name: self.config.broker_name.clone(),
        };
        let answer = self.ask(Frame::request(request::CONTROLLER_GET_NEXT_BROKER_ID).with_header(&header)).await?;
        let header: GetNextBrokerIdResponse = ok(&answer)?.header()?;
        header.next_broker_id.ok_or_else(|| RequestError::Answer("no nextBrokerId".to_owned()))
    }

    async fn apply(&self, id: BrokerId, check_code: &str, promised_epoch: Option<Epoch>) -> Result<(), RequestError> {
        self.enrol(Input::Apply).await?;
        let header = ApplyBrokerIdRequest {
            cluster_name: self.config.cluster_name.clone(),
            broker_name: self.config.broker_name.clone(),
            applied_broker_id: id,
            register_check_code: check_code.to_owned(),
            promised_epoch,
        };
        let request = self.request_with_formats(request::CONTROLLER_APPLY_BROKER_ID);
        let answer = self.ask(request.with_header(&header)).await?;
        ok(&answer).map(drop)
    }

    /// Sends CONTROLLER_REGISTER_BROKER (1003). If an operator has made the controllers forget this replica, it first
    /// applies for its id again. `withdrawn` is the epoch that this replica gives back, if it does.
    pub(crate) async fn register(&self, heartbeat: &Heartbeat, withdrawn: Option<Epoch>) -> ControllerAnswer {
        let Heartbeat { id, promised, .. } = *heartbeat;
        if let Err(e) = self.enrol(Input::Register(promised)).await {
            return self.to_answer("register", Err(e));
        }
        let mut answer = self.ask(self.register_request(heartbeat, withdrawn)).await;
        if answer.as_ref().is_ok_and(|it| it.code == response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED) {
            self.step(Input::Outcome(Outcome::Unknown));
            if let Err(e) = self.apply(id, &self.check_code(), Some(promised)).await {
                if self.step(Input::Outcome(Outcome::IdWithheld)) == Output::LogRefusal {
                    warn!(
                        id = id.get(),
                        %e,
                        "the controllers do not know this replica, and it does not get its id again"
                    );
                }
                // RocketMQ's controllers refuse all ids but the first one while they do not know the set.
                let is_refused = matches!(e, RequestError::Code { code: response::CONTROLLER_BROKER_ID_INVALID, .. })
                    && matches!(self.view(None).await, Ok(Some(_)));
                return if is_refused { ControllerAnswer::Refused } else { ControllerAnswer::Unregistered };
            }
            info!(id = id.get(), "the controllers did not know this replica; it has its id again");
            answer = self.ask(self.register_request(heartbeat, withdrawn)).await;
        }
        let outcome = match &answer {
            Ok(it) if it.code == response::CONTROLLER_BROKER_ID_INVALID => {
                if self.step(Input::Outcome(Outcome::Refused)) == Output::LogRefusal {
                    let why = it.remark.as_deref().unwrap_or_default();
                    let identity_file = self.config.identity_file.display();
                    error!(
                        id = id.get(),
                        why,
                        %identity_file,
                        "the controllers refuse this replica; it takes no part in its set"
                    );
                }
                return ControllerAnswer::Refused;
            }
            Ok(accepted) if accepted.code == response::SUCCESS => {
                self.learn_format_version(accepted);
                Outcome::Accepted
            }
            _ => Outcome::Failed,
        };
        if self.step(Input::Outcome(outcome)) == Output::Enrolled {
            let boot_ids = self.boot_ids.clone();
            let _stops = node::task::blocking(move || boot_ids.on_registered()).await;
        }
        let view = async {
            let view = registered(&answer?)?;
            self.enrol(Input::Registered(view.as_ref())).await.map(|()| view)
        };
        self.to_answer("register", view.await)
    }

    fn register_request(&self, heartbeat: &Heartbeat, withdrawn: Option<Epoch>) -> Frame {
        let refused_for = self.enrolment.lock().refused_since.map(|it| monotonic_ms().saturating_sub(it));
        // S7: while this process was refused, another one with its id may have acknowledged messages.
        let may_lack_messages = self.config.loss != Loss::None || refused_for.is_some();
        let last_role = self.enrolment.lock().last_role.clone();
        let list = |ids: BTreeSet<BrokerId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(";");
        let request = self.request_with_formats(request::CONTROLLER_REGISTER_BROKER);
        request.with_header(&RegisterBrokerToControllerRequest {
            cluster_name: self.config.cluster_name.clone(),
            broker_name: self.config.broker_name.clone(),
            broker_id: heartbeat.id,
            broker_address: self.config.broker_address.clone(),
            invoke_time: Some(node::clock::wall_ms()),
            ha_address: Some(self.config.ha_address.clone()),
            boot_id: Some(self.boot_ids.own.clone()),
            earlier_boot_ids: Some(self.boot_ids.earlier.join(";")).filter(|it| !it.is_empty()),
            has_new_id: self.has_new_id.then_some(true),
            unclean_shutdown: Some(may_lack_messages),
            lost_flushed: (self.config.loss == Loss::Certain).then_some(true),
            lost_tables: (self.config.loss == Loss::Tables).then_some(true),
            promised_epoch: Some(heartbeat.promised),
            withdrawn_epoch: withdrawn,
            last_role_epoch: last_role.as_ref().map(|it| it.epoch),
            last_sync_state_set: last_role.and_then(|it| it.sync_state_set).map(list),
            refused_for_mills: refused_for.and_then(|it| it.try_into().ok()),
            epoch: Some(heartbeat.epoch),
            max_offset: Some(heartbeat.max_offset),
        })
    }

    /// Sends CONTROLLER_ELECT_MASTER (1002). A heartbeat goes first, so that the leader knows that this replica is
    /// alive.
    pub(crate) async fn elect(&self, heartbeat: Heartbeat) -> ControllerAnswer {
        if let Err(e) = self.ask(self.heartbeat_request(&heartbeat)).await {
            return self.to_answer("elect", Err(e));
        }
        let header = ElectMasterRequest {
            cluster_name: Some(self.config.cluster_name.clone()),
            broker_name: self.config.broker_name.clone(),
            broker_id: Some(heartbeat.id),
            designate_elect: Some(false),
            invoke_time: Some(node::clock::wall_ms()),
            promised_epoch: Some(heartbeat.promised),
            boot_id: Some(self.boot_ids.own.clone()),
        };
        let answer = self.ask(Frame::request(request::CONTROLLER_ELECT_MASTER).with_header(&header)).await;
        let view = async { self.checked(elected(&answer?)?).await };
        self.to_answer("elect", view.await)
    }

    /// Sends CONTROLLER_GET_REPLICA_INFO (1004), which asks for the current master and SyncStateSet.
    pub(crate) async fn poll(&self) -> ControllerAnswer {
        let view = async { self.checked(self.view(Some(self.boot_ids.own.clone())).await?).await };
        self.to_answer("replica info", view.await)
    }

    /// The set as the controllers have it. With `boot_id` they answer only if that process has registered.
    async fn view(&self, boot_id: Option<String>) -> Result<Option<BrokerSetView>, RequestError> {
        let header = GetReplicaInfoRequest { broker_name: self.config.broker_name.clone(), boot_id };
        replica_info(&self.ask(Frame::request(request::CONTROLLER_GET_REPLICA_INFO).with_header(&header)).await?)
    }

    /// Sends CONTROLLER_GET_SYNC_STATE_DATA (1006). Returns this set's replicas, or `None` without a usable answer.
    pub(crate) async fn broker_set(&self) -> Option<ReplicasInfo> {
        let name = &self.config.broker_name;
        let request = Frame::request(request::CONTROLLER_GET_SYNC_STATE_DATA).with_body(proto::json::to_vec(&[name]));
        let answer = self.ask(request).await.ok().filter(|it| it.code == response::SUCCESS)?;
        let mut body: BrokerReplicasInfo = proto::json::from_slice(&answer.body).ok()?;
        body.replicas_info_table.remove(name)
    }

    /// Returns the replicas except `me`, or `None` without a usable answer.
    pub(crate) async fn other_replicas(&self, me: BrokerId) -> Option<OtherReplicas> {
        let ReplicasInfo { in_sync_replicas, mut not_in_sync_replicas, .. } = self.broker_set().await?;
        not_in_sync_replicas.retain(|it| it.alive);
        let [members, behind] = [in_sync_replicas, not_in_sync_replicas]
            .map(|all| all.into_iter().filter(|it| it.broker_id != me).map(|it| it.broker_address).collect());
        Some(OtherReplicas { members, behind })
    }

    /// Returns the IP addresses from which each replica of this set may connect, or `None` without a usable answer.
    pub(crate) async fn replicas(&self) -> Option<BTreeMap<BrokerId, Known>> {
        let set = self.broker_set().await?;
        // All at once: a name that cannot be resolved must not use up the time of the others.
        let replicas = set.in_sync_replicas.into_iter().chain(set.not_in_sync_replicas);
        Some(join_all(replicas.map(known_replica)).await.into_iter().collect())
    }

    /// Sends BATON_SWITCHOVER (31004). The controllers then make the best other member master instead of this
    /// replica (S10). An error says why they did not. Waits for as long as they have no leader.
    pub(crate) async fn switch_away(&self, me: BrokerId) -> Result<(), String> {
        let header = SwitchoverRequest {
            broker_name: self.config.broker_name.clone(),
            broker_id: None,
            master_broker_id: Some(me),
            dry_run: None,
        };
        let request = Frame::request(request::BATON_SWITCHOVER).with_header(&header);
        // The leader may stop with this host. A repetition is harmless: the request names the master to replace.
        let answer = loop {
            match self.ask(request.clone()).await {
                Ok(answer) if answer.code != response::CONTROLLER_NOT_LEADER => break answer,
                _ => tokio::time::sleep(NEXT_LEADER_PAUSE).await,
            }
        };
        match answer.code {
            response::SUCCESS => Ok(()),
            code => Err(format!("code {code}: {}", answer.remark.unwrap_or_default())),
        }
    }

    /// Sends CONTROLLER_ALTER_SYNC_STATE_SET (1001) once. If it were repeated, the answer would not show which of the
    /// two was executed.
    pub(crate) async fn alter(
        &self,
        me: BrokerId,
        epoch: Epoch,
        set: BTreeSet<BrokerId>,
        set_epoch: i32,
        purpose: ProposalPurpose,
    ) -> ProposalOutcome {
        let header = AlterSyncStateSetRequest {
            broker_name: self.config.broker_name.clone(),
            master_broker_id: me,
            master_epoch: epoch,
            invoke_time: Some(node::clock::wall_ms()),
            fence: (purpose == ProposalPurpose::Fence).then_some(true),
            spare_broker_id: if let ProposalPurpose::SetAside(id) = purpose { Some(id) } else { None },
        };
        let body = SyncStateSet { sync_state_set: set.clone(), sync_state_set_epoch: set_epoch, ..Default::default() };
        let request = Frame::request(request::CONTROLLER_ALTER_SYNC_STATE_SET)
            .with_header(&header)
            .with_body(proto::json::to_vec(&body));
        let Ok(leader) = self.leader().await else { return never_sent(purpose) };
        // The leader may have been on the host of the very slave that has to leave.
        let answer = tokio::select! {
            biased;
            answer = self.client.call(&leader, request, ALTER_TIMEOUT) => answer,
            () = self.leader_changed.notified() => return ProposalOutcome::Unknown,
        };
        match answer {
            Ok(answer) => altered(&answer),
            Err(CallError::Refused { .. } | CallError::Connect { .. }) => {
                self.forget(&leader);
                never_sent(purpose)
            }
            Err(e) => {
                info!(%e, ?set, "SyncStateSet proposal without an answer");
                self.forget(&leader);
                ProposalOutcome::Unknown
            }
        }
    }

    /// Sends BROKER_HEARTBEAT (904) to one controller. A Baton controller that leads answers with the lease and with
    /// what it knows of the set. `None` if there is no answer in time, or if it belongs to another group.
    pub(crate) async fn heartbeat(&self, address: &str, heartbeat: &Heartbeat) -> Option<BrokerHeartbeatResponse> {
        if self.other_groups.lock().iter().any(|it| it.address == address) {
            return None;
        }
        let timeout = Duration::from_millis(self.config.heartbeat_timeout_ms);
        let answer = self.client.call(address, self.heartbeat_request(heartbeat), timeout).await.ok()?;
        let header: BrokerHeartbeatResponse = answer.header().ok()?;
        if is_from_own_leader(&header) {
            self.learn_format_version(&answer);
            let before = self.leader.lock().replace(address.to_owned());
            if before.as_deref() != Some(address) {
                self.leader_changed.notify_waiters();
            }
        }
        Some(header)
    }

    fn heartbeat_request(&self, heartbeat: &Heartbeat) -> Frame {
        let Latencies { sync, neighbour } = heartbeat.latencies;
        self.request_with_formats(request::BROKER_HEARTBEAT).with_header(&BrokerHeartbeatRequest {
            cluster_name: self.config.cluster_name.clone(),
            broker_addr: self.config.broker_address.clone(),
            broker_name: self.config.broker_name.clone(),
            broker_id: Some(heartbeat.id),
            epoch: Some(heartbeat.epoch),
            max_offset: Some(heartbeat.max_offset),
            confirm_offset: Some(heartbeat.confirm_offset),
            heartbeat_timeout_mills: Some(self.config.heartbeat_timeout_ms as i64),
            election_priority: Some(self.config.election_priority),
            boot_id: Some(self.boot_ids.own.clone()),
            min_in_sync_replicas: Some(self.reported_minimum()),
            disk_probe_age_mills: Some(on_the_wire(heartbeat.disk_probe_age_ms)),
            has_damage: heartbeat.has_damage.then_some(true),
            is_full: heartbeat.is_full.then_some(true),
            lacks_nameserver: heartbeat.lacks_nameserver.then_some(true),
            has_wrong_address: heartbeat.has_wrong_address.then_some(true),
            min_offset: Some(heartbeat.min_offset),
            broker_zone: self.config.zone.clone(),
            async_learner: self.config.async_learner.then_some(true),
            promised_epoch: Some(heartbeat.promised),
            all_ack_in_sync_state_set: Some(self.config.acknowledgement == Acknowledgement::AllInSyncStateSet),
            interval_mills: heartbeat.pace.map(|it| it.interval as i64),
            round_trip_mills: heartbeat.pace.map(|it| it.round_trip as i64),
            sync_mills: sync.map(|latency| on_the_wire(latency.usual)),
            worst_sync_mills: sync.map(|latency| on_the_wire(latency.worst)),
            neighbour_mills: neighbour.map(|latency| on_the_wire(latency.usual)),
            worst_neighbour_mills: neighbour.map(|latency| on_the_wire(latency.worst)),
        })
    }

    fn reported_minimum(&self) -> i32 {
        let is_derived = self.config.derives_minimum && *self.format_version.borrow() >= LOWEST_VERSION;
        if is_derived { DERIVED_MINIMUM } else { self.config.min_in_sync_replicas as i32 }
    }

    pub(crate) fn format_version(&self) -> FormatVersion {
        *self.format_version.borrow()
    }

    /// Whether another replica answers in time. Any request would do, and so does a refusal.
    pub(crate) async fn reaches(&self, address: &str, wait: Duration) -> bool {
        self.client.call(address, Frame::request(request::EXCHANGE_BROKER_HA_INFO), wait).await.is_ok()
    }

    /// Asks a master for the offset of its oldest byte, by GET_BROKER_RUNTIME_INFO (28).
    pub(crate) async fn oldest_offset(&self, master: &MasterAddress) -> Option<Offset> {
        let question = Frame::request(request::GET_BROKER_RUNTIME_INFO);
        let answer = self.client.call(&master.address, question, FIGURES_TIMEOUT).await.ok()?;
        let figures: KvTable = proto::json::from_slice(&answer.body).ok()?;
        figures.table.get("commitLogMinOffset")?.parse().ok()
    }

    /// The error says why the leader has not answered, or why it has refused.
    pub(crate) async fn call_leader(&self, request: Frame) -> Result<Frame, String> {
        self.ask(request).await.and_then(|answer| ok(&answer).cloned()).map_err(|error| error.to_string())
    }

    /// Asks the leader. If it does not answer or no longer leads, the request goes once more to the new leader.
    async fn ask(&self, request: Frame) -> Result<Frame, RequestError> {
        let leader = self.leader().await?;
        match self.client.call(&leader, request.clone(), CALL_TIMEOUT).await {
            Ok(answer) if answer.code != response::CONTROLLER_NOT_LEADER => return Ok(answer),
            Ok(_) => self.forget(&leader),
            Err(e) => {
                info!(%e, "looking for another controller leader");
                self.forget(&leader);
            }
        }
        let leader = self.leader().await?;
        let answer = self.client.call(&leader, request, CALL_TIMEOUT).await;
        if !answer.as_ref().is_ok_and(|it| it.code != response::CONTROLLER_NOT_LEADER) {
            self.forget(&leader);
        }
        Ok(answer?)
    }

    fn to_answer(&self, what: &'static str, view: Result<Option<BrokerSetView>, RequestError>) -> ControllerAnswer {
        match view {
            Ok(Some(view)) if self.names_other_process(&view) => {
                self.failed(what, &RequestError::AddressTaken(self.config.broker_address.clone()));
                ControllerAnswer::AddressTaken(view.epoch)
            }
            Ok(view) => {
                self.succeeded(what);
                view.map_or(ControllerAnswer::Unregistered, ControllerAnswer::View)
            }
            Err(e) => {
                self.failed(what, &e);
                ControllerAnswer::Failed
            }
        }
    }

    fn succeeded(&self, what: &'static str) {
        self.failing.lock().remove(what);
    }

    /// Logs a failed request. Requests are repeated several times a second, so the log has a warning once a minute, and
    /// none of a failure that is soon over.
    fn failed(&self, what: &'static str, why: &RequestError) {
        let now = Instant::now();
        match why {
            RequestError::NoLeader { .. } => {
                if self.search.lock().should_warn(now) {
                    warn!("{why}; trying again");
                }
            }
            _ if self.failing.lock().entry(what).or_insert_with(no_failure).should_warn(now) => {
                warn!(%why, "controller request `{what}` still fails; trying again several times a second");
            }
            _ => debug!(%why, "controller request `{what}` failed, trying again"),
        }
    }
}

async fn known_replica(replica: ReplicaIdentity) -> (BrokerId, Known) {
    let names = [Some(&replica.broker_address), replica.ha_address.as_ref()];
    let addresses = resolved(names.into_iter().flatten()).await;
    let kind = if replica.ha_address.is_some() { Kind::Baton } else { Kind::Java };
    (replica.broker_id, Known { addresses, kind })
}

/// Encodes the age of the last disk probe. `u64::MAX` means that the disk has failed for good (S14). A cast would turn
/// it into −1, which the controllers take for a new probe.
fn on_the_wire(age_ms: u64) -> i64 {
    i64::try_from(age_ms).unwrap_or(i64::MAX)
}

/// A leader that does not know this process may lead another group. Only a search compares the groups.
fn is_from_own_leader(answer: &BrokerHeartbeatResponse) -> bool {
    answer.lease_mills.is_some() && answer.registered != Some(false)
}

#[cfg(test)]
mod tests;
