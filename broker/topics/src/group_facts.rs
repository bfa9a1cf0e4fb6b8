//! Writes down what a master sees of its groups' consumers, so that a successor knows it before it hears from them.

use crate::Topics;
use catalog::Change;
use catalog::groups::GroupFact;
use groups::knows_all_members;
use proto::body::SubscriptionGroupConfig;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A fact is noted when it has held at two polls so far apart. Consumers that send no subscriptions come to their
/// topics one after the other, and a deployment has moments in which all members agree.
const PERIOD: Duration = Duration::from_secs(30);

impl Topics {
    pub async fn record_group_facts(&self, stop: CancellationToken) {
        let mut facts = GroupFacts::default();
        let periodically = async {
            loop {
                tokio::time::sleep(PERIOD).await;
                facts.poll(self).await;
            }
        };
        stop.run_until_cancelled(async { tokio::join!(biased; periodically, note_differences(self)) }).await;
    }
}

/// Without a second poll, because a successor that does not know of a difference passes the messages that wait.
async fn note_differences(topics: &Topics) {
    const PAUSE: Duration = Duration::from_secs(1);
    loop {
        topics.groups.until_filters_differ().await;
        let settings = topics.replica.catalog.settings().clone();
        let differs = |name: &str| topics.groups.clients().consumers(name).is_some_and(|it| it.differs());
        let groups = settings.groups.iter().filter(|group| !group.filters_differ && differs(&group.group_name));
        let changes =
            Vec::from_iter(groups.map(|group| Change::NoteGroup(group.group_name.clone(), GroupFact::FiltersDiffer)));
        if !changes.is_empty() {
            // After a failure the next read notifies again.
            let _is_changed = topics.change(changes).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// What the last poll has seen, and the groups' settings did not say.
#[derive(Default)]
pub struct GroupFacts(BTreeSet<(String, GroupFact)>);

impl GroupFacts {
    pub async fn poll(&mut self, topics: &Topics) {
        let settings = topics.replica.catalog.settings().clone();
        let groups = topics.replica.is_master().then(|| settings.groups.iter()).into_iter().flatten();
        let seen = groups.flat_map(|group| unnoted(topics, group).map(|fact| (group.group_name.clone(), fact)));
        let before = std::mem::replace(&mut self.0, seen.collect());
        let lasting = self.0.intersection(&before).map(|(group, fact)| Change::NoteGroup(group.clone(), *fact));
        let changes: Vec<Change> = lasting.collect();
        if !changes.is_empty() {
            // After a failure the next poll tries again.
            let _is_changed = topics.change(changes).await;
        }
    }
}

fn unnoted(topics: &Topics, group: &SubscriptionGroupConfig) -> impl Iterator<Item = GroupFact> + use<> {
    let name = &group.group_name;
    let begun = (group.begins_at.is_some() && topics.groups.has_begun(name)).then_some(GroupFact::HasBegun);
    let differs = topics.groups.clients().consumers(name).is_some_and(|it| it.differs());
    let filters = match (group.filters_differ, differs) {
        (false, true) => Some(GroupFact::FiltersDiffer),
        (true, false) if knows_all_members(&topics.replica) => Some(GroupFact::FiltersAgree),
        _ => None,
    };
    begun.into_iter().chain(filters)
}
