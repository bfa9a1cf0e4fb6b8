//! Defaults, profiles, and what is refused.

use super::*;
use ha::Acknowledgement;
use proto::BrokerId;

fn controller_mode() -> Config {
    Config {
        broker_name: "broker-a".into(),
        enable_controller_mode: true,
        controller_addr: "127.0.0.1:9878; 127.0.0.1:9879".into(),
        ..Default::default()
    }
}

#[test]
fn controller_mode_is_strict_unless_the_file_says_otherwise() {
    assert_eq!(controller_mode().acknowledgement(), Acknowledgement::AllInSyncStateSet);
    let relaxed = Config { in_sync_replicas: Some(2), ..controller_mode() };
    assert_eq!(relaxed.acknowledgement(), Acknowledgement::InSyncReplicas(2));
    let java = Config { all_ack_in_sync_state_set: Some(false), ..controller_mode() };
    assert_eq!(java.acknowledgement(), Acknowledgement::InSyncReplicas(1));
    assert_eq!(Config::default().acknowledgement(), Acknowledgement::InSyncReplicas(1));
    let double_write = Config { broker_role: BrokerRole::SyncMaster, ..Config::default() };
    assert_eq!(double_write.acknowledgement(), Acknowledgement::AllInSyncStateSet);
    let double_write = Config { in_sync_replicas: Some(2), ..double_write };
    assert_eq!(double_write.acknowledgement(), Acknowledgement::InSyncReplicas(2));
    assert!(double_write.durability_in_words().contains("on 2 broker(s)"));
    assert!(controller_mode().durability_in_words().starts_with("strict"));
    assert!(relaxed.durability_in_words().starts_with("relaxed"));
}

#[test]
fn keys_are_rocketmqs() {
    let keys: Vec<String> = serde_json::to_value(Config::default())
        .ok()
        .and_then(|it| it.as_object().map(|it| it.keys().cloned().collect()))
        .expect("a struct");
    for key in [
        "brokerClusterName",
        "brokerIP1",
        "brokerIP2",
        "bindAddress",
        "haListenPort",
        "namesrvAddr",
        "storePathRootDir",
        "storePathCommitLog",
        "storePathEpochFile",
        "storePathBrokerIdentity",
        "mappedFileSizeCommitLog",
        "flushDiskType",
        "enableControllerMode",
        "controllerAddr",
        "allAckInSyncStateSet",
        "inSyncReplicas",
        "minInSyncReplicas",
        "slaveTimeout",
        "haMaxTimeSlaveNotCatchup",
        "brokerHeartbeatInterval",
        "controllerHeartBeatTimeoutMills",
        "syncBrokerMetadataPeriod",
        "registerNameServerPeriod",
        "autoCreateTopicEnable",
        "maxMessageSize",
        "brokerPermission",
        "slaveReadEnable",
        "messageDelayLevel",
        "flushDelayOffsetInterval",
        "longPollingEnable",
        "fileReservedTime",
    ] {
        assert!(keys.iter().any(|it| it == key), "{key}");
    }
}

