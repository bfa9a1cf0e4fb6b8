//! What a controller knows of one replica's process.

use super::{Latencies, Pace, Probed, Settings};
use crate::replicas::{Impairments, Replica, newest_epoch};
use proto::release::{FormatVersion, Release};
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::BTreeSet;

/// Whether this controller's Raft lease was valid when the heartbeat arrived. Only then may it grant leases (S5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftLease {
    Held,
    NotHeld,
}

/// What a master waits for before it acknowledges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// Every member of the SyncStateSet has the message (S3). A deposed master then acknowledges nothing, with or
    /// without a lease.
    Strict,
    /// `inSyncReplicas` members have the message, and the lease is valid (S4). Replicas that do not report their
    /// profile count as relaxed.
    #[default]
    Relaxed,
}

/// BROKER_HEARTBEAT (904), decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker_set: String,
    pub id: BrokerId,
    pub connection: u64,
    pub address: String,
    pub timeout: Millis,
    /// `None` if the replica keeps to its own interval and timeout.
    pub pace: Option<Pace>,
    pub epoch: Epoch,
    /// The newest epoch that the replica has promised (S2), if it reports that.
    pub promised: Option<Epoch>,
    pub max_offset: Offset,
    pub confirm_offset: Offset,
    pub priority: i32,
    pub boot_id: Option<String>,
    /// `None` from RocketMQ's brokers.
    pub release: Option<Release>,
    /// The format version that the process has learnt from any controllers, or 0.
    pub remembered_version: FormatVersion,
    pub min_in_sync: Option<i32>,
    /// How long the disk has taken no write, if the replica reports it.
    pub disk_probe_age: Option<Millis>,
    /// Those that the replica itself knows of.
    pub impairments: Impairments,
    /// Where the log begins, if the replica reports it.
    pub min_offset: Option<i64>,
    /// `brokerZone`, if the replica reports it.
    pub zone: Option<String>,
    pub latencies: Latencies,
    /// `asyncLearner`: the replica must not become master.
    pub is_learner: bool,
    pub profile: Profile,
    pub raft_lease: RaftLease,
}

/// Shortest and longest wait between two probes of one address.
const PROBE_FIRST: Millis = 5;
const PROBE_LONGEST: Millis = 500;

/// A lease lasts this many tenths of the master's timeout. The rest covers drift between its clock and this
/// controller's (S5).
const LEASE_TENTHS: Millis = 9;
/// How often a live replica's addresses are tried until they have accepted a connection.
const REACH_EVERY: Millis = 10_000;
/// How long the first of these tries may take.
const REACH_WITHIN: Millis = 1_000;

/// The lease for a replica with this timeout, in milliseconds. A new leader that never heard the replica waits only for
/// the default timeout, so a lease is never longer (S5).
pub(super) fn lease_for(timeout: Millis, settings: &Settings) -> Millis {
    timeout.min(settings.default_timeout) * LEASE_TENTHS / 10
}

/// Whether a replica's addresses can be reached from this controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reachability {
    first_tried: Option<Millis>,
    tried: Option<Millis>,
    /// The addresses that have accepted a connection.
    accepted: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ProbeState {
    /// The replica is connected, or has no address whose refusal would prove anything.
    #[default]
    Idle,
    Wanted {
        at: Millis,
        backoff: Millis,
    },
    Waiting {
        backoff: Millis,
        attempt: u64,
    },
    /// The replica is proven dead (S6), until it sends a heartbeat.
    Refused,
}

