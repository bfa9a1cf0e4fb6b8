//! Tests elections after a proof of the leader's death, in virtual time.

use super::*;
use node::clock::{Virtual, simulate};

/// Three controllers, of which the first has been elected.
struct Group {
    nodes: Vec<(u64, Stepped<MemoryDisk>)>,
    sent: std::sync::mpsc::Receiver<Message>,
    _events: mpsc::Receiver<RaftEvent>,
    now: Millis,
    /// Messages arrive at multiples of this time.
    delay: Millis,
}

impl Group {
    fn new(delay: Millis) -> Group {
        simulate(Virtual { monotonic_ms: 0, wall_ms: 0 });
        let ((send, sent), (events, _events)) = (std::sync::mpsc::channel(), mpsc::channel(1024));
        let node = |id| {
            let options = Options {
                id,
                election_timeout: 300,
                snapshot_entries: 1_000,
                snapshot_bytes: 1 << 20,
                founders: Members::founders((0..3).map(|it| (format!("n{it}"), format!("h{it}:1")))),
                address: String::new(),
            };
            let send = send.clone();
            let outbox = Box::new(move |it| send.send(it).is_ok());
            (id, Stepped::new(options, MemoryDisk::new(&[1, 2, 3]), outbox, events.clone(), 7).expect("starts"))
        };
        let mut group = Group { nodes: (1..=3).map(node).collect(), sent, _events, now: 0, delay };
        assert!(group.leads_after(3_000));
        group.nodes.sort_by_key(|it| !it.1.leadership().leading);
        group
    }

    /// Lets time pass, and returns whether there is a leader then.
    fn leads_after(&mut self, time: Millis) -> bool {
        for _ in 0..time {
            self.now += 1;
            simulate(Virtual { monotonic_ms: self.now, wall_ms: self.now as i64 });
            while self.now.is_multiple_of(self.delay)
                && let Ok(message) = self.sent.try_recv()
            {
                if let Some((_, node)) = self.nodes.iter_mut().find(|it| it.0 == message.to) {
                    node.deliver(message).expect("goes on");
                }
            }
            self.nodes.iter_mut().for_each(|it| it.1.round().expect("goes on"));
        }
        self.nodes.iter().any(|it| it.1.leadership().leading)
    }

    /// Cuts the leader off, and returns it with its term.
    fn without_leader(&mut self) -> (Stepped<MemoryDisk>, u64) {
        let (_, leader) = self.nodes.remove(0);
        self.leads_after(self.delay);
        let term = leader.leadership().term;
        (leader, term)
    }
}

#[test]
fn a_dead_leader_is_replaced_as_soon_as_a_majority_has_the_proof() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut group = Group::new(1);
        let (_, term) = group.without_leader();
        group.nodes[first].1.leader_died(term);
        group.nodes[second].1.leader_died(term - 1);
        assert!(!group.leads_after(50), "the death of an earlier leader proves nothing");
        group.nodes[second].1.leader_died(term);
        assert!(group.leads_after(20));
    }
}

#[test]
fn successors_whose_requests_cross_do_not_split_the_vote() {
    let mut group = Group::new(20);
    let (_, term) = group.without_leader();
    group.nodes.iter_mut().for_each(|it| it.1.leader_died(term));
    assert!(group.leads_after(150));
}

#[test]
fn a_leader_that_was_wrongly_taken_for_dead_answers_no_read() {
    let mut group = Group::new(1);
    let (mut old, term) = group.without_leader();
    group.nodes.iter_mut().for_each(|it| it.1.leader_died(term));
    assert!(group.leads_after(20) && old.lease_holds());
    let mut answer = old.read(|_| ()).expect("goes on");
    old.round().expect("goes on");
    assert!(answer.try_recv().is_err());
}
