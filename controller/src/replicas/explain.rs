//! Describes a set's event log in words: one line for each event, and a paragraph that explains the state.
//!
//! Times are in UTC, so that the texts of several controllers can be compared with each other and with graphs.

use super::broker_set::BrokerSet;
use super::candidate::{Candidate, CandidateReport, CandidateResult, Eligibility};
use super::cause::{Cause, FAILED_DISK_AGE, MovedBy};
use super::elect::Order;
use super::event_log::{Event, EventKind, Operation, RoleChange, SetChangeCause};
use super::log_comparison::LogComparison;
use super::outcome::ids;
use jiff::Timestamp;
use proto::body::Slowness;
use proto::{BrokerId, Epoch};
use std::collections::BTreeSet;

/// What the leader knows at present of a replica's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaHealth {
    pub id: BrokerId,
    pub state: HealthState,
    /// What an election would compare, by its last heartbeat.
    pub candidate: Option<Candidate>,
    /// What is slow about it, if it is a spare.
    pub slowness: Slowness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthState {
    Alive,
    /// It is alive, but a disk has reached `diskSpaceWarningLevelRatio`. As master it serves only consumers.
    DiskFull,
    /// It is alive, but its disk has lost messages or consume queues. As master it still takes writes.
    Damaged,
    /// It is alive, but no nameserver registers it.
    NoNameserver,
    /// It is alive, but the leader cannot connect to its address, or another broker answers there.
    Unreachable,
    /// It is alive, and must not become master (`asyncLearner`).
    Learner,
    /// It counts as alive, but may not become master: it has no connection to the leader, or was not heard since that
    /// one leads.
    Presumed,
    /// It is the master, but has not begun the epoch that the controllers know.
    BehindEpoch {
        epoch: Epoch,
    },
    DiskStalled {
        probe_age_ms: u64,
    },
    /// Its connection has closed, and its address has refused another one. A new process may run there unheard.
    Gone,
    Silent {
        for_ms: Option<u64>,
    },
}

impl HealthState {
    pub(crate) fn is_electable(self) -> bool {
        matches!(self, Self::Alive | Self::DiskFull | Self::Damaged | Self::NoNameserver | Self::Unreachable)
    }
}

/// What delays the leader's elections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElectionDelay {
    /// How many milliseconds elections still wait, because the master changed too often.
    pub backoff_ms: Option<u64>,
    /// The controller that has heard the master within its timeout.
    pub heard_by: Option<String>,
    /// The end of an operator's pause that is not over yet (S10).
    pub paused_until_ms: Option<i64>,
    /// The replica that is preferred to the master, and in how many milliseconds it takes over.
    pub preferred: Option<(BrokerId, u64)>,
}

/// The replicated state has no users and addresses of operators.
const WHO: &str = "; the controllers' audit log says who";

/// Formats a wall-clock time, as in `2026-11-21 12:03:07.120`.
pub fn time(millis: i64) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(at) => at.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
        Err(_) => millis.to_string(),
    }
}

/// Describes one event, with the phases of a change of master.
pub fn describe_event(event: &Event) -> String {
    let phases = if let EventKind::Role(it) = &event.what { phases(it) } else { String::new() };
    describe(&event.what) + &phases
}

pub fn describe(event: &EventKind) -> String {
    match event {
        EventKind::Role(it) => {
            let from = or_none(it.from);
            let change = match it.to {
                Some(to) => {
                    format!("master {from} -> {to}, epoch {}, SyncStateSet {}", it.epoch, ids(&it.sync_state_set))
                }
                None => format!("master {from} -> none, epoch {}", it.epoch),
            };
            let unclean = if it.is_unclean() { " UNCLEAN: acknowledged messages may be lost." } else { "" };
            format!("{change}: {}.{unclean}{}", cause_text(&it.cause, it.from), losers(it))
        }
        EventKind::SyncStateSet { before, after, epoch, trigger } => {
            format!("SyncStateSet {} -> {}, epoch {epoch}: {}", ids(before), ids(after), trigger_text(*trigger))
        }
        EventKind::Drain { id } => format!("replica {id} drained: an operator keeps mastership away from it"),
        EventKind::Undrain { id } => format!("replica {id} not drained any more"),
        EventKind::Freeze { id, until_ms } => format!("replica {id} frozen by an operator until {}", time(*until_ms)),
        EventKind::Thaw { id } => format!("replica {id} thawed by an operator"),
        EventKind::Retire { id } => format!("replica {id} removed by an operator: it may not join again"),
        EventKind::Unretire { id } => format!("replica {id} may join again"),
        EventKind::Pause { until_ms } => format!("an operator paused automatic elections until {}", time(*until_ms)),
        EventKind::Resume {} => "an operator ended the pause of automatic elections".to_owned(),
        EventKind::Refused { operation, by, why, times, last_ms, .. } => {
            let by = by.map(|it| format!(" of replica {it}")).unwrap_or_default();
            let often = if *times > 1 { format!(" ({times} times, last {})", time(*last_ms)) } else { String::new() };
            format!("{}{by} refused: {why}{often}", operation_text(*operation))
        }
    }
}

