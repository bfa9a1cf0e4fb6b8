//! Requests to nameservers. A change goes to each of them, because they pass no change on.

use super::{Admin, AdminError, Result};
use proto::body::{CREATES_TOPIC, ClusterInfo, TopicList, TopicRouteData};
use proto::code::{request, response};
use proto::header::{GetRouteInfoRequest, GetTopicsByClusterRequest};
use proto::remoting::Frame;

fn route_request(topic: &str) -> Frame {
    let header = GetRouteInfoRequest {
        topic: Some(topic.to_owned()),
        accept_standard_json_only: Some(true),
        ..Default::default()
    };
    Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_header(&header)
}

impl Admin {
    /// GET_BROKER_CLUSTER_INFO (106): returns all clusters and brokers.
    pub async fn cluster_info(&self) -> Result<ClusterInfo> {
        self.namesrv_body(Frame::request(request::GET_BROKER_CLUSTER_INFO)).await
    }

    /// GET_ROUTEINFO_BY_TOPIC (105): returns the route of a topic. For a topic without a route the error is
    /// [`AdminError::Refused`] with code 17.
    pub async fn topic_route(&self, topic: &str) -> Result<TopicRouteData> {
        self.namesrv_body(route_request(topic).with_ext(CREATES_TOPIC, false)).await
    }

    /// GET_ALL_TOPIC_LIST_FROM_NAMESERVER (206): returns all topics.
    pub async fn topic_list(&self) -> Result<TopicList> {
        self.namesrv_body(Frame::request(request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER)).await
    }

    /// GET_TOPICS_BY_CLUSTER (224): returns the topics of a cluster.
    pub async fn topics_by_cluster(&self, cluster: &str) -> Result<TopicList> {
        let header = GetTopicsByClusterRequest { cluster: cluster.to_owned() };
        self.namesrv_body(Frame::request(request::GET_TOPICS_BY_CLUSTER).with_header(&header)).await
    }

    /// Returns the address of a broker set's master, if the nameserver knows one.
    pub async fn master_address(&self, broker_name: &str) -> Result<Option<String>> {
        let info = self.cluster_info().await?;
        Ok(info.broker_addr_table.get(broker_name).and_then(|it| it.broker_addrs.get(&proto::MASTER_ID)).cloned())
    }

    /// Whether a request failed because the topic is unknown.
    pub fn is_no_topic(error: &AdminError) -> bool {
        error.code() == Some(response::TOPIC_NOT_EXIST)
    }
}
