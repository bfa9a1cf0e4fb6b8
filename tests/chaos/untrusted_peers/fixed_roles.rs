//! Strangers at the HA port of a master with a fixed role.

use super::received;
use baton_tests::cluster::BROKER_SET;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};
use std::io::{Read, Write};
use std::net::TcpStream;

/// A master and its slave, which has confirmed a message. They and their nameserver have these keys.
fn pair(keys: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].set_keys(keys);
    cluster.nameservers[0].start();
    let master = ["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"];
    for (name, role) in [("master", &master[..]), ("slave", &["brokerRole=SLAVE", "brokerId=1"])] {
        let mut broker = cluster.prepare_broker(name, BROKER_SET, &[role, keys].concat());
        broker.start();
        cluster.brokers.push(broker);
    }
    let master = &cluster.brokers[0].address;
    assert_eq!(queries::create_topic(master, "orders", 1).expect("an answer").code, queries::OK);
    let send = || wire::call(master, queries::send_request("orders", 0, "x".to_owned()), TIMEOUT);
    wait_until("the slave counts", TIMEOUT, || send().is_ok_and(|it| it.code == queries::OK));
    cluster
}

/// Asks for the whole log from the slave's address, as RocketMQ's slaves do.
fn ask_for_log(cluster: &Cluster) -> TcpStream {
    let mut stream = TcpStream::connect(cluster.brokers[0].replication_address()).expect("connects");
    stream.write_all(&0i64.to_be_bytes()).expect("an offset");
    stream
}

#[test]
fn a_strict_master_serves_only_a_slave_that_signs() {
    let secret = ["controllerAclEnable=true", "controllerAccessKey=operators", "controllerSecretKey=12345678"];
    let cluster = pair(&[&secret[..], &["controllerAclStrict=true"]].concat());
    assert!(received(ask_for_log(&cluster)).is_empty());
}

#[test]
fn the_address_of_a_former_slave_gets_no_log() {
    let mut cluster = pair(&[]);
    assert!(cluster.brokers[1].stop().success());
    wait_until("the master refuses it", TIMEOUT, || ask_for_log(&cluster).read_exact(&mut [0]).is_err());
}
