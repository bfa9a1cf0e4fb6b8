//! Unmodified Java producers and consumers with default settings, during faults and planned changes of brokers.
//!
//! Each test runs several kinds of applications at once, and strikes the cluster with one fault. Then it compares what
//! the applications were told with the messages in the queues.

use baton_tests::application::{Application, Numbers, Period, stored};
use baton_tests::http::metric;
use baton_tests::java::Java;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, queries, wait_for, wait_until};
use std::collections::BTreeMap;

pub const QUEUES: i32 = 8;
const PRODUCERS: [&str; 5] = ["sync", "async", "oneway", "batch", "ordered"];
const CONSUMERS: [&str; 3] = ["push", "orderly", "lite"];
/// The consumers' topic. It is also a producer's topic, so that the numbers can be compared.
const CONSUMED: &str = "sync";
/// Messages a second and thread. There are few, because the JVMs and the cluster share two cores.
const RATE: u32 = 100;

/// The sends that a producer has under way at most, as in Producers.java.
fn most_in_flight(mode: &str) -> u64 {
    match mode {
        "async" => 64,
        "sync" | "ordered" => 4,
        "batch" => 2,
        _ => 1,
    }
}

/// What happens to the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Kills the master. It starts again when another one is elected and clients have found that one.
    Kill,
    /// Kills the master's process, which its supervisor restarts at once.
    KillSupervised,
    /// Runs an operator's `switchover`.
    Switchover,
    /// Restarts each broker gracefully, one after the other.
    RollingRestart,
    /// Freezes the master's process for 15 s.
    Hang,
}

impl Fault {
    /// Strikes, and returns when all brokers are in the set again.
    #[track_caller]
    pub fn strike(self, cluster: &mut Cluster) {
        let before = cluster.wait_whole();
        let master = cluster.wait_master();
        match self {
            Fault::Kill => {
                cluster.brokers[master].kill();
                cluster.wait_master_after(before.master_epoch);
                // The broker must not return at once, as it would under a supervisor.
                std::thread::sleep(2 * SECOND);
                cluster.brokers[master].start();
            }
            Fault::KillSupervised => {
                cluster.brokers[master].kill_supervised();
                cluster.wait_master_after(before.master_epoch);
            }
            Fault::Switchover => {
                cluster.mqadmin_says(&["switchover", "-b", "broker-a"]);
                cluster.wait_master_after(before.master_epoch);
            }
            Fault::Hang => {
                cluster.brokers[master].pause();
                std::thread::sleep(15 * SECOND);
                cluster.brokers[master].resume();
            }
            Fault::RollingRestart => {
                for broker in 0..cluster.brokers.len() {
                    if cluster.brokers[broker].is_supervised() {
                        cluster.brokers[broker].restart_supervised();
                    } else {
                        cluster.brokers[broker].stop();
                        cluster.brokers[broker].start();
                    }
                    cluster.wait_whole();
                }
            }
        }
        cluster.wait_whole();
    }
}

/// Starts three replicas, with or without supervisors.
pub fn cluster(supervised: bool) -> Cluster {
    let spec = ClusterSpec::default().broker_key("autoCreateSubscriptionGroup=true");
    let mut cluster = Cluster::prepare(&spec);
    if supervised {
        cluster.brokers.iter_mut().for_each(|it| it.supervise());
    }
    cluster.launch_all();
    cluster.wait_whole();
    cluster
}

/// What the applications were told, and which messages they sent and received.
struct Told {
    periods: BTreeMap<String, Period>,
    acknowledged: BTreeMap<String, Numbers>,
    received: BTreeMap<String, Numbers>,
}

/// Runs producers of every kind through the fault, and consumers of every kind on one of the topics.
#[track_caller]
fn live_through(java: &Java, cluster: &mut Cluster, fault: Fault) -> Told {
    let nameservers = cluster.nameserver_list();
    for topic in PRODUCERS {
        cluster.create_topic(topic, QUEUES);
    }
    let mut producers = Application::produces(java, &nameservers, RATE, &PRODUCERS);
    let mut consumers = Application::consumes(java, &nameservers, CONSUMED, &CONSUMERS);
    producers.wait_undisturbed();
    consumers.wait_undisturbed();
    fault.strike(cluster);
    let mut periods = producers.wait_undisturbed();
    periods.extend(consumers.wait_undisturbed());
    let acknowledged = producers.stop();
    consumers.wait_total(acknowledged[CONSUMED].len() as u64);
    Told { periods, acknowledged, received: consumers.stop() }
}

