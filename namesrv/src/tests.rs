//! Tests the whole nameserver over sockets.

use super::*;
use node::remoting::{Connection, Handler, Reply, Signing};
use proto::BrokerId;
use proto::body::{ClusterInfo, RegisterBrokerBody, TopicConfig, TopicRouteData};
use proto::header::RegisterBrokerRequest;
use proto::remoting::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// Longer than any of these tests needs, even on a busy machine.
const LONG: Duration = Duration::from_secs(20);

struct Fixture {
    address: String,
    stop: CancellationToken,
    running: Running,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn start(config: Config) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let rocketmq_home = dir.path().display().to_string();
        let stop = CancellationToken::new();
        let config = Config { bind_address: "127.0.0.1".into(), listen_port: 0, rocketmq_home, ..config };
        let running = super::start(config, stop.clone()).await.unwrap();
        Fixture { address: running.address.to_string(), stop, running, dir }
    }

    async fn stop(self) -> tempfile::TempDir {
        self.stop.cancel();
        tokio::time::timeout(LONG, self.running.finished()).await.unwrap().unwrap();
        self.dir
    }

    async fn http(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }
}

fn client() -> Client {
    Client::new(ClientOptions::default())
}

fn registration(id: BrokerId, address: &str, state_version: i64, timeout: Option<i64>) -> Frame {
    let header = RegisterBrokerRequest {
        cluster_name: "c".into(),
        broker_name: "broker-a".into(),
        broker_addr: address.into(),
        broker_id: id,
        heartbeat_timeout_millis: timeout,
        ..RegisterBrokerRequest::default()
    };
    let mut body = RegisterBrokerBody::default();
    body.topic_config_serialize_wrapper.data_version.state_version = state_version;
    for topic in ["T", "U"] {
        let config = TopicConfig { topic_name: topic.into(), ..TopicConfig::default() };
        body.topic_config_serialize_wrapper.topic_config_table.insert(topic.into(), config);
    }
    Frame::request(103).with_header(&header).with_body(proto::json::to_vec(&body))
}

async fn register(client: &Client, to: &str, registration: Frame) {
    assert_eq!(client.call(to, registration, LONG).await.unwrap().code, 0);
}

async fn master(client: &Client, of: &str) -> Option<String> {
    let answer = client.call(of, Frame::request(105).with_ext("topic", "T"), LONG).await.unwrap();
    let route: Option<TopicRouteData> = (answer.code == 0).then(|| proto::json::from_slice(&answer.body).unwrap());
    route?.broker_datas[0].broker_addrs.get(&BrokerId(0)).cloned()
}

#[tokio::test]
async fn a_master_whose_connection_closes_leaves_the_route_at_once() {
    let ns = Fixture::start(Config::default()).await;
    let (one, two, asks) = (client(), client(), client());
    register(&one, &ns.address, registration(BrokerId(0), "10.0.0.1:10911", 1, None)).await;
    register(&two, &ns.address, registration(BrokerId(2), "10.0.0.2:10911", 1, None)).await;
    assert_eq!(master(&asks, &ns.address).await.as_deref(), Some("10.0.0.1:10911"));

    one.close(&ns.address);
    let deadline = Instant::now() + LONG;
    while master(&asks, &ns.address).await.is_some() {
        assert!(Instant::now() < deadline, "the dead master is still listed");
        sleep(Duration::from_millis(1)).await;
    }
    register(&two, &ns.address, registration(BrokerId(0), "10.0.0.2:10911", 2, None)).await;
    assert_eq!(master(&asks, &ns.address).await.as_deref(), Some("10.0.0.2:10911"));
    ns.stop().await;
}

#[tokio::test]
async fn an_sdk_is_told_the_right_endpoint() {
    let ns = Fixture::start(Config::default()).await;
    let sdk = node::grpc::Client::connect(&ns.address, "one", &ClientOptions::default()).await.unwrap();
    let mut call = sdk.open("QueryRoute").await.unwrap();
    let why = call.read::<proto::grpc::v2::QueryRouteResponse>().await.unwrap_err().to_string();
    assert!(why.contains("this is a nameserver") && why.contains("8081"), "{why}");
    ns.stop().await;
}

