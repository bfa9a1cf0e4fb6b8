//! Runs cases side by side, each with one SDK and with a topic and a group of its own.

use super::two_sets::Site;
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::sdk::{Client, Delivery, Driver, Feature, Fields, Sdk};
use baton_tests::{TIMEOUT, wait_for};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

pub struct Case<'a> {
    pub site: &'a Site,
    pub driver: &'a Arc<Driver>,
    /// Of its topic, its group and its thread.
    pub name: String,
}

pub fn drivers() -> Vec<Arc<Driver>> {
    Sdk::all().into_iter().map(Driver::start).collect()
}

impl Site {
    pub fn run(&self, drivers: &[Arc<Driver>], cases: &[fn(&Case)]) {
        std::thread::scope(|scope| {
            for run in cases {
                for case in drivers.iter().map(|it| Case::new(self, it)) {
                    let thread = std::thread::Builder::new().name(case.name.clone());
                    thread.spawn_scoped(scope, move || run(&case)).expect("a thread");
                }
            }
        });
    }
}

impl<'a> Case<'a> {
    pub fn new(site: &'a Site, driver: &'a Arc<Driver>) -> Case<'a> {
        static CASES: AtomicUsize = AtomicUsize::new(0);
        Case { site, driver, name: format!("{}-{}", driver.library, CASES.fetch_add(1, Ordering::Relaxed)) }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.driver.library.has(feature)
    }

    /// Creates the topic with this `message.type`, and starts a producer.
    #[track_caller]
    pub fn producer(&self, kind: &str) -> Client {
        self.site.create_topic(&self.name, kind);
        self.client("producer", &[])
    }

    pub fn create_group(&self, options: &str) {
        self.site.mqadmin(&format!("updateSubGroup -c {CLUSTER_NAME} -g {} {options}", self.name));
    }

    #[track_caller]
    pub fn client(&self, kind: &str, more: Fields) -> Client {
        self.try_client(kind, more).expect(kind)
    }

    pub fn try_client(&self, kind: &str, more: Fields) -> Result<Client, String> {
        self.driver.client(
            kind,
            self.site.endpoint_for(self.driver),
            &self.name,
            &[&[("group", &*self.name)], more].concat(),
        )
    }
}

/// Lets a simple consumer ask one broker set for one message.
pub fn poll(consumer: &Client, invisible_s: &str) -> Option<Delivery> {
    consumer.run("receive", &[("invisible", invisible_s)]);
    consumer.delivery(Duration::ZERO)
}

/// Lets a simple consumer receive and acknowledge one message.
#[track_caller]
pub fn take(consumer: &Client) -> Delivery {
    let delivery = wait_for("a message comes", TIMEOUT, || poll(consumer, "600"));
    consumer.run("ack", &[("body", &delivery.body)]);
    delivery
}

/// The next message of a push consumer.
#[track_caller]
pub fn pushed(consumer: &Client) -> Delivery {
    consumer.delivery(TIMEOUT).expect("a message comes")
}
