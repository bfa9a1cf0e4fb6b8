//! A simulated broker: the real replica (`broker/ha/src/replica.rs`) with a simulated disk, network and clock.
//!
//! `environment` connects the replica to them. `lead` and `follow` have the two sides of a replication connection.
//! `service` runs what a broker does for clients and for the tables of its slaves.

mod clients;
mod declaration;
mod environment;
mod follow;
mod grpc;
mod lead;
mod memory;
mod requests;
mod service;

use crate::controller::group;
use crate::ctx::{NodeId, SimContext, Timer};
use crate::disk::{Identity, LOG_FILE, QUEUE_FILE, StoreDisk};
use crate::java::{self, Implementation};
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming, Port};
use crate::packet::{Packet, SetId};
use crate::records::Authors;
use crate::sdk;
use archive::Bucket;
use broker::{FlushDiskType, FreeSpace, TieredStorageLevel};
use follow::Following;
use ha::replica::master::Master;
use ha::replica::published::Published;
use ha::replica::role::{BrokerSetView, ControllerAnswer, ControllerRequest, Promise, RoleConfig};
use ha::replica::{Replica, ReplicaConfig, ReplicaEvent};
use ha::{Acknowledgement, DetachedReplica, HaStatus};
use lead::{Hold, Links, SecretHold};
use node::clock::PauseDetector;
use node::properties::Origin;
use proto::{BrokerId, Epoch, Millis, Offset};
use service::Service;
use std::collections::VecDeque;
use std::sync::Arc;
use store::BackgroundTask;
use tokio::sync::mpsc;

/// So many ticks are between two asynchronous flushes, and between two checkpoints: mostly half a second.
const FLUSH_TICKS: u64 = 25;
/// Ticks after which a new master that has caught up has corrected its consumer offsets. Its task looks every 5 ms.
const CORRECTED_TICKS: u64 = 2;
/// So many ticks are between two uploads to the archive.
pub const UPLOAD_TICKS: u64 = 50;
/// How often a master looks for files to pack.
const PACK_INTERVAL_MS: u64 = 1_000;
/// Events from the tasks that may wait for the replica.
const EVENTS: usize = 64;
pub const CLUSTER: &str = "c";

/// A replica: its disk, and its process if there is one.
pub struct Broker {
    /// The broker's number among those of all sets.
    pub index: usize,
    pub set: SetId,
    pub node: NodeId,
    pub disk: StoreDisk,
    pub process: Option<Process>,
    pub make: Implementation,
    /// The process of a broker that is RocketMQ's.
    java: Option<java::Process>,
}

/// Returns a boot id that no other process has.
pub fn boot_id(broker: usize, life: u32) -> String {
    format!("{broker}-{life}")
}

pub struct Process {
    boot_id: String,
    /// `None` while the replica handles an event.
    replica: Option<Box<Replica>>,
    /// Events that the replica has not handled yet.
    events: VecDeque<ReplicaEvent>,
    published: Arc<Published>,
    /// The connections of its slaves, while this replica is the master.
    links: Option<Links>,
    following: Option<Following>,
    pub service: Service,
    /// Since when the queues of this master are complete, in ticks. 0 while they are not.
    caught_up: u64,
    /// The last epoch that this process has led.
    led: Option<Epoch>,
    /// Controllers that wait for the end of a drain.
    holds: Vec<Hold>,
    secret_hold: Option<SecretHold>,
    flushing: bool,
    pause_detector: PauseDetector,
    /// When the process last noticed that its machine had stood still.
    paused_at: Option<Millis>,
    next_link: u64,
}

impl Process {
    /// Returns the epoch of the current mastership, and its core.
    pub fn mastership(&self) -> Option<(Epoch, &Master)> {
        self.replica.as_ref()?.mastership()
    }

    /// Returns the replica's id, or 0 before it has one.
    fn id(&self) -> BrokerId {
        self.published.heartbeats.id()
    }

    fn leads(&self) -> bool {
        self.links.is_some()
    }
}

fn replica_config(ctx: &SimContext, node: NodeId) -> ReplicaConfig {
    ReplicaConfig {
        role: RoleConfig {
            address: ctx.address(node),
            poll_ms: ctx.profile.poll_ms,
            heartbeat_timeout_ms: ctx.profile.timeout_ms,
            is_learner: false,
        },
        acknowledgement: match ctx.profile.copies {
            0 => Acknowledgement::AllInSyncStateSet,
            copies => Acknowledgement::InSyncReplicas(copies),
        },
        min_in_sync_replicas: lead::least(ctx),
        max_time_not_catchup_ms: ctx.profile.not_catchup_ms,
        suspects_slaves: !ctx.profile.fixed_times,
    }
}

