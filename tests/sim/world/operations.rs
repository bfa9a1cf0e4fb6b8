//! The operator of `baton_tests::operations` in the simulation, which is fast enough for thousands of seeds.
//!
//! The tools need sockets, so `commands` sends their requests. The model of that operator is the only check here.

mod commands;

use super::{Deferred, TraceMode, World};
use crate::ctx::Event;
use crate::ctx::NodeId;
use crate::faults::Profile;
use crate::net::{ConnId, Incoming, Port};
use crate::packet::{Packet, SetId};
use crate::rng::Rng;
use crate::sdk::nameserver::Nameserver;
use baton_tests::operations::{self, Answered, Command, LOG_FILE_BYTES, Set, Site, Step};
use proto::Offset;
use proto::remoting::Frame;
use std::collections::BTreeMap;

/// Time between two looks of the brokers at their files.
const CLEANING_US: u64 = 200_000;
/// The master packs one file in each round, and its bucket fails often.
const EXPIRY_US: u64 = 3_000_000;
const CALL_TIMEOUT_US: u64 = 20_000_000;
const RECOVERY_TIMEOUT_US: u64 = 60_000_000;

const _: () = assert!(crate::disk::LOG_FILE == LOG_FILE_BYTES as u64);

struct Simulated {
    world: World,
    /// The operator's. The nameserver has the next one.
    host: NodeId,
    nameserver: Nameserver,
    /// By broker, until it closes.
    connections: BTreeMap<NodeId, ConnId>,
    last_opaque: i32,
    /// To the last call. `Some(None)` if its connection has closed.
    answer: Option<Option<Frame>>,
    /// By set: the files that end up to here are old.
    old_below: [Offset; 2],
    next_cleaning: u64,
}

fn id(set: Set) -> SetId {
    SetId(set as usize)
}

impl Site for Simulated {
    const TARGET: &str = "sim-operations";
    const HAS_TOOLS: bool = false;
    const HAS_INDEX: bool = false;

    fn start(has_archive: bool) -> Simulated {
        let quiet = Profile { sets: 2, clients: 0, faults_until: u64::MAX, ..Profile::quiet_with_ledger() };
        let mut world = World::new(Rng::new(1), Profile { has_archive, ..quiet }, None, TraceMode::Nothing);
        world.begin();
        world.ledger = None;
        let host = world.ctx.client(world.consumers.len());
        let (nameserver, connections) = (Nameserver::new(NodeId(host.0 + 1)), BTreeMap::new());
        let (last_opaque, answer, old_below, next_cleaning) = Default::default();
        let mut site =
            Simulated { world, host, nameserver, connections, last_opaque, answer, old_below, next_cleaning };
        site.strike(Step::StopSet);
        site
    }

