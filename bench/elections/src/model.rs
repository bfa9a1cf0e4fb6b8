//! What a model is: the state machine of one node. Time, chance and messages reach it through a [`Context`].

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use std::fmt::{self, Debug};
use std::ops::{Deref, Range};

pub type Id = usize;
/// A message takes one tick.
pub type Tick = usize;
/// What a client writes. No two writes are equal.
pub type Value = usize;

pub const NODES: usize = 5;
pub const MAJORITY: usize = NODES / 2 + 1;
/// The id of [`Model::SERVICE`].
pub const SERVICE: Id = NODES;
pub const HEARTBEAT: Tick = 3;
pub const TIMEOUT: Tick = 12;
/// An entry that no client has written.
pub const NO_OP: Value = 0;

pub trait Model {
    /// A setting, or a rule that is taken out.
    type Variant: Copy;
    type Message: Clone + Debug;
    /// The name of a replicated service that the nodes rely on. It is one more node, which never fails.
    const SERVICE: Option<&str> = None;

    fn new(id: Id, variant: Self::Variant) -> Self;
    /// The process starts, for the first time or after a crash. It forgets all that it does not keep on disk.
    fn start(&mut self, cx: &mut Context<Self::Message>);
    fn tick(&mut self, cx: &mut Context<Self::Message>);
    fn receive(&mut self, cx: &mut Context<Self::Message>, from: Id, message: Self::Message);
    /// Is called only while the node leads.
    fn write(&mut self, cx: &mut Context<Self::Message>, value: Value);
    /// The term in which the node takes writes, or 0 in a protocol without terms.
    fn leads(&self) -> Option<usize>;
    fn data(&self) -> Vec<Value>;
    /// Whether a message belongs to an election, and not to heartbeats or replication.
    fn elects(message: &Self::Message) -> bool;
}

pub struct Context<M> {
    pub me: Id,
    pub now: Tick,
    pub random: Random,
    pub sent: Vec<(Id, M)>,
    /// What the node regards as written. A client hears of it if it has sent that write to this leader.
    pub acknowledged: Vec<Value>,
}

impl<M: Clone> Context<M> {
    pub fn send(&mut self, to: Id, message: M) {
        self.sent.push((to, message));
    }

    pub fn others(&self) -> impl Iterator<Item = Id> + use<M> {
        let me = self.me;
        (0..NODES).filter(move |it| *it != me)
    }

    pub fn broadcast(&mut self, message: M) {
        self.others().for_each(|to| self.send(to, message.clone()));
    }

    pub fn heartbeat_is_due(&self) -> bool {
        (self.now + self.me).is_multiple_of(HEARTBEAT)
    }

    pub fn random_deadline(&mut self) -> Tick {
        self.now + self.random.within(TIMEOUT..2 * TIMEOUT)
    }

    /// Moves a commit index forward, and acknowledges the entries that it passes.
    pub fn commit(&mut self, index: &mut usize, to: usize, value_at: impl Fn(usize) -> Value) {
        self.acknowledged.extend((*index..to).map(value_at));
        *index = to.max(*index);
    }
}

/// The greatest offset or time that a majority has reached.
pub fn of_majority(mut reached: [usize; NODES]) -> usize {
    reached.sort_unstable();
    reached[NODES - MAJORITY]
}

pub struct Random(SplitMix64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(SplitMix64::seed_from_u64(seed))
    }

    pub fn within(&mut self, range: Range<usize>) -> usize {
        range.start + self.0.next_u32() as usize % range.len()
    }
}

/// Entries in a message. A diagram shows only their number.
#[derive(Clone)]
pub struct Entries<T>(pub Vec<T>);

impl<T> Deref for Entries<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T> Debug for Entries<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries", self.len())
    }
}