/// Explains the state of a set at `at_ms`, and how it came about. `None`: now.
pub fn explain(set: &BrokerSet, at_ms: Option<i64>, now: &[ReplicaHealth], waiting: &ElectionDelay) -> String {
    let (events, until) = (&set.events.events, at_ms.unwrap_or(i64::MAX));
    let before = events.iter().rev().filter(|it| it.at_ms <= until);
    let role = before.clone().find_map(|it| match &it.what {
        EventKind::Role(change) => Some((it.index, change)),
        _ => None,
    });
    let mut parts = Vec::new();
    let is_served = is_served(set, now);
    if at_ms.is_none() && !is_served {
        parts.push(format!("Nobody can write to {} now.", set.name));
    } else if at_ms.is_none() && now.iter().any(|it| Some(it.id) == set.master && it.state == HealthState::DiskFull) {
        let advice = "Free some room there, or use `mqadmin switchover` if another replica has room.";
        parts.push(format!("Nobody can write to {} now: its master's disk is too full. {advice}", set.name));
    } else if at_ms.is_none() && set.is_below_min() {
        parts.push(format!(
            "Nobody can write to {} now: {} in sync, and minInSyncReplicas is {}. {}",
            set.name,
            set.sync_state_set.len(),
            set.minimum(),
            cure_below_min(set, now)
        ));
    }
    // A dead master is described in the past tense.
    let verb = if at_ms.is_some() || set.master.is_some() && !is_served { "had" } else { "has" };
    match role {
        Some((_, change)) => parts.push(decision(set, change, verb)),
        None if set.master_epoch == Epoch::ZERO => parts
            .push(format!("{} has never had a master: no registered replica has asked for an election yet.", set.name)),
        None if set.events.role_changes().any(|it| it.cause == Cause::First) => {
            parts.push(format!("{} had no master yet.", set.name));
        }
        None => parts.push(format!("What happened to {} before that is no longer remembered.", set.name)),
    }
    let mut since = before.take_while(|it| role.is_none_or(|(index, _)| it.index > index));
    let refused = since.find(|it| matches!(it.what, EventKind::Refused { .. }));
    parts.extend(refused.map(|it| format!("Since then, at {}: {}.", time(it.at_ms), describe_event(it))));
    match at_ms {
        Some(at) => {
            parts.extend(orders(set, at));
            parts.push(next(set, at));
        }
        None => parts.push(current_state(set, now, waiting)),
    }
    parts.join("\n") + "\n"
}

fn cure_below_min(set: &BrokerSet, now: &[ReplicaHealth]) -> String {
    let mut outside = now.iter().filter(|it| it.state == HealthState::Alive && !set.sync_state_set.contains(&it.id));
    if set.sync_state_set.len() + outside.clone().count() < set.minimum() {
        return "Start the replicas that are dead.".to_owned();
    }
    let waits = "The other replicas have to catch up. If they cannot reach the master,";
    match outside.find(|it| set.eligible.contains(&it.id)) {
        Some(it) => format!(
            "{waits} `mqadmin electMaster -a CONTROLLERS -c {} -bn {} -b {}` replaces it without a loss.",
            set.cluster, set.name, it.id
        ),
        None => format!("{waits} their logs say why."),
    }
}

