//! Our brokers with RocketMQ's own controllers. An operator who replaces the brokers first has this combination,
//! and then replaces the controllers as docs/MIGRATION.md says.

#[expect(dead_code, reason = "the walkthrough uses more of it")]
#[path = "../walkthrough/terminal.rs"]
mod terminal;

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::java::JAVA_TIMEOUT;
use baton_tests::java::{Java, text};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, wait_for};
use std::time::Duration;
use terminal::Terminal;

const MIGRATION: &str = include_str!("../../docs/MIGRATION.md");
const HEADING: &str = "In place of RocketMQ's controllers";
/// The controllers of the page.
const CONTROLLERS: &str = "10.0.0.1:9878;10.0.0.2:9878;10.0.0.3:9878";

#[test]
fn our_brokers_fail_over_under_java_controllers() {
    let Some(java) = Java::find() else { return };
    fail_over_and_replace_the_controllers(&java);
}

/// `cargo test -p baton-tests --test interop -- --ignored replaced_controllers_figures --nocapture`
#[test]
#[ignore = "a measurement, for an idle machine"]
fn replaced_controllers_figures() {
    /// New controllers wait so long if the brokers do not tell them that all members of the SyncStateSet are there.
    const WAIT_FOR_LOGS: Duration = Duration::from_secs(5);
    let Some(java) = Java::find() else { return };
    let gap = fail_over_and_replace_the_controllers(&java);
    println!("from RocketMQ's controllers to ours: longest gap between two acknowledgements {gap:?}");
    assert!(gap < WAIT_FOR_LOGS, "sends have waited for {gap:?}");
}

/// Returns the longest gap between two acknowledgements while the controllers are replaced.
fn fail_over_and_replace_the_controllers(java: &Java) -> Duration {
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    cluster.controllers.iter_mut().for_each(|it| java.runs(it, "org.apache.rocketmq.controller.ControllerStartup"));
    cluster.nameservers[0].start();
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
    wait_for("Java's controllers have a leader", JAVA_TIMEOUT, || cluster.leader());
    cluster.brokers.iter_mut().for_each(|it| it.start());
    let before = cluster.wait_whole();
    cluster.create_topic("orders", 3);
    let load = Load::start(cluster.nameserver(), "orders", 3);
    load.wait_progress(50);

    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].kill();
    assert_eq!(cluster.wait_whole().in_sync.len(), 2);
    load.wait_progress(50);
    cluster.brokers[slave].start();
    cluster.wait_whole();

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    load.wait_progress(50);
    cluster.brokers[master].start();
    assert_eq!(cluster.wait_whole().addresses, before.addresses);
    load.wait_progress(50);

    the_master_restarts_unseen(&mut cluster);
    load.wait_progress(50);

    load.stop().check(cluster.nameserver());
    our_mqadmin_operates_java_controllers(&cluster);
    cluster.assert_one_log();
    our_controllers_replace_them_under_load(&mut cluster)
}

fn our_controllers_replace_them_under_load(cluster: &mut Cluster) -> Duration {
    let section = MIGRATION.split("\n## ").find(|it| it.starts_with(HEADING)).expect("the heading");
    let blocks = section.split("```\n").skip(1).step_by(2);
    let steps: Vec<_> = blocks.map(|it| it.replace(CONTROLLERS, &cluster.controller_list())).collect();
    let [look, start] = &steps[..] else { panic!("the page has other commands: {steps:?}") };
    let machine = |i: usize| {
        let name = format!("machine-{i}");
        let terminal = Terminal::open(cluster.folder(), &name);
        let file = cluster.folder().join(name).join("controller.conf");
        std::fs::copy(cluster.controllers[i].config(), file).expect("the file of RocketMQ's controller");
        terminal
    };
    let mut machines: Vec<_> = (0..cluster.controllers.len()).map(machine).collect();
    let is_whole = |said: &str| said.contains("#SyncStateSetNums\t3\n");
    cluster.create_topic("payments", 2);
    let load = Load::with_our_client(cluster.nameserver(), "payments", 2);
    let before = cluster.wait_whole();
    machines[0].until(look.trim(), is_whole);

    cluster.controllers.iter_mut().for_each(|it| it.kill());
    load.history.take_longest_gap();
    for machine in &mut machines {
        // The operator may stop after each step.
        load.wait_progress(50);
        machine.types(start);
    }
    machines[0].until(look.trim(), is_whole);
    load.wait_progress(50);
    let gap = load.history.longest_gap();

    let addresses: Vec<_> = cluster.controllers.iter().map(|it| it.address.clone()).collect();
    let replicas = || addresses.iter().find_map(|it| queries::replicas(it, BROKER_SET));
    let after = wait_for("all replicas are in sync", TIMEOUT, || replicas().filter(|it| it.in_sync.len() == 3));
    assert_eq!(after.addresses, before.addresses, "every replica keeps its id");
    assert!(after.master_epoch > before.master_epoch + 1_000, "{after:?} after {before:?}");

    let master = cluster.broker_at(&after.master_address).expect("a broker of the set");
    cluster.brokers[master].kill();
    wait_for("another replica is master", TIMEOUT, || replicas().filter(|it| it.master_id != after.master_id));
    load.wait_progress(50);
    cluster.brokers[master].start();
    load.stop().check(cluster.nameserver());
    cluster.assert_one_history();
    gap
}

/// The controllers are down while the master restarts, so they take the new process for the old one. It must not resume
/// its epoch (S2), and has to stay silent until they elect anew.
fn the_master_restarts_unseen(cluster: &mut Cluster) {
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    cluster.brokers[master].kill();
    cluster.brokers[master].start();
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
    wait_for("Java's controllers have a leader again", JAVA_TIMEOUT, || cluster.leader());
    cluster.wait_master_after(before.master_epoch);
    assert_eq!(cluster.wait_whole().addresses, before.addresses);
}

fn our_mqadmin_operates_java_controllers(cluster: &Cluster) {
    let run = |arguments: &str| {
        let run = cluster.mqadmin(&arguments.split(' ').collect::<Vec<_>>());
        (run.status.success(), text(&run))
    };
    let (read, config) = run("getControllerConfig");
    let titles = config.lines().filter(|it| it.starts_with("============")).count();
    assert!(read && titles == 3, "{config}");
    assert!(config.lines().any(|it| it == format!("{:<50}=  5000", "scanNotActiveBrokerInterval")), "{config}");
    let (changed, said) = run("updateControllerConfig -k scanNotActiveBrokerInterval -v 4000");
    assert!(changed && said.ends_with("scanNotActiveBrokerInterval : 4000\n"), "{said}");
    assert_eq!(run("getControllerConfig").1.matches("=  4000\n").count(), 3);
    let (forgotten, said) = run(&format!("cleanBrokerMetadata -c {CLUSTER_NAME} -bn {BROKER_SET} -b 3"));
    assert!(!forgotten && said.contains("code 2009"), "it is alive: {said}");
    let (read, set) = run(&format!("getSyncStateSet -b {BROKER_SET}"));
    assert!(read && set.contains("#SyncStateSetNums\t3\n"), "{set}");
}
