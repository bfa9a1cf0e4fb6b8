//! Measures what the SDKs experience when brokers fail, for the table in docs/BENCHMARKS.md. `make failover` runs it.
//!
//! All SDKs run at once on one cluster. `ROW=sdk` selects all of these rows, and `ROW=sdk-kill` one.

use super::case::drivers;
use crate::figures::{median_and_worst, runs};
use crate::nobody_notices::Fault;
use baton_tests::application::{Period, number_of, stored};
use baton_tests::sdk::{Client, Driver, Senders};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT};
use std::sync::Arc;
use std::time::Duration;

const QUEUES: i32 = 4;
const THREADS: usize = 2;
const REST: Duration = Duration::from_millis(40);
const ROWS: [(&str, Fault); 4] = [
    ("sdk-kill", Fault::Kill),
    ("sdk-switchover", Fault::Switchover),
    ("sdk-rolling", Fault::RollingRestart),
    ("sdk-hang", Fault::Hang),
];

#[test]
#[ignore = "a measurement: make failover"]
fn failover_figures() {
    let wanted = std::env::var("ROW").unwrap_or_default();
    let rows = ROWS.iter().filter(|it| it.0.starts_with(&wanted));
    let lines: Vec<_> = rows.flat_map(|it| measure(it.1)).collect();
    if lines.is_empty() {
        return assert!(!wanted.starts_with("sdk"), "ROW={wanted}: want one of {:?}", ROWS.map(|it| it.0));
    }
    println!(
        "\n| SDK | fault | runs | failed sends, median / worst | longest gap ms, median / worst | lost | \
         not received | out of order | stored twice |\n|---|---|---|---|---|---|---|---|---|\n{}",
        lines.join("\n")
    );
}

fn measure(fault: Fault) -> Vec<String> {
    let (drivers, mut cluster) = (drivers(), Cluster::start(ClusterSpec::default()));
    let mut applications: Vec<_> = drivers.iter().map(|it| Application::start(it, &cluster)).collect();
    let replicas = cluster.brokers.len();
    for run in 0..if fault == Fault::Hang { runs().min(replicas) } else { runs() } {
        // An SDK stays with one replica, so each has to be struck as master.
        if fault != Fault::Switchover && cluster.wait_master() != run % replicas {
            cluster.switch_to(run % replicas);
        }
        // The time between two faults. Its failed sends count too.
        std::thread::sleep(SECOND);
        for it in &mut applications {
            it.periods.push(Period { longest_gap: Duration::ZERO, ..it.senders.mark() });
        }
        fault.strike(&mut cluster);
        for it in &mut applications {
            it.periods[run].add(it.senders.mark());
            println!("{fault:?} {run} {}: {:?}", it.topic, it.periods[run]);
        }
    }
    let master = &cluster.brokers[cluster.wait_master()].address;
    applications.into_iter().map(|it| it.line(fault, master)).collect()
}

/// A producer and a push consumer of one SDK.
struct Application {
    topic: String,
    senders: Senders,
    consumer: Client,
    /// One for each run.
    periods: Vec<Period>,
}

impl Application {
    fn start(driver: &Arc<Driver>, cluster: &Cluster) -> Application {
        let topic = driver.library.to_string();
        cluster.create_mixed_topic(&topic, QUEUES);
        let client = |kind| driver.client(kind, &cluster.broker_list(), &topic, &[("group", &topic)]).expect(kind);
        let (consumer, producer) = (client("push"), client("producer"));
        // The consumer has begun when it has this message, of a thread that does not exist.
        producer.send(&format!("{THREADS}:0:"), &[]);
        consumer.delivery(TIMEOUT).expect("the consumer begins");
        Application { senders: Senders::start(producer, THREADS, REST), topic, consumer, periods: Vec::new() }
    }

    fn line(self, fault: Fault, master: &str) -> String {
        let Application { topic, senders, consumer, periods } = self;
        let (acknowledged, stored) = (senders.stop(), stored(master, &topic, QUEUES));
        let lost = acknowledged.difference(&stored.numbers).count();
        let out_of_order = Senders::out_of_order(&acknowledged, &stored);
        let mut awaited = acknowledged;
        while !awaited.is_empty()
            && let Some(delivery) = consumer.delivery(TIMEOUT)
        {
            awaited.remove(&number_of(delivery.body.as_bytes()));
        }
        let failed = median_and_worst(periods.iter().map(|it| it.failed));
        let gap = median_and_worst(periods.iter().map(|it| it.longest_gap.as_millis() as u64));
        let (runs, missed, twice) = (periods.len(), awaited.len(), stored.repeated);
        format!("| {topic} | {fault:?} | {runs} | {failed} | {gap} | {lost} | {missed} | {out_of_order} | {twice} |")
    }
}