/// Whether the set has a master that serves, as far as the leader knows.
fn is_served(set: &BrokerSet, now: &[ReplicaHealth]) -> bool {
    use HealthState::{Learner, Presumed};
    let life = now.iter().find(|it| Some(it.id) == set.master).map(|it| it.state);
    set.master.is_some() && life.is_none_or(|it| it.is_electable() || matches!(it, Learner | Presumed))
}

fn decision(set: &BrokerSet, change: &RoleChange, verb: &str) -> String {
    let since = time(change.proposed_ms);
    let mut text = match change.to {
        Some(id) => {
            let address = set.replicas.get(&id).map(|it| format!(" ({})", it.address)).unwrap_or_default();
            format!("{} {verb} broker {id}{address} as master at epoch {} since {since} UTC", set.name, change.epoch)
        }
        None => format!("{} {verb} no master since {since} UTC", set.name),
    };
    text += &format!(", because {}.", cause_text(&change.cause, change.from));
    if let Some(id) = change.to {
        text += &match change.eligibility {
            Some(Eligibility::InSync | Eligibility::FormerMember) if follows_restore(set, change) => format!(
                " Broker {id} was in sync as far as the controllers knew. They had begun a new group \
                 (force-new-cluster), and may have missed later changes: acknowledged messages may be lost."
            ),
            eligibility => format!(" {}", eligibility_text(id, eligibility)),
        };
        text += &format!(" The SyncStateSet became {}.", ids(&change.sync_state_set));
    }
    text + &losers(change) + &phases(change)
}

/// Whether no master has served between the beginning of a new group of controllers and this change.
fn follows_restore(set: &BrokerSet, change: &RoleChange) -> bool {
    let Some(restored) = set.restored_epoch.filter(|it| *it < change.epoch) else { return false };
    let is_between = |it: &RoleChange| it.to.is_some() && (restored..change.epoch).contains(&it.epoch);
    let mut since =
        set.events.events.iter().skip_while(|it| !matches!(&it.what, EventKind::Role(it) if is_between(it)));
    // Only the leader of that time knows when a master began. But all know that one has changed its set.
    let has_served = |it: &EventKind| match it {
        EventKind::Role(it) if it.epoch >= change.epoch => Some(false),
        EventKind::Role(it) => it.promoted_ms.map(|_| true),
        EventKind::SyncStateSet { trigger: SetChangeCause::Master { .. } | SetChangeCause::Slow { .. }, .. } => {
            Some(true)
        }
        _ => None,
    };
    since.find_map(|it| has_served(&it.what)) != Some(true)
}

/// Why the winner was allowed to become master.
fn eligibility_text(id: BrokerId, eligibility: Option<Eligibility>) -> String {
    match eligibility {
        Some(Eligibility::First) => format!("Broker {id} was the first to ask."),
        Some(Eligibility::FormerMember) => {
            format!("Broker {id} had left the SyncStateSet, but nothing was acknowledged since: it lacks nothing.")
        }
        Some(Eligibility::NewestLog) => {
            format!("Broker {id} had the newest, longest log of those alive.")
        }
        Some(Eligibility::Unclean) => format!(
            "Broker {id} was NOT known to be in sync: the election was unclean, \
             acknowledged messages may be lost."
        ),
        Some(Eligibility::InSync) | None => {
            format!("Broker {id} was in the SyncStateSet, so it had every acknowledged message.")
        }
    }
}

fn losers(change: &RoleChange) -> String {
    let lost = change.candidates.iter().filter(|it| it.result != CandidateResult::Won);
    lost.map(|it| format!(" Broker {}{}: {}.", it.id, log(it), result_text(it, change.from))).collect()
}

fn log(report: &CandidateReport) -> String {
    match report.epoch.zip(report.max_offset) {
        Some((epoch, end)) if epoch < Epoch::ZERO && end <= 0 => " (it has reported no log)".to_owned(),
        Some((epoch, end)) if epoch < Epoch::ZERO => format!(" (log without an epoch, end {end})"),
        Some((epoch, end)) => format!(" (log epoch {epoch}, end {end})"),
        None => String::new(),
    }
}

