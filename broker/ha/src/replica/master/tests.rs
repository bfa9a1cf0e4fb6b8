//! Golden scripts of one mastership, and the rules of acknowledgement on random sequences of events.

use super::*;
use proptest::prelude::*;
use proto::{BrokerId, Epoch};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/ha/src/replica/master/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    /// Replica 1 becomes master of epoch 5 at this log end. `copies` 0 means the strict profile.
    Lead {
        set: Vec<BrokerId>,
        #[arg(key)]
        end: i64,
        #[arg(key, optional)]
        confirm: i64,
        #[arg(key, optional)]
        copies: usize,
        #[arg(key, optional)]
        min: usize,
        #[arg(key, optional)]
        suspects: bool,
    },
    Append(i64),
    /// The log grows to here, and the master's disk does not have that yet.
    Unflushed(i64),
    Up {
        link: u64,
        slave: BrokerId,
        /// java, learner or baton.
        #[arg(key, optional)]
        kind: Option<String>,
    },
    Down(u64),
    Ack {
        link: u64,
        offset: i64,
    },
    Committed {
        set: Vec<BrokerId>,
        #[arg(key)]
        version: i32,
        #[arg(key)]
        spare: Option<BrokerId>,
    },
    Accepted {
        set: Vec<BrokerId>,
        #[arg(key)]
        version: i32,
        #[arg(key)]
        spare: Option<BrokerId>,
    },
    Refused,
    Unknown,
    Lease(u64),
    /// A planned change that may be committed until this time.
    DistrustLease(u64),
    Metadata {
        slave: BrokerId,
        /// The version that the slave has. Without `behind` the slave has everything.
        #[arg(key, optional)]
        behind: Option<u64>,
    },
    Packs(bool),
    /// Slow slaves may become spares. The arguments are the slaves in other zones.
    Neighbours {
        #[arg(optional)]
        in_other_zones: Vec<BrokerId>,
        /// How long a copy usually takes.
        #[arg(key, optional)]
        copy_ms: Millis,
    },
    /// For this time the log grows. Each append is acknowledged on one connection at once, and on another `lag` later.
    /// Prints no confirmations.
    Traffic {
        time: Millis,
        #[arg(key)]
        fast: u64,
        #[arg(key)]
        slow: u64,
        #[arg(key)]
        lag: Millis,
    },
    /// Whether a write may begin.
    Admit,
    /// The slave keeps answers to consumers waiting.
    Stalled(BrokerId),
    /// The slave has not answered the call that began at this time.
    Unanswered {
        slave: BrokerId,
        #[arg(key)]
        began: u64,
    },
    /// Time passes, in ticks of 20 ms.
    Wait(u64),
}

/// Steps the master, and checks that the version changes whenever the members do.
fn step(master: &mut Master, now: Millis, input: Input) -> Vec<Output> {
    let seen = |it: &Master| (it.others().collect::<Vec<_>>(), it.size(), it.spares().clone());
    let (version, before) = (master.members_version(), seen(master));
    let mut out = Vec::new();
    master.step(now, input, &mut out);
    if master.members_version() == version {
        assert_eq!(seen(master), before, "the set has changed, its version has not");
    }
    out
}

#[derive(Default)]
struct Stage {
    now: Millis,
    end: Offset,
    master: Option<Master>,
}

impl Stage {
    fn input(&mut self, input: Input) -> Result<Vec<Output>, Box<dyn Error>> {
        Ok(step(self.master.as_mut().ok_or("nobody leads")?, self.now, input))
    }

    /// Each connection acknowledges so many milliseconds after the one before it.
    fn traffic(&mut self, time: Millis, links: [(LinkId, Millis); 2]) -> Result<String, Box<dyn Error>> {
        let (until, mut text) = (self.now + time, String::new());
        while self.now < until {
            self.end += 10;
            let mut out = self.input(Input::Appended(self.end))?;
            for (link, later) in links {
                self.now += later;
                out.extend(self.input(Input::Ack { link, offset: self.end, max_offset: self.end })?);
            }
            out.extend(self.input(Input::Tick)?);
            for output in out.iter().filter(|output| !matches!(output, Output::Confirm(_))) {
                text += &format!("{} ms: {output:?}\n", self.now);
            }
        }
        Ok(text)
    }
}

