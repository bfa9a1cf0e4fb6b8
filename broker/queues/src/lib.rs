//! The one reader of a broker's queues. A queue is its packs, and then the log. Begin with [`Queue`].
//!
//! The store knows only the log, so clippy forbids its reads of queues outside this crate (`broker/clippy.toml`). The
//! methods that mean only the log are called `local_…`.
//!
//! - `queue` says where a queue begins and ends, and finds offsets by time.
//! - `read` serves consumers. It never waits: `load` brings the blocks that are missing into the `cache`.
//! - `search` finds messages in packs by key and by their position in the log.
//! - `local` reads what only the log has.
//! - `pack_format` says what the parts of a pack have. Pure.
//! - `cut` reads a topic's messages of one file of the log as the blocks of a pack.

#![warn(unreachable_pub)]
#![expect(clippy::disallowed_methods, reason = "this crate joins the store's queues with the packs")]

mod cache;
pub mod cut;
mod load;
mod local;
pub mod pack_format;
mod queue;
mod read;
mod search;

pub use load::PackSource;
pub use queue::Queue;
pub use read::{ReadLimit, Unreadable};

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
        Vec::from_iter(packed.chain(self.store.queues_with_messages(topic)).collect::<BTreeSet<_>>())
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
