//! Draws the acts of a run before it begins. It uses random numbers of its own, which the run does not share.

use crate::ctx::Point;
use crate::faults::{Kind, Profile, Theme};
use crate::packet::SetId;
use crate::rng::Rng;
use crate::schedule::{Act, Direction, Group, Meanwhile, Order, POINTS, Partition, Promises, Target, Timed};

/// When the first act may strike, in microseconds. The set has a master by then.
const FIRST_US: u64 = 2_000_000;
/// How many of 1,000 seeds have disks that are full for a while.
const FULL_DISKS: u64 = 250;
/// How many of 1,000 seeds have files that expire.
const EXPIRING: u64 = 400;
/// How many of 1,000 seeds have replicas that are far from the others for a while.
const FAR_REPLICAS: u64 = 300;
/// Links that were cut together heal in random order within so many microseconds.
const HEALING_US: u64 = 20_000;
/// Nothing else goes wrong for so many microseconds while new controllers get to know the brokers.
const REGISTERING_US: u64 = 10_000_000;
/// A process notices that its machine has stood still only after so many microseconds (docs/SAFETY.md).
pub const NOTICED_US: u64 = 250_000;

pub fn acts(profile: &Profile, rng: &mut Rng) -> Vec<Timed> {
    let mut draw = Draw { profile, rng, quiet_us: 0, later: Vec::new() };
    let (mut at, mut acts) = (FIRST_US, Vec::new());
    while at < profile.faults_until {
        if let Some(kind) = profile.kind(draw.rng) {
            acts.extend(draw.of(kind).into_iter().map(|act| Timed { at, act }));
            acts.extend(draw.later.drain(..).map(|(after, act)| Timed { at: at + after, act }));
        }
        at += std::mem::take(&mut draw.quiet_us);
        at += draw.rng.below(2 * profile.gap_us);
    }
    // These are drawn last, so that the other acts of a seed do not depend on them.
    if draw.rng.chance(FULL_DISKS) {
        for _ in 0..draw.rng.between(1, 4) {
            let at = draw.rng.between(FIRST_US, profile.faults_until);
            let who = draw.some_broker();
            acts.push(Timed { at, act: draw.fill(who) });
        }
    }
    if profile.remade > 0 {
        for _ in 0..draw.rng.between(1, 6) {
            let at = draw.rng.between(FIRST_US, profile.faults_until);
            acts.push(Timed { at, act: Act::Order(Order::Delete { set: draw.some_set() }) });
        }
    }
    if draw.rng.chance(EXPIRING) {
        for _ in 0..draw.rng.between(1, 6) {
            let at = draw.rng.between(FIRST_US, profile.faults_until);
            let set = draw.some_set();
            let who = if draw.rng.chance(500) { Target::Set(set) } else { draw.some_broker() };
            acts.push(Timed { at, act: Act::Expire { who } });
        }
    }
    if draw.rng.chance(FAR_REPLICAS) {
        for _ in 0..draw.rng.between(1, 3) {
            let at = draw.rng.between(FIRST_US, profile.faults_until);
            let (by, lasts) = (draw.rng.between(5, 25) * 1_000, draw.rng.between(2, 30) * 1_000_000);
            acts.push(Timed { at, act: Act::Delay { who: draw.some_broker(), by, lasts } });
        }
    }
    acts.sort_by_key(|it| it.at);
    acts
}

struct Draw<'a> {
    profile: &'a Profile,
    rng: &'a mut Rng,
    /// For so many microseconds after the last act no other act is drawn.
    quiet_us: u64,
    /// Acts that belong to the last one, and how much later they strike.
    later: Vec<(u64, Act)>,
}

