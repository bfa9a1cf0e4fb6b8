//! All consume queues of the store, by topic and queue id.

pub(crate) mod consume_queue;
pub(crate) mod correction;
pub(crate) mod delay_levels;
pub(crate) mod dispatch;
pub(crate) mod offsets;
mod open_files;
mod pace;
pub(crate) mod queues_at_stop;
pub(crate) mod read;
pub(crate) mod topic_limits;
mod topics;
mod undeletion;

use crate::disk::file_system::FileSystem;
use crate::disk::{At, Disk, unless_missing};
use crate::sync::RwLock;
use crate::{QueueEnd, StoreError};
use consume_queue::ConsumeQueue;
use offsets::QueueOffsets;
use open_files::OpenFiles;
use proto::Offset;
use queues_at_stop::{QueueState, QueuesAtStop, StoppedAt};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The folder that an ext4 volume has. The consume queues may be on a volume of their own, and no topic has this name.
pub const LOST_AND_FOUND: &str = "lost+found";

/// The queues of a topic by their id.
type TopicQueues = BTreeMap<i32, Arc<ConsumeQueue>>;
/// Ordered, so that each run handles the queues in the same order.
type Topics = BTreeMap<Arc<str>, TopicQueues>;

pub(crate) struct QueueTable {
    dir: PathBuf,
    file_size: u64,
    disk: Disk,
    pub open_files: Arc<OpenFiles>,
    /// The file system of all queues.
    pub file_system: FileSystem,
    /// Where the previous process had stopped, if the queues were opened as it left them.
    pub stopped_at: Option<StoppedAt>,
    topics: RwLock<Topics>,
}

impl QueueTable {
    /// Opens every queue on disk. `file_size` is in bytes, a multiple of an entry's size. `at_stop` says what the
    /// queues had, if the previous process has stopped cleanly.
    pub fn load(
        dir: PathBuf,
        file_size: u64,
        disk: Disk,
        at_stop: Option<QueuesAtStop>,
    ) -> Result<QueueTable, StoreError> {
        std::fs::create_dir_all(&dir).at(&dir, "create consume queue directory")?;
        let (open_files, file_system) = (OpenFiles::within_limit(), FileSystem::of(&dir));
        let (stopped_at, topics) = (None, RwLock::default());
        let mut table = QueueTable { dir, file_size, disk, open_files, file_system, stopped_at, topics };
        if let Some(at_stop) = at_stop.filter(|it| it.file_size == file_size)
            && let Some(topics) = table.unchanged(&at_stop)?
        {
            (table.stopped_at, table.topics) = (Some(at_stop.stopped_at), RwLock::new(topics));
            return Ok(table);
        }
        for topic in table.sub_directories(&table.dir)? {
            for id in table.queue_ids(&table.dir.join(&topic))? {
                table.get_or_create(&topic, id)?;
            }
        }
        Ok(table)
    }

    /// The queues as they were at the stop. `None` if the folders have other queues now, or if a file is missing: an
    /// operator may have removed some, to have them built again.
    fn unchanged(&self, at_stop: &QueuesAtStop) -> Result<Option<Topics>, StoreError> {
        let mut topics = Topics::new();
        for name in self.sub_directories(&self.dir)? {
            let dir = self.dir.join(&name);
            let ids = self.queue_ids(&dir)?;
            if ids.is_empty() {
                continue;
            }
            let Some(states) = at_stop.queues.get(&name).filter(|it| it.len() == ids.len()) else { return Ok(None) };
            let (topic, mut queues): (Arc<str>, _) = (name.into(), TopicQueues::new());
            for id in ids {
                let open = |state: &QueueState| self.new_queue(&topic, id).unchanged(*state);
                let Some(queue) = states.get(&id).and_then(open) else { return Ok(None) };
                queues.insert(id, Arc::new(queue));
            }
            topics.insert(topic, queues);
        }
        Ok((topics.len() == at_stop.queues.len()).then_some(topics))
    }

    /// What the next start needs to know of each queue, by topic and queue id.
    pub fn states(&self) -> BTreeMap<String, BTreeMap<i32, QueueState>> {
        let of_topic = |queues: &TopicQueues| queues.iter().map(|(id, queue)| (*id, queue.state())).collect();
        self.topics.read().iter().map(|(topic, queues)| (topic.to_string(), of_topic(queues))).collect()
    }

    /// The queues of a topic's folder. RocketMQ also ignores folders whose name is no number.
    fn queue_ids(&self, dir: &Path) -> Result<Vec<i32>, StoreError> {
        Ok(self.sub_directories(dir)?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    fn sub_directories(&self, dir: &Path) -> Result<Vec<String>, StoreError> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir).at(dir, "list")? {
            let entry = entry.at(dir, "list")?;
            let kind = entry.file_type().at(dir, "list")?;
            // An operator may have moved a topic to another disk, and left a link.
            let is_folder = kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
            if let (true, Ok(name)) = (is_folder, entry.file_name().into_string()) {
                names.push(name);
            }
        }
        names.retain(|it| it != LOST_AND_FOUND);
        names.sort();
        Ok(names)
    }

