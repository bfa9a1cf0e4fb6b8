//! Measures what applications go through when a whole host goes silent, with `mqproxy` beside them and without.
//! `make failover ROW=host` runs it.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `RUNS` | how often each kind of host is lost | 5 |
//! | `DIRECT_RUNS` | in how many of these the clients without a proxy take part, which makes a run long | 3 |
//! | `CASE` | some of `master,slave,leader,rocketmq,cost` | all |
//! | `CLIENT` | a part of the clients' names, such as `remoting` or `Go` | all |
//!
//! One cluster serves all runs, and so do Baton's client and those behind the proxy. The others start anew for each
//! run, because some never recover. In three runs a gRPC SDK is given each replica once as its first endpoint, in the
//! third run the one that is lost. A remoting client asks for its route every 30 s from its start on, so its gap
//! depends on the few seconds between its start and the loss.

pub mod account;
pub mod clients;
mod cost;
pub mod flow;
pub mod hosts;
mod own_client;
mod tables;

use account::Run;
use baton_tests::java::Java;
use baton_tests::proxy::Mqproxy;
use baton_tests::{SECOND, TIMEOUT};
use clients::{Entrance, GO_GRPC, GO_REMOTING, JAVA_GRPC, JAVA_REMOTING, JAVA_TUNED, Kind, NODE_GRPC, PYTHON_GRPC};
use flow::{ARRIVAL, Flow, finish, unsteady, wait_steady};
use hosts::{Hosts, Loss};
use std::time::{Duration, Instant};
use tables::{Row, Way};

const LOSSES: [(Loss, &str); 3] = [(Loss::Master, "master"), (Loss::Slave, "slave"), (Loss::MasterAndLeader, "leader")];
/// A host stays silent for longer than the clients' timeout of 3 s, so that what hangs comes to light.
const SHORTEST_OUTAGE: Duration = SECOND.saturating_mul(4);
/// A client that does not work again by then is given up, and this is its gap.
const LONGEST_OUTAGE: Duration = TIMEOUT;

#[test]
#[ignore = "a measurement: make failover ROW=host"]
fn failover_figures() {
    if variable("ROW").as_deref() != Some("host") {
        return;
    }
    let all_cases = ["master", "slave", "leader", "rocketmq", "cost"];
    let cases = variable("CASE").unwrap_or_else(|| all_cases.join(","));
    let cases: Vec<_> = cases.split(',').collect();
    assert!(cases.iter().all(|case| all_cases.contains(case)), "CASE: want some of {all_cases:?}");
    let mut kinds =
        [&JAVA_REMOTING[..], &[JAVA_TUNED, GO_REMOTING, JAVA_GRPC, GO_GRPC, PYTHON_GRPC, NODE_GRPC]].concat();
    kinds.retain(|kind| kind.name.contains(&variable("CLIENT").unwrap_or_default()));
    assert!(!kinds.is_empty(), "CLIENT is in no client's name");

    let losses: Vec<_> = LOSSES.iter().filter(|(_, case)| cases.contains(case)).map(|(loss, _)| *loss).collect();
    let mut all = Vec::new();
    if !losses.is_empty() {
        measure(&losses, &kinds, &mut all);
    }
    if cases.contains(&"rocketmq") {
        measure_rocketmq(&kinds, &mut all);
    }
    if !all.is_empty() {
        tables::print_figures(&all);
        println!("\nA client is given up after {LONGEST_OUTAGE:?}, and with RocketMQ's servers after twice that.");
        tables::print_targets(&all);
    }
    if cases.contains(&"cost") {
        println!("{}", cost::measure());
    }
}

fn measure(losses: &[Loss], kinds: &[Kind], rows: &mut Vec<Row>) {
    let Some(mut hosts) = Hosts::start() else { return };
    let proxy = Mqproxy::start(&hosts.cluster, &[]);
    let unchanged: Vec<_> = kinds.iter().copied().filter(|kind| kind.settings.is_empty()).collect();
    let proxied = clients::start(&hosts.cluster, &Entrance::through(&proxy), &unchanged, &[]);
    let own = vec![clients::start_own(&hosts.cluster)];
    wait_steady(proxied.iter().chain(&own));

    let start = Instant::now();
    let mut runs = Vec::new();
    for (round, &loss) in (1..=number("RUNS", 5)).flat_map(|round| losses.iter().map(move |loss| (round, loss))) {
        let begun = Instant::now();
        let mut direct = Vec::new();
        if round <= number("DIRECT_RUNS", 3) {
            let entrance = Entrance::direct(format!("{loss:?}-{round}"), &hosts.cluster, hosts.settle(loss) + round);
            direct = clients::start(&hosts.cluster, &entrance, kinds, &[]);
            wait_steady(&direct);
        }
        let flows: Vec<_> = proxied.iter().chain(&own).chain(&direct).collect();
        let (host, run) = lose(&mut hosts, loss, &flows, LONGEST_OUTAGE);
        hosts.bring_back(host);
        let accounts = finish(direct, run.whole.start, SHORTEST_OUTAGE, &hosts.cluster);
        tables::add(rows, Way::Direct, &accounts, loss, &run);
        report(&unsteady(&Vec::from_iter(proxied.iter().chain(&own)), Instant::now(), LONGEST_OUTAGE));
        runs.push((loss, Run { whole: begun..Instant::now(), ..run }));
        println!("After {:.0?}: {loss:?} {round}, host {host}; {}", start.elapsed(), proxy.counters());
    }
    for (way, flows) in [(Way::Direct, own), (Way::Proxy, proxied)] {
        let accounts = finish(flows, start, ARRIVAL, &hosts.cluster);
        runs.iter().for_each(|(loss, run)| tables::add(rows, way, &accounts, *loss, run));
    }
}

/// Loses the master's host once. RocketMQ's brokers serve no gRPC, so only the remoting clients take part.
fn measure_rocketmq(kinds: &[Kind], rows: &mut Vec<Row>) {
    let Some(java) = Java::find() else { return };
    let Some(mut hosts) = Hosts::of_rocketmq(&java) else { return };
    let kinds: Vec<_> = kinds.iter().copied().filter(Kind::is_remoting).collect();
    let entrance = Entrance::direct("direct".into(), &hosts.cluster, 0);
    let mut flows = clients::start(&hosts.cluster, &entrance, &kinds, &[]);
    flows.push(clients::start_own(&hosts.cluster));
    wait_steady(&flows);
    let (_, run) = lose(&mut hosts, Loss::Master, &Vec::from_iter(&flows), 2 * LONGEST_OUTAGE);
    tables::add(rows, Way::RocketMq, &finish(flows, run.whole.start, ARRIVAL, &hosts.cluster), Loss::Master, &run);
}

/// Loses a host, and waits `within` until the clients work without it. Returns the host too.
fn lose(hosts: &mut Hosts, loss: Loss, flows: &[&Flow], within: Duration) -> (usize, Run) {
    let start = Instant::now();
    let host = hosts.settle(loss);
    let lost = Instant::now();
    hosts.lose(host);
    report(&unsteady(flows, lost + SHORTEST_OUTAGE, within));
    let end = Instant::now();
    (host, Run { outage: lost..end, whole: start..end })
}

fn report(given_up: &[String]) {
    given_up.iter().for_each(|client| println!("Given up: {client:.200}"));
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn number(name: &str, default: usize) -> usize {
    variable(name).map_or(default, |value| value.parse().unwrap_or_else(|_| panic!("{name} is a number")))
}
