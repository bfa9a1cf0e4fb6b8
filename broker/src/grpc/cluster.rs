//! Takes an operation to the master of any broker set, and looks up what that set knows of topics and groups.

use super::operation::{Failure, Here, Operation};
use super::status::{internal, successful};
use super::topology::{BrokerSet, Sets, Topology};
use crate::remoting::Rpc;
use crate::server::Server;
use crate::wire::BROKER_SET;
use messaging::Broker;
use node::remoting::{CallError, Client, Connection};
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::code::{request, response};
use proto::grpc::v2::{MessageType, Status};
use proto::header::{GetSubscriptionGroupConfigRequest, GetTopicConfigRequest};
use proto::printable;
use proto::remoting::Command;
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for another set. Mostly the call's deadline comes first.
const ANSWER: Duration = Duration::from_secs(10);
/// After this time without a connection the next replica of another set is tried.
const CONNECT: Duration = Duration::from_millis(700);

/// A broker set, and a topic in whose route it is found.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub set: &'a str,
    pub topic: &'a str,
}

pub struct Cluster {
    rpc: Arc<Rpc>,
    pub topology: Arc<Topology>,
    pub client: Client,
}

impl Cluster {
    pub fn new(rpc: Arc<Rpc>) -> Cluster {
        Cluster { client: rpc.server.client_for_forwarding(), rpc, topology: Arc::default() }
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.rpc.server
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.rpc.server.broker
    }

    pub fn own_set(&self) -> &str {
        &self.broker().config.broker_name
    }

    pub async fn sets(&self, topic: &str) -> Result<Sets, Status> {
        self.topology.sets(self.server(), topic).await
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
        let is_own = target.set == self.own_set();
        if is_own && self.rpc.executes(connection, O::CODE) {
            match operation.execute(Here { server: self.server(), connection }).await {
                Ok(output) => return Ok(output),
                Err(Failure::Refused(status)) => return Err(status),
                Err(Failure::NotMaster) => {}
            }
        }
        let frame = operation.encode().with_ext(BROKER_SET, target.set);
        O::decode(match is_own {
            true => self.ask_own_set(connection, frame).await,
            false => Box::pin(self.ask_other_set(target, frame)).await?,
        })
    }

    pub fn ask_own_set(&self, connection: &Arc<Connection>, frame: Command) -> impl Future<Output = Command> {
        crate::wire::answered(self.rpc.serve_admitted(connection, frame))
    }

    /// Any replica will do, because it forwards to its master.
    async fn ask_other_set(&self, target: Target<'_>, frame: Command) -> Result<Command, Status> {
        let sets = self.sets(target.topic).await?;
        let mut why = format!("the route of {} does not have it", target.topic);
        for address in sets.iter().filter(|it| it.name == target.set).flat_map(|it| &it.replicas) {
            if tokio::time::timeout(CONNECT, self.client.connection(address)).await.is_err() {
                why = format!("{address} does not answer");
                continue;
            }
            why = match self.client.call(address, frame.clone(), ANSWER).await {
                Ok(answer) if answer.code == response::GO_AWAY => format!("{address} is stopping"),
                Ok(answer) => return Ok(answer),
                Err(error @ CallError::Timeout { .. }) => return Err(internal(error)),
                Err(error) => error.to_string(),
            };
        }
        Err(internal(format!("broker set {} cannot be reached: {why}", printable(target.set))))
    }

    /// The only type of messages that a topic takes. `None` if it takes all.
    pub async fn message_type(&self, topic: &str, sets: &Sets) -> Result<Option<MessageType>, Status> {
        let of = |config: &TopicConfig| {
            let name = config.attributes.get("message.type")?;
            MessageType::ALL.into_iter().find(|it| it.name() == name)
        };
        let set = &self.nearest(sets).name;
        if !self.broker().config.enable_topic_message_type_check {
            return Ok(None);
        }
        if set == self.own_set() {
            return Ok(self.broker().metadata.settings().topics.config(topic).and_then(of));
        }
        let header = GetTopicConfigRequest { topic: topic.to_owned() };
        let question = Command::request(request::GET_TOPIC_CONFIG).with_header(&header);
        let answer = successful(Box::pin(self.ask_other_set(Target { set, topic }, question)).await?)?;
        Ok(of(&proto::json::from_slice(&answer.body).map_err(internal)?))
    }

    /// A group that does not exist has the settings with which its first pop would create it.
    pub async fn group(&self, target: Target<'_>, name: &str) -> Result<Arc<SubscriptionGroupConfig>, Status> {
        if target.set == self.own_set() {
            return Ok(self.broker().metadata.settings().groups.get(name).cloned().unwrap_or_default());
        }
        let header = GetSubscriptionGroupConfigRequest { group: name.to_owned() };
        let question = Command::request(request::GET_SUBSCRIPTIONGROUP_CONFIG).with_header(&header);
        match Box::pin(self.ask_other_set(target, question)).await? {
            answer if answer.code == response::SUBSCRIPTION_GROUP_NOT_EXIST => Ok(Arc::default()),
            answer => proto::json::from_slice(&successful(answer)?.body).map_err(internal),
        }
    }
}