fn result_text(report: &CandidateReport, from: Option<BrokerId>) -> &'static str {
    match report.result {
        CandidateResult::Won => "elected",
        CandidateResult::NotAlive if from == Some(report.id) => "the old master",
        CandidateResult::NotAlive => "not alive",
        CandidateResult::NotElectable => "not connected to the leader, or its disk takes no writes",
        CandidateResult::NotDesignated => "another one was chosen",
        CandidateResult::NotInSync => "not in the SyncStateSet, it may lack acknowledged messages",
        CandidateResult::LowerPriority => "the other's brokerElectionPriority is smaller",
        CandidateResult::Frozen => "frozen by an operator",
        CandidateResult::Drained => "drained by an operator",
        CandidateResult::Impaired(impairment) => impairment.text(),
        CandidateResult::OlderEpoch => "its log ends in an older epoch",
        CandidateResult::ShorterLog => "its log is shorter",
        CandidateResult::OlderTables => "its topics and groups may be older",
        CandidateResult::SameZone => "as good, but in the old master's zone",
        CandidateResult::LargerId => "as good, but its id is larger",
    }
}

fn cause_text(cause: &Cause, from: Option<BrokerId>) -> String {
    let master = from.map_or("the master".to_owned(), |it| format!("broker {it}"));
    match cause {
        Cause::First => "the set had none before".to_owned(),
        Cause::Requested { by } => format!("broker {by} asked while no master was alive"),
        Cause::Designated { id } => format!("an operator chose broker {id} (electMaster){WHO}"),
        Cause::ConnectionClosedAndRefused => {
            format!("the process of {master} was gone (its connection closed and its address refused another)")
        }
        Cause::HeartbeatExpired { silent_ms } => format!("{master} was not heard for {silent_ms} ms"),
        Cause::DiskStalled { probe_age_ms } if *probe_age_ms >= FAILED_DISK_AGE => {
            format!("the disk of {master} is damaged or takes no writes any more")
        }
        Cause::DiskStalled { probe_age_ms } => {
            format!("the disk of {master} had taken no write for {probe_age_ms} ms")
        }
        Cause::Restarted => format!("{master} restarted, which ends its term"),
        Cause::NoMaster => "there was none, and a replica that may be one was alive".to_owned(),
        Cause::InSyncUnknown => {
            "the controllers did not know which replica had every acknowledged message: the one with \
                                 the newest log leads"
                .to_owned()
        }
        Cause::Cleaned => format!("an operator erased {master} (cleanBrokerMetadata){WHO}"),
        Cause::Switchover { drained_to, by } => {
            let asked = match by {
                MovedBy::Operator => "an operator moved it (switchover)".to_owned(),
                MovedBy::Drain => format!("an operator drained {master}"),
                MovedBy::Stop => format!("{master} was told to stop"),
                MovedBy::Unknown => "it was moved as planned".to_owned(),
            };
            let who = if matches!(by, MovedBy::Operator | MovedBy::Drain) { WHO } else { "" };
            format!("{asked}, after the successor had the whole log (up to {drained_to}){who}")
        }
        Cause::Preferred { drained_to } => {
            format!("it returned to the preferred replica, after that one had the whole log (up to {drained_to})")
        }
        Cause::Slow { drained_to, slowness } => {
            format!("{master} was slow ({slowness}), and its successor had the whole log (up to {drained_to})")
        }
    }
}

fn trigger_text(trigger: SetChangeCause) -> String {
    match trigger {
        SetChangeCause::Master { id } => format!("master {id} asked"),
        SetChangeCause::Slow { id, slowness } => {
            let why = slowness.map_or_default(|slowness| format!(" ({slowness})"));
            format!("broker {id} was slow{why}, and goes on copying as a spare")
        }
        SetChangeCause::ProofOfDeath => "the removed replica's process has ended".to_owned(),
        SetChangeCause::UncleanRestart { id } => {
            format!("broker {id} restarted and may have lost bytes it had acknowledged")
        }
        SetChangeCause::Withdrawn { id } => {
            format!("broker {id} could not begin its epoch, so the set is as before its election")
        }
        SetChangeCause::Cleaned => "an operator erased a replica".to_owned(),
        SetChangeCause::Election => "an election".to_owned(),
        SetChangeCause::Other => "another change".to_owned(),
    }
}

