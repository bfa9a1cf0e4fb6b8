//! Brings the blocks of packs into the cache, and tells for which queues they have come.

use crate::cache::Cache;
use crate::pack_format::{Block, BlockEntry, INDEX, Index};
use crate::{Queue, Queues};
use catalog::Pack;
use config::error::OperationError;
use futures_util::future::BoxFuture;
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use node::task::join_all;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use proto::Millis;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::Grown;
use tokio::sync::Notify;

const PARALLEL_LOADS: usize = 8;
/// A consumer that finds no room asks again with its next read.
const MAX_REQUESTS: usize = 1_024;
/// No consumer makes the broker ask more often for a block that cannot be read.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);
/// How long operators are told of a failure.
const FAILURE_SHOWN_MS: Millis = 60_000;

/// Reads the parts of packs, wherever they lie.
pub trait PackSource: Send + Sync {
    fn get<'a>(&'a self, pack: &'a Pack, part: &'a str) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}

/// Topic, queue and offset.
type Place = (Arc<str>, i32, i64);

#[derive(Default)]
pub(crate) struct Loader {
    source: OnceLock<Arc<dyn PackSource>>,
    /// By the pack's name, the queue and the first offset.
    blocks: Mutex<Cache<(String, i32, i64), Arc<Block>, { 16 << 20 }>>,
    indexes: Mutex<Cache<String, Arc<Index>, { 4 << 20 }>>,
    requests: Mutex<Requests>,
    has_request: Notify,
    /// Notified after each attempt.
    tried: Notify,
    failure: Mutex<Option<(Millis, String)>>,
    read_bytes: Counter,
}

#[derive(Default)]
struct Requests {
    waiting: VecDeque<Place>,
    /// The waiting ones, and those that are being loaded.
    open: BTreeSet<Place>,
    /// Those that were tried since the last call of [`Queues::loaded`].
    tried: Vec<Grown>,
}

impl Loader {
    pub(crate) fn new(read_bytes: Counter) -> Loader {
        Loader { read_bytes, ..Loader::default() }
    }

    pub(crate) fn request(&self, topic: &str, queue_id: i32, offset: i64) {
        let (place, mut requests) = ((Arc::<str>::from(topic), queue_id, offset), self.requests.lock());
        if requests.open.len() < MAX_REQUESTS && requests.open.insert(place.clone()) {
            requests.waiting.push_back(place);
            self.has_request.notify_one();
        }
    }

    async fn next_request(&self) -> Place {
        loop {
            if let Some(place) = self.requests.lock().waiting.pop_front() {
                return place;
            }
            self.has_request.notified().await;
        }
    }

    pub(crate) fn cached_block(&self, pack: &Pack, queue_id: i32, offset: i64) -> Option<Arc<Block>> {
        let key = (pack.name(), queue_id, offset);
        self.blocks.lock().up_to(&key, |(name, id, _), block| (name, *id) == (&key.0, queue_id) && offset < block.end)
    }

    pub(crate) fn cached_blocks(&self) -> Vec<Arc<Block>> {
        self.blocks.lock().values().cloned().collect()
    }
}

pub(crate) fn unreadable(why: String) -> OperationError {
    OperationError::Unavailable(format!("a pack cannot be read at present: {why}"))
}

impl Queue<'_> {
    /// Whether a read at this offset has had to ask for a block, which is on its way.
    pub fn awaits_block(self, offset: i64) -> bool {
        self.queues.loader.requests.lock().open.contains(&(self.topic.into(), self.id, offset))
    }

    pub async fn until_block_is_tried(self, offset: i64) {
        loop {
            let tried = self.queues.loader.tried.notified();
            if !self.awaits_block(offset) {
                return;
            }
            tried.await;
        }
    }
}

impl Queues {
    /// Only the first call has an effect.
    pub fn set_pack_source(&self, source: Arc<dyn PackSource>) {
        self.loader.source.get_or_init(|| source);
    }

    /// Loads the blocks that reads ask for. Runs until the caller drops this future.
    pub async fn load_blocks(&self) {
        let load_each = |_| async {
            loop {
                self.load(self.loader.next_request().await).await;
            }
        };
        join_all((0..PARALLEL_LOADS).map(load_each)).await;
    }

