//! Brings blocks into the cache, and wakes the consumers that wait for them.

use super::format::{Block, BlockEntry, INDEX, Index};
use crate::broker::Broker;
use catalog::Pack;
use futures_util::future::join_all;
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use parking_lot::Mutex;
use proto::Millis;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use store::Grown;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const PARALLEL_LOADS: usize = 8;
/// A consumer that finds no room asks again with its next read.
const MOST_WANTED: usize = 1_024;
/// No consumer makes the broker ask more often for a block that cannot be read.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);
/// How long operators are told of a failure.
const FAILURE_SHOWN_MS: Millis = 60_000;

/// Topic, queue and offset.
type Place = (Arc<str>, i32, i64);

#[derive(Default)]
pub(super) struct Wanted {
    queue: Mutex<Queue>,
    has_more: Notify,
    /// Notified after each attempt.
    tried: Notify,
    failure: Mutex<Option<(Millis, String)>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Place>,
    /// These, and those that are being loaded.
    open: BTreeSet<Place>,
}

impl Wanted {
    pub(super) fn add(&self, topic: &str, queue_id: i32, offset: i64) {
        let (place, mut queue) = ((Arc::<str>::from(topic), queue_id, offset), self.queue.lock());
        if queue.open.len() < MOST_WANTED && queue.open.insert(place.clone()) {
            queue.waiting.push_back(place);
            self.has_more.notify_one();
        }
    }

    async fn next(&self) -> Place {
        loop {
            if let Some(place) = self.queue.lock().waiting.pop_front() {
                return place;
            }
            self.has_more.notified().await;
        }
    }
}

pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    stop.run_until_cancelled(join_all((0..PARALLEL_LOADS).map(|_| serve_all(broker.clone())))).await;
}

async fn serve_all(broker: Arc<Broker>) {
    loop {
        serve(&broker, broker.packs.wanted.next().await).await;
    }
}

async fn serve(broker: &Broker, place: Place) {
    static FAILURES: LogLimiter = LogLimiter::new();
    let ((topic, queue_id, offset), wanted) = (place.clone(), &broker.packs.wanted);
    let pack = broker.pack_table().at_or_after(&topic, queue_id, offset).map(|it| (it.0.clone(), it.1.start));
    if let Some((pack, first)) = pack
        && let Err(why) = broker.block_at(&pack, queue_id, offset.max(first)).await
    {
        FAILURES.log(|suppressed| tracing::warn!(%topic, why, suppressed, "a pack cannot be read: its consumers wait"));
        *wanted.failure.lock() = Some((monotonic_ms(), format!("a pack of {topic} cannot be read: {why}")));
        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
    }
    wanted.queue.lock().open.remove(&place);
    wanted.tried.notify_waiters();
    broker.held_pops.grown(&topic, queue_id);
    broker.long_polling.grown(&Grown { topic, queue_id, max_offset: offset + 1 });
}

impl Broker {
    /// Why a consumer has lately had to wait for a pack.
    pub fn pack_read_failure(&self) -> Option<String> {
        let failure = self.packs.wanted.failure.lock().clone();
        failure.filter(|(at, _)| monotonic_ms() < at + FAILURE_SHOWN_MS).map(|it| it.1)
    }

    /// Whether a read at this offset has had to ask for a block, which is on its way.
    pub(crate) fn awaits_block(&self, topic: &Arc<str>, queue_id: i32, offset: i64) -> bool {
        self.packs.wanted.queue.lock().open.contains(&(topic.clone(), queue_id, offset))
    }

    pub(crate) async fn until_block_is_tried(&self, topic: &Arc<str>, queue_id: i32, offset: i64) {
        loop {
            let tried = self.packs.wanted.tried.notified();
            if !self.awaits_block(topic, queue_id, offset) {
                return;
            }
            tried.await;
        }
    }

    pub(super) fn cached_block(&self, pack: &Pack, queue_id: i32, offset: i64) -> Option<Arc<Block>> {
        let key = (pack.name(), queue_id, offset);
        self.packs.blocks.lock().up_to(&key, |(name, id, _), it| (name, *id) == (&key.0, queue_id) && offset < it.end)
    }

    pub(super) async fn block_at(&self, pack: &Pack, queue_id: i32, offset: i64) -> Result<Arc<Block>, String> {
        if let Some(block) = self.cached_block(pack, queue_id, offset) {
            return Ok(block);
        }
        let index = self.pack_index(pack).await?;
        let entry = index.blocks.iter().find(|it| it.queue_id == queue_id && it.offsets.contains(&offset));
        self.block(pack, entry.ok_or_else(|| format!("the pack {} has no offset {offset}", pack.name()))?).await
    }

    pub async fn block(&self, pack: &Pack, entry: &BlockEntry) -> Result<Arc<Block>, String> {
        if let Some(block) = self.cached_block(pack, entry.queue_id, entry.offsets.start) {
            return Ok(block);
        }
        // The pack may have been replaced by another replica's, whose blocks differ.
        let forget_index = |_: &String| self.packs.indexes.lock().remove(&pack.name());
        let content = self.pack_part(pack, &entry.part()).await.inspect_err(forget_index)?;
        let bytes = content.len();
        let block = Arc::new(Block::decode(content)?);
        if block.end != entry.offsets.end {
            return Err(format!("the pack {} has changed", pack.name())).inspect_err(forget_index);
        }
        let bytes = bytes + size_of_val(&block.messages[..]);
        self.packs.blocks.lock().insert((pack.name(), entry.queue_id, entry.offsets.start), block.clone(), bytes);
        Ok(block)
    }

    pub async fn pack_index(&self, pack: &Pack) -> Result<Arc<Index>, String> {
        let name = pack.name();
        if let Some(index) = self.packs.indexes.lock().up_to(&name, |key, _| *key == name) {
            return Ok(index);
        }
        let index = Arc::new(Index::decode(&self.pack_part(pack, INDEX).await?)?);
        self.packs.indexes.lock().insert(name, index.clone(), size_of_val(&index.blocks[..]));
        Ok(index)
    }

    pub(super) async fn pack_part(&self, pack: &Pack, part: &str) -> Result<Vec<u8>, String> {
        let content = self.packs.source.get().ok_or("this broker is starting")?.get(pack, part).await?;
        self.metrics.pack_read_bytes.inc_by(content.len() as u64);
        Ok(content)
    }
}