#[test]
fn each_mistake_names_the_key_and_the_cure() {
    let base = controller_mode;
    let mistakes = [
        (Config { controller_addr: " ; ".into(), ..base() }, "controllerAddr"),
        (Config { controller_addr: "somewhere".into(), ..base() }, "controllerAddr=somewhere"),
        (Config { namesrv_addr: Some("a:b".into()), ..base() }, "namesrvAddr=a:b"),
        (Config { broker_name: "a#b".into(), ..base() }, "brokerName=a#b"),
        (Config { broker_name: String::new(), ..base() }, "needs `brokerName`"),
        (Config { enable_dledger_commit_log: true, ..base() }, "enableDLegerCommitLog=true"),
        (Config { enable_dledger_commit_log: true, ..Config::default() }, "needs `dLegerGroup`"),
        (Config { store_type: "defaultRocksDB".into(), ..base() }, "rocksDBConfigToJson"),
        (Config { broker_cluster_name: String::new(), ..base() }, "brokerClusterName"),
        (Config { broker_ip1: Some("0.0.0.0".into()), ..base() }, "brokerIP1=0.0.0.0"),
        (Config { broker_ip1: Some("10.0.0.300".into()), ..base() }, "brokerIP1=10.0.0.300"),
        (Config { broker_ip2: Some("http://host".into()), ..base() }, "brokerIP2=http://host"),
        (Config { broker_ip1: Some("host:0".into()), ..base() }, "brokerIP1=host:0"),
        (
            Config { broker_address_by_network: "10.0.0.0/33=host:1".into(), ..base() },
            "brokerAddressByNetwork=10.0.0.0/33=host:1",
        ),
        (Config { broker_address_by_network: "10.0.0.0/8".into(), ..base() }, "brokerAddressByNetwork=10.0.0.0/8"),
        (Config { acl_enable: true, rocketmq_home: Some("home".into()), ..base() }, "innerClientAuthentication"),
        (Config { authorization_enabled: true, ..base() }, "innerClientAuthenticationCredentials="),
        (
            Config { authentication_enabled: true, init_authentication_user: "admin:admin".into(), ..base() },
            "initAuthenticationUser`: want",
        ),
        (Config { store_path_root_dir: Some("~/store".into()), ..base() }, "storePathRootDir=~/store"),
        (Config { bind_address: "here".into(), ..base() }, "bindAddress=here"),
        (Config { in_sync_replicas: Some(1), min_in_sync_replicas: Some(2), ..base() }, "minInSyncReplicas=2"),
        (Config { min_in_sync_replicas: Some(0), ..base() }, "minInSyncReplicas=0"),
        (Config { ha_listen_port: 10911, ..base() }, "haListenPort"),
        (Config { broker_permission: 9, ..base() }, "brokerPermission=9"),
        (Config { delete_when: "25".into(), ..base() }, "deleteWhen=25"),
        (Config { message_delay_level: "1s, 2s".into(), ..base() }, "messageDelayLevel=1s, 2s"),
        (Config { slave_read_spread: true, ..base() }, "slaveReadEnable=true"),
        (Config { flush_delay_offset_interval: 0, ..base() }, "flushDelayOffsetInterval=0"),
        (Config { forward_hold_count: 0, ..base() }, "forwardHoldCount=0"),
        (Config { forward_hold_bytes: 1 << 20, ..base() }, "forwardHoldBytes=1048576"),
        (Config { broker_heartbeat_interval: 2000, ..base() }, "controllerHeartBeatTimeoutMills=2000"),
        (Config { mapped_file_size_commit_log: 1, ..base() }, "mappedFileSizeCommitLog=1"),
        (Config { ha_housekeeping_interval: 0, ..base() }, "haHousekeepingInterval=0"),
        (Config { max_transfer_count_on_message_in_memory: 0, ..base() }, "maxTransferCountOnMessageInMemory=0"),
        (Config { slave_timeout: 0, ..base() }, "slaveTimeout=0"),
        (Config { enable_controller_mode: false, broker_role: BrokerRole::Slave, ..base() }, "brokerRole=SLAVE"),
        (Config { enable_controller_mode: false, broker_id: BrokerId(1), ..base() }, "brokerRole=ASYNC_MASTER"),
        (Config { broker_role: BrokerRole::Slave, broker_id: BrokerId(1), ..Config::default() }, "needs `brokerName`"),
    ];
    for (config, names) in mistakes {
        let problem = config.validate().expect_err(names);
        assert!(problem.to_string().contains(names), "{problem}: want {names}");
    }
    assert_eq!(base().validate(), Ok(()));
}

#[test]
fn a_broker_without_controllers_is_named_after_its_host() {
    assert!(!Config::default().named().broker_name.is_empty());
    assert_eq!(Config::default().validate(), Ok(()));
    let unnamed = Config { broker_name: String::new(), ..controller_mode() };
    assert_eq!(unnamed.named().validate(), Err(ConfigProblem::NoBrokerName));
}

#[test]
fn addresses_are_separated_as_people_separate_them() {
    for text in ["a:1;b:2", "a:1,b:2", "a:1 b:2", " a:1 ;\tb:2; "] {
        let config = Config { controller_addr: text.into(), ..controller_mode() };
        assert_eq!(config.controllers(), ["a:1", "b:2"], "{text}");
    }
}

#[test]
fn a_single_bind_address_is_what_others_are_told() {
    let config = Config { bind_address: "127.0.0.1".into(), ..controller_mode() };
    let ha = config.ha(10911).expect("valid");
    assert_eq!((ha.broker_address.as_str(), ha.ha_address.as_str()), ("127.0.0.1:10911", "127.0.0.1:10912"));
    assert_eq!(ha.controllers, ["127.0.0.1:9878", "127.0.0.1:9879"]);
}

#[test]
fn the_second_port_is_two_below_unless_something_else_has_it() {
    assert_eq!(controller_mode().vip_port(), Some(10909));
    for config in [
        Config { enable_vip_listener: false, ..controller_mode() },
        Config { ha_listen_port: 10909, ..controller_mode() },
        Config { listen_port: 0, ..controller_mode() },
        Config { listen_port: 2, ..controller_mode() },
    ] {
        assert_eq!(config.vip_port(), None, "{config:?}");
    }
}

