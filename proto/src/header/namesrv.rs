//! Headers of requests to and from nameservers, with RocketMQ's field names.

use super::header;
use crate::BrokerId;

header! {
    /// PUT_KV_CONFIG (100).
    pub struct PutKvConfigRequest {
        namespace: Option<String> = "namespace",
        key: Option<String> = "key",
        value: Option<String> = "value",
    }
    /// GET_KV_CONFIG (101).
    pub struct GetKvConfigRequest {
        namespace: Option<String> = "namespace",
        key: Option<String> = "key",
    }
    pub struct GetKvConfigResponse {
        value: Option<String> = "value",
    }
    /// DELETE_KV_CONFIG (102).
    pub struct DeleteKvConfigRequest {
        namespace: Option<String> = "namespace",
        key: Option<String> = "key",
    }
    /// REGISTER_BROKER (103). Body: [`crate::body::RegisterBrokerBody`].
    pub struct RegisterBrokerRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        broker_addr: String = "brokerAddr",
        broker_id: BrokerId = "brokerId",
        ha_server_addr: Option<String> = "haServerAddr",
        /// 120 s if absent.
        heartbeat_timeout_millis: Option<i64> = "heartbeatTimeoutMillis",
        /// Absent from brokers that are older than acting masters.
        enable_acting_master: Option<bool> = "enableActingMaster",
        compressed: Option<bool> = "compressed",
        /// CRC-32 of the body without its top bit. If it is 0 or absent, the nameserver does not check the body.
        body_crc32: Option<i32> = "bodyCrc32",
        zone_name: Option<String> = "__ZONE_NAME",
    }
    /// Answer to REGISTER_BROKER (103). The master's addresses are absent if it is the sender, or if there is none.
    pub struct RegisterBrokerResponse {
        ha_server_addr: Option<String> = "haServerAddr",
        master_addr: Option<String> = "masterAddr",
        /// Baton's: the address of a master with a newer epoch. It has the place, so the sender is not registered.
        superseded_by: Option<String> = "batonSupersededBy",
    }
    /// UNREGISTER_BROKER (104).
    pub struct UnregisterBrokerRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        broker_addr: String = "brokerAddr",
        broker_id: BrokerId = "brokerId",
    }
    /// BATON_CHECK_REPLICA (31052).
    pub struct CheckReplicaRequest {
        broker_name: String = "brokerName",
        broker_id: BrokerId = "brokerId",
    }
    /// GET_ROUTEINFO_BY_TOPIC (105).
    pub struct GetRouteInfoRequest {
        topic: Option<String> = "topic",
        /// If true, the keys of `brokerAddrs` in the answer are quoted.
        accept_standard_json_only: Option<bool> = "acceptStandardJsonOnly",
        zone_mode: Option<bool> = "__ZONE_MODE",
        zone_name: Option<String> = "__ZONE_NAME",
    }
    /// WIPE_WRITE_PERM_OF_BROKER (205) and ADD_WRITE_PERM_OF_BROKER (327).
    pub struct WritePermOfBrokerRequest {
        broker_name: String = "brokerName",
    }
    pub struct WipeWritePermOfBrokerResponse {
        wipe_topic_count: i32 = "wipeTopicCount",
    }
    pub struct AddWritePermOfBrokerResponse {
        add_topic_count: i32 = "addTopicCount",
    }
    /// DELETE_TOPIC_IN_NAMESRV (216).
    pub struct DeleteTopicInNamesrvRequest {
        topic: String = "topic",
        cluster_name: Option<String> = "clusterName",
    }
    /// REGISTER_TOPIC_IN_NAMESRV (217). Body: [`crate::body::TopicRouteData`], of which only the queues count.
    pub struct RegisterTopicRequest {
        topic: String = "topic",
    }
    /// GET_KVLIST_BY_NAMESPACE (219).
    pub struct GetKvListByNamespaceRequest {
        namespace: Option<String> = "namespace",
    }
    /// GET_TOPICS_BY_CLUSTER (224).
    pub struct GetTopicsByClusterRequest {
        cluster: String = "cluster",
    }
    /// QUERY_DATA_VERSION (322). Body both ways: [`crate::body::DataVersion`].
    pub struct QueryDataVersionRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        broker_addr: String = "brokerAddr",
        broker_id: Option<BrokerId> = "brokerId",
    }
    pub struct QueryDataVersionResponse {
        changed: bool = "changed",
    }
    /// GET_BROKER_MEMBER_GROUP (901). The answer's body: [`crate::body::GetBrokerMemberGroupResponseBody`].
    pub struct GetBrokerMemberGroupRequest {
        cluster_name: Option<String> = "clusterName",
        broker_name: String = "brokerName",
    }
    /// NOTIFY_MIN_BROKER_ID_CHANGE (905), one-way, nameserver to broker.
    pub struct NotifyMinBrokerIdChangeRequest {
        min_broker_id: Option<BrokerId> = "minBrokerId",
        broker_name: Option<String> = "brokerName",
        min_broker_addr: Option<String> = "minBrokerAddr",
        offline_broker_addr: Option<String> = "offlineBrokerAddr",
        ha_broker_addr: Option<String> = "haBrokerAddr",
    }
}
