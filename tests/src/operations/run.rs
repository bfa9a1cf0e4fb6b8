//! Carries steps out, and compares what comes of them with the model.

use super::clients::{Client, Sent, Verdict, id_of};
use super::model::{Attributes, Id, Life, Message, Model, SecondSet};
use super::site::{Answered, ClusterFile, Command, FILLER, LOG_FILE_BYTES, Site};
use super::step::{self, End, GROUPS, Group, Kind, Set, Step, TOPICS, Topic};
use crate::queries;
use crate::record::Record;
use proto::header::EndTransactionRequest;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// Messages of one step, of which a limited topic refuses some.
const PLAIN_MESSAGES: usize = 4;
const DEAD_LETTERS: &str = "%DLQ%billing";
const WATCHER: &str = "support";
/// A set tells the others within a second what its groups read. Real files take hours to expire.
const READERS_KNOWN_MS: i64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A group does not get a message that it is owed.
    Delivery,
    /// A topic lacks a message that has to stay.
    Retention,
    /// A group gets the messages of a queue in another order than they were sent in.
    Order,
    /// A group gets a message that was refused or rolled back, or a transaction ends both ways.
    Withdrawn,
    /// A command has reported success, and has not had its effect.
    Effect,
    /// `baton apply` makes a change that loses messages, and nobody has agreed.
    Consent,
    /// A command or a request that the manual allows is refused.
    Refusal,
    /// The servers do not come back after a fault.
    Recovery,
}

pub struct Failure {
    pub rule: Rule,
    what: String,
    /// How many steps were played.
    pub steps: usize,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.what.trim())
    }
}

type Checked<T = ()> = Result<T, (Rule, String)>;

fn refused(why: String) -> (Rule, String) {
    (Rule::Refusal, why)
}

struct Transaction {
    id: Id,
    set: Set,
    request: EndTransactionRequest,
    ended: Option<End>,
}

struct Run<S> {
    site: S,
    model: Model,
    timeout: Duration,
    last_id: Id,
    transactions: Vec<Transaction>,
    /// The newest plain message that the pulling group has got from each queue since it was last moved.
    newest_pulled: BTreeMap<(Topic, Set, i32), Id>,
    /// When a group has last begun to read a topic.
    began_ms: i64,
}

/// Leaves out the steps that the site or the model does not allow, so that any part of a seed can be played.
/// `timeout` is the wait for something that has to happen.
pub fn play<S: Site>(steps: &[Step], timeout: Duration) -> Result<(), Failure> {
    // The model says which messages a group may miss.
    crate::process::expect_skips();
    let mut played = 0;
    let all = AssertUnwindSafe(|| {
        let (site, model) = (S::start(steps.first() == Some(&Step::Archive)), Model::new());
        let mut run = Run {
            site,
            model,
            timeout,
            last_id: 0,
            transactions: Vec::new(),
            newest_pulled: BTreeMap::new(),
            began_ms: 0,
        };
        run.apply(false, false)?;
        run.check_settings()?;
        for step in steps {
            played += 1;
            run.step(*step)?;
        }
        run.finish()
    });
    let message = |panic: Box<dyn std::any::Any + Send>| panic.downcast::<String>().map_or(String::new(), |it| *it);
    let checked = catch_unwind(all).unwrap_or_else(|panic| Err((Rule::Recovery, message(panic))));
    checked.map_err(|(rule, what)| Failure { rule, what, steps: played })
}

impl<S: Site> Run<S> {
    /// Takes back all that can be taken back, and checks everything.
    fn finish(&mut self) -> Checked {
        let undoing = TOPICS.map(Step::Undelete).into_iter().chain(GROUPS.map(Step::DeclareGroup));
        [Step::StartSet].into_iter().chain(undoing).try_for_each(|step| self.step(step))?;
        self.end_open_transactions()?;
        for topic in Vec::from_iter(self.model.topics.keys().copied()) {
            let staying = self.model.visible(topic).filter(|(_, message)| !message.is_only_retry);
            self.check_holds(topic.name(), staying.map(|(id, _)| *id).collect())?;
        }
        self.check_holds(DEAD_LETTERS, self.model.dead_letters.clone())?;
        self.step(Step::Consume)
    }

    fn step(&mut self, step: Step) -> Checked {
        if !S::supports(step) || !self.model.allows(step) {
            return Ok(());
        }
        let carried_out = self.carry_out(step).and_then(|()| self.check_settings());
        carried_out.map_err(|(rule, what)| (rule, format!("at `{}`: {what}", step::to_text(&[step]))))
    }

