//! Delays an automatic election for two reasons: another controller still hears the master, or the master has changed
//! too often lately. An operator's elections do not wait, and no delay lasts for ever (S14).

use super::{Liveness, MonitoredSet, Output, Settings};
use crate::replicas::Cause;
use crate::replicas::explain::ElectionDelay;
use proto::{BrokerId, Millis};
use std::cmp::Reverse;

/// The first and the longest wait of a set whose master changes too often. Each further change doubles the wait.
const BACKOFF_FIRST: Millis = 10_000;
const BACKOFF_LONGEST: Millis = 300_000;
/// An election waits this long for the other controllers' answers, and relies on them for this long.
const ANSWER_VALID_FOR: Millis = 500;

/// A controller offers its leadership again after so many times the longest wait for an election. An offer that fails
/// costs it the leadership, and the next leader waits anew. So the offers must pause until an election is held (S14).
const WAITS_BETWEEN_OFFERS: Millis = 3;
/// How long the count of the masters that this controller hears is valid. Thousands of inquiries may come at once.
const COUNT_VALID_FOR: Millis = 100;

/// Another controller that has heard the master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndirectHeartbeat {
    /// How long ago it heard the master, in milliseconds.
    pub ago: Millis,
    /// The controller's address.
    pub by: String,
    /// How many masters that controller hears, or 0 if it does not say.
    pub masters: usize,
}

/// What the other controllers say about a master that this one does not hear.
#[derive(Clone, Debug, Default)]
pub(super) struct IndirectCheck {
    /// When the master's silence was first noticed.
    since: Option<Millis>,
    state: IndirectCheckState,
}

#[derive(Clone, Debug, Default)]
enum IndirectCheckState {
    #[default]
    None,
    Asked(Millis),
    /// This controller has heard the master. Ask again when the master's timeout is over there as well.
    Heard {
        by: String,
        until: Millis,
    },
    NotHeard(Millis),
}

/// How long a set's automatic elections wait, and until when.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ElectionBackoff {
    length: Millis,
    pub(super) until: Millis,
    /// When the newest change that counts was proposed, by the wall clock of the leader at that time.
    counted_ms: i64,
}

impl Liveness {
    /// What delays the elections of this set, for operators to see.
    pub fn waiting(&self, now: Millis, broker_set: &str) -> ElectionDelay {
        let Some(set) = self.sets.get(broker_set) else { return ElectionDelay::default() };
        let hearer = match &set.indirect_check.state {
            IndirectCheckState::Heard { by, until } if now < *until => Some(by.clone()),
            _ => None,
        };
        let paused = set.view.paused_until_ms;
        ElectionDelay {
            backoff_ms: set.election_backoff.until.checked_sub(now).filter(|it| *it > 0),
            heard_by: hearer,
            preferred: set.next_failback(now, &self.settings),
            paused_until_ms: Some(paused).filter(|it| it.saturating_sub(self.settings.wall_ahead) > now as i64),
        }
    }

    /// Why a broker's request for an election has to wait. `None` if the master is alive, or if nothing delays
    /// elections.
    pub fn election_delay(&self, now: Millis, broker_set: &str) -> Option<String> {
        if let Some(why) = self.doubts_about_history(now, broker_set) {
            return Some(why);
        }
        let view = self.view(broker_set)?;
        if view.master.is_some_and(|id| self.is_alive(now, broker_set, id)) {
            return None;
        }
        let ElectionDelay { backoff_ms, heard_by: hearer, .. } = self.waiting(now, broker_set);
        let backoff = backoff_ms.map(|ms| {
            format!("the master of {broker_set} changed too often: elections that nobody chose wait for {ms} ms more")
        });
        let hearer = hearer.map(|by| format!("controller {by} still hears the master of {broker_set}"));
        let asked = self.sets.get(broker_set).filter(|it| it.has_open_check(now, &self.settings));
        let asked = asked.map(|_| {
            format!("the master of {broker_set} has gone silent: the other controllers are asked whether they hear it")
        });
        hearer.or(backoff).or(asked)
    }

