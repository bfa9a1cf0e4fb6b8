//! The routes of topics in the whole cluster, as the nameservers tell them. Clients that ask this broker for their
//! queues also get those of other brokers.

use messaging::Broker;
use messaging::config::Config;
use node::remoting::Client;
use parking_lot::Mutex;
use proto::body::{MessageQueue, TopicRouteData};
use proto::code::{request, response};
use proto::header::GetRouteInfoRequest;
use proto::network::REGISTERED_ADDRESSES;
use proto::remoting::Frame;
use proto::topic::{MAX_RETRY_TOPIC, perm};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// How long a route is used before it is asked for again. Clients look for their queues every 20 s.
const FRESH: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a nameserver while another one can still be asked. RocketMQ's clients wait 3 s for their queues.
const NEXT_AFTER: Duration = Duration::from_millis(500);
/// Topics whose routes are kept. A client may ask for any name.
const MOST: usize = 20_000;

/// How many queues of a topic each broker set lets consumers read. The list of them may take megabytes.
#[derive(Debug)]
pub struct QueueCounts(Vec<(String, i32)>);

impl QueueCounts {
    /// About how many bytes [`QueueCounts::list`] takes.
    pub fn list_bytes(&self, topic: &str) -> usize {
        let each = size_of::<MessageQueue>() + topic.len();
        let of_sets = self.0.iter().map(|(set, count)| usize::try_from(*count).unwrap_or(0) * (each + set.len()));
        of_sets.fold(0, usize::saturating_add)
    }

    pub fn list(&self, topic: &str) -> BTreeSet<MessageQueue> {
        let queue =
            |set: &str, queue_id| MessageQueue { broker_name: set.to_owned(), queue_id, topic: topic.to_owned() };
        self.0.iter().flat_map(|(set, count)| (0..*count).map(move |id| queue(set, id))).collect()
    }
}

type Queues = Arc<QueueCounts>;

/// No nameserver is configured, or none answers.
#[derive(Clone, Copy, Debug)]
pub struct NoNameserver;

pub struct Routes {
    client: Client,
    known: Mutex<BTreeMap<String, (Instant, Queues)>>,
    /// The index of the nameserver that is asked first. It moves on when that one fails.
    first: AtomicUsize,
}

impl Routes {
    pub fn new(client: Client) -> Routes {
        Routes { client, known: Mutex::default(), first: AtomicUsize::new(0) }
    }

    /// The queues of a topic that consumers may read. `None` if no nameserver knows the topic, or none answers and the
    /// topic was not asked for before.
    pub async fn queues(&self, broker: &Broker, topic: &str) -> Option<Queues> {
        if broker.live().nameservers().is_empty() {
            return own_queues(broker, topic);
        }
        let known = self.known.lock().get(topic).cloned();
        if let Some((_, queues)) = known.as_ref().filter(|it| it.0.elapsed() < FRESH) {
            return Some(queues.clone());
        }
        let config = broker.live().clone();
        let Ok(route) = self.route(&config, topic).await else { return known.map(|it| it.1) };
        let queues = Arc::new(readable(route?));
        let mut known = self.known.lock();
        if known.len() >= MOST {
            known.retain(|_, it| it.0.elapsed() < FRESH);
        }
        if known.len() < MOST {
            known.insert(topic.to_owned(), (Instant::now(), queues.clone()));
        }
        Some(queues)
    }

    /// The route of a topic, from the first nameserver that answers. `None` if there is no such topic.
    pub async fn route(&self, config: &Config, topic: &str) -> Result<Option<TopicRouteData>, NoNameserver> {
        // A nameserver closes the connection after too long a request, and drops this broker's registration with it.
        if topic.len() > MAX_RETRY_TOPIC {
            return Ok(None);
        }
        let nameservers = config.nameservers();
        let (first, count) = (self.first.load(Ordering::Relaxed), nameservers.len());
        for at in first..first + count {
            let (nameserver, is_last) = (&nameservers[at % count], at + 1 == first + count);
            match self.ask(nameserver, topic, if is_last { TIMEOUT } else { NEXT_AFTER }).await {
                Ok(route) => return Ok(route),
                Err(why) => tracing::debug!(nameserver, topic, why, "no answer about a route"),
            }
            // After a round in vain each nameserver gets the long wait in turn.
            if !is_last {
                self.first.store((at + 1) % count, Ordering::Relaxed);
            }
        }
        Err(NoNameserver)
    }

    /// `None` if there is no such topic.
    async fn ask(&self, nameserver: &str, topic: &str, timeout: Duration) -> Result<Option<TopicRouteData>, String> {
        let header = GetRouteInfoRequest {
            topic: Some(topic.to_owned()),
            accept_standard_json_only: Some(true),
            ..Default::default()
        };
        let question = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_header(&header);
        let question = question.with_ext(REGISTERED_ADDRESSES, true);
        let answer = self.client.call(nameserver, question, timeout).await.map_err(|error| error.to_string())?;
        match answer.code {
            response::SUCCESS => proto::json::from_slice(&answer.body).map(Some).map_err(|error| error.to_string()),
            response::TOPIC_NOT_EXIST => Ok(None),
            code => Err(format!("code {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
}

fn own_queues(broker: &Broker, topic: &str) -> Option<Queues> {
    let settings = broker.catalog.settings();
    let config = settings.topics.config(topic).filter(|it| perm::is_readable(it.perm))?;
    Some(Arc::new(QueueCounts(vec![(broker.config.broker_name.clone(), config.read_queue_nums)])))
}

fn readable(route: TopicRouteData) -> QueueCounts {
    let readable = route.queue_datas.into_iter().filter(|it| perm::is_readable(it.perm));
    QueueCounts(readable.map(|it| (it.broker_name, it.read_queue_nums)).collect())
}