    fn carry_out(&mut self, step: Step) -> Checked {
        if step == Step::RetireSet {
            self.end_open_transactions()?;
            self.consume()?;
            // Groups go on reading meanwhile, because the set may have kept more for them than it had to.
            self.eventually(Rule::Refusal, |run| {
                run.consume().map_err(|(_, why)| why)?;
                run.site.command(Command::RetireSet, &run.model.sets())
            })?;
        }
        if matches!(step, Step::Expire | Step::DeleteGroup(_) | Step::PruneGroup(_)) {
            self.until_sets_know_readers();
        }
        let before = BTreeMap::from_iter(self.model.topics.iter().map(|(topic, life)| (*topic, life.attributes)));
        self.model.apply(step);
        match step {
            Step::Archive => Ok(()),
            Step::Declare(topic, retention) => self.declare(before.get(&topic).copied(), Attributes::of(retention)),
            Step::Send(topic, kind, set) => self.send(topic, kind, set),
            Step::End(end) => self.transactions.len().checked_sub(1).map_or(Ok(()), |newest| self.end(newest, end)),
            Step::Consume => self.consume(),
            Step::Read(group, topic) => self.read(group, topic, Verdict::Consumed),
            Step::Fail(group, topic) => self.read(group, topic, Verdict::Retry),
            Step::DeadLetter(topic) => self.read(Group::Billing, topic, Verdict::DeadLetter),
            Step::WatchDeadLetters => self.watch_dead_letters().map_err(refused),
            Step::ForgetDeadLetters if self.model.dead_letters.is_empty() => Ok(()),
            Step::ForgetDeadLetters => self.command(Command::DeleteOffsets { group: WATCHER, topic: DEAD_LETTERS }),
            Step::DeclareGroup(_) => self.apply(false, false),
            Step::Prune(_) | Step::PruneGroup(_) => self.apply(true, false),
            Step::Update(topic, retention) => self.update(topic, Attributes::of(retention)),
            Step::Delete(topic) => self.command(Command::DeleteTopic(topic.name())),
            Step::DeleteGroup(group) => self.command(Command::DeleteGroup(group.name())),
            Step::Undelete(topic) => self.move_groups(Command::UndeleteTopic(topic.name())),
            Step::Skip(group, topic) => self.move_groups(Command::Skip { group: group.name(), topic: topic.name() }),
            Step::Rewind(group, topic) => {
                self.move_groups(Command::Rewind { group: group.name(), topic: topic.name() })
            }
            Step::RestoreTopic(topic) => self.restore(topic),
            Step::RetireSet => self.check_holds(DEAD_LETTERS, self.model.dead_letters.clone()),
            Step::Expire => self.expire(),
            Step::AddSet | Step::StartSet | Step::StopSet | Step::KillMaster | Step::Damage(_) => {
                self.site.strike(step);
                Ok(())
            }
        }
    }

