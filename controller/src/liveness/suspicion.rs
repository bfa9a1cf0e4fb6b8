//! Replaces a strict master before its heartbeat timeout, if nobody hears it (S5).
//!
//! ```text
//! trusted ──unusually silent──▶ witnesses asked ──none hears it──▶ confirmed ──▶ election of a slave that has said so
//!    ▲                                │ one does, or no slave answers: ask again later
//!    └───────────a heartbeat──────────┘
//! ```
//! The master's leases end before it is suspect, so a wrong suspicion costs only a change of master. In any doubt
//! nothing happens here, and the heartbeat timeout decides.

use super::pace::Detector;
use super::{Heartbeat, Liveness, MonitoredSet, Output, Profile, Settings};
use proto::{BrokerId, Millis};
use std::collections::BTreeMap;

/// A controller that misses a deadline by more than this has stood still, and so may have the master and its witnesses.
const STALL: Millis = 50;
/// It then suspects nobody for this long.
const AFTER_STALL: Millis = 1_000;
/// Time between two deadlines while the witnesses are asked, so that a stall shows.
const WATCH: Millis = 25;

/// A question to the other controllers and a set's in-sync slaves: do they hear its master?
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inquiry {
    pub broker_set: String,
    pub master: BrokerId,
    /// With their addresses.
    pub slaves: Vec<(BrokerId, String)>,
    pub began: Millis,
    /// How long a slave waits for the master, and how recently a controller must have heard it.
    pub wait: Millis,
}

/// The answers to an [`Inquiry`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Testimony {
    /// How long ago other controllers have heard the master.
    pub controllers: Vec<Millis>,
    /// The slaves that have answered, and whether they hear it.
    pub slaves: BTreeMap<BrokerId, bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InquiryResult {
    Heard,
    Silent,
    /// No slave has answered.
    Unknown,
}

impl Inquiry {
    /// How long a slave may take to answer.
    pub fn timeout(&self) -> Millis {
        2 * self.wait
    }

    pub fn result(&self, testimony: &Testimony) -> InquiryResult {
        if testimony.controllers.iter().any(|ago| *ago <= self.wait) || testimony.slaves.values().any(|hears| *hears) {
            return InquiryResult::Heard;
        }
        if testimony.slaves.is_empty() { InquiryResult::Unknown } else { InquiryResult::Silent }
    }
}

/// What this controller thinks of one mastership.
#[derive(Debug, Default)]
pub(super) struct Suspicion {
    detector: Detector,
    /// The silence after which the master is suspect. `None` if only its heartbeat timeout counts.
    pub(super) timeout: Option<Millis>,
    /// When the witnesses are asked next. All leases of this mastership from this controller have ended by then.
    ask_at: Millis,
    state: State,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Trusted,
    Asked(Millis),
    /// These slaves live, and do not hear the master either.
    Confirmed(Vec<BrokerId>),
}

impl Suspicion {
    /// Takes a heartbeat of the master, before that gets its lease. Returns whether the master has come under watch.
    pub(super) fn on_heartbeat(&mut self, now: Millis, heartbeat: &Heartbeat) -> bool {
        let was_watched = self.timeout.is_some();
        let pace = heartbeat.pace.filter(|_| heartbeat.profile == Profile::Strict);
        self.timeout = pace.map(|it| self.detector.on_heartbeat(now, it)).filter(|it| *it <= heartbeat.timeout / 2);
        self.ask_at = self.ask_at.max(now + self.timeout.unwrap_or(heartbeat.timeout));
        self.state = State::Trusted;
        self.timeout.is_some() && !was_watched
    }

    /// The slaves that have confirmed the master's silence.
    pub(super) fn witnesses(&self) -> &[BrokerId] {
        if let State::Confirmed(slaves) = &self.state { slaves } else { &[] }
    }
}

impl Liveness {
    /// The silence after which the set's master is suspect: at most its heartbeat timeout.
    pub fn suspicion_timeout(&self, broker_set: &str) -> Option<Millis> {
        let set = self.sets.get(broker_set)?;
        set.suspicion.timeout.or(set.statuses.get(&set.view.master?).map(|it| it.timeout))
    }

    pub(super) fn notice_stall(&mut self, now: Millis) {
        if self.next_due().is_some_and(|due| now > due + STALL) {
            self.suspects_from = now + AFTER_STALL;
        }
    }

    pub(super) fn on_testimony(&mut self, now: Millis, inquiry: &Inquiry, testimony: Testimony, out: &mut Vec<Output>) {
        let suspicion = self.sets.get_mut(&inquiry.broker_set).map(|it| &mut it.suspicion);
        let Some(suspicion) = suspicion.filter(|it| it.state == State::Asked(inquiry.began)) else { return };
        suspicion.state = match inquiry.result(&testimony) {
            InquiryResult::Silent => State::Confirmed(testimony.slaves.into_keys().collect()),
            InquiryResult::Heard | InquiryResult::Unknown => State::Trusted,
        };
        self.reconcile(now, &inquiry.broker_set, out);
    }
}

impl MonitoredSet {
    /// Asks the witnesses if the master is suspect, and drops answers that are out of date.
    pub(super) fn suspect(
        &mut self,
        now: Millis,
        leading_since: Millis,
        not_before: Millis,
        settings: &Settings,
    ) -> Option<Inquiry> {
        let (master, timeout) = self.view.master.zip(self.suspicion.timeout)?;
        // A new master is busy, and its pace is not known yet. Leases from another leader need not be awaited: a strict
        // master relies only on one that it gets after a consumer's question.
        let earliest = not_before.max(leading_since).max(self.master_changed + self.statuses.get(&master)?.timeout);
        if now < earliest || now >= self.suspicion.ask_at {
            self.suspicion.state = State::Trusted;
        }
        self.suspicion.ask_at = self.suspicion.ask_at.max(earliest);
        if now < self.suspicion.ask_at {
            return None;
        }
        self.suspicion.ask_at = now + timeout * 3 / 2;
        let slaves = self.view.replicas.iter().filter(|it| *it.0 != master && self.view.sync_state_set.contains(it.0));
        let slaves: Vec<_> = slaves.filter(|it| it.1.is_baton()).map(|(id, it)| (*id, it.address.clone())).collect();
        if slaves.is_empty() || !self.is_alive(now, None, master) || self.is_near_backoff(now, settings) {
            return None;
        }
        self.suspicion.state = State::Asked(now);
        Some(Inquiry { broker_set: self.view.name.clone(), master, slaves, began: now, wait: timeout / 2 })
    }

    pub(super) fn suspicion_due(&self, now: Millis) -> Option<Millis> {
        let due = if matches!(self.suspicion.state, State::Asked(_)) { now + WATCH } else { self.suspicion.ask_at };
        self.suspicion.timeout.and(Some(due)).filter(|it| *it > now)
    }
}
