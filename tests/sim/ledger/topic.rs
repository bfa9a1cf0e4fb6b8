//! One topic of the ledger, with its operator, its producer and the accounts of its groups. The topic is created, gets
//! messages, groups and queues, and is deleted once every group has what it is owed. Then it is created again.

use super::Tally;
use super::calls::{CallId, Calls, Route, is_success};
use super::consumer::{Consumer, Kind};
use crate::broker::Broker;
use crate::ctx::{NodeId, SimContext};
use crate::disk::LOG_FILE;
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming};
use crate::records::Topic;
use crate::sdk::proxied_producer::send_request;
use proto::Offset;
use proto::body::SubscriptionGroupConfig;
use proto::code::request;
use proto::header::{CreateTopicRequest, DeleteSubscriptionGroupRequest, DeleteTopicRequest};
use proto::remoting::Frame;
use std::collections::{BTreeSet, VecDeque};

/// The numbers of these messages are above those of all other producers.
const FIRST_NUMBER: u32 = 7 << 28;
const MOST_QUEUES: i32 = 4;
const MOST_GROUPS: usize = 4;
/// How long a topic gets messages, in microseconds.
const LIFE_US: (u64, u64) = (15_000_000, 100_000_000);
/// In so many of 1,000 ticks a message is sent, a group created, and a queue added.
const SENDS: u64 = 100;
const NEW_GROUPS: u64 = 4;
const NEW_QUEUES: u64 = 1;
/// Of 1,000 groups so many outlive their topic.
const SURVIVORS: u64 = 300;
/// A late group has no consumer for longer than a new group looks back. No file may expire meanwhile, so only groups of
/// the run's second half are late, and of 1,000 of these so many.
const LATE_US: u64 = 130_000_000;
const LATE_GROUPS: u64 = 300;
/// The brokers' wall clocks differ by less, and they compare a message's time with that of a group's creation.
const CLOCK_SKEW_US: u64 = 5_000_000;
/// After so long every replica has a group's first offset. Only here does a slave delete files without asking its
/// master.
const COPIED_WITHIN_US: u64 = 15_000_000;
/// The first queue gets messages for so long in each such period.
const BURSTS_US: (u64, u64) = (8_000_000, 70_000_000);
const PAUSE_AFTER_FAILURE_US: u64 = 200_000;

/// What the operator repeats until it has succeeded.
enum Order {
    PutTopic { queues: i32 },
    CreateGroup(String),
    DeleteGroup(String),
    DeleteTopic,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Missing,
    Filling { until: u64 },
    Draining,
}

struct Account {
    consumer: Consumer,
    /// Messages whose sends begin from then on are owed to the group.
    owed_since: u64,
    owed: BTreeSet<u32>,
    got: BTreeSet<u32>,
    /// Where the log ended before the group could be owed anything of the present topic.
    log_end: Offset,
}

struct Sending {
    message: u32,
    began: u64,
    call: CallId,
}

pub struct LedgerTopic {
    host: NodeId,
    name: String,
    phase: Phase,
    queues: i32,
    orders: VecDeque<Order>,
    ordering: Option<CallId>,
    orders_at: u64,
    sending: Option<Sending>,
    last_message: u32,
    accounts: Vec<Account>,
    groups: usize,
}

impl LedgerTopic {
    pub fn new(host: NodeId, number: usize) -> LedgerTopic {
        LedgerTopic {
            host,
            name: format!("{}-{number}", Topic::Ledger.name()),
            phase: Phase::Missing,
            queues: 0,
            orders: VecDeque::new(),
            ordering: None,
            orders_at: 0,
            sending: None,
            last_message: FIRST_NUMBER + ((number as u32) << 24),
            accounts: Vec::new(),
            groups: 0,
        }
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) {
        self.accounts.iter_mut().for_each(|account| account.consumer.on_incoming(ctx, conn, incoming));
    }

