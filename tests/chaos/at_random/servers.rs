//! Which servers the faults strike: Baton's, which must keep their promises, or RocketMQ's own, whose losses are
//! counted.

use super::Chaos;
use super::faults::{FAULTS, Fault};
use baton_tests::cluster::{Cluster, ClusterSpec, Node};
use baton_tests::java::{self, JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::{TIMEOUT, loudly};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    Ours,
    /// RocketMQ's servers for comparison. All settings are defaults, except that an acknowledged message is on the
    /// whole SyncStateSet.
    Java,
}

impl Servers {
    /// Starts every process on a host of its own. The test can change the processes' clocks and disks. Returns `None`,
    /// after a warning, if the machine does not allow that. The second value is a replica that joins later.
    pub fn start(self) -> Option<(Cluster, Option<Node>)> {
        let ours = [
            // An isolated master soon closes its slaves' connections. The slaves count all the same.
            "haHousekeepingInterval=1000",
            "autoCreateSubscriptionGroup=true",
            // The run's end waits for the messages that a fault has left invisible.
            "minInvisibleTimeMillsForRecv=2000",
            // Old files are deleted at once. Only a fault makes a file old.
            "mappedFileSizeCommitLog=1048576",
            "cleanResourceInterval=500",
            "deleteWhen=00;01;02;03;04;05;06;07;08;09;10;11;12;13;14;15;16;17;18;19;20;21;22;23",
        ];
        let java = (self == Servers::Java).then(Java::find);
        let keys = if java.is_some() { &JAVA_KEYS[..] } else { &ours[..] };
        let one = ClusterSpec::default();
        let brokers = one.brokers + usize::from(java.is_none());
        let spec = ClusterSpec { brokers, adaptive_heartbeats: true, ..one };
        let spec = keys.iter().fold(spec, |spec, key| spec.broker_key(key)).on_a_network()?;
        let mut cluster = Cluster::prepare(&spec);
        cluster.nodes_mut().for_each(Node::interpose);
        if java.is_none() {
            cluster.use_volatile_disks()?;
        }
        let late = if java.is_none() { cluster.brokers.pop() } else { None };
        match java {
            Some(java) => {
                java?.takes_over_all(&mut cluster);
                java::start_all(&mut cluster);
            }
            None => {
                cluster.launch_all();
                cluster.wait_whole();
            }
        }
        Some((cluster, late))
    }

    /// Returns the faults that these servers know.
    pub fn faults(self) -> Vec<&'static Fault> {
        FAULTS.iter().filter(|it| self == Servers::Ours || !it.only_ours).collect()
    }

    /// How long a person waits for a restarted process before restarting the next one.
    pub fn back_within(self) -> Duration {
        match self {
            Servers::Ours => Duration::from_secs(10),
            Servers::Java => Duration::from_secs(40),
        }
    }
}

impl Chaos {
    /// Waits until the cluster is whole and all producers get acknowledgements. Baton's servers have to manage that by
    /// themselves. RocketMQ's are restarted if they take too long.
    pub fn becomes_whole(&mut self) {
        if self.servers == Servers::Ours {
            wait_whole_while_copying(&self.cluster);
            return self.loads.iter().for_each(|it| it.wait_progress(5));
        }
        for node in self.cluster.nodes_mut() {
            if node.has_ended_by_itself() {
                node.kill();
                node.launch();
            }
        }
        for attempt in 0.. {
            let whole = self.cluster.whole_within(JAVA_TIMEOUT);
            if whole.is_ok() && self.loads.iter().all(|it| it.history.progresses_within(5, TIMEOUT)) {
                return;
            }
            assert!(attempt < 3, "started anew three times, and nothing is served: {whole:?}");
            self.helped += 1;
            loudly("chaos: not whole by itself; every broker is started anew");
            self.cluster.brokers.iter_mut().for_each(|it| it.kill());
            self.cluster.brokers.iter_mut().for_each(|it| it.launch());
        }
    }
}

/// Waits until all replicas are in sync, or the one that is furthest behind comes no closer. An empty replica copies
/// the whole log, which takes minutes late in a long run.
fn wait_whole_while_copying(cluster: &Cluster) {
    let lag = || {
        let ends: Vec<_> = cluster.epochs_or_silence().into_iter().filter_map(|it| Some(it.1?.max_offset)).collect();
        Some(ends.iter().max()? - ends.iter().min()?)
    };
    let mut before = None;
    while let Err(why) = cluster.whole_within(TIMEOUT) {
        let now = lag();
        let comes_closer = now.is_some_and(|now| now > 0 && before.is_none_or(|before| now < before));
        assert!(comes_closer, "{why}; bytes behind: {before:?}, then {now:?}");
        before = now;
    }
}
