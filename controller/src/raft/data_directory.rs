//! [`Disk`] in a controller's data directory, which has a [`Database`]. The log is read once, at the start, and
//! otherwise only written.
//!
//! ```text
//! m/identity     JSON: format, group, selfId, peers → who this directory belongs to
//! m/hard_state   eraftpb.HardState      m/conf_state  eraftpb.ConfState
//! m/directory/<id u64 big endian>       u64: which directory that controller was first heard with
//! m/refused      empty: the others have refused this directory, and it has not joined them yet
//! m/snapshot     eraftpb.Snapshot       m/truncated   index u64, term u64 (big endian)
//! e/<index u64 big endian>              eraftpb.Entry
//! ```

use super::disk::{Batch, Disk, Durability, Stored};
use super::members::Members;
use ::raft::eraftpb::{ConfState, Entry, Snapshot};
use anyhow::{Context, bail, ensure};
use database::{Change, Database, DatabaseError, Engine};
use protobuf::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const IDENTITY: &[u8] = b"m/identity";
const HARD_STATE: &[u8] = b"m/hard_state";
const CONF_STATE: &[u8] = b"m/conf_state";
const SNAPSHOT: &[u8] = b"m/snapshot";
const TRUNCATED: &[u8] = b"m/truncated";
const DIRECTORIES: &[u8] = b"m/directory/";
const REFUSED: &[u8] = b"m/refused";
const ENTRIES: &[u8] = b"e/";
const FORMAT: u32 = 1;
/// A file of each engine that controllers use.
const MARKERS: [&str; 2] = ["CURRENT", "raft.redb"];

/// The controller to which a data directory belongs. Founders' Raft ids are positions in `peers`, so `peers` must never
/// change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Identity {
    pub format: u32,
    pub group: String,
    pub self_id: String,
    /// Ids of the controllers that founded the group, in the order of their Raft ids, from 1.
    pub peers: Vec<String>,
    /// The Raft id of a controller that joined later. `None` for founders.
    #[serde(default)]
    pub joined_as: Option<u64>,
    /// A random number from when the directory was made. It tells this disk from a later one.
    #[serde(default)]
    pub directory: u64,
}

impl Identity {
    pub fn new(group: &str, self_id: &str, peers: &[String]) -> Identity {
        Identity {
            format: FORMAT,
            group: group.to_owned(),
            self_id: self_id.to_owned(),
            peers: peers.to_vec(),
            joined_as: None,
            directory: node::random::id(),
        }
    }

    /// The identity of a controller that begins a group with the state of an earlier one. Groups differ by their
    /// founders, and the same controller may have begun the earlier one. So the founder's name gets a random suffix.
    pub(super) fn of_new_group(group: &str, self_id: &str, raft_id: u64) -> Identity {
        let founder = format!("{self_id}#{:08x}", node::random::id() as u32);
        Identity { joined_as: Some(raft_id), ..Identity::new(group, self_id, &[founder]) }
    }

    /// Whether a controller of this name has begun the group with [`Identity::of_new_group`].
    pub(super) fn has_begun_new_group(&self) -> bool {
        matches!(&*self.peers, [founder] if founder.rsplit_once('#').is_some_and(|it| it.0 == self.self_id))
    }

    pub fn raft_id(&self) -> u64 {
        let founder = || self.peers.iter().position(|it| *it == self.self_id).map_or(0, |it| it as u64 + 1);
        self.joined_as.unwrap_or_else(founder)
    }

