//! Chooses the replica from which a consumer reads a queue next (`suggestWhichBrokerId`).
//!
//! A replica that lags is never chosen, because its readers would get messages later than others. With
//! `slaveReadSpread` each queue of a group has one replica, which may be the master. So the death of a replica
//! interrupts only its own readers. If a replica falls behind, only its queues move, and they return later.

use super::decision::{LinkState, MAX_LAG_BYTES, ReadAuthority};
use proto::body::SubscriptionGroupConfig;
use proto::{BrokerId, MASTER_ID};
use queues::{Replica, Role};
use std::collections::BTreeSet;

/// The set as one replica sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadableReplicas {
    /// The master's id as the controllers know it. Clients call the master 0.
    pub master: BrokerId,
    /// Replicas that keep up, the master included. Empty if this replica itself does not keep up.
    pub caught_up: BTreeSet<BrokerId>,
}

/// The reader and the queue of the next read.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextRead<'a> {
    pub group: &'a SubscriptionGroupConfig,
    pub topic: &'a str,
    pub queue_id: i32,
    /// Whether its messages have likely left the master's memory.
    pub cold: bool,
    /// Whether reads are spread over the replicas that keep up (`slaveReadSpread`).
    pub spread: bool,
}

impl ReadableReplicas {
    /// The set as this replica knows it now. A slave knows only its own lag. It assumes that the other members of the
    /// SyncStateSet keep up.
    pub(super) fn of(replica: &Replica) -> ReadableReplicas {
        let role = replica.role.borrow().clone();
        let status = replica.replication_status();
        match role.role {
            Role::Master => {
                let end = status.master_max_offset;
                let keeps_up =
                    |status: &&queues::SlaveStatus| status.in_sync && end - status.ack_offset <= MAX_LAG_BYTES;
                let slaves = status.slaves.iter().filter(keeps_up).map(|it| it.id);
                ReadableReplicas { master: role.broker_id, caught_up: slaves.chain([role.broker_id]).collect() }
            }
            Role::Slave { master } => {
                let link = if status.copying_from.is_some() { LinkState::Up } else { LinkState::Down };
                let authority =
                    ReadAuthority::of_slave(role.broker_id, &role.sync_state_set, link, replica.log.dispatch_behind());
                let caught_up = if authority == ReadAuthority::Slave { role.sync_state_set } else { BTreeSet::new() };
                ReadableReplicas { master: master.id, caught_up }
            }
            Role::Unassigned => ReadableReplicas::default(),
        }
    }

    /// Whether this replica keeps up, if it is a slave.
    pub(crate) fn authority(&self) -> ReadAuthority {
        if self.caught_up.is_empty() { ReadAuthority::LaggingSlave } else { ReadAuthority::Slave }
    }

    /// The id of the replica to read from, as clients know it: 0 is the master.
    pub(crate) fn suggest(&self, reader: &NextRead<'_>) -> BrokerId {
        let wanted = match reader.cold {
            true => reader.group.which_broker_when_consume_slowly,
            false => reader.group.broker_id,
        };
        let named = wanted != MASTER_ID && wanted != self.master && self.caught_up.contains(&wanted);
        let chosen = match reader.cold {
            _ if named => Some(wanted),
            // A read from any slave spares the master's disk.
            true if wanted != MASTER_ID => self.of_queue(reader, |id| id != self.master),
            false if wanted == MASTER_ID && reader.spread => self.of_queue(reader, |_| true),
            _ => None,
        };
        chosen.filter(|id| *id != self.master).unwrap_or(MASTER_ID)
    }

    /// Rendezvous hashing: each replica has a hash for the queue, and the highest hash wins.
    fn of_queue(&self, reader: &NextRead<'_>, may: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        let draw = |id: &BrokerId| {
            fnv(&[
                reader.group.group_name.as_bytes(),
                reader.topic.as_bytes(),
                &reader.queue_id.to_be_bytes(),
                &id.to_be_bytes(),
            ])
        };
        self.caught_up.iter().copied().filter(|id| may(*id)).max_by_key(|id| (draw(id), *id))
    }
}

