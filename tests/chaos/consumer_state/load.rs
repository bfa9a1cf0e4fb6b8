//! Consumers that pop, acknowledge, commit and lock at one broker at the same time, and note what they are told.

use super::client::{Answered, Client, QUEUES};
use baton_tests::{TIMEOUT, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;

/// So many messages are there before the consumers begin.
const BACKLOG: i64 = 600;

#[derive(Default)]
pub struct Told {
    /// The messages below this number are stored.
    pub sent: i64,
    pub popped: BTreeSet<i64>,
    pub popped_twice: usize,
    /// Popped messages for which no acknowledgement is sent.
    pub kept: BTreeSet<i64>,
    pub acknowledged: BTreeSet<i64>,
    /// By queue.
    pub committed: BTreeMap<i32, i64>,
    /// How many queues the client `owner` has locked.
    pub locked: usize,
    /// Each client ends with its first error.
    pub errors: Vec<String>,
    is_over: bool,
}

#[derive(Clone, Default)]
struct Notes(Arc<Mutex<Told>>);

impl Notes {
    fn told(&self) -> MutexGuard<'_, Told> {
        self.0.lock().expect("no client panics")
    }
}

type Step = fn(&mut Client, &Notes) -> Answered<()>;

pub struct Consumers {
    notes: Notes,
    threads: Vec<JoinHandle<()>>,
}

impl Consumers {
    pub fn start(broker: &str) -> Consumers {
        let notes = Notes::default();
        let mut producer = Client::of(broker);
        (0..BACKLOG).try_for_each(|_| send(&mut producer, &notes)).expect("the master takes sends");
        let spawn = |step: Step| {
            let mut client = Client::of(broker);
            let notes = notes.clone();
            std::thread::spawn(move || {
                while !notes.told().is_over {
                    if let Err(error) = step(&mut client, &notes) {
                        return notes.told().errors.push(error);
                    }
                }
            })
        };
        let threads = [send, pop, pop, commit, lock].map(spawn).into();
        Consumers { notes, threads }
    }

    pub fn wait_progress(&self) {
        let before = self.notes.told().acknowledged.len();
        wait_until("the consumers get on", TIMEOUT, || {
            let told = self.notes.told();
            assert!(told.errors.is_empty(), "{:?}", told.errors);
            told.acknowledged.len() >= before + 200 && told.locked > 0 && !told.committed.is_empty()
        });
    }

    pub fn stop(self) -> Told {
        self.notes.told().is_over = true;
        self.threads.into_iter().for_each(|thread| thread.join().expect("no client panics"));
        std::mem::take(&mut self.notes.told())
    }
}

fn send(client: &mut Client, notes: &Notes) -> Answered<()> {
    let number = notes.told().sent;
    client.send(number)?;
    notes.told().sent += 1;
    Ok(())
}

fn pop(client: &mut Client, notes: &Notes) -> Answered<()> {
    let messages = client.pop(4)?;
    for message in &messages {
        let mut told = notes.told();
        told.popped_twice += usize::from(!told.popped.insert(message.number));
    }
    for message in &messages {
        if message.number % 5 == 0 {
            notes.told().kept.insert(message.number);
        } else {
            client.ack(message)?;
            notes.told().acknowledged.insert(message.number);
        }
    }
    Ok(())
}

fn commit(client: &mut Client, notes: &Notes) -> Answered<()> {
    let queue_end = notes.told().sent / i64::from(QUEUES);
    for queue_id in 0..QUEUES {
        let offset = notes.told().committed.get(&queue_id).map_or(1, |last| queue_end.min(last + 1));
        client.commit(queue_id, offset)?;
        notes.told().committed.insert(queue_id, offset);
    }
    Ok(())
}

fn lock(client: &mut Client, notes: &Notes) -> Answered<()> {
    let locked = client.lock("owner")?;
    notes.told().locked = locked;
    Ok(())
}