    /// Fails if the directory `found` belongs to another controller or group. `members` are the present ones, if they
    /// are known.
    fn check(&self, found: &Identity, members: Option<&Members>, path: &Path) -> anyhow::Result<()> {
        let path = path.display();
        ensure!(found.format == FORMAT, "{path}: written in format {}, this controller reads {FORMAT}", found.format);
        if (&found.group, &found.self_id) != (&self.group, &self.self_id) {
            bail!(
                "{path} belongs to controller {} of group {}, not to {} of group {}: set controllerStorePath to this \
                 controller's own directory, or correct controllerDLegerSelfId and controllerDLegerGroup",
                found.self_id,
                found.group,
                self.self_id,
                self.group
            );
        }
        let known = members.map_or_else(|| found.peers.clone(), Members::name_list);
        let names_most = |ids: &[String]| ids.iter().filter(|it| self.peers.contains(it)).count() > ids.len() / 2;
        // The file may still name the first members. But if that is this one alone, it would found a second group after
        // the loss of its disk.
        let names_founders = self.peers.len() > 1 && names_most(&found.peers);
        if found.joined_as.is_none() && !names_most(&known) && !names_founders {
            bail!(
                "{path} was written by a group of controllers {}, but controllerDLegerPeers names {}: write these ids \
                 there (addresses may change). If the file is right, set controllerJoin=true, and follow `One disk is \
                 lost` in docs/CONTROLLER.md",
                known.join(", "),
                self.peers.join(", ")
            );
        }
        let new = self.peers.iter().filter(|it| !known.contains(it) && !found.peers.contains(it)).count();
        ensure!(
            found.joined_as.is_some() || new <= self.peers.len() / 2,
            "{path} was written by a group of controllers {}, but the file names {}: the new ones could begin a second \
             group. Stop them first. If they have never run, start this one with its earlier list, and follow `Change \
             the group` in docs/CONTROLLER.md. Otherwise follow `Two groups` in docs/CONTROLLER.md",
            known.join(", "),
            self.peers.join(", ")
        );
        Ok(())
    }
}

pub struct DataDirectory {
    /// The identity that was found in the directory, or written there.
    pub identity: Identity,
    database: Box<dyn Database>,
    path: PathBuf,
    /// Index of the last entry on disk, to delete exactly what an append overwrites.
    last: u64,
}

impl DataDirectory {
    /// Whether the directory has an identity. It has none if the process that made it died at once.
    pub fn has_identity(engine: &dyn Engine, path: &Path) -> anyhow::Result<bool> {
        Ok(has_database(engine, path)? && engine.peek(path, IDENTITY).map_err(|e| explain(path, e))?.is_some())
    }

    /// `None` also if the identity cannot be read. [`DataDirectory::open`] then says why.
    pub(super) fn peek_identity(engine: &dyn Engine, path: &Path) -> Option<Identity> {
        if !has_database(engine, path).ok()? {
            return None;
        }
        serde_json::from_slice(&engine.peek(path, IDENTITY).ok()??).ok()
    }

    /// Removes the identity from the directory of a controller without a log, with all else that is there. Notes that
    /// the others have refused it. It is one write, so a crash leaves nothing half done. Fails if there is a log.
    pub fn forget_identity(engine: &dyn Engine, path: &Path) -> anyhow::Result<()> {
        let mut database = engine.open(path).map_err(|e| explain(path, e))?;
        let has_log = !database.with_prefix(ENTRIES)?.is_empty() || database.get(SNAPSHOT)?.is_some();
        ensure!(!has_log, "{}: has a log, which only an operator may delete", path.display());
        // Each key begins with `e` or `m`.
        let changes = [Change::DeleteRange(b"e".into()..b"n".into()), put(REFUSED, Vec::new())];
        Ok(database.write(&changes, Durability::Synced)?)
    }

    /// Opens or creates `path` for this identity. Refuses a damaged directory and one of another controller, and never
    /// resets them.
    pub fn open(engine: &dyn Engine, path: &Path, identity: &Identity) -> anyhow::Result<DataDirectory> {
        if !has_database(engine, path)? {
            std::fs::create_dir_all(path).with_context(|| {
                format!("{}: cannot create; set controllerStorePath to a writable directory", path.display())
            })?;
        }
        let database = engine.open(path).map_err(|e| explain(path, e))?;
        let mut disk = DataDirectory { identity: identity.clone(), database, path: path.to_owned(), last: 0 };
        match disk.get(IDENTITY)? {
            Some(bytes) => {
                let found = serde_json::from_slice(&bytes).map_err(|e| disk.damaged("identity", e))?;
                let snapshot: Snapshot = disk.message(SNAPSHOT)?;
                let state = super::thread::decode(&snapshot, &Members::default())?;
                let members = Some(&state.members).filter(|it| it.last_id > 0);
                identity.check(&found, members, path)?;
                disk.identity = found;
            }
            None => disk.initialise(identity)?,
        }
        Ok(disk)
    }