fn operation_text(operation: Operation) -> &'static str {
    match operation {
        Operation::BrokerId => "broker id",
        Operation::Registration => "registration",
        Operation::Election => "election",
        Operation::SyncStateSet => "SyncStateSet",
        Operation::Cleaning => "cleaning",
        Operation::Draining => "draining",
        Operation::Removal => "removal",
        Operation::Switchover => "switchover",
        Operation::Other => "request",
    }
}

/// The phases of a change, as in ` Seen 12:03:07.100, proposed +3 ms, committed +9 ms, acting +22 ms.` Empty if there
/// is no new master.
fn phases(change: &RoleChange) -> String {
    let RoleChange { to: Some(_), detected_ms, proposed_ms, committed_ms, promoted_ms, .. } = change else {
        return String::new();
    };
    let phases = [("proposed", Some(*proposed_ms)), ("committed", *committed_ms), ("acting", *promoted_ms)];
    let after = |(name, at): (&str, Option<i64>)| Some(format!(", {name} +{} ms", (at? - detected_ms).max(0)));
    format!(" Seen {}{}.", time(*detected_ms), phases.into_iter().filter_map(after).collect::<String>())
}

/// The operators' orders that were in force at the time `at`.
fn orders(set: &BrokerSet, at: i64) -> Option<String> {
    let (mut drained, mut paused) = (BTreeSet::new(), None);
    for event in set.events.events.iter().take_while(|it| it.at_ms <= at) {
        match event.what {
            EventKind::Drain { id } => drop(drained.insert(id)),
            EventKind::Undrain { id } => drop(drained.remove(&id)),
            EventKind::Pause { until_ms } => paused = Some(until_ms),
            EventKind::Resume {} => paused = None,
            _ => {}
        }
    }
    let paused = paused
        .filter(|until| at < *until)
        .map(|until| format!("Automatic elections were paused by an operator until {} UTC.", time(until)));
    let drained = Some(drained).filter(|it| !it.is_empty()).map(|it| format!("Drained by an operator: {}.", ids(&it)));
    Some(paused.into_iter().chain(drained).collect::<Vec<_>>().join(" ")).filter(|it| !it.is_empty())
}

fn next(set: &BrokerSet, at: i64) -> String {
    let event = set.events.events.iter().find(|it| it.at_ms > at && matches!(it.what, EventKind::Role(_)));
    match event {
        Some(event) => format!("The next change came at {} UTC: {}", time(event.at_ms), describe_event(event)),
        None => "The master has not changed since.".to_owned(),
    }
}

/// Describes which replicas are alive, and what must happen if there is no master.
fn current_state(set: &BrokerSet, now: &[ReplicaHealth], waiting: &ElectionDelay) -> String {
    let mut text = String::from("Now:");
    for it in now {
        let member = match (set.sync_state_set.contains(&it.id), set.eligible.contains(&it.id)) {
            (true, _) => "in the SyncStateSet".to_owned(),
            (false, true) => "eligible".to_owned(),
            (false, false) if set.spares.contains(&it.id) => format!("a spare because {}", it.slowness),
            (false, false) => "not in the SyncStateSet".to_owned(),
        };
        let drained = if set.drained.contains(&it.id) { ", drained by an operator" } else { "" };
        text += &format!(" broker {} is {}, {member}{drained};", it.id, health_text(it.state));
    }
    text.pop();
    text.push('.');
    if let Some(controller) = &waiting.heard_by {
        text += &format!(" The leader does not hear the master, but controller {controller} does: no election yet.");
    }
    if let Some(until) = waiting.paused_until_ms {
        text += &format!(
            " An operator has paused automatic elections until {} UTC; `mqadmin resume` ends that.",
            time(until)
        );
    }
    if let Some(ms) = waiting.backoff_ms {
        text += &format!(
            " The master changed too often: automatic elections wait for {ms} ms more. `mqadmin electMaster` makes \
             one of {} master at once, if it is alive.",
            ids(&set.complete_replicas())
        );
    }
    if let Some((id, ms)) = waiting.preferred {
        text += &format!(" Broker {id} is preferred as master and takes over in {ms} ms if it stays in sync.");
    }
    if set.master.is_none() && set.master_epoch > Epoch::ZERO {
        text += &advice(set, now, waiting);
    }
    text
}

