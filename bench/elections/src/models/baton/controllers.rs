//! Turns requests and silence into commands for [`Replicas`], the state that Baton's controllers replicate.

use super::message::{MIN_IN_SYNC_REPLICAS, Message, View, broker_id};
use crate::model::{Context, Id, NODES, TIMEOUT, Tick};
use controller::replicas::*;
use ha::replica::role::ControllerRequest;
use proto::{BrokerId, Epoch};
use std::collections::BTreeMap;

const SET: &str = "a";
const MIN_IN_SYNC: Option<i32> = Some(MIN_IN_SYNC_REPLICAS as i32);

pub struct Controllers {
    unclean: UncleanElection,
    replicas: Replicas,
    index: u64,
    alive: BTreeMap<BrokerId, (Tick, Candidate)>,
}

impl Controllers {
    pub fn new(unclean: UncleanElection) -> Controllers {
        let mut it = Controllers { unclean, replicas: Replicas::default(), index: 0, alive: BTreeMap::new() };
        for id in (0..NODES).map(broker_id) {
            let (cluster, broker_set, check_code) = ("lab".into(), SET.into(), id.to_string());
            let apply = ApplyBrokerId { cluster, broker_set, id, check_code, max_sets: None, promised: None, at_ms: 0 };
            it.apply(RaftCommand::ApplyBrokerId(apply));
        }
        it
    }

    pub fn tick(&mut self, cx: &mut Context<Message>) {
        self.alive.retain(|_, it| cx.now <= it.0 + TIMEOUT);
        if self.set().master.is_none_or(|it| !self.alive.contains_key(&it)) {
            self.elect(cx, None, Epoch(0));
        }
    }

    pub fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let id = broker_id(from);
        let answer = match message {
            Message::Heartbeat { promised, epoch, max_offset } => {
                let (promised, min_in_sync, (priority, impairments, zone)) =
                    (Some(promised), MIN_IN_SYNC, Default::default());
                let it = Candidate {
                    id,
                    epoch,
                    promised,
                    max_offset,
                    priority,
                    min_in_sync,
                    electable: true,
                    impairments,
                    zone,
                };
                self.alive.insert(id, (cx.now, it));
                let BrokerSet { master_epoch, sync_state_set_epoch, .. } = *self.set();
                Message::Hint { master_epoch, sync_state_set_epoch }
            }
            Message::Ask { asked, request, boot, promised } => {
                let view = match request {
                    ControllerRequest::Poll => Some(SetSummary::from(self.set()).into()),
                    ControllerRequest::Elect => self.elect(cx, Some(id), promised),
                    _ => self.register(id, boot, promised),
                };
                Message::Answer { asked, view }
            }
            Message::Alter { asked, epoch: master_epoch, set, set_epoch: sync_state_set_epoch } => {
                let broker_set = SET.into();
                let command = match set == self.set().sync_state_set {
                    true => RaftCommand::Fence(Fence {
                        broker_set,
                        master: id,
                        master_epoch,
                        sync_state_set_epoch,
                        at_ms: 0,
                    }),
                    false => RaftCommand::AlterSyncStateSet(AlterSyncStateSet {
                        spare: None,
                        broker_set,
                        master: id,
                        master_epoch,
                        sync_state_set: set,
                        sync_state_set_epoch,
                        alive: self.alive.keys().copied().collect(),
                        min_in_sync: MIN_IN_SYNC,
                        at_ms: 0,
                    }),
                };
                Message::Altered { asked, view: self.apply(command) }
            }
            _ => return,
        };
        cx.send(from, answer);
    }

    fn register(&mut self, id: BrokerId, boot: Tick, promised: Epoch) -> Option<View> {
        self.apply(RaftCommand::Register(Register {
            broker_set: SET.into(),
            id,
            address: id.to_string(),
            ha_address: None,
            boot_id: Some(boot.to_string()),
            first_boot_id: Some(0.to_string()),
            has_new_id: false,
            unclean: false,
            has_lost: false,
            lacks_tables: false,
            taken_by: None,
            has_newer_log: false,
            promised,
            withdrawn: None,
            at_ms: 0,
        }))
    }

    fn elect(&mut self, cx: &mut Context<Message>, broker_id: Option<BrokerId>, promised: Epoch) -> Option<View> {
        let before = self.set().master_epoch;
        let view = self.apply(RaftCommand::Elect(Elect {
            broker_set: SET.into(),
            broker_id,
            mode: ElectMode::Best,
            promised,
            alive: self.alive.values().map(|it| it.1).collect(),
            learners: Vec::new(),
            unclean: self.unclean,
            expect: None,
            cause: Cause::NoMaster,
            detected_ms: 0,
            at_ms: 0,
        }))?;
        if view.0.epoch > before {
            cx.broadcast(Message::Notify(view.clone()));
        }
        Some(view)
    }

    fn apply(&mut self, command: RaftCommand) -> Option<View> {
        use Outcome::*;
        self.index += 1;
        match self.replicas.apply(self.index, command) {
            Registered(set) | Elected(set, _) | MasterStillAlive(set) | Altered(set) => Some(set.into()),
            _ => None,
        }
    }

    fn set(&self) -> &BrokerSet {
        self.replicas.get(SET).expect("its replicas have ids")
    }
}
