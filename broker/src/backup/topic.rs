//! Appends the archived messages of one topic to a topic of this set, while the set serves. They keep their queues,
//! their order and their unique keys, and get new offsets and store times.

use super::restore::{choose_point, time};
use super::tables;
use crate::server::Server;
use anyhow::{Context, anyhow, bail, ensure};
use archive::{History, Piece};
use catalog::{Change, Edit, Pack, PackState};
use futures_util::{StreamExt, stream};
use messaging::Broker;
use parking_lot::Mutex;
use proto::body::{TopicConfig, TopicRestore};
use proto::header::RestoreTopicRequest;
use proto::message::{Message, Record, RecordCheck, check, sys_flag};
use proto::{Offset, light_queue, properties};
use queues::Writer;
use std::collections::BTreeMap;
use std::sync::Arc;

const PARALLEL_DOWNLOADS: usize = 4;
/// Each append is confirmed before the next one, so producers wait behind no more than this.
const APPEND_BYTES: usize = 128 << 10;

/// The last restore that this process has begun, with the name of its new topic.
#[derive(Default)]
pub(crate) struct LastRestore(Mutex<Option<(String, TopicRestore)>>);

impl LastRestore {
    pub(crate) fn of(&self, new_topic: &str) -> Option<TopicRestore> {
        self.0.lock().clone().filter(|it| it.0 == new_topic).map(|it| it.1)
    }

    fn change(&self, change: impl FnOnce(&mut TopicRestore)) {
        if let Some((_, status)) = &mut *self.0.lock() {
            change(status);
        }
    }
}

/// Does nothing while the same restore is under way. It goes on if the operator hangs up.
pub(crate) fn begin(server: &Arc<Server>, request: RestoreTopicRequest) -> anyhow::Result<()> {
    let mastership = server.broker.replica.own_mastership().context("this replica is not the master")?;
    let history =
        server.shelves.own_history().context("this master has no archive yet: see `mqadmin archiveStatus`")?;
    let mut last = server.last_restore.0.lock();
    if let Some((running, _)) = last.as_ref().filter(|it| !it.1.has_ended) {
        ensure!(*running == request.new_topic, "{running} is being restored: wait for that");
        return Ok(());
    }
    *last = Some((request.new_topic.clone(), TopicRestore::default()));
    let server = server.clone();
    node::task::spawn(async move {
        let restored = mastership.while_it_lasts(restore(&server, &mastership.writer, history, &request)).await;
        let restored = restored.unwrap_or_else(|| Err(anyhow!("this replica is not the master any more")));
        let error = restored.err().map(|it| format!("{it:#}"));
        tracing::info!(topic = request.topic, to = request.new_topic, ?error, "the restore of a topic has ended");
        server.last_restore.change(|it| (it.has_ended, it.error) = (true, error));
    });
    Ok(())
}

async fn restore(
    server: &Server,
    writer: &Writer,
    history: History,
    request: &RestoreTopicRequest,
) -> anyhow::Result<()> {
    let (broker, topic) = (&*server.broker, &request.topic);
    let (point, whole_at) = choose_point(&history, request.until_ms).await?;
    let settings = tables::decode_settings(&broker.config, &history.settings(&point.settings).await?, false)?;
    let Some(config) = settings.topics.and_then(|mut it| it.topic_config_table.remove(topic)) else { return Ok(()) };
    server.last_restore.change(|it| it.has_topic = true);
    let log_begin = point.name.log_begin;
    let is_wanted = |it: &Arc<Pack>| it.topic == *topic && it.state == PackState::Live && it.log.start < log_begin;
    let listed = tables::decode_progress(&point)?.edits.into_iter().flat_map(|edit| match edit {
        Edit::Snapshot(file) => file.packs,
        _ => Vec::new(),
    });
    let packs: Vec<_> = listed.filter(is_wanted).collect();
    let pieces = history.log_of(&point, log_begin).await?;
    let is_whole = whole_at.is_some_and(|end| pieces.last().map_or(log_begin, |it| it.to) >= end);
    ensure!(
        is_whole || request.until_ms.is_none_or(|until| until <= point.name.time_ms),
        "the archive reaches only {}: give --until that time, or wait until `mqadmin archiveStatus` shows a later one",
        time(point.name.time_ms)
    );
    let log_bytes = pieces.iter().map(|it| (it.to - it.from) as u64).sum::<u64>();
    server.last_restore.change(|it| it.total_bytes = log_bytes + packs.iter().map(|it| it.bytes).sum::<u64>());
    prepare(broker, TopicConfig { topic_name: request.new_topic.clone(), ..config }).await?;

    let from = settings.deleted_topics.get(topic).copied().unwrap_or(0);
    let mut copier = Copier { server, writer, request, from, next: BTreeMap::new(), batch: Vec::new(), bytes: 0 };
    for pack in packs {
        let index = broker.queues.pack_index(&pack).await.map_err(|why| anyhow!(why))?;
        for entry in &index.blocks {
            for (_, record) in &broker.queues.pack_block(&pack, entry).await.map_err(|why| anyhow!(why))?.messages {
                copier.add(&Record::decode(record)?).await?;
            }
        }
        server.last_restore.change(|it| it.read_bytes += pack.bytes);
    }
    let download = |piece: Piece| history.read(piece);
    let mut downloads = stream::iter(pieces).map(download).buffered(PARALLEL_DOWNLOADS);
    while let Some(piece) = downloads.next().await {
        let piece = piece?;
        let mut rest = &piece[..];
        while !rest.is_empty() {
            match Record::decode(rest) {
                Ok(record) => {
                    copier.add(&record).await?;
                    rest = &rest[record.size..];
                }
                Err(_) if matches!(check(rest), RecordCheck::Blank { .. }) => break,
                Err(error) => bail!("the archived log cannot be read: {error}"),
            }
        }
        server.last_restore.change(|it| it.read_bytes += piece.len() as u64);
    }
    copier.append().await
}

