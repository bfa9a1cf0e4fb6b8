//! A producer of RocketMQ's gRPC SDK for Java, with default settings. It runs through all faults.

use baton_tests::Cluster;
use baton_tests::application::stored;
use baton_tests::sdk::{Driver, Language, Sdk, Senders};
use std::time::Duration;

const TOPIC: &str = "grpc";
const QUEUES: i32 = 4;
const THREADS: usize = 4;
const REST: Duration = Duration::from_millis(100);

pub struct SdkProducer(Senders);

impl SdkProducer {
    pub fn start(cluster: &Cluster) -> Option<SdkProducer> {
        let driver = Driver::start(Sdk::find(Language::Java)?);
        cluster.create_mixed_topic(TOPIC, QUEUES);
        let producer = driver.client("producer", &cluster.broker_list(), TOPIC, &[]).expect("a producer");
        Some(SdkProducer(Senders::start(producer, THREADS, REST)))
    }

    /// Returns a line about what happened to it. Panics if an acknowledged message is missing or out of order.
    pub fn verify(self, cluster: &Cluster) -> String {
        let (period, acknowledged) = (self.0.mark(), self.0.stop());
        let stored = stored(&cluster.brokers[cluster.wait_master()].address, TOPIC, QUEUES);
        let lost: Vec<_> = acknowledged.difference(&stored.numbers).take(10).collect();
        assert!(lost.is_empty(), "the gRPC producer: acknowledged and not stored: {lost:?} and maybe more");
        assert_eq!(Senders::out_of_order(&acknowledged, &stored), 0, "the gRPC producer: stored out of order");
        format!(
            "the gRPC producer: {} acknowledged, {} failed, {} stored twice, {:.1?} at most without one",
            period.done, period.failed, stored.repeated, period.longest_gap
        )
    }
}
