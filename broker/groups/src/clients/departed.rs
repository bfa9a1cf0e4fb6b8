//! What the consumers that have left subscribed to. They may only be restarting, so their messages wait for them.

use super::subscriptions::{Subscription, Subscriptions};
use proto::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By group, and by what the members chose.
#[derive(Debug, Default)]
pub(super) struct Departed(BTreeMap<String, BTreeMap<u64, Member>>);

#[derive(Debug)]
struct Member {
    /// The member's last heartbeat, on the monotonic clock.
    seen: Millis,
    subscriptions: Subscriptions,
}

impl Departed {
    pub(super) fn add(&mut self, group: &str, choices: u64, seen: Millis, subscriptions: Subscriptions) {
        let members = self.0.entry(group.to_owned()).or_default();
        if members.get(&choices).is_none_or(|known| known.seen < seen) {
            members.insert(choices, Member { seen, subscriptions });
        }
    }

    /// A departed member counts for as long as a silent one.
    pub(super) fn expire(&mut self, before: Millis) {
        self.0.retain(|_, members| {
            members.retain(|_, member| member.seen >= before);
            !members.is_empty()
        });
    }

    /// The subscriptions of each kind of member.
    pub(super) fn of(&self, group: &str) -> impl Iterator<Item = &Subscriptions> {
        self.0.get(group).into_iter().flat_map(BTreeMap::values).map(|member| &member.subscriptions)
    }
}

/// What the other members of a group want of a topic.
#[derive(Debug)]
pub(crate) enum OtherSubscriptions {
    These(Vec<Arc<Subscription>>),
    /// Some members are not known yet, or there are too many filters to ask. So any message may be wanted.
    Unknown,
}
