//! Sends numbered messages through an application, and notes when each is acknowledged and when it arrives.

use super::account::{Account, Sent};
use baton_tests::application::{number_of, stored};
use baton_tests::{Cluster, TIMEOUT, holds_within};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub const QUEUES: i32 = 4;
/// The pause after each send. So no gap is shorter.
pub const REST: Duration = Duration::from_millis(40);
/// The same for clients whose gaps last many seconds. They must leave the processor to the others.
pub const LONG_REST: Duration = Duration::from_millis(120);
/// Time enough for any message to arrive. A popped one whose answer was lost may stay invisible for a minute.
pub const ARRIVAL: Duration = Duration::from_secs(90);
const BODY_BYTES: usize = 1024;
/// A flow is steady when so many messages in a row have arrived. They have then used every queue.
const STEADY: usize = 4 * QUEUES as usize;

pub trait Application: Send + Sync {
    /// Returns when the client has the outcome, after any attempts of its own.
    fn send(&self, body: &str) -> Result<(), String>;
    /// The body of the next message that the consumer has got.
    fn receive(&self, within: Duration) -> Option<String>;
    /// Makes a send that hangs return. Applications in the same process end too.
    fn kill(&self) {}
}

/// What an application is promised, which follows from how it sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// It does not wait for one send before the next.
    None,
    /// Each queue has its messages in the order of their sends.
    OfEachQueue,
    /// All go to one queue, and the consumer gets them in order too.
    Total,
}

/// Its threads end when it is dropped.
pub struct Flow {
    pub name: &'static str,
    topic: String,
    order: Order,
    application: Arc<dyn Application>,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    rest: Duration,
    /// By number. A message is never sent again by the test.
    messages: Mutex<Vec<Sent>>,
    sends_end: AtomicBool,
    deliveries_end: AtomicBool,
}

impl Flow {
    pub fn start(
        name: &'static str,
        topic: &str,
        order: Order,
        rest: Duration,
        application: Arc<dyn Application>,
    ) -> Flow {
        let shared = Arc::new(Shared { rest, ..Shared::default() });
        let spawn = |work: fn(&Shared, &dyn Application, Order)| {
            let shared = shared.clone();
            let application = application.clone();
            std::thread::spawn(move || work(&shared, &*application, order))
        };
        let threads = vec![spawn(Shared::produce), spawn(Shared::consume)];
        Flow { name, topic: topic.to_owned(), order, application, shared, threads }
    }

    /// Whether [`STEADY`] messages in a row, all sent after `since`, have been acknowledged and have arrived.
    pub fn is_steady(&self, since: Instant) -> bool {
        let messages = self.shared.messages();
        let later = &messages[messages.partition_point(|message| message.begun < since)..];
        later.windows(STEADY).any(|row| row.iter().all(|sent| sent.acknowledged.is_some() && sent.arrived.is_some()))
    }

    fn awaits_nothing(&self, since: Instant) -> bool {
        let is_over = |sent: &Sent| sent.failure.is_some() || sent.acknowledged.is_some() && sent.arrived.is_some();
        self.shared.messages().iter().filter(|sent| sent.begun >= since).all(is_over)
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.shared.sends_end.store(true, Relaxed);
        self.shared.deliveries_end.store(true, Relaxed);
        self.application.kill();
        self.threads.drain(..).for_each(|thread| _ = thread.join());
    }
}

/// Waits until all flows are steady after `since`. Returns the names of those that are not, after `within`.
pub fn unsteady(flows: &[&Flow], since: Instant, within: Duration) -> Vec<String> {
    holds_within(within, || flows.iter().all(|flow| flow.is_steady(since)));
    let late = flows.iter().filter(|flow| !flow.is_steady(since));
    late.map(|flow| {
        let last_failure = flow.shared.messages().iter().rev().find_map(|sent| sent.failure.clone());
        format!("{} ({}), last failure: {last_failure:?}", flow.name, flow.topic)
    })
    .collect()
}

/// Waits until all flows are steady from now on.
#[track_caller]
pub fn wait_steady<'a>(flows: impl IntoIterator<Item = &'a Flow>) {
    let late = unsteady(&Vec::from_iter(flows), Instant::now(), 2 * TIMEOUT);
    assert!(late.is_empty(), "these do not get on: {late:#?}");
}

/// Ends the sends, waits `within` for the messages that were sent after `since`, and reads the master's log.
pub fn finish(flows: Vec<Flow>, since: Instant, within: Duration, cluster: &Cluster) -> Vec<Account> {
    flows.iter().for_each(|flow| flow.shared.sends_end.store(true, Relaxed));
    holds_within(within, || flows.iter().all(|flow| flow.awaits_nothing(since)));
    let master = &cluster.brokers[cluster.wait_master()].address;
    let account = |flow: &Flow| {
        let messages = flow.shared.messages().clone();
        Account::new(flow.name, flow.order, messages, &stored(master, &flow.topic, QUEUES))
    };
    flows.iter().map(account).collect()
}

impl Shared {
    fn messages(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.messages.lock().expect("no thread panics")
    }

    fn produce(&self, application: &dyn Application, order: Order) {
        std::thread::scope(|scope| {
            for number in (0..).take_while(|_| !self.sends_end.load(Relaxed)) {
                self.messages().push(Sent::at(Instant::now()));
                if order == Order::None {
                    scope.spawn(move || self.send(application, number));
                } else {
                    self.send(application, number);
                }
                std::thread::sleep(self.rest);
            }
        });
    }

    fn send(&self, application: &dyn Application, number: usize) {
        match application.send(&format!("{:.<BODY_BYTES$}", format!("0:{number}:"))) {
            Ok(()) => self.messages()[number].acknowledged = Some(Instant::now()),
            Err(why) => self.messages()[number].failure = Some(why),
        }
    }

    fn consume(&self, application: &dyn Application, _: Order) {
        while !self.deliveries_end.load(Relaxed) {
            if let Some(body) = application.receive(REST) {
                let (_, number) = number_of(body.as_bytes());
                self.messages()[number as usize].arrived.get_or_insert_with(Instant::now);
            }
        }
    }
}
