//! Changes the catalog's list of packs. Only a master does that.

use super::plan::Keepers;
use crate::Broker;
use crate::unread::UnreadMessages;
use catalog::holds::lower;
use catalog::{CatalogError, NotReplicated, Pack, PackState, PackTable, attributes};
use config::disk_space;
use config::error::ChangeError;
use groups::is_reader;
use proto::Offset;
use proto::topic::DLQ_PREFIX;
use queues::{Mastership, expires_unread};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Lists a pack that is written. False if its topic was deleted meanwhile.
pub async fn add(broker: &Broker, mastership: &Mastership, pack: Pack) -> Result<bool, NotReplicated> {
    // A deletion hides the packs that are listed. The store tells of it as long as the log has the pack's file.
    let _deleting = broker.deleting.lock().await;
    let is_wanted = broker.store.deleted_below(&pack.topic).max(broker.store.min_offset()) <= pack.log.start;
    mastership.tables.edit(|progress| is_wanted.then(|| progress.put_pack(pack)).is_some())
}

/// Replaces each pack of a topic for which `change` has another one. Returns whether there was any.
pub fn change(
    mastership: &Mastership,
    topic: &str,
    change: impl Fn(&Pack) -> Option<Pack>,
) -> Result<bool, NotReplicated> {
    mastership.tables.edit(|progress| {
        let changed: Vec<Pack> = progress.packs().of(topic).filter_map(|it| change(it)).collect();
        changed.into_iter().map(|it| progress.put_pack(it)).count() > 0
    })
}

/// Returns the list once this replica's disk has it. On a master, each possible successor has it then, too.
pub async fn secure(broker: &Broker) -> Result<PackTable, ChangeError> {
    let mastership = broker.replica.own_mastership();
    let table = broker.queues.pack_table();
    let version = mastership.as_ref().map(|it| broker.publish(it));
    let flushed = async { broker.store.wait_flushed(broker.store.max_offset()).await.is_ok() };
    if !broker.catalog.save_offsets(flushed).await {
        return Err(CatalogError::NotWritten("the disk has not taken the list of packs".into()).into());
    }
    if let Some((mastership, version)) = mastership.zip(version) {
        mastership.tables.replicated(version).await?;
    }
    Ok(table)
}

/// Hides the packs of a topic that is being deleted, as far as they begin before `below`.
pub(crate) async fn hide(broker: &Broker, topic: &str, below: Offset) -> Result<(), ChangeError> {
    if broker.queues.pack_table().of(topic).next().is_none() {
        return Ok(());
    }
    let mastership = broker.replica.own_mastership().ok_or(NotReplicated::Deposed)?;
    let is_deleted = |it: &Pack| it.state == PackState::Live && it.log.start < below;
    change(&mastership, topic, |it| is_deleted(it).then(|| Pack { state: PackState::Hidden, ..it.clone() }))?;
    secure(broker).await.map(drop)
}

/// Undoes [`hide`] for the packs from `from` on.
pub(crate) fn show(mastership: &Mastership, topic: &str, from: Offset) -> Result<(), NotReplicated> {
    let is_back = |it: &Pack| it.state == PackState::Hidden && it.log.start >= from;
    change(mastership, topic, |it| is_back(it).then(|| Pack { state: PackState::Live, ..it.clone() })).map(drop)
}

/// The packs that nobody needs any more. It reads the queues.
pub fn unneeded(broker: &Broker, now_ms: i64) -> Vec<Arc<Pack>> {
    // In this order: an undeletion changes the packs, then the offsets, then the settings.
    let (table, log_min) = (broker.queues.pack_table(), broker.store.min_offset());
    let settings = broker.catalog.settings().clone();
    let mut unread = BTreeMap::<&str, BTreeMap<i32, i64>>::new();
    let all_unread = UnreadMessages::find(broker);
    for (topic, _, offsets) in all_unread.offsets() {
        lower(unread.entry(topic).or_default(), offsets);
    }
    let mut unneeded = Vec::new();
    let is_almost_full = disk_space::space(&broker.config.root()).is_almost_full(&broker.replica.live());
    for topic in table.topics() {
        let (config, deleted) = (settings.topics.config(topic), settings.topics.deleted());
        let is_undeleting = deleted.is_pending(topic);
        let is_read = || broker.catalog.groups_of(topic).iter().any(|it| is_reader(&broker.replica, &settings, it));
        let has_dead_letters = topic.starts_with(DLQ_PREFIX) && !expires_unread(&settings, topic) && !is_read();
        let keepers = Keepers {
            unread: unread.remove(topic).unwrap_or_default(),
            // From the newest settings, because a group is moved after its hold is made.
            held: broker.catalog.settings().topics.holds().of(topic, now_ms),
            reserved_ms: config.and_then(attributes::reserved_ms),
            keeps_all: config.is_none() || is_undeleting || has_dead_letters,
            can_be_undeleted: is_undeleting || deleted.of(topic).next().is_some(),
            needs_room: is_almost_full && !is_undeleting,
        };
        unneeded.extend(keepers.unneeded(table.of(topic), now_ms, log_min).cloned());
    }
    unneeded
}

/// Tells replication whether the set has packs that anybody may still read, also after an undeletion.
pub fn report(broker: &Broker) {
    let has_packs = broker.queues.pack_table().all().any(|pack| !matches!(pack.state, PackState::Dropped(_)));
    broker.replication.report_packs(has_packs);
}
