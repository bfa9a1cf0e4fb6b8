//! Backs up or restores a data directory on which no controller runs, or makes it a group of its own.
//!
//! A restore and [`force_new_cluster`] both begin a new group. They skip the epochs that the lost controllers may have
//! given (S1). The controller gets a new Raft id, so that no message of the old group fits the new one. The term begins
//! anew, which also ends the trouble if a faulty program has raised the old one.

use super::data_directory::{DataDirectory, Identity};
use super::disk::{Batch, Disk, Durability};
use super::log::Log;
use super::members::{Members, MembershipChange};
use super::thread::{self, State};
use crate::replicas::migrate::Replay;
use crate::replicas::{BrokerSet, Replicas, RestoredFrom};
use ::raft::eraftpb::{ConfChangeV2, ConfState, EntryType, HardState, Snapshot};
use anyhow::{Context, ensure};
use database::{Engine, Redb};
use proto::release::{FormatVersion, Release};
use protobuf::Message as _;
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::path::Path;

/// The first term of a new group.
const FIRST_TERM: u64 = 1;
/// An operator is shown so many broker sets. A backup has all of them.
const LISTED_SETS: usize = 50;

/// A backup: one JSON object.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Backup {
    format: FormatVersion,
    group: String,
    self_id: String,
    index: u64,
    term: u64,
    members: Members,
    replicas: Replicas,
}

/// What the backups of all formats have in common.
#[derive(Deserialize)]
struct Format {
    format: FormatVersion,
}

/// Writes everything that this directory knows to a new file. Returns a summary for the operator. Fails if the file
/// exists.
pub fn backup(engine: &dyn Engine, directory: &Path, file: &Path) -> anyhow::Result<String> {
    let backup = read(&mut DataDirectory::open_found(engine, directory)?)?;
    let text = serde_json::to_vec(&backup)?;
    let new = std::fs::File::create_new(file);
    let mut out = new.with_context(|| format!("{}: want a file that does not exist yet", file.display()))?;
    out.write_all(&text).and_then(|()| out.sync_all()).with_context(|| format!("{}: cannot write", file.display()))?;
    Ok(backup.describe())
}

/// Describes what a new group would be made of, with the SyncStateSets, for the operator to check before.
pub fn describe(engine: &dyn Engine, directory: &Path) -> anyhow::Result<String> {
    let backup = read(&mut DataDirectory::open_found(engine, directory)?)?;
    Ok(backup.describe() + &list_sets(backup.replicas.iter()))
}

/// Makes this directory a group of one controller, with everything it knows. This includes its last entries, which may
/// never have been committed. Returns a summary for the operator.
pub fn force_new_cluster(engine: &dyn Engine, directory: &Path) -> anyhow::Result<String> {
    let mut disk = DataDirectory::open_found(engine, directory)?;
    let backup = read(&mut disk)?;
    let name = disk.identity.self_id.clone();
    let address = backup.members.id_of(&name).and_then(|it| backup.members.get(it)).map(|it| it.address.clone());
    let from = if Redb.has_written(directory) { RestoredFrom::DLedgerBroker } else { RestoredFrom::Controller };
    begin(&mut disk, (backup, from), &name, &address.unwrap_or_default())
}

/// Makes an empty directory the first controller of a group that knows what the backup knows. Returns a summary for the
/// operator. Fails if the directory is not empty, or if the file is no backup.
pub fn restore(
    file: &Path,
    engine: &dyn Engine,
    directory: &Path,
    self_id: &str,
    address: &str,
) -> anyhow::Result<String> {
    let text = node::text_file::read_bytes(file).with_context(|| format!("{}: cannot read", file.display()))?;
    let not_one = || format!("{}: not a backup of a controller", file.display());
    let Format { format } = serde_json::from_slice(&text).with_context(not_one)?;
    Release::own().check(format).with_context(|| file.display().to_string())?;
    let backup: Backup = serde_json::from_slice(&text).with_context(not_one)?;
    let empty = std::fs::read_dir(directory).map_or(true, |mut it| it.next().is_none());
    ensure!(empty, "{}: not empty; a backup is restored to a new directory", directory.display());
    let mut disk =
        DataDirectory::open(engine, directory, &Identity::new(&backup.group, self_id, &[self_id.to_owned()]))?;
    begin(&mut disk, (backup, RestoredFrom::Backup), self_id, address)
}

