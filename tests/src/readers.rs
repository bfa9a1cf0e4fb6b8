//! Consumers that read each queue from its beginning while the test breaks the cluster. They remember each message,
//! which must be the one that is stored in the end (S3, S12). A broker may move a consumer to another offset only after
//! [`Readers::allow_repeats`].

use crate::History;
use crate::cluster::BROKER_SET;
use crate::history::parse;
use crate::queries;
use crate::wire::Connection;
use crate::{TIMEOUT, holds_within};
use client::{ConsumerOptions, MessageQueue, PullConsumer, PullOutcome};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(20);
const WAIT: Duration = Duration::from_secs(1);

/// What the reader of one queue received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// The numbers of the messages, by queue offset.
    pub numbers: Vec<u64>,
    /// Answers that no consumer should get.
    pub wrong: Vec<String>,
    /// Where the reader pulls next.
    offset: usize,
}

/// What a reader shares with the test.
#[derive(Default)]
struct Progress {
    /// How many different messages the reader has received.
    count: AtomicUsize,
    /// The lowest offset to which a broker may move the reader back.
    repeats_from: OnceLock<usize>,
}

type Read = fn(&str, &str, i32, &AtomicBool, &Progress) -> Seen;

/// One reader for each queue of a topic. Producer `i` sends to queue `i`.
pub struct Readers {
    history: Arc<History>,
    progress: Vec<Arc<Progress>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Seen>>,
}

impl Readers {
    /// Starts readers that use frames and sockets alone. They read from the master that the nameserver names.
    pub fn plain(nameserver: &str, history: &Arc<History>) -> Readers {
        Readers::of(nameserver, history, read_plainly)
    }

    pub fn with_our_client(nameserver: &str, history: &Arc<History>) -> Readers {
        Readers::of(nameserver, history, read_with_our_client)
    }

    fn of(nameserver: &str, history: &Arc<History>, read: Read) -> Readers {
        let stop = Arc::new(AtomicBool::new(false));
        let progress: Vec<_> = (0..history.producers()).map(|_| Arc::default()).collect();
        let reader = |(queue_id, progress): (usize, &Arc<Progress>)| {
            let (stop, progress) = (stop.clone(), progress.clone());
            let (nameserver, topic) = (nameserver.to_owned(), history.topic.clone());
            std::thread::spawn(move || read(&nameserver, &topic, queue_id as i32, &stop, &progress))
        };
        let threads = progress.iter().enumerate().map(reader).collect();
        Readers { history: history.clone(), progress, stop, threads }
    }

    /// Call it before an election that may lose messages (G67). Its master has all that the readers have received by
    /// now, so it must not move them back any further.
    pub fn allow_repeats(&self) {
        for progress in &self.progress {
            progress.repeats_from.get_or_init(|| progress.count.load(Relaxed));
        }
    }

    /// Waits until everything is read, and returns what was wrong. Call it when the producers have stopped.
    pub fn verify(self, nameserver: &str) -> Vec<String> {
        let mut stored: Vec<Option<Vec<u64>>> = vec![None; self.progress.len()];
        holds_within(TIMEOUT, || {
            for (queue, stored) in stored.iter_mut().enumerate().filter(|it| it.1.is_none()) {
                *stored = self.history.read(nameserver, queue).map(|it| it.numbers);
            }
            let is_read = |(stored, progress): (&Option<Vec<u64>>, &Arc<Progress>)| {
                stored.as_ref().is_some_and(|it| progress.count.load(Relaxed) >= it.len())
            };
            stored.iter().zip(&self.progress).all(is_read)
        });
        self.stop.store(true, Relaxed);
        let mut wrong = Vec::new();
        for (queue, (thread, numbers)) in self.threads.into_iter().zip(stored).enumerate() {
            let seen = thread.join().expect("a reader does not fail");
            let of = format!("{} queue {queue}", self.history.topic);
            let Some(numbers) = numbers else {
                wrong.push(format!("{of}: cannot be read"));
                continue;
            };
            wrong.extend(seen.wrong.iter().map(|it| format!("{of}: {it}")));
            wrong.extend(difference(&seen.numbers, &numbers).map(|it| format!("{of}: {it}")));
        }
        wrong
    }
}

/// Returns the first offset at which a consumer received another message than the one that is stored.
fn difference(seen: &[u64], stored: &[u64]) -> Option<String> {
    let at = (0..seen.len().max(stored.len())).find(|it| seen.get(*it) != stored.get(*it))?;
    Some(format!("a consumer was shown message {:?} at {at}, stored is {:?}", seen.get(at), stored.get(at)))
}