fn health_text(state: HealthState) -> String {
    match state {
        HealthState::Alive => "alive".to_owned(),
        HealthState::DiskFull => "alive but without room for sends (diskSpaceWarningLevelRatio)".to_owned(),
        HealthState::Damaged => "alive but cannot read some of its messages (its log names the cure)".to_owned(),
        HealthState::NoNameserver => "alive but registered with no nameserver (see its log)".to_owned(),
        HealthState::Unreachable => "alive but not reachable at its address (see its log and `brokerIP1`)".to_owned(),
        HealthState::Learner => "alive but never elected (asyncLearner=true)".to_owned(),
        HealthState::Presumed => "presumed alive but not connected to the leader".to_owned(),
        HealthState::DiskStalled { probe_age_ms } if probe_age_ms >= FAILED_DISK_AGE => {
            "alive but its disk takes no writes any more".to_owned()
        }
        HealthState::DiskStalled { probe_age_ms } => {
            format!("alive but its disk has taken no write for {probe_age_ms} ms")
        }
        HealthState::BehindEpoch { epoch } => format!("alive but does not serve yet as master of epoch {epoch}"),
        HealthState::Gone => "not heard since its process ended".to_owned(),
        HealthState::Silent { for_ms: Some(ms) } => format!("silent for {ms} ms"),
        HealthState::Silent { for_ms: None } => "silent since this leader took over".to_owned(),
    }
}

fn advice(set: &BrokerSet, now: &[ReplicaHealth], waiting: &ElectionDelay) -> String {
    let may = set.complete_replicas();
    let learners = match now.iter().any(|it| it.state == HealthState::Learner) {
        true => " If a learner has the newest log, restart it with `asyncLearner=false`.",
        false => "",
    };
    let unclean = unclean_election(set, now);
    if let Some(LogComparison { unclean_last: Some(id), awaits_all: true, .. }) = set.comparison {
        return format!(
            " Broker {id} was the last one in sync, and has lost messages or started on a backup. Start all other \
             replicas: the newest log will lead.{learners} Remove those that are gone \
             (`mqadmin removeBroker`).{unclean}"
        );
    }
    if let Some(comparison) = set.comparison {
        let awaited = match comparison.unclean_last {
            Some(id) => format!("Broker {id} has to be among them, because the others were not in sync"),
            None => "Empty replicas wait for all others, and a DLedger group for most of its logs".to_owned(),
        };
        return format!(
            " The controllers compare the logs of all replicas that come within some seconds; the newest will lead, \
             once its disk takes writes. If that replica is lost, `mqadmin electMaster` chooses the next \
             newest.{learners} {awaited}.{unclean}"
        );
    }
    if may.is_empty() {
        return " No replica may be elected: register one and let it ask.".to_owned();
    }
    if now.iter().any(|it| may.contains(&it.id) && it.state.is_electable()) {
        let when = if waiting.paused_until_ms.is_some() { " after the pause" } else { "" };
        return format!(" A replica that may be master is alive: an election is due{when}.");
    }
    let is_stalled = |it: &ReplicaHealth| matches!(it.state, HealthState::DiskStalled { .. });
    if let Some(it) = now.iter().find(|it| may.contains(&it.id) && is_stalled(it)) {
        return format!(
            " Broker {} may be master once its disk takes writes: make room, or do what its log says.",
            it.id
        );
    }
    if let Some(it) = now.iter().find(|it| may.contains(&it.id) && it.state == HealthState::Learner) {
        return format!(" Broker {} may be master once it is restarted with `asyncLearner=false`.", it.id);
    }
    format!(
        " There is no master because only {} may be one (the others may lack acknowledged messages) and none of them \
         is heard. Start one of them: it is elected at once. If one runs, its log says why it is not heard, such as a \
         refused signature (code 16). If they are lost for good, start all other replicas, and ask \
         again.{learners}{unclean}",
        ids(&may)
    )
}

