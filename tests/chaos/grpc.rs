//! gRPC on replicated brokers, without an SDK.

use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until};
use node::grpc::Client;
use node::remoting::ClientOptions;
use proto::grpc::v2::{QueryRouteRequest, QueryRouteResponse, Resource};

/// An SDK leaves a replica only when its connection breaks. So a replica that cannot serve has to break it.
#[test]
fn a_replica_that_is_cut_off_closes_its_grpc_connections_until_it_is_back() {
    let Some(spec) = ClusterSpec::one_controller().on_a_network() else { return };
    let cluster = Cluster::start(spec);
    cluster.create_topic_everywhere("orders", 1);
    let (network, runtime) = (cluster.network().expect("a network"), tokio::runtime::Runtime::new().expect("threads"));
    let request = QueryRouteRequest { topic: Some(Resource::named("orders")), endpoints: None };
    let is_open = |it: &Client| runtime.block_on(it.unary::<QueryRouteResponse>("QueryRoute", &request)).is_ok();
    let connect =
        |it: &str| runtime.block_on(Client::connect(it, "one", &ClientOptions::default())).ok().filter(is_open);

    let master = cluster.wait_master();
    let [master, slave, third] = [0, 1, 2].map(|it| &cluster.brokers[(master + it) % 3]);
    let bystander = connect(&third.address).expect("a connection");
    for replica in [slave, master] {
        cluster.wait_whole();
        let client = connect(&replica.address).expect("a connection");
        network.isolate(&[&replica.name]);
        wait_until("the replica closes the connection", TIMEOUT, || !is_open(&client));
        assert!(connect(&replica.address).is_none(), "{} takes a new connection", replica.name);
        // A slave also closes its connections if its master is replaced late.
        assert!(replica.name == master.name || is_open(&bystander));
        network.heal();
        wait_until("the replica serves again", TIMEOUT, || connect(&replica.address).is_some());
    }
}

#[test]
fn mqbench_receives_by_grpc_what_it_has_sent_by_grpc() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    let count = |line: &str| {
        let mut mqbench = std::process::Command::new(baton_tests::process::binary("mqbench"));
        mqbench.args(line.split(' ')).args(["--grpc", "--json", "-n", &cluster.nameservers[0].address]);
        let run = mqbench.output().expect("mqbench starts");
        assert!(run.status.success(), "{run:?}");
        serde_json::from_slice::<serde_json::Value>(&run.stdout).expect("JSON")["acked"].as_u64().expect("a count")
    };
    let (sent, mut received) = (count("send --rate 50 --duration 1s --send-timeout 20s"), 0);
    wait_until("all messages are received", TIMEOUT, || {
        received += count("consume");
        received >= sent
    });
}