fn committed(members: &[BrokerId], version: i32, spare: Option<BrokerId>) -> CommittedSet {
    CommittedSet { spares: spare.into_iter().collect(), ..CommittedSet::new(members.iter().copied(), version) }
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let out = match step {
            Step::Lead { set, end, confirm, copies, min, suspects } => {
                let acknowledgement = match copies {
                    0 => Acknowledgement::AllInSyncStateSet,
                    it => Acknowledgement::InSyncReplicas(*it),
                };
                self.end = *end;
                let mut master = leader(acknowledgement, *min, set, *end, *confirm);
                master.config.suspects_slaves = *suspects;
                self.master = Some(master);
                self.input(Input::Tick)?
            }
            Step::Append(end) => {
                self.end = self.end.max(*end);
                self.input(Input::Appended(*end))?
            }
            Step::Unflushed(end) => {
                self.end = *end;
                Vec::new()
            }
            Step::Up { link, slave, kind } => {
                let kind = match kind.as_deref() {
                    None | Some("java") => SlaveKind::Java,
                    Some("learner") => SlaveKind::Learner,
                    Some("baton") => SlaveKind::Baton,
                    Some(other) => return Err(format!("no such kind of slave: {other}").into()),
                };
                self.input(Input::LinkUp { link: *link, slave: *slave, kind })?
            }
            Step::Down(link) => self.input(Input::LinkDown { link: *link })?,
            Step::Ack { link, offset } => {
                self.input(Input::Ack { link: *link, offset: *offset, max_offset: self.end })?
            }
            Step::Committed { set, version, spare } => {
                self.input(Input::Committed(committed(set, *version, *spare)))?
            }
            Step::Accepted { set, version, spare } => {
                self.input(Input::Proposed(ProposalOutcome::Accepted(committed(set, *version, *spare))))?
            }
            Step::Refused => self.input(Input::Proposed(ProposalOutcome::Refused))?,
            Step::Unknown => self.input(Input::Proposed(ProposalOutcome::Unknown))?,
            Step::DistrustLease(until) => self.input(Input::SuspendLease { until: *until })?,
            Step::Lease(until) => self.input(Input::Lease { until: *until })?,
            Step::Metadata { slave, behind } => {
                let state = behind.map_or(MetadataState::Complete, MetadataState::Behind);
                self.input(Input::Metadata { slave: *slave, state })?
            }
            Step::Neighbours { in_other_zones, copy_ms } => {
                let (in_other_zones, in_this_zone) = (2..5).map(BrokerId).partition(|id| in_other_zones.contains(id));
                self.input(Input::Neighbourhood(Neighbourhood { copy_ms: *copy_ms, in_other_zones, in_this_zone }))?
            }
            Step::Traffic { time, fast, slow, lag } => return self.traffic(*time, [(*fast, 1), (*slow, *lag)]),
            Step::Admit => return Ok(format!("{:?}\n", self.master.as_ref().ok_or("nobody leads")?.size().admit())),
            Step::Packs(has_packs) => self.input(Input::HasPacks(*has_packs))?,
            Step::Stalled(slave) => self.input(Input::Metadata { slave: *slave, state: MetadataState::Stalled })?,
            Step::Unanswered { slave, began } => {
                self.input(Input::Unanswered(SlaveProbe { epoch: Epoch(5), slave: *slave, began: *began, wait: 0 }))?
            }
            Step::Wait(ms) => {
                let until = self.now + ms;
                let (mut text, mut last) = (String::new(), None);
                while self.now < until {
                    self.now = (self.now + 20).min(until);
                    // Repeated outputs are printed once.
                    for it in self.input(Input::Tick)? {
                        if last.as_ref() != Some(&it) {
                            text += &format!("{} ms: {it:?}\n", self.now);
                            last = Some(it);
                        }
                    }
                }
                return Ok(text);
            }
        };
        Ok(out.iter().map(|it| format!("{it:?}\n")).collect())
    }
}

