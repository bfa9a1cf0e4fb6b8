//! Writes down what a master sees of its groups' consumers, so that a successor knows it before it hears from them.

use super::new_groups::has_begun;
use super::other_members::knows_all_members;
use crate::broker::Broker;
use catalog::Change;
use catalog::groups::GroupFact;
use proto::body::SubscriptionGroupConfig;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A fact is noted when it has held at two looks so far apart. Consumers that send no subscriptions come to their
/// topics one after the other, and a deployment has moments in which all members agree.
const PERIOD: Duration = Duration::from_secs(30);

pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let mut facts = GroupFacts::default();
    let periodically = async {
        loop {
            tokio::time::sleep(PERIOD).await;
            facts.look(&broker).await;
        }
    };
    stop.run_until_cancelled(async { tokio::join!(biased; periodically, note_differences(&broker)) }).await;
}

/// Without a second look, because a successor that does not know of a difference passes the messages that wait.
async fn note_differences(broker: &Broker) {
    const PAUSE: Duration = Duration::from_secs(1);
    loop {
        broker.filters_differ.notified().await;
        let settings = broker.catalog.settings().clone();
        let differs = |name: &str| broker.clients.lock().consumers(name).is_some_and(|it| it.differs());
        let groups = settings.groups.iter().filter(|it| !it.filters_differ && differs(&it.group_name));
        let changes =
            Vec::from_iter(groups.map(|it| Change::NoteGroup(it.group_name.clone(), GroupFact::FiltersDiffer)));
        if !changes.is_empty() {
            // After a failure the next read notifies again.
            let _is_changed = broker.change(changes).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// What the last look has seen, and the groups' settings did not say.
#[derive(Default)]
pub struct GroupFacts(BTreeSet<(String, GroupFact)>);

impl GroupFacts {
    pub async fn look(&mut self, broker: &Broker) {
        let settings = broker.catalog.settings().clone();
        let groups = settings.groups.iter().filter(|_| broker.is_master());
        let seen = groups.flat_map(|group| unnoted(broker, group).map(|fact| (group.group_name.clone(), fact)));
        let before = std::mem::replace(&mut self.0, seen.collect());
        let lasting = self.0.intersection(&before).map(|(group, fact)| Change::NoteGroup(group.clone(), *fact));
        let changes: Vec<Change> = lasting.collect();
        if !changes.is_empty() {
            // After a failure the next look tries again.
            let _is_changed = broker.change(changes).await;
        }
    }
}

fn unnoted(broker: &Broker, group: &SubscriptionGroupConfig) -> impl Iterator<Item = GroupFact> + use<> {
    let name = &group.group_name;
    let begun = (group.begins_at.is_some() && has_begun(broker, name)).then_some(GroupFact::HasBegun);
    let differs = broker.clients.lock().consumers(name).is_some_and(|it| it.differs());
    let filters = match (group.filters_differ, differs) {
        (false, true) => Some(GroupFact::FiltersDiffer),
        (true, false) if knows_all_members(broker) => Some(GroupFact::FiltersAgree),
        _ => None,
    };
    begun.into_iter().chain(filters)
}
