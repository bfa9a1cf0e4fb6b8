//! A strict broker set of Baton with `minInSyncReplicas=2`. The shipped state machines decide: `Replicas` who is
//! elected, [`RoleMachine`] the role, [`Master`] what is acknowledged and who is in sync, [`EpochHistory`] the cut.
//!
//! These files only carry their inputs and outputs. One node stands for the controllers' Raft group, a timeout for
//! their failure detection, and a list for the store and the slave's copying. tests/sim runs those parts, too.

mod controllers;
mod message;

use crate::model::*;
use controller::replicas::UncleanElection;
use controllers::Controllers;
use ha::replica::epochs::EpochHistory;
use ha::replica::master::{self, LinkId, Master, MasterConfig};
use ha::replica::role::{self, ControllerAnswer, ControllerRequest, Promise, RoleConfig, RoleMachine};
use ha::replica::sync_state_set::ProposalOutcome;
use ha::{Acknowledgement, MetadataState};
use message::{MIN_IN_SYNC_REPLICAS, Message, View, broker_id, millis, node};
use proto::ha::SlaveKind;
use proto::{Epoch, Offset};
use std::mem::take;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Variant {
    #[default]
    Whole,
    /// `enableElectUncleanMaster=true`.
    Unclean,
    /// Without S9: a slave cuts only what lies beyond the end of its master's log.
    NoTruncation,
}

/// A slave's connection to its master.
struct Uplink {
    master: Id,
    link: LinkId,
    deadline: Tick,
    /// The master's, from its handshake.
    epochs: Option<EpochHistory>,
}

/// A replica, or the controllers.
#[derive(Default)]
pub struct Baton {
    variant: Variant,
    controllers: Option<Controllers>,
    log: Vec<Value>,
    epochs: EpochHistory,
    promise: Promise,
    boot: Tick,
    role: Option<RoleMachine>,
    master: Option<Master>,
    confirmed: usize,
    uplink: Option<Uplink>,
    asking: Option<(Tick, ControllerRequest)>,
    proposing: Option<Tick>,
}

impl Baton {
    fn end(&self) -> Offset {
        self.log.len() as Offset
    }

    fn promised(&self) -> Epoch {
        Promise::found(Some(self.promise), self.epochs.last_epoch()).epoch
    }

    fn step_role(&mut self, cx: &mut Context<Message>, input: role::Input) {
        use role::Output::*;
        let (Some(role), mut out) = (&mut self.role, Vec::new()) else { return };
        role.step(millis(cx.now), input, &mut out);
        for output in out {
            match output {
                Ask(request) => {
                    self.asking = Some((cx.now, request));
                    self.heartbeat(cx);
                    cx.send(
                        SERVICE,
                        Message::Ask { asked: cx.now, request, boot: self.boot, promised: self.promised() },
                    );
                }
                EndMastership | PauseWrites => (self.master, self.proposing) = (None, None),
                DropLinks => self.uplink = None,
                PersistPromise(promise) => self.promise = promise,
                StartEpoch(epoch) => self.epochs = self.epochs.begin(epoch, self.end()).expect("epochs grow"),
                OpenWrites { epoch, set } => {
                    let config = MasterConfig {
                        me: broker_id(cx.me),
                        epoch,
                        epoch_start: self.end(),
                        acknowledgement: Acknowledgement::AllInSyncStateSet,
                        min_in_sync_replicas: MIN_IN_SYNC_REPLICAS,
                        max_time_not_catchup_ms: millis(TIMEOUT),
                        suspects_slaves: false,
                    };
                    self.master = Some(Master::new(millis(cx.now), config, set, self.end(), 0));
                    self.confirmed = 0;
                }
                Follow { master, .. } => self.connect(cx, node(master.id)),
                Committed(set) => self.step_master(cx, master::Input::Committed(set)),
                Alarm(why) => panic!("{why}"),
                // These are for clients, and for RocketMQ's controllers.
                Publish(_) | SuspendHeartbeats(_) => {}
            }
        }
    }

    fn step_master(&mut self, cx: &mut Context<Message>, input: master::Input) {
        use master::Output::*;
        let (Some(master), mut out) = (&mut self.master, Vec::new()) else { return };
        master.step(millis(cx.now), input, &mut out);
        for output in out {
            match output {
                Confirm(end) => cx.commit(&mut self.confirmed, end as usize, |offset| self.log[offset]),
                Propose { set, set_epoch } => {
                    self.proposing = Some(cx.now);
                    cx.send(SERVICE, Message::Alter { asked: cx.now, epoch: self.promised(), set, set_epoch });
                }
                Probe(_) => unreachable!("this model suspects no slave early"),
                Reread | SetChanged => self.step_role(cx, role::Input::PollNow),
                CloseLink { link, .. } => {
                    cx.send(link as Id % NODES, Message::Close { link });
                    self.step_master(cx, master::Input::LinkDown { link });
                }
            }
        }
    }

    fn heartbeat(&self, cx: &mut Context<Message>) {
        let (promised, epoch) = (self.promised(), self.epochs.last_epoch());
        cx.send(SERVICE, Message::Heartbeat { promised, epoch, max_offset: self.end() });
    }

    fn transfer(&self, cx: &mut Context<Message>) {
        for (slave, link, offset) in self.master.iter().flat_map(Master::acks) {
            let offset = offset as usize;
            cx.send(node(slave), Message::Transfer { link, offset, values: Entries(self.log[offset..].to_vec()) });
        }
    }