    fn name(set: Set) -> &'static str {
        id(set).name()
    }

    /// Sends to another set block their thread, and nothing here restores or edits a replica's files.
    fn supports(step: Step) -> bool {
        !matches!(step, Step::RetireSet | Step::RestoreTopic(_) | Step::Damage(_))
    }

    fn call(&mut self, set: Set, request: Frame) -> Answered<Frame> {
        let master = self.world.brokers[self.world.master(id(set)).ok_or("the set has no master")?].node;
        let ctx = &mut self.world.ctx;
        let conn = *self.connections.entry(master).or_insert_with(|| ctx.connect(self.host, master, Port::Main));
        (self.last_opaque, self.answer) = (self.last_opaque + 1, None);
        ctx.send(conn, self.host, Packet::Remoting(Box::new(Frame { opaque: self.last_opaque, ..request })));
        self.run_until(CALL_TIMEOUT_US, |site| site.answer.is_some());
        self.answer.take().flatten().ok_or_else(|| "no answer".to_owned())
    }

    fn command(&mut self, command: Command<'_>, sets: &[Set]) -> Answered<()> {
        sets.iter().try_for_each(|set| commands::carry_out(self, &command, *set, sets))
    }

    fn strike(&mut self, step: Step) {
        let second = Vec::from_iter(self.world.replicas(id(Set::B)).iter().map(|broker| broker.node));
        match step {
            Step::StopSet => second.into_iter().for_each(|node| self.world.stop(node)),
            Step::KillMaster => {
                let master = self.world.brokers[self.world.master(id(Set::A)).expect("a master")].node;
                self.world.stop(master);
                self.run_until(RECOVERY_TIMEOUT_US, |site| site.world.master(id(Set::A)).is_some());
                self.world.start(master);
            }
            _ => second.into_iter().for_each(|node| self.world.start(node)),
        }
        let is_whole = |site: &Simulated| [Set::A, Set::B].into_iter().all(|set| site.is_whole_or_stopped(set));
        assert!(self.run_until(RECOVERY_TIMEOUT_US, is_whole), "the sets do not serve after {step:?}");
    }

    fn age_files(&mut self) {
        for set in self.world.ctx.sets() {
            let end = self.world.master(set).map(|master| self.world.brokers[master].disk.end());
            self.old_below[set.0] = end.unwrap_or(self.old_below[set.0]);
        }
        let begins = |site: &Simulated| Vec::from_iter(site.world.brokers.iter().map(|broker| broker.disk.begin()));
        while let before = begins(self)
            && self.run_until(EXPIRY_US, |site| begins(site) != before)
        {}
    }

    fn now_ms(&self) -> i64 {
        self.world.ctx.wall(self.host)
    }

    fn pause(&mut self) {
        self.run_until(CLEANING_US, |_| false);
    }
}

impl Simulated {
    fn is_whole_or_stopped(&self, set: Set) -> bool {
        let (world, replicas) = (&self.world, self.world.replicas(id(set)));
        let members =
            world.master(id(set)).and_then(|master| world.brokers[master].members_to_wait_for(replicas.len()));
        members.is_some() || replicas.iter().all(|broker| broker.process.is_none())
    }

    /// False if the condition does not hold within so many microseconds.
    fn run_until(&mut self, within_us: u64, holds: impl Fn(&Simulated) -> bool) -> bool {
        let deadline = self.world.ctx.now + within_us;
        while !holds(self) {
            if self.world.ctx.now >= deadline {
                return false;
            }
            let (at, event) = self.world.ctx.event_queue.take().expect("the servers have timers");
            self.world.ctx.now = at;
            self.handle(event);
            if at >= self.next_cleaning {
                self.next_cleaning = at + CLEANING_US;
                self.nameserver.on_tick(&mut self.world.ctx, &self.world.brokers);
                self.clean();
            }
        }
        true
    }

    fn handle(&mut self, event: Event) {
        let world = &mut self.world;
        let (conn, side) = match event {
            Event::Arrive { conn, side } => (conn, side),
            // The simulation's own consumers and checks have nothing to do.
            Event::Timer { node, .. } if node >= world.ctx.client(0) => return,
            Event::Fault(_) => return,
            event => return world.handle(event),
        };
        let Some((node, _, incoming)) = world.ctx.arrive(conn, side) else { return };
        match incoming {
            incoming if node < self.host => world.give(node, Deferred::Incoming(conn, incoming)),
            Incoming::Data(Packet::Remoting(question)) if node > self.host => {
                self.nameserver.answer(&mut world.ctx, &world.brokers, conn, &question);
            }
            Incoming::Data(Packet::Remoting(answer)) if answer.is_response() && answer.opaque == self.last_opaque => {
                self.answer = Some(Some(*answer));
            }
            Incoming::Failed | Incoming::Closed if node == self.host => {
                self.connections.retain(|_, open| *open != conn);
                self.answer.get_or_insert(None);
            }
            _ => {}
        }
    }

