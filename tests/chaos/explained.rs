//! What `mqadmin explain` and `mqadmin history` say after a failover, and of a replica that copies nothing.

use baton_tests::cluster::BROKER_SET;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, http, queries, wait_for, wait_until, wire};

#[test]
fn mqadmin_explains_why_the_master_changed() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    let before = cluster.wait_whole();
    let old = cluster.wait_master();
    cluster.brokers[old].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    let mqadmin = |command: &str| cluster.mqadmin_says(&[command, "-b", "broker-a"]);
    let (lost, won, epoch) = (before.master_id, after.master_id, after.master_epoch);
    // The last phase is known when the new master has sent a heartbeat.
    wait_until("the new master's first heartbeat is in the history", 30 * SECOND, || {
        mqadmin("explain").contains("acting +")
    });
    let told = mqadmin("explain");
    for part in [
        format!("has broker {won} ({}) as master at epoch {epoch}", after.master_address),
        format!("because the process of broker {lost} was gone"),
        format!("Broker {lost}: the old master."),
        format!("broker {lost} is not heard since its process ended"),
    ] {
        assert!(told.contains(&part), "{part}: {told}");
    }
    let history = mqadmin("history");
    assert!(history.contains(&format!("master {lost} -> {won}, epoch {epoch}")), "{history}");
    println!("{told}{history}");
}

#[test]
fn mqadmin_explains_why_a_replica_copies_nothing_until_it_does() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    let config = std::fs::read_to_string(cluster.brokers[0].config()).expect("its file");
    // The master names an address for replication at which it does not listen.
    let mistaken = config.replace("brokerIP2=127.0.0.1", "brokerIP2=127.0.0.9");
    std::fs::write(cluster.brokers[0].config(), mistaken).expect("as above");
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    cluster.brokers[0].start();
    cluster.wait_whole();
    cluster.brokers[1].start();
    let slave = cluster.brokers[1].address.clone();
    let explain = |cluster: &Cluster| cluster.mqadmin_says(&["explain", "-b", "broker-a"]);
    let why = format!("Broker 2 ({slave}) says: nothing is copied from the master: connecting to 127.0.0.9:");
    let told = wait_for("the trouble is explained", TIMEOUT, || Some(explain(&cluster)).filter(|it| it.contains(&why)));
    assert!(told.contains("it is brokerIP2"), "the cure: {told}");
    let has_trouble = |cluster: &Cluster| {
        let output = cluster.mqadmin_by_nameserver(&["haStatus", "-b", &slave]);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).contains("#Trouble\tnothing is copied"))
    };
    wait_until("haStatus shows the trouble", TIMEOUT, || has_trouble(&cluster) == Some(true));

    cluster.brokers[0].kill();
    std::fs::write(cluster.brokers[0].config(), config).expect("its file");
    cluster.brokers[0].start();
    cluster.wait_whole();
    wait_until("the trouble is over", TIMEOUT, || has_trouble(&cluster) == Some(false));
}

#[test]
fn a_replica_that_no_nameserver_registers_is_elected_last() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, ..ClusterSpec::default() });
    cluster.brokers[2].set_keys(&["namesrvAddr=127.0.0.1:1", "brokerElectionPriority=1"]);
    cluster.start_in_order();
    let explain = |cluster: &Cluster| cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
    wait_until("the controllers know of it", TIMEOUT, || {
        cluster.wait_replicas().in_sync.len() == 3 && explain(&cluster).contains("registered with no nameserver")
    });
    let (before, master, hidden) = (cluster.wait_replicas(), cluster.wait_master(), cluster.brokers[2].address.clone());
    assert!(!cluster.mqadmin_says(&["switchover", "-b", BROKER_SET, "--dry-run"]).contains(&hidden));
    cluster.brokers[master].kill();
    assert_ne!(cluster.wait_master_after(before.master_epoch).master_address, hidden);
    assert!(explain(&cluster).contains("no nameserver registers it"));
}

#[test]
fn a_replica_with_a_wrong_address_is_elected_last() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, ..ClusterSpec::default() });
    let wrong = "127.0.0.2";
    cluster.brokers[2].set_keys(&[&format!("brokerIP1={wrong}"), "bindAddress=127.0.0.1", "brokerElectionPriority=1"]);
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    for broker in 0..3 {
        cluster.brokers[broker].start();
        cluster.wait_master();
    }
    let explain = |cluster: &Cluster| cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
    wait_until("the controllers know of it", TIMEOUT, || {
        cluster.wait_replicas().in_sync.len() == 3 && explain(&cluster).contains("not reachable at its address")
    });
    let (before, master) = (cluster.wait_replicas(), cluster.wait_master());
    assert!(!cluster.mqadmin_says(&["switchover", "-b", BROKER_SET, "--dry-run"]).contains(wrong));
    cluster.brokers[master].kill();
    assert!(!cluster.wait_master_after(before.master_epoch).master_address.contains(wrong));
}

const OTHER_BROKER: &str = "another broker answers at this replica's address";