/// FNV-1a with one more mixing step. Never change it: replicas of all versions must compute the same hashes.
fn fnv(parts: &[&[u8]]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.iter().copied().chain([0]));
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    let mixed = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    mixed ^ (mixed >> 33)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn view(caught_up: &[BrokerId]) -> ReadableReplicas {
        ReadableReplicas { master: BrokerId(1), caught_up: caught_up.iter().copied().collect() }
    }

    fn group(broker_id: BrokerId, slowly: BrokerId) -> SubscriptionGroupConfig {
        SubscriptionGroupConfig {
            group_name: "G".into(),
            broker_id,
            which_broker_when_consume_slowly: slowly,
            ..Default::default()
        }
    }

    fn suggest(
        view: &ReadableReplicas,
        group: &SubscriptionGroupConfig,
        queue_id: i32,
        cold: bool,
        spread: bool,
    ) -> BrokerId {
        view.suggest(&NextRead { group, topic: "T", queue_id, cold, spread })
    }

    #[test]
    fn a_reader_stays_with_the_master_unless_something_else_is_wanted() {
        let all = view(&[BrokerId(1), BrokerId(2), BrokerId(3)]);
        assert_eq!(suggest(&all, &group(BrokerId(0), BrokerId(1)), 0, false, false), BrokerId(0));
        assert_eq!(
            suggest(&all, &group(BrokerId(3), BrokerId(1)), 0, false, false),
            BrokerId(3),
            "the group's own replica"
        );
        assert_eq!(
            suggest(&all, &group(BrokerId(1), BrokerId(1)), 0, false, false),
            BrokerId(0),
            "which is the master here"
        );
        assert_eq!(
            suggest(&view(&[BrokerId(1), BrokerId(2)]), &group(BrokerId(3), BrokerId(1)), 0, false, false),
            BrokerId(0),
            "which lags"
        );
        assert_eq!(suggest(&all, &group(BrokerId(3), BrokerId(1)), 0, false, true), BrokerId(3), "and is not spread");
    }

    #[test]
    fn a_reader_of_cold_messages_goes_to_a_slave_that_keeps_up() {
        let all = view(&[BrokerId(1), BrokerId(2), BrokerId(3)]);
        assert_eq!(suggest(&all, &group(BrokerId(0), BrokerId(2)), 0, true, false), BrokerId(2));
        assert!(
            [2, 3].map(BrokerId).contains(&suggest(&all, &group(BrokerId(0), BrokerId(1)), 0, true, false)),
            "1 is the master: any other"
        );
        assert_eq!(
            suggest(&view(&[BrokerId(1), BrokerId(3)]), &group(BrokerId(0), BrokerId(2)), 0, true, false),
            BrokerId(3),
            "2 lags"
        );
        assert_eq!(
            suggest(&view(&[BrokerId(1)]), &group(BrokerId(0), BrokerId(2)), 0, true, false),
            BrokerId(0),
            "nobody else"
        );
        assert_eq!(
            suggest(&all, &group(BrokerId(0), BrokerId(0)), 0, true, true),
            BrokerId(0),
            "the group wants the master even then"
        );
        assert_eq!(
            suggest(&view(&[]), &group(BrokerId(0), BrokerId(2)), 0, true, true),
            BrokerId(0),
            "this replica lags itself"
        );
    }

    #[test]
    fn spread_readers_are_even_and_move_only_when_they_must() {
        let of = |view: &ReadableReplicas| -> Vec<BrokerId> {
            (0..300).map(|queue| suggest(view, &group(BrokerId(0), BrokerId(1)), queue, false, true)).collect()
        };
        let before = of(&view(&[BrokerId(1), BrokerId(2), BrokerId(3)]));
        let mut shares = BTreeMap::<BrokerId, usize>::new();
        before.iter().for_each(|it| *shares.entry(*it).or_default() += 1);
        assert_eq!(shares.keys().copied().collect::<Vec<_>>(), [0, 2, 3].map(BrokerId));
        assert!(shares.values().all(|share| (70..130).contains(share)), "{shares:?}");
        // Replica 3 falls behind: the readers of the other replicas stay.
        let after = of(&view(&[BrokerId(1), BrokerId(2)]));
        for (before, after) in before.iter().zip(&after) {
            assert!(before == after || *before == BrokerId(3), "{before} became {after}");
        }
        // Replica 2 is the master now, and clients call it 0. The queues stay where they were.
        let successor = of(&ReadableReplicas { master: BrokerId(2), ..view(&[BrokerId(2), BrokerId(3)]) });
        assert!(before.iter().zip(&successor).all(|(before, after)| *before != BrokerId(3) || *after == BrokerId(3)));
    }
}
