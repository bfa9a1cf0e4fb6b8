//! A connection of simulated brokers to one controller: it sends their heartbeats and reads the answers.
//!
//! Each frame is encoded once, and sent again as long as its contents are the same. The load should cost less than the
//! work that is measured.

use admin::mqbench::report::{latencies, record};
use bytes::BytesMut;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::BrokerHeartbeatRequest;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

/// The interval of heartbeats, unless the controller asks for another.
const EVERY: Duration = Duration::from_secs(1);
/// The default of `controllerHeartBeatTimeoutMills`.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a killed controller is tried again.
const RECONNECT: Duration = Duration::from_millis(100);

/// The latencies and lost answers of heartbeats, over all connections.
pub(super) struct HeartbeatLatency {
    took: Mutex<Histogram<u64>>,
    unanswered: AtomicU64,
}

impl HeartbeatLatency {
    pub(super) fn new() -> HeartbeatLatency {
        HeartbeatLatency { took: Mutex::new(latencies()), unanswered: AtomicU64::new(0) }
    }

    /// Returns the latencies since the last call, and how many heartbeats had no answer within their interval.
    pub(super) fn take(&self) -> (Histogram<u64>, u64) {
        (std::mem::replace(&mut *self.took.lock(), latencies()), self.unanswered.swap(0, Ordering::Relaxed))
    }
}

/// Whether the brokers of a host send heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeartbeatMode {
    Regular,
    /// Sends one more heartbeat at once, and then none. The connection stays open, as that of a hung host does.
    LastHeartbeat,
}

/// A replica as its heartbeats describe it.
pub(super) struct SimulatedReplica {
    pub(super) broker_set: String,
    pub(super) id: BrokerId,
    pub(super) address: String,
    pub(super) boot_id: String,
    /// `None`: the default, and the controller chooses the interval.
    pub(super) timeout: Option<Duration>,
    /// The newest master epoch of which the host was notified.
    pub(super) epoch: Arc<AtomicI32>,
    /// When the replica sent its last heartbeat to any controller, in microseconds since `ControllerConnection::since`.
    pub(super) last_heartbeat: Arc<AtomicU64>,
}

pub(super) struct ControllerConnection {
    pub(super) controller: String,
    pub(super) replicas: Vec<SimulatedReplica>,
    pub(super) heartbeat_mode: watch::Receiver<HeartbeatMode>,
    pub(super) latency: Arc<HeartbeatLatency>,
    pub(super) since: Instant,
}

/// The heartbeat of one replica on this connection.
struct PendingHeartbeat {
    frame: BytesMut,
    /// The epoch that `frame` contains.
    epoch: Epoch,
    sent: Option<Instant>,
    interval: Duration,
}

impl ControllerConnection {
    pub(super) async fn run(mut self) {
        loop {
            if let Ok(stream) = TcpStream::connect(&self.controller).await
                && stream.set_nodelay(true).is_ok()
            {
                // The connection ends when the controller is killed, and is then opened again.
                let _ended = self.speak(stream).await;
            }
            tokio::time::sleep(RECONNECT).await;
        }
    }

