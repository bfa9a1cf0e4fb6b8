//! Encodes and decodes BATON_METADATA_SYNC (31001), with which a Baton slave copies its master's topics, groups and
//! consumer offsets (S13).
//!
//! The request is a long poll. It names the version that the slave has applied and persisted, which acknowledges it.
//! The master answers as soon as it has something newer, or after `waitMills` with nothing. A Java master answers 3
//! (not supported).

use crate::declaration::DeclarationFile;
use crate::progress::update::Update;
use crate::settings::Settings;
use crate::settings::delta::Delta;
use crate::settings::topics::TopicFile;
use auth::Directory;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use proto::body::{DataVersion, MessageRequestModeTable, SubscriptionGroupWrapper};
use proto::header::{HeaderError, Member, PackedFields, PackedHeader};
use proto::remoting::MAX_FRAME;
use proto::{BrokerId, Epoch, Millis, Offset};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

/// A slave with a fixed role adds this to GET_BROKER_RUNTIME_INFO (28). The answer then has
/// [`SyncBody::deleted_topics`] under the same key, as JSON.
pub const DELETED_TOPICS: &str = "batonDeletedTopics";
/// The same answer has the deletions that are undone under this key.
pub const UNDELETED_TOPICS: &str = "batonUndeletedTopics";

/// The field in which a slave names the process that the controllers have elected. Another one may have its address.
pub const MASTER_BOOT_ID: &str = "masterBootId";

/// Topic → queue → offset in that queue.
pub type QueueOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

/// A version of a master's tables. Settings and updates have separate numbers within one master epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncVersion {
    /// A slave with epoch 0 or −1 has nothing from any master and gets everything.
    pub master_epoch: Epoch,
    pub settings: u64,
    /// The number of the last update. A slave with 0 gets a snapshot.
    pub offsets: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncRequest {
    pub broker_id: BrokerId,
    pub has: SyncVersion,
    /// The last update that the slave has applied and stored.
    pub applied: u64,
    /// A learner is never elected, so no answer waits for it. A replica that lacks packs counts as one.
    pub is_learner: bool,
    pub wait: Millis,
    /// Whether [`SyncBody::delta`] is enough. A slave that has lost its tables needs whole ones.
    pub takes_delta: bool,
    /// The version of the slave's declaration, which may be far larger than the set's own tables.
    pub declaration: Option<DataVersion>,
    pub wants: Wanted,
}

/// The part that a slave asks for of an answer that may need more than one frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wanted {
    /// The beginning of a new answer.
    #[default]
    Beginning,
    /// The bytes of `answer` that begin at `from`.
    Rest { answer: i64, from: i64 },
}

/// How a body is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// Plain JSON, for a small body.
    Plain,
    /// JSON in one zlib stream.
    Zlib,
}

/// Header of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncResponse {
    /// The version that the slave has once it has applied the body.
    pub version: SyncVersion,
    pub packing: Packing,
    /// Set if the body is only the beginning of the answer.
    pub begins: Option<Long>,
}

/// An answer that needs more than one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Long {
    /// The id with which the slave asks for the rest.
    pub answer: i64,
    /// Bytes of the whole body.
    pub size: i64,
}

/// Body of the answer. Absent tables have not changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SyncBody {
    /// Stands for topics, groups, modes and users, if the slave lacks only puts of topics and groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delta: Option<Delta>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<TopicFile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<SubscriptionGroupWrapper>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_modes: Option<MessageRequestModeTable>,
    /// Users and policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<Arc<Directory>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declaration: Option<DeclarationFile>,
    /// The declaration is left out, because the request has named its version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_same_declaration: bool,
    /// The users whose password is the shared secret. `directory` has a random one for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users_with_secret: Vec<String>,
    /// What the slave lacks of the progress. Each answer that brings anything has this list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updates: Option<Vec<Arc<Update>>>,
    /// Topic → queue → offset of its next message. A new replica needs it, because its log may lack the beginning.
    /// The first answer of a mastership has all queues, later ones those of topics that were deleted and created again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub queue_ends: QueueOffsets,
    /// Topic → queue → offset with which it has begun anew. A group without an offset begins there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub queue_begins: QueueOffsets,
    /// Deleted topics, each with the end of the master's log at its deletion. Later records belong to a topic that was
    /// created again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub deleted_topics: BTreeMap<String, Offset>,
    /// Where the master's log ended before it read these tables. It comes with the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_end: Option<Offset>,
    /// Where the master's log begins. It has forgotten the deletions before that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_begin: Option<Offset>,
    /// Bytes of each of the master's commit log files. A slave's files must have the same size, because records never
    /// cross their borders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_file_size: Option<u64>,
}

