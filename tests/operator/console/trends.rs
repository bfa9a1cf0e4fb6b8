//! The last hour, as a console shows it that is opened afterwards.

use super::api::Api;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};
use serde_json::{Value, json};

fn some(points: &Value, field: &str) -> bool {
    points.as_array().is_some_and(|points| points.iter().any(|point| point[field].as_f64() > Some(0.0)))
}

#[test]
fn rates_latency_and_lag_are_there_when_it_is_opened_and_the_rate_outlives_its_master() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    let master = cluster.wait_master();
    let (address, console) = (cluster.brokers[master].address.clone(), cluster.nameservers[0].address.clone());
    let succeeds = |answer: std::io::Result<proto::remoting::Frame>| answer.is_ok_and(|it| it.code == queries::OK);
    wait_until("the topic exists", TIMEOUT, || succeeds(queries::create_topic(&address, "orders", 1)));
    assert!(succeeds(queries::create_group(&address, "billing")));
    for _ in 0..5 {
        assert!(succeeds(wire::call(&address, queries::send_request("orders", 0, "order"), TIMEOUT)));
    }
    wait_until("they are in the queue", TIMEOUT, || queries::queue_end(&address, "orders", 0) == Some(5));
    assert!(succeeds(queries::commit_offset(&address, "billing", "orders", 0, 1)));

    let (api, trends) = (Api::at(&console), json!({ "call": "trends" }));
    api.until(&trends, |points| ["sent", "sendP99Ms", "lagSeconds"].iter().all(|field| some(points, field)));
    api.until(&json!({ "call": "group", "group": "billing" }), |group| some(&group["trends"], "lagSeconds"));

    // Only the master has known the latency.
    cluster.brokers[master].kill();
    api.until(&trends, |points| some(points, "sent") && !some(points, "sendP99Ms"));
}