impl Draw<'_> {
    fn of(&mut self, kind: Kind) -> Vec<Act> {
        let act = match kind {
            Kind::KillBroker => Act::Kill { who: self.some_broker(), back: self.duration() },
            Kind::KillController => Act::Kill { who: self.some_controller(), back: self.duration() },
            Kind::KillLeaderAndMaster => {
                let leader = Act::Kill { who: Target::Leader, back: self.duration() };
                return vec![leader, Act::Kill { who: Target::Master(self.some_set()), back: self.duration() }];
            }
            Kind::CrashBroker => {
                let (who, outputs) = (self.some_broker(), self.rng.between(1, 60) as u32);
                Act::Crash { who, outputs, back: self.duration() }
            }
            Kind::PowerBroker => self.power_off_broker(),
            Kind::PowerController => {
                Act::PowerOff { who: self.some_controller(), back: self.duration(), kept_percent: 0 }
            }
            Kind::PauseBroker => Act::Pause { who: self.some_broker(), lasts: self.duration() },
            Kind::PauseController => Act::Pause { who: self.some_controller(), lasts: self.duration() },
            Kind::Cut => {
                let (from, to) = self.two_servers();
                Act::Cut { ways: vec![way(from, to, Direction::There)], lasts: self.duration(), healing: 0 }
            }
            Kind::Isolate => {
                let who = self.some_server();
                self.isolate(who)
            }
            Kind::Reset => {
                let (a, b) = self.two_servers();
                Act::Break { a, b }
            }
            Kind::Switchover => Act::Order(Order::Switch { set: self.some_set() }),
            Kind::WipeBroker => Act::Wipe { who: self.some_broker(), back: self.duration() },
            Kind::Remount => {
                let who = self.some_broker();
                self.remount(who)
            }
            Kind::WipeController => Act::Wipe { who: self.some_controller(), back: self.duration() },
            Kind::WipeControllers => {
                self.quiet_us = REGISTERING_US;
                Act::Wipe { who: Target::Controllers, back: self.rng.between(5, 3_000) * 1_000 }
            }
            Kind::Freeze => Act::Freeze { who: self.some_server(), lasts: NOTICED_US + self.duration() },
            Kind::Members => Act::Order(self.members()),
            Kind::Order => Act::Order(self.order()),
            Kind::Jump => Act::Jump { who: self.some_server(), by_ms: self.jump() },
            Kind::Triangle => self.triangle(),
            Kind::Partition => {
                let master = Target::Master(self.some_set());
                self.partition(master)
            }
            Kind::Ambush => return self.ambush(),
            Kind::Catastrophe => return self.catastrophe(),
            Kind::LoseControllers => return self.lose_controllers(),
        };
        vec![act]
    }

    /// Returns how many microseconds a fault lasts: mostly few, but sometimes more than every timeout.
    fn duration(&mut self) -> u64 {
        let longest = self.rng.pick(&[50, 500, 3_000, 3_000, 14_000]);
        self.rng.between(5, longest) * 1_000
    }

    fn some_set(&mut self) -> SetId {
        SetId(self.rng.below(self.profile.sets as u64) as usize)
    }

    fn some_broker(&mut self) -> Target {
        let set = self.some_set();
        // Faults of the master matter most.
        match self.rng.chance(500) {
            true => Target::Master(set),
            false => Target::Broker(self.rng.pick(&self.profile.brokers_of(set).collect::<Vec<_>>())),
        }
    }

    fn some_controller(&mut self) -> Target {
        match self.rng.chance(600) {
            true => Target::Leader,
            false => Target::Controller(self.rng.below(self.profile.controllers as u64) as usize),
        }
    }

    fn some_server(&mut self) -> Target {
        if self.rng.chance(400) { self.some_controller() } else { self.some_broker() }
    }

    fn two_servers(&mut self) -> (Target, Target) {
        loop {
            let both = (self.some_server(), self.some_server());
            if both.0 != both.1 {
                return both;
            }
        }
    }

    fn remount(&mut self, who: Target) -> Act {
        let meanwhile = self.rng.pick(&[Meanwhile::NoStore, Meanwhile::NoLog, Meanwhile::SameStore]);
        Act::Remount { who, meanwhile, lasts: self.duration() }
    }

    fn fill(&mut self, who: Target) -> Act {
        Act::Fill { who, promises: self.rng.pick(&[Promises::Written, Promises::Refused]), lasts: self.duration() }
    }

    fn power_off_broker(&mut self) -> Act {
        Act::PowerOff { who: self.some_broker(), back: self.duration(), kept_percent: self.rng.below(101) }
    }

    /// One host loses power, and the other brokers of its set are killed. The host returns before them.
    fn catastrophe(&mut self) -> Vec<Act> {
        let (set, kept_percent) = (self.some_set(), self.rng.below(101));
        let who = match self.rng.chance(500) {
            true => Target::Master(set),
            false => Target::Slave(set),
        };
        let mut acts = vec![Act::PowerOff { who, back: 1_000, kept_percent }];
        for index in self.profile.brokers_of(set) {
            acts.push(Act::Kill { who: Target::Broker(index), back: self.duration() });
        }
        acts
    }

    /// For a long time a majority of the controllers is dead, or no broker reaches any. Mostly nothing else goes wrong
    /// meanwhile (S8).
    fn lose_controllers(&mut self) -> Vec<Act> {
        let lasts = self.rng.between(4_000, 20_000) * 1_000;
        self.quiet_us = if self.rng.chance(700) { lasts } else { 0 };
        if self.rng.chance(500) {
            let most = (1..self.profile.controllers).map(Target::Controller);
            return most.map(|who| Act::Kill { who, back: lasts }).collect();
        }
        let brokers = Group { of: (0..self.profile.sets).map(|it| Target::Set(SetId(it))).collect(), but: Vec::new() };
        let way = Partition { from: Target::Controllers.into(), to: brokers, direction: Direction::Both };
        vec![Act::Cut { ways: vec![way], lasts, healing: HEALING_US }]
    }

    /// Cuts one process off from all others, or from all but one controller.
    fn isolate(&mut self, who: Target) -> Act {
        let spared = self.rng.chance(300).then(|| self.some_controller());
        let all = || Group { of: vec![Target::All], but: spared.into_iter().collect() };
        let one = || Group::from(who);
        let way = match self.rng.below(3) {
            0 => Partition { from: one(), to: all(), direction: Direction::There },
            1 => Partition { from: all(), to: one(), direction: Direction::There },
            _ => Partition { from: one(), to: all(), direction: Direction::Both },
        };
        Act::Cut { ways: vec![way], lasts: self.duration(), healing: HEALING_US }
    }

    /// The process gets no answers from the controllers, or does not reach them at all. The brokers still hear each
    /// other.
    fn cut_from_controllers(&mut self, who: Target) -> Act {
        let direction = if self.rng.chance(300) { Direction::Both } else { Direction::There };
        Act::Cut { ways: vec![way(Target::Controllers, who, direction)], lasts: self.duration(), healing: 0 }
    }

    fn members(&mut self) -> Order {
        let who = Target::Controller(self.rng.below(self.profile.controllers as u64) as usize);
        if self.rng.chance(600) { Order::Add { who } } else { Order::Remove { who } }
    }

    fn order(&mut self) -> Order {
        let set = self.some_set();
        match self.rng.below(4) {
            0 => Order::Elect { set },
            1 => Order::Designate { who: self.some_broker() },
            2 => Order::Clean { set },
            _ => Order::Transfer { to: Target::Controller(self.rng.below(self.profile.founders as u64) as usize) },
        }
    }

    /// Returns by how many milliseconds a wall clock jumps: seconds or hours, in either direction.
    fn jump(&mut self) -> i64 {
        let longest = self.rng.pick(&[5_000, 4 * 3_600_000]);
        self.rng.between(1, longest) as i64 * self.rng.pick(&[-1, 1])
    }

    /// Splits the servers into three groups, and cuts at least one direction between two of them.
    fn triangle(&mut self) -> Act {
        let mut parties = [Group::default(), Group::default(), Group::default()];
        let controllers = (0..self.profile.controllers).map(Target::Controller);
        for who in controllers.chain((0..self.profile.brokers()).map(Target::Broker)) {
            parties[self.rng.below(3) as usize].of.push(who);
        }
        let [a, b, c] = &parties;
        let pairs = [(a, b), (b, a), (b, c), (c, b), (a, c), (c, a)];
        let cut = self.rng.between(1, 62);
        let ways = pairs.iter().enumerate().filter(|it| cut & (1 << it.0) != 0).map(|(_, (from, to))| (from, to));
        let ways = ways.filter(|(from, to)| !from.of.is_empty() && !to.of.is_empty());
        let way = |(from, to): (&&Group, &&Group)| Partition {
            from: (*from).clone(),
            to: (*to).clone(),
            direction: Direction::There,
        };
        let ways: Vec<Partition> = ways.map(way).collect();
        match ways.is_empty() {
            true => Act::Pause { who: self.some_server(), lasts: self.duration() },
            false => Act::Cut { ways, lasts: self.duration(), healing: HEALING_US },
        }
    }

    /// Cuts one server off from all others, with or without the controller leader. Clients reach both sides.
    fn partition(&mut self, who: Target) -> Act {
        let of = if self.rng.chance(500) { vec![who, Target::Leader] } else { vec![who] };
        let (one, others) = (Group { of: of.clone(), but: Vec::new() }, Group { of: vec![Target::Servers], but: of });
        let way = match self.rng.below(4) {
            0 => Partition { from: one, to: others, direction: Direction::There },
            1 => Partition { from: others, to: one, direction: Direction::There },
            _ => Partition { from: one, to: others, direction: Direction::Both },
        };
        Act::Cut { ways: vec![way], lasts: self.duration(), healing: HEALING_US }
    }

    /// Holds back what the process sends to the controllers. It arrives late and all at once.
    fn delay_requests(&mut self, who: Target) -> Act {
        Act::Cut { ways: vec![way(who, Target::Controllers, Direction::There)], lasts: self.duration(), healing: 0 }
    }

    fn point(&mut self) -> Point {
        match self.profile.theme {
            Theme::Everything => self.rng.pick(&POINTS).0,
            Theme::Failovers => self.rng.pick(&[
                Point::Epoch,
                Point::Epoch,
                Point::Promise,
                Point::Election,
                Point::Cut,
                Point::Handshake,
            ]),
            Theme::Proposals => self.rng.pick(&[Point::Joining, Point::Joining, Point::Proposal, Point::Epoch]),
            Theme::Leases => self.rng.pick(&[Point::Heartbeat, Point::Heartbeat, Point::Drained, Point::Election]),
        }
    }

    /// Returns an act that brings a process to the point. `None`: the rest of the run does so.
    fn provoke(&mut self, point: Point) -> Option<Act> {
        let set = self.some_set();
        match point {
            Point::Drained => Some(Act::Order(Order::Switch { set })),
            _ if self.rng.chance(300) => None,
            Point::Epoch | Point::Promise | Point::Election | Point::Cut | Point::Handshake => {
                Some(match self.rng.below(3) {
                    0 => self.partition(Target::Master(set)),
                    1 => Act::Pause { who: Target::Master(set), lasts: self.duration() },
                    _ => Act::Kill { who: Target::Master(set), back: self.duration() },
                })
            }
            Point::Proposal | Point::Joining => Some(match self.rng.below(3) {
                0 => Act::Break { a: Target::Master(set), b: Target::Slave(set) },
                1 => Act::Pause { who: Target::Slave(set), lasts: self.duration() },
                _ => Act::Kill { who: Target::Slave(set), back: self.duration() },
            }),
            Point::Heartbeat => None,
        }
    }

    /// Draws an act that waits for a critical moment.
    fn ambush(&mut self) -> Vec<Act> {
        if self.rng.chance(300) {
            match self.profile.theme {
                Theme::Everything => {}
                Theme::Failovers if self.rng.chance(500) => return self.double_failover(),
                Theme::Failovers => return self.lose_a_beginning(),
                Theme::Proposals => return self.join_unheard(),
                Theme::Leases if self.rng.chance(500) => return self.usurp(),
                Theme::Leases => return self.move_unheard(),
            }
        }
        let point = self.point();
        let longest = self.rng.pick(&[1, 300, 3_000, 30_000]);
        let wait = self.rng.below(longest);
        let act = match self.rng.below(16) {
            0 | 1 => Act::Kill { who: Target::It, back: self.duration() },
            2 | 3 => Act::Pause { who: Target::It, lasts: self.duration() },
            4 => Act::PowerOff { who: Target::It, back: self.duration(), kept_percent: self.rng.below(101) },
            5..=7 => self.cut_from_controllers(Target::It),
            8 => self.delay_requests(Target::It),
            9 => self.partition(Target::It),
            10 => Act::Freeze { who: Target::It, lasts: NOTICED_US + self.duration() },
            11 => Act::Wipe { who: Target::It, back: self.duration() },
            12 => {
                // After an election the winner is not `it`, but one of the set.
                let set = Target::Set(self.some_set());
                let who = self.rng.pick(&[Target::It, set]);
                self.fill(who)
            }
            13 => self.remount(Target::It),
            _ => self.isolate(Target::It),
        };
        let ambush = Act::Ambush { point, wait, act: Box::new(act) };
        [ambush].into_iter().chain(self.provoke(point)).collect()
    }

    /// A master is cut off when its slaves know its epoch and have none of its bytes. The epoch of its successor is
    /// short. When the old master returns, there is a third epoch (KIP-279).
    fn double_failover(&mut self) -> Vec<Act> {
        let (set, timeout) = (self.some_set(), self.profile.timeout_ms + self.profile.indirect_check_ms);
        let next = (timeout + self.rng.between(500, 3_000)) * 1_000;
        let lasts = next + self.rng.between(200, 2_000) * 1_000;
        let way =
            Partition { from: Target::Master(set).into(), to: Target::Servers.into(), direction: Direction::Both };
        let act = Box::new(Act::Cut { ways: vec![way], lasts, healing: HEALING_US });
        let wait = self.rng.pick(&[0, 100, 1_000]);
        let third = match self.rng.chance(600) {
            true => Act::Order(Order::Switch { set }),
            false => Act::Kill { who: Target::Master(set), back: self.duration() },
        };
        self.later.push((next, third));
        self.quiet_us = lasts;
        let first = Act::Kill { who: Target::Master(set), back: self.rng.between(5, 100) * 1_000 };
        vec![Act::Ambush { point: Point::Handshake, wait, act }, first]
    }

    /// A new master loses power before the bytes below its epoch are on disk.
    fn lose_a_beginning(&mut self) -> Vec<Act> {
        let kept_percent = self.rng.pick(&[0, 0, 50]);
        let act = Box::new(Act::PowerOff { who: Target::It, back: self.duration(), kept_percent });
        let longest = self.rng.pick(&[1, 1_000, 50_000]);
        let wait = self.rng.below(longest);
        let first = Act::Kill { who: Target::Master(self.some_set()), back: self.rng.between(5, 500) * 1_000 };
        vec![Act::Ambush { point: Point::Epoch, wait, act }, first]
    }

    /// A slave is gone for a moment. When it is to be a member again, its master does not hear the answer. Or the
    /// proposal arrives so late that the master has proposed another set meanwhile.
    fn join_unheard(&mut self) -> Vec<Act> {
        let set = self.some_set();
        let (it, lasts) = (Target::It, self.rng.between(1_600, 5_000) * 1_000);
        let cut = match self.rng.chance(600) {
            true => way(Target::Controllers, it, Direction::There),
            false => way(it, Target::Controllers, Direction::There),
        };
        let act = Box::new(Act::Cut { ways: vec![cut], lasts, healing: 0 });
        let wait = self.rng.below(2 * self.profile.latency_us);
        self.quiet_us = lasts;
        let slave = Act::Kill { who: Target::Slave(set), back: self.rng.between(200, 1_000) * 1_000 };
        vec![Act::Ambush { point: Point::Joining, wait, act }, slave]
    }

    /// A switchover moves mastership, and the old master does not hear of it.
    fn move_unheard(&mut self) -> Vec<Act> {
        let (set, lasts) = (self.some_set(), self.rng.between(1_100, 4_000) * 1_000);
        let act = Act::Cut { ways: vec![way(Target::Controllers, Target::It, Direction::There)], lasts, healing: 0 };
        let wait = self.rng.below(2 * self.profile.latency_us);
        self.quiet_us = lasts;
        vec![Act::Ambush { point: Point::Drained, wait, act: Box::new(act) }, Act::Order(Order::Switch { set })]
    }

    /// The controller leader is stopped until there is another one. Only the old leader hears a master.
    fn usurp(&mut self) -> Vec<Act> {
        let master = Target::Master(self.some_set());
        let others = Group { of: vec![Target::Servers], but: vec![master, Target::Leader] };
        let way = Partition { from: master.into(), to: others, direction: Direction::Both };
        let stopped = self.rng.between(2, 8) * self.profile.election_ms;
        let lasts = (stopped + 2 * self.profile.timeout_ms + self.rng.below(2_000)) * 1_000;
        self.quiet_us = lasts;
        let cut = Act::Cut { ways: vec![way], lasts, healing: HEALING_US };
        vec![cut, Act::Pause { who: Target::Leader, lasts: stopped * 1_000 }]
    }
}

fn way(from: Target, to: Target, direction: Direction) -> Partition {
    Partition { from: from.into(), to: to.into(), direction }
}
