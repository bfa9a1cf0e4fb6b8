//! Clients that reach a broker at another address than its neighbours do, as behind a published port.

use baton_tests::cluster::BROKER_SET;
use baton_tests::java::{JAVA_TIMEOUT, Java, again_if};
use baton_tests::relay::relay;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use std::net::TcpListener;
use std::sync::atomic::Ordering;

/// 127.0.0.2 is the host's address outside. All clients of this test are outside.
#[test]
fn clients_outside_use_the_published_port() {
    let published = TcpListener::bind("127.0.0.2:0").expect("a port");
    let outside = published.local_addr().expect("it is bound").to_string();
    let spec = ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec.broker_key(&format!("brokerAddressByNetwork=127.0.0.0/8={outside}")));
    let inside = cluster.brokers[0].address.clone();
    let relayed = relay(published, inside.parse().expect("an address"));
    cluster.launch_all();
    let replicas = cluster.wait_whole();
    assert_eq!(replicas.master_address, inside, "controllers use the address inside");
    wait_until("the master creates a topic", TIMEOUT, || {
        queries::create_topic(&inside, "orders", 1).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the route has the address outside", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&outside)
    });
    assert_eq!(relayed.load(Ordering::Relaxed), 0, "servers use the address inside");

    let sent = cluster.mqadmin_by_nameserver(&["sendMessage", "-t", "orders", "-p", "from outside"]);
    assert!(sent.status.success(), "{}", String::from_utf8_lossy(&sent.stderr));
    let ours = relayed.load(Ordering::Relaxed);
    assert!(ours > 0);

    let Some(java) = Java::find() else { return };
    let run = || {
        let mut application = java.start("FirstMessage.java", &[&cluster.nameserver_list()]);
        application.wait_for_end(JAVA_TIMEOUT);
        application.output()
    };
    let output = again_if(|it: &String| it.contains("sendDefaultImpl call timeout"), run);
    assert!(output.contains("SEND_OK") && output.contains("received: hello from Java"), "{output}");
    assert!(relayed.load(Ordering::Relaxed) > ours);
}
