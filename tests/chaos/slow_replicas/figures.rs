//! Measures sends and failovers in three zones, each with a broker, a nameserver and its controller: `make zones`.
//!
//! The load and its proxy are near to all zones, so the figures have only what the servers add.

use super::wait_members;
use baton_tests::cluster::ControllerForm;
use baton_tests::process::binary;
use baton_tests::proxy::Mqproxy;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, wait_until};
use std::process::Command;
use std::time::Instant;

const SMALL: &str = "--producers 1 --inflight 1 --duration 5s";
const LARGE: &str = "--producers 4 --inflight 16 --size 65536 --duration 5s";

struct Zones {
    proxy: Mqproxy,
    cluster: Cluster,
}

/// What `mqbench` has measured.
#[derive(serde::Deserialize)]
struct Sends {
    p50_us: f64,
    mb_per_s: f64,
    errors: u64,
    longest_ack_gap_ms: f64,
}

impl Zones {
    /// The first zone has the master.
    fn start() -> Option<Zones> {
        let spec = ClusterSpec { adaptive_heartbeats: true, ..ClusterSpec::of(ControllerForm::InNameservers) };
        let mut cluster = Cluster::prepare(&spec.broker_key("mappedFileSizeCommitLog=1073741824").on_a_network()?);
        for (zone, broker) in cluster.brokers.iter().enumerate() {
            broker.set_keys(&[&format!("brokerZone=zone-{zone}")]);
        }
        cluster.start_in_order();
        cluster.wait_whole();
        cluster.create_topic_everywhere("orders", 8);
        Some(Zones { proxy: Mqproxy::start(&cluster, &[]), cluster })
    }

    fn hosts(&self, zone: usize) -> [&str; 2] {
        [&self.cluster.brokers[zone].name, &self.cluster.controllers[zone].name]
    }

    /// The first zone is `far` ms from the two others, which are `near` ms from each other.
    fn set_round_trips(&self, near: u8, far: u8) {
        let network = self.cluster.network().expect("it is on one");
        for (one, other, ms) in [(0, 1, far), (0, 2, far), (1, 2, near)] {
            network.set_round_trip(&self.hosts(one), &self.hosts(other), ms).expect("a TAP device");
        }
    }

    fn send(&self, options: &str) -> Sends {
        let mut mqbench = Command::new(binary("mqbench"));
        mqbench.args(["send", "--json", "-t", "orders", "-n", &self.proxy.remoting]).args(options.split(' '));
        let run = mqbench.output().expect("mqbench starts");
        serde_json::from_slice(&run.stdout).unwrap_or_else(|_| panic!("{run:?}"))
    }

    fn print_sends(&self, distances: &str) {
        let (small, large) = (self.send(SMALL), self.send(LARGE));
        let (p50, errors) = (small.p50_us / 1e3, small.errors + large.errors);
        println!("{distances}: p50 {p50:.1} ms; 64 KiB at {:.0} MiB/s; {errors} sends failed", large.mb_per_s);
    }

    /// Takes the master's zone off the network for some seconds, under load.
    fn print_loss_of_zone(&self) {
        self.cluster.wait_whole();
        let (zone, network) = (self.cluster.wait_master(), self.cluster.network().expect("it is on one"));
        let which = if self.cluster.wait_leader() == zone { "master and leader" } else { "the master" };
        let sends = std::thread::scope(|scope| {
            let (network, hosts) = (&network, self.hosts(zone));
            scope.spawn(move || {
                std::thread::sleep(3 * SECOND);
                hosts.into_iter().for_each(|host| network.unplug(host));
            });
            self.send("--producers 8 --inflight 1 --duration 8s")
        });
        println!("the zone of {which} is lost: gap {:.0} ms; {} sends failed", sends.longest_ack_gap_ms, sends.errors);
        self.hosts(zone).into_iter().for_each(|host| network.plug_in(host));
    }
}

#[test]
#[ignore = "a measurement: make zones"]
fn zone_figures() {
    let Some(zones) = Zones::start() else { return };
    zones.print_sends("without distance");
    zones.set_round_trips(0, 0);
    zones.print_sends("0, 0 and 0 ms");
    zones.set_round_trips(2, 30);
    let began = Instant::now();
    wait_until("the far replica is a spare", TIMEOUT, || {
        zones.send("--producers 1 --inflight 1 --duration 1s");
        zones.cluster.replicas().is_some_and(|set| set.in_sync.len() == 2)
    });
    println!("the far master is a spare after {} s", began.elapsed().as_secs());
    wait_members(&zones.cluster, &[1, 2]);
    zones.print_sends("2, 30 and 30 ms");
    drop(zones);

    let zones = Zones::start().expect("a network, as before");
    zones.set_round_trips(30, 30);
    let minutes = std::env::var("MINUTES").unwrap_or("10".to_owned());
    let before = (zones.cluster.wait_whole().master_epoch, zones.cluster.wait_leader());
    let sends = zones.send(&format!("--rate 200 --duration {minutes}m"));
    let after = (zones.cluster.wait_whole().master_epoch, zones.cluster.wait_leader());
    println!("{minutes} minutes: epoch and leader were {before:?}, and are {after:?}; {} sends failed", sends.errors);
    // Not earlier, because TCP's congestion control may remember the shorter distance for ten seconds.
    zones.print_sends("30, 30 and 30 ms");
    for _ in 0..5 {
        // The fourth election within a minute takes longer on purpose.
        zones.send("--rate 200 --duration 15s");
        zones.print_loss_of_zone();
    }
}
