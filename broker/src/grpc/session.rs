//! What a replica knows of one client, over all its connections. The client's next replica learns all of it from its
//! calls.

use super::cluster::{Cluster, Target};
use super::contact::{Contact, Line};
use super::lite::known::KnownSubscription;
use super::operation::{Operation, Settle, Settlement};
use super::renewal::Renewals;
use auth::Principal;
use node::clock::monotonic_ms;
use node::grpc::Peer;
use node::remoting::Connection;
use parking_lot::Mutex;
use pop::PoppedMessage;
use proto::body::SubscriptionData;
use proto::grpc::Receipt;
use proto::grpc::v2::{self, Status};
use proto::pop::{ReceiptHandle, marked_topic};
use proto::remoting::{Frame, Language};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// Topics of a client that are announced to masters.
const MOST_TOPICS: usize = 1_000;
/// Bytes of its filter expressions. Only operators read them: each receive brings its own.
const MOST_EXPRESSION_BYTES: usize = 16 * 1024;

pub struct Session {
    pub cluster: Arc<Cluster>,
    pub id: String,
    /// All its calls give the same name. A whitelist may admit some without a proof.
    principal: Mutex<Principal>,
    pub language: Language,
    /// Stands for the client in the broker's tables.
    pub connection: Arc<Connection>,
    pub roles: watch::Sender<Roles>,
    pub renewals: Renewals,
    pub lite: Mutex<Option<KnownSubscription>>,
    /// Whether its routes lead it to each broker set, so that it spreads its messages itself.
    pub chooses_sets: AtomicBool,
    /// Whether its first settings said `fifo`. An SDK chooses its way to consume by these, and never again.
    pub began_in_order: std::sync::OnceLock<bool>,
    pub has_terminated: AtomicBool,
    pub ended: CancellationToken,
    contact: Mutex<Contact>,
    /// Its Telemetry streams, the newest last.
    streams: Mutex<Vec<Stream>>,
}

/// Who makes a call.
pub struct Caller<'a> {
    pub id: &'a str,
    pub principal: &'a Principal,
    pub language: &'a dyn Fn() -> Language,
    pub peer: &'a Peer,
}

/// The server's end of a Telemetry stream.
#[derive(Clone)]
pub struct Stream {
    pub commands: mpsc::Sender<Vec<u8>>,
    pub source: IpAddr,
    pub ended: CancellationToken,
}

/// What masters are told about a client.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    /// No master hears of a client that is away.
    pub is_away: bool,
    /// The topics about whose transactions it may be asked.
    pub publishes: BTreeSet<String>,
    pub group: Option<String>,
    pub subscriptions: BTreeMap<String, SubscriptionData>,
    /// The other broker sets that it reaches through this replica, each with one of its topics.
    pub other_sets: BTreeMap<String, String>,
}

impl Session {
    /// Also returns the requests that brokers make of the client.
    pub fn new(cluster: Arc<Cluster>, caller: &Caller<'_>) -> (Arc<Session>, mpsc::Receiver<Frame>) {
        let invisible_time = cluster.broker().config.default_invisible_time_mills;
        let ended = CancellationToken::new();
        let (connection, requests) = caller.peer.client(ended.clone());
        let session = Session {
            cluster,
            id: caller.id.to_owned(),
            principal: caller.principal.clone().into(),
            language: (caller.language)(),
            connection,
            roles: watch::Sender::default(),
            renewals: Renewals::new(invisible_time),
            lite: Mutex::default(),
            chooses_sets: AtomicBool::new(false),
            began_in_order: Default::default(),
            has_terminated: AtomicBool::new(false),
            ended,
            contact: Contact::new(monotonic_ms(), invisible_time / 2).into(),
            streams: Mutex::default(),
        };
        session.called(caller.peer);
        (Arc::new(session), requests)
    }

    pub fn principal(&self) -> Principal {
        self.principal.lock().clone()
    }

    /// Whether a call with this principal belongs to the session. If so, the session keeps the better proof.
    pub fn accepts(&self, caller: &Principal) -> bool {
        let mut own = self.principal.lock();
        let is_same = own.name() == caller.name() && !self.ended.is_cancelled();
        if is_same && !own.is_authenticated() {
            own.clone_from(caller);
        }
        is_same
    }

    pub fn called(&self, peer: &Peer) {
        self.contact.lock().called(monotonic_ms(), peer.number, &peer.closed);
        if self.roles.borrow().is_away {
            self.update_presence();
        }
    }

    pub fn is_connected(&self) -> bool {
        self.contact.lock().is_connected(monotonic_ms())
    }

    pub fn update_presence(&self) {
        self.roles.send_if_modified(|roles| {
            let is_away = !self.is_connected();
            std::mem::replace(&mut roles.is_away, is_away) != is_away
        });
    }

    /// Ends its receives, and its streams unless it has terminated. The client's next call begins another session.
    pub fn end(&self) {
        self.ended.cancel();
    }

    pub fn line(&self, peer: &Peer) -> Line {
        let stream_ended = self.stream().map(|stream| stream.ended).unwrap_or_default();
        Line { stream_ended, ..self.contact.lock().line(peer.number) }
    }

    pub async fn perform<O: Operation>(&self, target: Target<'_>, operation: &O) -> Result<O::Output, Status> {
        self.cluster.perform(&self.connection, target, operation).await
    }

    /// Tells the master of a popped message what becomes of it.
    pub async fn settle(
        &self,
        group: &str,
        topic: &str,
        receipt: &Receipt,
        settlement: Settlement,
    ) -> Result<Option<ReceiptHandle>, Status> {
        let Receipt { queue_id, offset, .. } = *receipt;
        let target = Target { set: &receipt.broker_set, topic };
        let topic = marked_topic(group, topic, receipt.mark).unwrap_or_default();
        let handle = receipt.handle.text(offset, &topic, target.set, queue_id, offset);
        let lite_topic = receipt.lite_topic.clone();
        let message = PoppedMessage { group: group.to_owned(), topic, lite_topic, queue_id, offset, handle };
        self.perform(target, &Settle(message, settlement)).await
    }

    pub fn add_stream(&self, stream: Stream) {
        self.streams.lock().push(stream);
        self.contact.lock().stream_opened();
        self.roles.send_modify(|_| {});
    }

    /// Masters must not ask a producer that cannot hear them, so they are told at once.
    pub fn remove_stream(&self, stream: &Stream) {
        stream.ended.cancel();
        self.streams.lock().retain(|other| !other.ended.is_cancelled());
        self.contact.lock().stream_ended();
        self.roles.send_modify(|roles| roles.is_away = !self.is_connected());
    }

    pub fn stream(&self) -> Option<Stream> {
        self.streams.lock().last().cloned()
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
