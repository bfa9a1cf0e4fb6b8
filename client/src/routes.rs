//! Keeps routes up to date. One task for each topic asks the nameservers, and all callers read the result that it
//! published last.
//!
//! The callers that wait decide how often the task asks. If a send fails or is late, it looks for a master every 15 ms.
//! If a pull is late, it checks every 100 ms. Otherwise it asks every 30 s, as Java's clients do. All callers share
//! the same look-ups.

mod error;

use crate::routing::TopicRoute;
use node::remoting::{CallError, Client};
use parking_lot::Mutex;
use proto::body::{CREATES_TOPIC, MessageQueue, TopicRouteData};
use proto::code::{request, response};
use proto::header::GetRouteInfoRequest;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{debug, info};

pub use error::RouteError;

/// A look-up costs a nameserver about 20 µs. So 15 ms add little to a failover, and cause almost no load because
/// callers share the look-ups.
const HUNT: Duration = Duration::from_millis(15);
const WATCH: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(30);
/// A nameserver that does not answer within this time is skipped. There is another one, or the next attempt.
const LOOKUP: Duration = Duration::from_millis(500);
/// How often a waiting caller checks the route again even if no look-up has ended.
const EVALUATE_INTERVAL: Duration = Duration::from_millis(50);
/// Java's `defaultTopicQueueNums`: the highest number of queues of a topic that its first message creates.
pub(crate) const DEFAULT_QUEUES: i32 = 4;

/// What is known about one topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) route: Option<Arc<TopicRoute>>,
    pub(crate) publish: Arc<Vec<MessageQueue>>,
    pub(crate) subscribe: Arc<Vec<MessageQueue>>,
    /// The number of look-ups that have ended, including those that failed.
    pub(crate) lookups: u64,
    pub(crate) error: Option<RouteError>,
    was_routed: bool,
}

impl Snapshot {
    /// The error, if waiting will not mend it. A topic that has had a route is worth waiting for, because a nameserver
    /// that has just started knows no topic until the brokers have registered.
    pub(crate) fn final_error(&self) -> Option<&RouteError> {
        let is_missing = |it: &&RouteError| matches!(it, RouteError::NoTopic { .. } | RouteError::NoNameserver);
        self.error.as_ref().filter(is_missing).filter(|_| !self.was_routed)
    }
}

/// How urgently a caller waits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Urgency {
    Hunt,
    Watch,
}

#[derive(Clone)]
pub(crate) struct Routes {
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    nameservers: Vec<String>,
    /// The topic whose queues a new topic will get. Consumers have none.
    default_topic: Option<String>,
    topics: Mutex<BTreeMap<String, Arc<Topic>>>,
    stop: CancellationToken,
    /// Ends the tasks when the last handle is dropped.
    _guard: DropGuard,
}

pub(crate) struct Topic {
    name: String,
    snapshot: watch::Sender<Snapshot>,
    hunters: AtomicUsize,
    watchers: AtomicUsize,
    wanted: Notify,
}

/// Counts one caller as long as it waits.
struct Demand<'a>(&'a AtomicUsize);

impl Drop for Demand<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Routes {
    pub(crate) fn new(client: Client, nameservers: Vec<String>, default_topic: Option<String>) -> Routes {
        let stop = CancellationToken::new();
        let _guard = stop.clone().drop_guard();
        let topics = Mutex::default();
        Routes { shared: Arc::new(Shared { client, nameservers, default_topic, topics, stop, _guard }) }
    }

    /// Returns the topic's entry. The first caller starts the task of the topic.
    pub(crate) fn topic(&self, name: &str) -> Arc<Topic> {
        let mut topics = self.shared.topics.lock();
        if let Some(topic) = topics.get(name) {
            return topic.clone();
        }
        let topic = Arc::new(Topic {
            name: name.to_owned(),
            snapshot: watch::Sender::default(),
            hunters: AtomicUsize::new(0),
            watchers: AtomicUsize::new(0),
            wanted: Notify::new(),
        });
        topics.insert(name.to_owned(), topic.clone());
        let client = RouteClient {
            client: self.shared.client.clone(),
            nameservers: self.shared.nameservers.clone(),
            default_topic: self.shared.default_topic.clone(),
            preferred: 0,
        };
        tokio::spawn(keep_fresh(client, topic.clone(), self.shared.stop.clone()));
        topic
    }
}

impl Topic {
    pub(crate) fn snapshot(&self) -> watch::Ref<'_, Snapshot> {
        // `watch::Sender::borrow` reads the value without a subscription.
        self.snapshot.borrow()
    }

    /// Returns the reason why no queue or master was found.
    pub(crate) fn missing(&self) -> RouteError {
        let known = self.snapshot();
        known.error.clone().unwrap_or_else(|| RouteError::no_queue(&self.name, known.route.as_deref()))
    }

    /// Waits until `pick` returns a value, and lets the task ask the nameservers as often as `urgency` requires.
    /// Returns `None` at the deadline.
    pub(crate) async fn wait<T>(
        &self,
        urgency: Urgency,
        deadline: Instant,
        mut pick: impl FnMut(&Snapshot) -> Option<T>,
    ) -> Option<T> {
        let known = self.snapshot().lookups;
        // An error from before this call may no longer be true, so it does not count.
        let mut look = |it: &Snapshot| match it.error.is_some() && it.lookups == known {
            true => pick(&Snapshot { error: None, ..it.clone() }),
            false => pick(it),
        };
        if let Some(found) = look(&self.snapshot()) {
            return Some(found);
        }
        let mut changes = self.snapshot.subscribe();
        let _demand = self.demand(urgency);
        loop {
            if let Some(found) = look(&changes.borrow_and_update()) {
                return Some(found);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }
            // After a timeout the route is checked again, because the result of `pick` may depend on the time.
            let _ = timeout(left.min(EVALUATE_INTERVAL), changes.changed()).await;
        }
    }

    fn demand(&self, urgency: Urgency) -> Demand<'_> {
        let count = match urgency {
            Urgency::Hunt => &self.hunters,
            Urgency::Watch => &self.watchers,
        };
        count.fetch_add(1, Ordering::Relaxed);
        self.wanted.notify_one();
        Demand(count)
    }

    fn pause(&self) -> Duration {
        match (self.hunters.load(Ordering::Relaxed), self.watchers.load(Ordering::Relaxed)) {
            (0, 0) => PERIOD,
            (0, _) => WATCH,
            _ => HUNT,
        }
    }
}