    /// How long ago, in milliseconds, this controller had a healthy heartbeat of a replica. Another controller asks for
    /// this if it does not hear the replica. A replica with damage still takes writes, so all its heartbeats count.
    pub fn silent_for(&self, now: Millis, broker_set: &str, id: BrokerId) -> Option<Millis> {
        let status = self.status(broker_set, id).filter(|it| !it.is_proven_dead())?;
        let last = if status.impairments.has_damage { status.heard } else { status.healthy };
        last.map(|it| now.saturating_sub(it))
    }

    /// Counts a change of master. If there were too many, further elections wait.
    pub(super) fn back_off(&mut self, now: Millis, broker_set: &str, out: &mut Vec<Output>) {
        let Some(set) = self.sets.get_mut(broker_set) else { return };
        let flapping = set.count_changes(now, &self.settings);
        let wait = set.election_backoff.length;
        let alarm = flapping.filter(|_| self.leading_since.is_some());
        out.extend(alarm.map(|changes| Output::Flapping { broker_set: broker_set.to_owned(), changes, wait }));
    }

    pub(super) fn on_indirect_check(
        &mut self,
        now: Millis,
        broker_set: &str,
        id: BrokerId,
        heard: Vec<IndirectHeartbeat>,
        out: &mut Vec<Output>,
    ) {
        let set = self.sets.get_mut(broker_set).filter(|it| it.view.master == Some(id));
        let hearer = set.and_then(|it| it.on_indirect_check(now, id, heard));
        out.extend(hearer.and_then(|it| self.hand_over(now, it)));
        self.reconcile(now, broker_set, out);
    }

    /// Offers the leadership to a controller that hears a master which only this one does not hear. The master then
    /// stays. That controller must hear more masters, so that the leadership never goes back and forth.
    fn hand_over(&mut self, now: Millis, hearer: IndirectHeartbeat) -> Option<Output> {
        self.leading_since?;
        let pause = WAITS_BETWEEN_OFFERS * (self.settings.indirect_check_wait + self.settings.default_timeout);
        let tried = self.handed_over.is_some_and(|it| now < it + pause);
        if tried || hearer.masters <= self.masters_heard(now) {
            return None;
        }
        self.handed_over = Some(now);
        Some(Output::TransferLeadership { to: hearer.by })
    }

    /// How many masters this controller hears itself.
    pub fn masters_heard(&self, now: Millis) -> usize {
        let (valid_until, count) = self.hears.get();
        if now < valid_until {
            return count;
        }
        let hears = |it: &&MonitoredSet| {
            it.view.master.is_some_and(|id| it.is_alive(now, None, id)) || it.has_damaged_master(now)
        };
        let count = self.sets.values().filter(hears).count();
        self.hears.set((now + COUNT_VALID_FOR, count));
        count
    }
}

impl MonitoredSet {
    /// Whether an election waits for the other controllers' answers about a silent master. It does not wait if the
    /// master is proven dead (S6). It waits for `indirect_check_wait` at most, because a master that its leader cannot
    /// hear is of no use.
    pub(super) fn awaits_indirect_check(
        &mut self,
        now: Millis,
        cause: &Cause,
        settings: &Settings,
        out: &mut Vec<Output>,
    ) -> bool {
        let Some(id) = self.view.master.filter(|_| matches!(cause, Cause::HeartbeatExpired { .. })) else {
            return false;
        };
        let since = *self.indirect_check.since.get_or_insert(now);
        if now >= since + settings.indirect_check_wait {
            return false;
        }
        match &self.indirect_check.state {
            IndirectCheckState::Asked(at) if now < at + ANSWER_VALID_FOR => return true,
            IndirectCheckState::Heard { until, .. } if now < *until => return true,
            IndirectCheckState::Asked(_) => return false,
            IndirectCheckState::NotHeard(at) if now < at + ANSWER_VALID_FOR => return false,
            IndirectCheckState::None | IndirectCheckState::Heard { .. } | IndirectCheckState::NotHeard(_) => {}
        }
        self.indirect_check.state = IndirectCheckState::Asked(now);
        out.push(Output::CheckIndirectly { broker_set: self.view.name.clone(), id });
        true
    }

