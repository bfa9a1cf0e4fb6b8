//! Request and response codes with RocketMQ's names.

/// What a request asks for (`RequestCode`).
pub mod request {
    // Broker, asked by clients.
    pub const SEND_MESSAGE: i32 = 10;
    pub const PULL_MESSAGE: i32 = 11;
    pub const QUERY_MESSAGE: i32 = 12;
    pub const QUERY_CONSUMER_OFFSET: i32 = 14;
    pub const UPDATE_CONSUMER_OFFSET: i32 = 15;
    pub const UPDATE_AND_CREATE_TOPIC: i32 = 17;
    pub const UPDATE_AND_CREATE_TOPIC_LIST: i32 = 18;
    pub const GET_ALL_TOPIC_CONFIG: i32 = 21;
    pub const UPDATE_BROKER_CONFIG: i32 = 25;
    pub const GET_BROKER_CONFIG: i32 = 26;
    pub const GET_BROKER_RUNTIME_INFO: i32 = 28;
    pub const SEARCH_OFFSET_BY_TIMESTAMP: i32 = 29;
    pub const GET_MAX_OFFSET: i32 = 30;
    pub const GET_MIN_OFFSET: i32 = 31;
    pub const GET_EARLIEST_MSG_STORETIME: i32 = 32;
    pub const VIEW_MESSAGE_BY_ID: i32 = 33;
    pub const HEART_BEAT: i32 = 34;
    pub const UNREGISTER_CLIENT: i32 = 35;
    pub const CONSUMER_SEND_MSG_BACK: i32 = 36;
    pub const END_TRANSACTION: i32 = 37;
    pub const GET_CONSUMER_LIST_BY_GROUP: i32 = 38;
    pub const LOCK_BATCH_MQ: i32 = 41;
    pub const UNLOCK_BATCH_MQ: i32 = 42;
    pub const GET_ALL_CONSUMER_OFFSET: i32 = 43;
    pub const GET_ALL_DELAY_OFFSET: i32 = 45;
    pub const CHECK_CLIENT_CONFIG: i32 = 46;
    pub const GET_CLIENT_CONFIG: i32 = 47;
    pub const UPDATE_AND_CREATE_ACL_CONFIG: i32 = 50;
    pub const DELETE_ACL_CONFIG: i32 = 51;
    pub const GET_BROKER_CLUSTER_ACL_INFO: i32 = 52;
    pub const UPDATE_GLOBAL_WHITE_ADDRS_CONFIG: i32 = 53;
    pub const GET_BROKER_CLUSTER_ACL_CONFIG: i32 = 54;
    pub const GET_TIMER_CHECK_POINT: i32 = 60;
    pub const GET_TIMER_METRICS: i32 = 61;
    pub const UPDATE_AND_CREATE_SUBSCRIPTIONGROUP: i32 = 200;
    pub const GET_ALL_SUBSCRIPTIONGROUP_CONFIG: i32 = 201;
    pub const GET_TOPIC_STATS_INFO: i32 = 202;
    pub const GET_CONSUMER_CONNECTION_LIST: i32 = 203;
    pub const GET_PRODUCER_CONNECTION_LIST: i32 = 204;
    pub const DELETE_SUBSCRIPTIONGROUP: i32 = 207;
    pub const GET_CONSUME_STATS: i32 = 208;
    pub const DELETE_TOPIC_IN_BROKER: i32 = 215;
    pub const INVOKE_BROKER_TO_RESET_OFFSET: i32 = 222;
    pub const INVOKE_BROKER_TO_GET_CONSUMER_STATUS: i32 = 223;
    pub const UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: i32 = 225;
    pub const QUERY_TOPIC_CONSUME_BY_WHO: i32 = 300;
    pub const QUERY_CONSUME_TIME_SPAN: i32 = 303;
    pub const GET_SYSTEM_TOPIC_LIST_FROM_BROKER: i32 = 305;
    pub const CLEAN_EXPIRED_CONSUMEQUEUE: i32 = 306;
    pub const GET_CONSUMER_RUNNING_INFO: i32 = 307;
    pub const QUERY_CORRECTION_OFFSET: i32 = 308;
    pub const CONSUME_MESSAGE_DIRECTLY: i32 = 309;
    pub const SEND_MESSAGE_V2: i32 = 310;
    pub const CLONE_GROUP_OFFSET: i32 = 314;
    pub const VIEW_BROKER_STATS_DATA: i32 = 315;
    pub const CLEAN_UNUSED_TOPIC: i32 = 316;
    pub const GET_BROKER_CONSUME_STATS: i32 = 317;
    pub const SEND_BATCH_MESSAGE: i32 = 320;
    pub const QUERY_CONSUME_QUEUE: i32 = 321;
    pub const RESUME_CHECK_HALF_MESSAGE: i32 = 323;
    pub const SEND_REPLY_MESSAGE: i32 = 324;
    pub const SEND_REPLY_MESSAGE_V2: i32 = 325;
    pub const GET_ALL_PRODUCER_INFO: i32 = 328;
    pub const DELETE_EXPIRED_COMMITLOG: i32 = 329;
    pub const QUERY_TOPICS_BY_CONSUMER: i32 = 343;
    pub const QUERY_SUBSCRIPTION_BY_CONSUMER: i32 = 345;
    pub const GET_TOPIC_CONFIG: i32 = 351;
    pub const GET_SUBSCRIPTIONGROUP_CONFIG: i32 = 352;
    pub const UPDATE_AND_GET_GROUP_FORBIDDEN: i32 = 353;
    pub const CHECK_ROCKSDB_CQ_WRITE_PROGRESS: i32 = 354;
    pub const EXPORT_ROCKSDB_CONFIG_TO_JSON: i32 = 355;
    pub const LITE_PULL_MESSAGE: i32 = 361;
    pub const RECALL_MESSAGE: i32 = 370;
    pub const QUERY_ASSIGNMENT: i32 = 400;
    pub const SET_MESSAGE_REQUEST_MODE: i32 = 401;
    pub const GET_ALL_MESSAGE_REQUEST_MODE: i32 = 402;
    pub const UPDATE_AND_CREATE_STATIC_TOPIC: i32 = 513;
    pub const ADD_BROKER: i32 = 902;
    pub const REMOVE_BROKER: i32 = 903;
    pub const EXCHANGE_BROKER_HA_INFO: i32 = 906;
    pub const GET_BROKER_HA_STATUS: i32 = 907;
    pub const RESET_MASTER_FLUSH_OFFSET: i32 = 908;
    pub const UPDATE_COLD_DATA_FLOW_CTR_CONFIG: i32 = 2001;
    pub const REMOVE_COLD_DATA_FLOW_CTR_CONFIG: i32 = 2002;
    pub const GET_COLD_DATA_FLOW_CTR_INFO: i32 = 2003;
    pub const SET_COMMITLOG_READ_MODE: i32 = 2004;
    pub const AUTH_CREATE_USER: i32 = 3001;
    pub const AUTH_UPDATE_USER: i32 = 3002;
    pub const AUTH_DELETE_USER: i32 = 3003;
    pub const AUTH_GET_USER: i32 = 3004;
    pub const AUTH_LIST_USER: i32 = 3005;
    pub const AUTH_CREATE_ACL: i32 = 3006;
    pub const AUTH_UPDATE_ACL: i32 = 3007;
    pub const AUTH_DELETE_ACL: i32 = 3008;
    pub const AUTH_GET_ACL: i32 = 3009;
    pub const AUTH_LIST_ACL: i32 = 3010;
    pub const POP_MESSAGE: i32 = 200050;
    pub const ACK_MESSAGE: i32 = 200051;
    pub const PEEK_MESSAGE: i32 = 200052;
    pub const CHANGE_MESSAGE_INVISIBLETIME: i32 = 200053;
    pub const NOTIFICATION: i32 = 200054;
    pub const POLLING_INFO: i32 = 200055;
    pub const POP_ROLLBACK: i32 = 200056;
    pub const POP_LITE_MESSAGE: i32 = 200070;
    pub const LITE_SUBSCRIPTION_CTL: i32 = 200071;
    pub const NOTIFY_UNSUBSCRIBE_LITE: i32 = 200073;
    pub const GET_BROKER_LITE_INFO: i32 = 200074;
    pub const GET_PARENT_TOPIC_INFO: i32 = 200075;
    pub const GET_LITE_TOPIC_INFO: i32 = 200076;
    pub const GET_LITE_CLIENT_INFO: i32 = 200077;
    pub const GET_LITE_GROUP_INFO: i32 = 200078;
    pub const TRIGGER_LITE_DISPATCH: i32 = 200079;
    pub const BATCH_ACK_MESSAGE: i32 = 200151;