    /// `log_end` is where the master's confirmed log ends.
    pub fn work(&mut self, ctx: &mut SimContext, calls: &mut Calls, tally: &mut Tally, log_end: Offset) {
        if self.orders.is_empty() {
            self.plan(ctx);
        }
        self.operate(ctx, calls, tally, log_end);
        self.produce(ctx, calls);
        for Account { consumer, owed, got, .. } in &mut self.accounts {
            for message in consumer.work(ctx, calls, self.queues) {
                got.insert(message);
                tally.deliveries[consumer.kind() as usize][consumer.route as usize] +=
                    usize::from(owed.remove(&message));
            }
        }
    }

    fn plan(&mut self, ctx: &mut SimContext) {
        let is_calm = ctx.now >= ctx.profile.faults_until;
        match self.phase {
            Phase::Missing if is_calm => {}
            Phase::Missing => self.orders.push_back(Order::PutTopic { queues: ctx.rng.between(1, 2) as i32 }),
            Phase::Filling { until } if is_calm || ctx.now >= until => self.phase = Phase::Draining,
            Phase::Filling { .. } if self.accounts.len() < MOST_GROUPS && ctx.rng.chance(NEW_GROUPS) => {
                self.groups += 1;
                self.orders.push_back(Order::CreateGroup(format!("{}-group-{}", self.name, self.groups)));
            }
            Phase::Filling { .. } if self.queues < MOST_QUEUES && ctx.rng.chance(NEW_QUEUES) => {
                self.orders.push_back(Order::PutTopic { queues: self.queues + 1 });
            }
            Phase::Draining if !is_calm && self.missing().is_none() => {
                for mut account in self.accounts.extract_if(.., |_| !ctx.rng.chance(SURVIVORS)).collect::<Vec<_>>() {
                    account.consumer.stop(ctx);
                    self.orders.push_back(Order::DeleteGroup(account.consumer.group));
                }
                self.orders.push_back(Order::DeleteTopic);
            }
            Phase::Filling { .. } | Phase::Draining => {}
        }
    }

    fn operate(&mut self, ctx: &mut SimContext, calls: &mut Calls, tally: &mut Tally, log_end: Offset) {
        let Some(call) = self.ordering else {
            let request = self.orders.front().filter(|_| ctx.now >= self.orders_at).map(|it| self.request(ctx, it));
            self.ordering = request.map(|request| calls.call(ctx, Route::Direct, request));
            return;
        };
        let Some(outcome) = calls.outcome(call) else { return };
        self.ordering = None;
        if !is_success(&outcome) {
            self.orders_at = ctx.now + PAUSE_AFTER_FAILURE_US;
            return;
        }
        match self.orders.pop_front().expect("an order") {
            Order::PutTopic { queues } => {
                ctx.say(self.host, format_args!("{} has {queues} queues", self.name));
                self.queues = queues;
                match self.phase {
                    Phase::Missing => {
                        self.phase = Phase::Filling { until: ctx.now + ctx.rng.between(LIFE_US.0, LIFE_US.1) }
                    }
                    _ => tally.added_queues += 1,
                }
            }
            Order::CreateGroup(group) => self.open_account(ctx, group, log_end),
            Order::DeleteGroup(_) => tally.deleted_groups += 1,
            Order::DeleteTopic => {
                ctx.say(self.host, format_args!("{} is deleted", self.name));
                self.phase = Phase::Missing;
                tally.deleted_topics += 1;
                for account in &mut self.accounts {
                    // The brokers know of the deletion for as long as the log has the file before it.
                    (account.consumer.has_read_at, account.log_end) = (None, log_end - LOG_FILE as Offset);
                }
            }
        }
    }

    fn open_account(&mut self, ctx: &mut SimContext, group: String, log_end: Offset) {
        let (kind, route) = (ctx.rng.pick(&Kind::ALL), ctx.rng.pick(&[Route::Direct, Route::Proxied]));
        let is_late = ctx.now >= ctx.profile.faults_until / 2 && ctx.rng.chance(LATE_GROUPS);
        let comes_at = ctx.now + if is_late { LATE_US } else { ctx.rng.below(3_000_000) };
        ctx.say(self.host, format_args!("{group} is created: {kind:?}, {route:?}, from {} ms on", comes_at / 1_000));
        let consumer = Consumer::new(self.host, group, &self.name, kind, route, comes_at);
        let (owed, got) = Default::default();
        self.accounts.push(Account { consumer, owed_since: ctx.now + CLOCK_SKEW_US, owed, got, log_end });
    }