/// The state of one replica. Offsets are those of its last heartbeat, and may go down: a truncated log is shorter than
/// before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// `None` if the connection has closed, or was never opened to this controller.
    pub connection: Option<u64>,
    pub heard: Option<Millis>,
    /// When the last heartbeat with a working disk arrived.
    pub(super) healthy: Option<Millis>,
    pub timeout: Millis,
    /// The longest lease that one of its heartbeats gets, in milliseconds.
    lease: Millis,
    pub address: String,
    pub epoch: Epoch,
    pub promised: Option<Epoch>,
    pub max_offset: Offset,
    pub confirm_offset: Offset,
    pub priority: i32,
    pub boot_id: Option<String>,
    /// `None` from RocketMQ's brokers.
    pub release: Option<Release>,
    pub min_in_sync: Option<i32>,
    /// How long the disk has taken no write, if that is too long.
    pub stalled: Option<Millis>,
    pub zone: Option<String>,
    pub latencies: Latencies,
    pub(super) is_learner: bool,
    /// Those that it has reported.
    pub(super) impairments: Impairments,
    pub(super) min_offset: Option<i64>,
    pub(super) profile: Profile,
    pub(super) probe: ProbeState,
    reach: Reachability,
    pub(super) notified: Millis,
    /// Number of the last probe.
    pub(super) attempts: u64,
}

impl Heartbeat {
    /// Whether the replica's disk has taken no write for too long (S14).
    pub(super) fn is_stalled(&self, settings: &Settings) -> bool {
        self.disk_probe_age.is_some_and(|age| age > settings.disk_stall)
    }
}

impl ReplicaStatus {
    /// A registered replica that this controller has not heard yet. It is suspect until it speaks.
    pub(super) fn unheard(now: Millis, address: &str, timeout: Millis) -> ReplicaStatus {
        ReplicaStatus {
            timeout,
            lease: timeout * LEASE_TENTHS / 10,
            address: address.to_owned(),
            epoch: Epoch::NONE,
            max_offset: -1,
            confirm_offset: -1,
            priority: i32::MAX,
            probe: ProbeState::Wanted { at: now, backoff: PROBE_FIRST },
            // The count does not begin with 0: if a replica is forgotten and added again, old answers must not fit.
            attempts: now,
            ..ReplicaStatus::default()
        }
    }

    /// Notes a heartbeat. True if the set must be reconciled: the replica was silent before, its disk has stalled or
    /// recovered, or it is slower or faster than it was.
    pub(super) fn on_heartbeat(&mut self, now: Millis, heartbeat: &Heartbeat, settings: &Settings) -> bool {
        let stalled = heartbeat.disk_probe_age.filter(|_| heartbeat.is_stalled(settings));
        let must_reconcile = self.connection.is_none()
            || self.is_quiet(now)
            || !self.is_fresh(now, None)
            || heartbeat.impairments.has_damage != self.impairments.has_damage
            || stalled.is_some() != self.stalled.is_some()
            || heartbeat.latencies.slowness() != self.latencies.slowness();
        *self = ReplicaStatus {
            connection: Some(heartbeat.connection),
            heard: Some(now),
            healthy: if stalled.is_none() { Some(now) } else { self.healthy },
            timeout: heartbeat.timeout.max(heartbeat.pace.map_or(0, Pace::least_timeout)),
            lease: lease_for(heartbeat.timeout, settings),
            address: heartbeat.address.clone(),
            epoch: heartbeat.epoch,
            promised: heartbeat.promised,
            max_offset: heartbeat.max_offset,
            confirm_offset: heartbeat.confirm_offset,
            priority: heartbeat.priority,
            boot_id: heartbeat.boot_id.clone(),
            release: heartbeat.release.clone(),
            min_in_sync: heartbeat.min_in_sync,
            stalled,
            zone: heartbeat.zone.clone(),
            latencies: heartbeat.latencies,
            is_learner: heartbeat.is_learner,
            impairments: heartbeat.impairments,
            min_offset: heartbeat.min_offset,
            profile: heartbeat.profile,
            probe: ProbeState::Idle,
            reach: std::mem::take(&mut self.reach),
            notified: self.notified,
            attempts: self.attempts,
        };
        must_reconcile
    }

    pub(super) fn on_closed(&mut self, now: Millis) {
        self.connection = None;
        self.probe = ProbeState::Wanted { at: now, backoff: PROBE_FIRST };
    }

