//! Supervised brokers. A broker that is killed or restarted returns to its address before any client is refused. Other
//! tests show what a supervisor does about a broker that cannot start.

mod stay;

use baton_tests::cluster::{Node, broker_config, free_port};
use baton_tests::process::{Process, binary};
use baton_tests::queries::{self, OK, TEST_GROUP};
use baton_tests::supervised::send_signal;
use baton_tests::wire::{self, Connection};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, wait_until};
use rustix::process::{Pid, Signal, test_kill_process};
use stay::ConnectedClients;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// Returns a supervised broker that has no controllers and no nameserver.
fn alone(folder: &Path, keys: &[String]) -> Node {
    let port = free_port();
    let keys = [&["brokerRole=ASYNC_MASTER".to_owned()], keys].concat();
    let config = broker_config(folder, "broker", "broker-a", port, &[], &keys);
    let mut node = Node::new(folder, "broker", "mqbroker", &format!("127.0.0.1:{port}"), &config);
    node.supervise();
    node
}

/// Returns a cluster that is not started yet. Requests wait for a new master as long as a loaded machine needs.
fn supervised_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec::default().broker_key("forwardHoldMillis=20000"));
    cluster.brokers.iter_mut().for_each(Node::supervise);
    cluster
}

fn folder() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("baton-test-").tempdir().expect("temporary folder")
}

fn is_gone(pid: i32) -> bool {
    test_kill_process(Pid::from_raw(pid).expect("a process id")).is_err()
}

#[track_caller]
fn create_topic(address: &str, topic: &str, queues: i32) {
    let answer = queries::create_topic(address, topic, queues).expect("the broker answers");
    assert_eq!(answer.code, OK, "{:?}", answer.remark);
    let answer = queries::create_group(address, TEST_GROUP).expect("the broker answers");
    assert_eq!(answer.code, OK, "{:?}", answer.remark);
}

/// Strikes the broker five times under load. Returns the clients' errors, their lost connections, and the broker's log.
fn five_times(strike: fn(&mut Node)) -> (Vec<String>, Vec<String>, String) {
    let folder = folder();
    let mut broker = alone(folder.path(), &[]);
    broker.start();
    create_topic(&broker.address, "orders", 1);
    let stay = ConnectedClients::start("orders", &[broker.address.clone()]);
    for _ in 0..5 {
        stay.wait_progress(10);
        strike(&mut broker);
    }
    stay.wait_progress(10);
    let (history, complaints, lost) = stay.stop();
    println!("five times: {} messages, longest gap {:?}", history.acknowledged_total(), history.longest_gap());
    let output = broker.output();
    assert_eq!(broker.stop().code(), Some(0));
    (complaints, lost, output)
}

#[test]
fn a_killed_broker_refuses_nobody_and_answers_who_asked_meanwhile() {
    let (complaints, lost, output) = five_times(Node::kill_supervised);
    assert!(complaints.is_empty(), "{complaints:?}");
    // A killed process cannot answer the requests that it has read: each time at most one send and one pull.
    assert!(lost.len() <= 10, "{lost:?}");
    assert!(output.contains("died and is started again"), "{output}");
}

#[test]
fn a_restart_loses_no_request_at_all() {
    let (complaints, lost, _) = five_times(Node::restart_supervised);
    assert!(complaints.is_empty() && lost.is_empty(), "{complaints:?} {lost:?}");
}

/// Restarts every broker in turn, as an upgrade does. Each client talks to one replica only, whatever its role is.
#[test]
fn a_rolling_restart_of_supervised_brokers_fails_no_send_and_no_pull() {
    let mut cluster = supervised_cluster();
    cluster.launch_all();
    cluster.wait_whole();
    cluster.create_topic_everywhere("orders", 3);
    cluster.create_group(TEST_GROUP);
    let addresses: Vec<_> = cluster.brokers.iter().map(|it| it.address.clone()).collect();
    let stay = ConnectedClients::start("orders", &addresses);
    for broker in 0..3 {
        cluster.wait_whole();
        stay.wait_progress(10);
        cluster.brokers[broker].restart_supervised();
        stay.wait_progress(10);
    }
    cluster.wait_whole();
    let (history, complaints, lost) = stay.stop();
    assert!(complaints.is_empty() && lost.is_empty(), "{complaints:#?} {lost:#?}");
    let account = history.check(cluster.nameserver());
    println!("rolling restart: {account:?}, longest gap {:?}", history.longest_gap());
}

/// The controllers learn of the death from the HA port, which no supervisor holds, or from the new process when it
/// registers. The old master returns as a slave and forwards the sends that it gets.
#[test]
fn a_killed_master_serves_at_its_address_again_as_a_slave() {
    let mut cluster = supervised_cluster();
    cluster.launch_all();
    cluster.create_topic("orders", 1);
    let first = cluster.wait_whole();
    cluster.create_group(TEST_GROUP);
    let stay = ConnectedClients::start("orders", std::slice::from_ref(&first.master_address));
    stay.wait_progress(10);
    let master = cluster.wait_master();
    cluster.brokers[master].kill_supervised();
    // S2: the next master has a later epoch, even if it is the same replica.
    cluster.wait_master_after(first.master_epoch);
    stay.wait_progress(10);
    cluster.wait_whole();
    stay.wait_progress(10);
    let (history, complaints, lost) = stay.stop();
    assert!(complaints.is_empty(), "{complaints:#?}");
    assert!(lost.len() <= 2, "{lost:?}");
    let account = history.check(cluster.nameserver());
    println!("kill -9 of a supervised master: {account:?}, longest gap {:?}", history.longest_gap());
}

