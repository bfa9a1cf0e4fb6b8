//! Producers and consumers that outlive the servers, and note what they are told.

use crate::consumer_state::client::{Answered, Client, QUEUES, TOPIC};
use baton_tests::cluster::BROKER_SET;
use baton_tests::{TIMEOUT, holds_within, queries};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

const RECONNECT_PAUSE: Duration = Duration::from_millis(20);
/// Producers wait while consumers are this far behind, so that each cut meets consumers at the queues' ends.
const MOST_AHEAD: usize = 16;

/// Messages are named by their numbers.
#[derive(Default)]
pub struct Told {
    pub sent: BTreeSet<i64>,
    pub popped: BTreeSet<i64>,
    /// These came again while they were invisible, or acknowledged.
    pub popped_again: BTreeSet<i64>,
    pub acknowledged: BTreeSet<i64>,
    pub pulled: BTreeSet<i64>,
    /// How often a master had an offset below an answered commit.
    pub forgotten_commits: usize,
    /// The failed requests, without those that have found no master.
    pub errors: Vec<String>,
    /// By queue: where the pulling consumer goes on. Like a running client, it does not ask the broker.
    positions: BTreeMap<i32, i64>,
    committed: BTreeMap<i32, i64>,
    commits: usize,
    next_number: i64,
    /// How many sends were answered since the last pop that has found nothing.
    ahead: usize,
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

pub struct Clients {
    notes: Notes,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    pub fn start(nameserver: &str) -> Clients {
        let notes = Notes::default();
        let spawn = |step: Step| {
            let (nameserver, notes) = (nameserver.to_owned(), notes.clone());
            std::thread::spawn(move || repeat(step, &nameserver, &notes))
        };
        let threads = [send, send, pop, pop, pull_and_commit].map(spawn).into();
        Clients { notes, threads }
    }

    /// Waits for so many more answers to sends and to acknowledgements, and for a commit.
    #[track_caller]
    pub fn wait_progress(&self, more: usize) {
        let counts = || {
            let told = self.notes.told();
            [told.sent.len(), told.acknowledged.len(), told.commits]
        };
        let before = counts();
        let wanted = [before[0] + more, before[1] + more, before[2] + 1];
        let gets_on = holds_within(TIMEOUT, || counts().iter().zip(wanted).all(|(count, wanted)| *count >= wanted));
        let last_error = self.notes.told().errors.last().cloned();
        assert!(gets_on, "sends, acknowledgements and commits: {:?}, want {wanted:?}; {last_error:?}", counts());
    }

    /// Stops the clients. The pulling consumer first reads its queues to their ends.
    pub fn finish(mut self, master: &str) -> Told {
        self.end();
        let mut client = Client::of(master);
        loop {
            let before = self.notes.told().positions.clone();
            pull_and_commit(&mut client, &self.notes).expect("the master serves");
            if self.notes.told().positions == before {
                return std::mem::take(&mut self.notes.told());
            }
        }
    }

    fn end(&mut self) {
        self.notes.told().is_over = true;
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok() || std::thread::panicking(), "a client has failed");
        }
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.end();
    }
}

fn repeat(step: Step, nameserver: &str, notes: &Notes) {
    let mut client = None;
    while !notes.told().is_over {
        let Some(connected) = &mut client else {
            std::thread::sleep(RECONNECT_PAUSE);
            client = queries::master_address(nameserver, TOPIC, BROKER_SET).and_then(|it| Client::try_of(&it));
            continue;
        };
        if let Err(error) = step(connected, notes) {
            notes.told().errors.push(error);
            client = None;
        }
    }
}

fn send(client: &mut Client, notes: &Notes) -> Answered<()> {
    let mut told = notes.told();
    if told.ahead >= MOST_AHEAD {
        drop(told);
        std::thread::sleep(Duration::from_millis(1));
        return Ok(());
    }
    told.next_number += 1;
    let number = told.next_number;
    drop(told);
    client.send(number)?;
    let mut told = notes.told();
    told.sent.insert(number);
    told.ahead += 1;
    Ok(())
}

/// Leaves each fifth message in flight.
fn pop(client: &mut Client, notes: &Notes) -> Answered<()> {
    let messages = client.pop(4)?;
    let mut told = notes.told();
    told.ahead = if messages.is_empty() { 0 } else { told.ahead.saturating_sub(messages.len()) };
    for message in &messages {
        if !told.popped.insert(message.number) {
            told.popped_again.insert(message.number);
        }
    }
    drop(told);
    for message in messages.iter().filter(|message| message.number % 5 != 0) {
        client.ack(message)?;
        notes.told().acknowledged.insert(message.number);
    }
    Ok(())
}

fn pull_and_commit(client: &mut Client, notes: &Notes) -> Answered<()> {
    for queue_id in 0..QUEUES {
        let committed = notes.told().committed.get(&queue_id).copied();
        if committed.is_some() && client.committed(queue_id)? < committed {
            notes.told().forgotten_commits += 1;
        }
        let position = notes.told().positions.get(&queue_id).copied().unwrap_or(0);
        let (numbers, next) = client.pull(queue_id, position)?;
        notes.told().pulled.extend(numbers);
        notes.told().positions.insert(queue_id, next);
        if committed != Some(next) {
            client.commit(queue_id, next)?;
            let mut told = notes.told();
            told.committed.insert(queue_id, next);
            told.commits += 1;
        }
    }
    Ok(())
}