/// A copied file keeps `brokerIP1`. The controllers can connect there, but clients and slaves reach the other replica.
#[test]
fn a_replica_with_the_address_of_another_one_is_elected_last() {
    // In the end the owner has no slave that it can reach.
    let mut cluster = Cluster::prepare(&ClusterSpec::one_controller().broker_key("minInSyncReplicas=1"));
    let copied = format!("brokerIP1={}", cluster.brokers[2].address);
    cluster.brokers[1].set_keys(&[&copied, "brokerElectionPriority=1"]);
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    // The owner of the address starts last, so the first question gets no answer.
    for broker in 0..3 {
        cluster.brokers[broker].start();
        wait_until("the replica is in sync", TIMEOUT, || cluster.wait_replicas().in_sync.len() > broker);
        cluster.brokers[broker].process().wait_for_output("registered: clients find this broker", TIMEOUT);
    }
    cluster.create_topic("orders", 1);
    cluster.brokers[1].process().wait_for_output(OTHER_BROKER, TIMEOUT);

    // A restart of the nameserver makes both replicas register again, the owner first.
    let is_owner_routed = |cluster: &Cluster| {
        let route = queries::route(cluster.nameserver(), "orders", BROKER_SET).unwrap_or_default();
        route.get(&3) == Some(&cluster.brokers[2].address)
    };
    cluster.brokers[1].pause();
    cluster.nameservers[0].kill();
    cluster.nameservers[0].start();
    wait_until("clients find the owner", TIMEOUT, || is_owner_routed(&cluster));
    cluster.brokers[1].resume();
    cluster.brokers[1].process().wait_for_output("connection lost, registering again", TIMEOUT);
    cluster.brokers[1].stop();
    assert!(is_owner_routed(&cluster));
    cluster.brokers[1].start();
    cluster.brokers[1].process().wait_for_output("serving in this role", TIMEOUT);
    wait_until("all replicas are in sync", TIMEOUT, || cluster.wait_replicas().in_sync.len() == 3);

    // The controller has tried the address before its owner ran. After a restart only the replica's report warns it.
    cluster.controllers[0].kill();
    cluster.controllers[0].start();
    cluster.wait_replicas();
    wait_until("the controllers know of it", TIMEOUT, || {
        let told = cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
        ["1 is alive, in", "2 is alive but not reachable", "3 is alive, in"].iter().all(|it| told.contains(it))
    });
    let (status, why) = http::get(&cluster.brokers[1].address, "/health/ready").expect("an answer");
    assert!(status == 503 && why.contains("correct `brokerIP1`"), "{status}: {why}");
    let before = cluster.wait_replicas();
    cluster.brokers[0].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    assert_eq!((after.master_id, after.master_epoch), (3, before.master_epoch + 1), "the owner is elected at once");
    let owner = &mut cluster.brokers[2];
    wait_until("the owner of the address acknowledges", TIMEOUT, || {
        let request = queries::send_request("orders", 0, "after the failover".to_owned());
        wire::call(&owner.address, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    });
    assert!(!owner.process().output().contains(OTHER_BROKER));
}

#[test]
fn a_replica_that_would_send_its_slaves_to_another_broker_names_the_key() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    let file = std::fs::read_to_string(cluster.brokers[0].config()).expect("readable");
    let ports: Vec<_> = file.lines().filter(|it| it.contains("istenPort=")).collect();
    cluster.brokers[1].set_keys(&ports);
    cluster.brokers[1].set_keys(&["bindAddress=127.0.0.2", "brokerIP1=127.0.0.2"]);
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    cluster.brokers[0].start();
    cluster.brokers[1].launch();
    cluster.brokers[1].process().wait_for_output("set `brokerIP2` to an address of this host", TIMEOUT);
}

/// `enableElectUncleanMaster` would also cost other sets their messages, whose last member is only restarting.
#[test]
fn the_advised_unclean_election_needs_no_key() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.wait_whole();
    let master = cluster.wait_master();
    cluster.brokers[1 - master].kill();
    wait_until("the master is the last member", TIMEOUT, || cluster.wait_replicas().in_sync.len() == 1);
    cluster.brokers[master].kill();
    cluster.brokers[1 - master].start();
    let options = wait_for("`explain` prints a command", TIMEOUT, || {
        let told = cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
        told.split('`').find_map(|it| it.strip_prefix("mqadmin electMaster -a CONTROLLERS ")).map(str::to_owned)
    });
    cluster.mqadmin_says(&["electMaster"].into_iter().chain(options.split(' ')).collect::<Vec<_>>());
    assert_eq!(cluster.wait_master(), 1 - master);
}

#[test]
fn a_master_that_no_nameserver_registers_hands_over() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.brokers[0].set_keys(&["namesrvAddr=127.0.0.1:1"]);
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    cluster.brokers[0].start();
    assert_eq!(cluster.wait_replicas().master_address, cluster.brokers[0].address);
    cluster.brokers[1].start();
    wait_until("the other replica leads", 35 * SECOND + TIMEOUT, || cluster.master() == Some(1));
}