#[test]
fn a_supervisor_ends_with_the_error_of_a_broker_that_never_served() {
    let folder = folder();
    let refusal = |node: &mut Node| {
        node.launch();
        let status = node.process().wait_for_end(TIMEOUT);
        (status.code(), node.output())
    };
    let mut wrong = alone(folder.path(), &["flushDiskType=SOMETIMES".to_owned()]);
    let (code, said) = refusal(&mut wrong);
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("flushDiskType") && said.contains("SOMETIMES"), "{said}");

    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    let (code, said) = refusal(&mut alone(folder.path(), &[format!("listenPort={port}")]));
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("in use") && said.contains(&port.to_string()) && said.contains("listenPort"), "{said}");

    // Only the child process notices that the folder is in use.
    let (_first, mut second) = {
        let mut first = alone(folder.path(), &[]);
        first.start();
        (first, alone(folder.path(), &[]))
    };
    let (code, said) = refusal(&mut second);
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("another broker uses this folder"), "{said}");
    assert_eq!(said.matches("the broker is started").count(), 1, "it is not tried again: {said}");
}

/// A broker that has served before cannot start for a while. The pauses between attempts grow, clients wait, and the
/// broker returns by itself.
#[test]
fn a_broker_that_cannot_start_for_a_while_is_started_until_it_can() {
    let folder = folder();
    let mut broker = alone(folder.path(), &[]);
    broker.start();
    create_topic(&broker.address, "orders", 1);
    let config = std::fs::read_to_string(broker.config()).expect("its configuration");
    std::fs::write(broker.config(), format!("{config}flushDiskType=SOMETIMES\n")).expect("its configuration");
    send_signal(broker.supervised(), Signal::KILL);
    let mut waiting = Connection::open(&broker.address, SECOND).expect("the supervisor holds the port");
    waiting.send(queries::send_request("orders", 0, "hello")).expect("sent");
    let output = || std::fs::read_to_string(folder.path().join("broker/output.log")).unwrap_or_default();
    wait_until("it has been tried some times", TIMEOUT, || output().contains("restarts=5"));
    std::fs::write(broker.config(), config).expect("its configuration");
    assert_eq!(waiting.receive(TIMEOUT).expect("an answer").code, OK);
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn a_broker_dies_with_its_supervisor_and_leaves_the_ports_free() {
    let folder = folder();
    let mut broker = alone(folder.path(), &[]);
    broker.start();
    let child = broker.supervised();
    // The child has a process group of its own, so only the kernel can have told it to end.
    broker.kill();
    wait_until("the child is gone", TIMEOUT, || is_gone(child));
    wait_until("its port is free", TIMEOUT, || TcpListener::bind(&broker.address).is_ok());
    broker.start();
}

#[test]
fn a_supervisor_that_is_told_to_end_ends_the_broker_first() {
    let folder = folder();
    let mut broker = alone(folder.path(), &[]);
    broker.start();
    let child = broker.supervised();
    assert_eq!(broker.stop().code(), Some(0));
    assert!(is_gone(child));
    assert!(wire::Connection::open(&broker.address, SECOND).is_err(), "nobody holds the port any more");
}

/// systemd holds the socket in this way while the broker is stopped.
#[test]
fn a_broker_serves_a_socket_that_is_handed_over() {
    use std::os::unix::process::CommandExt;
    let folder = folder();
    let mut broker = alone(folder.path(), &["enableVipListener=false".to_owned()]);
    let socket = TcpListener::bind(&broker.address).expect("its port");
    broker.run_with(move || {
        let mut command = Command::new(binary("mqbroker"));
        let socket = socket.try_clone().expect("a copy");
        command.env("LISTEN_FDS", "1");
        // SAFETY: only one async-signal-safe system call runs between fork and exec.
        unsafe {
            command.pre_exec(move || {
                use std::os::fd::FromRawFd;
                let mut third = std::mem::ManuallyDrop::new(std::os::fd::OwnedFd::from_raw_fd(3));
                Ok(rustix::io::dup2(&socket, &mut third)?)
            });
        }
        command
    });
    broker.start();
    create_topic(&broker.address, "orders", 1);
    broker.kill();
    let mut waiting = Connection::open(&broker.address, SECOND).expect("the socket is open");
    waiting.send(queries::send_request("orders", 0, "hello")).expect("sent");
    broker.start();
    assert_eq!(waiting.receive(TIMEOUT).expect("an answer").code, OK);
}

#[test]
fn what_is_no_socket_is_not_taken_for_one() {
    let folder = folder();
    let run = |fds: &str, wants: &str| {
        let broker = alone(folder.path(), &[]);
        let mut command = Command::new(binary("mqbroker"));
        command.arg("-c").arg(broker.config()).env("LISTEN_FDS", fds).env("HOME", folder.path());
        let mut process = Process::start("mqbroker", command, &folder.path().join("refused.log"));
        let status = process.wait_for_end(TIMEOUT);
        let said = process.output();
        assert_eq!(status.code(), Some(1), "{said}");
        assert!(said.contains(wants) && said.contains("LISTEN_FDS"), "{said}");
    };
    run("many", "LISTEN_FDS=many");
    run("-1", "LISTEN_FDS=-1");
    run("2", "descriptor 3");
}
