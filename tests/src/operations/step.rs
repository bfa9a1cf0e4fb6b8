//! What the operator, the applications and the hosts can do. A step's text is its name and its arguments.

use super::model::Model;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// Steps of one seed.
const LENGTH: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Of type FIFO.
    Orders,
    Payments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// It pulls.
    Billing,
    /// It pops.
    Shipping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Set {
    /// Three replicas, from the beginning.
    A,
    /// One replica, which is added and retired.
    B,
}

/// A topic's attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Default,
    /// For a year.
    Reserved,
    ExpireUnread,
    /// To so few sends that some are refused.
    Limited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Timed,
    Delayed,
    /// Its transaction stays open until [`Step::End`].
    Transactional,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Commit,
    Rollback,
}

/// What a disk does to one replica, which then becomes master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    NewestMessage,
    OldestFile,
    Pack,
    Offsets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Only as the first step: the set A has an archive.
    Archive,
    Send(Topic, Kind, Set),
    /// Ends the newest transaction, also if it has ended.
    End(End),
    /// All groups read all that they are owed.
    Consume,
    Read(Group, Topic),
    /// The group fails one message, which has to come again.
    Fail(Group, Topic),
    /// The pulling group gives one message up.
    DeadLetter(Topic),
    /// A further group takes an offset in the dead letters, and `deleteConsumerOffset` removes it.
    WatchDeadLetters,
    ForgetDeadLetters,
    /// `baton apply`.
    Declare(Topic, Retention),
    DeclareGroup(Group),
    /// `baton apply --prune`.
    Prune(Topic),
    PruneGroup(Group),
    /// `updateTopic`.
    Update(Topic, Retention),
    Delete(Topic),
    Undelete(Topic),
    DeleteGroup(Group),
    /// `skipAccumulatedMessage`.
    Skip(Group, Topic),
    /// `resetOffsetByTime`, to the beginning.
    Rewind(Group, Topic),
    RestoreTopic(Topic),
    AddSet,
    RetireSet,
    /// All files of the logs become older than `fileReservedTime`. The commands stay young.
    Expire,
    KillMaster,
    /// The set B.
    StopSet,
    StartSet,
    Damage(Damage),
}

pub const TOPICS: [Topic; 2] = [Topic::Orders, Topic::Payments];
pub const GROUPS: [Group; 2] = [Group::Billing, Group::Shipping];

/// Each step, with how often it is drawn.
fn weighted() -> Vec<(Step, u32)> {
    use Step::*;
    let mut all = vec![(Archive, 0), (Consume, 12), (Expire, 24), (AddSet, 12), (RetireSet, 4), (KillMaster, 4)];
    all.extend([(StopSet, 6), (StartSet, 24), (WatchDeadLetters, 12), (ForgetDeadLetters, 12)]);
    all.extend([self::End::Commit, self::End::Rollback].map(|end| (End(end), 6)));
    let damages = [self::Damage::NewestMessage, self::Damage::OldestFile, self::Damage::Pack, self::Damage::Offsets];
    all.extend(damages.map(|damage| (Damage(damage), 2)));
    all.extend(
        GROUPS.iter().flat_map(|group| [(DeclareGroup(*group), 8), (PruneGroup(*group), 2), (DeleteGroup(*group), 2)]),
    );
    for topic in TOPICS {
        for (kind, weight) in [(Kind::Plain, 10), (Kind::Timed, 3), (Kind::Delayed, 2), (Kind::Transactional, 3)] {
            all.extend([Set::A, Set::B].map(|set| (Send(topic, kind, set), weight)));
        }
        let retentions = [Retention::Default, Retention::Reserved, Retention::ExpireUnread, Retention::Limited];
        for (retention, weight) in retentions.into_iter().zip([2, 3, 1, 1]) {
            all.extend([(Declare(topic, retention), weight), (Update(topic, retention), weight)]);
        }
        all.extend([(Delete(topic), 6), (Prune(topic), 2), (Undelete(topic), 24), (DeadLetter(topic), 4)]);
        all.push((RestoreTopic(topic), 2));
        for group in GROUPS {
            all.extend([Read, Fail, Skip, Rewind].map(|step| (step(group, topic), 2)));
        }
    }
    all
}

/// The model only says which steps are possible. So a seed has the same steps whatever the servers answer.
pub fn draw(seed: u64, is_supported: fn(Step) -> bool) -> Vec<Step> {
    let (mut random, mut model) = (Xoshiro256PlusPlus::seed_from_u64(seed), Model::new());
    let mut steps = Vec::from_iter(random.random_ratio(1, 2).then_some(Step::Archive));
    steps.iter().for_each(|step| model.apply(*step));
    while steps.len() < LENGTH {
        let possible =
            Vec::from_iter(weighted().into_iter().filter(|(step, _)| is_supported(*step) && model.allows(*step)));
        let (step, _) = *possible.choose_weighted(&mut random, |(_, weight)| *weight).expect("a possible step");
        model.apply(step);
        steps.push(step);
    }
    steps
}

pub fn to_text(steps: &[Step]) -> String {
    let words = |step: &Step| format!("{step:?}").replace('(', " ").replace([',', ')'], "");
    Vec::from_iter(steps.iter().map(words)).join("; ")
}

pub fn parse(text: &str) -> Result<Vec<Step>, String> {
    let all = Vec::from_iter(weighted().into_iter().map(|(step, _)| step));
    let unknown = |words: &str| format!("`{words}` is no step. These are: {}", to_text(&all));
    let step = |words: &str| all.iter().copied().find(|step| to_text(&[*step]) == words).ok_or_else(|| unknown(words));
    text.split(';').map(str::trim).filter(|words| !words.is_empty()).map(step).collect()
}

impl Topic {
    pub fn name(self) -> &'static str {
        ["orders", "payments"][self as usize]
    }
}

impl Group {
    pub fn name(self) -> &'static str {
        ["billing", "shipping"][self as usize]
    }
}

impl Set {
    pub fn name(self) -> &'static str {
        ["broker-a", "broker-b"][self as usize]
    }
}