    fn connect(&mut self, cx: &mut Context<Message>, master: Id) {
        let link = (cx.now * NODES + cx.me) as LinkId;
        self.uplink = Some(Uplink { master, link, deadline: cx.now + TIMEOUT / 2, epochs: None });
        cx.send(master, Message::Connect { link });
    }

    fn as_slave(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let (promised, own_end) = (self.promised(), self.end());
        let Some(it) = self.uplink.as_mut().filter(|it| it.master == from) else { return };
        match message {
            Message::Handshake { link, epochs, end } if link == it.link && epochs.last_epoch() == promised => {
                let common = self.epochs.common_point(own_end, &epochs, end).map_or(0, |it| it.at);
                self.log.truncate(if self.variant == Variant::NoTruncation { end } else { common } as usize);
                it.epochs = Some(epochs);
            }
            Message::Transfer { link, offset, values } if link == it.link && it.epochs.is_some() => {
                self.log.extend(values.iter().skip(self.log.len() - offset));
            }
            Message::Close { link } if link == it.link => return self.connect(cx, from),
            _ => return,
        }
        self.epochs = it.epochs.clone().unwrap_or_default();
        self.epochs.trim_to(self.log.len() as Offset);
        it.deadline = cx.now + TIMEOUT;
        cx.send(from, Message::Ack { link: it.link, offset: self.log.len() });
    }
}

impl Model for Baton {
    type Variant = Variant;
    type Message = Message;
    const SERVICE: Option<&str> = Some("controllers");

    fn new(id: Id, variant: Variant) -> Baton {
        let unclean = if variant == Variant::Unclean { UncleanElection::Allowed } else { UncleanElection::Forbidden };
        Baton { variant, controllers: (id == SERVICE).then(|| Controllers::new(unclean)), ..Baton::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        let Baton { variant, log, epochs, promise, .. } = take(self);
        let (address, timeout) = (broker_id(cx.me).to_string(), millis(TIMEOUT));
        let config = RoleConfig { address, poll_ms: 2 * timeout, heartbeat_timeout_ms: timeout, is_learner: false };
        let role =
            (cx.me != SERVICE).then(|| RoleMachine::new(config, Promise::found(Some(promise), epochs.last_epoch())));
        *self = Baton { log, epochs, promise, role, boot: cx.now, ..Baton::new(cx.me, variant) };
        self.step_role(cx, role::Input::Identified(broker_id(cx.me)));
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        if let Some(controllers) = &mut self.controllers {
            return controllers.tick(cx);
        }
        if let Some((_, request)) = self.asking.take_if(|it| cx.now > it.0 + TIMEOUT) {
            self.step_role(cx, role::Input::Answered(request, ControllerAnswer::Failed));
        }
        if self.proposing.take_if(|it| cx.now > *it + TIMEOUT).is_some() {
            self.step_master(cx, master::Input::Proposed(ProposalOutcome::Unknown));
        }
        if let Some(it) = self.uplink.take_if(|it| cx.now > it.deadline) {
            self.connect(cx, it.master);
        }
        if cx.heartbeat_is_due() {
            self.step_role(cx, role::Input::Tick);
            self.step_master(cx, master::Input::Tick);
            self.heartbeat(cx);
            self.transfer(cx);
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        if let Some(controllers) = &mut self.controllers {
            return controllers.receive(cx, from, message);
        }
        match message {
            Message::Hint { master_epoch, sync_state_set_epoch } => {
                self.step_role(cx, role::Input::Hint { master_epoch, sync_state_set_epoch });
            }
            Message::Notify(View(view)) => self.step_role(cx, role::Input::Notified(view)),
            Message::Answer { asked, view } => {
                let Some((_, request)) = self.asking.take_if(|it| it.0 == asked) else { return };
                let answer = view.map_or(ControllerAnswer::Failed, |it| ControllerAnswer::View(it.0));
                self.step_role(cx, role::Input::Answered(request, answer));
            }
            Message::Altered { asked, view } if self.proposing == Some(asked) => {
                let accepted = |View(it)| ProposalOutcome::Accepted(it.set);
                self.proposing = None;
                self.step_master(cx, master::Input::Proposed(view.map_or(ProposalOutcome::Refused, accepted)));
            }
            Message::Connect { link } if self.master.is_some() => {
                let slave = broker_id(from);
                self.step_master(cx, master::Input::LinkUp { link, slave, kind: SlaveKind::Baton });
                self.step_master(cx, master::Input::Metadata { slave, state: MetadataState::Complete });
                cx.send(from, Message::Handshake { link, epochs: self.epochs.clone(), end: self.end() });
            }
            Message::Ack { link, offset } => {
                self.step_master(cx, master::Input::Ack { link, offset: offset as Offset, max_offset: self.end() });
            }
            _ => self.as_slave(cx, from, message),
        }
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        if self.master.as_ref().is_some_and(|it| it.in_sync_count() >= MIN_IN_SYNC_REPLICAS) {
            self.log.push(value);
            self.step_master(cx, master::Input::Appended(self.end()));
        }
    }

    fn leads(&self) -> Option<usize> {
        self.master.as_ref().map(|_| self.promised().get() as usize)
    }

    fn data(&self) -> Vec<Value> {
        self.log.clone()
    }

    fn elects(message: &Message) -> bool {
        matches!(
            message,
            Message::Notify(_) | Message::Altered { .. } | Message::Ask { request: ControllerRequest::Elect, .. }
        )
    }
}
