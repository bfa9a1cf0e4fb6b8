//! A controller that has lost its disk never votes under its old id, and no acknowledged command is lost.
//! `tests/walkthrough/group.rs` has the changes of the group that an operator makes.

use baton_tests::commands::{Commands, wait_same};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until};

fn controllers_alone() -> Cluster {
    let keys = vec!["snapshotEntries=40".to_owned()];
    let spec = ClusterSpec { brokers: 0, nameservers: 0, controller_keys: keys, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec);
    cluster.launch_all();
    cluster.wait_leader();
    cluster
}

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.controllers.iter().map(|it| it.address.clone()).collect()
}

/// Returns the line of `listControllers` about this controller.
fn listed(cluster: &Cluster, name: &str) -> Option<String> {
    let output = cluster.mqadmin(&["listControllers"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.lines().find(|it| it.starts_with(&format!("{name}\t"))).map(str::to_owned)
}

#[test]
fn a_controller_that_has_lost_its_disk_comes_back_by_itself_as_a_new_member() {
    let mut cluster = controllers_alone();
    let commands = Commands::start(addresses(&cluster));
    commands.wait_progress(100);
    let lost = (cluster.wait_leader() + 1) % 3;
    let (name, address) = (format!("n{lost}"), cluster.controllers[lost].address.clone());
    cluster.controllers[lost].kill();
    std::fs::remove_dir_all(cluster.controllers[lost].store()).expect("removes");
    cluster.controllers[lost].start();
    let new = format!("{name}\t{address}\tvoter\traft id 4\t{}", proto::release::Release::own());
    wait_until("it votes under a new id", TIMEOUT, || listed(&cluster, &name).as_ref() == Some(&new));
    commands.wait_progress(50);
    // Without one of the others the group still has a majority.
    let other = (lost + 1) % 3;
    cluster.controllers[other].kill();
    commands.wait_progress(50);
    cluster.controllers[other].start();
    let acknowledged = commands.stop();
    let all = addresses(&cluster);
    wait_same(&all.iter().map(String::as_str).collect::<Vec<_>>(), &acknowledged);
}
