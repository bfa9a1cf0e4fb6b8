//! The console does not look well when the cluster is not, nor ill when it is well.

use super::Dev;
use super::browser::Browser;
use baton_tests::proxy::Mqproxy;
use baton_tests::sdk::Remoting;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};
use proto::code::request;
use proto::remoting::Frame;
use std::sync::mpsc;
use std::time::{Duration, Instant};

#[test]
fn a_message_has_a_timeline_under_an_address_of_its_own() {
    let Some(mut browser) = Browser::start() else { return };
    let dev = Dev::start(&[], &[]);
    browser.open(&dev.nameserver, "topics");
    super::views::send(&mut browser, r#"{"a":1,  "b":2}"#, "order <b>77");
    browser.sees("label", "a space separates keys");
    browser.types("[name=text]", "order <b>77");
    browser.click("button", "Find");
    browser.sees("a", "Show the newest");
    browser.click(".preview button", "");
    browser.sees("dialog pre.stored", r#"{"a":1,  "b":2}"#);
    browser.reload();
    browser.click("dialog a", "What has become of it");
    browser.sees("[data-trace]", "no group reads this topic");

    queries::create_group(&dev.broker, "billing").expect("an answer");
    queries::commit_offset(&dev.broker, "billing", "orders", 0, 0).expect("an answer");
    browser.open(&dev.broker, "trace?topic=orders&text=order+%3Cb%3E77");
    browser.sees("[data-trace]", "key order <b>77");
    browser.sees("[data-group=billing]", "waits, next in its queue; no consumer is connected");
    let give_up = Frame::request(request::CONSUMER_SEND_MSG_BACK).with_ext("group", "billing");
    dev.ask(give_up.with_ext("offset", 0).with_ext("delayLevel", -1));
    browser.sees("[data-group=billing] .badge", "dead letter");
    browser.fits("trace");

    browser.open(&dev.broker, "topic?name=%25DLQ%25billing");
    browser.click(".preview button", "");
    browser.click("dialog button", "Deliver again");
    browser.sees("#toast", "gets a copy");
    browser.click(".preview button", "");
    browser.sees("dialog .notice", "This dead letter was delivered again");
}

#[test]
fn a_lost_answer_and_a_server_that_hangs_are_told() {
    let Some(mut browser) = Browser::start() else { return };
    let mut dev = Dev::start(&[], &[]);
    browser.open(&dev.nameserver, "topics");
    browser.click("button", "Send a test message");
    browser.evaluate(
        "const send = fetch;
         window.fetch = (to, it) => send(to, it).then(got => it.body?.includes('change') ? Promise.reject() : got)",
    );
    browser.types("dialog [name=topic]", "orders");
    browser.types("dialog [name=body]", "once");
    browser.click("dialog button", "Send");
    browser.sees("dialog .notice", "the message may be stored");
    browser.click("dialog button", "Close");
    browser.click("td a", "orders");
    browser.sees(".preview", "once");

    browser.screen(400, 200, "light");
    browser.evaluate("scrollTo(0, 300)");
    dev.process.pause();
    let paused = Instant::now();
    browser.sees("[role=alert]", "This server does not answer");
    println!("the notice took {:?}", paused.elapsed());
    assert!(paused.elapsed() < Duration::from_secs(10), "it does not wait for its call's timeout");
    let is_in_sight = "scrollY > 0 && document.querySelector('[role=alert]').getBoundingClientRect().top >= 0";
    assert_eq!(browser.evaluate(is_in_sight), true);
    dev.process.resume();
    browser.sees("main:not(:has([role=alert]))", "Messages");
}

#[test]
fn a_dead_proxy_silent_controllers_and_a_set_without_a_master_are_warnings() {
    let Some(mut browser) = Browser::start() else { return };
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let master = cluster.wait_master();
    let sent = wire::call(&cluster.brokers[master].address, queries::send_request("orders", 0, "one"), TIMEOUT);
    assert_eq!(sent.expect("an answer").code, queries::OK);
    let proxy = Mqproxy::start(&cluster, &[]);
    browser.open(cluster.nameserver(), "");
    browser.sees("[data-proxy]", "serving");
    drop(proxy);
    browser.sees("[data-proxy] .warn", "gone");

    let leader = cluster.wait_leader();
    for it in [1, 2] {
        cluster.controllers[(leader + it) % 3].kill();
    }
    browser.sees("[data-set] .notice", "A master that fails now is not replaced");
    browser.sees("[data-set] h2:not(:has(.good))", "broker-a");
    cluster.brokers[master].kill();
    browser.sees("[data-replica]:not(:has(progress))", &cluster.brokers[master].address);
    let size = browser.evaluate("document.querySelector('.chart.plain .dim').textContent");
    assert!(size.as_str().is_some_and(|it| it.ends_with("of messages") && !it.starts_with("0 B")), "{size}");
    cluster.brokers[1 - master].kill();
    browser.sees(".chart.plain", "size not known");
}

#[test]
fn figures_that_lack_a_set_say_so_and_a_reset_that_misses_it_fails() {
    let Some(mut browser) = Browser::start() else { return };
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    let controllers = format!("controllerAddr={}", cluster.controller_list());
    let mut other = cluster.prepare_broker("other", "broker-b", &["enableControllerMode=true", &controllers]);
    other.start();
    for broker in [&cluster.brokers[0].address, &other.address] {
        let succeeds = |answer: std::io::Result<Frame>| answer.is_ok_and(|it| it.code == queries::OK);
        wait_until("it has the topic", TIMEOUT, || succeeds(queries::create_topic(broker, "orders", 1)));
        assert!(succeeds(queries::create_group(broker, "billing")));
        assert!(succeeds(queries::commit_offset(broker, "billing", "orders", 0, 0)));
    }
    other.kill();
    wait_until("the route lacks it", TIMEOUT, || queries::route(cluster.nameserver(), "orders", "broker-b").is_none());
    browser.open(cluster.nameserver(), "topic?name=orders&text=order-17");
    browser.sees(".empty", "Nothing found without broker-b");
    browser.open(cluster.nameserver(), "group?name=billing");
    browser.sees(".chart.info", "without broker-b");
    browser.fits("without-a-set");
    browser.click("button", "Reset offset");
    browser.click("dialog label", "the end");
    browser.click("dialog button", "Reset");
    browser.sees("dialog [role=alert]", "broker-b cannot be reached");
}

#[test]
fn the_diagnosis_follows_a_slow_consumer() {
    let (Some(mut browser), Some(java)) = (Browser::start(), Remoting::Java.driver()) else { return };
    let dev = Dev::start(&[], &[]);
    queries::create_topic(&dev.broker, "orders", 4).expect("an answer");
    queries::create_group(&dev.broker, "billing").expect("an answer");
    queries::commit_offset(&dev.broker, "billing", "orders", 0, 0).expect("an answer");
    let send = |number: i32| dev.ask(queries::send_request("orders", number % 4, "slow"));
    (0..1_600).for_each(|it| _ = send(it));
    browser.open(&dev.nameserver, "group?name=billing");
    browser.sees("main", "Nobody is connected as consumer group billing");
    let _consumer = java.client("moody", &dev.nameserver, "orders", &[("group", "billing")]).expect("a consumer");
    let mut diagnosis_says = |wanted: &str| {
        wait_until(wanted, 2 * TIMEOUT, || {
            let text = browser.evaluate("document.querySelector('section.card').innerText").to_string();
            assert!(!text.contains("hangs") && !text.contains("stuck"), "{text}");
            text.contains(wanted).then(|| println!("{text}")).is_some()
        });
    };
    diagnosis_says("the backlog is gone in");
    std::thread::scope(|scope| {
        let (_sends, end) = mpsc::channel::<()>();
        scope.spawn(move || {
            let is_over = || end.recv_timeout(Duration::from_millis(25)) != Err(mpsc::RecvTimeoutError::Timeout);
            (0..).take_while(|_| !is_over()).for_each(|it| _ = send(it));
        });
        diagnosis_says("It works, but too slowly: the backlog grows");
    });
}
