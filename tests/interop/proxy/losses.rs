//! Applications that keep sending and consuming while a host or a proxy is lost. HAProxy and keepalived run with the
//! files of `conf/proxy`.

use crate::host_loss::account::{Harm, Run};
use crate::host_loss::clients::{self, Entrance, GO_REMOTING, JAVA_GRPC, JAVA_REMOTING, Kind, NODE_GRPC};
use crate::host_loss::flow::{ARRIVAL, Flow, REST, finish, wait_steady};
use crate::host_loss::hosts::{HOSTS, Hosts, Loss};
use baton_tests::cluster::{BROKER_SET, free_port, free_proxy_port};
use baton_tests::netns::CLIENT;
use baton_tests::process::{Process, binary};
use baton_tests::proxy::Mqproxy;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, debian, http, queries, wait_for, wait_until};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The proxy's default ports, which the files in `conf/proxy` name.
const PORTS: [u16; 2] = [8080, 8081];

#[test]
fn no_send_fails_and_nothing_is_lost_or_repeated_when_the_masters_host_goes_silent() {
    let Some(mut hosts) = Hosts::start() else { return };
    // With this hold and the producers' timeout a slow machine fails no send. One that the proxy forgets still fails.
    let proxy = Mqproxy::start(&hosts.cluster, &["forwardHoldMillis=25000"]);
    let kinds = [&JAVA_REMOTING[..], &[NODE_GRPC]].concat();
    let flows = clients::start(&hosts.cluster, &Entrance::through(&proxy), &kinds, &[("timeout", "30")]);
    wait_steady(&flows);
    let host = hosts.settle(Loss::Master);
    let moves = proxy.counter("moves");
    let run = live_through(&flows, || hosts.lose(host));
    for (client, harm) in harms(flows, &[run], &hosts.cluster) {
        assert_eq!(harm, Harm::default(), "{client}");
    }
    assert!(proxy.counter("moves") > moves);
}

#[test]
#[ignore = "long: make interop-long"]
fn applications_go_on_when_a_proxy_behind_haproxy_is_killed() {
    let Some(mut haproxy) = debian::haproxy() else { return };
    let cluster = Cluster::start(ClusterSpec::one_controller());
    let [remoting, grpc] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let ports = [(); 2].map(|()| [free_proxy_port(), free_port()]);
    let keys = [&format!("remotingAccessAddr={remoting}"), "trustedProxies=127.0.0.1/32"];
    let start = |ports| Mqproxy::start_on_ports("127.0.0.1", ports, &cluster, &keys);
    let mut proxies = ports.map(start);
    let addresses = [
        ("10.0.0.100:8080", &remoting),
        ("10.0.0.100:8081", &grpc),
        ("10.0.0.11:8080", &proxies[0].remoting),
        ("10.0.0.11:8081", &proxies[0].grpc),
        ("10.0.0.12:8080", &proxies[1].remoting),
        ("10.0.0.12:8081", &proxies[1].grpc),
    ];
    haproxy.args(["-db", "-f"]).arg(adapted("haproxy.cfg", &addresses, cluster.folder()));
    let mut haproxy = Process::start("haproxy", haproxy, &cluster.folder().join("haproxy.log"));
    wait_ready(&mut haproxy, &remoting);
    cluster.create_topic("routed", 1);
    let routed = wait_for("a route", TIMEOUT, || queries::master_address(&remoting, "routed", BROKER_SET));
    assert_eq!(routed, remoting, "no client goes past HAProxy");
    let flows = clients::start(
        &cluster,
        &Entrance { name: "balanced".into(), nameservers: remoting, grpc, rest: REST },
        &kinds(),
        &[],
    );
    wait_steady(&flows);

    // After the first kill all clients are at the second proxy. So the second kill strikes every one of them.
    let first = live_through(&flows, || proxies[0].process.kill());
    proxies[0] = start(ports[0]);
    for backend in ["remoting", "grpc"] {
        haproxy.wait_for_output(&format!("Server {backend}/proxy-1 is UP"), TIMEOUT);
    }
    let second = live_through(&flows, || proxies[1].process.kill());
    assert_nothing_is_lost(flows, &[first, second], &cluster);
}

