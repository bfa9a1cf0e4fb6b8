//! Takes an operation to the master of any broker set, and looks up what that set knows of topics and groups.

use super::operation::{Failure, Here, Operation};
use super::other_sets::OtherSets;
use super::status::{self, internal, successful};
use crate::forward;
use crate::peers::topology::{BrokerSet, Freshness, NoSets, Sets, Topology};
use crate::router;
use crate::server::Server;
use crate::wire::BROKER_SET;
use catalog::attributes::is_fifo;
use futures_util::future::join_all;
use ha::Role;
use messaging::Broker;
use messaging::settings::strictest;
use node::clock::monotonic_ms;
use node::remoting::{Client, Connection, Reply};
use parking_lot::Mutex;
use proto::Millis;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::code::{request, response};
use proto::grpc::v2::{Code, MessageType, Status};
use proto::header::{GetSubscriptionGroupConfigRequest, GetTopicConfigRequest};
use proto::printable;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for another set. Mostly the call's deadline comes first.
const ANSWER: Duration = Duration::from_secs(10);
/// How long the other sets may take to tell the settings of a group that one set lacks.
const GROUP_SEARCH: Duration = Duration::from_secs(1);
/// For so long after a failed send a set gets only the messages that no other one takes.
const TROUBLE_LASTS: Millis = 5_000;

/// A broker set, and a topic in whose route it is found.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub set: &'a str,
    pub topic: &'a str,
}

pub struct Cluster {
    server: Arc<Server>,
    client: Client,
    other_sets: OtherSets,
    /// By broker set, until when it is in trouble.
    troubles: Mutex<BTreeMap<String, Millis>>,
}

impl Cluster {
    pub fn new(server: Arc<Server>) -> Cluster {
        let client = server.client_for_forwarding();
        let hold_ms = server.broker.config.forward_hold_millis;
        let other_sets = OtherSets::new(client.clone(), server.forward.pauses.clone(), hold_ms);
        Cluster { client, other_sets, server, troubles: Mutex::default() }
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.server
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.server.broker
    }

    /// For a connection to the master of this or another set.
    pub fn client_for(&self, address: &str) -> Client {
        let is_own = matches!(&self.broker().role.borrow().role, Role::Slave { master } if master.address == address);
        if is_own { self.server.for_replicas(self.client.clone()) } else { self.client.clone() }
    }

    pub fn own_set(&self) -> &str {
        &self.broker().config.broker_name
    }

    pub async fn sets(&self, topic: &str) -> Result<Sets, Status> {
        Topology::sets(self.server(), topic, Freshness::USUAL).await.map_err(|why| no_sets(topic, why))
    }

    /// The sets over which message groups are spread.
    pub async fn sets_for_groups(&self, topic: &str) -> Result<Sets, Status> {
        let sets = Topology::sets(self.server(), topic, Freshness::ORDERED).await.map_err(|why| no_sets(topic, why))?;
        self.server().topology.has_message_groups(topic);
        Ok(sets)
    }

    pub async fn newest_sets(&self, topic: &str) -> Result<Sets, Status> {
        Topology::newest_sets(self.server(), topic).await.map_err(|why| no_sets(topic, why))
    }

    /// A send to this set has failed, or has not been answered in time.
    pub fn note_trouble(&self, set: &str) {
        let now = monotonic_ms();
        let mut troubles = self.troubles.lock();
        troubles.retain(|_, until| now < *until);
        troubles.insert(set.to_owned(), now + TROUBLE_LASTS);
    }

    pub fn is_in_trouble(&self, set: &BrokerSet) -> bool {
        set.master.is_none() || self.troubles.lock().get(&set.name).is_some_and(|until| monotonic_ms() < *until)
    }

    /// Whether an operation with this code would stay in this process.
    pub fn executes(&self, connection: &Connection, target: Target<'_>, code: i32) -> bool {
        target.set == self.own_set() && router::is_local(&self.server, connection, code)
    }