/// Strikes the cluster, and checks that nothing is lost and no send fails.
///
/// `unrepeated` sends may fail if a selector chose their queue, because Java's client never repeats those. If a
/// connection breaks, the sends of other modes that are under way on it may fail, too. Java's client may wait out
/// their three seconds on the closed connection, which all threads of a producer share (docs/FAILOVER.md).
#[track_caller]
pub fn nobody_notices(java: &Java, mut cluster: Cluster, fault: Fault, unrepeated: u64) {
    let told = live_through(java, &mut cluster, fault);
    nothing_is_lost(&cluster, &told);
    for mode in PRODUCERS {
        let may_fail = match mode {
            _ if unrepeated == 0 => 0,
            "ordered" => unrepeated,
            _ => most_in_flight(mode),
        };
        assert!(told.periods[mode].failed <= may_fail, "{mode}: {:?}", told.periods[mode]);
    }
}

/// Checks that no acknowledged message is lost, and that consumers got everything. The order has to be kept where the
/// application asked for it.
#[track_caller]
fn nothing_is_lost(cluster: &Cluster, told: &Told) {
    for (mode, period) in &told.periods {
        println!("{mode:8} {period:?}");
    }
    let master = &cluster.brokers[cluster.wait_master()].address;
    for mode in PRODUCERS {
        let stored = stored(master, mode, QUEUES);
        let acknowledged = &told.acknowledged[mode];
        let lost: Vec<_> = acknowledged.difference(&stored.numbers).take(10).collect();
        assert!(lost.is_empty(), "{mode}: acknowledged and not stored: {lost:?}");
        assert!(mode == "oneway" || !acknowledged.is_empty());
        if mode == "ordered" || mode == "sync" {
            assert_eq!(stored.out_of_order_among(acknowledged), 0, "{mode}: {} stored", stored.numbers.len());
        }
        println!(
            "{mode:8} stored {} of {} acknowledged, {} twice",
            stored.numbers.len(),
            acknowledged.len(),
            stored.repeated
        );
    }
    for mode in CONSUMERS {
        let missed: Vec<_> = told.acknowledged[CONSUMED].difference(&told.received[mode]).take(10).collect();
        assert!(missed.is_empty(), "{mode}: acknowledged and not received: {missed:?}");
    }
}

#[test]
fn nobody_notices_a_killed_master_whose_supervisor_restarts_it() {
    let Some(java) = Java::find() else { return };
    // Each thread may have one such send under way when the connection breaks.
    nobody_notices(&java, cluster(true), Fault::KillSupervised, most_in_flight("ordered"));
}

#[test]
fn what_a_producer_repeats_after_a_failover_is_stored_once() {
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec::default().broker_key("deduplicateSends=true");
    // A paused slave stays in the set, so that the master acknowledges nothing more.
    let spec = spec.broker_key("haMaxTimeSlaveNotCatchup=15000").broker_key("controllerHeartBeatTimeoutMills=15000");
    let (mut cluster, modes) = (Cluster::prepare(&spec), ["sync", "async", "batch"]);
    // The producers repeat their sends at the same address, which a supervisor keeps open.
    // The slaves have no supervisor, because a pause would stop only that.
    cluster.brokers[0].supervise();
    cluster.launch_all();
    cluster.wait_whole();
    if cluster.wait_master() != 0 {
        cluster.switch_to(0);
    }
    modes.iter().for_each(|it| cluster.create_topic(it, QUEUES));
    let mut producers = Application::produces(&java, &cluster.nameserver_list(), RATE, &modes);
    producers.wait_undisturbed();
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    let [paused, copying] = [1, 2].map(|step| (master + step) % cluster.brokers.len());
    let log_end =
        |cluster: &Cluster, broker: usize| Some(queries::epochs(&cluster.brokers[broker].address)?.max_offset);
    cluster.brokers[paused].pause();
    let acknowledged_end = wait_for("the master tells its log's end", TIMEOUT, || log_end(&cluster, master));
    wait_until("a slave has sends that get no answer", TIMEOUT, || log_end(&cluster, copying) > Some(acknowledged_end));
    cluster.brokers[master].kill_supervised();
    cluster.brokers[paused].resume();
    cluster.wait_master_after(before.master_epoch);
    producers.wait_undisturbed();
    let repeats = metric(&cluster.brokers[cluster.wait_master()].address, "baton_deduplicated_messages_total");
    assert!(repeats > Some(0.0), "the successor has met no repeat");
    let acknowledged = producers.stop();
    for mode in modes {
        let stored = stored(&cluster.brokers[cluster.wait_master()].address, mode, QUEUES);
        assert_eq!((acknowledged[mode].difference(&stored.numbers).count(), stored.repeated), (0, 0), "{mode}");
    }
}

#[test]
fn nobody_notices_a_switchover() {
    let Some(java) = Java::find() else { return };
    nobody_notices(&java, cluster(false), Fault::Switchover, 0);
}

#[test]
fn nobody_notices_a_rolling_restart() {
    let Some(java) = Java::find() else { return };
    nobody_notices(&java, cluster(true), Fault::RollingRestart, 0);
}
