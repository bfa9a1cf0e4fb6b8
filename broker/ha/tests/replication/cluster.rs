//! A broker without its RPCs, and a controller that keeps one broker set in memory.

use ha::{Ack, Acknowledgement, FixedRole, HaConfig, HaError, MetadataState, Replication, Role, SlaveAccess};
use node::listener::{Limits, Listener};
use node::remoting::{Client, ClientOptions, Connection, Handler, Reply};
use proto::body::{ElectMasterResponseBody, SyncStateSet};
use proto::code::{request, response};
use proto::header::*;
use proto::message::Message;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use store::{FlushDiskType, Store, StoreConfig, StoreThreads};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub async fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "never happened: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until the watched value meets the condition.
pub async fn told<T: Clone>(what: &str, watched: &mut watch::Receiver<T>, condition: impl FnMut(&T) -> bool) -> T {
    let found = tokio::time::timeout(Duration::from_secs(20), watched.wait_for(condition)).await;
    found.unwrap_or_else(|_| panic!("never told: {what}")).expect("the replica runs").clone()
}

/// The bytes of the whole log.
pub fn bytes(store: &Store) -> Vec<u8> {
    let mut log = Vec::new();
    while let Some(part) = store.slice(log.len() as Offset, usize::MAX).filter(|it| !it.is_empty()) {
        log.extend_from_slice(&part);
    }
    assert_eq!(log.len() as Offset, store.max_offset());
    log
}

pub struct Broker {
    pub store: StoreThreads,
    pub replication: Arc<Replication>,
    /// While it is true this broker, as master, finds its slaves' metadata complete at once (S13).
    pub finds_metadata_complete: Arc<AtomicBool>,
}

impl Broker {
    pub async fn start(controller: &FakeController, name: &str) -> Broker {
        let root = controller.folder.path().join(name);
        Broker::try_start(&controller.address, &root).await.unwrap()
    }

    /// A broker that leaves the pace of its heartbeats to the controller.
    pub async fn adaptive(controller: &FakeController) -> Broker {
        let root = controller.folder.path().join("adaptive");
        let config = HaConfig { adaptive_heartbeats: true, ..ha_config(vec![controller.address.clone()], &root) };
        Broker::open(config, &root).await.unwrap()
    }

    pub async fn try_start(controller: &str, root: &Path) -> Result<Broker, HaError> {
        Broker::open(ha_config(vec![controller.to_owned()], root), root).await
    }

    /// A broker without controllers. A slave finds its master at the nameserver.
    ///
    /// Another process has its HA port at the start, so it has to choose one.
    pub async fn fixed(role: FixedRole, nameserver: Option<&str>, root: &Path) -> Result<Broker, HaError> {
        let other_process = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = other_process.local_addr().unwrap().to_string();
        let config = HaConfig {
            ha_bind: taken.clone(),
            ha_address: taken,
            fixed_role: Some(role),
            nameservers: nameserver.into_iter().map(str::to_owned).collect(),
            acknowledgement: Acknowledgement::InSyncReplicas(if role == FixedRole::SyncMaster { 2 } else { 1 }),
            slave_timeout_ms: 2_000,
            ..ha_config(Vec::new(), root)
        };
        Broker::open(config, root).await
    }

    async fn open(config: HaConfig, root: &Path) -> Result<Broker, HaError> {
        let replicated = config.fixed_role.is_none();
        let has_master = !config.fixed_role.is_some_and(FixedRole::is_master);
        let files = StoreConfig { replicated, has_master, ..store_config(root) };
        let store = Store::open(files).unwrap().0;
        let client = Client::new(ClientOptions::default());
        let replication = Replication::start(config, store.clone(), client, CancellationToken::new()).await?;
        let finds_metadata_complete = Arc::new(AtomicBool::new(true));
        tokio::spawn(confirm_metadata(Arc::downgrade(&replication), finds_metadata_complete.clone()));
        Ok(Broker { store, replication, finds_metadata_complete })
    }

    pub async fn id(&self) -> BrokerId {
        let mut state = self.replication.state();
        tokio::time::timeout(Duration::from_secs(20), state.wait_for(|it| it.broker_id > BrokerId(0)))
            .await
            .unwrap()
            .unwrap()
            .broker_id
    }

    pub fn is_master(&self) -> bool {
        self.replication.state().borrow().role == Role::Master
    }

    pub fn is_slave(&self) -> bool {
        matches!(self.replication.state().borrow().role, Role::Slave { .. })
    }

