//! Nameservers that know each other keep their routes while no broker reaches them.

use crate::console::browser::Browser;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, queries, wait_until, wire};
use proto::code::{request, response};
use proto::remoting::Frame;
use std::sync::mpsc::{TryRecvError, channel};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

const SECRET: [&str; 2] = ["controllerAccessKey=servers", "controllerSecretKey=a-secret-of-the-servers"];

/// Returns an address that leads to `to` until the runtime is dropped.
fn relay(network: &Runtime, to: &str) -> String {
    let (from, to) = (format!("127.0.0.1:{}", baton_tests::cluster::free_port()), to.to_owned());
    let listener = network.block_on(TcpListener::bind(&from)).expect("a free port");
    network.spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut server) = TcpStream::connect(&to).await else { continue };
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    from
}

fn route(nameserver: &str) -> Option<(i32, bytes::Bytes)> {
    let question = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_ext("topic", "orders");
    wire::call(nameserver, question, TIMEOUT).ok().map(|it| (it.code, it.body))
}

#[test]
fn nameservers_restart_in_turn_while_no_broker_reaches_them_and_no_route_request_fails() {
    let browser = Browser::start();
    let spec = ClusterSpec { controllers: 0, nameservers: 3, brokers: 2, ..ClusterSpec::default() };
    let (mut cluster, network) = (Cluster::prepare(&spec), Runtime::new().expect("threads"));
    let addresses: Vec<_> = cluster.nameservers.iter().map(|it| it.address.clone()).collect();
    let relays: Vec<_> = addresses.iter().map(|it| relay(&network, it)).collect();
    let peers = format!("namesrvPeers={}", cluster.nameserver_list());
    for (it, relay) in cluster.nameservers.iter().zip(&relays) {
        it.set_keys(&[&peers, &format!("publishedAddresses={relay}"), "controllerAclEnable=true"]);
    }
    for it in &cluster.brokers {
        it.set_keys(&[&format!("namesrvAddr={}", relays.join(";")), &format!("brokerName={}", it.name)]);
    }
    cluster.nodes_mut().for_each(|it| it.set_keys(&SECRET));
    cluster.launch_all();
    for broker in &cluster.brokers {
        let create = || queries::create_topic(&broker.address, "orders", 2).is_ok_and(|it| it.code == 0);
        wait_until("the topic is created", TIMEOUT, create);
        let is_routed = |it: &String| queries::master_address(it, "orders", &broker.name).is_some();
        wait_until("the topic is routed", TIMEOUT, || addresses.iter().all(is_routed));
    }
    let wait_for_all = |name: &str, value: f64| {
        let has_it = |it: &String| http::metric(it, &format!("baton_namesrv_{name}")) == Some(value);
        wait_until(&format!("{name} is {value}"), TIMEOUT, || addresses.iter().all(has_it));
    };
    wait_for_all("live_replicas", 2.0);
    let whole = route(&addresses[0]).expect("a route");
    let unsigned = wire::call(&addresses[0], Frame::request(request::BATON_PEER_ROUTES), TIMEOUT);
    assert_eq!(unsigned.expect("an answer").code, response::NO_PERMISSION);

    drop(network);
    wait_for_all("preserved_replicas", 2.0);
    std::thread::scope(|scope| {
        let ((_running, ended), addresses, whole) = (channel::<()>(), &addresses, &whole);
        scope.spawn(move || {
            while ended.try_recv() == Err(TryRecvError::Empty) {
                // A client asks the next nameserver if one is down, and believes any that answers.
                let answers: Vec<_> = addresses.iter().cycle().take(6).filter_map(|it| route(it)).collect();
                assert!(!answers.is_empty() && answers.iter().all(|it| it == whole), "{answers:?}");
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
        });
        for it in &mut cluster.nameservers {
            it.kill();
            it.start();
            assert_eq!(route(&it.address).as_ref(), Some(whole));
        }
    });
    wait_for_all("peers", 2.0);
    wait_for_all("peers_failing", 0.0);
    let listed = cluster.mqadmin_by_nameserver(&["listNameservers", "-o", "json"]);
    let rows: serde_json::Value = serde_json::from_slice(&listed.stdout).expect("JSON");
    assert_eq!(["registered", "preserved", "peers"].map(|it| rows[0][it].clone()), [0, 2, 2], "{listed:?}");

    // What one nameserver hears, all learn.
    let broker = &mut cluster.brokers[0];
    broker.kill();
    broker.set_keys(&[&format!("namesrvAddr={}", addresses[0])]);
    broker.start();
    let copied = || http::metric(&addresses[2], "baton_namesrv_copied_replicas");
    wait_until("a peer hears the broker", TIMEOUT, || copied() == Some(1.0));
    if let Some(mut browser) = browser {
        browser.open(&addresses[0], "");
        browser.sees(".servers li", "2 of 2 peers");
        browser.sees(".servers li", "1 preserved");
    }
    broker.stop();
    let is_gone = |it: &String| queries::master_address(it, "orders", &broker.name).is_none();
    wait_until("the peers agree that it is gone", TIMEOUT, || addresses.iter().all(is_gone));
}