/// Both clients are on this host. A proxy says that the second one's client is in another network.
#[tokio::test]
async fn clients_of_two_networks_get_two_addresses_of_one_broker() {
    let ns = Fixture::start(Config::default()).await;
    let broker = client();
    let by_network = "127.0.0.0/8=127.0.0.1:10911;192.168.0.0/16=192.168.1.5:30911";
    let registration =
        registration(BrokerId(0), "10.0.0.1:10911", 1, None).with_ext("batonAddressByNetwork", by_network);
    register(&broker, &ns.address, registration).await;
    assert_eq!(master(&client(), &ns.address).await.as_deref(), Some("127.0.0.1:10911"));
    assert_eq!(master(&broker, &ns.address).await.as_deref(), Some("10.0.0.1:10911"), "a broker asks");
    let route = Frame::request(105).with_ext("topic", "T").with_ext("batonRegisteredAddresses", true);
    let answer = client().call(&ns.address, route, LONG).await.unwrap();
    assert!(String::from_utf8_lossy(&answer.body).contains("10.0.0.1:10911"), "a broker asks over another connection");

    let mut proxy = TcpStream::connect(&ns.address).await.unwrap();
    let mut bytes = bytes::BytesMut::from(&b"PROXY TCP4 192.168.7.7 10.0.0.2 40000 9876\r\n"[..]);
    Frame::request(106).encode(&mut bytes);
    proxy.write_all(&bytes).await.unwrap();
    bytes.clear();
    let answer = loop {
        assert_ne!(proxy.read_buf(&mut bytes).await.unwrap(), 0, "the nameserver has closed the connection");
        if let Some(answer) = Frame::decode(&mut bytes).unwrap() {
            break answer;
        }
    };
    let table: ClusterInfo = proto::json::from_slice(&answer.body).unwrap();
    assert_eq!(table.broker_addr_table["broker-a"].broker_addrs[&BrokerId(0)], "192.168.1.5:30911");

    let wrong =
        self::registration(BrokerId(0), "10.0.0.1:10911", 1, None).with_ext("batonAddressByNetwork", "office=a:1");
    assert_eq!(broker.call(&ns.address, wrong, LONG).await.unwrap().code, 1);
    ns.stop().await;
}

#[tokio::test]
async fn of_two_brokers_with_one_name_the_living_one_stays() {
    let ns = Fixture::start(Config::default()).await;
    let (one, two, asks) = (client(), client(), client());
    register(&one, &ns.address, registration(BrokerId(0), "10.0.0.1:10911", 0, None)).await;
    let claim = || registration(BrokerId(0), "10.0.0.2:10911", 0, None);
    let refused = two.call(&ns.address, claim(), LONG).await.unwrap();
    let why = refused.remark.unwrap_or_default();
    assert_eq!(refused.code, 1, "{why}");
    assert!(why.contains("broker-a") && why.contains("10.0.0.1:10911") && why.contains("10.0.0.2:10911"), "{why}");
    assert_eq!(master(&asks, &ns.address).await.as_deref(), Some("10.0.0.1:10911"));
    ns.stop().await;
}

/// The broker hangs or its host is gone: its connection stays open, and no answer comes.
#[tokio::test]
async fn a_broker_that_does_not_answer_loses_its_name_to_one_that_asks_for_it() {
    let ns = Fixture::start(Config::default()).await;
    let mut hung = TcpStream::connect(&ns.address).await.unwrap();
    let mut frame = bytes::BytesMut::new();
    registration(BrokerId(0), "10.0.0.1:10911", 0, None).encode(&mut frame);
    hung.write_all(&frame).await.unwrap();
    let (two, asks) = (client(), client());
    let deadline = Instant::now() + LONG;
    while master(&asks, &ns.address).await.is_none() {
        assert!(Instant::now() < deadline, "the first is not registered");
    }
    register(&two, &ns.address, registration(BrokerId(0), "10.0.0.2:10911", 0, None)).await;
    assert_eq!(master(&asks, &ns.address).await.as_deref(), Some("10.0.0.2:10911"));
    ns.stop().await;
}

