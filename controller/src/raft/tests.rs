//! Tests groups of controllers in one process.

mod directories;
mod size;
mod succession;

use super::thread::Outbox;
use super::*;
use crate::replicas::ApplyBrokerId;
use proto::BrokerId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Instant;
use tokio::sync::mpsc;

/// The controllers of one process, by Raft id. Messages travel through this table, from which a controller can be
/// taken.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<BTreeMap<u64, Raft>>>);

impl Network {
    fn outbox(&self) -> Outbox {
        let network = self.clone();
        Box::new(move |message: Message| {
            let to = network.0.lock().expect("no test panics while holding it").get(&message.to).cloned();
            to.is_some_and(|it| it.deliver(message).is_ok())
        })
    }

    fn join(&self, id: u64, disk: impl Disk, snapshot_entries: u64) -> Raft {
        self.join_founders(id, disk, snapshot_entries, &["n0", "n1", "n2"])
    }

    fn join_founders(&self, id: u64, disk: impl Disk, snapshot_entries: u64, founders: &[&str]) -> Raft {
        let (events, mut listening) = mpsc::channel(1024);
        tokio::spawn(async move { while listening.recv().await.is_some() {} });
        self.join_telling(id, disk, snapshot_entries, founders, events)
    }

    fn join_telling(
        &self,
        id: u64,
        disk: impl Disk,
        snapshot_entries: u64,
        founders: &[&str],
        events: mpsc::Sender<RaftEvent>,
    ) -> Raft {
        let founders = Members::founders(founders.iter().map(|it| ((*it).to_owned(), format!("{it}:1"))));
        let (members, _) = watch::channel(founders.clone());
        let options = Options {
            id,
            election_timeout: 150,
            snapshot_entries,
            snapshot_bytes: 1 << 20,
            founders,
            address: String::new(),
        };
        let raft = start(options, disk, self.outbox(), events, members).expect("starts");
        self.0.lock().expect("as above").insert(id, raft.clone());
        raft
    }

    async fn leave(&self, id: u64) {
        let left = self.0.lock().expect("as above").remove(&id);
        if let Some(raft) = left {
            raft.stop().await;
        }
    }

    async fn leave_all(&self) {
        for id in 1..=3 {
            self.leave(id).await;
        }
    }

    async fn leader(&self) -> (u64, Raft) {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            let nodes = self.0.lock().expect("as above").clone();
            if let Some(it) = nodes.into_iter().find(|it| it.1.is_leading()) {
                return it;
            }
            assert!(Instant::now() < deadline, "no leader within 10 s");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Asks the leader for a change, until it answers `known` about the controller that joins.
    async fn until_newcomer(&self, name: &str, ask: Option<MembershipRequest>, known: Result<u64, MemberRefusal>) {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            let (_, leader) = self.leader().await;
            if let Some(ask) = &ask {
                // The answer below shows whether it was done.
                let _ = leader.ask(ask.clone()).await;
            }
            let answer = leader.newcomer(name).await;
            if answer.as_ref() == Ok(&known) {
                return;
            }
            assert!(Instant::now() < deadline, "{answer:?}, not {known:?}");
        }
    }

    /// Proposes to the leader until one applies the command, as a broker does.
    async fn apply(&self, id: BrokerId) -> Outcome {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            match self.leader().await.1.propose(take_id(id)).await {
                Ok(outcome) => return outcome,
                Err(why) => assert!(Instant::now() < deadline, "{why}"),
            }
        }
    }
}

fn take_id(id: BrokerId) -> RaftCommand {
    let check_code = format!("h{id};1");
    RaftCommand::ApplyBrokerId(ApplyBrokerId {
        cluster: "c".into(),
        broker_set: "a".into(),
        id,
        check_code,
        max_sets: None,
        promised: None,
        at_ms: 0,
    })
}