#[test]
#[ignore = "long: make interop-long"]
fn applications_go_on_when_the_host_with_the_address_of_keepalived_goes_silent() {
    let Some(keepalived) = debian::keepalived() else { return };
    let Some(mut hosts) = Hosts::start() else { return };
    let network = hosts.network.clone();
    let folder = hosts.cluster.folder().to_owned();
    let (subnet, _) = network.ip(CLIENT).rsplit_once('.').expect("an IPv4 address");
    let shared_ip = format!("{subnet}.100");
    let config = adapted("keepalived.cfg", &[("10.0.0.100", &shared_ip)], &folder);
    let mut proxies = HOSTS
        .map(|host| Mqproxy::run(network.command(host, &binary("mqproxy")), network.ip(host), PORTS, &hosts.cluster));
    let mut daemons = HOSTS.map(|host| {
        let mut command = network.command(host, Path::new(keepalived.get_program()));
        command.envs(keepalived.get_envs().filter_map(|(key, value)| Some((key, value?))));
        command.args(["--dont-fork", "--log-console", "--no-syslog", "--vrrp", "--use-file"]).arg(&config);
        for option in ["pid", "vrrp_pid"] {
            command.arg(format!("--{option}")).arg(folder.join(format!("{host}.{option}")));
        }
        Process::start("keepalived", command, &folder.join(format!("keepalived-{host}.log")))
    });
    let [nameservers, grpc] = PORTS.map(|port| format!("{shared_ip}:{port}"));
    wait_ready(&mut daemons[0], &nameservers);
    let flows = clients::start(
        &hosts.cluster,
        &Entrance { name: "moved".into(), nameservers, grpc, rest: REST },
        &kinds(),
        &[],
    );
    wait_steady(&flows);

    // The worst case: the address and the master go together.
    let has_address = |host: &usize| {
        let mut addresses = network.command(HOSTS[*host], Path::new("ip"));
        String::from_utf8_lossy(&addresses.arg("address").output().expect("ip runs").stdout).contains(&shared_ip)
    };
    let host = wait_for("a host has the address", TIMEOUT, || (0..HOSTS.len()).find(has_address));
    if hosts.cluster.wait_master() != host {
        hosts.cluster.switch_to(host);
    }
    hosts.settle(Loss::Master);
    let run = live_through(&flows, || {
        hosts.lose(host);
        daemons[host].kill();
        proxies[host].process.kill();
    });
    assert_nothing_is_lost(flows, &[run], &hosts.cluster);
}

fn kinds() -> Vec<Kind> {
    [&JAVA_REMOTING[..], &[GO_REMOTING, JAVA_GRPC]].concat()
}

/// Copies a file of `conf/proxy` into `folder`, with the test's addresses in place of the examples.
fn adapted(file: &str, addresses: &[(&str, &String)], folder: &Path) -> PathBuf {
    let original = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("conf").join("proxy").join(file);
    let mut text = std::fs::read_to_string(original).expect("a file of conf/proxy");
    for (example, address) in addresses {
        assert!(text.contains(example), "{file} names {example}");
        text = text.replace(example, address);
    }
    let copy = folder.join(file);
    std::fs::write(&copy, text).expect("a file");
    copy
}

fn wait_ready(balancer: &mut Process, address: &str) {
    wait_until("a proxy answers at the shared address", TIMEOUT, || {
        assert!(balancer.has_ended().is_none(), "{} has ended:\n{}", balancer.name, balancer.output());
        http::status(address, "/health/ready") == 200
    });
}

/// Waits until all flows work again after the fault.
fn live_through(flows: &[Flow], fault: impl FnOnce()) -> Run {
    // The sends that are under way count too.
    let start = Instant::now();
    wait_steady(flows);
    let struck = Instant::now();
    fault();
    wait_steady(flows);
    let end = Instant::now();
    Run { outage: struck..end, whole: start..end }
}

/// Ends the flows, and prints what each client went through in each run.
fn harms(flows: Vec<Flow>, runs: &[Run], cluster: &Cluster) -> Vec<(&'static str, Harm)> {
    let accounts = finish(flows, runs[0].whole.start, ARRIVAL, cluster);
    let mut harms = Vec::new();
    for run in runs {
        for account in &accounts {
            let figures = account.figures(run);
            println!("{}: {figures:.2?}, first failure: {:?}", account.name, account.first_failure(run));
            harms.push((account.name, figures.harm));
        }
    }
    harms
}

/// A proxy takes its open requests with it. So a send may fail, or be stored again by the client's own next attempt.
fn assert_nothing_is_lost(flows: Vec<Flow>, runs: &[Run], cluster: &Cluster) {
    for (client, harm) in harms(flows, runs, cluster) {
        assert_eq!((harm.lost, harm.not_received, harm.out_of_order), (0, 0, 0), "{client}");
    }
}
