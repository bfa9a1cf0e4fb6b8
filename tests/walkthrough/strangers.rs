//! Asks every port as a host without credentials would, and runs a cluster with default files against that.

use crate::terminal::Terminal;
use baton_tests::netns::Network;
use baton_tests::{TIMEOUT, http, wait_until};
use node::remoting::{Client, ClientOptions};
use node::tls::ClientTls;
use proto::code::{request, response};
use proto::grpc::v2;
use proto::remoting::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const TOPIC: &str = "orders";
/// No answer may have one of these.
const PRIVATE: [&str; 4] = ["broker-a", "first message", "brokerName", "storePath"];
const PAGES: [&str; 7] =
    ["/", "/status.json", "/trends.json", "/metrics", "/console/api", "/health/ready", "/role/master"];
const REQUESTS: [i32; 24] = {
    use request::*;
    [
        PULL_MESSAGE,
        POP_MESSAGE,
        SEND_MESSAGE_V2,
        QUERY_MESSAGE,
        VIEW_MESSAGE_BY_ID,
        DELETE_TOPIC_IN_BROKER,
        GET_ALL_TOPIC_CONFIG,
        GET_BROKER_CONFIG,
        GET_BROKER_RUNTIME_INFO,
        AUTH_LIST_USER,
        GET_ROUTEINFO_BY_TOPIC,
        GET_BROKER_CLUSTER_INFO,
        GET_NAMESRV_CONFIG,
        REGISTER_BROKER,
        CONTROLLER_GET_METADATA_INFO,
        CONTROLLER_GET_REPLICA_INFO,
        GET_CONTROLLER_CONFIG,
        BATON_HISTORY,
        BATON_METADATA_SYNC,
        BATON_READ_LOG,
        BATON_PEER_ROUTES,
        BATON_WATCH_ROLE,
        BATON_RELAY_HELLO,
        BATON_CHANGE_SECRET,
    ]
};

/// Fails if the server at `address` does anything for this host, or tells it anything. Returns all that it has said.
#[tokio::main(flavor = "current_thread")]
pub async fn assert_closed(address: &str, tls: Option<ClientTls>) -> String {
    let options = ClientOptions { tls, ..ClientOptions::default() };
    let (client, mut said) = (Client::new(options.clone()), String::new());
    for code in REQUESTS {
        let answer = client.call(address, Frame::request(code).with_ext("topic", TOPIC), TIMEOUT).await;
        let answer = answer.unwrap_or_else(|why| panic!("request {code}: {why}"));
        assert_eq!(answer.code, response::NO_PERMISSION, "{address}, request {code}: {:?}", answer.remark);
        said += &format!("{:?} {:?} {:?}\n", answer.remark, answer.ext, answer.body);
    }
    for path in PAGES {
        let page = page(address, path, options.tls.as_ref()).await;
        let is_check = path.starts_with("/health/") || path.starts_with("/role/");
        assert!(is_check || !page.starts_with("HTTP/1.1 2"), "{address}{path}: {page}");
        said += &page;
    }
    let question = v2::QueryRouteRequest { topic: Some(v2::Resource::named(TOPIC)), endpoints: None };
    let route = async {
        let client = node::grpc::Client::connect(address, "stranger", &options).await?;
        client.unary::<v2::QueryRouteResponse>("QueryRoute", &question).await
    };
    said += &format!("{:?}", route.await);
    assert!(!PRIVATE.iter().any(|word| said.contains(word)), "{address}: {said}");
    said
}

async fn page(address: &str, path: &str, tls: Option<&ClientTls>) -> String {
    let stream = tokio::net::TcpStream::connect(address).await.expect("the port is open");
    let mut stream = match tls {
        Some(tls) => tls.connect(stream, address).await.expect("a handshake"),
        None => stream.into(),
    };
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("written");
    let mut page = Vec::new();
    let _or_it_is_reset = stream.read_to_end(&mut page).await;
    String::from_utf8_lossy(&page).into_owned()
}

/// A slave with a fixed role begins with the end of its log. A master answers it with its messages.
pub fn assert_no_replication(address: &str) {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address).expect("the port is open");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
    stream.write_all(&[0; 64]).expect("written");
    assert!(!stream.read(&mut [0]).is_ok_and(|count| count > 0), "{address} answers");
}

#[test]
fn servers_with_default_files_serve_only_their_host_until_a_network_is_trusted() {
    let Some(network) = Network::of(&["server"]) else { return };
    let folder = tempfile::Builder::new().prefix("baton-strangers-").tempdir().expect("temporary folder");
    let (mut host, ip) = (Terminal::open_on(&network, folder.path(), "server"), network.ip("server"));
    let start = format!(
        "mqnamesrv >> namesrv.log 2>&1 &\n\
         mqcontroller controllerDLegerPeers=n0-{ip}:9878 controllerDLegerSelfId=n0 >> controller.log 2>&1 &\n\
         mqbroker -n {ip}:9876 brokerName=broker-a enableControllerMode=true controllerAddr={ip}:9878 \
         >> broker.log 2>&1 &\n\
         mqproxy -n {ip}:9876 >> proxy.log 2>&1 &\n\
         export NAMESRV_ADDR={ip}:9876"
    );
    host.types(&start);
    host.types("mqadmin updateTopic -c DefaultCluster -t orders");
    host.until("mqadmin sendMessage -t orders -p 'first message'", |said| said.contains("SEND_OK"));
    host.until("baton health http://127.0.0.1:8080/health/ready || true", |said| said.contains("broker sets: 1"));
    let address = |port: u16| format!("{ip}:{port}");
    for port in [9876, 9878, 10911, 10909, 8080, 8081] {
        assert!(assert_closed(&address(port), None).contains("`trustedNetworks`"), "port {port} names the cure");
    }
    assert_no_replication(&address(10912));
    assert_eq!(http::status(&address(10911), "/health/ready"), 200);
    assert_eq!(host.types("find store -perm /077").trim(), "", "only the owner reads the store");

    // Without this file the store is an earlier release's.
    host.types("for job in 4 3 2 1; do kill %$job; wait %$job; done; rm store/protected");
    let refusal = host.types("mqbroker brokerName=broker-a 2>&1 || true");
    assert!(refusal.contains("older data") && refusal.contains("`trustedNetworks=0.0.0.0/0`"), "{refusal}");
    host.types(&format!("export BATON_TRUSTED_NETWORKS=0.0.0.0/0\n{start}"));
    for port in [9876, 9878, 10911, 8080] {
        wait_until("a trusted host gets pages", TIMEOUT, || http::status(&address(port), "/status.json") == 200);
    }
}