    async fn speak(&mut self, stream: TcpStream) -> std::io::Result<()> {
        let (mut input, mut output) = stream.into_split();
        let mut beats = self.replicas.iter().map(|_| PendingHeartbeat::default()).collect::<Vec<_>>();
        let mut buffer = BytesMut::with_capacity(4096);
        // As with real brokers, heartbeats begin at random times within a second.
        let mut due = Instant::now() + EVERY.mul_f64(rand::random::<f64>());
        let mut next = 0;
        loop {
            let speaks = *self.heartbeat_mode.borrow() == HeartbeatMode::Regular;
            tokio::select! {
                () = tokio::time::sleep_until(due), if speaks => {
                    if beats[next].sent.is_none() {
                        let frame = self.beat(&mut beats, next);
                        output.write_all(frame).await?;
                    } else {
                        // As a real broker does, the replica waits for the last answer before it sends more.
                        self.latency.unanswered.fetch_add(1, Ordering::Relaxed);
                    }
                    next = (next + 1) % beats.len();
                    due += beats[next].interval / beats.len() as u32;
                }
                read = input.read_buf(&mut buffer) => {
                    if read? == 0 {
                        return Ok(());
                    }
                    self.answers(&mut buffer, &mut beats)?;
                }
                changed = self.heartbeat_mode.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    for at in 0..beats.len() {
                        let frame = self.beat(&mut beats, at);
                        output.write_all(frame).await?;
                        let word = self.since.elapsed().as_micros() as u64;
                        self.replicas[at].last_heartbeat.fetch_max(word, Ordering::Relaxed);
                    }
                }
            }
        }
    }

    fn beat<'a>(&self, beats: &'a mut [PendingHeartbeat], at: usize) -> &'a [u8] {
        let (beat, replica) = (&mut beats[at], &self.replicas[at]);
        let epoch = Epoch(replica.epoch.load(Ordering::Relaxed));
        if beat.frame.is_empty() || beat.epoch != epoch {
            beat.frame.clear();
            beat.epoch = epoch;
            replica.heartbeat(at, epoch, beat.interval).encode(&mut beat.frame);
        }
        beat.sent = Some(Instant::now());
        &beat.frame
    }

    fn answers(&self, buffer: &mut BytesMut, beats: &mut [PendingHeartbeat]) -> std::io::Result<()> {
        while let Some(answer) = Frame::decode(buffer).map_err(std::io::Error::other)? {
            let beat = usize::try_from(answer.opaque).ok().and_then(|it| beats.get_mut(it));
            let sent = beat.and_then(|it| it.on_answer(&answer)).filter(|_| answer.code == response::SUCCESS);
            match sent {
                Some(sent) => record(&mut self.latency.took.lock(), sent.elapsed()),
                None => drop(self.latency.unanswered.fetch_add(1, Ordering::Relaxed)),
            }
        }
        Ok(())
    }
}

impl PendingHeartbeat {
    /// Adopts the interval that the controller asks for. Returns when the heartbeat was sent.
    fn on_answer(&mut self, answer: &Frame) -> Option<Instant> {
        let wanted = answer.ext.get("intervalMills").and_then(|it| it.parse().ok()).map(Duration::from_millis);
        if let Some(wanted) = wanted.filter(|it| *it != self.interval) {
            self.interval = wanted;
            self.frame.clear();
        }
        self.sent.take()
    }
}

impl Default for PendingHeartbeat {
    fn default() -> Self {
        PendingHeartbeat { frame: BytesMut::new(), epoch: Epoch(0), sent: None, interval: EVERY }
    }
}

impl SimulatedReplica {
    /// Returns the same heartbeat as a broker of Baton sends.
    fn heartbeat(&self, opaque: usize, epoch: Epoch, interval: Duration) -> Frame {
        // A replica with messages from before the first epoch would have to win the first election.
        let log_end = if epoch > Epoch(0) { 1 << 30 } else { 0 };
        let header = BrokerHeartbeatRequest {
            cluster_name: super::set::CLUSTER.to_owned(),
            broker_addr: self.address.clone(),
            broker_name: self.broker_set.clone(),
            broker_id: Some(self.id),
            epoch: Some(epoch),
            max_offset: Some(log_end),
            confirm_offset: Some(log_end),
            heartbeat_timeout_mills: Some(self.timeout.unwrap_or(DEFAULT_TIMEOUT).as_millis() as i64),
            election_priority: None,
            boot_id: Some(self.boot_id.clone()),
            min_in_sync_replicas: Some(1),
            disk_probe_age_mills: Some(0),
            has_damage: None,
            is_full: None,
            lacks_nameserver: None,
            has_wrong_address: None,
            min_offset: Some(0),
            broker_zone: None,
            async_learner: None,
            promised_epoch: None,
            all_ack_in_sync_state_set: Some(true),
            interval_mills: self.timeout.is_none().then_some(interval.as_millis() as i64),
            round_trip_mills: self.timeout.is_none().then_some(0),
        };
        Frame { opaque: opaque as i32, ..Frame::request(request::BROKER_HEARTBEAT).with_header(&header) }
    }
}
