//! What only a master may do with the tables. This file gives [`crate::leader`] its clock, its slaves and its waits.
//!
//! Answers wait in *rounds*. While the slaves store one update, new answers gather in the next round, and all their
//! edits then travel as one update. So a lone answer waits for one round trip, and many answers share it.

use crate::error::NotReplicated;
use crate::handle::Catalog;
use crate::leader::{CONFIRMATION_TIMEOUT_MS, Input, Leader, Output, SlavePosition};
use crate::progress::Progress;
use crate::sync::{SyncBody, SyncRequest, SyncVersion};
use ha::Replication;
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::{BrokerId, Epoch, Millis};
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio::sync::{Notify, SetOnce};
use tokio::time::{Instant, MissedTickBehavior};

/// How often slaves get the edits for which no answer waits. This is half of the 100 ms that S13 allows them to lag.
const PUBLISH_PERIOD: Duration = Duration::from_millis(50);

/// Who has to have stored an update before consumers get the answers that rely on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredBy {
    Nobody,
    /// With fixed roles no slave succeeds a master by itself, so its own next process has to know the answers.
    Master,
    /// Every replica that could succeed the master.
    Members,
}

#[derive(Clone, Copy, Debug)]
pub struct LeadershipOptions {
    pub epoch: Epoch,
    /// What answers to consumers wait for, once there is a journal.
    pub stored_by: StoredBy,
    /// Whether another broker may have given out queue locks of which these tables know nothing.
    pub has_stand_in: bool,
    /// How long a member may keep these answers waiting.
    pub member_timeout: Millis,
}

/// The tables under one mastership.
pub struct Leadership {
    options: LeadershipOptions,
    catalog: Arc<Catalog>,
    replication: Arc<Replication>,
    store: Arc<Store>,
    leader: Mutex<Leader>,
    clock: Mutex<RunningTime>,
    rounds: Mutex<Rounds>,
    /// Notified when the next round can begin.
    round_is_due: Notify,
    slave_has_polled: Notify,
}

type Round = Arc<SetOnce<Result<(), NotReplicated>>>;

#[derive(Default)]
struct Rounds {
    under_way: Option<Round>,
    next: Option<Round>,
    has_last_failed: bool,
    are_over: bool,
}

/// A clock that stands still with this master. One that gets no processor must not blame its slaves for polls that it
/// has not read.
#[derive(Default)]
struct RunningTime {
    read_at: Millis,
    now: Millis,
}

impl RunningTime {
    fn at(&mut self, monotonic: Millis) -> Millis {
        const LONGEST_STEP: Millis = 4 * PUBLISH_PERIOD.as_millis() as Millis;
        self.now += monotonic.saturating_sub(self.read_at).min(LONGEST_STEP);
        self.read_at = monotonic;
        self.now
    }
}

impl Leadership {
    /// From now on the progress takes no update of an earlier master.
    pub fn begin(
        catalog: Arc<Catalog>,
        replication: Arc<Replication>,
        store: Arc<Store>,
        options: LeadershipOptions,
    ) -> Leadership {
        let knows_locks = options.stored_by != StoredBy::Nobody && catalog.has_journal() && !options.has_stand_in;
        catalog.lead(options.epoch, knows_locks, || store.confirmed_records_end());
        Leadership {
            options,
            catalog,
            replication,
            store,
            leader: Mutex::new(Leader::new(options.epoch, options.member_timeout)),
            clock: Mutex::default(),
            rounds: Mutex::default(),
            round_is_due: Notify::new(),
            slave_has_polled: Notify::new(),
        }
    }

    /// Refuses the answers that wait, and all later ones.
    pub fn end(&self) {
        let mut rounds = self.rounds.lock();
        rounds.are_over = true;
        for round in [rounds.under_way.take(), Some(rounds.next.get_or_insert_default().clone())].iter().flatten() {
            let _was_ended_before = round.set(Err(NotReplicated::Deposed));
        }
    }