impl Broker {
    pub fn new(index: usize, set: SetId, node: NodeId, make: Implementation, authors: Authors) -> Broker {
        Broker { index, set, node, disk: StoreDisk::new(authors), process: None, make, java: None }
    }

    /// Returns the process if it is one of RocketMQ's, and what that process works with.
    fn java<'a>(&'a mut self, ctx: &'a mut SimContext) -> Option<(&'a mut java::Process, java::Host<'a>)> {
        let host = java::Host { ctx, node: self.node, index: self.index, set: self.set, disk: &mut self.disk };
        Some((self.java.as_mut()?, host))
    }

    pub fn stop(&mut self) {
        (self.process, self.java) = (None, None);
        self.disk.close();
    }

    /// Returns the epoch that the broker believes to lead.
    pub fn leads(&self) -> Option<Epoch> {
        if let Some(it) = &self.java {
            return it.leads();
        }
        self.process.as_ref()?.links.as_ref().map(|it| it.epoch)
    }

    pub fn start(&mut self, ctx: &mut SimContext, life: u32) {
        let now = ctx.now;
        ctx.truth(self.set).process_is(self.index, Some(now));
        self.wake(ctx);
        let config = self.config(ctx);
        let recovery = match self.disk.open(config.store()) {
            Ok(it) => it,
            Err(why) => return self.fails(ctx, "S12", format_args!("does not start: {why}")),
        };
        if self.make == Implementation::Java {
            let (node, index, set, disk) = (self.node, self.index, self.set, &mut self.disk);
            self.java = Some(java::Process::start(&mut java::Host { ctx, node, index, set, disk }));
            return;
        }
        let mut promise = Promise::found(self.disk.promise, self.disk.epochs.last_epoch());
        ctx.truth(self.set).process_started(self.index, life, promise.epoch);
        if !ctx.is(Mutant::KeepsEpochsBeyondTheEnd) && self.disk.epochs.trim_to(self.disk.end()) {
            self.disk.promise = Some(promise);
        }
        if ctx.is(Mutant::ResumesMastership) && promise.epoch > Epoch(0) {
            promise = Promise { epoch: promise.epoch.previous(), master: None };
        }
        let published = Arc::new(Published::default());
        let boot_id = boot_id(self.index, if ctx.is(Mutant::ResumesMastership) { 0 } else { life });
        let (events, results) = mpsc::channel(EVENTS);
        let replica =
            DetachedReplica { published: published.clone(), events, boot_id: boot_id.clone(), promised: promise.epoch };
        if ctx.is(Mutant::LosesJournal) {
            memory::lose_journal(self.disk.folder());
        }
        let bucket = ctx.buckets.get(self.set.0).map(|bucket| bucket.clone() as Arc<dyn Bucket>);
        let service = Service::start(config, &self.disk, recovery, replica, results, bucket, self.now(ctx));
        self.process = Some(Process {
            boot_id,
            replica: Some(Box::new(Replica::new(replica_config(ctx, self.node), published.clone(), promise))),
            events: VecDeque::new(),
            published,
            links: None,
            following: None,
            service,
            caught_up: 0,
            led: None,
            holds: Vec::new(),
            secret_hold: None,
            flushing: false,
            pause_detector: PauseDetector::default(),
            paused_at: None,
            next_link: 1,
        });
        self.tell_history(ctx);
        ctx.say(
            self.node,
            format_args!(
                "starts: log ends at {}, promised {:?}{}",
                self.disk.end(),
                promise,
                if self.disk.has_unreported_loss { ", it may have lost messages" } else { "" }
            ),
        );
        let lag = ctx.rng.below(ctx.profile.tick_us);
        ctx.timer(self.node, lag, Timer::Tick);
        let lag = ctx.rng.below(FLUSH_TICKS * ctx.profile.tick_us);
        ctx.timer(self.node, lag, Timer::Flush);
        self.run_until_idle(ctx);
    }

    /// Opens the store while the folder of its commit log is empty. The store has to refuse, unless it never had a log.
    pub fn start_without_log(&mut self, ctx: &mut SimContext) {
        self.wake(ctx);
        let config = self.config(ctx).store();
        if self.disk.end() > 0 && self.disk.opens_without_log(config) {
            self.fails(ctx, "S12", format_args!("starts without its commit log"));
        }
    }

    fn config(&mut self, ctx: &SimContext) -> broker::Config {
        let profile = &ctx.profile;
        broker::Config {
            broker_cluster_name: CLUSTER.to_owned(),
            broker_name: self.set.name().to_owned(),
            broker_ip1: Some(ctx.ip(self.node)),
            namesrv_addr: profile.has_sdks.then(|| sdk::NAMESERVER.to_owned()),
            default_invisible_time_mills: sdk::INVISIBLE_MS,
            enable_controller_mode: true,
            controller_addr: (0..profile.controllers).map(group::address).collect::<Vec<_>>().join(";"),
            origins: profile
                .fixed_times
                .then(|| ("brokerHeartbeatInterval".to_owned(), Origin::CommandLine))
                .into_iter()
                .collect(),
            broker_heartbeat_interval: profile.heartbeat_ms,
            controller_heart_beat_timeout_mills: profile.timeout_ms,
            all_ack_in_sync_state_set: Some(profile.copies == 0),
            broker_election_priority: 0,
            store_path_root_dir: Some(self.disk.folder().display().to_string()),
            mapped_file_size_commit_log: LOG_FILE,
            mapped_file_size_consume_queue: QUEUE_FILE,
            message_index_enable: false,
            flush_disk_type: if profile.sync_flush { FlushDiskType::SyncFlush } else { FlushDiskType::AsyncFlush },
            min_in_sync_replicas: (!profile.derives_minimum()).then(|| lead::least(ctx)),
            slave_timeout: profile.slave_timeout_ms,
            message_delay_level: clients::DELAYS.to_owned(),
            sync_flush_timeout: profile.slave_timeout_ms,
            wait_for_consumer_state: !ctx.is(Mutant::AnswersConsumersAlone),
            enabled_append_prop_crc: ctx.is(Mutant::WritesNoChecksums).then_some(false),
            tiered_storage_level: match profile.has_archive {
                true => TieredStorageLevel::NotInDisk,
                false => TieredStorageLevel::Disable,
            },
            tiered_store_group_commit_timeout: UPLOAD_TICKS * profile.tick_us / 1_000,
            clean_resource_interval: PACK_INTERVAL_MS,
            recall_message_enable: true,
            deduplicate_sends: profile.deduplicates && !ctx.is(Mutant::StoresRepeats),
            deduplication_window_messages: 20_000,
            transaction_time_out: clients::FIRST_CHECK_MS,
            transaction_check_interval: clients::CHECK_INTERVAL_MS,
            transaction_check_max: u64::MAX,
            // Otherwise a random number would decide which topic a pop reads first.
            pop_from_retry_probability: if self.index.is_multiple_of(2) { 0 } else { 100 },
            ..broker::Config::default()
        }
    }

    /// Sets the clocks and the free disk space of this host. Called before the broker does anything.
    fn wake(&mut self, ctx: &mut SimContext) {
        ctx.set_clocks(self.node);
        self.disk.set_room(ctx.now);
        if let Some(it) = &mut self.process
            && it.pause_detector.happened()
        {
            it.paused_at = Some(ctx.local(self.node));
            self.event(ctx, ReplicaEvent::HostPaused);
        }
    }

    /// Returns the offset up to which this replica's own copy counts (S11).
    fn own_end(&self, ctx: &SimContext) -> Offset {
        match ctx.profile.sync_flush && !ctx.is(Mutant::CountsUnflushed) {
            true => self.disk.flushed,
            false => self.disk.end(),
        }
    }

    /// Whether the disk is too full for a new epoch history.
    pub fn is_full(&self, ctx: &SimContext) -> bool {
        ctx.now < self.disk.full_until
    }

    fn fails(&self, ctx: &mut SimContext, rule: &'static str, what: std::fmt::Arguments<'_>) {
        let what = format!("{} {what}", ctx.names[self.node.0]);
        ctx.truth(self.set).fail(rule, what);
    }

    fn now(&self, ctx: &SimContext) -> Millis {
        ctx.local(self.node)
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: Incoming) {
        self.wake(ctx);
        if let Some((it, mut host)) = self.java(ctx) {
            return it.on_incoming(&mut host, conn, incoming);
        }
        match incoming {
            Incoming::Opened(Port::Ha) => self.on_slave_connected(ctx, conn),
            Incoming::Opened(Port::Main) => {}
            Incoming::Connected if self.master_link_opened(ctx, conn) => {}
            Incoming::Connected => self.service_link_opened(conn),
            Incoming::Failed | Incoming::Closed if self.master_link_closed(ctx, conn) || self.link_down(ctx, conn) => {}
            Incoming::Failed | Incoming::Closed => self.service_link_closed(conn),
            Incoming::Data(Packet::Remoting(it)) => self.on_remoting(ctx, conn, *it),
            Incoming::Data(Packet::Grpc(frame)) => self.on_grpc(conn, *frame),
            Incoming::Data(Packet::SlaveHandshake(it)) => self.on_slave_handshake(ctx, conn, *it),
            Incoming::Data(Packet::Ack(offset)) => self.on_ack(ctx, conn, offset),
            Incoming::Data(other) => self.on_master_packet(ctx, conn, other),
        }
        self.run_until_idle(ctx);
    }

    pub fn on_datagram(&mut self, ctx: &mut SimContext, from: NodeId, packet: Packet) {
        self.wake(ctx);
        if let Some((it, mut host)) = self.java(ctx) {
            return it.on_datagram(&mut host, from, packet);
        }
        match packet {
            Packet::Remoting(it) => self.on_one_way(from, *it),
            Packet::Call { id, request, .. } => self.on_order(ctx, from, id, request),
            other => self.on_client(ctx, from, &other),
        }
        self.run_until_idle(ctx);
    }

    pub fn on_timer(&mut self, ctx: &mut SimContext, timer: Timer) {
        self.wake(ctx);
        if let Some((it, mut host)) = self.java(ctx) {
            return it.on_timer(&mut host);
        }
        match timer {
            Timer::Tick => {
                self.on_tick(ctx);
                ctx.timer(self.node, ctx.profile.tick_us, Timer::Tick);
            }
            Timer::Flush => {
                self.disk.run_task(BackgroundTask::Flush);
                self.disk.run_task(BackgroundTask::Checkpoint);
                self.flush_soon(ctx);
                ctx.timer(self.node, FLUSH_TICKS * ctx.profile.tick_us, Timer::Flush);
            }
            Timer::Flushed => {
                self.disk.run_task(BackgroundTask::Flush);
                if let Some(it) = &mut self.process {
                    it.flushing = false;
                }
                self.flush_soon(ctx);
                self.report(ctx);
            }
            Timer::Connect(number) => self.connect_timed_out(ctx, number),
            Timer::Follow(number) => self.follow_again(ctx, number),
            Timer::Handle(_)
            | Timer::Search(_)
            | Timer::Hearing(_)
            | Timer::Notify { .. }
            | Timer::Client
            | Timer::Greet
            | Timer::Join => {}
        }
        self.run_until_idle(ctx);
    }

    fn on_tick(&mut self, ctx: &mut SimContext) {
        if self.disk.dispatch_behind() > 0 {
            self.disk.run_task(BackgroundTask::Dispatch);
        }
        self.disk.probe(self.now(ctx));
        self.misremember(ctx);
        self.event(ctx, ReplicaEvent::Tick);
        self.tick_slave(ctx);
        self.pump(ctx);
        let now = self.now(ctx);
        let Some(it) = &mut self.process else { return };
        it.service.embedded.requests.on_tick();
        it.service.tasks.advance(now);
        it.caught_up = if it.leads() && it.service.embedded.has_caught_up() { it.caught_up + 1 } else { 0 };
    }

    /// Lets the files expire that end at or below `needed_from`, and deletes them as the broker does.
    pub fn expire(&mut self, ctx: &mut SimContext, needed_from: Offset) {
        self.wake(ctx);
        self.disk.age_files(needed_from);
        let Some(it) = &mut self.process else { return };
        let slaves = it.links.as_ref().map(Links::status).unwrap_or_default();
        let (begin, needed) = (self.disk.begin(), slaves.iter().map(|it| it.transfer_offset).min());
        it.service.embedded.replication().set_status(HaStatus { slaves, ..HaStatus::default() });
        let space = if ctx.is(Mutant::ExpiresUncopiedFiles) { FreeSpace::Scarce } else { FreeSpace::Enough };
        let cleaned = it.service.tasks.enter(|| it.service.embedded.clean(ctx.wall(self.node), space));
        match cleaned {
            Ok(0) => {}
            Ok(_) => ctx.say(self.node, format_args!("deletes expired files: its log begins at {}", self.disk.begin())),
            Err(why) => ctx.say(self.node, format_args!("cannot delete expired files: {}", self.disk.told(&why))),
        }
        if let Some(needed) = needed.map(|it| it.max(begin)).filter(|it| *it < self.disk.begin()) {
            self.fails(ctx, "S14", format_args!("deletes byte {needed}, which a connected slave has yet to copy"));
        }
    }

    /// Whether a master has moved back the consumer offsets that were beyond its queues' ends.
    fn offsets_are_corrected(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.caught_up > CORRECTED_TICKS) && self.disk.dispatch_behind() <= 0
    }

    /// For a planted bug: forgets a newer promise, so that the replica accepts this view.
    fn forget_promise(&mut self, ctx: &mut SimContext, view: &BrokerSetView) {
        let (config, epoch) = (replica_config(ctx, self.node), view.epoch);
        let Some(it) = &mut self.process else { return };
        let replica = it.replica.as_ref().filter(|it| it.mastership().is_none());
        if replica.is_some_and(|it| epoch < it.promise().epoch) {
            let promise = Promise { epoch: epoch.previous(), master: None };
            it.replica = Some(Box::new(Replica::new(config, it.published.clone(), promise)));
            let me = it.id();
            self.event(ctx, ReplicaEvent::Identified(me));
            // The new replica has not registered, and would ignore a notification.
            self.event(ctx, ReplicaEvent::Answered(ControllerRequest::Poll, ControllerAnswer::View(view.clone())));
        }
    }

    /// Tells the service and the checks what this replica would report at a handshake.
    fn tell_history(&self, ctx: &mut SimContext) {
        if let Some(it) = &self.process {
            it.service.embedded.replication().set_epochs(self.disk.epochs.clone());
        }
        ctx.truth(self.set).says(self.index, self.disk.epochs.entries(), &self.disk.records, &self.disk.authors);
    }

    fn close_links(&mut self, ctx: &mut SimContext) {
        let Some(it) = &mut self.process else { return };
        if let Some(links) = it.links.take() {
            links.close_all(ctx, self.node);
        }
        if ctx.is(Mutant::KeepsOldLink) {
            return;
        }
        if let Some(conn) = it.following.take().and_then(|it| it.conn) {
            ctx.close(conn, self.node);
        }
    }

    // ---- disk

    /// With synchronous flush, starts a flush unless one is under way. One flush serves many appends.
    fn flush_soon(&mut self, ctx: &mut SimContext) {
        let end = self.disk.end();
        let Some(it) = &mut self.process else { return };
        if ctx.profile.sync_flush && !it.flushing && self.disk.flushed < end {
            it.flushing = true;
            let took = ctx.rng.between(200, ctx.profile.fsync_us);
            self.disk.store().count_sync(took / 1_000);
            ctx.timer(self.node, took, Timer::Flushed);
        }
    }

    fn set_confirm(&mut self, ctx: &mut SimContext, offset: Offset) {
        self.disk.set_confirm(offset);
        let (master, confirm) = (self.leads(), self.disk.confirm);
        ctx.truth(self.set).confirms(self.index, master, confirm);
    }
}

impl Broker {
    /// Whether none of this broker's proposals is undecided.
    pub fn is_set_certain(&self) -> bool {
        let mastership = self.process.as_ref().and_then(|it| it.mastership());
        mastership.is_none_or(|it| it.1.in_sync().is_certain())
    }

    /// Returns the boot id of the running process.
    /// How many queues a topic has, as far as this broker knows.
    pub fn queues_of(&self, topic: &str) -> Option<i32> {
        let settings = self.process.as_ref()?.service.embedded.catalog().settings();
        settings.topics.config(topic).map(|it| it.read_queue_nums)
    }

    pub fn boot_id(&self) -> Option<&str> {
        self.process.as_ref().map(|it| &*it.boot_id)
    }

    pub fn identity(&self) -> Option<BrokerId> {
        match self.disk.identity {
            Identity::Known(id) => Some(id),
            _ => None,
        }
    }
}
