//! Lets a release write its fixtures: a cluster with a troubled past, and the list of what it offers.

use crate::{Programs, fixtures, names, shell};
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until, wire};

pub const ARCHIVE: &str = "cluster.tar.gz";
/// How many messages `orders` gets while the earlier master is down.
pub const ORDERS: usize = 200;
/// The controllers that open the fixture call its brokers here, where no other test listens.
const HOST: &str = "127.77.0.1";

/// One controller and three brokers, whose files are small.
pub fn spec() -> ClusterSpec {
    let small =
        ["mappedFileSizeCommitLog=65536", "mappedFileSizeConsumeQueue=2000", "maxHashSlotNum=8", "maxIndexNum=64"];
    small.into_iter().fold(ClusterSpec::one_controller(), ClusterSpec::broker_key)
}

pub fn send(cluster: &Cluster, topic: &str, bodies: impl IntoIterator<Item = impl ToString>) {
    for body in bodies {
        wait_until("the master takes a message", TIMEOUT, || {
            let request = queries::send_request(topic, 0, body.to_string());
            wire::call(&cluster.brokers[cluster.wait_master()].address, request, TIMEOUT).is_ok_and(|it| it.code == OK)
        });
    }
}

#[test]
#[ignore = "`make release-fixtures` runs this"]
fn a_release_writes_its_fixtures() {
    let programs = Programs::released();
    let folder = fixtures(std::env::var("BATON_FORMAT").ok().and_then(|it| it.parse().ok()).expect("FORMAT=number"));
    std::fs::create_dir_all(&folder).expect("a folder");
    let cluster = troubled_cluster(&programs);
    let archive = folder.join(ARCHIVE);
    // RocksDB's own log names the machine.
    let pack = "rm -f */LOG*; tar --owner=0 --group=0 --numeric-owner --sparse -czf";
    shell(&cluster.folder().join("fixture"), &format!("{pack} '{}' *", archive.display()));
    let scene = names::Scene::start(&programs);
    let lines: String = scene.offered().into_iter().chain(names::of_programs(&programs)).map(|it| it + "\n").collect();
    std::fs::write(folder.join("names.txt"), lines).expect("written");
}

/// Returns a stopped cluster, whose folder `fixture` has what it has stored.
fn troubled_cluster(programs: &Programs) -> Cluster {
    let mut cluster = Cluster::prepare(&spec());
    cluster.brokers.iter_mut().for_each(move_to_own_host);
    cluster.nodes_mut().for_each(|it| programs.install(it));
    cluster.start_in_order();
    let controllers = cluster.controller_list();
    cluster.create_topic("orders", 1);
    for command in ["switchover", "pause -f 10m", "resume"] {
        programs.run(&format!("mqadmin {command} -a {controllers} -b broker-a"));
        cluster.wait_whole();
    }
    found_a_set_twice(&cluster, programs);
    lose_power(&mut cluster);
    let (master, epoch) = (cluster.wait_master(), cluster.wait_whole().master_epoch);
    cluster.brokers[master].kill();
    cluster.wait_master_after(epoch);
    send(&cluster, "orders", 0..ORDERS);
    let master = cluster.wait_master();
    let address = &cluster.brokers[master].address;
    for topic in ["deleted", "again"] {
        cluster.create_topic(topic, 1);
        send(&cluster, topic, ["old"; 3]);
        wait_until("the queue has all", TIMEOUT, || queries::queue_end(address, topic, 0) == Some(3));
        assert_eq!(queries::delete_topic(address, topic).expect("an answer").code, OK);
    }
    cluster.create_topic("again", 1);
    send(&cluster, "again", ["new"]);
    cluster.create_group("readers");
    assert_eq!(queries::commit_offset(address, "readers", "orders", 0, 7).expect("an answer").code, OK);
    let history = programs.run(&format!("mqadmin history -a {controllers} -b broker-a"));
    // Without a controller the master stays the master until its end.
    cluster.controllers[0].stop();
    cluster.brokers.iter_mut().filter(|it| it.runs()).for_each(|it| assert!(it.stop().success()));
    shell(cluster.folder(), "mkdir fixture; for it in broker-n?; do cp -a $it/store fixture/$it; done");
    std::fs::write(cluster.folder().join("fixture/master"), master.to_string()).expect("written");
    std::fs::write(cluster.folder().join("fixture/history"), history).expect("written");
    keep_controller(&cluster, programs, "log");
    cluster.controllers[0].set_keys(&["snapshotEntries=1"]);
    cluster.controllers[0].start();
    cluster.controllers[0].process().wait_for_output("snapshot taken", TIMEOUT);
    cluster.controllers[0].stop();
    keep_controller(&cluster, programs, "snapshot");
    cluster
}

fn move_to_own_host(broker: &mut Node) {
    let keys = ["brokerIP1", "brokerIP2", "bindAddress"].map(|it| format!("{it}={HOST}"));
    broker.set_keys(&keys.each_ref().map(String::as_str));
    broker.address = broker.address.replace("127.0.0.1", HOST);
}

/// A second set is erased, and begins again with an empty store.
fn found_a_set_twice(cluster: &Cluster, programs: &Programs) {
    let controller = cluster.controller_list();
    let keys = ["enableControllerMode=true", &format!("controllerAddr={controller}")];
    for name in ["broker-first", "broker-second"] {
        let mut broker = cluster.prepare_broker(name, "broker-b", &keys);
        move_to_own_host(&mut broker);
        programs.install(&mut broker);
        broker.start();
        wait_until("the set has a master", TIMEOUT, || queries::replicas(&controller, "broker-b").is_some());
        broker.kill();
        if name == "broker-first" {
            let erase = format!("mqadmin cleanBrokerMetadata -a {controller} -c {CLUSTER_NAME} -bn broker-b -l");
            wait_until("the controller knows of the death", TIMEOUT, || programs.try_run(&erase, None).0);
        }
    }
}

/// Ends all brokers at once, and lets their hosts seem to have restarted.
fn lose_power(cluster: &mut Cluster) {
    cluster.brokers.iter_mut().for_each(Node::pause);
    for broker in &mut cluster.brokers {
        broker.kill();
        std::fs::write(broker.store().join("hostBootId"), "another boot").expect("written");
    }
    cluster.brokers.iter_mut().for_each(Node::start);
    cluster.wait_whole();
}

/// Copies the controller's directory, with a backup that says what the release reads in it.
fn keep_controller(cluster: &Cluster, programs: &Programs, name: &str) {
    shell(cluster.folder(), &format!("cp -a controller-n0/store fixture/{name}"));
    let (directory, file) = (cluster.controllers[0].store(), cluster.folder().join(format!("fixture/{name}.json")));
    programs.run(&format!("mqcontroller backup --dir {} --to {}", directory.display(), file.display()));
}