impl SyncBody {
    /// `known` is the version of the declaration that the receiver has.
    pub(crate) fn with_settings(settings: &Settings, known: Option<DataVersion>) -> SyncBody {
        let has_same_declaration = known.is_some() && known == settings.declaration.attached_version();
        SyncBody {
            topics: Some(settings.topics.to_file()),
            groups: Some(settings.groups.to_file()),
            request_modes: Some(settings.modes.clone()),
            directory: Some(settings.directory.clone()),
            declaration: (!has_same_declaration).then(|| settings.declaration.to_file()),
            has_same_declaration,
            ..SyncBody::default()
        }
    }

    /// Takes the shared secret out. Whoever reads it on the network could sign for every server.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    pub fn hide_secret(&mut self, secret: &str) {
        let users = self.directory.iter().flat_map(|it| it.users(""));
        self.users_with_secret = users.filter(|it| it.password == secret).map(|it| it.name.clone()).collect();
        self.put_secret(&format!("{:x}", rand::random::<u128>()));
    }

    /// Undoes [`SyncBody::hide_secret`].
    pub fn put_secret(&mut self, secret: &str) {
        let Some(directory) = &mut self.directory else { return };
        for name in &self.users_with_secret {
            Arc::make_mut(directory).set_password(name, secret);
        }
    }

    /// Whether it brings newer settings, whole or as a delta.
    pub fn has_settings(&self) -> bool {
        self.topics.is_some() || self.delta.is_some()
    }

    pub fn changes_topics(&self) -> bool {
        self.topics.is_some() || self.delta.as_ref().is_some_and(|delta| delta.topics.changes_table())
    }

    /// Whether it brings the settings of this topic.
    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.as_ref().is_some_and(|it| it.topic_config_table.contains_key(name))
            || self.delta.iter().flat_map(|it| &it.topics.entries).any(|it| it.topic_name == name)
    }

    /// Whether it is encoded faster than another thread is woken.
    pub fn is_small(&self) -> bool {
        const SMALL_WEIGHT: usize = 500;
        let Some(updates) = self.updates.as_ref().filter(|_| !self.has_settings()) else { return false };
        !updates.iter().any(|update| update.is_snapshot())
            && updates.iter().map(|update| update.weight()).sum::<usize>() <= SMALL_WEIGHT
    }
}

/// Bytes from which on a body is worth its compression.
const WORTH_PACKING: usize = 64 << 10;
/// Most bytes of an unpacked body. A longer one is refused before it fills the memory.
pub const MAX_UNPACKED: u64 = 16 * MAX_FRAME as u64;

impl Packing {
    /// Compresses a large body. Otherwise some 14,000 topics would fill a frame.
    pub fn pack(body: Vec<u8>) -> io::Result<(Packing, Bytes)> {
        if body.len() < WORTH_PACKING {
            return Ok((Packing::Plain, body.into()));
        }
        let mut packed = Vec::new();
        ZlibEncoder::new(&*body, Compression::fast()).read_to_end(&mut packed)?;
        Ok((Packing::Zlib, packed.into()))
    }

    /// Decodes a body. Fails if the zlib stream is damaged, or has more than [`MAX_UNPACKED`] bytes.
    pub fn unpack(self, body: Bytes) -> io::Result<Bytes> {
        if self == Packing::Plain {
            return Ok(body);
        }
        let mut unpacked = Vec::new();
        ZlibDecoder::new(&*body).take(MAX_UNPACKED + 1).read_to_end(&mut unpacked)?;
        if unpacked.len() as u64 > MAX_UNPACKED {
            return Err(io::Error::other(format!("zlib: more than {MAX_UNPACKED} bytes")));
        }
        Ok(unpacked.into())
    }

    fn get(ext: &PackedFields, header: &'static str) -> Result<Self, HeaderError> {
        let compressed: Option<bool> = Member::get(ext, header, COMPRESSED)?;
        Ok(if compressed == Some(true) { Packing::Zlib } else { Packing::Plain })
    }

    fn put(self, ext: &mut PackedFields) {
        (self == Packing::Zlib).then_some(true).put(ext, COMPRESSED);
    }
}

const REQUEST: &str = "MetadataSyncRequest";
const RESPONSE: &str = "MetadataSyncResponse";
const BROKER_ID: &str = "brokerId";
const WAIT: &str = "waitMills";
/// Each slave that may follow this master names this field.
pub const APPLIED: &str = "appliedUpdate";
const LEARNER: &str = "learner";
const TAKES_DELTA: &str = "takesDelta";
const DECLARATION: &str = "declarationVersion";
/// In a response: the body is compressed.
const COMPRESSED: &str = "compressed";

/// The id of an answer in parts. In a request, 0 asks for the beginning of a new one.
const ANSWER: &str = "longAnswer";
const FROM: &str = "longAnswerFrom";
const SIZE: &str = "longAnswerSize";