    fn client(&mut self, set: Set) -> Client<'_, S> {
        Client { site: &mut self.site, set }
    }

    /// Repeats an attempt while it fails, and then blames `rule`.
    fn eventually<T>(&mut self, rule: Rule, mut attempt: impl FnMut(&mut Self) -> Answered<T>) -> Checked<T> {
        let deadline = self.site.now_ms() + self.timeout.as_millis() as i64;
        loop {
            match attempt(self) {
                Err(_) if self.site.now_ms() < deadline => self.site.pause(),
                last => return last.map_err(|why| (rule, why)),
            }
        }
    }

    fn command(&mut self, command: Command<'_>) -> Checked {
        let ended =
            self.eventually(Rule::Refusal, |run| match run.site.command(command.clone(), &run.model.sets()) {
                Err(why) if why.contains("is being undeleted; ask again") => Err(why),
                ended => Ok(ended),
            })?;
        ended.map_err(refused)
    }

    fn move_groups(&mut self, command: Command<'_>) -> Checked {
        self.newest_pulled.clear();
        self.command(command)
    }

    /// The newest file of a log never expires, so this first fills it.
    fn expire(&mut self) -> Checked {
        let filler = queries::send_request(FILLER, 0, vec![b'.'; LOG_FILE_BYTES * 2 / 5]);
        for set in self.model.sets().repeat(3) {
            self.eventually(Rule::Refusal, |run| run.client(set).call(filler.clone(), &[queries::OK]))?;
        }
        self.site.age_files();
        Ok(())
    }

    fn until_sets_know_readers(&mut self) {
        while self.model.sets().len() > 1 && self.site.now_ms() < self.began_ms + READERS_KNOWN_MS {
            self.site.pause();
        }
    }

    // ---- settings

    /// Applies the file that has all topics and groups of the model.
    fn apply(&mut self, prunes: bool, accepts_losses: bool) -> Checked {
        let with_type = |(topic, life): (&Topic, &Life)| {
            let kind = (*topic == Topic::Orders).then(|| ("message.type".to_owned(), "FIFO".to_owned()));
            (topic.name(), attributes(life.attributes).into_iter().chain(kind).collect())
        };
        let topics = self.model.topics.iter().map(with_type).chain([(FILLER, BTreeMap::new())]).collect();
        let groups = self.model.groups.iter().map(|group| group.name()).chain([WATCHER]).collect();
        self.command(Command::Apply { file: ClusterFile { topics, groups }, prunes, accepts_losses })
    }

    fn declare(&mut self, present: Option<Attributes>, wanted: Attributes) -> Checked {
        let loses = present.is_some_and(|present| present.loses_with(wanted));
        if loses && S::HAS_TOOLS && self.apply(false, false).is_ok() {
            return Err((Rule::Consent, format!("{present:?} became {wanted:?}")));
        }
        self.apply(false, loses)
    }

    fn update(&mut self, topic: Topic, wanted: Attributes) -> Checked {
        let present = self.eventually(Rule::Refusal, |run| run.client(Set::A).topic(topic.name()))?;
        let (present, wanted) = (own_attributes(present.as_ref()).unwrap_or_default(), attributes(wanted));
        let removed = present.keys().filter(|key| !wanted.contains_key(*key)).map(|key| format!("-{key}"));
        let changes = Vec::from_iter(wanted.iter().map(|(key, value)| format!("+{key}={value}")).chain(removed));
        if changes.is_empty() {
            return Ok(());
        }
        self.command(Command::UpdateTopic { topic: topic.name(), changes: changes.join(",") })
    }

    /// Each set that serves has the topics of the model. Then the groups that have yet to read a topic begin.
    fn check_settings(&mut self) -> Checked {
        self.eventually(Rule::Effect, |run| {
            for set in run.model.sets() {
                run.client(set)
                    .has_topic(FILLER)?
                    .then_some(())
                    .ok_or_else(|| format!("{} lacks {FILLER}", set.name()))?;
                for topic in TOPICS {
                    let present = own_attributes(run.client(set).topic(topic.name())?.as_ref());
                    let wanted = run.model.topics.get(&topic).map(|life| attributes(life.attributes));
                    if present != wanted {
                        return Err(format!("{} on {} is {present:?}, want {wanted:?}", topic.name(), set.name()));
                    }
                }
            }
            Ok(())
        })?;
        if self.model.second_set == SecondSet::Stopped {
            return Ok(());
        }
        for (group, topic) in self.readers() {
            if self.model.topics.get_mut(&topic).is_some_and(|life| life.readers.insert(group)) {
                self.read(group, topic, Verdict::Consumed)?;
                self.began_ms = self.site.now_ms();
            }
        }
        Ok(())
    }

    fn readers(&self) -> Vec<(Group, Topic)> {
        self.model.groups.iter().flat_map(|group| self.model.topics.keys().map(|topic| (*group, *topic))).collect()
    }

    fn watch_dead_letters(&mut self) -> Answered<()> {
        for set in self.model.sets() {
            let mut client = self.client(set);
            if client.has_topic(DEAD_LETTERS)? {
                client.commit(WATCHER, DEAD_LETTERS, 0, 0)?;
            }
        }
        Ok(())
    }

    fn restore(&mut self, topic: Topic) -> Checked {
        self.last_id += 1;
        let copy = format!("copy-{}", self.last_id);
        self.command(Command::RestoreTopic { topic: topic.name(), to: &copy })?;
        let is_archived = |message: &Message| message.set == Set::A && message.kind == Kind::Plain;
        let staying = self.model.visible(topic).filter(|(_, message)| is_archived(message) && !message.is_only_retry);
        self.check_holds(&copy, staying.map(|(id, _)| *id).collect())
    }

    // ---- applications

    fn send(&mut self, topic: Topic, kind: Kind, set: Set) -> Checked {
        for _ in 0..if kind == Kind::Plain { PLAIN_MESSAGES } else { 1 } {
            // An attempt that has failed may be stored or not, so the next one is another message.
            let sent = self.eventually(Rule::Refusal, |run| {
                run.last_id += 1;
                let id = run.last_id;
                run.client(set).send(topic.name(), id, kind)
            })?;
            let id = self.last_id;
            match sent {
                Sent::OverLimit if self.model.topics[&topic].attributes.is_limited => self.model.withdraw(id),
                Sent::OverLimit => return Err(refused(format!("{} has no limit", topic.name()))),
                Sent::Stored(request) => {
                    self.model.sent(id, topic, kind, set);
                    let transaction = Transaction { id, set, request, ended: None };
                    self.transactions.extend((kind == Kind::Transactional).then_some(transaction));
                }
            }
        }
        Ok(())
    }

    fn end_open_transactions(&mut self) -> Checked {
        let open = Vec::from_iter((0..self.transactions.len()).filter(|at| self.transactions[*at].ended.is_none()));
        open.into_iter().try_for_each(|at| self.end(at, End::Commit))
    }

    fn end(&mut self, at: usize, end: End) -> Checked {
        let Transaction { id, set, ended, .. } = self.transactions[at];
        let header = self.transactions[at].request.clone();
        let request = |run: &mut Self| run.client(set).end(&header, end);
        match ended {
            Some(first) if first != end && S::HAS_INDEX && request(self).is_ok() => {
                return Err((Rule::Withdrawn, format!("message {id}: {end:?} succeeds after {first:?}")));
            }
            Some(_) => return Ok(()),
            None => self.eventually(Rule::Refusal, request)?,
        }
        self.transactions[at].ended = Some(end);
        match end {
            End::Commit => self.model.committed(id),
            End::Rollback => self.model.withdraw(id),
        }
        Ok(())
    }

    fn consume(&mut self) -> Checked {
        self.readers().into_iter().try_for_each(|(group, topic)| self.read(group, topic, Verdict::Consumed))
    }

    /// Reads until the group has had all that it is owed. The first of these messages gets the verdict `first`.
    fn read(&mut self, group: Group, topic: Topic, mut first: Verdict) -> Checked {
        let (mut missing, mut broken) = (BTreeSet::from_iter(self.model.owed(group, topic)), None);
        self.eventually(Rule::Delivery, |run| {
            for set in run.model.sets() {
                let mut received = Vec::new();
                let consumed = run.client(set).consume(group, topic.name(), &mut |record| {
                    let is_owed = missing.remove(&id_of(record));
                    let verdict =
                        if is_owed { std::mem::replace(&mut first, Verdict::Consumed) } else { Verdict::Consumed };
                    received.push((record.clone(), verdict));
                    verdict
                });
                for (record, verdict) in received {
                    broken = broken.take().or(run.received(group, (topic, set), &record, verdict).err());
                }
                consumed?;
            }
            let lacks = || format!("{} has not got {missing:?} of {}", group.name(), topic.name());
            missing.is_empty().then_some(()).ok_or_else(lacks)
        })?;
        self.model.expire();
        broken.map_or(Ok(()), Err)
    }

    fn received(&mut self, group: Group, (topic, set): (Topic, Set), record: &Record, verdict: Verdict) -> Checked {
        let id = id_of(record);
        // A pull that is repeated before its commit brings a failed message again.
        let is_new = self.model.owed(group, topic).contains(&id) && !self.model.has_failed(group, id);
        match verdict {
            Verdict::Retry => self.model.failed(group, id),
            Verdict::Consumed | Verdict::DeadLetter => self.model.consumed(group, id),
        }
        self.model.dead_letters.extend((verdict == Verdict::DeadLetter).then_some(id));
        if self.model.withdrawn.contains(&id) {
            return Err((Rule::Withdrawn, format!("{} has got {id}", group.name())));
        }
        if (group, topic) == (Group::Billing, Topic::Orders)
            && is_new
            && record.topic == topic.name()
            && let Some(newer) = self.newest_pulled.insert((topic, set, record.queue_id), id).filter(|last| *last > id)
        {
            return Err((Rule::Order, format!("{} has got {id} after {newer}", group.name())));
        }
        Ok(())
    }

    /// The sets that serve have these messages in a topic.
    fn check_holds(&mut self, topic: &str, wanted: BTreeSet<Id>) -> Checked {
        self.eventually(Rule::Retention, |run| {
            let mut missing = wanted.clone();
            for set in run.model.sets() {
                let mut client = run.client(set);
                let queues = client.topic(topic)?.and_then(|config| config["readQueueNums"].as_i64()).unwrap_or(0);
                for queue_id in 0..queues as i32 {
                    client.stored(topic, queue_id)?.iter().for_each(|id| _ = missing.remove(id));
                }
            }
            missing.is_empty().then_some(()).ok_or_else(|| format!("{topic} lacks {missing:?}"))
        })
    }
}

fn attributes(attributes: Attributes) -> BTreeMap<String, String> {
    let Attributes { is_reserved, expires_unread, is_limited } = attributes;
    let all = [
        (is_reserved, "reserve.time", "8760"),
        (expires_unread, "expireUnread", "true"),
        (is_limited, "limit.messages", "2"),
    ];
    all.into_iter().filter(|(is_set, ..)| *is_set).map(|(_, key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The attributes of a topic's settings that steps change.
fn own_attributes(config: Option<&Value>) -> Option<BTreeMap<String, String>> {
    let mut all: BTreeMap<String, String> = serde_json::from_value(config?["attributes"].clone()).unwrap_or_default();
    all.remove("message.type");
    Some(all)
}
