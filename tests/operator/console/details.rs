//! What the console's address keeps, and what its pages know as soon as they are opened.

use super::Dev;
use super::api::Api;
use super::browser::Browser;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use serde_json::json;

fn with_orders(count: i32) -> Dev {
    let dev = Dev::start(&[], &[]);
    queries::create_topic(&dev.broker, "orders", 1).expect("an answer");
    (0..count).for_each(|number| _ = dev.ask(queries::send_request("orders", 0, format!("#{number}."))));
    dev
}

#[test]
fn the_address_brings_back_older_rows_and_the_overviews_filter() {
    let Some(mut browser) = Browser::start() else { return };
    let dev = with_orders(30);
    browser.open(&dev.nameserver, "topic?name=orders");
    browser.click("button", "Show older");
    browser.sees("tbody:has(tr:nth-child(30))", "#0.");
    browser.reload();
    browser.sees("tbody:has(tr:nth-child(30))", "#0.");

    browser.open(&dev.nameserver, "?filter=broker");
    browser.types("[aria-label='Filter broker sets']", "broker-z");
    browser.sees(".empty", "No broker set matches");
    browser.reload();
    browser.sees(".empty", "No broker set matches");
    assert_eq!(browser.evaluate("document.querySelector('[type=search]').value"), "broker-z");
}

#[test]
fn the_slowest_group_has_a_name_and_a_lag_and_graphs_begin_with_the_past() {
    let Some(mut browser) = Browser::start() else { return };
    let dev = with_orders(3);
    queries::create_group(&dev.broker, "billing").expect("an answer");
    queries::commit_offset(&dev.broker, "billing", "orders", 0, 1).expect("an answer");
    let (group, topic) =
        (json!({ "call": "group", "group": "billing" }), json!({ "call": "topic", "topic": "orders" }));
    for call in [group, topic] {
        Api::at(&dev.nameserver).until(&call, |it| it["flow"].as_array().is_some_and(|samples| samples.len() >= 4));
    }
    // A line that the page had drawn itself would begin at the right edge, at 100. These begin some 10 s earlier.
    for (view, chart) in [("group?name=billing", "info"), ("topic?name=orders", "good")] {
        browser.open(&dev.nameserver, view);
        let line = format!(".chart.{chart} path.area[d^=M]");
        browser.sees(&line, "");
        let left = browser.evaluate(&format!("document.querySelector({}).getBBox().x", json!(line)));
        assert!(left.as_f64().is_some_and(|it| it < 85.0), "{view} begins at {left}");
    }

    browser.open(&dev.nameserver, "groups");
    wait_until("the list has the group's lag", TIMEOUT, || {
        let lag = browser.evaluate("document.querySelector('tbody td:nth-child(4)')?.textContent");
        lag.as_str().is_some_and(|it| it.starts_with(|first| ('1'..='9').contains(&first)) && it.ends_with('s'))
    });
    browser.open(&dev.nameserver, "");
    browser.sees(".chart.warn a", "billing");
    browser.screen(400, 800, "light");
    let is_on_one_line = "axis => [...axis.children].every(it => it.offsetHeight < 20 && axis.offsetHeight < 20)";
    assert_eq!(
        browser.evaluate(&format!("[...document.querySelectorAll('.axis')].map({is_on_one_line})")),
        json!(vec![true; 5])
    );
}

#[test]
fn an_archive_and_a_topics_storage_are_shown_and_a_refusal_has_no_codes() {
    let Some(mut browser) = Browser::start() else { return };
    let archive = tempfile::tempdir().expect("temporary folder");
    let place = format!("tieredStoreFilePath={}", archive.path().display());
    let keys = ["tieredStorageLevel=NOT_IN_DISK", "tieredStoreGroupCommitTimeout=300", &place, "maxMessageSize=1024"];
    let spec = ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() };
    let cluster = Cluster::start(keys.into_iter().fold(spec, ClusterSpec::broker_key));
    cluster.create_topic("orders", 1);
    browser.open(cluster.nameserver(), "");
    browser.sees("[data-set] p", "can restore up to");
    browser.open(cluster.nameserver(), "topic?name=orders");
    browser.sees(".card:has(> h2):has(dl)", "Storage on broker-a");

    browser.click("button", "Send a test message");
    browser.types("dialog [name=body]", &"x".repeat(2_000));
    browser.click("dialog button", "Send");
    browser.sees("dialog [role=alert]", &format!("{} refuses: ", cluster.brokers[0].address));
    let refusal = browser.evaluate("document.querySelector('dialog [role=alert]').textContent").to_string();
    assert!(!refusal.contains("code ") && !refusal.contains("request "), "{refusal}");
}