    /// A slave deletes only what its master has deleted.
    fn clean(&mut self) {
        for set in self.world.ctx.sets() {
            let Some(master) = self.world.master(set) else { continue };
            for index in self.world.ctx.profile.brokers_of(set) {
                let of_master = if index == master { Offset::MAX } else { self.world.brokers[master].disk.begin() };
                let broker = &mut self.world.brokers[index];
                if index != master {
                    broker.disk.renew_files();
                }
                broker.expire(&mut self.world.ctx, self.old_below[set.0].min(of_master));
            }
        }
    }
}

#[test]
fn no_order_of_commands_loses_a_message() {
    operations::check_seeds::<Simulated>(12);
}

#[test]
fn a_new_topic_inherits_nothing_of_one_that_was_deleted_a_moment_ago() {
    operations::play::<Simulated>("Declare Orders Reserved; Delete Orders; Declare Orders Default");
}

#[test]
fn a_further_set_keeps_messages_for_groups_that_have_read_only_the_first() {
    operations::play::<Simulated>("AddSet; Send Payments Plain B; Expire");
}

#[test]
fn an_undeleted_topic_keeps_its_messages_when_its_set_restarts_at_once() {
    operations::play::<Simulated>(
        "AddSet; Send Payments Plain B; Expire; Update Payments Reserved; Delete Payments; Undelete Payments; \
         Consume; StopSet",
    );
}

#[test]
fn a_group_without_offsets_in_a_set_gets_its_messages_after_an_undeletion() {
    operations::play::<Simulated>("AddSet; Send Orders Plain B; Delete Orders; Declare Orders Default");
    operations::play::<Simulated>("Archive; AddSet; Send Payments Plain B; Expire; Delete Payments");
}

#[test]
fn a_deletion_can_be_undone_although_its_master_had_yet_to_undo_the_one_before() {
    operations::play::<Simulated>(
        "Send Payments Plain A; Delete Payments; Undelete Payments; KillMaster; Delete Payments",
    );
}

#[test]
fn a_group_whose_first_pop_has_found_nothing_is_owed_messages_under_the_next_master() {
    operations::play::<Simulated>("KillMaster; Send Orders Plain A; Delete Orders; Declare Orders Reserved");
    operations::play::<Simulated>("KillMaster; Send Orders Plain A; Send Orders Plain A; Expire; Prune Payments");
}

#[test]
fn a_set_that_follows_a_deletion_as_it_starts_keeps_what_its_queues_still_lack() {
    let deleted = "AddSet; Expire; Send Payments Plain B; StopSet; Delete Payments; StartSet";
    operations::play::<Simulated>(&format!("{deleted}; Expire"));
    operations::play::<Simulated>(&format!("{deleted}; Declare Payments Default"));
}

#[test]
fn a_command_holds_a_message_that_was_acknowledged_a_moment_ago() {
    operations::play::<Simulated>(
        "Archive; Expire; Rewind Billing Payments; PruneGroup Shipping; Send Orders Plain A; DeleteGroup Billing; \
         Expire",
    );
}

#[test]
fn retries_are_held_when_their_topic_lets_unread_messages_expire() {
    operations::play::<Simulated>(
        "Archive; Send Orders Plain A; Fail Shipping Orders; Expire; Update Orders ExpireUnread; Expire",
    );
}

#[test]
fn packed_retries_come_back_with_their_topic() {
    operations::play::<Simulated>(
        "Archive; Expire; Send Orders Plain A; Fail Shipping Orders; Fail Shipping Payments; Update Payments Limited; \
         Expire; Expire; DeadLetter Payments; Delete Orders; Consume; Delete Payments",
    );
}

#[test]
fn a_group_that_comes_back_skips_nothing_that_its_master_has_yet_to_undelete() {
    operations::play::<Simulated>(
        "AddSet; Send Payments Plain B; Rewind Shipping Payments; DeleteGroup Shipping; DeadLetter Orders; \
         Delete Payments; Undelete Payments; StopSet; Send Payments Plain A",
    );
}