#[test]
fn a_broker_does_not_sign_with_one_secret_and_demand_another() {
    let problems = |is_demanded, name: &str, secret: &str| {
        let inner = r#"{"accessKey":"baton","secretKey":"12345678"}"#.into();
        let mut config = Config { inner_client_authentication_credentials: inner, ..Config::default() };
        config.access.controller_acl_enable = Some(is_demanded);
        (config.access.controller_access_key, config.access.controller_secret_key) = (name.into(), secret.into());
        config.problems().iter().map(|it| format!("{it}\n")).collect::<String>()
    };
    assert_eq!(problems(true, "baton", "12345678") + &problems(true, "", "") + &problems(false, "other", "x"), "");
    assert!(problems(true, "other", "12345678").starts_with("`controllerAccessKey` differs from `innerClient"));
    let told = problems(true, "baton", "87654321");
    assert!(told.starts_with("`controllerSecretKey` differs") && told.contains("\n`innerClientAuth"), "{told}");
    assert!(!told.contains("12345678") && !told.contains("87654321"), "{told}");
}

#[test]
fn credentials_are_json_and_never_shown() {
    let of = |text: &str| Config { inner_client_authentication_credentials: text.into(), ..Config::default() };
    let good = of(r#"{"accessKey":"broker","secretKey":"12345678"}"#);
    assert_eq!(good.credentials(), Ok(Some(("broker".into(), "12345678".into()))));
    assert!(!format!("{:?}", good.lines()).contains("12345678"));
    assert_eq!(of("").credentials(), Ok(None));
    let demanded = |it: &Config| it.wanted_secret().map(|secret| secret.map(|it| it.credentials()));
    let wanted = |mut it: Config, key: &str| {
        it.access.controller_acl_enable = Some(true);
        it.access.controller_access_key = key.to_owned();
        it.access.controller_secret_key = key.to_owned();
        demanded(&it)
    };
    assert_eq!(demanded(&good), Ok(None), "signing does not mean asking for it");
    let mut keys = of("");
    (keys.access.controller_access_key, keys.access.controller_secret_key) = ("broker".into(), "12345678".into());
    assert_eq!((keys.credentials(), demanded(&keys)), (good.credentials(), good.credentials()), "a secret is demanded");
    assert_eq!(wanted(good.clone(), ""), good.credentials());
    assert_eq!(wanted(good.clone(), "other"), Ok(Some(("other".into(), "other".into()))));
    let guarded = Config { authentication_enabled: true, ..good.clone() };
    assert_eq!(demanded(&guarded), good.credentials(), "nobody else speaks for a replica");
    assert!(matches!(wanted(of(""), ""), Err(ConfigProblem::NoCredentials("controllerSecretKey"))));
    for bad in ["broker:12345678", r#"{"accessKey":"broker"}"#, r#"{"accessKey":"","secretKey":"12345678"}"#] {
        let why = of(bad).validate().unwrap_err().to_string();
        assert!(why.starts_with("`innerClientAuthenticationCredentials`: want") && !why.contains("12345678"), "{why}");
    }
}

#[test]
fn addresses_are_handed_out_as_they_are_written() {
    let told = |ip1: &str, ip2: Option<&str>| {
        let (ip1, ip2) = (Some(ip1.to_owned()), ip2.map(str::to_owned));
        let config = Config { broker_ip1: ip1, broker_ip2: ip2, ..controller_mode() };
        assert_eq!(config.validate(), Ok(()));
        let ha = config.ha(10911).expect("valid");
        (ha.broker_address, ha.ha_address)
    };
    let both = |a: &str, b: &str| (a.to_owned(), b.to_owned());
    assert_eq!(told("rocketmq-broker", None), both("rocketmq-broker:10911", "rocketmq-broker:10912"));
    assert_eq!(told("192.0.2.1:30911", None), both("192.0.2.1:30911", "192.0.2.1:10912"));
    assert_eq!(told("mq.example:30911", Some("10.0.0.1:30912")), both("mq.example:30911", "10.0.0.1:30912"));
    assert_eq!(told("2001:db8::5", None), both("[2001:db8::5]:10911", "[2001:db8::5]:10912"));
    assert_eq!(told("[2001:db8::5]:30911", None), both("[2001:db8::5]:30911", "[2001:db8::5]:10912"));
}

#[test]
fn addresses_for_networks_have_the_port_that_is_listened_on_unless_they_name_one() {
    let text = "0.0.0.0/0=mq.example.org:30911, 10.0.0.0/8=10.0.0.5; fd00::/8=fd00::5";
    let config = Config { broker_address_by_network: text.into(), ..controller_mode() };
    assert_eq!(config.validate(), Ok(()));
    let told = config.address_by_network(10911).expect("valid").to_string();
    assert_eq!(told, "0.0.0.0/0=mq.example.org:30911;10.0.0.0/8=10.0.0.5:10911;fd00::/8=[fd00::5]:10911");
}

#[test]
fn a_name_that_cannot_be_looked_up_is_handed_out_all_the_same() {
    let config = Config { broker_ip1: Some("no-such-host.invalid".into()), ..Config::default() };
    let addressed = config.addressed();
    assert_eq!(addressed.config.address(1), Ok("no-such-host.invalid:1".into()));
    assert!(!addressed.ip.is_unspecified());
    let found = Config::default().addressed();
    assert_eq!(found.config.broker_ip1, Some(found.ip.to_string()));
}

#[test]
fn all_problems_are_told() {
    let config = Config {
        broker_name: "a#b".into(),
        min_in_sync_replicas: Some(0),
        delete_when: "x".into(),
        ..controller_mode()
    };
    assert_eq!(config.problems().len(), 3, "{:?}", config.problems());
    assert!(config.problems().iter().all(|it| it.to_string().starts_with('`')));
}

#[test]
fn keys_for_controllers_do_not_weaken_a_double_write_and_are_named() {
    let two = Config { in_sync_replicas: Some(2), ..Config::default() };
    assert!(two.remarks().concat().contains("set brokerRole=SYNC_MASTER"));
    let double_write = Config { broker_role: BrokerRole::SyncMaster, ..two };
    assert!(double_write.remarks().is_empty());
    let strict = Config { all_ack_in_sync_state_set: Some(true), async_learner: true, ..double_write };
    assert_eq!(strict.acknowledgement(), Acknowledgement::InSyncReplicas(2));
    let remarks = strict.remarks().concat();
    assert!(remarks.contains("`allAckInSyncStateSet`") && remarks.contains("`asyncLearner`"), "{remarks}");
}

#[test]
fn a_harmless_value_beyond_a_limit_counts_as_the_limit() {
    let config = Config { max_message_size: 20_000_000, ha_max_time_slave_not_catchup: 0, ..Config::default() };
    assert_eq!(config.validate(), Ok(()));
    assert_eq!(
        config.beyond_limits().collect::<Vec<_>>(),
        [
            "`haMaxTimeSlaveNotCatchup=0` is beyond the limit, and counts as 1",
            "`maxMessageSize=20000000` is beyond the limit, and counts as 16711680"
        ]
    );
}

#[test]
fn heartbeats_adapt_unless_the_file_names_their_times_or_is_relaxed() {
    let adapts = |line: &str| {
        let loaded = node::properties::parse::<Config>("broker.conf", line).expect("readable");
        Config { origins: loaded.origins, enable_controller_mode: true, ..loaded.config }.has_adaptive_heartbeats()
    };
    let lines = ["", "controllerHeartBeatTimeoutMills=2000", "brokerHeartbeatInterval=500", "inSyncReplicas=2"];
    assert_eq!(lines.map(adapts), [true, false, false, false]);
}

#[test]
fn a_new_broker_that_names_controllers_has_to_say_whether_it_obeys_them() {
    let root = tempfile::tempdir().expect("temp dir");
    let starts = |mode: &str| {
        let text = format!("storePathRootDir={}\ncontrollerAddr=h:1\n{mode}", root.path().display());
        let loaded = node::properties::parse::<Config>("broker.conf", &text).expect("readable");
        loaded.config.check_new_broker(&loaded.origins).is_ok()
    };
    let modes = ["enableControlerMode=true", "", "enableControllerMode=true", "enableControllerMode=false"];
    assert_eq!(modes.map(starts), [false, false, true, true]);
    std::fs::create_dir(root.path().join("commitlog")).expect("a folder");
    assert!(starts(""), "it has run with this file before");
}

#[test]
fn a_share_that_is_not_in_percent_is_told_its_unit() {
    for (key, value) in [("diskSpaceWarningLevelRatio", "0.95"), ("popFromRetryProbability", "95%")] {
        let why = node::properties::parse::<Config>("f", &format!("{key} = {value}")).unwrap_err().to_string();
        assert_eq!(why, format!("f:1: `{key}={value}`: want percent as an integer: write `{key}=95`"));
    }
}
