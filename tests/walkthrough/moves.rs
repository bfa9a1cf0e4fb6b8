//! Types the commands that give a running broker set other controllers, while producers send.

use crate::terminal::Terminal;
use crate::{MIGRATION, blocks, is_in_sync};
use baton_tests::cluster::{BROKER_SET, broker_config, free_broker_port, free_port};
use baton_tests::queries::{self, OK, Replicas};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, wait_for, wait_until};
use std::sync::atomic::Ordering::Relaxed;

const FROM_DLEDGER: &str = "From a DLedger group to controllers";
/// The controllers in the brokers of the page.
const PEERS: &str = "10.0.0.1:40911;10.0.0.2:40911;10.0.0.3:40911";
const FROM_ROCKETMQ: &str = "In place of RocketMQ's controllers";
const CONTROLLERS: &str = "10.0.0.1:9878;10.0.0.2:9878;10.0.0.3:9878";
const START_BROKER: &str = "mqbroker -c broker.conf >> broker.log 2>&1 & echo $! > broker.pid";
const GO_BACK: &str = r#"for it in broker controller; do kill $(cat $it.pid); wait $(cat $it.pid); done
mv controller-data "$(sed -n 's/^controllerStorePath=//p' settings.txt)"
cp dledger.conf broker.conf"#;

/// The machines of a DLedger group.
struct Group {
    machines: Vec<Terminal>,
    brokers: Vec<String>,
    controllers: Vec<String>,
}

impl Group {
    fn start(cluster: &Cluster) -> Group {
        let controllers: Vec<_> = (0..3).map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let peers = controllers.iter().enumerate().map(|(i, it)| format!("n{i}-{it}")).collect::<Vec<_>>().join(";");
        let machine = |i: usize| {
            let (name, port) = (format!("machine-{i}"), free_broker_port());
            // `inSyncReplicas` has no effect in the group, and must not get one afterwards.
            let keys = format!(
                "enableDLegerCommitLog=true\ndLegerGroup={BROKER_SET}\ndLegerPeers={peers}\ndLegerSelfId=n{i}\n\
                 inSyncReplicas=1"
            );
            let config =
                broker_config(cluster.folder(), &name, BROKER_SET, port, &[cluster.nameserver_list()], &[keys]);
            // The set is named after the group.
            let config = config.replace(&format!("brokerName={BROKER_SET}\n"), "");
            let mut terminal = Terminal::open(cluster.folder(), &name);
            std::fs::write(cluster.folder().join(&name).join("broker.conf"), config).expect("its file");
            terminal.types(START_BROKER);
            (terminal, format!("127.0.0.1:{port}"))
        };
        let (machines, brokers) = (0..3).map(machine).unzip();
        Group { machines, brokers, controllers }
    }

    #[track_caller]
    fn wait(&self, what: &str, is_wanted: impl Fn(&Replicas) -> bool) -> Replicas {
        let replicas = || self.controllers.iter().find_map(|it| queries::replicas(it, BROKER_SET));
        wait_for(what, TIMEOUT, || replicas().filter(&is_wanted))
    }

    #[track_caller]
    fn wait_whole(&self) -> Replicas {
        self.wait("all brokers are in sync", |it| it.in_sync.len() == 3)
    }

    fn master(&self) -> usize {
        let master = self.wait_whole().master_address;
        self.brokers.iter().position(|it| *it == master).expect("a broker of the group")
    }

    /// Kills the master, waits for its successor, and starts it again.
    fn fail_over(&mut self, load: &Load) {
        let (before, master) = (self.wait_whole(), self.master());
        self.machines[master].types("kill -9 $(cat broker.pid); wait $(cat broker.pid) || true");
        self.wait("another broker is master", |it| it.master_id != before.master_id);
        load.wait_progress(20);
        self.machines[master].types(START_BROKER);
        self.wait_whole();
    }
}

fn is_whole(said: &str) -> bool {
    !said.contains("not heard") && (1..=3).all(|id| is_in_sync(said, id))
}

