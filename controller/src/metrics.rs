//! Builds `/metrics` of a controller. Metrics that RocketMQ has too keep its names. The names of others begin with
//! `baton_`.
//!
//! `role` has the value that RocketMQ documents (leader 3, follower 2, candidate 1), not the one its code reports.

pub(crate) mod page;

use crate::liveness::InquiryResult;
use crate::raft::metrics::RaftMetrics;
use crate::replicas::{Cause, Outcome, Refusal, RoleChange};
use node::metrics::{Counters, Labels, Latencies, Registry, as_micros, micros, seconds};
use prometheus_client::metrics::counter::Counter;
use proto::code::request;
use std::time::Duration;

/// Counters and latencies of requests, elections and failovers.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    requests: Counters,
    request_latency: Latencies,
    elections: Counters,
    unclean: Counters,
    suspicions: Counters,
    failover: Latencies,
}

impl Metrics {
    /// `constant` labels are on every sample, as in RocketMQ.
    pub(crate) fn new(constant: &[(&'static str, String)], raft: &RaftMetrics) -> Metrics {
        let labels = constant.iter().map(|(k, v)| ((*k).into(), v.clone().into()));
        let mut it = Metrics {
            registry: Registry::with_labels(labels),
            requests: Counters::default(),
            request_latency: Latencies::new_with_constructor(micros),
            elections: Counters::default(),
            unclean: Counters::default(),
            suspicions: Counters::default(),
            failover: Latencies::new_with_constructor(seconds),
        };
        let Metrics { registry, requests, request_latency, elections, unclean, suspicions, failover } = &mut it;
        registry.register("request", "Requests answered", requests.clone());
        registry.register("request_latency_microseconds", "Time to answer a request", request_latency.clone());
        registry.register("election", "Elections decided while this controller led", elections.clone());
        registry.register("baton_unclean_elections", "Masters from outside the SyncStateSet", unclean.clone());
        let help = "Changes of a master by phase: silent, detected_to_proposed, proposed_to_committed, \
                    committed_to_heard (the new master's first heartbeat at its epoch)";
        registry.register("baton_failover_duration_seconds", help, failover.clone());
        registry.register("baton_suspicions", "Overdue masters, by what their witnesses said", suspicions.clone());
        raft.register(registry);
        for result in [InquiryResult::Heard, InquiryResult::Silent, InquiryResult::Unknown] {
            it.suspicions_with(result);
        }
        it
    }

    pub(crate) fn suspicions_with(&self, result: InquiryResult) -> Counter {
        let result = match result {
            InquiryResult::Heard => "heard",
            InquiryResult::Silent => "silent",
            InquiryResult::Unknown => "unknown",
        };
        self.suspicions.get_or_create(&vec![("result", result.to_owned())]).clone()
    }

    pub(crate) fn answered(&self, code: i32, status: &str, took: Duration) {
        let kind = ("request_type", request_type(code));
        let labels: Labels = vec![kind.clone(), ("request_handle_status", status.to_owned())];
        self.requests.get_or_create(&labels).inc();
        self.request_latency.get_or_create(&vec![kind]).observe(as_micros(took));
    }

    /// Counts the result of an election. Other outcomes are ignored.
    pub(crate) fn elected(&self, broker_set: &str, outcome: &Outcome) {
        let (result, cluster) = match outcome {
            Outcome::Elected(it, _) => ("new_master_elected", it.cluster.as_str()),
            Outcome::MasterStillAlive(it) => ("keep_current_master", it.cluster.as_str()),
            Outcome::Refused(Refusal::NobodyElectable | Refusal::ElectFailed(_)) => ("no_master_elected", ""),
            _ => return,
        };
        self.elections_of(cluster, broker_set, result).inc();
    }

    /// Shows the counters of a set from 0 on. Otherwise Prometheus' `increase` misses their first event.
    fn show(&self, cluster: &str, broker_set: &str) {
        self.unclean_of(broker_set);
        self.elections_of(cluster, broker_set, "new_master_elected");
        self.elections_of(cluster, broker_set, "keep_current_master");
        self.elections_of("", broker_set, "no_master_elected");
    }

    fn elections_of(&self, cluster: &str, broker_set: &str, result: &str) -> Counter {
        let labels = [("cluster", cluster), ("broker_set", broker_set), ("election_result", result)];
        self.elections.get_or_create(&labels.map(|(key, value)| (key, value.to_owned())).into()).clone()
    }

    /// The counter of a set's unclean elections. It is created if there is none yet.
    fn unclean_of(&self, broker_set: &str) -> Counter {
        self.unclean.get_or_create(&vec![("broker_set", broker_set.to_owned())]).clone()
    }

    /// Counts a change of master that was committed while this controller led.
    pub(crate) fn changed(&self, broker_set: &str, change: &RoleChange, committed_ms: i64) {
        if change.is_unclean() {
            self.unclean_of(broker_set).inc();
        }
        if change.from.is_none() || change.to.is_none() {
            return;
        }
        if let Cause::HeartbeatExpired { silent_ms } = change.cause {
            self.phase("silent", silent_ms as i64);
        }
        self.phase("detected_to_proposed", change.proposed_ms - change.detected_ms);
        self.phase("proposed_to_committed", committed_ms - change.proposed_ms);
    }

    pub(crate) fn phase(&self, phase: &str, ms: i64) {
        let took = Duration::from_millis(ms.max(0) as u64).as_secs_f64();
        self.failover.get_or_create(&vec![("phase", phase.to_owned())]).observe(took);
    }
}

/// The label of a request. It is RocketMQ's (`ControllerRequestCode`), or has the number of one of Baton's own
/// requests.
fn request_type(code: i32) -> String {
    let name = match code {
        request::CONTROLLER_ALTER_SYNC_STATE_SET => "CONTROLLER_ALTER_SYNC_STATE_SET",
        request::CONTROLLER_ELECT_MASTER => "CONTROLLER_ELECT_MASTER",
        request::CONTROLLER_REGISTER_BROKER => "CONTROLLER_REGISTER_BROKER",
        request::CONTROLLER_GET_REPLICA_INFO => "CONTROLLER_GET_REPLICA_INFO",
        request::CONTROLLER_GET_METADATA_INFO => "CONTROLLER_GET_METADATA_INFO",
        request::CONTROLLER_GET_SYNC_STATE_DATA => "CONTROLLER_GET_SYNC_STATE_DATA",
        request::BROKER_HEARTBEAT => "CONTROLLER_BROKER_HEARTBEAT",
        request::UPDATE_CONTROLLER_CONFIG => "CONTROLLER_UPDATE_CONTROLLER_CONFIG",
        request::GET_CONTROLLER_CONFIG => "CONTROLLER_GET_CONTROLLER_CONFIG",
        request::CLEAN_BROKER_DATA => "CONTROLLER_CLEAN_BROKER_DATA",
        request::CONTROLLER_GET_NEXT_BROKER_ID => "CONTROLLER_GET_NEXT_BROKER_ID",
        request::CONTROLLER_APPLY_BROKER_ID => "CONTROLLER_APPLY_BROKER_ID",
        // Peers may send any code, and each label costs memory.
        31_000..=31_099 => return format!("BATON_{code}"),
        _ => "OTHER",
    };
    name.to_owned()
}

/// RocketMQ's common labels.
pub(crate) fn common_labels(address: String, group: String, peer_id: String) -> [(&'static str, String); 3] {
    [("address", address), ("group", group), ("peer_id", peer_id)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::SetSummary;
    use expect_test::expect;
    use node::metrics::{Gauges, page};
    use proto::{BrokerId, Epoch};

    fn change(cause: Cause, from: Option<BrokerId>) -> RoleChange {
        let (detected_ms, proposed_ms) = (1_000, 1_002);
        let (to, epoch, sync_state_set) = (Some(BrokerId(2)), Epoch(2), [2, 3].map(BrokerId).into());
        let (eligibility, committed_ms, promoted_ms, candidates) = (None, None, None, Vec::new());
        RoleChange {
            detected_ms,
            proposed_ms,
            from,
            to,
            epoch,
            sync_state_set,
            cause,
            eligibility,
            committed_ms,
            promoted_ms,
            candidates,
        }
    }

    /// Samples of the counters and the sums and counts of the histograms.
    fn samples(metrics: &Metrics) -> String {
        let (_, text) = page(&[&metrics.registry], &Gauges::new(&[]));
        let kept = |it: &&str| !it.starts_with('#') && !it.contains("_bucket");
        text.lines().filter(kept).map(|it| format!("{it}\n")).collect()
    }

    fn metrics() -> Metrics {
        Metrics::new(&[], &RaftMetrics::default())
    }

    #[test]
    fn a_failover_is_counted_by_phase_and_a_first_master_is_none() {
        let metrics = metrics();
        metrics.changed("broker-a", &change(Cause::First, None), 1_010);
        metrics.changed("broker-a", &change(Cause::HeartbeatExpired { silent_ms: 2_000 }, Some(BrokerId(1))), 1_010);
        let text = samples(&metrics);
        for (phase, sum) in [("silent", "2.0"), ("detected_to_proposed", "0.002"), ("proposed_to_committed", "0.008")] {
            let line = format!("baton_failover_duration_seconds_sum{{phase=\"{phase}\"}} {sum}");
            assert!(text.contains(&line), "{line} in {text}");
            assert!(
                text.contains(&format!("baton_failover_duration_seconds_count{{phase=\"{phase}\"}} 1\n")),
                "{text}"
            );
        }
    }

    #[test]
    fn elections_are_counted_by_result() {
        let metrics = metrics();
        let set = SetSummary { cluster: "c".to_owned(), ..Default::default() };
        metrics.elected("a", &Outcome::Elected(set.clone(), Default::default()));
        metrics.elected("b", &Outcome::MasterStillAlive(set));
        metrics.elected("c", &Outcome::Refused(Refusal::NobodyElectable));
        metrics.elected("d", &Outcome::Unchanged);
        let mut lines: Vec<_> = samples(&metrics).lines().map(|it| format!("{it}\n")).collect();
        lines.retain(|it| it.starts_with("election"));
        lines.sort();
        expect![[r#"
            election_total{cluster="",broker_set="c",election_result="no_master_elected"} 1
            election_total{cluster="c",broker_set="a",election_result="new_master_elected"} 1
            election_total{cluster="c",broker_set="b",election_result="keep_current_master"} 1
        "#]]
        .assert_eq(&lines.concat());
    }

    #[test]
    fn counters_begin_at_0_with_the_labels_of_their_events() {
        let metrics = metrics();
        metrics.show("c", "a");
        let count =
            |end: &str| samples(&metrics).lines().filter(|it| it.contains("_total{") && it.ends_with(end)).count();
        assert_eq!(count(" 0"), 10, "{}", samples(&metrics));
        let set = SetSummary { cluster: "c".to_owned(), ..Default::default() };
        metrics.elected("a", &Outcome::Elected(set.clone(), Default::default()));
        metrics.elected("a", &Outcome::MasterStillAlive(set));
        metrics.elected("a", &Outcome::Refused(Refusal::NobodyElectable));
        assert_eq!((count(" 0"), count(" 1")), (7, 3), "{}", samples(&metrics));
    }

    #[test]
    fn no_peer_can_make_labels_without_end() {
        let kinds: std::collections::BTreeSet<_> = (0..100_000).map(request_type).collect();
        assert!(kinds.len() < 120, "{}", kinds.len());
    }
}