    /// Like [`Catalog::edit`], unless the tables have a later master by now.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Progress) -> T) -> Result<T, NotReplicated> {
        let mut ledger = self.catalog.shared.ledger.lock();
        if ledger.admits(self.options.epoch) { Ok(edit(&mut ledger.progress)) } else { Err(NotReplicated::Deposed) }
    }

    /// Whether answers to consumers wait for the slaves.
    pub fn confirms_updates(&self) -> bool {
        self.options.stored_by == StoredBy::Members && self.catalog.has_journal()
    }

    /// Ends when all edits from before this call are [stored](StoredBy). `None` if answers do not wait.
    ///
    /// An answer without an edit of its own waits too. It may rely on another's edit, and a replaced master must not
    /// refresh a lock.
    pub fn confirmation(&self) -> Option<impl Future<Output = Result<(), NotReplicated>> + Send + use<>> {
        if self.options.stored_by == StoredBy::Nobody || !self.catalog.has_journal() {
            return None;
        }
        let mut rounds = self.rounds.lock();
        if rounds.next.is_none() && rounds.under_way.is_none() {
            self.round_is_due.notify_one();
        }
        let round = rounds.next.get_or_insert_default().clone();
        Some(async move { *round.wait().await })
    }

    /// Whether the slaves confirm updates. After a failed round this tries another one.
    pub async fn slaves_respond(&self) -> bool {
        let has_failed = self.rounds.lock().has_last_failed;
        match has_failed.then(|| self.confirmation()).flatten() {
            Some(confirmation) => confirmation.await.is_ok(),
            None => true,
        }
    }

    /// Publishes updates until the caller drops this future. `collect` adds the edits that the caller gathers itself.
    pub async fn run(&self, collect: impl Fn() + Sync) {
        let mut members = self.replication.required_replicas();
        members.mark_changed();
        let mut ticks = tokio::time::interval(PUBLISH_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Ok(()) = members.changed() => self.step_with_members(&mut self.leader.lock()),
                _ = ticks.tick() => {
                    collect();
                    self.publish();
                    self.catalog.store_updates().await;
                    self.step(Input::Tick);
                    let received = self.leader.lock().received_by_all();
                    self.catalog.shared.ledger.lock().forget_up_to(received);
                    // With a slow disk the next tick would always be due, and no round would begin.
                    ticks.reset();
                }
                () = self.round_is_due.notified() => self.publish_round(&collect).await,
            }
        }
    }

    /// Lets the slaves have all changes so far, and keeps those that lack the settings out of the SyncStateSet. Returns
    /// the version with these changes.
    pub fn publish(&self) -> SyncVersion {
        if self.catalog.read(Progress::has_edits) {
            self.catalog.publish(|| self.store.confirmed_records_end());
        }
        let version = self.catalog.version();
        self.step(Input::Published(version));
        version
    }

    /// Waits until all required replicas have `version`, in any kind of set. The set must also be large enough to
    /// acknowledge a message (S3, S7). Fails after 3 s, or when the mastership ends.
    pub async fn replicated(&self, version: SyncVersion) -> Result<(), NotReplicated> {
        let deadline = Instant::now() + Duration::from_millis(CONFIRMATION_TIMEOUT_MS);
        let mut members = self.replication.required_replicas();
        loop {
            let polled = self.slave_has_polled.notified();
            members.mark_unchanged();
            match self.check_replicated(version) {
                Err(why) if why != NotReplicated::Deposed && Instant::now() < deadline => {}
                outcome => return outcome,
            }
            tokio::select! {
                biased;
                () = polled => {}
                _ = members.changed() => {}
                () = tokio::time::sleep_until(deadline) => {}
            }
        }
    }

    /// Takes a poll as the acknowledgement of what it names.
    pub fn on_poll(&self, request: &SyncRequest) {
        let position = SlavePosition { has: request.has, applied: request.applied, is_learner: request.is_learner };
        self.step(Input::Published(self.catalog.version()));
        self.step(Input::Polled(request.broker_id, position));
        self.slave_has_polled.notify_waiters();
    }

    pub fn on_disconnected(&self, slave: BrokerId) {
        self.step(Input::Disconnected(slave));
    }

    /// What a slave lacks of the tables. `None` if nothing, and until this mastership owns the settings.
    pub fn lacking(&self, request: &SyncRequest) -> Option<(SyncVersion, SyncBody)> {
        let lacking = self.catalog.lacking(request, || self.store.confirmed_records_end());
        let (version, body) = lacking.filter(|(version, _)| version.master_epoch == self.options.epoch)?;
        if body.updates.iter().flatten().any(|update| update.must_be_saved()) {
            self.step(Input::Saving(request.broker_id));
        }
        Some((version, body))
    }

    fn check_replicated(&self, version: SyncVersion) -> Result<(), NotReplicated> {
        let mut leader = self.leader.lock();
        self.step_with_members(&mut leader);
        leader.check_members(version)?;
        let set = self.replication.required_replicas().borrow().clone().ok_or(NotReplicated::Deposed)?;
        set.committed.check().map_err(NotReplicated::TooFew)
    }

    async fn publish_round(&self, collect: impl Fn()) {
        // A round costs all replicas more than dozens of requests do, so those that have arrived get into this one.
        tokio::task::yield_now().await;
        if self.begin_round() {
            collect();
            let sequence = self.catalog.publish(|| self.store.confirmed_records_end());
            let began = monotonic_ms();
            self.catalog.store_updates().await;
            self.store.count_sync(monotonic_ms().saturating_sub(began));
            match self.options.stored_by {
                StoredBy::Members => self.step(Input::Await(sequence)),
                StoredBy::Master | StoredBy::Nobody => self.end_round(Ok(())),
            }
        }
    }

    /// Call this before the edits are collected: an answer that joined later would rely on edits that are left behind.
    fn begin_round(&self) -> bool {
        let mut rounds = self.rounds.lock();
        let can_begin = !rounds.are_over && rounds.under_way.is_none() && rounds.next.is_some();
        if can_begin {
            rounds.under_way = rounds.next.take();
        }
        can_begin
    }

    fn end_round(&self, outcome: Result<(), NotReplicated>) {
        let mut rounds = self.rounds.lock();
        let Some(round) = rounds.under_way.take() else { return };
        rounds.has_last_failed = outcome.is_err();
        if rounds.next.is_some() {
            self.round_is_due.notify_one();
        }
        drop(rounds);
        let _is_first = round.set(outcome);
    }

    fn step(&self, input: Input) {
        self.carry_out(&mut self.leader.lock(), input);
    }

    fn step_with_members(&self, leader: &mut Leader) {
        let members = self.replication.required_replicas().borrow().clone();
        self.carry_out(leader, Input::Members(members));
    }

    /// The leader stays locked until replication has the reports, so that they reach it in order.
    fn carry_out(&self, leader: &mut Leader, input: Input) {
        let mut outputs = Vec::new();
        let now = self.clock.lock().at(monotonic_ms());
        leader.step(now, input, &mut outputs);
        for output in &outputs {
            match *output {
                Output::Answer(outcome) => self.end_round(outcome),
                Output::Report(slave, state) => self.replication.report_metadata(self.options.epoch, slave, state),
                Output::Lag(slave, lag) => self.replication.report_update_lag(self.options.epoch, slave, lag),
            }
        }
        if matches!(outputs.last(), Some(Output::Report(..))) {
            self.step_with_members(leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_masters_own_pause_does_not_use_up_the_time_of_its_slaves() {
        let mut clock = RunningTime::default();
        assert_eq!([50, 100, 9_000, 9_050].map(|monotonic| clock.at(monotonic)), [50, 100, 300, 350]);
    }
}