    fn request(&self, ctx: &SimContext, order: &Order) -> Frame {
        let topic = self.name.clone();
        match order {
            Order::PutTopic { queues } => {
                let attributes = ctx.is(Mutant::LetsUnreadMessagesExpire).then(|| "+expireUnread=true".to_owned());
                let (read_queue_nums, write_queue_nums) = (*queues, *queues);
                let header = CreateTopicRequest { topic, read_queue_nums, write_queue_nums, ..Default::default() };
                Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&CreateTopicRequest {
                    perm: 6,
                    attributes,
                    ..header
                })
            }
            // The consumer then creates its group.
            Order::CreateGroup(_) if ctx.is(Mutant::ForgetsWhenGroupsWereCreated) => {
                Frame::request(request::GET_BROKER_CONFIG)
            }
            Order::CreateGroup(name) => {
                let group = SubscriptionGroupConfig { group_name: name.clone(), ..Default::default() };
                Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group))
            }
            Order::DeleteGroup(name) => Frame::request(request::DELETE_SUBSCRIPTIONGROUP)
                .with_header(&DeleteSubscriptionGroupRequest { group_name: name.clone(), clean_offset: Some(true) }),
            Order::DeleteTopic => {
                Frame::request(request::DELETE_TOPIC_IN_BROKER).with_header(&DeleteTopicRequest { topic })
            }
        }
    }

    fn produce(&mut self, ctx: &mut SimContext, calls: &mut Calls) {
        let Some(Sending { message, began, call }) = self.sending else {
            if matches!(self.phase, Phase::Filling { .. }) && ctx.rng.chance(SENDS) {
                self.last_message += 1;
                // The first queue is idle most of the time, so that all its messages may expire.
                let first = i32::from(self.queues > 1 && ctx.now % BURSTS_US.1 >= BURSTS_US.0);
                let queue_id = first + ctx.rng.below((self.queues - first) as u64) as i32;
                let more = ctx.rng.below(3_000) as usize;
                let request = send_request(ctx, &self.name, queue_id, self.last_message, more);
                let route = ctx.rng.pick(&[Route::Direct, Route::Proxied]);
                let call = calls.call(ctx, route, request);
                self.sending = Some(Sending { message: self.last_message, began: ctx.now, call });
            }
            return;
        };
        let Some(outcome) = calls.outcome(call) else { return };
        self.sending = None;
        for account in self.accounts.iter_mut().filter(|_| is_success(&outcome)) {
            if began >= account.owed_since && !account.got.contains(&message) {
                account.owed.insert(message);
            }
        }
    }

    /// Says what a group has yet to get.
    pub fn missing(&self) -> Option<String> {
        let sending = self.sending.as_ref().map(|it| format!("the send of message {} has no answer", it.message));
        sending.or_else(|| {
            let Account { consumer, owed, .. } = self.accounts.iter().find(|account| !account.owed.is_empty())?;
            let (group, count, first) = (&consumer.group, owed.len(), owed.first()?);
            Some(format!("{group} has not got {count} acknowledged messages, of which the first is {first}"))
        })
    }

    pub fn unprotected_from(&self, now: u64) -> Option<Offset> {
        let is_protected =
            |account: &&Account| account.consumer.has_read_at.is_some_and(|at| now >= at + COPIED_WITHIN_US);
        self.accounts.iter().filter(|account| !is_protected(account)).map(|account| account.log_end).min()
    }

    /// Whether all messages of one of its queues have expired.
    pub fn is_emptied(&self, master: &Broker) -> bool {
        let store = master.disk.store();
        let is_emptied = |id| {
            store
                .queue_bounds(&self.name, id)
                .is_some_and(|(min, max)| min == max && max > store.queue_begin(&self.name, id))
        };
        (0..self.queues).any(is_emptied)
    }
}