/// Creates the new topic. One that is there has to be empty, so that a second attempt doubles nothing.
async fn prepare(broker: &Broker, wanted: TopicConfig) -> anyhow::Result<()> {
    let (name, queues) = (wanted.topic_name.clone(), wanted.read_queue_nums);
    broker.replica.until_queues_are_complete().await;
    let is_empty = broker.replica.has_caught_up() && broker.queues.ids(&name).is_empty();
    ensure!(is_empty, "topic {name} has messages: choose another name, or delete it");
    broker.topics.change(vec![Change::CreateTopic(wanted)]).await?;
    let has = broker.catalog.settings().topics.config(&name).map_or(0, |it| it.read_queue_nums);
    ensure!(has >= queues, "topic {name} has {has} queues, and needs {queues}");
    Ok(())
}

/// Their consumers have had the message. One of a lite topic appears in that of the new parent.
fn without_old_light_queues(old: &str, parent: &str) -> String {
    let mut new =
        properties::retain(old, |name| ![light_queue::NAMES, light_queue::OFFSETS].contains(&name)).into_owned();
    if let Some(queue) = light_queue::lite_topic(old).and_then(|name| light_queue::of_lite_topic(parent, name)) {
        properties::push(&mut new, light_queue::NAMES, &queue);
    }
    new
}

struct Copier<'a> {
    server: &'a Server,
    writer: &'a Writer,
    request: &'a RestoreTopicRequest,
    /// Records before this belong to an earlier topic of the same name.
    from: Offset,
    /// Where each queue's next record may begin. Two packs of one file may overlap after an undeletion.
    next: BTreeMap<i32, Offset>,
    batch: Vec<Message>,
    bytes: usize,
}

impl Copier<'_> {
    async fn add(&mut self, record: &Record<'_>) -> anyhow::Result<()> {
        let is_in_time = self.request.until_ms.is_none_or(|until| record.store_timestamp <= until);
        let is_new = record.physical_offset >= self.next.get(&record.queue_id).copied().unwrap_or(self.from);
        if record.topic != self.request.topic || !sys_flag::is_indexed(record.sys_flag) || !is_in_time || !is_new {
            return Ok(());
        }
        if self.bytes + record.size > APPEND_BYTES {
            self.append().await?;
        }
        self.next.insert(record.queue_id, record.physical_offset + 1);
        let (topic, store_host) = (self.request.new_topic.as_str().into(), self.server.broker.replica.store_host);
        let properties = without_old_light_queues(record.properties, &self.request.new_topic);
        self.batch.push(Message { topic, store_host, properties, ..record.to_message() });
        self.bytes += record.size;
        Ok(())
    }

    async fn append(&mut self) -> anyhow::Result<()> {
        let (broker, batch) = (&self.server.broker, std::mem::take(&mut self.batch));
        self.bytes = 0;
        ensure!(!broker.replication.has_full_disk(), "the disk is full");
        let topic = broker.catalog.settings().topics.config(&self.request.new_topic).cloned();
        let topic = topic.context("the new topic was deleted")?;
        // The old topic may have had more queues when it got these messages.
        if let Some(needed) = batch.iter().map(|it| it.queue_id + 1).max().filter(|it| *it > topic.read_queue_nums) {
            broker.topics.change(vec![Change::PutTopic(TopicConfig { read_queue_nums: needed, ..topic })]).await?;
        }
        if !batch.is_empty() {
            self.writer.append_confirmed(&batch).await?;
        }
        self.server.last_restore.change(|it| it.messages += batch.len() as u64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_message_appears_in_no_light_queue_of_the_old_topic() {
        let device = [("KEYS", "k"), (light_queue::NAMES, "%LMQ%device"), (light_queue::OFFSETS, "7")];
        assert_eq!(without_old_light_queues(&properties::build(device), "new"), properties::build([("KEYS", "k")]));
        let lite = properties::build([(light_queue::LITE_TOPIC, "a"), (light_queue::NAMES, "%LMQ%$old$a")]);
        let restored = without_old_light_queues(&lite, "new");
        assert_eq!(properties::get(&restored, light_queue::NAMES), Some("%LMQ%$new$a"));
    }
}