fn leader(acknowledgement: Acknowledgement, min: usize, set: &[BrokerId], end: Offset, confirm: Offset) -> Master {
    let config = MasterConfig {
        me: BrokerId(1),
        epoch: Epoch(5),
        epoch_start: end,
        acknowledgement,
        min_in_sync_replicas: min,
        max_time_not_catchup_ms: 1000,
        suspects_slaves: false,
    };
    Master::new(0, config, CommittedSet::new(set.iter().copied(), 10), end, confirm)
}

#[test]
fn a_master_confirms_alone_only_if_a_message_needs_no_copy() {
    use Acknowledgement::{AllInSyncStateSet, InSyncReplicas};
    let alone = |acknowledgement, set: &[BrokerId]| leader(acknowledgement, 1, set, 0, 0).awaits_own_copy();
    assert!(alone(AllInSyncStateSet, &[BrokerId(1)]) && alone(InSyncReplicas(1), &[BrokerId(1), BrokerId(2)]));
    assert!(
        !alone(AllInSyncStateSet, &[BrokerId(1), BrokerId(2)])
            && !alone(InSyncReplicas(2), &[BrokerId(1), BrokerId(2)])
    );
}

#[test]
fn a_master_awaits_its_own_copy_while_a_slave_is_ahead_of_it() {
    let mut master = leader(Acknowledgement::AllInSyncStateSet, 1, &[BrokerId(1), BrokerId(2)], 0, 0);
    let inputs = [
        Input::LinkUp { link: 1, slave: BrokerId(2), kind: SlaveKind::Java },
        Input::Ack { link: 1, offset: 100, max_offset: 100 },
        Input::Appended(60),
        Input::Appended(100),
    ];
    let awaits_after = |input| {
        master.step(0, input, &mut Vec::new());
        master.awaits_own_copy()
    };
    assert_eq!(inputs.map(awaits_after), [false, true, true, false]);
}

#[derive(Clone, Debug)]
enum Act {
    Append(i64),
    Up(BrokerId),
    Down(BrokerId),
    /// The slave acknowledges this many more bytes, as far as the log has them.
    Ack(BrokerId, i64),
    Accept,
    Refuse,
    Lose,
    /// The master reads the set. `true`: a lost proposal has been committed.
    Read(bool),
    Wait(u64),
}

fn act() -> impl Strategy<Value = Act> {
    let slave = || (2..5i64).prop_map(BrokerId);
    prop_oneof![
        4 => (1..50i64).prop_map(Act::Append),
        2 => slave().prop_map(Act::Up),
        1 => slave().prop_map(Act::Down),
        8 => (slave(), 0..80i64).prop_map(|(slave, more)| Act::Ack(slave, more)),
        3 => Just(Act::Accept),
        1 => Just(Act::Refuse),
        1 => Just(Act::Lose),
        2 => any::<bool>().prop_map(Act::Read),
        3 => (1..300u64).prop_map(Act::Wait),
        1 => (IN_DOUBT_MS..2 * IN_DOUBT_MS).prop_map(Act::Wait),
    ]
}

/// The state of the controllers and the slaves, beside the master under test.
struct World {
    master: Master,
    now: Millis,
    end: Offset,
    link: LinkId,
    links: BTreeMap<BrokerId, (LinkId, Offset)>,
    committed: BTreeSet<BrokerId>,
    version: i32,
    /// The proposal against the present version that has no answer yet. Empty if it was against an older version.
    proposed: Option<BTreeSet<BrokerId>>,
    /// Proposals against the present version whose answers were lost.
    lost: Vec<BTreeSet<BrokerId>>,
    confirmed: Offset,
}

impl World {
    fn commit(&mut self, set: BTreeSet<BrokerId>) {
        self.committed = set;
        self.version += 1;
        self.lost.clear();
    }

