//! Keeps a master's tables and its cluster's declaration in step. [`catalog::declaration`] has the decisions. Begin
//! with [`Topics::reconcile`] for what goes on by itself, and [`Topics::declare`] for an operator's change.
//!
//! Sends and pops use only the set's own tables and its copy of the declaration, so they never wait for this.

mod link;
mod old_layouts;
pub(crate) mod operator;
mod own_queues;
mod reconcile;

use crate::Topics;
use catalog::Change;
use catalog::declaration::{Key, Kind};
use config::Config;
use config::error::ChangeError;
use link::Link;
use node::log_limiter::LogLimiter;
use parking_lot::Mutex;
use proto::body::DeclarationCursor;
use proto::release::LOWEST_VERSION;
use proto::topic::{group_of, is_system_topic, reply_topic};
use queues::{Mastership, Replica};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Time between two polls of what the groups have read. An ordered group waits for that after a change of queues.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(250);

static FAILED: LogLimiter = LogLimiter::new();

/// What a mastership needs to keep its tables and the declaration in step.
pub(crate) struct Reconciler {
    mastership: Arc<Mastership>,
    /// Held from a decision until its entries are in the copy.
    link: tokio::sync::Mutex<Link>,
    /// The keys in which the tables and the declaration may differ.
    dirty: Mutex<BTreeSet<Key>>,
    /// The controllers have entries that the copy lacks.
    is_behind: AtomicBool,
    has_work: Notify,
}

impl Reconciler {
    pub(crate) fn new(mastership: Arc<Mastership>) -> Reconciler {
        let (link, dirty, is_behind, has_work) = Default::default();
        Reconciler { mastership, link, dirty, is_behind, has_work }
    }

    /// Call this after the changes are made.
    pub(crate) fn note(&self, changes: &[Change]) {
        let mut dirty = self.dirty.lock();
        for change in changes {
            dirty.extend(match change {
                Change::PutTopic(topic) | Change::CreateTopic(topic) => Some(Key::new(Kind::Topic, &topic.topic_name)),
                Change::RemoveTopic(name) | Change::EndDeletion(name, ..) | Change::EndUndeletion(name) => {
                    Some(Key::new(Kind::Topic, name))
                }
                Change::PutGroup(group) | Change::CreateGroup(group) => Some(Key::new(Kind::Group, &group.group_name)),
                Change::NoteGroup(name, _) | Change::RemoveGroup(name) => Some(Key::new(Kind::Group, name)),
                Change::Directory(_) => Some(reconcile::all_users()),
                _ => None,
            });
        }
        if !dirty.is_empty() {
            self.has_work.notify_one();
        }
    }
}

impl Topics {
    pub async fn reconcile(self: &Arc<Self>, stop: CancellationToken) {
        let lead = |reconciler: Arc<Reconciler>| async move {
            let both = async { tokio::join!(biased; work(self, &reconciler), watch(&self.replica, &reconciler)) };
            reconciler.mastership.while_it_lasts(both).await
        };
        let all_masterships = async {
            if self.replica.until_format_version(LOWEST_VERSION).await {
                self.reconciler.for_each(lead).await;
            }
        };
        stop.run_until_cancelled(all_masterships).await;
    }
}

/// Each set has its own system topics, retries and dead letters.
pub fn is_declarable(config: &Config, topic: &str) -> bool {
    let cluster = &config.broker_cluster_name;
    let is_the_sets = topic == cluster || topic == config.broker_name || topic == reply_topic(cluster);
    !is_the_sets && !is_system_topic(topic) && group_of(topic).is_none()
}

async fn work(topics: &Arc<Topics>, reconciler: &Reconciler) {
    topics.until_tables_are_adopted(&reconciler.mastership).await;
    if topics.replica.catalog.is_current() {
        // The first step reads the whole declaration. The requests that have waited for the failover go first.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    loop {
        match step(topics, reconciler).await {
            Ok(()) if !reconciler.dirty.lock().is_empty() => tokio::task::yield_now().await,
            Ok(()) => _ = tokio::time::timeout(POLL_INTERVAL, reconciler.has_work.notified()).await,
            Err(error) => {
                FAILED.log(|suppressed| tracing::info!(%error, suppressed, "the cluster's declaration has to wait"));
                reconciler.is_behind.store(true, Ordering::Relaxed);
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
}

/// Does a bounded part of the work, because an operator's change waits meanwhile.
async fn step(topics: &Arc<Topics>, reconciler: &Reconciler) -> Result<(), ChangeError> {
    let mut link = reconciler.link.lock().await;
    let mut master = reconcile::Master { topics, reconciler, link: &mut link };
    if reconciler.is_behind.swap(false, Ordering::Relaxed) || !master.link.is_read(topics) {
        master.catch_up().await?;
    }
    master.poll();
    master.reconcile_some().await
}

/// Waits at the controllers for news.
async fn watch(replica: &Replica, reconciler: &Reconciler) {
    let mut known = DeclarationCursor::default();
    loop {
        match link::next_cursor(replica, known).await {
            Ok(cursor) if cursor == known => {}
            Ok(cursor) => {
                known = cursor;
                reconciler.is_behind.store(true, Ordering::Relaxed);
                reconciler.has_work.notify_one();
            }
            Err(_) => tokio::time::sleep(PAUSE_AFTER_FAILURE).await,
        }
    }
}