async fn next_id(raft: &Raft) -> Result<i64, RaftError> {
    raft.read(|it| it.next_broker_id("a").get()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_committed_survives_the_leader() {
    let network = Network::default();
    for id in 1..=3 {
        network.join(id, MemoryDisk::new(&[1, 2, 3]), 1_000);
    }
    assert_eq!(network.apply(BrokerId(1)).await, Outcome::BrokerIdApplied);
    let (old, _) = network.leader().await;
    network.leave(old).await;
    assert_eq!(network.apply(BrokerId(2)).await, Outcome::BrokerIdApplied);
    let (new, leader) = network.leader().await;
    assert_ne!(new, old);
    assert_eq!(next_id(&leader).await, Ok(3));
    network.leave_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_majority_answers_neither_writes_nor_reads() {
    let network = Network::default();
    for id in 1..=3 {
        network.join(id, MemoryDisk::new(&[1, 2, 3]), 1_000);
    }
    network.apply(BrokerId(1)).await;
    let (id, leader) = network.leader().await;
    for other in (1..=3).filter(|it| *it != id) {
        network.leave(other).await;
    }
    // Without a lease the leader cannot know whether it still leads. It then steps down by itself.
    assert_eq!(leader.propose(take_id(BrokerId(2))).await, Err(RaftError::NotLeader));
    assert_eq!(next_id(&leader).await, Err(RaftError::NotLeader));
    assert!(!leader.lease_holds());
    network.leave(id).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_missed_everything_gets_a_snapshot() {
    let network = Network::default();
    for id in 1..=2 {
        network.join(id, MemoryDisk::new(&[1, 2, 3]), 10);
    }
    for id in 1..=50 {
        network.apply(BrokerId(id)).await;
    }
    network.join(3, MemoryDisk::new(&[1, 2, 3]), 10);
    // Now only 3 and one other run, so the result depends on what 3 knows.
    let (leader, _) = network.leader().await;
    network.leave(leader).await;
    network.apply(BrokerId(51)).await;
    assert_eq!(next_id(&network.leader().await.1).await, Ok(52));
    network.leave_all().await;
}

#[test]
fn a_joiner_that_is_not_there_stays_a_learner_and_takes_no_quorum_away() {
    let founders = Members::founders([("n0".to_owned(), "h0:1".to_owned())]);
    let (events, _listening) = mpsc::channel(1024);
    let options = Options {
        id: 1,
        election_timeout: 300,
        snapshot_entries: 1_000,
        snapshot_bytes: 1 << 20,
        founders,
        address: String::new(),
    };
    let mut raft = Stepped::new(options, MemoryDisk::new(&[1]), Box::new(|_| true), events, 7).expect("starts");
    let pass = |raft: &mut Stepped<MemoryDisk>, from: u64, to: u64| {
        for monotonic_ms in from..to {
            node::clock::simulate(node::clock::Virtual { monotonic_ms, wall_ms: 0 });
            raft.round().expect("goes on");
        }
    };
    pass(&mut raft, 0, 2_000);
    assert!(raft.leadership().leading);
    let mut added = raft.ask(&MembershipRequest::Add { name: "n1".into(), address: "h1:1".into() });
    pass(&mut raft, 2_000, 5_000);
    assert_eq!(added.try_recv(), Ok(Ok(Ok(()))));
    assert_eq!(raft.members().get(2).map(|it| it.role), Some(members::Role::Learner));
    assert!(raft.leadership().leading);
}

/// A follower may not have heard yet that an id was removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_says_who_a_newcomer_is() {
    let network = Network::default();
    for id in 1..=3 {
        network.join(id, MemoryDisk::new(&[1, 2, 3]), 1_000);
    }
    network.apply(BrokerId(1)).await;
    let (leading, _) = network.leader().await;
    let (one, other) = (leading % 3 + 1, (leading + 1) % 3 + 1);
    let (name, address) = (format!("n{}", one - 1), format!("n{}:1", one - 1));
    let follower = network.0.lock().expect("as above")[&other].clone();
    let answer = follower.newcomer(&name).await;
    assert!(answer == Err(RaftError::NotLeader) || follower.is_leading(), "{answer:?}");
    network.until_newcomer(&name, None, Ok(one)).await;

    // The controller was heard with a disk, so a request to join comes from another disk.
    let hello = Hello { from: one, directory: 7, name: name.clone(), address: address.clone() };
    let others = network.0.lock().expect("as above").clone().into_iter().filter(|it| it.0 != one);
    let others = others.map(|it| it.1).collect::<Vec<_>>();
    for it in &others {
        assert_eq!(it.accept_peer(hello.clone()).await, Ok(Ok(())));
    }
    let lost = MemberRefusal::DiskLost { name: name.clone(), address: address.clone() };
    network.until_newcomer(&name, None, Err(lost)).await;
    let remove = MembershipRequest::Remove { name: name.clone() };
    network.until_newcomer(&name, Some(remove), Err(MemberRefusal::NotYet(name.clone()))).await;
    network.until_newcomer(&name, Some(MembershipRequest::Add { name: name.clone(), address }), Ok(4)).await;
    network.leave_all().await;
}

/// The founders in its file may have gone, and another controller may have the address of one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newcomer_speaks_to_nobody_but_those_who_introduced_themselves() {
    let network = Network::default();
    let newcomer = network.join(5, MemoryDisk::new(&[1, 2, 3]), 1_000);
    assert_eq!(newcomer.members().name_list(), [""; 0]);
    let hello = Hello { from: 4, directory: 7, name: "n0".into(), address: "h0:1".into() };
    assert_eq!(newcomer.accept_peer(hello).await, Ok(Ok(())));
    assert_eq!(newcomer.members().members.keys().collect::<Vec<_>>(), [&4]);
    // A founder knows the others.
    let founder = network.join(1, MemoryDisk::new(&[1, 2, 3]), 1_000);
    assert_eq!(founder.members().name_list(), ["n0", "n1", "n2"]);
    network.leave_all().await;
}

/// The others know what its log had. The controller must end by itself, before they refuse it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_whose_log_is_gone_ends_with_advice() {
    let network = Network::default();
    for id in 1..=3 {
        network.join(id, MemoryDisk::new(&[1, 2, 3]), 1_000);
    }
    for id in 1..=20 {
        network.apply(BrokerId(id)).await;
    }
    let lost = network.leader().await.0 % 3 + 1;
    network.leave(lost).await;
    let (events, mut listening) = mpsc::channel(1024);
    let raft = network.join_telling(lost, MemoryDisk::new(&[1, 2, 3]), 1_000, &["n0", "n1", "n2"], events);
    // In a process the other members are asked first whether the report is true.
    let mut reports = raft.suspected_log_loss();
    let loss = tokio::time::timeout(Duration::from_secs(10), reports.wait_for(Option::is_some)).await;
    let loss = loss.expect("within 10 s").expect("it runs").clone().expect("waited for");
    assert!(loss.commit > 0 && loss.reported_by != lost, "{loss:?}");
    raft.fail(loss.why).await;
    let why = loop {
        match tokio::time::timeout(Duration::from_secs(10), listening.recv()).await.expect("ends within 10 s") {
            Some(RaftEvent::Stopped(why)) => break why.unwrap_or_default(),
            Some(_) => {}
            None => panic!("ended without a word"),
        }
    };
    assert!(why.contains("its disk was lost or exchanged"), "{why}");
    assert_eq!(raft.propose(take_id(BrokerId(21))).await, Err(RaftError::Stopped));
    network.leave_all().await;
}