/// The command that elects the live replica with the newest log. Empty if there is none, if it is a learner, or if the
/// controllers will soon elect a master by themselves.
fn unclean_election(set: &BrokerSet, now: &[ReplicaHealth]) -> String {
    let all = |is: fn(HealthState) -> bool| now.iter().filter(move |it| is(it.state)).flat_map(|it| &it.candidate);
    let Some(newest) = set.best(all(HealthState::is_electable), Order::Log) else { return String::new() };
    let is_here = |id| all(HealthState::is_electable).any(|it| it.id == id);
    let is_due = set.comparison.is_some_and(|it| !it.awaits_all && it.unclean_last.is_none_or(is_here))
        && (newest.epoch > Epoch::ZERO || newest.max_offset > 0);
    if is_due || all(|it| it == HealthState::Learner).any(|it| it.log_end() > newest.log_end()) {
        return String::new();
    }
    let id = newest.id;
    format!(
        " Of the replicas that can lead now, broker {id} has the newest log. `mqadmin electMaster -a CONTROLLERS -c {} \
         -bn {} -b {id} --unclean` elects it, and loses the acknowledged messages that it lacks.",
        set.cluster, set.name
    )
}

fn or_none(id: Option<BrokerId>) -> String {
    id.map_or("none".to_owned(), |it| it.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_has_reported_no_log_gets_no_numbers() {
        let result = CandidateResult::OlderEpoch;
        let of =
            |epoch, end| log(&CandidateReport { id: BrokerId(1), epoch: Some(epoch), max_offset: Some(end), result });
        assert_eq!(of(Epoch(-1), -1), " (it has reported no log)");
        assert_eq!(of(Epoch(-1), 500), " (log without an epoch, end 500)");
    }

    #[test]
    fn the_first_master_of_a_forced_group_may_lack_acknowledged_messages() {
        let mut set = BrokerSet { restored_epoch: Some(Epoch(1_001)), ..BrokerSet::default() };
        let mut elect = |epoch, promoted_ms| {
            let change = RoleChange {
                from: None,
                to: Some(BrokerId(4)),
                epoch,
                sync_state_set: [BrokerId(4)].into(),
                cause: Cause::NoMaster,
                eligibility: Some(Eligibility::InSync),
                detected_ms: 0,
                proposed_ms: 0,
                committed_ms: None,
                promoted_ms,
                candidates: Vec::new(),
            };
            set.events.record(0, 0, EventKind::Role(change.clone()));
            let told = decision(&set, &change, "has");
            assert_ne!(told.contains("may be lost"), told.contains("had every acknowledged message"), "{told}");
            told.contains("may be lost")
        };
        assert!(!elect(Epoch(1), Some(0)), "before the new group");
        assert!(elect(Epoch(1_002), None) && elect(Epoch(1_003), Some(0)), "until a master has served");
        assert!(!elect(Epoch(1_004), Some(0)));
    }

    #[test]
    fn a_learner_that_is_the_last_member_is_told_to_become_a_voter() {
        let set = BrokerSet { sync_state_set: [BrokerId(1)].into(), ..BrokerSet::default() };
        let told = advice(
            &set,
            &[ReplicaHealth {
                id: BrokerId(1),
                state: HealthState::Learner,
                candidate: None,
                slowness: Slowness::Other,
            }],
            &ElectionDelay::default(),
        );
        assert!(told.contains("`asyncLearner=false`") && !told.contains("--unclean"), "{told}");
    }

    /// Otherwise nobody would start it while the others wait for it.
    #[test]
    fn the_last_in_sync_replica_is_named_while_the_logs_are_compared() {
        let told = |unclean_last| {
            let comparison = Some(LogComparison { unclean_last, ..LogComparison::default() });
            let set = BrokerSet { comparison, ..BrokerSet::default() };
            let alive = |(id, epoch, max_offset)| {
                let (id, epoch) = (BrokerId(id), Epoch(epoch));
                let impairments =
                    crate::replicas::Impairments { is_unreachable: id == BrokerId(3), ..Default::default() };
                let candidate = Candidate { id, epoch, max_offset, impairments, ..Candidate::default() };
                ReplicaHealth { id, state: HealthState::Alive, candidate: Some(candidate), slowness: Slowness::Other }
            };
            advice(&set, &[(1, 1, 900), (3, 2, 500), (4, 2, 500), (5, 2, 400)].map(alive), &ElectionDelay::default())
        };
        let awaited = told(Some(BrokerId(2)));
        assert!(awaited.contains("Broker 2 has to be among them") && awaited.contains("-b 4 --unclean"), "{awaited}");
        assert!(!told(None).contains("--unclean"), "the controllers need no help");
        assert!(!told(None).contains("has to be among them"), "{}", told(None));
    }
}