#[test]
fn the_controllers_of_a_dledger_group_leave_its_brokers_and_no_message_is_lost() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    let mut group = Group::start(&cluster);
    let of_page = blocks(MIGRATION).into_iter().filter(|it| it.0 == FROM_DLEDGER);
    let steps: Vec<String> = of_page.map(|it| it.1.replace(PEERS, &group.controllers.join(";"))).collect();
    let [write, restart, look] = &steps[..] else { panic!("the page has other commands: {steps:?}") };
    let before = group.wait_whole();
    wait_until("the master creates a topic", TIMEOUT, || {
        queries::create_topic(&before.master_address, "orders", 2).is_ok_and(|it| it.code == OK)
    });
    wait_until("the nameserver routes the topic", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);

    // The master comes first, and its controller leads: that is the longest pause.
    let first = group.master();
    for machine in (first..first + 3).map(|it| it % 3) {
        let terminal = &mut group.machines[machine];
        terminal.types(write);
        terminal.types(&format!("mqadmin transferLeadership -a \"$CONTROLLERS\" --id n{machine}"));
        let failed = load.failed.load(Relaxed);
        load.history.take_longest_gap();
        terminal.types(restart);
        terminal.until("cat controller.log", |said| said.contains("The Controller Server boot success"));
        let said = terminal.until(look.trim(), is_whole);
        assert!(said.contains(&format!("raft id {}", machine + 1)), "the controller is the same member: {said}");
        load.wait_progress(20);
        println!("machine {machine}: longest gap between two acknowledgements {:?}", load.history.take_longest_gap());
        assert_eq!(load.failed.load(Relaxed), failed, "sends reported as failed; see the producers' output");
        if machine == first {
            // The operator stops half way, and the master dies with its controller.
            group.fail_over(&load);
        }
    }
    let settings = group.machines[0].types("mqbroker -c broker.conf -p");
    assert!(settings.contains("minInSyncReplicas=2\n") && !settings.contains("inSyncReplicas=1\n"), "{settings}");
    group.fail_over(&load);

    // "To go back, move `controller-data` back".
    group.machines[0].types(GO_BACK);
    group.machines[0].types(START_BROKER);
    wait_until("the broker's controller serves", TIMEOUT, || {
        queries::leader_according_to(&group.controllers[0]).is_some()
    });
    let said = group.machines[0].until(look.trim(), is_whole);
    assert!(said.contains("raft id 1"), "the controller is the same member: {said}");
    load.wait_progress(20);

    let after = group.wait_whole();
    assert_eq!(after.addresses, before.addresses, "every replica keeps its id");
    assert!((before.master_epoch + 1..1_000).contains(&after.master_epoch), "{after:?} after {before:?}");
    load.stop().check(cluster.nameserver());
    wait_until("all replicas have one history", TIMEOUT, || {
        let of = |broker: &String| queries::epochs(broker).map(|it| (it.max_offset, it.entries));
        let all: Option<Vec<_>> = group.brokers.iter().map(of).collect();
        all.is_some_and(|all| all.iter().all(|it| *it == all[0]))
    });
}

/// Baton's controllers stand in for RocketMQ's here. tests/interop has the real ones, and no broker that dies.
#[test]
fn no_message_is_lost_if_the_master_dies_while_all_controllers_are_replaced() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    let of_page = blocks(MIGRATION).into_iter().filter(|it| it.0 == FROM_ROCKETMQ);
    let steps: Vec<String> = of_page.map(|it| it.1.replace(CONTROLLERS, &cluster.controller_list())).collect();
    let [look, start] = &steps[..] else { panic!("the page has other commands: {steps:?}") };
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    load.wait_progress(20);
    cluster.brokers[master].kill();

    let machine = |i: usize| {
        let name = format!("machine-{i}");
        let mut terminal = Terminal::open(cluster.folder(), &name);
        let file = cluster.folder().join(name).join("controller.conf");
        std::fs::copy(cluster.controllers[i].config(), file).expect("the file of the old controller");
        terminal.types(start);
        terminal
    };
    let mut machines: Vec<_> = (0..cluster.controllers.len()).map(machine).collect();
    load.wait_progress(20);
    cluster.brokers[master].start();
    machines[0].until(look.trim(), is_whole);
    let replicas = || cluster.controllers.iter().find_map(|it| queries::replicas(&it.address, BROKER_SET));
    let after = wait_for("the controller leader names a master", TIMEOUT, replicas);
    assert_eq!(after.addresses, before.addresses, "every replica keeps its id");
    assert!(after.master_epoch > before.master_epoch + 1_000, "{after:?} after {before:?}");
    load.stop().check(cluster.nameserver());
    cluster.assert_one_history();
}
