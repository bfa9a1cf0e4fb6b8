//! Decides which role this replica has, and which steps a change of role takes, in which order (S1, S2).
//!
//! ```text
//! no id ─ Identified ─▶ Register ─▶ Unassigned ─ view names another ─▶ Slave ◀─▶ Master ◀─ a newer epoch names us
//!                                       │ no master, or us at the promised epoch (this process has restarted)
//!                                       └──▶ Elect, until a newer epoch comes
//! ```
//! Each answer and notification is a view of the whole set, and the newest view counts. A lost view costs at most one
//! poll (S14).
//!
//! The order of the outputs is the order of the steps. Before the replica serves anything at a new epoch, it has closed
//! writes, ended the old connections, and written the epoch to disk.

use crate::replica::sync_state_set::CommittedSet;
use crate::{MasterAddress, RoleState};
use proto::{BrokerId, Epoch, Millis};

/// First pause before a failed registration, election or poll is repeated. The pause doubles up to
/// [`LONGEST_RETRY_MS`]. Both are short, because a set without a master waits for these requests.
const FIRST_RETRY_MS: Millis = 50;
const LONGEST_RETRY_MS: Millis = 250;
/// A promise that the disk refused is written again after this long.
const REPEAT_CHANGE_MS: Millis = 200;

/// How much longer than the heartbeat timeout a silence must last until RocketMQ's controllers notice it. They look for
/// silent brokers every 5 s.
const SILENCE_MARGIN_MS: Millis = 6_000;

/// The epoch of a view, compared with the promise.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ViewEpoch {
    Promised,
    New,
}

/// The newest epoch that this replica has acted upon, and its master (S2). The promise survives the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promise {
    pub epoch: Epoch,
    /// `None`: an epoch without a master, or one known from the epoch file only.
    pub master: Option<BrokerId>,
}

impl Promise {
    /// The promise that a restarted process must keep: the saved one, or the log's last epoch if that is newer. For a
    /// new master the entry in the epoch history *is* the promise.
    pub fn found(kept: Option<Promise>, last_epoch: Epoch) -> Promise {
        let kept = kept.unwrap_or_default();
        if last_epoch > kept.epoch { Promise { epoch: last_epoch, master: None } } else { kept }
    }
}

/// What a controller says about the broker set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerSetView {
    pub epoch: Epoch,
    pub master: Option<MasterAddress>,
    pub set: CommittedSet,
}

/// A question to the controllers. Only one question is under way at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerRequest {
    /// CONTROLLER_REGISTER_BROKER (1003).
    Register,
    /// A registration that gives back this epoch, for which the replica was elected, and which it could not begin.
    Withdraw(Epoch),
    /// CONTROLLER_ELECT_MASTER (1002), after a heartbeat.
    Elect,
    /// CONTROLLER_GET_REPLICA_INFO (1004).
    Poll,
}

impl ControllerRequest {
    pub fn registers(self) -> bool {
        matches!(self, ControllerRequest::Register | ControllerRequest::Withdraw(_))
    }

