//! `baton dev`, and the short commands for people.

use baton_tests::netns::Network;
use baton_tests::process::{Process, binary};
use baton_tests::{TIMEOUT, skipped, wait_for, wait_until, wire};
use proto::grpc::v2;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Output};

struct Dev {
    process: Process,
    namesrv: String,
    grpc: String,
}

impl Dev {
    /// Its temporary files are in `folder/tmp`.
    fn start(mut baton: Command, folder: &Path, arguments: &[&str]) -> Dev {
        std::fs::create_dir_all(folder.join("tmp")).unwrap();
        baton.args(["dev", "--port", "0"]).args(arguments).current_dir(folder).env("TMPDIR", folder.join("tmp"));
        let process = Process::start("baton dev", baton, &folder.join(rand::random::<u64>().to_string()));
        let ports = || process.output().lines().find_map(|it| serde_json::from_str::<Value>(it).ok());
        let ports = wait_for("it prints its ports", TIMEOUT, ports);
        let [namesrv, grpc] = ["namesrv", "grpc"].map(|it| ports[it].as_str().unwrap().to_owned());
        Dev { process, namesrv, grpc }
    }

    fn command(&self, program: &str, line: &str) -> Command {
        let mut command = Command::new(binary(program));
        command.args(line.split(' ')).env("NAMESRV_ADDR", &self.namesrv);
        command
    }

    #[track_caller]
    fn says(&self, line: &str) -> String {
        printed(self.command("baton", line).output().unwrap())
    }

    fn topics(&self) -> Value {
        serde_json::from_str::<Value>(&self.says("status --json")).unwrap()["topics"].take()
    }
}

fn baton() -> Command {
    Command::new(binary("baton"))
}

#[track_caller]
fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Asks as RocketMQ's clients do.
fn route(nameserver: &str, topic: &str) -> String {
    let answer =
        wire::call(nameserver, proto::remoting::Frame::request(105).with_ext("topic", topic), TIMEOUT).unwrap();
    String::from_utf8_lossy(&answer.body).into_owned()
}

#[test]
fn messages_are_sent_followed_and_counted() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(baton(), folder.path(), &[]);
    let mut tail = Process::start("tail", dev.command("baton", "tail orders"), &folder.path().join("tail"));
    tail.wait_for_output("there is no topic orders; waiting", TIMEOUT);
    assert_eq!(dev.topics(), json!({}));
    dev.says("send orders \x1b[2Jfirst --tag paid");
    tail.wait_for_output("\n\\u{1b}[2Jfirst\t(", TIMEOUT);

    let lines = folder.path().join("lines");
    std::fs::write(&lines, b"\xef\xbb\xbfone\r\n\r\ntwo\n\xff").unwrap();
    printed(dev.command("baton", "send orders").stdin(std::fs::File::open(lines).unwrap()).output().unwrap());
    tail.wait_for_output("\n\\xff\t", TIMEOUT);
    let last = dev.says("tail orders --last 3 --no-follow --json");
    let bodies: Vec<_> = last.lines().filter_map(|it| it.split(',').next()).collect();
    assert_eq!(bodies, [r#"{"body":"one""#, r#"{"body":"two""#, r#"{"bodyBase64":"/w==""#]);
    assert_eq!(dev.topics(), json!({ "orders": { "queues": 4, "messages": 4 } }));
    assert!(dev.says("status").lines().all(|it| it.len() <= 60));
    let found = dev.command("mqadmin", "doctor -o json").output().unwrap().stdout;
    let found = String::from_utf8_lossy(&found);
    assert!(found.matches("\"check\"").count() == 1 && found.contains("async-flush"), "a temporary folder: {found}");
}

#[test]
fn a_topic_appears_when_a_client_of_either_protocol_asks_for_it() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(baton(), folder.path(), &[]);
    wait_until("there is a route", TIMEOUT, || route(&dev.namesrv, "old").contains(&dev.grpc));
    let question = v2::QueryRouteRequest { topic: Some(v2::Resource::named("new")), endpoints: None };
    let ask = async || {
        let client = node::grpc::Client::connect(&dev.grpc, "one", &Default::default()).await.unwrap();
        client.unary::<v2::QueryRouteResponse>("QueryRoute", &question).await.unwrap().message_queues.len()
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    wait_until("there are queues", TIMEOUT, || runtime.block_on(ask()) == 4);
    let strict = Dev::start(baton(), folder.path(), &["autoCreateTopicEnable=false"]);
    assert_eq!(route(&strict.namesrv, "old"), "");
}

#[test]
fn nothing_is_kept_unless_a_folder_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let start = |arguments| Dev::start(baton(), folder.path(), arguments);
    let temporary = || std::fs::read_dir(folder.path().join("tmp")).unwrap().count();
    let (mut killed, mut first) = (start(&[]), start(&[]));
    killed.process.kill();
    let mut second = start(&[]);
    assert_eq!(temporary(), 2);
    assert!(first.process.terminate(TIMEOUT).success() && second.process.terminate(TIMEOUT).success());
    assert_eq!(temporary(), 0);

    start(&["--dir", "data"]).says("send orders kept");
    assert!(start(&["--dir", "data"]).says("tail orders --no-follow").starts_with("kept\t"));
    let size = printed(Command::new("du").arg("-sb").arg(folder.path()).output().unwrap());
    assert!(size.split('\t').next().unwrap().parse::<u64>().unwrap() < 50_000_000, "{size}");
}