    /// Notes the result of a probe. It counts only if the probe began after the connection closed. An older one says
    /// nothing about the process that has spoken since. A refusal before `proof_from` is checked again then.
    pub(super) fn on_probed(&mut self, now: Millis, (answered, result): (u64, Probed), proof_from: Millis) {
        let ProbeState::Waiting { backoff, attempt } = self.probe else { return };
        if answered != attempt {
            return;
        }
        self.probe = match result {
            Probed::Refused if now < proof_from => ProbeState::Wanted { at: proof_from, backoff },
            Probed::Refused => ProbeState::Refused,
            // Try again: a dying process may still listen for a moment, and an unreachable host may come back.
            Probed::Alive | Probed::Unknown => {
                ProbeState::Wanted { at: now + backoff, backoff: (backoff * 2).min(PROBE_LONGEST) }
            }
        };
    }

    /// Whether to check the replica's addresses now. If so, the next check is due later.
    pub(super) fn wants_to_reach(&mut self, now: Millis, registered: &Replica) -> bool {
        let lacks = registered.addresses().any(|it| !self.has_reached(it));
        let due = lacks && self.reach.tried.is_none_or(|it| now >= it + REACH_EVERY);
        if due {
            self.reach.first_tried.get_or_insert(now);
            self.reach.tried = Some(now);
        }
        due
    }

    pub(super) fn on_reached(&mut self, address: String) {
        self.reach.accepted.insert(address);
    }

    pub(super) fn has_reached(&self, address: &str) -> bool {
        self.reach.accepted.contains(address)
    }

    /// Whether this controller has tried to connect to the replica's address, and has never succeeded.
    pub(super) fn was_tried_in_vain(&self, now: Millis) -> bool {
        !self.has_reached(&self.address) && self.reach.first_tried.is_some_and(|it| now > it + REACH_WITHIN)
    }

    /// Probes the replica again if it has no connection. A new leader does this, because earlier results may be old.
    pub(super) fn probe_again(&mut self, now: Millis) {
        if self.connection.is_none() {
            self.probe = ProbeState::Wanted { at: now, backoff: PROBE_FIRST };
        }
    }

    pub(super) fn newest_epoch(&self) -> Epoch {
        newest_epoch(self.promised, self.epoch)
    }

    pub(super) fn is_proven_dead(&self) -> bool {
        self.probe == ProbeState::Refused
    }

    /// When the timeout is over. It counts from the last healthy heartbeat, or from when this controller became leader
    /// if that was later (S5).
    pub(super) fn expires(&self, leading_since: Option<Millis>) -> Option<Millis> {
        self.healthy.max(leading_since).map(|it| it + self.timeout)
    }

    /// Whether the replica counts as alive: its timeout is not over, and no probe has proved its death.
    pub(super) fn is_fresh(&self, now: Millis, leading_since: Option<Millis>) -> bool {
        !self.is_proven_dead() && self.expires(leading_since).is_some_and(|it| now <= it)
    }

    /// When the last lease ends that the replica may have got from this controller or the previous leader (S5).
    pub(super) fn lease_until(&self, leading_since: Option<Millis>) -> Option<Millis> {
        Some(self.healthy.max(leading_since)? + self.lease)
    }

    /// Like [`ReplicaStatus::lease_until`], with the margin for the drift of the replica's clock.
    pub(super) fn lease_surely_over(&self, leading_since: Millis) -> Millis {
        self.healthy.unwrap_or(0).max(leading_since) + (self.lease * 10).div_ceil(LEASE_TENTHS)
    }

    /// How many milliseconds are left of the lease that this controller may have granted.
    pub fn lease_left(&self, now: Millis) -> Option<Millis> {
        Some(self.lease_until(None)?.saturating_sub(now))
    }

    /// Whether this controller hears the replica, whatever its disk does. A learner does not count.
    pub(super) fn speaks(&self, now: Millis) -> bool {
        !self.is_learner && self.heard.is_some_and(|heard| now <= heard + self.timeout)
    }

    /// Whether more than half of the timeout has passed without a heartbeat.
    pub(super) fn is_quiet(&self, now: Millis) -> bool {
        self.heard.is_none_or(|it| now > it + self.timeout / 2)
    }

    /// Whether the replica may become master. This controller must hear it, and its disk must work.
    pub(super) fn is_electable(&self, now: Millis) -> bool {
        !self.is_learner && self.connection.is_some() && self.stalled.is_none() && self.is_fresh(now, None)
    }
}
