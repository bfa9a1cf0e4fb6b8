//! The other ways in: one slave for all sets, `mqbroker --enable-proxy`, and `mqproxy`.

use super::case::{Case, drivers, pushed};
use super::consuming::in_order;
use super::producing::{both_protocols, delay_and_recall, message_groups, transactions};
use super::two_sets::TwoSets;
use baton_tests::TIMEOUT;
use baton_tests::cluster::free_port;
use baton_tests::process::{Process, binary};
use std::process::Command;

#[test]
#[ignore = "long: make interop-long"]
fn a_slave_with_enable_proxy_serves_both_sets_on_the_port_of_its_file() {
    let drivers = drivers();
    let (mut sets, port) = (TwoSets::start(&[]), free_port());
    let slave = &mut sets.cluster.brokers[1];
    slave.kill();
    std::fs::write(
        slave.folder.join("rmq-proxy.json"),
        format!(r#"{{"grpcServerPort": {port}, "remotingListenPort": 0}}"#),
    )
    .expect("a file");
    ["--enable-proxy", "-pc", "rmq-proxy.json"].into_iter().for_each(|it| slave.extend_program(it));
    slave.start();
    sets.cluster.wait_whole();
    sets.site.endpoint = format!("127.0.0.1:{port}");
    message_groups(&sets.site, &drivers);
    sets.site.by_host_name().run(&drivers, &[both_protocols, delay_and_recall, transactions, in_order]);
}

#[test]
#[ignore = "long: make interop-long"]
fn clients_of_mqproxy_go_on_when_its_brokers_are_killed() {
    let drivers = drivers();
    let (mut sets, port) = (TwoSets::start(&[]), free_port());
    let file = sets.cluster.folder().join("rmq-proxy.json");
    std::fs::write(
        &file,
        format!(r#"{{"grpcServerPort": {port}, "remotingListenPort": 0, "bindAddress": "127.0.0.1"}}"#),
    )
    .expect("a file");
    let mut command = Command::new(binary("mqproxy"));
    command.args(["-n", sets.cluster.nameserver(), "-pc"]).arg(&file);
    let mut proxy = Process::start("mqproxy", command, &file.with_extension("log"));
    proxy.wait_for_output("startup successfully", TIMEOUT);
    sets.site.endpoint = format!("127.0.0.1:{port}");
    message_groups(&sets.site, &drivers);
    sets.site.run(&drivers, &[both_protocols, transactions]);

    let cases = drivers.iter().map(|it| Case::new(&sets.site, it));
    let clients: Vec<_> = cases.map(|it| (it.producer("NORMAL"), it.client("push", &[]))).collect();
    let all_deliver = |body: &str| {
        for (producer, _) in &clients {
            producer.send(body, &[]);
        }
        for (_, consumer) in &clients {
            while pushed(consumer).body != body {}
        }
    };
    all_deliver("before");
    // Each connection has gone to one of the two masters.
    sets.second.kill();
    all_deliver("without the second set");
    sets.cluster.brokers[0].kill();
    all_deliver("with a new master");
}