#[test]
fn a_client_is_told_the_address_by_which_it_came_or_the_one_that_was_announced() {
    let folder = tempfile::tempdir().unwrap();
    let Some(network) = Network::of(&["laptop"]) else { return };
    let dev = Dev::start(network.command("laptop", &binary("baton")), folder.path(), &["--bind", "0.0.0.0"]);
    let [namesrv, broker] = [&dev.namesrv, &dev.grpc].map(|it| it.replace("127.0.0.1", network.ip("laptop")));
    assert!(route(&namesrv, "TBW102").contains(&broker));
    let local = network.command("laptop", &binary("baton")).args(["status", "-n", &dev.namesrv]).output().unwrap();
    assert!(printed(local).contains(&dev.grpc));
    for setting in ["brokerIP1 -v localhost", "listenPort -v 32768"] {
        let line = format!("updateBrokerConfig -n {namesrv} -b {broker} -k {setting}");
        printed(dev.command("mqadmin", &line).output().unwrap());
    }
    wait_until("the route has it", TIMEOUT, || route(&namesrv, "TBW102").contains("localhost:32768"));
}

#[test]
fn health_succeeds_only_if_the_check_passes() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(baton(), folder.path(), &["tls.test.mode.enable=true"]);
    let unknown = dev.command("baton", &format!("health https://{}/role/master", dev.grpc)).output().unwrap();
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("name its authority"), "{unknown:?}");
    for scheme in ["http", "--insecure https"] {
        assert_eq!(dev.says(&format!("health {scheme}://{}/role/master", dev.grpc)), "master\n");
    }
    for (path, why) in [("/role/slave", "the check fails"), ("", "want a URL"), ("/\r\nx:y", "want a URL")] {
        let failed = dev.command("baton", &format!("health http://{}{path}", dev.grpc)).output().unwrap();
        assert!(failed.status.code() == Some(1) && String::from_utf8_lossy(&failed.stderr).contains(why), "{failed:?}");
    }
}

#[test]
fn signals_end_a_tool_that_is_the_first_process_of_a_container_and_stop_a_server_there_gracefully() {
    let contained = |program: &Path| {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--kill-child"]).arg(program);
        command
    };
    if !contained(Path::new("true")).output().is_ok_and(|it| it.status.success()) {
        return skipped("no tool was tried as a first process, because `unshare --user --pid` fails");
    }
    let exit_code = |unshare: &mut Process, signal: Signal| {
        let child = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", unshare.id())).unwrap();
        kill_process(Pid::from_raw(child.trim().parse().unwrap()).unwrap(), signal).unwrap();
        unshare.wait_for_end(TIMEOUT).code()
    };
    let folder = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(contained(&binary("baton")), folder.path(), &[]);
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let mut command = contained(&binary("baton"));
        command.args(["tail", "orders", "-n", &dev.namesrv]);
        let mut tail = Process::start("tail", command, &folder.path().join("tail"));
        tail.wait_for_output("waiting", TIMEOUT);
        assert_eq!(exit_code(&mut tail, signal), Some(code));
    }
    assert_eq!(exit_code(&mut dev.process, Signal::TERM), Some(0));
}