    // Client, asked by brokers.
    pub const CHECK_TRANSACTION_STATE: i32 = 39;
    pub const NOTIFY_CONSUMER_IDS_CHANGED: i32 = 40;
    pub const RESET_CONSUMER_CLIENT_OFFSET: i32 = 220;
    pub const GET_CONSUMER_STATUS_FROM_CLIENT: i32 = 221;
    pub const PUSH_REPLY_MESSAGE_TO_CLIENT: i32 = 326;

    // Nameserver.
    pub const PUT_KV_CONFIG: i32 = 100;
    pub const GET_KV_CONFIG: i32 = 101;
    pub const DELETE_KV_CONFIG: i32 = 102;
    pub const REGISTER_BROKER: i32 = 103;
    pub const UNREGISTER_BROKER: i32 = 104;
    pub const GET_ROUTEINFO_BY_TOPIC: i32 = 105;
    pub const GET_BROKER_CLUSTER_INFO: i32 = 106;
    pub const WIPE_WRITE_PERM_OF_BROKER: i32 = 205;
    pub const GET_ALL_TOPIC_LIST_FROM_NAMESERVER: i32 = 206;
    pub const DELETE_TOPIC_IN_NAMESRV: i32 = 216;
    pub const REGISTER_TOPIC_IN_NAMESRV: i32 = 217;
    pub const GET_KVLIST_BY_NAMESPACE: i32 = 219;
    pub const GET_TOPICS_BY_CLUSTER: i32 = 224;
    pub const GET_SYSTEM_TOPIC_LIST_FROM_NS: i32 = 304;
    pub const GET_UNIT_TOPIC_LIST: i32 = 311;
    pub const GET_HAS_UNIT_SUB_TOPIC_LIST: i32 = 312;
    pub const GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST: i32 = 313;
    pub const UPDATE_NAMESRV_CONFIG: i32 = 318;
    pub const GET_NAMESRV_CONFIG: i32 = 319;
    pub const QUERY_DATA_VERSION: i32 = 322;
    pub const ADD_WRITE_PERM_OF_BROKER: i32 = 327;
    pub const GET_BROKER_MEMBER_GROUP: i32 = 901;
    /// Served by nameservers and controllers, with different meanings.
    pub const BROKER_HEARTBEAT: i32 = 904;
    /// Nameserver to broker.
    pub const NOTIFY_MIN_BROKER_ID_CHANGE: i32 = 905;