    /// The epoch that this request gives back.
    pub fn withdrawn(self) -> Option<Epoch> {
        if let ControllerRequest::Withdraw(epoch) = self { Some(epoch) } else { None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerAnswer {
    View(BrokerSetView),
    /// The controller does not know this replica.
    Unregistered,
    /// The controller refuses to register this process: its id is another's or retired, or its set has another history.
    Refused,
    /// The master of this epoch is another process at this address. This process can neither lead nor follow (S2).
    AddressTaken(Epoch),
    /// There is no answer, or an error, for example because no replica could be elected.
    Failed,
}

#[derive(Clone, Debug)]
pub enum Input {
    Identified(BrokerId),
    Answered(ControllerRequest, ControllerAnswer),
    /// A controller's notification (1008).
    Notified(BrokerSetView),
    /// The epochs in the answer to a heartbeat.
    Hint {
        master_epoch: Epoch,
        sync_state_set_epoch: i32,
    },
    /// Another process is registered for this replica, by the answer to a heartbeat. That process has ended, and its
    /// registration arrived late.
    Unregistered,
    /// The master core has a new committed SyncStateSet.
    SetChanged(CommittedSet),
    /// The view of the set may be outdated.
    PollNow,
    /// A step of the last change of role failed, and the steps after it were skipped.
    ChangeFailed,
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    Ask(ControllerRequest),
    /// No append and no acknowledgement after this.
    EndMastership,
    /// No append after this. What was appended may still be acknowledged, because the mastership goes on.
    PauseWrites,
    /// Close every replication connection. The replica accepts none of their bytes and acknowledgements after this.
    DropLinks,
    /// Save the promise. It must be durable before the next output is carried out.
    PersistPromise(Promise),
    /// Cut the log's tail to whole records, and add the epoch and the log's end to the epoch file. This entry must be
    /// durable, because it is the promise as well.
    StartEpoch(Epoch),
    OpenWrites {
        epoch: Epoch,
        set: CommittedSet,
    },
    Follow {
        epoch: Epoch,
        master: MasterAddress,
    },
    /// The committed set, for the master core.
    Committed(CommittedSet),
    Publish(RoleState),
    /// Send no heartbeats for this many milliseconds. A controller that takes this process for the previous one then
    /// notices that the previous one is gone. 0: send them again.
    SuspendHeartbeats(Millis),
    /// A state that the safety rules exclude. An operator must look at it.
    Alarm(String),
}

impl Output {
    /// Whether this output must be skipped after an earlier one has failed.
    pub fn is_step_of_a_change(&self) -> bool {
        match self {
            Output::EndMastership | Output::PauseWrites | Output::DropLinks => true,
            Output::PersistPromise(_) | Output::StartEpoch(_) | Output::OpenWrites { .. } => true,
            Output::Follow { .. } | Output::Publish(_) => true,
            Output::Ask(_) | Output::Committed { .. } | Output::SuspendHeartbeats(_) | Output::Alarm(_) => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    Unassigned,
    Slave(MasterAddress),
    Master,
}

/// What the controllers know of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Registration {
    /// The next question to the controllers is a registration.
    Missing,
    /// The controllers have accepted this process. A notification that names this replica as master may still mean
    /// the previous process.
    Fresh,
    /// An answer since the registration has named a master, so later views are about this process.
    Settled,
}

/// How far the change to the present [`Stage`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// The steps of the change are carried out, or are among the outputs that the caller is carrying out.
    Made,
    /// The promise was not written. This replica has no role until it repeats the change.
    Failed { repeat_at: Millis },
}

#[derive(Clone, Debug)]
pub struct RoleConfig {
    /// The address for clients that this process registers.
    pub address: String,
    pub poll_ms: Millis,
    pub heartbeat_timeout_ms: Millis,
    /// `asyncLearner`: this replica never asks for an election, because the controllers might choose it.
    pub is_learner: bool,
}

#[derive(Debug)]
pub struct RoleMachine {
    config: RoleConfig,
    /// `None` until the replica has its id. It asks nothing and takes no role before.
    me: Option<BrokerId>,
    /// The epoch of the promise never falls. In a role, the promise names the master of that role.
    promise: Promise,
    stage: Stage,
    change: Change,
    /// The promise is on disk, or the change that keeps it is being carried out.
    promise_is_kept: bool,
    set: CommittedSet,
    registration: Registration,
    /// The set has no master, or has this replica's previous process as its master.
    wants_election: bool,
    /// The epochs of master and SyncStateSet in the answers to heartbeats, until a question about the set has been
    /// answered. While this replica knows only older epochs, the controllers may refuse an election.
    hinted: Option<(Epoch, i32)>,
    /// The epoch that this replica could not begin, until the controllers know of it.
    withdrawn: Option<Epoch>,
    /// Until this time the controllers must hear no heartbeat. So the replica does not ask for an election either,
    /// because a heartbeat precedes that question.
    silent_until: Millis,
    /// The question whose answer is awaited.
    asking: Option<ControllerRequest>,
    ask_at: Millis,
    retry_ms: Millis,
    /// The last alarm, which is not repeated.
    last_alarm: Option<String>,
}

impl RoleMachine {
    pub fn new(config: RoleConfig, promise: Promise) -> RoleMachine {
        RoleMachine {
            config,
            me: None,
            promise,
            stage: Stage::Unassigned,
            change: Change::Made,
            promise_is_kept: true,
            set: CommittedSet::new([], -1),
            registration: Registration::Missing,
            wants_election: false,
            hinted: None,
            withdrawn: None,
            silent_until: 0,
            asking: None,
            ask_at: 0,
            retry_ms: FIRST_RETRY_MS,
            last_alarm: None,
        }
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        let promised_before = self.promise.epoch;
        match input {
            Input::Identified(id) => self.me = Some(id),
            Input::Answered(ask, answer) => self.on_answer(now, ask, answer, out),
            Input::Notified(view) if self.may_mean_another_process(&view) => self.ask_at = now,
            // The controllers may refuse this store. This replica must then neither promise nor cut its log (S9).
            Input::Notified(_) if self.registration == Registration::Missing && self.stage == Stage::Unassigned => {
                self.ask_at = now
            }
            Input::Notified(view) => {
                self.on_view(view, out);
                if self.may_ask_for_election() {
                    self.ask_at = now;
                }
            }
            Input::Hint { master_epoch, sync_state_set_epoch } => {
                if self.is_news((master_epoch, sync_state_set_epoch)) {
                    self.hinted = Some((master_epoch, sync_state_set_epoch));
                    self.ask_at = now;
                }
            }
            // A heartbeat that was sent before the registration was asked for may be answered after it.
            Input::Unregistered if self.asking.is_some_and(ControllerRequest::registers) => {}
            Input::Unregistered => {
                self.registration = Registration::Missing;
                self.ask_at = now;
            }
            Input::SetChanged(set) => self.on_set(set, out),
            Input::PollNow => self.ask_at = now,
            Input::ChangeFailed if self.stage == Stage::Master => self.withdraw(now, out),
            Input::ChangeFailed => {
                self.change = Change::Failed { repeat_at: now + REPEAT_CHANGE_MS };
                self.promise_is_kept = false;
                out.push(Output::EndMastership);
                out.push(Output::DropLinks);
                self.publish(out);
            }
            Input::Tick => match self.change {
                Change::Failed { repeat_at } if now >= repeat_at => self.change(out),
                Change::Failed { .. } | Change::Made => {}
            },
        }
        self.ask(now, out);
        assert!(self.promise.epoch >= promised_before, "S2: promised {promised_before}, and then {:?}", self.promise);
        self.assert_role_fits_promise();
    }

    fn assert_role_fits_promise(&self) {
        let promise = self.promise;
        match &self.stage {
            Stage::Unassigned => {}
            Stage::Slave(master) => assert!(promise.master == Some(master.id), "S2: follows {master:?}, {promise:?}"),
            Stage::Master => {
                let me = self.me.expect("only a replica with an id leads");
                assert!(promise.master == Some(me), "S2: replica {me} leads in spite of {promise:?}");
                assert!(self.set.members.contains(&me), "master {me} is outside its own {:?}", self.set);
                assert!(self.change == Change::Made, "a master gives back an epoch that it cannot begin");
            }
        }
    }

    pub fn promise(&self) -> Promise {
        self.promise
    }

    /// Whether these epochs of master and SyncStateSet are newer than those of the last view.
    fn is_news(&self, epochs: (Epoch, i32)) -> bool {
        epochs > (self.promise.epoch, self.set.set_epoch)
    }

    fn may_ask_for_election(&self) -> bool {
        self.wants_election && !self.config.is_learner
    }

    fn ask(&mut self, now: Millis, out: &mut Vec<Output>) {
        if self.me.is_none() || self.asking.is_some() || now < self.ask_at {
            return;
        }
        // S14: a refused election says nothing about the set. Only a poll tells of an epoch whose notification is lost,
        // or of a master whose disk had stalled when this replica registered.
        let is_view_outdated = self.hinted.is_some_and(|hinted| self.is_news(hinted));
        let ask = if let Some(epoch) = self.withdrawn {
            ControllerRequest::Withdraw(epoch)
        } else if self.registration == Registration::Missing {
            ControllerRequest::Register
        } else if self.may_ask_for_election() && now >= self.silent_until && !is_view_outdated {
            ControllerRequest::Elect
        } else {
            ControllerRequest::Poll
        };
        self.asking = Some(ask);
        out.push(Output::Ask(ask));
    }

    /// Whether this view may mean the previous process of this replica (S2). The controllers may elect a replica while
    /// its process ends. The notification then reaches the next process, which may lack messages that the election
    /// counted on (S7).
    ///
    /// A registration ends such a mastership, so later answers are about this process.
    fn may_mean_another_process(&self, view: &BrokerSetView) -> bool {
        let names_me = view.master.as_ref().is_some_and(|master| Some(master.id) == self.me);
        names_me && self.registration != Registration::Settled
    }

    fn on_answer(&mut self, now: Millis, ask: ControllerRequest, answer: ControllerAnswer, out: &mut Vec<Output>) {
        self.asking = None;
        match answer {
            ControllerAnswer::View(view) => {
                self.hinted = None;
                if ask.withdrawn() == self.withdrawn {
                    self.withdrawn = None;
                }
                let names_another = view.master.as_ref().is_some_and(|master| Some(master.id) != self.me);
                if names_another || (!ask.registers() && view.master.is_some()) {
                    self.registration = Registration::Settled;
                } else if self.registration == Registration::Missing {
                    self.registration = Registration::Fresh;
                }
                if ask.registers() && !names_another && self.stage != Stage::Master {
                    // S2: a view that names this replica means the previous process, whose last messages this process
                    // may lack, or an epoch that this process has given back.
                    self.wants_election = true;
                } else {
                    self.on_view(view, out);
                }
                self.after_answer(now, ask, out);
            }
            // A replaced master would go on acknowledging, because clients reach it at its successor's address.
            ControllerAnswer::AddressTaken(epoch) if epoch > self.promise.epoch => {
                self.leave(out);
                self.retry(now);
            }
            ControllerAnswer::Unregistered | ControllerAnswer::AddressTaken(_) => {
                self.registration = Registration::Missing;
                self.retry(now);
            }
            ControllerAnswer::Refused => {
                self.leave(out);
                self.retry(now);
            }
            ControllerAnswer::Failed => self.retry(now),
        }
    }

    fn after_answer(&mut self, now: Millis, ask: ControllerRequest, out: &mut Vec<Output>) {
        match (ask, self.may_ask_for_election()) {
            (_, false) => {
                self.retry_ms = FIRST_RETRY_MS;
                self.ask_at = now + self.config.poll_ms;
            }
            (ControllerRequest::Elect, true) => {
                // The controllers answer with the epoch of the previous process. A controller that knows no boot ids
                // takes this process for the previous process.
                let silence = self.config.heartbeat_timeout_ms + SILENCE_MARGIN_MS;
                self.silent_until = now + silence;
                out.push(Output::SuspendHeartbeats(silence));
                self.retry(now);
            }
            (_, true) if now < self.silent_until => self.retry(now),
            (_, true) => self.ask_at = now,
        }
    }

    fn retry(&mut self, now: Millis) {
        self.ask_at = now + self.retry_ms;
        self.retry_ms = (self.retry_ms * 2).min(LONGEST_RETRY_MS);
    }

    fn on_view(&mut self, view: BrokerSetView, out: &mut Vec<Output>) {
        let Some(me) = self.me else { return };
        let master = view.master.as_ref().map(|master| master.id);
        if view.epoch < self.promise.epoch || view.epoch >= Epoch::LIMIT {
            return; // an old answer, or controllers that have lost their data: the promise excludes older epochs
        }
        if view.master.as_ref().is_some_and(|master| master.id == me && master.address != self.config.address) {
            return self.leave(out);
        }
        let names_first = self.promise.master.is_none() && master.is_some_and(|id| id != me);
        let view_epoch =
            if view.epoch > self.promise.epoch || names_first { ViewEpoch::New } else { ViewEpoch::Promised };
        let is_new = view_epoch == ViewEpoch::New;
        self.wants_election = master.is_none() || (master == Some(me) && !is_new && self.stage != Stage::Master);
        if is_new || master != Some(me) {
            self.resume_heartbeats(out);
        }
        match view.master.clone() {
            Some(_) if !is_new && self.promise.master.is_some() && self.promise.master != master => {
                self.alarm(&view, out)
            }
            Some(named) if named.id == me && is_new => self.lead(view, out),
            Some(named) if named.id == me => self.on_set(view.set, out),
            Some(named) => self.follow(view, named, view_epoch, out),
            None => self.without_master(view, view_epoch, out),
        }
    }

    /// Gives up the role until the next registration, because the controllers do not count this process as the replica.
    /// As a master this process would be a second master. As a slave it would acknowledge for another process (S7).
    fn leave(&mut self, out: &mut Vec<Output>) {
        self.registration = Registration::Missing;
        if self.stage != Stage::Unassigned {
            self.step_down(out);
            self.stage = Stage::Unassigned;
            self.change(out);
        }
    }

    /// Sends heartbeats again, because the controllers no longer count on the previous process.
    fn resume_heartbeats(&mut self, out: &mut Vec<Output>) {
        if std::mem::take(&mut self.silent_until) > 0 {
            out.push(Output::SuspendHeartbeats(0));
        }
    }

    fn lead(&mut self, view: BrokerSetView, out: &mut Vec<Output>) {
        assert!(view.epoch > self.promise.epoch, "S2: epoch {} begins after {:?}", view.epoch, self.promise);
        if self.stage == Stage::Master {
            out.push(Output::PauseWrites);
        }
        self.promise = Promise { epoch: view.epoch, master: self.me };
        self.withdrawn = None;
        self.stage = Stage::Master;
        self.take_set(&view);
        self.change(out);
    }

    fn follow(&mut self, view: BrokerSetView, mut master: MasterAddress, epoch: ViewEpoch, out: &mut Vec<Output>) {
        if let Stage::Slave(known) = &self.stage
            && (known.id, &known.address) == (master.id, &master.address)
        {
            master.ha_address = master.ha_address.or_else(|| known.ha_address.clone());
        }
        let changed = self.stage != Stage::Slave(master.clone());
        if epoch == ViewEpoch::Promised && !changed {
            return self.on_set(view.set, out);
        }
        self.step_down(out);
        if epoch == ViewEpoch::New {
            self.promise = Promise { epoch: view.epoch, master: Some(master.id) };
            self.promise_is_kept = false;
        }
        self.stage = Stage::Slave(master);
        self.take_set(&view);
        self.change(out);
    }

    /// The set has no master. At an unchanged epoch a slave keeps its connection. A master steps down.
    fn without_master(&mut self, view: BrokerSetView, epoch: ViewEpoch, out: &mut Vec<Output>) {
        if epoch == ViewEpoch::Promised && self.stage != Stage::Master {
            return self.on_set(view.set, out);
        }
        self.step_down(out);
        if epoch == ViewEpoch::New {
            self.promise = Promise { epoch: view.epoch, master: None };
            self.promise_is_kept = false;
        }
        self.stage = Stage::Unassigned;
        self.take_set(&view);
        self.change(out);
    }

    /// Carries out, or repeats, the change to the present stage.
    fn change(&mut self, out: &mut Vec<Output>) {
        self.change = Change::Made;
        let epoch = self.promise.epoch;
        // A new master's entry in the epoch history is its promise.
        if !std::mem::replace(&mut self.promise_is_kept, true) && self.stage != Stage::Master {
            out.push(Output::PersistPromise(self.promise));
        }
        // Close the connections even if this replica was master before. The slaves must learn the new epoch. Their
        // earlier acknowledgements must not count, because another master may have cut their logs in between.
        out.push(Output::DropLinks);
        match &self.stage {
            Stage::Unassigned => {}
            Stage::Slave(master) => out.push(Output::Follow { epoch, master: master.clone() }),
            Stage::Master => {
                out.push(Output::StartEpoch(epoch));
                out.push(Output::OpenWrites { epoch, set: self.set.clone() });
            }
        }
        self.publish(out);
    }

    /// Gives back the epoch that this replica cannot begin, so that the replicas that were in sync before the election
    /// count again (S7). The promise stays: this process and its successors begin only a newer epoch (S2).
    fn withdraw(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.step_down(out);
        self.stage = Stage::Unassigned;
        self.withdrawn = Some(self.promise.epoch);
        self.promise_is_kept = false;
        self.ask_at = now;
        self.change(out);
    }

    fn step_down(&mut self, out: &mut Vec<Output>) {
        if self.stage == Stage::Master {
            out.push(Output::EndMastership);
        }
    }

    fn on_set(&mut self, set: CommittedSet, out: &mut Vec<Output>) {
        if self.stage == Stage::Master {
            // The controllers never remove a master from its set. So such a set does not come from them.
            if !self.me.is_some_and(|me| set.members.contains(&me)) {
                return;
            }
            out.push(Output::Committed(set.clone()));
        }
        if set.set_epoch > self.set.set_epoch {
            self.set = set;
            self.publish(out);
        }
    }

    fn take_set(&mut self, view: &BrokerSetView) {
        self.set = view.set.clone();
        if self.stage == Stage::Master {
            self.set.members.extend(self.me);
        }
    }

    fn publish(&self, out: &mut Vec<Output>) {
        let role = match &self.stage {
            _ if self.change != Change::Made => crate::Role::Unassigned,
            Stage::Unassigned => crate::Role::Unassigned,
            Stage::Slave(master) => crate::Role::Slave { master: master.clone() },
            Stage::Master => crate::Role::Master,
        };
        out.push(Output::Publish(RoleState {
            broker_id: self.me.unwrap_or(BrokerId::UNASSIGNED),
            role,
            master_epoch: self.promise.epoch,
            sync_state_set: self.set.members.clone(),
            sync_state_set_epoch: self.set.set_epoch,
            lossy_epoch: self.set.lossy_epoch,
            is_spare: self.me.is_some_and(|me| self.set.spares.contains(&me)),
        }));
    }

    /// Reports that this epoch has two masters. Either S1 is broken, or a disk was copied from another replica.
    fn alarm(&mut self, view: &BrokerSetView, out: &mut Vec<Output>) {
        let text = format!(
            "epoch {} has master {:?} by the controller, this replica promised itself to {:?}",
            view.epoch,
            view.master.as_ref().map(|master| master.id),
            self.promise.master
        );
        if self.last_alarm.as_ref() != Some(&text) {
            self.last_alarm = Some(text.clone());
            out.push(Output::Alarm(text));
        }
    }
}

#[cfg(test)]
mod tests;
