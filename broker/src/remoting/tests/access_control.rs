//! Users and accounts on a real broker: who gets in, what they may do, and how operators change it.

use super::*;
use crate::peers::sync::ask_master;
use catalog::sync::{SyncBody, SyncRequest, SyncVersion};
use proto::{BrokerId, Epoch};
use std::fs;
use std::os::unix::fs::PermissionsExt;

const INNER: &str = r#"{"accessKey":"inner","secretKey":"inner-secret"}"#;

pub(crate) fn with_users(config: &mut Config) {
    config.authorization_enabled = true;
    config.init_authentication_user = r#"{"username":"root","password":"root-secret"}"#.into();
    config.inner_client_authentication_credentials = INNER.into();
}

/// A client that signs as RocketMQ's clients do.
fn client(user: &str, password: &str) -> Client {
    let credentials = Some((user.to_owned(), password.to_owned()));
    Client::new(ClientOptions { credentials, ..ClientOptions::default() })
}

async fn ask(by: &Client, broker: &Fixture, command: Frame) -> (i32, String) {
    let answer = by.call(&broker.address, command, DEADLINE).await.expect("an answer");
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    (answer.code, answer.remark.unwrap_or(text))
}

pub(crate) fn user(code: i32, name: &str, body: &str) -> Frame {
    Frame::request(code).with_ext("username", name).with_body(body.to_owned())
}