    /// The one of `sets` that is reached with the fewest hops.
    pub fn nearest<'a>(&self, sets: &'a Sets) -> &'a BrokerSet {
        sets.iter().max_by_key(|it| (it.name == self.own_set(), it.master.is_some())).unwrap_or(&sets[0])
    }

    /// While the set has no master, the operation waits for one (`forwardHoldMillis`).
    pub async fn perform<O: Operation>(
        &self,
        connection: &Arc<Connection>,
        target: Target<'_>,
        operation: &O,
    ) -> Result<O::Output, Status> {
        if self.executes(connection, target, operation.code()) {
            match operation.execute(Here { server: self.server(), connection }).await {
                Ok(output) => return Ok(output),
                Err(Failure::Refused(status)) => return Err(status),
                Err(Failure::NotMaster) => {}
            }
        }
        let frame = operation.encode().with_ext(BROKER_SET, target.set);
        O::decode(match target.set == self.own_set() {
            true => self.ask_own_set(connection, frame).await,
            false => Box::pin(self.ask_other_set(target, frame)).await?,
        })
    }

    pub fn ask_own_set(&self, connection: &Arc<Connection>, frame: Frame) -> impl Future<Output = Frame> {
        crate::wire::answered(router::serve(&self.server, connection, frame).unwrap_or_else(Reply::Now))
    }

    async fn ask_other_set(&self, target: Target<'_>, frame: Frame) -> Result<Frame, Status> {
        let sets = self.sets(target.topic).await?;
        let Some(set) = sets.iter().find(|set| set.name == target.set) else {
            let (set, topic) = (printable(target.set), target.topic);
            return Err(internal(format!("broker set {set} cannot be reached: the route of {topic} does not have it")));
        };
        forward::check_age(self.server(), &frame).await.map_err(status::of_answer)?;
        tokio::time::timeout(ANSWER, self.other_sets.ask(set, frame)).await.map_err(|_| status::late())
    }

    /// The only type of messages that a topic takes. `None` if it takes all.
    pub async fn message_type(&self, topic: &str, sets: &Sets) -> Result<Option<MessageType>, Status> {
        if !self.broker().config.enable_topic_message_type_check {
            return Ok(None);
        }
        let of = |config: &TopicConfig| {
            let name = config.attributes.get("message.type")?;
            MessageType::ALL.into_iter().find(|it| it.name() == name)
        };
        Ok(self.of_topic(Target { set: &self.nearest(sets).name, topic }, of).await?.flatten())
    }

    /// Reads the settings of a topic. `None` if this set is asked, and lacks it.
    async fn of_topic<T>(&self, target: Target<'_>, read: impl Fn(&TopicConfig) -> T) -> Result<Option<T>, Status> {
        let Target { set, topic } = target;
        if set == self.own_set() {
            return Ok(self.broker().catalog.settings().topics.config(topic).map(read));
        }
        let header = GetTopicConfigRequest { topic: topic.to_owned() };
        let question = Frame::request(request::GET_TOPIC_CONFIG).with_header(&header);
        let answer = successful(Box::pin(self.ask_other_set(Target { set, topic }, question)).await?)?;
        Ok(Some(read(&proto::json::from_slice(&answer.body).map_err(internal)?)))
    }

    pub async fn is_fifo(&self, target: Target<'_>) -> Result<bool, Status> {
        let own = self.broker().catalog.settings().topics.config(target.topic).map(is_fifo);
        match own {
            Some(is_fifo) => Ok(is_fifo),
            None => Ok(self.of_topic(target, is_fifo).await? == Some(true)),
        }
    }

    /// The settings with which a group reads a topic. It reads a FIFO topic in order, whatever its own settings say.
    ///
    /// A group that a set lacks has the settings with which its first pop would create it there: those of the topic's
    /// other sets, or else the defaults.
    pub async fn group(&self, target: Target<'_>, name: &str) -> Result<Arc<SubscriptionGroupConfig>, Status> {
        let mut settings = match self.group_in(target, name).await? {
            Some(settings) => settings,
            None => Box::pin(self.group_in_other_sets(target, name)).await.unwrap_or_default().into(),
        };
        if !settings.consume_message_orderly && self.is_fifo(target).await? {
            Arc::make_mut(&mut settings).consume_message_orderly = true;
        }
        Ok(settings)
    }

    async fn group_in_other_sets(
        &self,
        Target { set, topic }: Target<'_>,
        name: &str,
    ) -> Option<SubscriptionGroupConfig> {
        let sets = if topic.is_empty() { return None } else { self.sets(topic).await.ok()? };
        let mut questions = Vec::new();
        for other in sets.iter().filter(|other| other.name != set) {
            questions.push(tokio::time::timeout(GROUP_SEARCH, self.group_in(Target { set: &other.name, topic }, name)));
        }
        let found = join_all(questions).await.into_iter().filter_map(|answer| answer.ok()?.ok()?);
        strictest(found.map(Arc::unwrap_or_clone))
    }

    async fn group_in(&self, target: Target<'_>, name: &str) -> Result<Option<Arc<SubscriptionGroupConfig>>, Status> {
        if target.set == self.own_set() {
            return Ok(self.broker().catalog.settings().groups.get(name).cloned());
        }
        let header = GetSubscriptionGroupConfigRequest { group: name.to_owned() };
        let question = Frame::request(request::GET_SUBSCRIPTIONGROUP_CONFIG).with_header(&header);
        match Box::pin(self.ask_other_set(target, question)).await? {
            answer if answer.code == response::SUBSCRIPTION_GROUP_NOT_EXIST => Ok(None),
            answer => proto::json::from_slice(&successful(answer)?.body).map(Some).map_err(internal),
        }
    }
}

fn no_sets(topic: &str, why: NoSets) -> Status {
    match why {
        NoSets::TopicMissing => {
            Code::TopicNotFound.because(format!("topic {topic} does not exist: create it with `mqadmin updateTopic`"))
        }
        NoSets::NoNameserver => internal("no nameserver answers this broker"),
    }
}