impl Backup {
    fn describe(&self) -> String {
        let (sets, members) = (self.replicas.iter().count(), self.members.names());
        format!("group {}: {sets} broker sets, controllers {members}, raft index {}", self.group, self.index)
    }
}

/// One line for each of the first sets. Each begins with a line break.
fn list_sets<'a>(mut sets: impl Iterator<Item = &'a BrokerSet>) -> String {
    let mut text: String = sets.by_ref().take(LISTED_SETS).map(describe_set).collect();
    if let more @ 1.. = sets.count() {
        text += &format!("\n  and {more} more broker sets, which `mqcontroller backup` writes to a file");
    }
    text
}

fn describe_set(set: &BrokerSet) -> String {
    let member = |id| format!("{id} ({})", set.replicas.get(id).map_or("?", |it| &it.address));
    let members = set.sync_state_set.iter().map(member).collect::<Vec<_>>().join(", ");
    let master = set.master.map_or("none".to_owned(), |id| id.to_string());
    format!("\n  {}: master {master}, epoch {}, SyncStateSet {{{members}}}", set.name, set.master_epoch)
}

fn read(disk: &mut DataDirectory) -> anyhow::Result<Backup> {
    let identity = disk.identity.clone();
    let log = Log::load_any_term(disk.load()?)?;
    let founders = Members::founders(identity.peers.iter().map(|it| (it.clone(), String::new())));
    let State { mut members, mut replicas } = thread::decode(&log.snapshot, &founders)?;
    let (first, index) = (log.snapshot_index() + 1, log.last().max(log.snapshot_index()));
    let mut replay = Replay::default();
    for entry in log.entries_from(first) {
        let what = || format!("raft entry {}: not one of this version", entry.index);
        match entry.get_entry_type() {
            _ if entry.data.is_empty() => {}
            EntryType::EntryNormal => drop(replay.apply(&mut replicas, entry)?),
            _ => {
                let change = ConfChangeV2::parse_from_bytes(&entry.data).with_context(what)?;
                members.apply(serde_json::from_slice::<MembershipChange>(&change.context).with_context(what)?);
            }
        }
    }
    let term = log.hard_state.term.max(log.term_of(index).unwrap_or(0));
    let (group, self_id) = (identity.group, identity.self_id);
    Ok(Backup { format: replicas.version(), group, self_id, index, term, members, replicas })
}

fn begin(
    disk: &mut DataDirectory,
    (backup, from): (Backup, RestoredFrom),
    self_id: &str,
    address: &str,
) -> anyhow::Result<String> {
    let Backup { group, index, members, mut replicas, .. } = backup;
    let (index, term, id) = (index + 1, FIRST_TERM, members.last_id + 1);
    replicas.bump_epochs_after_restore(index, from);
    let members = Members::alone(id, self_id, address, members.last_id);
    let conf_state = ConfState { voters: vec![id], ..Default::default() };
    let mut snapshot = Snapshot { data: thread::encode(&replicas, &members)?.into(), ..Default::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (index, term);
    meta.set_conf_state(conf_state);
    let identity = Identity::of_new_group(&group, self_id, id);
    disk.become_first(
        &identity,
        &Batch {
            hard_state: Some(&HardState { term, commit: index, ..Default::default() }),
            snapshot: Some(&snapshot),
            truncate: Some((index, term)),
            discard_entries: true,
            durability: Durability::Synced,
            ..Default::default()
        },
    )?;
    Ok(format!("group {group}: {} broker sets, and {self_id} is its only controller", replicas.iter().count()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::Replica;
    use proto::{BrokerId, Epoch};

    #[test]
    fn the_sync_state_sets_of_the_first_broker_sets_are_listed() {
        let replica = |id| (BrokerId(id), Replica { address: format!("h{id}:10911"), ..Replica::default() });
        let set = BrokerSet {
            name: "a".into(),
            replicas: (1..=3).map(replica).collect(),
            master: Some(BrokerId(1)),
            master_epoch: Epoch(7),
            sync_state_set: [1, 3].map(BrokerId).into(),
            ..BrokerSet::default()
        };
        let list = |sets| list_sets(std::iter::repeat_n(&set, sets));
        assert_eq!(list(1), "\n  a: master 1, epoch 7, SyncStateSet {1 (h1:10911), 3 (h3:10911)}");
        assert_eq!(list(LISTED_SETS), list(1).repeat(LISTED_SETS));
        assert!(list(LISTED_SETS + 2).starts_with(&format!("{}\n  and 2 more", list(LISTED_SETS))));
    }
}