    // Controller.
    pub const CONTROLLER_ALTER_SYNC_STATE_SET: i32 = 1001;
    pub const CONTROLLER_ELECT_MASTER: i32 = 1002;
    pub const CONTROLLER_REGISTER_BROKER: i32 = 1003;
    pub const CONTROLLER_GET_REPLICA_INFO: i32 = 1004;
    pub const CONTROLLER_GET_METADATA_INFO: i32 = 1005;
    pub const CONTROLLER_GET_SYNC_STATE_DATA: i32 = 1006;
    /// Served by brokers.
    pub const GET_BROKER_EPOCH_CACHE: i32 = 1007;
    /// Controller to broker.
    pub const NOTIFY_BROKER_ROLE_CHANGED: i32 = 1008;
    pub const UPDATE_CONTROLLER_CONFIG: i32 = 1009;
    pub const GET_CONTROLLER_CONFIG: i32 = 1010;
    pub const CLEAN_BROKER_DATA: i32 = 1011;
    pub const CONTROLLER_GET_NEXT_BROKER_ID: i32 = 1012;
    pub const CONTROLLER_APPLY_BROKER_ID: i32 = 1013;

    /// Baton, slave to master: a long poll for topics, groups and consumer offsets that are newer than the slave's
    /// (S13). A RocketMQ master answers REQUEST_CODE_NOT_SUPPORTED (3), and the slave then polls in RocketMQ's way.
    pub const BATON_METADATA_SYNC: i32 = 31001;
    /// Baton, controller leader to master: hold appends for a planned change of master (S10), and answer when the
    /// target has the whole log.
    pub const BATON_HOLD_WRITES: i32 = 31002;
    /// Baton, controller leader to master: the planned change is cancelled, and appends go on.
    pub const BATON_RELEASE_WRITES: i32 = 31003;
    /// Baton, to the controller leader: move mastership to another replica without losing a message (S10).
    pub const BATON_SWITCHOVER: i32 = 31004;
    /// Baton, to the controller leader: keep mastership away from a replica or a host, or allow it again.
    pub const BATON_DRAIN: i32 = 31005;
    /// Baton, to the controller leader: pause automatic elections, or end the pause.
    pub const BATON_PAUSE: i32 = 31006;
    /// Baton, to the controller leader: remove a replica for good, or allow it to join again.
    pub const BATON_RETIRE: i32 = 31007;
    /// Baton, between replicas of a set: return these bytes of the log, because the sender's disk has lost or changed
    /// them.
    pub const BATON_READ_LOG: i32 = 31008;
    /// Baton, to the controller leader: return the last events of a broker set.
    pub const BATON_HISTORY: i32 = 31010;
    /// Baton, to the controller leader: explain the state of a broker set in words.
    pub const BATON_EXPLAIN: i32 = 31011;
    /// Baton, from the controller leader to other controllers and to slaves: when have you last heard this replica?
    pub const BATON_LAST_HEARTBEAT: i32 = 31012;
    /// Master → controller leader: reads and changes the cluster's declaration.
    pub const BATON_DECLARE: i32 = 31013;
    /// Baton, to the controller leader: add or remove a controller, or transfer the leadership.
    pub const BATON_CONTROLLERS: i32 = 31020;
    /// Baton, operator to broker: list what was cut from the log, or return messages of it.
    pub const BATON_TRUNCATED_MESSAGES: i32 = 31021;
    /// Baton, operator to broker: say how far the verification of the log is, or begin one.
    pub const BATON_SCRUB: i32 = 31022;
    /// Baton, operator to master: list what has not been consumed yet.
    pub const BATON_BACKLOG: i32 = 31023;
    /// Baton, operator to master: say what the archive can restore.
    pub const BATON_ARCHIVE_STATUS: i32 = 31024;
    /// Baton, operator to master: begin to read and verify the whole archive.
    pub const BATON_VERIFY_ARCHIVE: i32 = 31025;
    /// Baton, operator to master: bring a deleted topic back.
    pub const BATON_UNDELETE_TOPIC: i32 = 31026;
    /// Tool → broker: the cluster's sets, and what they disagree about.
    pub const BATON_DECLARATION: i32 = 31027;
    /// Tool → master: retires a set of the cluster, or lets it serve again.
    pub const BATON_DECLARE_SET: i32 = 31028;
    /// Baton, operator to master: forget how far a group has read a topic, so that no message is kept for it.
    pub const BATON_DELETE_OFFSETS: i32 = 31029;
    /// Baton, to every process on a new connection: return what [`crate::signature`] needs to sign for the connection.
    pub const BATON_CHALLENGE: i32 = 31030;
    /// Baton, operator to every server: take one step towards another shared secret.
    pub const BATON_CHANGE_SECRET: i32 = 31031;
    /// Tool → master: sends some of the set's dead letters to other sets.
    pub const BATON_MOVE_DEAD_LETTERS: i32 = 31032;
    /// Baton, replica to master: keep a popped message invisible for another time, under the same receipt handle.
    pub const BATON_RENEW_MESSAGE: i32 = 31040;
    /// Baton, replica to master: make a popped message a dead letter of its group.
    pub const BATON_DEAD_LETTER: i32 = 31041;
    /// Baton, between nameservers: return the brokers that you know, and their topics.
    pub const BATON_PEER_ROUTES: i32 = 31050;
    /// Baton, operator to nameserver: return the proxies that use you.
    pub const BATON_PROXIES: i32 = 31051;
    /// Baton, master to nameserver: this replica has left the SyncStateSet, so check whether it still answers.
    pub const BATON_CHECK_REPLICA: i32 = 31052;
    /// Baton, proxy or broker of another set to a replica: a long poll for the next change of its role.
    pub const BATON_WATCH_ROLE: i32 = 31060;
    /// Baton, from the same to a replica, first on a connection: the following requests are passed on for clients.
    pub const BATON_RELAY_HELLO: i32 = 31061;
    /// Baton, between replicas of a set: return a part of a pack.
    pub const BATON_READ_PACK: i32 = 31070;
    /// Baton, operator to broker: say what each topic takes in the log and in packs.
    pub const BATON_TOPIC_STORAGE: i32 = 31071;
    /// Baton, operator to master: copy a topic's messages from the archive into another topic.
    pub const BATON_RESTORE_TOPIC: i32 = 31072;
    /// Baton, operator to master: say how far that is.
    pub const BATON_RESTORE_STATUS: i32 = 31073;
    /// Baton, operator to master: say what has become of the messages with a key or an id.
    pub const BATON_TRACE: i32 = 31080;
    /// Baton, operator to master: return how a group has moved through a topic in the last minutes.
    pub const BATON_GROUP_FLOW: i32 = 31081;
}

