//! Puts the parts of a pack on a shelf, the index last. It has a few blocks in memory at a time.

use anyhow::anyhow;
use archive::Shelf;
use catalog::Pack;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use node::task;
use queues::cut;
use queues::pack_format::{FILTER_BYTES, FILTERS_IN_PART, INDEX, Index, keys_part};
use std::sync::Arc;
use store::Store;

const PARALLEL_PARTS: usize = 4;

/// Writes the messages that `pack` names under its name. Returns how many bytes are stored.
pub(super) async fn from_log(store: &Arc<Store>, shelf: &Shelf, pack: &Pack) -> anyhow::Result<u64> {
    let (name, mut index, mut filters, mut bytes) = (pack.name(), Index::default(), Vec::new(), 0);
    let (mut parts, mut keys_parts) = (Vec::new(), 0..);
    let mut rest = pack.queues.clone();
    rest.reverse();
    while let Some((queue_id, offsets)) = rest.pop() {
        let (store, topic, end) = (store.clone(), pack.topic.clone(), offsets.end);
        let block = task::computing(move || cut::block(&store, &topic, queue_id, offsets)).await?;
        let block = block.map_err(|why| anyhow!(why))?;
        rest.extend(Some((queue_id, block.entry.offsets.end..end)).filter(|it| !it.1.is_empty()));
        parts.push((block.entry.part(), block.content));
        index.blocks.push(block.entry);
        filters.extend(block.filter);
        if filters.len() == FILTERS_IN_PART * FILTER_BYTES || rest.is_empty() {
            parts.extend(keys_parts.next().map(|number| (keys_part(number), std::mem::take(&mut filters))));
        }
        if parts.len() >= PARALLEL_PARTS || rest.is_empty() {
            let puts = parts.drain(..).map(|(part, content)| put(shelf, &name, part, content));
            bytes += futures_util::future::try_join_all(puts).await?.iter().sum::<u64>();
        }
    }
    Ok(bytes + shelf.put(&name, INDEX, proto::json::to_vec(&index)).await?)
}

async fn put(shelf: &Shelf, pack: &str, part: String, content: Vec<u8>) -> anyhow::Result<u64> {
    Ok(shelf.put(pack, &part, content).await?)
}

/// Reads a part of one copy of a pack.
pub(super) type ReadPart<'a> = &'a (dyn Fn(String) -> BoxFuture<'a, anyhow::Result<Vec<u8>>> + Sync);

/// Writes the pack `name` as `read` gives it.
pub(super) async fn from_copy(shelf: &Shelf, name: &str, read: ReadPart<'_>) -> anyhow::Result<()> {
    let index = read(INDEX.to_owned()).await?;
    let parts = Index::decode(&index).map_err(|why| anyhow!(why))?.parts();
    let copy = |part: String| async move { put(shelf, name, part.clone(), read(part).await?).await.map(drop) };
    stream::iter(parts).map(copy).buffered(PARALLEL_PARTS).try_collect::<()>().await?;
    put(shelf, name, INDEX.to_owned(), index).await.map(drop)
}

/// Writes the pack `name` as `source` has it.
pub(super) async fn from_shelf(shelf: &Shelf, name: &str, source: &Shelf) -> anyhow::Result<()> {
    let read = |part: String| async move { Ok(source.get(name, &part).await?) }.boxed();
    from_copy(shelf, name, &read).await
}