pub(crate) fn policies(subject: &str, resource: &str) -> Frame {
    let body = format!(
        r#"{{"subject":"{subject}","policies":[{{"entries":[{{"resource":"{resource}","actions":["Pub"],"decision":"Allow"}}]}}]}}"#
    );
    Frame::request(request::AUTH_CREATE_ACL).with_ext("subject", subject).with_body(body)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_beyond_its_limit_gets_flow_control_and_no_other_user_does() {
    let broker = Fixture::start_with(with_users).await;
    let (root, u) = (client("root", "root-secret"), client("u", "pw"));
    let limited = user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw","userType":"Super","batonLimitBytes":1}"#);
    assert_eq!(ask(&root, &broker, limited).await.0, response::SUCCESS);
    let large = || send("T", 0, &"x".repeat(1_000), "");
    assert_eq!(ask(&u, &broker, large()).await.0, response::SUCCESS);
    let why = "messages flow control: user u may send 1 bytes a second; send again later";
    assert_eq!(ask(&u, &broker, large()).await, (response::FLOW_CONTROL, why.to_owned()));
    assert_eq!(ask(&root, &broker, large()).await.0, response::SUCCESS);
    let unlimited = user(request::AUTH_UPDATE_USER, "u", r#"{"batonLimitBytes":0}"#);
    assert_eq!(ask(&root, &broker, unlimited).await.0, response::SUCCESS);
    assert_eq!(ask(&u, &broker, large()).await.0, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_do_what_their_policies_allow_and_strangers_nothing() {
    let broker = Fixture::start_with(with_users).await;
    let stranger = Client::new(ClientOptions::default());
    for code in [request::SEND_MESSAGE_V2, request::GET_BROKER_CONFIG, request::HEART_BEAT, request::AUTH_LIST_USER] {
        let refused = (response::NO_PERMISSION, "username cannot be null.".to_owned());
        assert_eq!(ask(&stranger, &broker, Frame::request(code)).await, refused, "{code}");
    }
    let wrong = ask(&client("root", "guessed"), &broker, Frame::request(request::GET_BROKER_CONFIG)).await;
    assert_eq!(wrong, (response::NO_PERMISSION, "check signature failed.".to_owned()));
    // Baton's tools first ask for a challenge, which only replicas get.
    let credentials = Some(("root".to_owned(), "root-secret".to_owned()));
    let root = Client::new(ClientOptions { credentials, signing: Signing::Challenge, ..ClientOptions::default() });

    let done = (response::SUCCESS, String::new());
    assert_eq!(ask(&root, &broker, user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#)).await, done);
    assert_eq!(ask(&root, &broker, policies("User:u", "Topic:T*")).await, done);
    let (u, unknown) = (client("u", "pw"), "the policies hold for T* only");
    assert_eq!(ask(&u, &broker, send("T1", 0, "hello", "")).await.0, response::SUCCESS);
    let (code, why) = ask(&u, &broker, send("other", 0, "hello", "")).await;
    let want = "User:u has no permission to access Topic:other from 127.0.0.1, no matched policies.";
    assert_eq!((code, why.as_str()), (response::NO_PERMISSION, want), "{unknown}");
    let by_user = ask(&u, &broker, Frame::request(request::GET_BROKER_CONFIG)).await;
    assert!(by_user.1.contains("no permission to access Cluster:DefaultCluster"), "{by_user:?}");

    // The right to ask for the cluster's figures shows no password.
    let reader = policies("User:u", "Cluster:DefaultCluster");
    let reader = Frame { body: String::from_utf8_lossy(&reader.body).replace("Pub", "Get").into(), ..reader };
    assert_eq!(ask(&root, &broker, reader).await, done);
    let listed = ask(&u, &broker, Frame::request(request::AUTH_LIST_USER)).await.1;
    assert!(listed.contains("root") && !listed.contains("password"), "{listed}");

    let (code, config) = ask(&root, &broker, Frame::request(request::GET_BROKER_CONFIG)).await;
    assert_eq!(code, response::SUCCESS, "{config}");
    assert!(config.contains("initAuthenticationUser=******") && !config.contains("secret\""), "{config}");
    let twice = ask(&root, &broker, user(request::AUTH_CREATE_USER, "u", r#"{"password":"x"}"#)).await;
    assert_eq!(twice, (response::NO_PERMISSION, "The user is existed".to_owned()));
    let blank = ask(&root, &broker, user(request::AUTH_CREATE_USER, " ", "{}")).await;
    assert_eq!(blank, (response::INVALID_PARAMETER, "The username is blank".to_owned()));
    for (name, cure) in [("root", "-s disable"), ("inner", "change that in all servers")] {
        let (code, why) = ask(&root, &broker, user(request::AUTH_DELETE_USER, name, "")).await;
        assert!(code == response::NO_PERMISSION && why.contains(cure), "{name} would return: {why}");
    }
    let disable = user(request::AUTH_UPDATE_USER, "root", r#"{"userStatus":"disable"}"#);
    assert_eq!(ask(&root, &broker, disable).await, done, "the inner user is a super user, too");

    let found = ask(&broker.client, &broker, user(request::AUTH_GET_USER, "u", "")).await.1;
    assert_eq!(found, r#"{"password":"pw","userStatus":"enable","userType":"Normal","username":"u"}"#);
    assert_eq!(ask(&broker.client, &broker, user(request::AUTH_GET_USER, "nobody", "")).await, done);
    let none = Frame::request(request::AUTH_LIST_ACL).with_ext("resourceFilter", "Group:");
    assert_eq!(ask(&broker.client, &broker, none).await, (response::SUCCESS, "[]".to_owned()));

    let broker = Fixture::start_on(broker.stop().await, with_users).await;
    assert_eq!(ask(&u, &broker, send("T1", 0, "again", "")).await.0, response::SUCCESS);
    assert_eq!(ask(&root, &broker, Frame::request(request::AUTH_LIST_USER)).await.1, "User:root is disabled.");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_password_survives_a_restart_and_is_hidden_like_the_password() {
    let broker = Fixture::start_with(with_users).await;
    let keep = |name| user(request::AUTH_UPDATE_USER, name, r#"{"batonNextPassword":"new-pw"}"#);
    let reader = policies("User:u", "Cluster:DefaultCluster");
    let reader = Frame { body: String::from_utf8_lossy(&reader.body).replace("Pub", "Get").into(), ..reader };
    let twin = user(request::AUTH_CREATE_USER, "twin", r#"{"password":"inner-secret"}"#);
    for change in [user(request::AUTH_CREATE_USER, "u", r#"{"password":"old-pw"}"#), reader, keep("u"), twin] {
        assert_eq!(ask(&broker.client, &broker, change).await.0, response::SUCCESS);
    }
    for name in ["inner", "twin"] {
        let (code, why) = ask(&broker.client, &broker, keep(name)).await;
        assert!(code == response::NO_PERMISSION && why.contains("shared secret"), "{name}: {why}");
    }
    let broker = Fixture::start_on(broker.stop().await, with_users).await;
    for password in ["old-pw", "new-pw"] {
        let (code, listed) = ask(&client("u", password), &broker, Frame::request(request::AUTH_LIST_USER)).await;
        assert!(code == response::SUCCESS && !listed.contains("-pw"), "{password}: {listed}");
    }
    // Nameservers ask like this.
    let listed = ask(&broker.client, &broker, Frame::request(request::AUTH_LIST_USER)).await.1;
    assert!(listed.contains(r#""batonOldPassword":"old-pw""#), "{listed}");
    broker.stop().await;
}

/// A broker without replicas has no secret with which anybody could prove to be one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_copies_the_users_of_a_single_broker() {
    let root = tempfile::tempdir().expect("temp dir");
    let start = async |stop: &CancellationToken| {
        let init_authentication_user = r#"{"username":"root","password":"root-secret"}"#.into();
        let config = Config { authentication_enabled: true, init_authentication_user, ..config(root.path()) };
        crate::start(config, stop.clone()).await
    };
    let stop = CancellationToken::new();
    let running = start(&stop).await.expect("a broker");
    let stranger = Client::new(ClientOptions::default());
    for code in [request::BATON_METADATA_SYNC, request::BATON_HOLD_WRITES, request::AUTH_LIST_USER] {
        let answer = stranger.call(&running.address, Frame::request(code), DEADLINE).await.expect("an answer");
        assert!(
            [response::NO_PERMISSION, response::SERVICE_NOT_AVAILABLE].contains(&answer.code),
            "{code}: {answer:?}"
        );
    }
    stop.cancel();
    running.finished().await.expect("a clean end");
    // A broker that cannot read its users does not start without them.
    for file in ["users.json", "users.json.bak"] {
        fs::write(root.path().join("config").join(file), r#"{"users":[{"username":"u"}]}"#).expect("written");
    }
    let why = start(&CancellationToken::new()).await.err().expect("damaged").to_string();
    assert!(why.contains("users.json") && why.contains("password can not be blank"), "{why}");
    for file in ["users.json", "users.json.bak"] {
        fs::remove_file(root.path().join("config").join(file)).expect("removed");
    }
    let why = start(&CancellationToken::new()).await.err().expect("missing").to_string();
    assert!(why.contains("users.json is missing, and this store had users"), "{why}");
}

/// A consumer sends a message back by its place in the log. The group then gets a copy, whatever its topic was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_place_in_the_log_opens_no_other_topic() {
    let broker = Fixture::start_with(with_users).await;
    assert_eq!(broker.send("secrets", 0, "secret").await.code, response::SUCCESS);
    let create = user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#);
    assert_eq!(ask(&broker.client, &broker, create).await.0, response::SUCCESS);
    let acl = r#"{"subject":"User:u","policies":[{"entries":[{"resource":"Group:g","actions":["All"],"decision":"Allow"}]}]}"#;
    let allow = Frame::request(request::AUTH_CREATE_ACL).with_body(acl);
    assert_eq!(ask(&broker.client, &broker, allow).await.0, response::SUCCESS);
    let at = |code| Frame::request(code).with_ext("offset", 0).with_ext("group", "g").with_ext("topic", "%RETRY%g");
    for code in [request::VIEW_MESSAGE_BY_ID, request::CONSUMER_SEND_MSG_BACK] {
        let (answered, why) = ask(&client("u", "pw"), &broker, at(code).with_ext("delayLevel", 0)).await;
        assert_eq!(answered, response::NO_PERMISSION, "{code}: {why}");
        assert!(why.contains("Topic:secrets"), "{code}: {why}");
    }
    broker.stop().await;
}

fn with_accounts(home: &std::path::Path) -> impl FnOnce(&mut Config) {
    let home = home.display().to_string();
    move |config| {
        config.acl_enable = true;
        config.rocketmq_home = Some(home);
        config.inner_client_authentication_credentials = INNER.into();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accounts_of_rocketmq_4_are_followed_as_their_files_change() {
    let home = tempfile::tempdir().expect("temp dir");
    let file = home.path().join("conf/plain_acl.yml");
    let account = |key: &str, more: &str| format!("- accessKey: {key}\n  secretKey: {key}-secret\n  {more}\n");
    let write = |accounts: &str| {
        fs::create_dir_all(file.parent().expect("a folder")).expect("created");
        fs::write(&file, format!("accounts:\n{accounts}")).expect("written");
    };
    let refused = crate::start(
        {
            let mut config = config(home.path());
            with_accounts(home.path())(&mut config);
            config
        },
        CancellationToken::new(),
    );
    let why = refused.await.err().expect("no file").to_string();
    assert!(why.contains("conf/plain_acl.yml is missing"), "{why}");

    write(&[account("operator", "admin: true"), account("clients", "topicPerms: [T=PUB]")].concat());
    // Many keep the real file elsewhere.
    let real = home.path().join("accounts.yml");
    fs::rename(&file, &real).expect("moved");
    fs::set_permissions(&real, fs::Permissions::from_mode(0o640)).expect("set");
    std::os::unix::fs::symlink(&real, &file).expect("a link");
    let broker = Fixture::start_with(with_accounts(home.path())).await;
    let by = |key: &str| client(key, &format!("{key}-secret"));
    let nobody = ask(&Client::new(ClientOptions::default()), &broker, send("T", 0, "hello", "")).await;
    let exception = "org.apache.rocketmq.acl.common.AclException: ";
    assert_eq!(nobody, (response::SYSTEM_ERROR, format!("{exception}No accessKey is configured")));
    assert_eq!(ask(&by("clients"), &broker, send("T", 0, "hello", "")).await.0, response::SUCCESS);
    let other = ask(&by("clients"), &broker, send("U", 0, "hello", "")).await;
    assert_eq!(other.1, format!("{exception}No default permission for topic:U"));

    // A tool adds an account. The file is then changed by hand, once with a mistake.
    let add = Frame::request(request::UPDATE_AND_CREATE_ACL_CONFIG)
        .with_ext("accessKey", "newcomer")
        .with_ext("secretKey", "newcomer-secret")
        .with_ext("defaultTopicPerm", "PUB");
    assert_eq!(ask(&by("clients"), &broker, add.clone()).await.0, response::SYSTEM_ERROR);
    assert_eq!(ask(&by("operator"), &broker, add).await.0, response::SUCCESS);
    assert!(file.is_symlink() && fs::read_to_string(&real).expect("readable").contains("newcomer"));
    assert_eq!(real.metadata().expect("there").permissions().mode() & 0o777, 0o640);
    assert_eq!(ask(&by("newcomer"), &broker, send("U", 0, "hello", "")).await.0, response::SUCCESS);
    let (operator, ask_versions) = (by("operator"), Frame::request(request::GET_BROKER_CLUSTER_ACL_INFO));
    let version = operator.call(&broker.address, ask_versions, DEADLINE).await;
    let version: PlainAclVersionResponse = version.expect("an answer").header().expect("complete");
    assert!(version.version.contains("\"counter\":1"), "{}", version.version);
    write("- accessKey: short\n");
    write(&account("latecomer", "defaultTopicPerm: PUB"));
    let late = by("latecomer");
    let admitted = async {
        while ask(&late, &broker, send("U", 0, "hello", "")).await.0 != response::SUCCESS {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DEADLINE, admitted).await.expect("the broker reads the changed file");
    assert_ne!(ask(&by("newcomer"), &broker, send("U", 0, "hello", "")).await.0, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accounts_of_rocketmq_4_become_users_once() {
    let home = tempfile::tempdir().expect("temp dir");
    fs::create_dir_all(home.path().join("conf")).expect("created");
    let clients = "{accessKey: clients, secretKey: clients-secret, defaultTopicPerm: PUB, \
                   topicPerms: [secrets=DENY, news=SUB]}";
    let boss = "{accessKey: the-boss, secretKey: boss-secret, admin: true}";
    fs::write(home.path().join("conf/plain_acl.yml"), format!("accounts: [{clients}, {boss}]")).expect("written");
    let migrate = |config: &mut Config| {
        with_users(config);
        config.migrate_auth_from_v1_enabled = true;
        config.rocketmq_home = Some(home.path().display().to_string());
    };
    let broker = Fixture::start_with(migrate).await;
    let (clients, boss) = (client("clients", "clients-secret"), client("the-boss", "boss-secret"));
    assert_eq!(ask(&clients, &broker, send("T", 0, "hello", "")).await.0, response::SUCCESS);
    assert_eq!(ask(&clients, &broker, send("RMQ_SYS_TRACE_TOPIC", 0, "trace", "")).await.0, response::SUCCESS);
    for command in
        [send("secrets", 0, "hello", ""), send("news", 0, "hello", ""), Frame::request(request::GET_BROKER_CONFIG)]
    {
        assert_eq!(ask(&clients, &broker, command).await.0, response::NO_PERMISSION);
    }
    let delete = user(request::AUTH_DELETE_USER, "clients", "");
    assert_eq!(ask(&boss, &broker, delete).await.0, response::SUCCESS);
    let broker = Fixture::start_on(broker.stop().await, migrate).await;
    let refused = ask(&clients, &broker, send("T", 0, "hello", "")).await;
    assert_eq!(refused.1, "User:clients is not found.", "an operator has deleted this user");
    assert_eq!(ask(&boss, &broker, Frame::request(request::GET_BROKER_CONFIG)).await.0, response::SUCCESS);
    broker.stop().await;
}

/// Every user may say that he is a producer of a group. The broker shows its producers the messages whose transactions
/// are open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepared_message_is_shown_to_nobody_who_may_not_write_its_topic() {
    let with_checks = |it: &mut Config| {
        with_users(it);
        (it.transaction_time_out, it.transaction_check_interval) = (100, 100);
    };
    let broker = Fixture::start_with(with_checks).await;
    for name in ["u", "stranger"] {
        let create = user(request::AUTH_CREATE_USER, name, r#"{"password":"pw"}"#);
        assert_eq!(ask(&broker.client, &broker, create).await.0, response::SUCCESS);
    }
    assert_eq!(ask(&broker.client, &broker, policies("User:u", "Topic:T*")).await.0, response::SUCCESS);
    let producer = async |name: &str| {
        let (told, asked) = tokio::sync::mpsc::unbounded_channel();
        let client = client(name, "pw").with_handler(std::sync::Arc::new(move |_, command| {
            let _ = told.send(command);
            None
        }));
        let heartbeat = format!(r#"{{"clientID":"{name}","producerDataSet":[{{"groupName":"PG"}}]}}"#);
        let heartbeat = Frame::request(request::HEART_BEAT).with_body(heartbeat);
        assert_eq!(ask(&client, &broker, heartbeat).await.0, response::SUCCESS);
        (client, asked)
    };
    let (_stranger, mut shown) = producer("stranger").await;
    let prepared = send("T1", 0, "secret", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG\u{2}UNIQ_KEY\u{1}k\u{2}");
    assert_eq!(ask(&client("u", "pw"), &broker, prepared).await.0, response::SUCCESS);
    tokio::time::sleep(Duration::from_millis(500)).await; // several checks are due
    let (_u, mut asked) = producer("u").await;
    let check = tokio::time::timeout(DEADLINE, asked.recv()).await.expect("a check").expect("a connection");
    assert_eq!(check.code, request::CHECK_TRANSACTION_STATE);
    assert!(shown.try_recv().is_err(), "the stranger has seen the message");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_reads_the_shared_secret_and_it_guards_users_that_are_off() {
    let hides_secret = async |by: &Client, broker: &Fixture| {
        for question in [Frame::request(request::AUTH_LIST_USER), user(request::AUTH_GET_USER, "inner", "")] {
            let (code, told) = ask(by, broker, question).await;
            assert!(code == response::SUCCESS && told.contains("inner") && !told.contains("inner-secret"), "{told}");
        }
    };
    let broker = Fixture::start_with(with_users).await;
    let twin = user(request::AUTH_CREATE_USER, "twin", r#"{"password":"inner-secret"}"#);
    assert_eq!(ask(&broker.client, &broker, twin).await.0, response::SUCCESS);
    hides_secret(&client("root", "root-secret"), &broker).await;

    let signs = |it: &mut Config| it.inner_client_authentication_credentials = INNER.into();
    let broker = Fixture::start_on(broker.stop().await, signs).await;
    hides_secret(&broker.client, &broker).await;

    let demands = |it: &mut Config| {
        signs(it);
        it.access.controller_acl_enable = Some(true);
    };
    let broker = Fixture::start_on(broker.stop().await, demands).await;
    for code in request::AUTH_CREATE_USER..=request::AUTH_LIST_ACL {
        for stranger in [&broker.client, &client("inner", "guessed")] {
            let (answered, why) = ask(stranger, &broker, Frame::request(code)).await;
            assert!(answered == response::NO_PERMISSION && why.contains("--sign-for-brokers"), "{code}: {why}");
        }
    }
    let operator = client("inner", "inner-secret");
    hides_secret(&operator, &broker).await;
    for change in [user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#), policies("User:u", "Topic:T")] {
        assert_eq!(ask(&operator, &broker, change).await, (response::SUCCESS, String::new()));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_without_rights_stores_nothing_by_a_reply() {
    let broker = Fixture::start_with(with_users).await;
    ask(&broker.client, &broker, user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#)).await;
    let reply = send(&proto::topic::reply_topic("DefaultCluster"), 0, "x", "");
    let (_, why) = ask(&client("u", "pw"), &broker, Frame { code: request::SEND_REPLY_MESSAGE_V2, ..reply }).await;
    assert!(why.contains("REPLY_TO_CLIENT"), "{why}");
    let (_, figures) = ask(&broker.client, &broker, Frame::request(request::GET_BROKER_RUNTIME_INFO)).await;
    assert!(figures.contains(r#""commitLogMaxOffset":"0""#), "{figures}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_users_travel_to_a_slave_without_the_shared_secret() {
    let broker = Fixture::start_with(with_users).await;
    let has = SyncVersion { master_epoch: Epoch(-1), settings: 0, offsets: 0 };
    let header =
        SyncRequest { broker_id: BrokerId(2), has, wait: DEADLINE.as_millis() as u64, ..SyncRequest::default() };
    let credentials = Some(("inner".to_owned(), "inner-secret".to_owned()));
    let slave = Client::new(ClientOptions { credentials, signing: Signing::Challenge, ..ClientOptions::default() });
    let (_, body) = ask_master(&slave, &broker.as_master(), "broker-a", header).await.expect("an answer");
    let text = String::from_utf8_lossy(&body);
    assert!(!text.contains("inner-secret"), "{text}");
    let mut body: SyncBody = proto::json::from_slice(text.as_bytes()).expect(&text);
    body.put_secret("inner-secret");
    let directory = body.directory.expect("users");
    let passwords: Vec<_> = directory.users("").map(|it| it.password.as_str()).collect();
    assert_eq!(passwords, ["inner-secret", "root-secret"]);
    broker.stop().await;
}