async fn keep_fresh(mut client: RouteClient, topic: Arc<Topic>, stop: CancellationToken) {
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            found = client.lookup(&topic.name) => topic.publish(found),
        }
        let ended = Instant::now();
        // A new caller may shorten the pause, but not below the pause of its own urgency.
        while let left = topic.pause().saturating_sub(ended.elapsed())
            && !left.is_zero()
        {
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep(left) => {}
                () = topic.wanted.notified() => {}
            }
        }
    }
}

impl Topic {
    fn publish(&self, found: Result<TopicRoute, RouteError>) {
        self.snapshot.send_modify(|it| {
            it.lookups += 1;
            match found {
                Ok(route) => {
                    (it.error, it.was_routed) = (None, true);
                    if it.route.as_deref() != Some(&route) {
                        info!(topic = self.name, brokers = ?route.data().broker_datas, "route changed");
                        it.publish = Arc::new(route.publish_queues(&self.name));
                        it.subscribe = Arc::new(route.subscribe_queues(&self.name));
                        it.route = Some(Arc::new(route));
                    }
                }
                // No nameserver has answered, so the last route is still the best guess.
                Err(error @ RouteError::Unreachable { .. }) => it.error = Some(error),
                Err(error) => {
                    let (lookups, was_routed) = (it.lookups, it.was_routed);
                    *it = Snapshot { lookups, was_routed, error: Some(error), ..Snapshot::default() };
                }
            }
        });
    }
}

/// Asks one nameserver after the other. Begins with the one that had a route last.
struct RouteClient {
    client: Client,
    nameservers: Vec<String>,
    default_topic: Option<String>,
    preferred: usize,
}

impl RouteClient {
    async fn lookup(&mut self, topic: &str) -> Result<TopicRoute, RouteError> {
        match (self.ask(topic).await, self.default_topic.clone()) {
            (Err(missing @ RouteError::NoTopic { .. }), Some(default)) => match self.ask(&default).await {
                Ok(route) => Ok(route.inherited(DEFAULT_QUEUES)),
                Err(_) => Err(missing),
            },
            (found, _) => found,
        }
    }

    async fn ask(&mut self, topic: &str) -> Result<TopicRoute, RouteError> {
        let (mut failures, mut missing, mut without_master) = (Vec::new(), None, None);
        for turn in 0..self.nameservers.len() {
            let at = (self.preferred + turn) % self.nameservers.len();
            let nameserver = &self.nameservers[at];
            match ask_one(&self.client, nameserver, topic).await {
                // The master may be unable to reach this nameserver.
                Ok(Ok(route)) if route.publish_queues(topic).is_empty() => {
                    without_master = without_master.or(Some(route))
                }
                Ok(Ok(route)) => {
                    self.preferred = at;
                    return Ok(route);
                }
                // This nameserver may have just started, and the brokers have not registered with it yet.
                Ok(Err(remark)) => missing = missing.or(Some(RouteError::no_topic(topic, nameserver, &remark))),
                Err(why) => {
                    debug!(nameserver, why, "no route from this nameserver");
                    failures.push(why);
                }
            }
        }
        if let Some(route) = without_master {
            return Ok(route);
        }
        if let Some(missing) = missing {
            return Err(missing);
        }
        if failures.is_empty() {
            return Err(RouteError::NoNameserver);
        }
        Err(RouteError::Unreachable { topic: topic.to_owned(), why: failures.join("; ") })
    }
}

/// The inner error is the remark of a nameserver that does not know the topic.
async fn ask_one(client: &Client, nameserver: &str, topic: &str) -> Result<Result<TopicRoute, String>, String> {
    let header = GetRouteInfoRequest {
        topic: Some(topic.to_owned()),
        accept_standard_json_only: Some(true),
        ..Default::default()
    };
    let request = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_header(&header).with_ext(CREATES_TOPIC, false);
    // This timeout includes connecting, so an unreachable host does not delay the search.
    let answer = timeout(LOOKUP, client.call(nameserver, request, LOOKUP)).await.unwrap_or_else(|_| {
        Err(CallError::Timeout {
            address: nameserver.to_owned(),
            code: request::GET_ROUTEINFO_BY_TOPIC,
            timeout_ms: LOOKUP.as_millis() as u64,
        })
    });
    let answer = answer.map_err(|e| e.to_string())?;
    match answer.code {
        response::SUCCESS => {
            let data: TopicRouteData =
                proto::json::from_slice(&answer.body).map_err(|e| format!("{nameserver}: route: {e}"))?;
            Ok(Ok(TopicRoute::new(data)))
        }
        response::TOPIC_NOT_EXIST => Ok(Err(answer.remark.unwrap_or_default())),
        code => Err(format!("{nameserver}: code {code}: {}", answer.remark.unwrap_or_default())),
    }
}