    /// Opens the existing directory of any controller. This is for tools, while no controller runs on it.
    pub(crate) fn open_found(engine: &dyn Engine, path: &Path) -> anyhow::Result<DataDirectory> {
        ensure!(engine.has_written(path), "{}: no controller has written here", path.display());
        let database = engine.open(path).map_err(|e| explain(path, e))?;
        let identity = Identity::new("", "", &[]);
        let mut disk = DataDirectory { identity, database, path: path.to_owned(), last: 0 };
        let found = disk.get(IDENTITY)?.with_context(|| format!("{}: not a controller's directory", path.display()))?;
        disk.identity = serde_json::from_slice(&found).map_err(|e| disk.damaged("identity", e))?;
        ensure!(disk.identity.format == FORMAT, "{}: written in another format", path.display());
        Ok(disk)
    }

    /// Makes this the disk of a new group, with a new identity and only a snapshot. It is one write.
    pub(super) fn become_first(&mut self, identity: &Identity, batch: &Batch<'_>) -> anyhow::Result<()> {
        let mut changes = self.changes(batch)?;
        changes.push(put(IDENTITY, serde_json::to_vec(identity)?));
        changes.push(Change::DeleteRange([DIRECTORIES, &[0]].concat()..[DIRECTORIES, &[0xff; 9]].concat()));
        self.identity = identity.clone();
        self.commit(&changes, Durability::Synced)
    }

    fn initialise(&mut self, identity: &Identity) -> anyhow::Result<()> {
        ensure!(
            self.database.with_prefix(b"").is_ok_and(|pairs| pairs.iter().all(|(key, _)| key == REFUSED)),
            "{}: a database that is not a controller's; set controllerStorePath to an empty directory",
            self.path.display()
        );
        let voters = (1..=identity.peers.len() as u64).collect::<Vec<_>>();
        let mut changes = vec![
            put(IDENTITY, serde_json::to_vec(identity)?),
            put(CONF_STATE, ConfState { voters, ..Default::default() }.write_to_bytes()?),
        ];
        if identity.joined_as.is_some() {
            changes.push(Change::Delete(REFUSED.into()));
        }
        self.commit(&changes, Durability::Synced)
    }

    /// What the database has to change for a batch.
    fn changes(&mut self, batch: &Batch<'_>) -> anyhow::Result<Vec<Change>> {
        let mut changes = Vec::new();
        if let Some(snapshot) = batch.snapshot {
            changes.push(put(SNAPSHOT, snapshot.write_to_bytes()?));
            changes.push(put(CONF_STATE, snapshot.get_metadata().get_conf_state().write_to_bytes()?));
        }
        if batch.discard_entries {
            changes.push(Change::DeleteRange(entry_key(0)..entry_key(u64::MAX)));
            self.last = 0;
        }
        if let Some(first) = batch.entries.first() {
            changes.extend((first.index..=self.last).map(|index| Change::Delete(entry_key(index))));
        }
        for entry in batch.entries {
            changes.push(Change::Put(entry_key(entry.index), entry.write_to_bytes()?));
            self.last = entry.index;
        }
        if let Some((index, term)) = batch.truncate {
            changes.push(Change::DeleteRange(entry_key(0)..entry_key(index + 1)));
            changes.push(put(TRUNCATED, (u128::from(index) << 64 | u128::from(term)).to_be_bytes().into()));
        }
        if let Some(hard_state) = batch.hard_state {
            changes.push(put(HARD_STATE, hard_state.write_to_bytes()?));
        }
        if let Some((id, directory)) = batch.directory {
            changes.push(Change::Put([DIRECTORIES, &id.to_be_bytes()].concat(), directory.to_be_bytes().into()));
        }
        Ok(changes)
    }

