//! A master without slaves, clients or other brokers, in one folder. The features' tests are built on it.

use crate::{Commit, Grown, LogOffset, Mastership, Parts, Peers, ReadLimit, Replica, own_message};
use catalog::{Catalog, Change};
use config::Config;
use config::counters::Metrics;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ha::Replication;
use node::remoting::Client;
use node::task::Task;
use parking_lot::Mutex;
use proto::message::{Message, Record};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::{ByTags, Store, StoreThreads};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Generous: the machine may be busy, and no test waits this long unless it fails.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A replica that is the master of a set of one. Each method panics if it fails.
pub struct Standalone {
    pub replica: Arc<Replica>,
    /// For the features' tasks. It is cancelled when the replica is closed or dropped.
    pub stop: CancellationToken,
    tasks: Mutex<Vec<Task<()>>>,
    _stops_tasks: DropGuard,
    store: StoreThreads,
}

impl Standalone {
    /// Opens the store in `folder`, which may be empty, and begins a mastership. `change` edits the default settings.
    pub async fn open(folder: &Path, change: impl FnOnce(&mut Config)) -> Standalone {
        catalog::use_small_limits();
        let mut config = Config {
            broker_name: "broker-a".into(),
            bind_address: "127.0.0.1".into(),
            listen_port: 0,
            store_path_root_dir: Some(folder.display().to_string()),
            mapped_file_size_commit_log: 1 << 20,
            mapped_file_size_consume_queue: 20_000,
            ..Config::default()
        };
        change(&mut config);
        let (store_host, stop) = (SocketAddr::from(([127, 0, 0, 1], 10911)), CancellationToken::new());
        let (store, _) = Store::open(config.store()).expect("a store");
        let catalog = Catalog::open(config.catalog(store.max_offset()).expect("its folder")).expect("tables");
        let (ha, client) = (config.ha(store_host.port()).expect("valid settings"), Client::new(Default::default()));
        let replication = Replication::start(ha, store.clone(), client, stop.clone()).await.expect("a master");
        let address = store_host.to_string();
        let parts = Parts { config, address, store_host, store: store.clone(), replication, catalog };
        let replica = Arc::new(Replica::new(parts, Metrics::new(&mut Default::default()), Box::new(NoPeers)));
        let epoch = replica.role.borrow().master_epoch;
        replica.set_mastership(Some(epoch));
        replica.catalog.become_master(epoch).await.expect("the tables' owner");
        replica.catalog.make_current();
        let standalone =
            Standalone { replica, tasks: Mutex::default(), _stops_tasks: stop.clone().drop_guard(), stop, store };
        standalone.spawn([publish_progress(standalone.replica.clone(), standalone.stop.clone()).boxed()]);
        standalone.until("the queues are complete", || standalone.replica.has_caught_up()).await;
        standalone
    }

    /// Waits for the tasks, saves the tables and closes the store, as a broker does when it stops.
    pub async fn close(self) {
        let Replica { catalog, replication, .. } = &*self.replica;
        self.stop.cancel();
        for task in self.tasks.into_inner() {
            task.await.expect("a task without a panic");
        }
        let mastership = self.replica.mastership();
        mastership.inspect(|mastership| _ = mastership.tables.publish());
        replication.shutdown().await;
        assert!(catalog.save_offsets(async { true }).await, "the offsets are saved");
        catalog.save_delays(async { true }).await;
        self.store.shutdown().expect("flushed");
    }

    pub fn mastership(&self) -> Arc<Mastership> {
        self.replica.mastership().expect("a master")
    }

    /// Ends the mastership. The caller lets its features follow.
    pub fn depose(&self) {
        self.replica.set_mastership(None);
    }

    /// Ends the mastership if there is one, and begins the next. The caller lets its features follow.
    pub fn reelect(&self) {
        let epoch = self.replica.role.borrow().master_epoch;
        self.depose();
        self.replica.set_mastership(Some(epoch));
    }

    /// Runs tasks that end when [`Standalone::stop`] is cancelled.
    pub fn spawn(&self, tasks: impl IntoIterator<Item = BoxFuture<'static, ()>>) {
        self.tasks.lock().extend(tasks.into_iter().map(node::task::spawn));
    }

