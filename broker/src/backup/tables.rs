//! The tables as the archive has them: in the form in which a slave without any gets them, with the users apart.

use crate::peers::queue_tables::describe_store;
use anyhow::Context;
use archive::{Point, Settings, Snapshot, StoredUsers};
use catalog::sync::SyncBody;
use catalog::{Edit, Update};
use config::Config;
use messaging::Broker;
use node::clock::wall_ms;
use proto::Offset;
use store::Store;

/// Equal as long as a new point would have nothing new.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Versions {
    settings: u64,
    log_begin: Offset,
    log_end: Offset,
    progress: u64,
    delays: u64,
}

impl Versions {
    pub fn of(broker: &Broker) -> Versions {
        let settings = broker.catalog.versions().borrow().settings;
        Versions {
            settings,
            log_begin: log_begin(&broker.store),
            log_end: broker.store.confirm_offset(),
            progress: broker.catalog.read(|progress| progress.revision()),
            delays: broker.catalog.read(|progress| progress.delays().changes()),
        }
    }

    /// The settings have the ends of the queues, which have to cover all that has expired of the log.
    pub fn has_settings_of(&self, other: &Versions) -> bool {
        (self.settings, self.log_begin) == (other.settings, other.log_begin)
    }
}

/// An empty log begins where it ends.
pub(super) fn log_begin(store: &Store) -> Offset {
    Some(store.min_offset()).filter(|min| *min >= 0).unwrap_or(store.max_offset())
}

/// Reads settings, progress and the log's end in this order, because each may depend on what follows it.
pub(super) fn snapshot(broker: &Broker, with_settings: bool) -> Snapshot {
    let begin = log_begin(&broker.store);
    let settings = with_settings.then(|| settings(broker));
    let progress = broker.catalog.whole_progress(|| broker.store.confirmed_records_end());
    Snapshot {
        time_ms: wall_ms(),
        log: begin..progress.needs.max(begin),
        log_file_size: broker.store.log_file_size(),
        settings,
        progress: proto::json::to_vec(&progress),
    }
}

fn settings(broker: &Broker) -> Settings {
    let mut tables = broker.catalog.whole_settings();
    describe_store(&broker.store, true, &mut tables);
    // A restored set must not bring the declaration of its moment into a cluster that has gone on.
    tables.declaration = None;
    let users = tables.directory.take().unwrap_or_default();
    Settings { tables: proto::json::to_vec(&tables), users: StoredUsers::new(&proto::json::to_vec(&users)) }
}

pub(super) fn decode_settings(config: &Config, stored: &Settings, with_users: bool) -> anyhow::Result<SyncBody> {
    let mut tables: SyncBody = proto::json::from_slice(&stored.tables).context("the archived settings")?;
    if with_users {
        let users = stored.users.table(super::secrets(config)?.as_ref()).context(
            "the users are encrypted with another shared secret: give the one of that time as controllerSecretKey or \
             controllerOtherSecretKey, or restore with --without-users",
        )?;
        tables.directory = Some(proto::json::from_slice(&users).context("the archived users")?);
    }
    Ok(tables)
}

/// Without the history's id, so that the restored set begins its own.
pub(super) fn decode_progress(point: &Point) -> anyhow::Result<Update> {
    let mut progress: Update = proto::json::from_slice(&point.progress).context("the archived offsets")?;
    progress.edits.push(Edit::ArchiveHistory(None));
    Ok(progress)
}