    /// Notes the answers, and returns a controller that hears the master well, if there is one. A controller whose last
    /// heartbeat is older than half the timeout does not hear it well: the master may have just gone silent for all.
    fn on_indirect_check(
        &mut self,
        now: Millis,
        id: BrokerId,
        heard: Vec<IndirectHeartbeat>,
    ) -> Option<IndirectHeartbeat> {
        let timeout = self.statuses.get(&id).map_or(0, |it| it.timeout);
        if !matches!(self.indirect_check.state, IndirectCheckState::Asked(_)) {
            return None;
        }
        let hears_well = |it: &IndirectHeartbeat| it.ago <= timeout / 2;
        let fresh = heard.into_iter().filter(|it| it.ago <= timeout);
        let hearer = fresh.max_by_key(|it| (hears_well(it), it.masters, Reverse(it.ago)));
        self.indirect_check.state = match &hearer {
            Some(it) => IndirectCheckState::Heard { by: it.by.clone(), until: now + (timeout - it.ago) + 1 },
            None => IndirectCheckState::NotHeard(now),
        };
        hearer.filter(hears_well)
    }

    /// Whether the other controllers' answers about a silent master are still to come.
    fn has_open_check(&self, now: Millis, settings: &Settings) -> bool {
        let Some(status) = self.view.master.and_then(|it| self.statuses.get(&it)) else { return false };
        let is_over = self.indirect_check.since.is_some_and(|it| now >= it + settings.indirect_check_wait);
        let is_open = match self.indirect_check.state {
            IndirectCheckState::None => true,
            IndirectCheckState::Asked(at) => now < at + ANSWER_VALID_FOR,
            IndirectCheckState::Heard { .. } | IndirectCheckState::NotHeard(_) => false,
        };
        settings.indirect_check_wait > 0 && !is_over && is_open && !status.is_proven_dead() && status.stalled.is_none()
    }

    /// When to ask the other controllers again.
    pub(super) fn indirect_check_due(&self, settings: &Settings) -> Option<Millis> {
        let end = self.indirect_check.since? + settings.indirect_check_wait;
        match &self.indirect_check.state {
            IndirectCheckState::Asked(at) => Some((at + ANSWER_VALID_FOR).min(end)),
            IndirectCheckState::Heard { until, .. } => Some((*until).min(end)),
            IndirectCheckState::None | IndirectCheckState::NotHeard(_) => None,
        }
    }

    /// Whether half of the allowed changes are used up. Wrong suspicions must leave the rest for real failures.
    pub(super) fn is_near_backoff(&self, now: Millis, settings: &Settings) -> bool {
        let recent = self.view.automatic_elections.values().filter(|it| **it > window_begin_ms(now, settings));
        settings.flap_changes > 0 && 2 * recent.count() >= settings.flap_changes
    }

    /// The number of recent changes, if the master has changed too often. The elections are part of the replicated
    /// state, so the next leader counts the same.
    pub(super) fn count_changes(&mut self, now: Millis, settings: &Settings) -> Option<usize> {
        let begin_ms = window_begin_ms(now, settings);
        let recent = self.view.automatic_elections.values().filter(|at_ms| **at_ms > begin_ms);
        let (changes, newest_ms) = (recent.clone().count(), *recent.max()?);
        // Views also change when a master restarts, is cleared or hands over. That must not prolong the wait.
        if newest_ms == self.election_backoff.counted_ms {
            return None;
        }
        // On the monotonic clock. It is negative if this process is younger. The previous leader's clock may have been
        // ahead.
        let last = newest_ms.saturating_sub(settings.wall_ahead).min(now as i64);
        let until = |wait: Millis| last.saturating_add_unsigned(wait).max(0) as Millis;
        let lately = self.election_backoff.length > 0 && until(0) <= self.election_backoff.until + settings.flap_window;
        if settings.flap_changes == 0 || !(changes >= settings.flap_changes || lately) {
            self.election_backoff = ElectionBackoff::default();
            return None;
        }
        let length = (self.election_backoff.length * 2).clamp(BACKOFF_FIRST, BACKOFF_LONGEST);
        self.election_backoff = ElectionBackoff { length, until: until(length), counted_ms: newest_ms };
        (now < until(length)).then_some(changes)
    }
}

/// From when on changes of master count. It is wall-clock time, because the elections may be older than this process.
fn window_begin_ms(now: Millis, settings: &Settings) -> i64 {
    (now as i64 + settings.wall_ahead).saturating_sub(settings.flap_window as i64)
}