#[tokio::test]
async fn a_large_or_compressed_registration_is_decoded_beside_the_others() {
    let ns = Fixture::start(Config::default()).await;
    let (broker, asks) = (client(), client());
    let mut large = registration(BrokerId(0), "10.0.0.1:10911", 1, None);
    large.body = [&large.body[..], &b" ".repeat(100_000)].concat().into();
    register(&broker, &ns.address, large).await;
    assert_eq!(master(&asks, &ns.address).await.as_deref(), Some("10.0.0.1:10911"));
    let damaged = registration(BrokerId(0), "10.0.0.1:10911", 1, None).with_ext("compressed", true);
    let refused = broker.call(&ns.address, damaged, LONG).await.unwrap();
    assert!(refused.remark.as_deref().unwrap_or_default().contains("zlib"), "{refused:?}");
    ns.stop().await;
}

#[tokio::test]
async fn a_silent_broker_expires_and_its_connection_is_closed() {
    let ns = Fixture::start(Config { scan_not_active_broker_interval: 10, ..Config::default() }).await;
    let (broker, asks) = (client(), client());
    register(&broker, &ns.address, registration(BrokerId(0), "10.0.0.1:10911", 1, Some(50))).await;
    let connection = broker.connection(&ns.address).await.unwrap();
    tokio::time::timeout(LONG, connection.closed()).await.unwrap();
    assert_eq!(master(&asks, &ns.address).await, None);
    ns.stop().await;
}

#[tokio::test]
async fn key_value_settings_survive_a_restart() {
    let ns = Fixture::start(Config::default()).await;
    let put = Frame::request(100).with_ext("namespace", "N").with_ext("key", "k").with_ext("value", "v");
    assert_eq!(client().call(&ns.address, put, LONG).await.unwrap().code, 0);
    let dir = ns.stop().await;
    let path = dir.path().join("namesrv/kvConfig.json").display().to_string();
    let ns = Fixture::start(Config { kv_config_path: path, ..Config::default() }).await;
    let get = Frame::request(101).with_ext("namespace", "N").with_ext("key", "k");
    assert_eq!(&client().call(&ns.address, get, LONG).await.unwrap().ext["value"], "v");
    ns.stop().await;
}

/// RocketMQ's nameservers overwrite each other's settings. They have the same file if their operator chooses none.
#[tokio::test]
async fn two_nameservers_with_one_file_lose_no_key_value_settings() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("kvConfig.json").display().to_string();
    let config = || Config { kv_config_path: path.clone(), ..Config::default() };
    let (one, two) = (Fixture::start(config()).await, Fixture::start(config()).await);
    let put = async |to: &Fixture, key: &str| {
        let put = Frame::request(100).with_ext("namespace", "N").with_ext("key", key).with_ext("value", "v");
        let answer = client().call(&to.address, put, LONG).await.unwrap();
        (answer.code, answer.remark.unwrap_or_default())
    };
    for (to, key) in [(&one, "both"), (&two, "both"), (&one, "only one")] {
        assert_eq!(put(to, key).await.0, 0, "{key}");
    }
    let (code, remark) = put(&two, "only two").await;
    assert!(code == 1 && remark.contains("give each nameserver its own `kvConfigPath`"), "{code} {remark}");
    assert_eq!(put(&one, "last").await.0, 0);
    let file = std::fs::read_to_string(&path).unwrap();
    assert!(["both", "only one", "last"].iter().all(|it| file.contains(it)), "{file}");
    one.stop().await;
    two.stop().await;
}

