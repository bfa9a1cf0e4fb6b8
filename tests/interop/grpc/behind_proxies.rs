//! The SDKs behind real HTTP/2 proxies, where a connection says nothing about a client.

use super::case::{Case, drivers};
use super::consuming::{in_order_while_slow, renewal};
use super::further_sdks::{HOLDING, RECEIVING, SENDING};
use super::producing::{message_groups, topic_without_a_type};
use super::proxy::Proxy;
use super::two_sets::TwoSets;
use baton_tests::sdk::{Language, Library};
use baton_tests::{TIMEOUT, wait_until};

#[test]
fn an_old_sdk_behind_nginx_gets_each_message_once_and_in_order() {
    let Some(driver) = Library::OldJava.driver() else { return };
    let sets = TwoSets::start(&[]);
    let Some(proxy) = Proxy::nginx(&all_brokers(&sets)) else { return };
    sets.site.behind(&proxy).run(&[driver], &[topic_without_a_type, renewal, in_order_while_slow]);
}

#[test]
#[ignore = "long: make interop-long"]
fn every_sdk_works_behind_nginx() {
    every_sdk_works_behind(Proxy::nginx);
}

#[test]
#[ignore = "long: make interop-long"]
fn every_sdk_works_behind_a_proxy_that_shares_connections() {
    if let Some(proxy) = every_sdk_works_behind(Proxy::haproxy) {
        assert!(proxy.most_clients_on_a_connection() > 1, "HAProxy has shared no connection");
    }
}

#[test]
#[ignore = "long: make interop-long"]
fn one_connection_brings_eighty_clients() {
    const CLIENTS: usize = 80;
    let Some(driver) = Library::Newest(Language::Go).driver() else { return };
    let sets = TwoSets::start(&[]);
    let Some(proxy) = Proxy::haproxy(&[&sets.site.endpoint]) else { return };
    let site = sets.site.behind(&proxy);
    let case = Case::new(&site, &driver);
    site.create_topic(&case.name, "NORMAL");
    let producers = [(); CLIENTS].map(|()| case.client("producer", &[]));
    for producer in &producers {
        producer.send("one", &[]);
    }
    assert_eq!(site.bodies(&case.name).len(), CLIENTS);
    wait_until("HAProxy has logged all on one connection", TIMEOUT, || proxy.most_clients_on_a_connection() == CLIENTS);
}

/// Returns the proxy, if this machine can have it.
fn every_sdk_works_behind(start: fn(&[&str]) -> Option<Proxy>) -> Option<Proxy> {
    let mut drivers = drivers();
    drivers.extend([Library::OldJava, Library::Spring, Library::Rust].into_iter().filter_map(Library::driver));
    let sets = TwoSets::start(&[]);
    let proxy = start(&all_brokers(&sets))?;
    let site = sets.site.behind(&proxy);
    message_groups(&site, &drivers);
    // More clients at once would miss the SDKs' deadlines on a small machine.
    for few in drivers.chunks(4) {
        site.run(few, &SENDING);
        site.run(few, &RECEIVING);
        let with_push: Vec<_> = few.iter().filter(|driver| driver.library != Library::Rust).cloned().collect();
        site.run(&with_push, &HOLDING);
    }
    Some(proxy)
}

/// So the calls of one client come to both masters and to slaves.
fn all_brokers(sets: &TwoSets) -> Vec<&str> {
    sets.cluster.brokers.iter().chain([&sets.second]).map(|broker| broker.address.as_str()).collect()
}
