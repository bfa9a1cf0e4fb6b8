//! Takes the picture in README: three replicas under load, after a failover.

use super::browser::Browser;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries};
use std::path::Path;
use std::time::{Duration, Instant};

/// Long enough to fill the graphs.
const WATCHED: Duration = Duration::from_secs(45);

#[test]
#[ignore = "writes docs/console.png: make picture"]
fn for_the_readme() {
    let mut browser = Browser::start().expect("Chromium");
    let mut cluster = Cluster::prepare(&ClusterSpec::default().broker_key("brokerClusterName=shop"));
    cluster.start_in_order();
    cluster.create_topic("orders", 1);
    let epoch = cluster.wait_whole().master_epoch;
    cluster.brokers[0].kill();
    cluster.wait_master_after(epoch);
    cluster.brokers[0].start();
    let master = cluster.wait_whole().master_address;
    browser.screen(1280, 730, "light");
    browser.open(cluster.nameserver(), "");
    send_and_consume(&master);
    browser.sees("[data-set]", "SyncStateSet {1, 2, 3}");
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/console.png");
    browser.save_picture(&file);
    assert!(file.metadata().expect("the picture").len() < 150_000);
}

/// Sends in waves. One group keeps up, and another one pauses for a while.
fn send_and_consume(master: &str) {
    let mut connection = Connection::open(master, TIMEOUT).expect("the master runs");
    let (began, mut sent, mut groups) = (Instant::now(), 0, [("billing", 0), ("shipping", 0)]);
    while began.elapsed() < WATCHED {
        let seconds = began.elapsed().as_secs_f64();
        let due = (400.0 * seconds + 450.0 * (seconds / 5.0).sin() + 45.0 * (seconds / 1.3).sin()) as i64;
        for _ in sent..due {
            connection.send(queries::send_request("orders", 0, vec![b'x'; 1024])).expect("sent");
        }
        while sent < due {
            assert_eq!(connection.receive(TIMEOUT).expect("an answer").code, queries::OK);
            sent += 1;
        }
        for (group, next) in groups.iter_mut().take(if (18.0..23.0).contains(&seconds) { 1 } else { 2 }) {
            let pull = queries::pull_request(group, "orders", 0, *next, Duration::ZERO);
            *next = queries::pulled(&connection.call(pull, TIMEOUT).expect("an answer")).expect("messages").1;
        }
        std::thread::sleep(Duration::from_millis(25));
    }
}