    /// Calls `wake` with each queue that grows, as the broker does for its features.
    pub fn on_growth(&self, wake: impl Fn(&Grown) + Send + 'static) {
        let store = self.replica.store.clone();
        node::task::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            loop {
                store.dispatched().await.iter().for_each(&wake);
            }
        }));
    }

    pub async fn create_topic(&self, name: &str, queues: i32) {
        let topic = catalog::topics::derived(name.to_owned(), queues);
        self.replica.catalog.change(vec![Change::CreateTopic(topic)]).await.expect("a new topic");
    }

    pub async fn create_group(&self, name: &str) {
        let group = catalog::groups::auto_created(name);
        self.replica.catalog.change(vec![Change::CreateGroup(group)]).await.expect("a new group");
    }

    /// A message for the first queue of a topic.
    pub fn message(&self, topic: &str, properties: &[(&str, &str)], body: &str) -> Message {
        let properties = proto::properties::build(properties.iter().copied());
        let empty = own_message(topic, properties, self.replica.store_host, node::clock::wall_ms());
        Message { body: body.to_owned().into(), ..empty }
    }

    /// Returns when the queues have the messages.
    pub async fn append(&self, messages: &[Message]) {
        self.mastership().writer.append_confirmed(messages).await.expect("appended");
        self.until_dispatched().await;
    }

    /// Waits until the queues have all that the log has now.
    pub async fn until_dispatched(&self) {
        assert!(self.replica.wait_dispatched(self.replica.log.end(), TIMEOUT).await, "the queues stand still");
    }

    /// Where the log has the message at this offset of a queue.
    pub fn position(&self, topic: &str, queue_id: i32, offset: i64) -> LogOffset {
        self.replica.queues.get(topic, queue_id).local_position_from(offset).expect("a message")
    }

    /// All messages of a queue, as far as they are dispatched.
    pub fn messages(&self, topic: &str, queue_id: i32) -> Vec<Message> {
        let (queue, mut all) = (self.replica.queues.get(topic, queue_id), Vec::new());
        let mut next = queue.first();
        while next < queue.end() {
            let found = queue.read_stored(next, ReadLimit { messages: 32, bytes: usize::MAX }, &ByTags(&|_| true));
            all.extend(found.messages.iter().map(|record| Record::decode(record).expect("a record").to_message()));
            assert!(std::mem::replace(&mut next, found.next_begin_offset) < next, "offset {next} cannot be read");
        }
        all
    }

    pub fn bodies(&self, topic: &str, queue_id: i32) -> Vec<String> {
        self.messages(topic, queue_id).iter().map(|message| String::from_utf8_lossy(&message.body).into()).collect()
    }

    /// Like [`Standalone::bodies`], once the queue has at least `count` messages.
    pub async fn until_bodies(&self, topic: &str, queue_id: i32, count: i64) -> Vec<String> {
        let queue = self.replica.queues.get(topic, queue_id);
        self.until(&format!("{topic} has {count} messages"), || queue.end() >= count).await;
        self.bodies(topic, queue_id)
    }

    /// Waits until `holds` returns true.
    pub async fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let wait = async {
            while !holds() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        assert!(tokio::time::timeout(TIMEOUT, wait).await.is_ok(), "timed out until {what}");
    }
}

/// Stores the progress of each mastership. Responses to consumers wait for that.
async fn publish_progress(replica: Arc<Replica>, stop: CancellationToken) {
    let publish =
        |mastership: Arc<Mastership>| async move { mastership.while_it_lasts(mastership.tables.run(|| {})).await };
    stop.run_until_cancelled(replica.masterships().for_each(publish)).await;
}

struct NoPeers;

impl Peers for NoPeers {
    fn reaches_master(&self) -> bool {
        false
    }

    fn commit(&self, _: &Replica, _: Commit<'_>) {}

    fn has_undeclared_sets<'a>(&'a self, _: &'a Replica, _: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    fn send(&self, _: &Replica, _: Message, _: Option<&str>) -> Result<(), String> {
        Err("there is no other broker set".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AppendError;

    #[tokio::test]
    async fn what_a_writer_has_confirmed_is_in_its_queue_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let first = Standalone::open(folder.path(), |_| {}).await;
        first.append(&["a", "b"].map(|body| first.message("T", &[], body))).await;
        first.close().await;
        assert_eq!(Standalone::open(folder.path(), |_| {}).await.bodies("T", 0), ["a", "b"]);
    }

    #[tokio::test]
    async fn the_writer_of_an_earlier_mastership_appends_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let broker = Standalone::open(folder.path(), |_| {}).await;
        let earlier = broker.mastership();
        broker.reelect();
        let late = earlier.writer.append(&[broker.message("T", &[], "late")]);
        assert!(matches!(late, Err(AppendError::NotNow(_))) && earlier.writer.is_superseded());
        broker.append(&[broker.message("T", &[], "new")]).await;
        assert_eq!(broker.bodies("T", 0), ["new"]);
    }
}