impl Wanted {
    fn get(ext: &PackedFields) -> Result<Self, HeaderError> {
        let (answer, from): (Option<i64>, Option<i64>) =
            (Member::get(ext, REQUEST, ANSWER)?, Member::get(ext, REQUEST, FROM)?);
        Ok(match answer {
            None | Some(0) => Wanted::Beginning,
            Some(answer) => Wanted::Rest { answer, from: from.unwrap_or(0) },
        })
    }

    fn put(self, ext: &mut PackedFields) {
        match self {
            Wanted::Beginning => 0_i64.put(ext, ANSWER),
            Wanted::Rest { answer, from } => {
                answer.put(ext, ANSWER);
                from.put(ext, FROM);
            }
        }
    }
}

impl SyncVersion {
    /// The version of a slave that has nothing from any master.
    pub const NOTHING: SyncVersion = SyncVersion { master_epoch: Epoch::NONE, settings: 0, offsets: 0 };

    fn get(ext: &PackedFields, header: &'static str) -> Result<Self, HeaderError> {
        let master_epoch = Member::get(ext, header, "masterEpoch")?;
        let settings: i64 = Member::get(ext, header, "settingsVersion")?;
        let offsets: i64 = Member::get(ext, header, "offsetsVersion")?;
        Ok(SyncVersion { master_epoch, settings: settings.max(0) as u64, offsets: offsets.max(0) as u64 })
    }

    fn put(&self, ext: &mut PackedFields) {
        self.master_epoch.put(ext, "masterEpoch");
        (self.settings as i64).put(ext, "settingsVersion");
        (self.offsets as i64).put(ext, "offsetsVersion");
    }
}

impl PackedHeader for SyncRequest {
    fn unpack(ext: &PackedFields) -> Result<Self, HeaderError> {
        let wait: i64 = Member::get(ext, REQUEST, WAIT)?;
        let takes_delta: Option<bool> = Member::get(ext, REQUEST, TAKES_DELTA)?;
        let applied: i64 = Member::get(ext, REQUEST, APPLIED)?;
        let is_learner: Option<bool> = Member::get(ext, REQUEST, LEARNER)?;
        let declaration: Option<String> = Member::get(ext, REQUEST, DECLARATION)?;
        Ok(SyncRequest {
            broker_id: Member::get(ext, REQUEST, BROKER_ID)?,
            has: SyncVersion::get(ext, REQUEST)?,
            applied: applied.max(0) as u64,
            is_learner: is_learner == Some(true),
            wait: wait.max(0) as Millis,
            takes_delta: takes_delta == Some(true),
            declaration: declaration.and_then(|it| proto::json::from_slice(it.as_bytes()).ok()),
            wants: Wanted::get(ext)?,
        })
    }

    fn pack(&self, ext: &mut PackedFields) {
        self.broker_id.put(ext, BROKER_ID);
        self.has.put(ext);
        (self.applied as i64).put(ext, APPLIED);
        self.is_learner.then_some(true).put(ext, LEARNER);
        (self.wait as i64).put(ext, WAIT);
        self.takes_delta.then_some(true).put(ext, TAKES_DELTA);
        self.declaration.and_then(|it| String::from_utf8(proto::json::to_vec(&it)).ok()).put(ext, DECLARATION);
        self.wants.put(ext);
    }
}

impl PackedHeader for SyncResponse {
    fn unpack(ext: &PackedFields) -> Result<Self, HeaderError> {
        let (answer, size): (Option<i64>, Option<i64>) =
            (Member::get(ext, RESPONSE, ANSWER)?, Member::get(ext, RESPONSE, SIZE)?);
        Ok(SyncResponse {
            version: SyncVersion::get(ext, RESPONSE)?,
            packing: Packing::get(ext, RESPONSE)?,
            begins: answer.zip(size).map(|(answer, size)| Long { answer, size }),
        })
    }

    fn pack(&self, ext: &mut PackedFields) {
        self.version.put(ext);
        self.packing.put(ext);
        if let Some(long) = &self.begins {
            long.answer.put(ext, ANSWER);
            long.size.put(ext, SIZE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::topics;

    #[test]
    fn the_topics_of_a_large_broker_fit_one_frame() {
        let all = (0..20_000).map(|i| {
            let name = format!("a-topic-of-department-{}-and-{i}-of-its-services", i % 97);
            (name.clone(), topics::derived(name, 8))
        });
        let topics = TopicFile { topic_config_table: all.collect(), ..TopicFile::default() };
        let queue_ends =
            topics.topic_config_table.keys().map(|it| (it.clone(), (0..8).map(|id| (id, 7_654_321)).collect()));
        let queue_ends = queue_ends.collect();
        let plain = proto::json::to_vec(&SyncBody { topics: Some(topics), queue_ends, ..SyncBody::default() });
        let (packing, body) = Packing::pack(plain.clone()).expect("packed");
        assert_eq!(packing, Packing::Zlib);
        assert!(body.len() < MAX_FRAME / 4, "{} bytes of {}", body.len(), plain.len());
        assert!(packing.unpack(body).expect("unpacked") == plain);
    }
}