    fn input(&mut self, input: Input) -> Result<(), TestCaseError> {
        for it in step(&mut self.master, self.now, input) {
            match it {
                Output::Confirm(offset) => self.on_confirm(offset)?,
                Output::Propose { set, set_epoch } => {
                    prop_assert!(set.contains(&BrokerId(1)) && self.proposed.is_none());
                    // The controllers refuse a proposal against an old version, so only one against the current version
                    // can be in doubt.
                    self.proposed = (set_epoch == self.version).then_some(set);
                    if self.proposed.is_none() {
                        self.proposed = Some(BTreeSet::new());
                    }
                }
                Output::CloseLink { .. } | Output::Probe(_) | Output::Reread | Output::SetChanged => {}
            }
        }
        Ok(())
    }

    /// Checks that the confirm offset grows. Every replica that is in the set, or may still get into it, must have
    /// these bytes on its present connection.
    fn on_confirm(&mut self, offset: Offset) -> Result<(), TestCaseError> {
        prop_assert!(offset > self.confirmed && offset <= self.end);
        self.confirmed = offset;
        for id in self.committed.iter().chain(self.proposed.iter().flatten()).chain(self.lost.iter().flatten()) {
            let has = if *id == BrokerId(1) { self.end } else { self.links.get(id).map_or(0, |it| it.1) };
            prop_assert!(has >= offset, "{offset} confirmed, replica {id} has {has}");
        }
        Ok(())
    }

    fn act(&mut self, act: Act) -> Result<(), TestCaseError> {
        match act {
            Act::Append(size) => {
                self.end += size;
                self.input(Input::Appended(self.end))
            }
            Act::Up(slave) => {
                self.link += 1;
                self.links.insert(slave, (self.link, 0));
                self.input(Input::LinkUp { link: self.link, slave, kind: SlaveKind::Java })
            }
            Act::Down(slave) => match self.links.remove(&slave) {
                Some((link, _)) => self.input(Input::LinkDown { link }),
                None => Ok(()),
            },
            Act::Ack(slave, more) => {
                let Some((link, ack)) = self.links.get_mut(&slave) else { return Ok(()) };
                *ack = (*ack + more).min(self.end);
                let (link, offset) = (*link, *ack);
                self.input(Input::Ack { link, offset, max_offset: self.end })
            }
            Act::Accept => match self.proposed.take().filter(|it| !it.is_empty()) {
                Some(set) => {
                    self.commit(set.clone());
                    self.input(Input::Proposed(ProposalOutcome::Accepted(CommittedSet::new(set, self.version))))
                }
                None => Ok(()),
            },
            // A fence of the present version is never refused.
            Act::Refuse if self.proposed.as_ref() == Some(&self.committed) => Ok(()),
            Act::Refuse => match self.proposed.take() {
                Some(_) => self.input(Input::Proposed(ProposalOutcome::Refused)),
                None => Ok(()),
            },
            Act::Lose => match self.proposed.take() {
                Some(set) => {
                    self.lost.extend(Some(set).filter(|it| !it.is_empty()));
                    self.input(Input::Proposed(ProposalOutcome::Unknown))
                }
                None => Ok(()),
            },
            Act::Read(committed) => {
                if let Some(set) = self.lost.pop().filter(|_| committed) {
                    self.commit(set);
                    // The proposal under way is now against an older version, so the controllers will refuse it.
                    self.proposed = self.proposed.take().map(|_| BTreeSet::new());
                }
                self.input(Input::Committed(CommittedSet::new(self.committed.clone(), self.version)))
            }
            Act::Wait(ms) => {
                self.now += ms;
                self.input(Input::Tick)
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_confirmed_before_everyone_who_may_be_a_member_has_it(acts in prop::collection::vec(act(), 1..120)) {
        let set: BTreeSet<BrokerId> = [1, 2].map(BrokerId).into();
        let mut world = World {
            master: leader(Acknowledgement::AllInSyncStateSet, 1, &[BrokerId(1), BrokerId(2)], 0, 0),
            now: 0, end: 0, link: 0, links: BTreeMap::new(), committed: set, version: 10, proposed: None, lost: Vec::new(), confirmed: 0,
        };
        for it in acts {
            world.act(it)?;
        }
    }
}