    /// Waits for queues whose consumers can read again, because a block has come or has failed. For one caller.
    pub async fn loaded(&self) -> Vec<Grown> {
        loop {
            let tried = self.loader.tried.notified();
            let queues = std::mem::take(&mut self.loader.requests.lock().tried);
            if !queues.is_empty() {
                return queues;
            }
            tried.await;
        }
    }

    async fn load(&self, place: Place) {
        static FAILURES: LogLimiter = LogLimiter::new();
        let ((topic, queue_id, offset), loader) = (place.clone(), &self.loader);
        let pack = self.pack_table().at_or_after(&topic, queue_id, offset).map(|(pack, at)| (pack.clone(), at.start));
        if let Some((pack, first)) = pack
            && let Err(why) = self.block_at(&pack, queue_id, offset.max(first)).await
        {
            let what = "a pack cannot be read: its consumers wait";
            FAILURES.log(|suppressed| tracing::warn!(%topic, why, suppressed, "{what}"));
            *loader.failure.lock() = Some((monotonic_ms(), format!("a pack of {topic} cannot be read: {why}")));
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
        }
        let mut requests = loader.requests.lock();
        requests.open.remove(&place);
        requests.tried.push(Grown { topic, queue_id, max_offset: offset + 1 });
        drop(requests);
        loader.tried.notify_waiters();
    }

    /// Why a consumer has lately had to wait for a pack.
    pub fn pack_read_failure(&self) -> Option<String> {
        let failure = self.loader.failure.lock().clone();
        failure.filter(|(at, _)| monotonic_ms() < at + FAILURE_SHOWN_MS).map(|(_, why)| why)
    }

    pub(crate) async fn block_at(&self, pack: &Pack, queue_id: i32, offset: i64) -> Result<Arc<Block>, String> {
        if let Some(block) = self.loader.cached_block(pack, queue_id, offset) {
            return Ok(block);
        }
        let index = self.pack_index(pack).await?;
        let entry = index.blocks.iter().find(|entry| entry.queue_id == queue_id && entry.offsets.contains(&offset));
        self.pack_block(pack, entry.ok_or_else(|| format!("the pack {} has no offset {offset}", pack.name()))?).await
    }

    pub async fn pack_block(&self, pack: &Pack, entry: &BlockEntry) -> Result<Arc<Block>, String> {
        if let Some(block) = self.loader.cached_block(pack, entry.queue_id, entry.offsets.start) {
            return Ok(block);
        }
        // The pack may have been replaced by another replica's, whose blocks differ.
        let forget_index = |_: &String| self.loader.indexes.lock().remove(&pack.name());
        let content = self.pack_part(pack, &entry.part()).await.inspect_err(forget_index)?;
        let bytes = content.len();
        let block = Arc::new(Block::decode(content)?);
        if block.end != entry.offsets.end {
            return Err(format!("the pack {} has changed", pack.name())).inspect_err(forget_index);
        }
        let bytes = bytes + size_of_val(&block.messages[..]);
        self.loader.blocks.lock().insert((pack.name(), entry.queue_id, entry.offsets.start), block.clone(), bytes);
        Ok(block)
    }

    pub async fn pack_index(&self, pack: &Pack) -> Result<Arc<Index>, String> {
        let name = pack.name();
        if let Some(index) = self.loader.indexes.lock().up_to(&name, |key, _| *key == name) {
            return Ok(index);
        }
        let index = Arc::new(Index::decode(&self.pack_part(pack, INDEX).await?)?);
        self.loader.indexes.lock().insert(name, index.clone(), size_of_val(&index.blocks[..]));
        Ok(index)
    }

    pub(crate) async fn pack_part(&self, pack: &Pack, part: &str) -> Result<Vec<u8>, String> {
        let content = self.loader.source.get().ok_or("this broker is starting")?.get(pack, part).await?;
        self.loader.read_bytes.inc_by(content.len() as u64);
        Ok(content)
    }
}