#[tokio::test]
async fn health_and_status_are_served_on_the_same_port() {
    let ns = Fixture::start(Config::default()).await;
    let broker = client();
    register(&broker, &ns.address, registration(BrokerId(0), "10.0.0.1:10911", 1, None)).await;
    for path in ["/health/live", "/health/ready"] {
        assert!(ns.http(path).await.starts_with("HTTP/1.1 200"), "{path}");
    }
    let status = ns.http("/status.json").await;
    assert!(status.contains(r#""liveReplicas":1"#) && status.contains("10.0.0.1:10911"), "{status}");
    ns.stop().await;
}

#[tokio::test]
async fn a_taken_port_is_an_error_that_names_it() {
    let ns = Fixture::start(Config::default()).await;
    let port = ns.running.address.port();
    let config = Config {
        bind_address: "127.0.0.1".into(),
        listen_port: port,
        rocketmq_home: "/nowhere".into(),
        ..Config::default()
    };
    let error = super::start(config, CancellationToken::new()).await.unwrap_err().to_string();
    assert!(error.contains(&ns.address), "{error}");
    ns.stop().await;
}

fn signer(name: &str, secret: &str, signing: Signing) -> Client {
    let credentials = Some((name.to_owned(), secret.to_owned()));
    Client::new(ClientOptions { credentials, signing, ..ClientOptions::default() })
}

#[tokio::test]
async fn a_nameserver_that_listens_on_all_addresses_accepts_a_signature_for_one_of_them() {
    let (dir, stop) = (tempfile::tempdir().unwrap(), CancellationToken::new());
    let mut config = Config { listen_port: 0, rocketmq_home: dir.path().display().to_string(), ..Config::default() };
    config.access.controller_acl_enable = Some(true);
    (config.access.controller_access_key, config.access.controller_secret_key) = ("key".into(), "secret".into());
    let running = super::start(config, stop.clone()).await.unwrap();
    let (broker, address) =
        (signer("key", "secret", Signing::Challenge), format!("127.0.0.1:{}", running.address.port()));
    register(&broker, &address, registration(BrokerId(0), "10.0.0.1:10911", 1, None)).await;
    stop.cancel();
    running.finished().await.unwrap();
}

/// A broker that knows one user.
struct BrokerWithUser;

impl Handler for BrokerWithUser {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        let body = match request.code {
            26 => "authenticationEnabled=true\n",
            3005 => r#"[{"username":"u","password":"secret"}]"#,
            3010 => {
                r#"[{"subject":"User:u","policies":[{"entries":[{"resource":"Topic:T","actions":["Pub"],"decision":"Allow"}]}]}]"#
            }
            _ => return Reply::Now(Frame::error(3, "unknown")),
        };
        Reply::Now(Frame::response(0).with_body(body))
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

#[tokio::test]
async fn only_users_of_the_brokers_look_up_their_topics() {
    let mut config = Config { authorization_enabled: true, ..Config::default() };
    config.access.controller_access_key = "inner".into();
    config.access.controller_secret_key = "inner-secret".into();
    let ns = Fixture::start(config).await;
    let broker = Listener::bind("127.0.0.1:0").await.unwrap();
    let address = broker.local.to_string();
    let serving = tokio::spawn(broker.serve(Arc::new(BrokerWithUser), None, Limits::default(), ns.stop.clone()));
    let register = || registration(BrokerId(0), &address, 0, None);
    let strange = client().call(&ns.address, register(), LONG).await.unwrap();
    assert_eq!(strange.code, 16);
    // RocketMQ's brokers sign as its clients do, and Baton's for their connection.
    for signing in [Signing::RocketMq, Signing::Challenge] {
        assert_eq!(signer("inner", "inner-secret", signing).call(&ns.address, register(), LONG).await.unwrap().code, 0);
    }
    let broker = signer("inner", "inner-secret", Signing::Challenge);
    self::register(&broker, &ns.address, register()).await;
    // Another broker set's master does not answer.
    let silent = registration(BrokerId(0), "127.0.0.1:1", 0, None).with_ext("brokerName", "broker-b");
    self::register(&broker, &ns.address, silent).await;

    let user = signer("u", "secret", Signing::RocketMq);
    let look_up = async |by: &Client, topic: &str| {
        let question = Frame::request(105).with_ext("topic", topic);
        by.call(&ns.address, question, LONG).await.unwrap().code
    };
    let deadline = Instant::now() + LONG;
    while look_up(&user, "T").await != 0 {
        assert!(Instant::now() < deadline, "the nameserver never learns of the user");
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(look_up(&user, "U").await, 16, "no policy");
    let large = Frame::request(105).with_ext("topic", "T").with_body(vec![0; 5_000]);
    assert_eq!(user.call(&ns.address, large, LONG).await.unwrap().code, 16, "it is not even hashed");
    assert_eq!(look_up(&client(), "T").await, 16, "no signature");
    assert_eq!(look_up(&signer("u", "guess", Signing::RocketMq), "T").await, 16);
    ns.stop().await;
    serving.await.unwrap();
}

#[tokio::test]
async fn a_nameserver_that_starts_while_a_master_is_down_takes_the_users_of_its_slave() {
    let mut config = Config { authentication_enabled: true, ..Config::default() };
    config.access.controller_access_key = "inner".into();
    config.access.controller_secret_key = "inner-secret".into();
    let ns = Fixture::start(config).await;
    let slave = Listener::bind("127.0.0.1:0").await.unwrap();
    let request = registration(BrokerId(1), &slave.local.to_string(), 0, None);
    let serving = tokio::spawn(slave.serve(Arc::new(BrokerOf("secret")), None, Limits::default(), ns.stop.clone()));
    let (slave, user) =
        (signer("inner", "inner-secret", Signing::Challenge), signer("admin", "secret", Signing::RocketMq));
    register(&slave, &ns.address, request).await;
    let deadline = Instant::now() + LONG;
    while user.call(&ns.address, Frame::request(106), LONG).await.unwrap().code != 0 {
        assert!(Instant::now() < deadline, "the nameserver never learns of the user");
        sleep(Duration::from_millis(10)).await;
    }
    let delete = Frame::request(216).with_ext("topic", "T");
    assert_eq!(user.call(&ns.address, delete, LONG).await.unwrap().code, 16, "the master may have deleted this user");
    ns.stop().await;
    serving.await.unwrap();
}

/// A broker whose users have the name of its cluster as their password. `app` may do everything there.
struct BrokerOf(&'static str);

impl Handler for BrokerOf {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        let user = |name, kind| serde_json::json!({ "username": name, "password": self.0, "userType": kind });
        let all = serde_json::json!({ "resource": "*", "actions": ["All"], "decision": "Allow" });
        let body = match request.code {
            26 => format!("authenticationEnabled={}\n", self.0 != "open"),
            3005 => serde_json::json!([user("admin", "Super"), user("app", "Normal")]).to_string(),
            _ => serde_json::json!([{ "subject": "User:app", "policies": [{ "entries": [all] }] }]).to_string(),
        };
        Reply::Now(Frame::response(0).with_body(body))
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

#[tokio::test]
async fn the_users_of_one_cluster_have_no_power_over_another() {
    let mut config = Config { authentication_enabled: true, ..Config::default() };
    config.access.controller_access_key = "inner".into();
    config.access.controller_secret_key = "inner-secret".into();
    let ns = Fixture::start(config).await;
    let brokers = signer("inner", "inner-secret", Signing::Challenge);
    for name in ["open", "one", "two"] {
        let broker = Listener::bind("127.0.0.1:0").await.unwrap();
        let request = registration(BrokerId(0), &broker.local.to_string(), 0, None);
        tokio::spawn(broker.serve(Arc::new(BrokerOf(name)), None, Limits::default(), ns.stop.clone()));
        register(&brokers, &ns.address, request.with_ext("brokerName", name).with_ext("clusterName", name)).await;
    }
    let ask = async |name: &str, password: &str, request: Frame| {
        signer(name, password, Signing::RocketMq).call(&ns.address, request, LONG).await.unwrap()
    };
    let look_up = || Frame::request(105).with_ext("topic", "T");
    let deadline = Instant::now() + LONG;
    while ask("app", "one", look_up()).await.code != 0 || ask("app", "two", look_up()).await.code != 0 {
        assert!(Instant::now() < deadline, "one name does not get in with both of its passwords");
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(ask("admin", "open", look_up()).await.code, 16, "anybody may have created this user");

    let wipe = |set: &str| Frame::request(205).with_ext("brokerName", set);
    let delete = || Frame::request(216).with_ext("topic", "T");
    for (name, password, request, code) in [
        ("admin", "open", wipe("open"), 16),
        ("admin", "one", wipe("two"), 16),
        ("admin", "one", delete().with_ext("clusterName", "two"), 16),
        ("admin", "one", registration(BrokerId(0), "127.0.0.1:1", 0, None), 16),
        ("app", "one", registration(BrokerId(0), "127.0.0.1:1", 0, None), 16),
        ("app", "one", wipe("one"), 16),
        ("admin", "one", wipe("one"), 0),
        ("inner", "inner-secret", wipe("two"), 0),
        ("admin", "one", delete(), 0),
        ("admin", "one", Frame::request(102).with_ext("namespace", "ORDER_TOPIC_CONFIG").with_ext("key", "T"), 0),
    ] {
        assert_eq!(ask(name, password, request.clone()).await.code, code, "{name} of {password}: {request:?}");
    }
    let route: TopicRouteData = proto::json::from_slice(&ask("app", "two", look_up()).await.body).unwrap();
    let sets: Vec<_> = route.queue_datas.iter().map(|it| it.broker_name.as_str()).collect();
    assert_eq!(sets, ["open", "two"], "a deletion that names no cluster is for the user's own");
    ns.stop().await;
}
