//! Takes an operation to the master of any broker set, and looks up what that set knows of topics and groups.

use super::operation::{Failure, Here, Operation};
use super::other_sets::OtherSets;
use super::status::{self, internal, successful};
use super::topic_type::TopicType;
use crate::peers::topology::{BrokerSet, NoSets, Sets};
use crate::server::Server;
use crate::wire::BROKER_SET;
use crate::{forward, router};
use auth::Principal;
use catalog::attributes::{Attributes, is_fifo_type};
use ha::Role;
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{Client, Connection, Reply};
use parking_lot::Mutex;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::code::{request, response};
use proto::grpc::v2::{Code, Status};
use proto::header::{GetSubscriptionGroupConfigRequest, GetTopicConfigRequest};
use proto::remoting::Frame;
use proto::{Millis, printable};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for another set. Mostly the call's deadline comes first.
const ANSWER: Duration = Duration::from_secs(10);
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
    /// By broker set, since when.
    masterless: Mutex<BTreeMap<String, Millis>>,
}

impl Cluster {
    pub fn new(server: Arc<Server>) -> Cluster {
        let client = server.client_for_forwarding();
        let hold_ms = server.broker.config.forward_hold_millis;
        let other_sets = OtherSets::new(client.clone(), server.forward.pauses.clone(), hold_ms);
        Cluster { client, other_sets, server, troubles: Mutex::default(), masterless: Mutex::default() }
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
        self.server.topology.sets(&self.broker().replica, topic).await.map_err(|why| no_sets(topic, why))
    }

    pub async fn newest_sets(&self, topic: &str) -> Result<Sets, Status> {
        self.server.topology.newest_sets(&self.broker().replica, topic).await.map_err(|why| no_sets(topic, why))
    }

    /// For how long this broker has found a set without a master.
    pub fn masterless_for(&self, set: &BrokerSet) -> Millis {
        let mut masterless = self.masterless.lock();
        if set.master.is_some() {
            masterless.remove(&set.name);
            return 0;
        }
        monotonic_ms().saturating_sub(*masterless.entry(set.name.clone()).or_insert_with(monotonic_ms))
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
            // The call was admitted, and no handler of an operation asks for whom.
            true => self.ask_own_set(connection, &Principal::default(), frame).await,
            false => Box::pin(self.ask_other_set(target, frame)).await?,
        })
    }

    pub fn ask_own_set(
        &self,
        connection: &Arc<Connection>,
        principal: &Principal,
        frame: Frame,
    ) -> impl Future<Output = Frame> + use<> {
        crate::wire::answered(router::serve(&self.server, connection, principal, frame).unwrap_or_else(Reply::Now))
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

    pub async fn topic_type(&self, topic: &str, sets: &Sets) -> Result<TopicType, Status> {
        if !self.broker().config.enable_topic_message_type_check {
            return Ok(TopicType::Mixed);
        }
        let target = Target { set: &self.nearest(sets).name, topic };
        Ok(self.of_topic(target, TopicType::of).await?.unwrap_or(TopicType::Unspecified))
    }

    /// Reads the attributes of a topic. `None` if this set is asked, and lacks it.
    async fn of_topic<T>(&self, target: Target<'_>, read: impl Fn(&Attributes) -> T) -> Result<Option<T>, Status> {
        let Target { set, topic } = target;
        let known = self.broker().catalog.settings().attributes(topic).map(&read);
        if known.is_some() || set == self.own_set() {
            return Ok(known);
        }
        let header = GetTopicConfigRequest { topic: topic.to_owned() };
        let question = Frame::request(request::GET_TOPIC_CONFIG).with_header(&header);
        let answer = successful(Box::pin(self.ask_other_set(Target { set, topic }, question)).await?)?;
        Ok(Some(read(&proto::json::from_slice::<TopicConfig>(&answer.body).map_err(internal)?.attributes)))
    }

    pub async fn is_fifo(&self, target: Target<'_>) -> Result<bool, Status> {
        Ok(self.of_topic(target, is_fifo_type).await? == Some(true))
    }

    /// The settings with which a group reads a topic. It reads a FIFO topic in order, whatever its own settings say. A
    /// group that does not exist has those with which its first pop will create it.
    pub async fn group(&self, target: Target<'_>, name: &str) -> Result<Arc<SubscriptionGroupConfig>, Status> {
        let mut settings = self.group_in(target, name).await?.unwrap_or_default();
        if !settings.consume_message_orderly && self.is_fifo(target).await? {
            Arc::make_mut(&mut settings).consume_message_orderly = true;
        }
        Ok(settings)
    }

    /// Only a set that the declaration does not cover has to be asked.
    async fn group_in(&self, target: Target<'_>, name: &str) -> Result<Option<Arc<SubscriptionGroupConfig>>, Status> {
        {
            let settings = self.broker().catalog.settings();
            let is_agreed = || settings.declaration.group(name).is_none_or(|it| it.settings.agreed().is_some());
            if target.set == self.own_set() || (settings.declaration.has_joined(target.set) && is_agreed()) {
                return Ok(settings.groups.get(name).cloned());
            }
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
