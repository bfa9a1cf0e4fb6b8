//! Keeps a consumer from passing a message that another member of its group wants.
//!
//! A group has one offset in a queue, and its members differ during each deployment that changes their filter. So a
//! read ends before such a message. A pop leaves it to the other member, and a pulled queue waits for the deployment's
//! end.

use crate::Groups;
use crate::clients::ConnectionId;
use crate::clients::departed::OtherSubscriptions;
use crate::filter::subscription::TagFilter;
use crate::read_filter::ReadFilter;
use node::clock::wall_ms;
use proto::message::Record;
use proto::properties;
use queues::{GetResult, MessageFilter, Replica};

/// The filters of the members that choose differently, also of those that have just left.
#[derive(Default)]
pub struct OtherMembers(Vec<ReadFilter>);

impl OtherMembers {
    pub fn of(groups: &Groups, connection: ConnectionId, group: &str, topic: &str, own: &ReadFilter) -> Self {
        match own {
            ReadFilter::Tags(TagFilter::All) | ReadFilter::Retries(_) => OtherMembers::default(),
            _ => OtherMembers::whatever_it_reads(groups, connection, group, topic),
        }
    }

    pub(crate) fn whatever_it_reads(groups: &Groups, connection: ConnectionId, group: &str, topic: &str) -> Self {
        let replica = &groups.replica;
        let did_differ = replica.catalog.settings().groups.get(group).is_some_and(|it| it.filters_differ);
        let may_be_unheard = did_differ && !knows_all_members(replica);
        let others = {
            let clients = groups.clients.lock();
            match may_be_unheard && !clients.has_seen_difference(group) {
                true => OtherSubscriptions::Unknown,
                false => clients.other_subscriptions(connection, group, topic),
            }
        };
        if !did_differ && replica.is_master() && !matches!(&others, OtherSubscriptions::These(it) if it.is_empty()) {
            groups.filters_differ.notify_one();
        }
        // Expressions are compiled without the lock. A member whose expression is refused gets no message.
        OtherMembers(match others {
            OtherSubscriptions::These(subscriptions) => {
                subscriptions.iter().filter_map(|subscription| ReadFilter::of(subscription)).collect()
            }
            OtherSubscriptions::Unknown => vec![ReadFilter::Tags(TagFilter::All)],
        })
    }

    pub fn differ(&self) -> bool {
        !self.0.is_empty()
    }

    /// Reads a queue from `offset` on with `get`, up to the first message that only other members want.
    pub fn read(&self, own: &ReadFilter, offset: i64, get: impl FnOnce(&dyn MessageFilter) -> GetResult) -> GetResult {
        if !self.differ() {
            return get(own);
        }
        let mut found = get(&Anybody { own, others: &self.0 });
        if let Some(left) = found.messages.iter().position(|record| !wants(own, record, &mut 0)) {
            found.end_at(offset, found.offsets[left]);
        }
        found
    }
}

/// Whether each consumer has had the time to send this replica a heartbeat. Those behind a proxy send none to a slave.
pub fn knows_all_members(replica: &Replica) -> bool {
    /// Clients send one every 30 s.
    const HEARD_WITHIN_MS: i64 = 60_000;
    replica.mastership().is_some_and(|mastership| wall_ms() >= mastership.began_ms + HEARD_WITHIN_MS)
}

/// Wants what any member wants.
struct Anybody<'a> {
    own: &'a ReadFilter,
    others: &'a [ReadFilter],
}

impl MessageFilter for Anybody<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        self.others.iter().chain([self.own]).any(|filter| filter.wants_tags(tags_code))
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        self.others.iter().chain([self.own]).any(|filter| wants(filter, record, examined))
    }
}

fn wants(filter: &ReadFilter, record: &[u8], examined: &mut usize) -> bool {
    let tags = Record::decode(record).ok().and_then(|record| properties::get(record.properties, properties::TAGS));
    filter.wants_tags(properties::tags_code(tags)) && filter.wants_record(record, examined)
}