    fn commit(&mut self, changes: &[Change], durability: Durability) -> anyhow::Result<()> {
        let written = self.database.write(changes, durability);
        written.with_context(|| format!("{}: cannot write the raft log", self.path.display()))
    }

    fn get(&self, key: &[u8]) -> anyhow::Result<Option<Vec<u8>>> {
        self.database.get(key).map_err(|e| self.damaged(&String::from_utf8_lossy(key), e))
    }

    fn message<M: Message>(&self, key: &[u8]) -> anyhow::Result<M> {
        let bytes = self.get(key)?.unwrap_or_default();
        M::parse_from_bytes(&bytes).map_err(|e| self.damaged(&String::from_utf8_lossy(key), e))
    }

    fn damaged(&self, what: &str, why: impl std::fmt::Display) -> anyhow::Error {
        anyhow::anyhow!(
            "{}: {what} is damaged ({why}); follow `One disk is lost` in docs/CONTROLLER.md",
            self.path.display()
        )
    }
}

impl Disk for DataDirectory {
    fn load(&mut self) -> anyhow::Result<Stored> {
        let truncated = match self.get(TRUNCATED)?.map(<[u8; 16]>::try_from) {
            None => (0, 0),
            Some(Err(bytes)) => return Err(self.damaged("m/truncated", format!("{} bytes, want 16", bytes.len()))),
            Some(Ok(bytes)) => {
                let both = u128::from_be_bytes(bytes);
                ((both >> 64) as u64, both as u64)
            }
        };
        let mut entries = Vec::new();
        for (_, value) in self.database.with_prefix(ENTRIES).map_err(|e| self.damaged("the log", e))? {
            entries.push(Entry::parse_from_bytes(&value).map_err(|e| self.damaged("a log entry", e))?);
        }
        let mut directories = BTreeMap::new();
        let what = "the table of directories";
        for (key, value) in self.database.with_prefix(DIRECTORIES).map_err(|e| self.damaged(what, e))? {
            let number = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes).map_err(|e| self.damaged(what, e));
            directories.insert(number(&key[DIRECTORIES.len()..])?, number(&value)?);
        }
        self.last = entries.last().map_or(truncated.0, |it| it.index);
        Ok(Stored {
            hard_state: self.message(HARD_STATE)?,
            conf_state: self.message(CONF_STATE)?,
            snapshot: self.message(SNAPSHOT)?,
            entries,
            truncated,
            directories,
            was_refused: self.get(REFUSED)?.is_some(),
        })
    }

    fn write(&mut self, batch: &Batch<'_>) -> anyhow::Result<()> {
        let changes = self.changes(batch)?;
        self.commit(&changes, batch.durability)
    }
}

/// Whether the engine has a database there. Fails if another engine has one: such a directory is not new.
fn has_database(engine: &dyn Engine, path: &Path) -> anyhow::Result<bool> {
    let is_foreign = |marker: &&str| *marker != engine.marker() && path.join(marker).exists();
    ensure!(
        !MARKERS.iter().any(is_foreign),
        "{} was written by another program: the brokers of a DLedger group and mqcontroller store their state in \
         different formats. Check controllerStorePath. To copy the state from the others, follow `One disk is lost` in \
         docs/CONTROLLER.md",
        path.display()
    );
    Ok(engine.has_written(path))
}

fn put(key: &[u8], value: Vec<u8>) -> Change {
    Change::Put(key.into(), value)
}

fn entry_key(index: u64) -> Vec<u8> {
    [ENTRIES, &index.to_be_bytes()].concat()
}

fn explain(path: &Path, error: DatabaseError) -> anyhow::Error {
    let path = path.display();
    match error {
        DatabaseError::InUse(why) => anyhow::anyhow!(
            "{path} is in use by another process: stop that one first. Each controller needs a controllerStorePath \
             of its own, and runs once ({why})"
        ),
        DatabaseError::Failed(why) => anyhow::anyhow!(
            "{path} cannot be opened ({why}); if it is damaged, follow `One disk is lost` in docs/CONTROLLER.md"
        ),
    }
}