    pub fn send(&self, body: &str) -> (Offset, impl Future<Output = Ack> + Send + 'static + use<>) {
        let permit = self.replication.admit().unwrap();
        let end = self.store.append(&[message(body)]).unwrap().end;
        (end, self.replication.acknowledged(permit, end))
    }

    pub async fn stop(self) {
        self.replication.shutdown().await;
        self.store.shutdown().unwrap();
    }
}

/// Reports the metadata of all slaves as complete, as a broker does when its slaves have copied it.
async fn confirm_metadata(replication: Weak<Replication>, complete: Arc<AtomicBool>) {
    while let Some(replication) = replication.upgrade() {
        let epoch = replication.state().borrow().master_epoch;
        if complete.load(Ordering::Relaxed) {
            replication
                .status()
                .slaves
                .iter()
                .for_each(|it| replication.report_metadata(epoch, it.id, MetadataState::Complete));
        }
        drop(replication);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub fn store_config(root: &Path) -> StoreConfig {
    StoreConfig {
        root: root.into(),
        commit_log: root.join("commitlog"),
        commit_log_file_size: 256 * 1024,
        consume_queue_file_size: 20 * 1000,
        flush: FlushDiskType::AsyncFlush,
        file_reserved_hours: 72,
        delay_levels: store::DelayLevels::default(),
        index: None,
        light_queues: false,
        replicated: true,
        has_master: true,
        has_id: false,
    }
}

fn ha_config(controllers: Vec<String>, root: &Path) -> HaConfig {
    let name = root.file_name().unwrap().to_string_lossy().into_owned();
    HaConfig {
        cluster_name: "c".into(),
        broker_name: "broker-a".into(),
        broker_address: format!("{name}:10911"),
        origins: Default::default(),
        ha_bind: "127.0.0.1:0".into(),
        ha_address: "127.0.0.1:0".into(),
        controllers,
        looks_up_controllers: false,
        fixed_role: None,
        was_slave: false,
        nameservers: Vec::new(),
        epoch_file: root.join("epochFileCheckpoint"),
        identity_file: root.join("brokerIdentity"),
        preferred_id: None,
        boot_ids_files: ["bootIds", "commitlog/baton/bootIds"].map(|it| root.join(it)),
        promise_file: root.join("promise"),
        sync_flush: false,
        loss: ha::Loss::None,
        archived_histories: Vec::new(),
        acknowledgement: Acknowledgement::AllInSyncStateSet,
        min_in_sync_replicas: 1,
        derives_minimum: false,
        slave_timeout_ms: 15_000,
        ha_transfer_batch_size: 32 * 1024,
        ha_send_heartbeat_interval_ms: 5000,
        ha_housekeeping_interval_ms: 20_000,
        ha_max_time_slave_not_catchup_ms: 1000,
        sync_from_last_file: false,
        async_learner: false,
        heartbeat_interval_ms: 100,
        adaptive_heartbeats: false,
        heartbeat_timeout_ms: 2000,
        sync_broker_metadata_period_ms: 100,
        election_priority: i32::MAX,
        zone: None,
        tls: None,
        slaves: SlaveAccess { trusted: vec!["*".into()], ..SlaveAccess::default() },
    }
}

pub fn message(body: &str) -> Message {
    Message {
        topic: "t".into(),
        queue_id: 0,
        flag: 0,
        sys_flag: 0,
        born_timestamp: 1,
        born_host: "10.0.0.1:4000".parse().unwrap(),
        store_host: "10.0.0.2:10911".parse().unwrap(),
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body: bytes::Bytes::copy_from_slice(body.as_bytes()),
        properties: String::new(),
    }
}

pub struct FakeController {
    pub address: String,
    pub folder: tempfile::TempDir,
    state: Arc<Mutex<State>>,
    stop: CancellationToken,
}

#[derive(Default)]
struct State {
    /// Id → address, HA address, boot id.
    replicas: BTreeMap<BrokerId, (String, String, String)>,
    master: Option<BrokerId>,
    epoch: Epoch,
    set: BTreeSet<BrokerId>,
    version: i32,
    refuse: bool,
    /// Requests of this code are answered with an error.
    failing: Option<i32>,
    /// How many requests were answered with that error.
    failed: usize,
    /// What each replica's last heartbeat said.
    heard: BTreeMap<BrokerId, BrokerHeartbeatRequest>,
    wanted_interval: Option<i64>,
    /// So many switchovers find no leader.
    leaderless_switchovers: usize,
}

impl FakeController {
    pub async fn start() -> FakeController {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local.to_string();
        let state: Arc<Mutex<State>> = Arc::default();
        let stop = CancellationToken::new();
        tokio::spawn(listener.serve(Arc::new(Rpc(state.clone())), None, Limits::default(), stop.clone()));
        FakeController { address, folder: tempfile::tempdir().unwrap(), state, stop }
    }

    pub fn set(&self) -> BTreeSet<BrokerId> {
        self.state.lock().unwrap().set.clone()
    }

    pub fn refuse_alterations(&self, refuse: bool) {
        self.state.lock().unwrap().refuse = refuse;
    }

    /// Requests of this code fail from now on. With `None` none fail.
    pub fn fail(&self, code: Option<i32>) {
        let mut state = self.state.lock().unwrap();
        (state.failing, state.failed) = (code, 0);
    }

    pub fn lead_only_after(&self, switchovers: usize) {
        self.state.lock().unwrap().leaderless_switchovers = switchovers;
    }

    pub fn failed(&self) -> usize {
        self.state.lock().unwrap().failed
    }

    /// Whether a replica has this id.
    pub fn knows(&self, id: BrokerId) -> bool {
        self.state.lock().unwrap().replicas.contains_key(&id)
    }

    /// The replica's address as it has registered it.
    pub fn registered(&self, id: BrokerId) -> Option<String> {
        let state = self.state.lock().unwrap();
        state.replicas.get(&id).map(|it| it.0.clone()).filter(|it| !it.is_empty())
    }

    /// Whether the replica's last heartbeat says that its disk takes no writes.
    pub fn hears_of_a_bad_disk(&self, id: BrokerId) -> bool {
        self.state.lock().unwrap().heard.get(&id).is_some_and(|it| it.disk_probe_age_mills == Some(i64::MAX))
    }

    /// The newest epoch that the replica has promised, by its last heartbeat.
    pub fn promised(&self, id: BrokerId) -> Option<Epoch> {
        self.state.lock().unwrap().heard.get(&id)?.promised_epoch
    }

    pub fn ask_for_interval(&self, wanted: Option<i64>) {
        self.state.lock().unwrap().wanted_interval = wanted;
    }

    /// The interval that the replica's last heartbeat has announced.
    pub fn interval(&self, id: BrokerId) -> Option<i64> {
        self.state.lock().unwrap().heard.get(&id)?.interval_mills
    }

    pub fn elect<const N: usize>(&self, master: BrokerId, set: [BrokerId; N]) {
        self.state.lock().unwrap().elect(master, set.into());
    }

    pub fn notify(&self, brokers: &[&Broker]) {
        let state = self.state.lock().unwrap();
        let (address, ha_address) = state.master.map(|it| state.replicas[&it].clone()).map(|it| (it.0, it.1)).unzip();
        let header = NotifyBrokerRoleChangedRequest {
            master_address: address,
            master_epoch: Some(state.epoch),
            sync_state_set_epoch: Some(state.version),
            master_broker_id: state.master,
            master_ha_address: ha_address,
            master_boot_id: None,
            broker_name: Some("broker-a".into()),
            boot_id: None,
        };
        for it in brokers {
            it.replication.on_role_notification(header.clone(), state.body());
        }
    }
}

impl Drop for FakeController {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl State {
    fn body(&self) -> SyncStateSet {
        SyncStateSet { sync_state_set: self.set.clone(), sync_state_set_epoch: self.version, ..Default::default() }
    }

    fn elect(&mut self, master: BrokerId, set: BTreeSet<BrokerId>) {
        self.master = Some(master);
        self.epoch = self.epoch.next();
        self.version += 1;
        self.set = set;
    }

    fn replica_info(&self) -> GetReplicaInfoResponse {
        let master = self.master.and_then(|it| self.replicas.get(&it));
        GetReplicaInfoResponse {
            master_broker_id: self.master,
            master_address: master.map(|it| it.0.clone()),
            master_epoch: Some(self.epoch),
            master_ha_address: master.map(|it| it.1.clone()),
            master_boot_id: None,
        }
    }

    /// S2: a new boot id of the master ends its mastership.
    fn register(&mut self, request: RegisterBrokerToControllerRequest) -> Frame {
        let boot_id = request.boot_id.unwrap();
        let known = self
            .replicas
            .insert(request.broker_id, (request.broker_address, request.ha_address.unwrap(), boot_id.clone()));
        if self.master == Some(request.broker_id) && known.is_some_and(|it| it.2 != boot_id) {
            self.master = None;
        }
        let info = self.replica_info();
        let header = RegisterBrokerToControllerResponse {
            master_broker_id: info.master_broker_id,
            master_address: info.master_address,
            master_epoch: info.master_epoch,
            master_ha_address: info.master_ha_address,
            sync_state_set_epoch: Some(self.version),
            ..Default::default()
        };
        Frame::response(0).with_header(&header).with_body(proto::json::to_vec(&self.body()))
    }

    fn elect_for(&mut self, id: BrokerId) -> Frame {
        let code = if self.master.is_some() { response::CONTROLLER_MASTER_STILL_EXIST } else { 0 };
        if self.master.is_none() {
            if !self.set.is_empty() && !self.set.contains(&id) {
                return Frame::error(response::CONTROLLER_ELECT_MASTER_FAILED, "Failed to elect a new master");
            }
            self.elect(id, [id].into());
        }
        let info = self.replica_info();
        let header = ElectMasterResponse {
            master_broker_id: info.master_broker_id,
            master_address: info.master_address,
            master_epoch: info.master_epoch,
            sync_state_set_epoch: Some(self.version),
            master_ha_address: info.master_ha_address,
            master_boot_id: info.master_boot_id,
        };
        let body = ElectMasterResponseBody {
            broker_member_group: None,
            sync_state_set: self.set.clone(),
            ..Default::default()
        };
        Frame::response(code).with_header(&header).with_body(proto::json::to_vec(&body))
    }

    fn alter(&mut self, request: &AlterSyncStateSetRequest, wanted: SyncStateSet) -> Frame {
        let current = Some(request.master_broker_id) == self.master && request.master_epoch == self.epoch;
        if self.refuse || !current || wanted.sync_state_set_epoch != self.version {
            return Frame::error(response::CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH, "no");
        }
        self.set = wanted.sync_state_set;
        self.version += 1;
        Frame::response(0).with_body(proto::json::to_vec(&self.body()))
    }

    fn answer(&mut self, command: &Frame) -> Result<Frame, HeaderError> {
        if self.failing == Some(command.code) {
            self.failed += 1;
            return Ok(Frame::error(response::SYSTEM_ERROR, "as the test wants"));
        }
        Ok(match command.code {
            request::CONTROLLER_GET_METADATA_INFO => {
                Frame::response(0).with_header(&GetMetadataInfoResponse { is_leader: true, ..Default::default() })
            }
            request::BATON_SWITCHOVER if self.leaderless_switchovers > 0 => {
                self.leaderless_switchovers -= 1;
                Frame::response(response::CONTROLLER_NOT_LEADER)
            }
            request::BATON_SWITCHOVER => {
                let successor = self.set.iter().find(|id| Some(**id) != self.master).unwrap();
                self.elect(*successor, self.set.clone());
                Frame::response(0)
            }
            request::CONTROLLER_GET_NEXT_BROKER_ID => {
                let next_broker_id = Some(BrokerId(self.replicas.len() as i64 + 1));
                Frame::response(0).with_header(&GetNextBrokerIdResponse { next_broker_id, ..Default::default() })
            }
            request::CONTROLLER_APPLY_BROKER_ID => {
                let asked: ApplyBrokerIdRequest = command.header()?;
                if self.replicas.get(&asked.applied_broker_id).is_some_and(|known| known.2 != asked.register_check_code)
                {
                    return Ok(Frame::error(response::CONTROLLER_BROKER_ID_INVALID, "taken"));
                }
                self.replicas
                    .insert(asked.applied_broker_id, (String::new(), String::new(), asked.register_check_code));
                Frame::response(0)
            }
            request::CONTROLLER_REGISTER_BROKER => self.register(command.header()?),
            request::CONTROLLER_ELECT_MASTER => {
                self.elect_for(command.header::<ElectMasterRequest>()?.broker_id.unwrap())
            }
            request::CONTROLLER_GET_REPLICA_INFO => {
                Frame::response(0).with_header(&self.replica_info()).with_body(proto::json::to_vec(&self.body()))
            }
            request::CONTROLLER_ALTER_SYNC_STATE_SET => {
                self.alter(&command.header()?, proto::json::from_slice(&command.body).unwrap())
            }
            request::BROKER_HEARTBEAT => {
                let heartbeat: BrokerHeartbeatRequest = command.header()?;
                self.heard.insert(heartbeat.broker_id.unwrap(), heartbeat);
                Frame::response(0).with_header(&BrokerHeartbeatResponse {
                    lease_mills: Some(2000),
                    registered: None,
                    interval_mills: self.wanted_interval,
                    master_epoch: Some(self.epoch),
                    sync_state_set_epoch: Some(self.version),
                })
            }
            other => Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, format!("{other}")),
        })
    }
}

struct Rpc(Arc<Mutex<State>>);

impl Handler for Rpc {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        Reply::Now(self.0.lock().unwrap().answer(&request).unwrap())
    }

    fn closed(&self, _: &Arc<Connection>) {}
}