fn read_plainly(nameserver: &str, topic: &str, queue_id: i32, stop: &AtomicBool, progress: &Progress) -> Seen {
    let mut seen = Seen::default();
    let mut connection = None;
    while !stop.load(Relaxed) {
        if connection.is_none() {
            let master = queries::master_address(nameserver, topic, BROKER_SET);
            connection = master.and_then(|it| Connection::open(&it, WAIT).ok());
        }
        let answer = connection.as_mut().map(|it| queries::pull(it, topic, queue_id, seen.offset as i64));
        match answer {
            Some(Ok((records, next))) => {
                let idle = records.is_empty();
                seen.take(records.iter().map(|it| (it.queue_offset, &it.body[..])), next, progress);
                if idle {
                    std::thread::sleep(PAUSE);
                }
            }
            Some(Err(_)) | None => {
                connection = None;
                std::thread::sleep(PAUSE);
            }
        }
    }
    seen
}

fn read_with_our_client(nameserver: &str, topic: &str, queue_id: i32, stop: &AtomicBool, progress: &Progress) -> Seen {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let queue = MessageQueue { broker_name: BROKER_SET.into(), queue_id, topic: topic.to_owned() };
    let mut seen = Seen::default();
    runtime.block_on(async {
        let options = ConsumerOptions { namesrv: vec![nameserver.to_owned()], ..ConsumerOptions::default() };
        let consumer = PullConsumer::start(options);
        while !stop.load(Relaxed) {
            match consumer.pull(&queue, seen.offset as i64, 32, WAIT).await {
                Ok(PullOutcome::Found { messages, next, .. }) => {
                    seen.take(messages.iter().map(|it| (it.queue_offset, &it.body[..])), next, progress);
                }
                Ok(other) => seen.take(std::iter::empty(), other.next(), progress),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    });
    seen
}

impl Seen {
    fn take<'a>(&mut self, messages: impl Iterator<Item = (i64, &'a [u8])>, next: i64, progress: &Progress) {
        for (offset, body) in messages {
            if offset != self.offset as i64 {
                return self.note(format!("a message at {offset} for a consumer at {}", self.offset));
            }
            match (parse(body), self.numbers.get(self.offset)) {
                (Ok((_, number)), None) => self.numbers.push(number),
                (Ok((_, number)), Some(&first)) if number == first => {}
                (Ok((_, number)), Some(first)) => self.note(format!("at {offset}: first {first}, then {number}")),
                (Err(why), _) => return self.note(format!("at {offset}: {why}")),
            }
            self.offset += 1;
        }
        progress.count.store(self.numbers.len(), Relaxed);
        let lowest = progress.repeats_from.get().map_or(self.offset, |from| self.offset.min(*from));
        match usize::try_from(next) {
            Ok(next) if (lowest..=self.offset).contains(&next) => self.offset = next,
            _ => self.note(format!("a consumer at {} was sent to {next}", self.offset)),
        }
    }

    /// The reader asks again at once, and gets the same answer as long as the cause lasts. It is kept only once.
    fn note(&mut self, wrong: String) {
        if self.wrong.last() != Some(&wrong) {
            self.wrong.push(wrong);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::body;

    #[test]
    fn a_consumer_notices_what_it_should_not_be_shown() {
        let (mut seen, progress) = (Seen::default(), Progress::default());
        let bodies: Vec<_> = (1..4).map(|it| body(0, it, 50)).collect();
        seen.take([(0, &bodies[0][..]), (1, &bodies[1][..])].into_iter(), 2, &progress);
        assert_eq!((&seen.numbers, seen.wrong.len()), (&vec![1, 2], 0));
        seen.take(std::iter::empty(), 1, &progress);
        assert!(seen.wrong[0].contains("sent to 1"), "{seen:?}");
        seen.take([(3, &bodies[2][..])].into_iter(), 4, &progress);
        assert!(seen.wrong[1].contains("a message at 3"), "{seen:?}");
    }

    #[test]
    fn a_consumer_repeats_only_what_it_may_and_gets_the_same_again() {
        let (mut seen, progress) = (Seen::default(), Progress { repeats_from: 1.into(), ..Progress::default() });
        let bodies: Vec<_> = (1..4).map(|it| body(0, it, 50)).collect();
        seen.take([(0, &bodies[0][..]), (1, &bodies[1][..])].into_iter(), 2, &progress);
        for next in [0, 3, 1] {
            seen.take(std::iter::empty(), next, &progress);
        }
        seen.take([(1, &bodies[2][..])].into_iter(), 2, &progress);
        let wrong = ["a consumer at 2 was sent to 0", "a consumer at 2 was sent to 3", "at 1: first 2, then 3"];
        assert_eq!(seen.wrong, wrong);
    }

    #[test]
    fn what_was_shown_and_is_not_there_is_found() {
        assert_eq!(difference(&[1, 2], &[1, 2]), None);
        assert!(difference(&[1, 2], &[1, 3]).is_some() && difference(&[1, 2], &[1]).is_some());
    }
}
