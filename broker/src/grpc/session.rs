//! What a replica knows of one client on one connection. The client's next replica learns all of it from its calls.

use super::cluster::{Cluster, Target};
use super::operation::Operation;
use super::renewal::Renewals;
use node::remoting::Connection;
use parking_lot::Mutex;
use proto::body::{LiteSubscription, SubscriptionData};
use proto::grpc::v2::{self, Status};
use proto::remoting::Language;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{mpsc, watch};

/// Topics of a client that are announced to masters.
const MOST_TOPICS: usize = 1_000;
/// Bytes of its filter expressions. Only operators read them: each receive brings its own.
const MOST_EXPRESSION_BYTES: usize = 16 * 1024;

pub struct Session {
    pub cluster: Arc<Cluster>,
    pub id: String,
    pub user: String,
    pub language: Language,
    /// Stands for the client in the broker's tables.
    pub connection: Arc<Connection>,
    pub roles: watch::Sender<Roles>,
    /// Lead to the client's Telemetry streams, the newest last.
    pub telemetry: Mutex<Vec<mpsc::Sender<Vec<u8>>>>,
    pub renewals: Renewals,
    /// All lite topics that the client has named here, and the epoch of the last master that was told.
    pub lite: Mutex<Option<(LiteSubscription, proto::Epoch)>>,
    pub has_called: AtomicBool,
}

/// What masters are told about a client.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    /// The topics about whose transactions it may be asked.
    pub publishes: BTreeSet<String>,
    pub group: Option<String>,
    pub subscriptions: BTreeMap<String, SubscriptionData>,
    /// The other broker sets that it reaches through this replica, each with one of its topics.
    pub other_sets: BTreeMap<String, String>,
}

impl Session {
    pub async fn perform<O: Operation>(&self, target: Target<'_>, operation: &O) -> Result<O::Output, Status> {
        self.cluster.perform(&self.connection, target, operation).await
    }

    pub fn add_stream(&self, stream: mpsc::Sender<Vec<u8>>) {
        let mut streams = self.telemetry.lock();
        streams.retain(|it| !it.is_closed());
        streams.push(stream);
        self.roles.send_modify(|_| {});
    }

    pub fn stream(&self) -> Option<mpsc::Sender<Vec<u8>>> {
        self.telemetry.lock().iter().rfind(|it| !it.is_closed()).cloned()
    }

    pub fn publishes(&self, topic: &str) {
        self.roles.send_if_modified(|it| it.publishes.len() < MOST_TOPICS && it.publishes.insert(topic.to_owned()));
    }

    pub fn joins(&self, group: &str) {
        self.roles.send_if_modified(|it| it.group.replace(group.to_owned()).as_deref() != Some(group));
    }

    pub fn subscribes(&self, topic: &str, filter: &v2::FilterExpression) {
        self.roles.send_if_modified(|Roles { subscriptions: all, .. }| {
            let is_new = all.get(topic).is_none_or(|it| it.sub_string != filter.expression);
            let bytes = || all.values().map(|it| it.sub_string.len()).sum::<usize>() + filter.expression.len();
            let is_taken = is_new && all.len() < MOST_TOPICS && bytes() <= MOST_EXPRESSION_BYTES;
            all.extend(is_taken.then(|| (topic.to_owned(), subscription(topic, filter))));
            is_taken
        });
    }

    pub fn reaches(&self, Target { set, topic }: Target<'_>) {
        if set != self.cluster.own_set() {
            self.roles.send_if_modified(|it| it.other_sets.insert(set.to_owned(), topic.to_owned()).is_none());
        }
    }
}

pub fn expression_type(filter: &v2::FilterExpression) -> &'static str {
    if filter.r#type() == v2::FilterType::Sql { "SQL92" } else { "TAG" }
}

/// The tags that a filter names. None if it wants all, or is in SQL.
pub fn tags(filter: &v2::FilterExpression) -> BTreeSet<&str> {
    let names_tags = filter.r#type() != v2::FilterType::Sql && filter.expression.trim_ascii() != "*";
    filter.expression.split("||").map(str::trim_ascii).filter(|it| names_tags && !it.is_empty()).collect()
}

fn subscription(topic: &str, filter: &v2::FilterExpression) -> SubscriptionData {
    SubscriptionData {
        topic: topic.to_owned(),
        expression_type: expression_type(filter).to_owned(),
        sub_string: filter.expression.clone(),
        code_set: tags(filter).into_iter().map(proto::properties::java_hash).collect(),
        tags_set: tags(filter).into_iter().map(str::to_owned).collect(),
        sub_version: node::clock::wall_ms(),
        class_filter_mode: false,
    }
}
