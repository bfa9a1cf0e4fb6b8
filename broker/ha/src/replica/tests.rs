//! What a replica does with events that none of its cores sees.

use super::*;
use crate::MasterAddress;
use proto::{BrokerId, Epoch};

/// A clock, and an empty log on a disk that takes everything.
struct Idle {
    now: Millis,
}

impl ReplicaEnvironment for Idle {
    fn now(&self) -> Millis {
        self.now
    }
    fn log_end(&self) -> Offset {
        0
    }
    fn own_end(&self) -> Offset {
        0
    }
    fn lacks_lost_bytes(&self) -> bool {
        false
    }
    fn confirm_offset(&self) -> Offset {
        0
    }
    fn confirm(&mut self, _: Offset) {}
    fn open_writes(&mut self, _: Epoch) {}
    fn close_writes(&mut self, _: &str) {}
    fn save_promise(&mut self, _: Promise) -> Result<(), Failure> {
        Ok(())
    }
    fn begin_epoch(&mut self, _: Epoch) -> Result<Offset, Failure> {
        Ok(0)
    }
    fn check_disk(&mut self) -> Result<(), Failure> {
        Ok(())
    }
    async fn close_links(&mut self) {}
    fn accept_slaves(&mut self, _: Epoch) {}
    fn close_link(&mut self, _: LinkId, _: &str) {}
    fn follow(&mut self, _: Epoch, _: MasterAddress) {}
    fn ask(&mut self, _: ControllerRequest) {}
    fn propose(&mut self, _: Epoch, _: BTreeSet<BrokerId>, _: i32, _: ProposalPurpose) {}
    fn send_heartbeats(&mut self) {}
    fn role_published(&mut self, _: &RoleState) {}
    fn alarm(&mut self, _: &str) {}
}

/// S5: the controllers' clocks went on meanwhile, so they may have elected another master.
#[tokio::test]
async fn no_lease_from_before_the_machine_stood_still_counts() {
    let config = ReplicaConfig {
        role: RoleConfig { address: "b1".into(), poll_ms: 1_000, heartbeat_timeout_ms: 2_000, is_learner: false },
        acknowledgement: Acknowledgement::AllInSyncStateSet,
        min_in_sync_replicas: 1,
        max_time_not_catchup_ms: 15_000,
        suspects_slaves: false,
    };
    let published = Arc::new(Published::default());
    let mut replica = Replica::new(config, published.clone(), Promise::default());
    let mut env = Idle { now: 1_000 };
    let master = Some(MasterAddress { id: BrokerId(1), address: "b1".into(), ha_address: None, boot_id: None });
    let view = BrokerSetView { epoch: Epoch(1), master, set: CommittedSet::new([BrokerId(1)], 1) };
    let elected = ReplicaEvent::Answered(ControllerRequest::Elect, ControllerAnswer::View(view));
    let lease = |sent: Millis| {
        let answer = BrokerHeartbeatResponse { lease_mills: Some(1_800), ..Default::default() };
        ReplicaEvent::Heartbeat { sent, answer }
    };
    let holds = |now: Millis| published.lease.lock().holds(now);
    for event in [ReplicaEvent::Identified(BrokerId(1)), elected, lease(1_000)] {
        replica.on_event(&mut env, event).await;
    }
    assert!(holds(1_500));

    env.now = 1_500;
    replica.on_event(&mut env, ReplicaEvent::HostPaused).await;
    assert!(!holds(1_500));
    replica.on_event(&mut env, lease(1_400)).await;
    assert!(!holds(3_000), "that heartbeat was sent before the pause");

    env.now = 3_000;
    replica.on_event(&mut env, lease(3_000)).await;
    assert!(holds(3_000));
}
