//! What a feature of the broker may do with the log: read a [`Queue`], and append through the [`Writer`] of a
//! [`Mastership`]. Begin with [`Replica`], which has both. A queue is its packs, and then the log.
//!
//! The store knows only the log, so clippy forbids its reads of queues outside this crate (`broker/clippy.toml`). The
//! methods that mean only the log are called `local_…`.
//!
//! - `replica` and `replica_set` say what this replica may do in its role.
//! - `mastership` begins and ends a master's rights, and `while_master` holds a feature's state for that time.
//! - `writer` appends, and `confirmation` waits for the disk and the slaves.
//! - `delivery` drives the tasks that append what is due, and `hand_over` pauses them for a planned change (S10).
//! - `log` reads records by their [`LogOffset`], and `copies` limits how many bytes of them are copied.
//! - `queue` says where a queue begins and ends, and finds offsets by time.
//! - `read` serves consumers. It never waits: `load` brings the blocks that are missing into the `cache`.
//! - `search` finds messages in packs by key and by their position in the log.
//! - `local` reads what only the log has.
//! - `pack_format` says what the parts of a pack have. Pure.
//! - `cut` reads a topic's messages of one file of the log as the blocks of a pack.
//! - `standalone` opens a replica in a folder, for the tests of the features.

#![warn(unreachable_pub)]
#![expect(clippy::disallowed_methods, reason = "this crate joins the store's queues with the packs")]

mod cache;
mod confirmation;
mod copies;
pub mod cut;
mod delivery;
mod hand_over;
mod load;
mod local;
mod log;
mod log_offset;
mod mastership;
mod operation;
pub mod pack_format;
mod peers;
mod queue;
mod read;
mod replica;
mod replica_set;
mod search;
pub mod standalone;
mod while_master;
mod writer;

pub use confirmation::{Confirmation, Durability};
pub use delivery::{Delivery, RETRY};
pub use ha::{Ack, Refusal, Role, SlaveStatus, TooFewInSync, WritePermit};
pub use hand_over::PopPermit;
pub use load::PackSource;
pub use local::log_position;
pub use log::{DISPATCH_TIMEOUT, Log};
pub use log_offset::LogOffset;
pub use mastership::{Mastership, QueueState};
pub use operation::{Eventual, Outcome};
pub use peers::{Commit, Peers};
pub use queue::Queue;
pub use read::{ReadLimit, Unreadable};
pub use replica::{Parts, Replica};
pub use store::{
    Appended, ByTags, DelayLevels, Fingerprint, Gap, GapCause, GetResult, GetStatus, Grown, LogSlice, MessageBytes,
    MessageFilter, PutError, RecentMessages, StoreError,
};
pub use while_master::WhileMaster;
pub use writer::{Append, AppendError, Appends, Writer, own_message};

use catalog::{Catalog, PackTable, Settings, attributes};
use load::Loader;
use prometheus_client::metrics::counter::Counter;
use proto::light_queue;
use proto::topic::is_system_topic;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

/// All queues of one replica.
///
/// The list of packs is part of the catalog's progress. So under that table's lock, call only the methods `local_…`.
pub struct Queues {
    store: Arc<Store>,
    catalog: Arc<Catalog>,
    loader: Loader,
}

impl Queues {
    /// `pack_read_bytes` counts what is read from packs.
    pub fn new(store: Arc<Store>, catalog: Arc<Catalog>, pack_read_bytes: Counter) -> Queues {
        Queues { store, catalog, loader: Loader::new(pack_read_bytes) }
    }

    /// The queue need not exist.
    pub fn get<'a>(&'a self, topic: &'a str, id: i32) -> Queue<'a> {
        Queue { queues: self, topic, id }
    }

    /// The queues of a topic that have messages, also those that its settings lack.
    pub fn ids(&self, topic: &str) -> Vec<i32> {
        let table = self.packs_for(topic);
        let packed = table.iter().flat_map(|table| table.live(topic)).flat_map(|pack| &pack.queues).map(|(id, _)| *id);
        let settings = self.catalog.settings();
        let returning = settings.topics.config(topic).filter(|_| self.lacks_undeleted(&settings, topic));
        let returning = 0..returning.map_or(0, |config| config.read_queue_nums);
        Vec::from_iter(packed.chain(returning).chain(self.store.queues_with_messages(topic)).collect::<BTreeSet<_>>())
    }

    /// Whether this store has yet to undo a deletion of the topic. Until then any offset of its queues may have a
    /// message, and none of them can be read.
    pub fn lacks_undeleted(&self, settings: &Settings, topic: &str) -> bool {
        let mark = settings.topics.deleted().undeleted.get(topic);
        mark.is_some_and(|mark| mark.undoes(self.store.deleted_below(topic)))
    }

    /// The topics with messages or packs whose names begin with `prefix`.
    pub fn topics(&self, prefix: &str) -> BTreeSet<Arc<str>> {
        let table = self.pack_table();
        let packed = table.topics().filter(|topic| topic.starts_with(prefix)).map(Arc::from);
        packed.chain(self.store.topics_with_messages(prefix)).collect()
    }

    pub fn pack_table(&self) -> PackTable {
        self.catalog.read(|progress| progress.packs().clone())
    }

    /// Whether consumers can read packs of this topic.
    pub fn has_packs(&self, topic: &str) -> bool {
        self.packs_for(topic).is_some_and(|table| table.live(topic).next().is_some())
    }

    /// The list of packs, unless the topic can have none. Only the list needs the catalog's lock.
    fn packs_for(&self, topic: &str) -> Option<PackTable> {
        is_packable(topic).then(|| self.pack_table())
    }
}

/// Light queues have entries that point into the log, and the broker reads its own topics only there.
pub fn is_packable(topic: &str) -> bool {
    !light_queue::is_light(topic) && !is_system_topic(topic)
}

/// Whether the messages of a topic, or of a lite topic's parent, expire although a group has not read them.
pub fn expires_unread(settings: &Settings, topic: &str) -> bool {
    let topic = light_queue::parent(topic).unwrap_or(topic);
    settings.topics.config(topic).is_some_and(attributes::expires_unread)
}
