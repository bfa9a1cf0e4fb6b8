//! Appends the messages of producers. Begin with [`Sends::append`].
//!
//! Every send belongs to a *pipeline*: the sends that one read has brought from a connection, or a single one. They
//! share the settings, the write permit, the log's lock, and the wait for disk and replicas. The call itself appends,
//! so that the log has the messages in the order of the connection's requests.

mod checked;
mod given;
mod message;
mod pop_retry;
mod request;
mod stored;

use crate::deduplication::Evidence;
use crate::{Sends, deduplication};
use catalog::Settings;
use checked::Send;
use config::error::{OperationError, topic_missing};
use proto::Epoch;
use proto::message::Message;
use queues::{Confirmation, LogOffset, Mastership, PutError, Refusal, Replica, WritePermit, Writer};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stored::Ready;

pub use checked::{Prerequisite, check_size};
pub use request::{SendOrigin, SendRequest, TopicTemplate};
pub use stored::{Accepted, Stored};

/// One value for each send of a pipeline. A single send allocates nothing for it.
pub type PerSend<T> = SmallVec<T, 1>;

/// What has become of the sends of a pipeline.
#[derive(Default)]
pub struct Appended {
    /// One for each send before the `obstacle`, in their order.
    pub outcomes: PerSend<Result<Stored, OperationError>>,
    /// Holds for all stored sends. `None` if there is none.
    pub confirmation: Option<Confirmation>,
    /// Why the next send has no outcome. Neither have those behind it, because they would overtake it.
    pub obstacle: Option<Obstacle>,
}

pub enum Obstacle {
    /// Another replica may append the send.
    NotMaster,
    /// Append the send again when this has ended, with [`SendOrigin::has_waited`].
    Prerequisite(Prerequisite),
}

impl Sends {
    /// Appends sends in their order, with `epoch` just at that master epoch. An error stands for a send that could not
    /// be read.
    pub fn append(
        self: &Arc<Self>,
        epoch: Option<Epoch>,
        requests: impl ExactSizeIterator<Item = Result<(SendRequest, SendOrigin), OperationError>>,
    ) -> Appended {
        let mastership =
            self.replica.check_master().ok().filter(|present| epoch.is_none_or(|epoch| epoch == present.epoch));
        let Some(mastership) = &mastership else {
            return Appended { obstacle: Some(Obstacle::NotMaster), ..Appended::default() };
        };
        let (ready, messages) = (PerSend::with_capacity(requests.len()), Vec::with_capacity(requests.len()));
        let mut pipeline = Pipeline { sends: self, mastership, ready, messages, appended: Appended::default() };
        pipeline.appended.obstacle = pipeline.append_all(requests).err();
        pipeline.appended
    }
}

struct Pipeline<'a> {
    sends: &'a Arc<Sends>,
    mastership: &'a Arc<Mastership>,
    /// The sends that the next [`Pipeline::store`] appends, and their messages.
    ready: PerSend<Ready>,
    messages: Vec<Message>,
    appended: Appended,
}

impl Pipeline<'_> {
    fn append_all(
        &mut self,
        requests: impl Iterator<Item = Result<(SendRequest, SendOrigin), OperationError>>,
    ) -> Result<(), Obstacle> {
        let sends = self.sends;
        let settings = sends.replica.catalog.settings();
        for send in requests {
            let refusal = match send.and_then(|(request, origin)| Send::new(sends, request, origin)) {
                Ok(send) if send.must_wait(sends, &settings) => {
                    self.store()?;
                    match send.prerequisite(sends, &settings) {
                        Ok(prerequisite) => return Err(Obstacle::Prerequisite(prerequisite)),
                        Err(refusal) => refusal,
                    }
                }
                Ok(send) => match self.add(send, &settings) {
                    Ok(()) => continue,
                    Err(refusal) => self.count_failure(refusal),
                },
                Err(refusal) => refusal,
            };
            self.store()?;
            self.appended.outcomes.push(Err(refusal));
        }
        self.store()
    }

    /// Makes the remaining checks, and the send's messages.
    fn add(&mut self, send: Send, settings: &Settings) -> Result<(), OperationError> {
        let sends = self.sends;
        let (name, topic) = settings.topics.entry(&send.topic).ok_or_else(|| topic_missing(&send.topic))?;
        if deduplication::awaits_transactions(sends, &topic.config, &send.request) {
            return Err(OperationError::Busy("this master still reads its open transactions; send again".into()));
        }
        let evidence = Evidence::of(&sends.replica.live(), &topic.config, &send.request);
        let count = self.messages.len();
        let encoded = send.encode(sends, name.clone(), &topic.config, &mut self.messages);
        let encoded = encoded.inspect_err(|_| self.messages.truncate(count))?;
        self.ready.push(Ready::new(send, topic.config.clone(), encoded, evidence));
        Ok(())
    }

    /// Appends the ready sends, and notes their outcomes.
    fn store(&mut self) -> Result<(), Obstacle> {
        if self.ready.is_empty() {
            return Ok(());
        }
        let permit = write_permit(&self.sends.replica, &self.mastership.writer);
        let outcomes = match &permit {
            Ok(_) => stored::store(self.sends, self.mastership, &mut self.ready, &mut self.messages),
            Err(refusal) => self.ready.iter().map(|_| Err(refusal.clone())).collect(),
        };
        self.ready.clear();
        self.messages.clear();
        for outcome in outcomes {
            match (&outcome, &permit) {
                (Err(OperationError::NotMaster(_)), _) => return Err(Obstacle::NotMaster),
                (Ok(stored), Ok(permit)) => self.await_up_to(*permit, stored),
                _ => {}
            }
            let outcome = outcome.map_err(|refusal| self.count_failure(refusal));
            self.appended.outcomes.push(outcome);
        }
        Ok(())
    }

    /// The first permit counts: if its mastership ends, no send of the pipeline is confirmed.
    fn await_up_to(&mut self, permit: WritePermit, stored: &Stored) {
        let end = LogOffset::new(stored.position.end);
        let confirmation =
            self.appended.confirmation.get_or_insert_with(|| Confirmation::new(self.mastership, permit, end));
        confirmation.extend_to(end);
    }

    fn count_failure(&self, refusal: OperationError) -> OperationError {
        self.sends.replica.statistics.put_failed.fetch_add(1, Ordering::Relaxed);
        refusal
    }
}

/// A set that is too small takes no sends (S3), and neither does one whose disk is full.
fn write_permit(replica: &Replica, writer: &Writer) -> Result<WritePermit, OperationError> {
    let permit = writer.admit().map_err(not_admitted)?;
    if writer.has_full_disk() {
        let why = "the disk has reached diskSpaceWarningLevelRatio; free some room, sends resume by themselves";
        return Err(stored::refusal(replica, PutError::DiskFull(why.to_owned())));
    }
    Ok(permit)
}

fn not_admitted(refusal: Refusal) -> OperationError {
    match refusal {
        Refusal::NotMaster(_) => OperationError::NotMaster(format!("service not available now: {refusal}")),
        Refusal::TooFewInSync(why) => OperationError::Unavailable(format!("service not available now: {why}")),
    }
}