/// How a request ended (`RemotingSysResponseCode`, `ResponseCode`).
pub mod response {
    pub const SUCCESS: i32 = 0;
    pub const SYSTEM_ERROR: i32 = 1;
    pub const SYSTEM_BUSY: i32 = 2;
    pub const REQUEST_CODE_NOT_SUPPORTED: i32 = 3;
    pub const TRANSACTION_FAILED: i32 = 4;
    pub const FLUSH_DISK_TIMEOUT: i32 = 10;
    pub const SLAVE_NOT_AVAILABLE: i32 = 11;
    pub const FLUSH_SLAVE_TIMEOUT: i32 = 12;
    pub const MESSAGE_ILLEGAL: i32 = 13;
    pub const SERVICE_NOT_AVAILABLE: i32 = 14;
    pub const VERSION_NOT_SUPPORTED: i32 = 15;
    pub const NO_PERMISSION: i32 = 16;
    pub const TOPIC_NOT_EXIST: i32 = 17;
    pub const TOPIC_EXIST_ALREADY: i32 = 18;
    pub const PULL_NOT_FOUND: i32 = 19;
    pub const PULL_RETRY_IMMEDIATELY: i32 = 20;
    pub const PULL_OFFSET_MOVED: i32 = 21;
    pub const QUERY_NOT_FOUND: i32 = 22;
    pub const SUBSCRIPTION_PARSE_FAILED: i32 = 23;
    pub const SUBSCRIPTION_NOT_EXIST: i32 = 24;
    pub const SUBSCRIPTION_NOT_LATEST: i32 = 25;
    pub const SUBSCRIPTION_GROUP_NOT_EXIST: i32 = 26;
    pub const FILTER_DATA_NOT_EXIST: i32 = 27;
    pub const FILTER_DATA_NOT_LATEST: i32 = 28;
    pub const INVALID_PARAMETER: i32 = 29;
    pub const TRANSACTION_SHOULD_COMMIT: i32 = 200;
    pub const TRANSACTION_SHOULD_ROLLBACK: i32 = 201;
    pub const TRANSACTION_STATE_UNKNOW: i32 = 202;
    pub const TRANSACTION_STATE_GROUP_WRONG: i32 = 203;
    pub const NO_BUYER_ID: i32 = 204;
    pub const NOT_IN_CURRENT_UNIT: i32 = 205;
    pub const CONSUMER_NOT_ONLINE: i32 = 206;
    pub const CONSUME_MSG_TIMEOUT: i32 = 207;
    pub const NO_MESSAGE: i32 = 208;
    pub const UPDATE_AND_CREATE_ACL_CONFIG_FAILED: i32 = 209;
    pub const DELETE_ACL_CONFIG_FAILED: i32 = 210;
    pub const UPDATE_GLOBAL_WHITE_ADDRS_CONFIG_FAILED: i32 = 211;
    pub const POLLING_FULL: i32 = 209;
    pub const POLLING_TIMEOUT: i32 = 210;
    pub const BROKER_NOT_EXIST: i32 = 211;
    pub const BROKER_DISPATCH_NOT_COMPLETE: i32 = 212;
    pub const BROADCAST_CONSUMPTION: i32 = 213;
    pub const FLOW_CONTROL: i32 = 215;
    pub const NOT_LEADER_FOR_QUEUE: i32 = 501;
    pub const ILLEGAL_OPERATION: i32 = 604;
    pub const GO_AWAY: i32 = 1500;
    pub const CONTROLLER_FENCED_MASTER_EPOCH: i32 = 2000;
    pub const CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH: i32 = 2001;
    pub const CONTROLLER_INVALID_MASTER: i32 = 2002;
    pub const CONTROLLER_INVALID_REPLICAS: i32 = 2003;
    pub const CONTROLLER_MASTER_NOT_AVAILABLE: i32 = 2004;
    pub const CONTROLLER_INVALID_REQUEST: i32 = 2005;
    pub const CONTROLLER_BROKER_NOT_ALIVE: i32 = 2006;
    pub const CONTROLLER_NOT_LEADER: i32 = 2007;
    pub const CONTROLLER_BROKER_METADATA_NOT_EXIST: i32 = 2008;
    pub const CONTROLLER_INVALID_CLEAN_BROKER_METADATA: i32 = 2009;
    pub const CONTROLLER_BROKER_NEED_TO_BE_REGISTERED: i32 = 2010;
    pub const CONTROLLER_MASTER_STILL_EXIST: i32 = 2011;
    pub const CONTROLLER_ELECT_MASTER_FAILED: i32 = 2012;
    pub const CONTROLLER_ALTER_SYNC_STATE_SET_FAILED: i32 = 2013;
    pub const CONTROLLER_BROKER_ID_INVALID: i32 = 2014;
    pub const CONTROLLER_JRAFT_INTERNAL_ERROR: i32 = 2015;
    pub const CONTROLLER_BROKER_LIVE_INFO_NOT_EXISTS: i32 = 2016;
    pub const LMQ_QUOTA_EXCEEDED: i32 = 2017;
    pub const LITE_SUBSCRIPTION_QUOTA_EXCEEDED: i32 = 2018;
    pub const USER_NOT_EXIST: i32 = 3001;
    pub const POLICY_NOT_EXIST: i32 = 3002;
}