    /// The folder of all queues, if it may be on another disk than the root folder, or if `stat` fails.
    pub fn on_own_disk(&self) -> Option<&Path> {
        let device = |folder: &Path| folder.metadata().map(|it| it.dev()).ok();
        let devices = device(&self.dir).zip(self.dir.parent().and_then(device));
        (self.dir.is_symlink() || devices.is_none_or(|(own, root)| own != root)).then_some(&self.dir)
    }

    pub fn get(&self, topic: &str, id: i32) -> Option<Arc<ConsumeQueue>> {
        self.topics.read().get(topic)?.get(&id).cloned()
    }

    /// The queues of a topic that have messages.
    pub fn with_messages(&self, topic: &str) -> Vec<i32> {
        let topics = self.topics.read();
        let queues = topics.get(topic).into_iter().flat_map(|queues| queues.values());
        queues.filter(|it| has_messages(it)).map(|it| it.id).collect()
    }

    /// How many topics with messages have a name that begins with `prefix`.
    pub fn count(&self, prefix: &str) -> usize {
        let has_any = |queues: &TopicQueues| queues.values().any(|it| has_messages(it));
        named(&self.topics.read(), prefix).filter(|it| has_any(it.1)).count()
    }

    /// The topics that [`Self::count`] counts.
    pub fn names(&self, prefix: &str) -> Vec<Arc<str>> {
        let has_any = |queues: &TopicQueues| queues.values().any(|it| has_messages(it));
        named(&self.topics.read(), prefix).filter(|it| has_any(it.1)).map(|it| it.0.clone()).collect()
    }

    /// The topics without messages whose names begin with `prefix`, with the ends of their queues.
    pub fn empty_topics(&self, prefix: &str) -> Vec<(Arc<str>, Vec<QueueEnd>)> {
        let end = |it: &Arc<ConsumeQueue>| QueueEnd { topic: it.topic.to_string(), queue_id: it.id, end: it.next() };
        let topics = self.topics.read();
        let empty = named(&topics, prefix).filter(|(_, queues)| !queues.values().any(|it| has_messages(it)));
        empty.map(|(topic, queues)| (topic.clone(), queues.values().map(end).collect())).collect()
    }

    /// Whether the topic has any queue.
    pub fn has(&self, topic: &str) -> bool {
        self.topics.read().contains_key(topic)
    }

    pub fn get_or_create(&self, topic: &str, id: i32) -> Result<Arc<ConsumeQueue>, StoreError> {
        if let Some(queue) = self.get(topic, id) {
            return Ok(queue);
        }
        let mut queues = self.topics.write();
        let topic: Arc<str> = queues.get_key_value(topic).map_or_else(|| topic.into(), |(topic, _)| topic.clone());
        let queue = Arc::new(self.new_queue(&topic, id).open()?);
        queues.entry(topic).or_default().insert(id, queue.clone());
        Ok(queue)
    }

    fn new_queue(&self, topic: &Arc<str>, id: i32) -> ConsumeQueue {
        let dir = self.dir.join(&**topic).join(id.to_string());
        ConsumeQueue::new(topic.clone(), id, dir, self.file_size, self.disk.clone(), self.open_files.clone())
    }

    pub fn all(&self) -> Vec<Arc<ConsumeQueue>> {
        self.topics.read().values().flat_map(|queues| queues.values().cloned()).collect()
    }

    /// The queue offset that each queue's next record should have, by the queue's entries.
    pub fn ends(&self) -> QueueOffsets {
        let mut next = QueueOffsets::default();
        self.all().iter().for_each(|queue| next.set(&queue.topic, queue.id, queue.next()));
        next
    }

    /// For each queue, the offset behind the last one that a record below log offset `at` has taken.
    pub fn taken_offsets(&self, at: Offset) -> Result<QueueOffsets, StoreError> {
        let mut next = QueueOffsets::default();
        for queue in self.all() {
            next.set(&queue.topic, queue.id, queue.taken_at(at)?);
        }
        Ok(next)
    }

    /// Like [`QueueTable::ends`], for one topic and its next record from log offset `at` on.
    pub fn next_offsets_of(&self, topic: &str, at: Offset) -> Result<QueueOffsets, StoreError> {
        let mut next = QueueOffsets::default();
        for queue in self.topics.read().get(topic).into_iter().flat_map(|queues| queues.values()) {
            next.set(topic, queue.id, queue.next_at(at)?);
        }
        Ok(next)
    }

    /// Removes the queues of a topic, durably. After an error this may be repeated.
    pub fn remove_topic(&self, topic: &str) -> Result<(), StoreError> {
        let Some(queues) = self.topics.read().get(topic).cloned() else { return Ok(()) };
        queues.values().try_for_each(|queue| queue.clear())?;
        let dir = self.dir.join(topic);
        unless_missing(self.disk.remove_dir_all(&dir)).at(&dir, "remove the topic's consume queues")?;
        self.disk.sync_dir(&self.dir).at(&self.dir, "sync")?;
        self.topics.write().remove(topic);
        Ok(())
    }
}

/// The topics whose names begin with `prefix`.
fn named<'a>(topics: &'a Topics, prefix: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a TopicQueues)> {
    let from = topics.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |(topic, _)| topic.starts_with(prefix))
}

fn has_messages(queue: &ConsumeQueue) -> bool {
    let (min, max) = queue.bounds();
    min < max
}
