//! Brokers' requests: they register, send heartbeats and unregister (103, 104, 904, 322, 901, 217).

use super::{Nameserver, Result, success};
use crate::kv::ORDER_TOPIC_CONFIG;
use crate::route::{ConnectionId, Member, Registered, Registration, size};
use proto::Millis;
use proto::body::{DataVersion, GetBrokerMemberGroupResponseBody, KvTable, TopicRouteData};
use proto::code::response;
use proto::header::{
    BrokerHeartbeatRequest, GetBrokerMemberGroupRequest, QueryDataVersionRequest, QueryDataVersionResponse,
    RegisterBrokerResponse, RegisterTopicRequest, UnregisterBrokerRequest,
};
use proto::remoting::Frame;
use tracing::{info, warn};

/// The result of a registration.
#[derive(Debug)]
pub(crate) enum Registering {
    Answered(Frame),
    /// Another address holds the broker's id. See [`Registered::Contested`].
    Contested {
        holder: String,
        connection: ConnectionId,
        registration: Box<Registration>,
    },
}

impl Nameserver {
    pub(crate) fn register_broker(&mut self, now: Millis, registration: Registration) -> Registering {
        let Member { broker_set, address, .. } = registration.member.clone();
        let (id, version) = (registration.broker_id, registration.version.state_version);
        match self.table.register(now, &registration, self.rules()) {
            Registered::Accepted { master } => {
                tracing::debug!(broker_set, address, id = id.get(), state_version = version, "broker registered");
                let (master_addr, ha_server_addr) = master.map(|it| (it.address, it.ha_address)).unzip();
                let header = RegisterBrokerResponse { ha_server_addr, master_addr, superseded_by: None };
                let answer = success().with_header(&header);
                Registering::Answered(match self.order_topics() {
                    Some(body) => answer.with_body(body),
                    None => answer,
                })
            }
            Registered::Fenced { holder } => {
                warn!(
                    broker_set,
                    address,
                    id = id.get(),
                    state_version = version,
                    holder,
                    "registration of an older master ignored"
                );
                // Java's brokers ignore the remark and the field. Baton's log the remark.
                let remark = format!(
                    "{broker_set} with id {id} is {holder}, which has a newer epoch than {address}: if that is no \
                     replica of the same set, give one of them another brokerName"
                );
                let header = RegisterBrokerResponse { superseded_by: Some(holder), ..Default::default() };
                Registering::Answered(Frame::error(response::SUCCESS, remark).with_header(&header))
            }
            Registered::Full => Registering::Answered(full()),
            Registered::Incomplete => {
                Registering::Answered(Frame::error(response::SYSTEM_ERROR, "register broker failed"))
            }
            Registered::Contested { holder, connection } => {
                Registering::Contested { holder, connection, registration: Box::new(registration) }
            }
        }
    }

    pub(super) fn unregister_broker(&mut self, now: Millis, request: &Frame) -> Result {
        let header: UnregisterBrokerRequest = request.header()?;
        let member =
            Member { cluster: header.cluster_name, address: header.broker_addr, broker_set: header.broker_name };
        self.table.unregister(now, &member);
        info!(broker_set = member.broker_set, address = member.address, "broker unregistered");
        Ok(success())
    }

    pub(super) fn broker_heartbeat(&mut self, now: Millis, request: &Frame) -> Result {
        let header: BrokerHeartbeatRequest = request.header()?;
        self.table.heartbeat(now, &header.cluster_name, &header.broker_addr);
        Ok(success())
    }

    pub(super) fn query_data_version(&mut self, now: Millis, request: &Frame) -> Result {
        let header: QueryDataVersionRequest = request.header()?;
        // A version has three numbers. All registrations would wait while a long body is read.
        let body = &request.body[..request.body.len().min(1024)];
        let theirs: DataVersion = proto::json::from_slice(body).unwrap_or_default();
        let stored = self.table.data_version(now, &header.cluster_name, &header.broker_addr);
        let changed = stored.as_ref() != Some(&theirs);
        let answer = success().with_header(&QueryDataVersionResponse { changed });
        Ok(match stored {
            Some(version) => answer.with_body(proto::json::to_vec(&version)),
            None => answer,
        })
    }

    pub(super) fn broker_member_group(&self, request: &Frame) -> Result {
        let header: GetBrokerMemberGroupRequest = request.header()?;
        let group = self.table.members(&header.cluster_name.unwrap_or_default(), &header.broker_name);
        let body = proto::json::to_vec(&GetBrokerMemberGroupResponseBody { broker_member_group: Some(group) });
        // Java's answer has this remark although it is a success.
        Ok(Frame::error(response::SUCCESS, "not set any response code").with_body(body))
    }

    pub(super) fn register_topic(&mut self, request: &Frame) -> Result {
        let header: RegisterTopicRequest = request.header()?;
        if header.topic.len() > crate::registration::LONGEST_NAME {
            return Ok(Frame::error(response::SYSTEM_ERROR, "the topic's name is too long"));
        }
        if let Ok(route) = proto::json::from_request::<TopicRouteData>(&request.body)
            && !self.table.register_topic(&header.topic, route.queue_datas)
        {
            return Ok(full());
        }
        Ok(success())
    }

    fn order_topics(&self) -> Option<Vec<u8>> {
        let table =
            self.kv.namespace(ORDER_TOPIC_CONFIG).filter(|_| self.config.return_order_topic_config_to_broker)?;
        let table = table.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        Some(proto::json::to_vec(&KvTable { table }))
    }
}

fn full() -> Frame {
    let remark = format!(
        "the routes of this nameserver would take more than {} MiB: delete unused topics, and look for broker sets \
         that are not yours (clusterList)",
        size::LARGEST >> 20
    );
    Frame::error(response::SYSTEM_ERROR, remark)
}
