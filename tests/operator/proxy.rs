//! `mqproxy` with the commands and files of RocketMQ's users.

use baton_tests::cluster::{broker_config, free_port, free_proxy_port};
use baton_tests::process::{Process, binary};
use baton_tests::proxy::Mqproxy;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, queries, wait_until, wire};
use proto::grpc::v2;
use std::path::Path;
use std::process::Command;

/// Starts `mqproxy` with a file that has these fields.
fn start(folder: &Path, name: &str, fields: &str, arguments: &[&str]) -> Process {
    let file = folder.join(format!("{name}.json"));
    std::fs::write(&file, format!("{{\n// for {name}\n{fields}\n}}")).unwrap();
    let mut command = Command::new(binary("mqproxy"));
    command.arg("-pc").arg(&file).args(arguments).arg("bindAddress=127.0.0.1").env_remove("NAMESRV_ADDR");
    let mut proxy = Process::start("mqproxy", command, &file.with_extension("log"));
    proxy.wait_for_output("rocketmq-proxy startup successfully", TIMEOUT);
    proxy
}

/// Starts a broker through local mode, with `grpcServerPort` and `remotingListenPort` at these ports.
fn start_local(folder: &Path, name: &str, ports: [u16; 2], keys: &[&str]) -> Process {
    let (file, keys) = (folder.join(format!("{name}.conf")), keys.iter().map(ToString::to_string).collect::<Vec<_>>());
    std::fs::write(&file, broker_config(folder, name, name, free_port(), &[], &keys)).unwrap();
    let fields = format!(r#""grpcServerPort": {}, "remotingListenPort": {}"#, ports[0], ports[1]);
    start(folder, name, &fields, &["-pm", "local", "-bc", file.to_str().unwrap()])
}

/// How a broker answers a heartbeat without a signature, or why none does.
#[tokio::main(flavor = "current_thread")]
async fn heartbeat(port: u16) -> Result<v2::Code, String> {
    let client = node::grpc::Client::connect(&format!("127.0.0.1:{port}"), "one", &Default::default()).await.unwrap();
    let request = v2::HeartbeatRequest { client_type: v2::ClientType::Producer.into(), ..Default::default() };
    let answer = client.unary::<v2::StatusResponse>("Heartbeat", &request).await;
    answer.map(|it| it.status.unwrap().code()).map_err(|why| why.to_string())
}

#[test]
fn both_modes_serve_both_ports_and_a_file_that_asks_for_users_gets_only_brokers_that_check_them() {
    let folder = tempfile::tempdir().unwrap();
    let [open_ports, closed_ports, proxy_ports] = [(); 3].map(|()| [free_port(), free_proxy_port()]);
    let admin = r#"initAuthenticationUser={"username":"root","password":"long-enough"}"#;
    let _open = start_local(folder.path(), "open", open_ports, &[]);
    let mut closed = start_local(folder.path(), "closed", closed_ports, &["authenticationEnabled=true", admin]);
    assert_eq!(open_ports.map(heartbeat), [Ok(v2::Code::Ok), Ok(v2::Code::Ok)]);

    let [grpc, second] = proxy_ports;
    let fields = format!(r#""grpcServerPort": {grpc}, "remotingListenPort": {second}, "authenticationEnabled": true"#);
    let brokers = format!("brokerAddr=127.0.0.1:{};127.0.0.1:{}", open_ports[0], closed_ports[0]);
    let mut proxy = start(folder.path(), "proxy", &fields, &[&brokers]);
    wait_until("the proxy knows both masters", TIMEOUT, || proxy.output().matches("go to this master").count() == 2);
    // Connections begin with the two brokers in turn.
    assert_eq!(proxy_ports.map(heartbeat), [Ok(v2::Code::Unauthorized), Ok(v2::Code::Unauthorized)]);
    proxy.wait_for_output("it checks no users", TIMEOUT);
    let send_to = |set: &str| {
        let send = queries::send_request("TBW102", 0, "tea").with_ext("bname", set);
        wire::call(&format!("127.0.0.1:{second}"), send, TIMEOUT).unwrap()
    };
    assert!(send_to("open").remark.is_some_and(|remark| remark.contains("checks no users")));
    assert_eq!(send_to("closed").code, 16, "the broker refuses a send without a user");
    closed.kill();
    assert!(heartbeat(grpc).unwrap_err().contains("mqproxy reaches no broker"));
}

#[test]
fn doctor_and_console_know_a_proxy_and_its_problem_until_it_stops() {
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = Mqproxy::start(&cluster, &[&format!("brokerSetPorts=broker-a={}", taken.local_addr().unwrap().port())]);
    let status = |address: &str| {
        serde_json::from_str::<serde_json::Value>(&http::get(address, "/status.json").unwrap().1).unwrap()
    };
    assert_eq!(status(&proxy.grpc)["brokerSets"][0]["hasMaster"], true);
    wait_until("doctor names the problem", TIMEOUT, || {
        let said = String::from_utf8(cluster.mqadmin_by_nameserver(&["doctor"]).stdout).unwrap();
        said.contains(&format!("proxy {}", proxy.grpc)) && said.contains("has no port for broker set broker-a")
    });
    assert_eq!(status(cluster.nameserver())["proxyCount"], 1);

    drop(taken);
    wait_until("the port is opened", TIMEOUT, || status(&proxy.grpc)["problems"] == serde_json::json!([]));
    drop(proxy);
    wait_until("the proxy is forgotten", TIMEOUT, || status(cluster.nameserver())["proxyCount"] == 0);
}
