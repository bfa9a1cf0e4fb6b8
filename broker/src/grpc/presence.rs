//! Makes a client known to the masters that serve it. Operators then see it there, and masters can ask it about its
//! transactions.
//!
//! An SDK connects to one replica of a set. So that replica sends the client's heartbeats to the master, on a
//! connection that lasts as long as the session. For the master this is a client like any other.

use super::session::Session;
use ha::Role;
use node::remoting::ClientConnection;
use node::task::join_all;
use proto::body::{ConsumerData, HeartbeatData, ProducerData};
use proto::code::request;
use proto::forward::ForwardHeader;
use proto::remoting::Frame;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// Longest time between two announcements.
const LONGEST_PERIOD: Duration = Duration::from_secs(10);
/// Shortest time between two announcements.
const PAUSE: Duration = Duration::from_millis(200);
const ANSWER: Duration = Duration::from_secs(3);
/// How long a client may take to answer an operator.
const CLIENTS_ANSWER: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Announced {
    groups: BTreeSet<String>,
    /// By the master's address.
    links: BTreeMap<String, Arc<ClientConnection>>,
}

/// Never returns.
pub async fn announce(session: &Session) {
    let (mut roles, mut role) = (session.roles.subscribe(), session.cluster.broker().role.clone());
    let mut announced = Announced::default();
    // The client's last replica renews its messages only while their master knows it, also after a change of that.
    let period = session.renewals.period().min(LONGEST_PERIOD);
    loop {
        Box::pin(announced.renew(session)).await;
        tokio::time::sleep(PAUSE).await;
        tokio::select! {
            biased;
            Ok(()) = roles.changed() => {}
            Ok(()) = role.changed() => {}
            () = tokio::time::sleep(period) => {}
        }
    }
}

impl Announced {
    async fn renew(&mut self, session: &Session) {
        let (cluster, data) = (&session.cluster, heartbeat(session));
        let producers = data.producer_data_set.iter().map(|it| &it.group_name);
        let groups = producers.chain(data.consumer_data_set.iter().map(|it| &it.group_name)).cloned().collect();
        // Heartbeats only add groups.
        if !self.groups.is_subset(&groups) {
            cluster.server().connection_closed(session.connection.id);
            self.links.clear();
        }
        self.groups = groups;
        if self.groups.is_empty() {
            return;
        }
        let frame = Frame { language: session.language, ..Frame::request(request::HEART_BEAT) };
        let mut frame = frame.with_body(proto::json::to_vec(&data));
        cluster.ask_own_set(&session.connection, &session.principal(), frame.clone()).await;

        let role = cluster.broker().role.borrow().clone();
        ForwardHeader { by: role.broker_id, born_host: session.connection.peer, epoch: role.master_epoch }
            .write(&mut frame.ext);
        let tell = |master: String| {
            let (open, frame) = (self.links.remove(&master).filter(|it| !it.is_closed()), frame.clone());
            async move {
                let link = if let Some(open) = open { open } else { connect(session, &master).await? };
                let _repeated_anyway = link.start(frame, ANSWER).await;
                Some((master, link))
            }
        };
        let telling: Vec<_> = masters(session, role.role).await.into_iter().map(tell).collect();
        self.links = join_all(telling).await.into_iter().flatten().collect();
    }
}

fn heartbeat(session: &Session) -> HeartbeatData {
    // A check that cannot reach the producer would be used up.
    let can_be_asked = session.stream().is_some();
    let roles = session.roles.borrow();
    let producer = |topic: &String| ProducerData { group_name: topic.clone() };
    let consumer = |group: &String| ConsumerData {
        group_name: group.clone(),
        consume_type: "CONSUME_POP".into(),
        message_model: "CLUSTERING".into(),
        consume_from_where: "CONSUME_FROM_LAST_OFFSET".into(),
        subscription_data_set: roles.subscriptions.values().cloned().collect(),
        unit_mode: false,
    };
    HeartbeatData {
        client_id: session.id.clone(),
        producer_data_set: roles.publishes.iter().filter(|_| can_be_asked && !roles.is_away).map(producer).collect(),
        consumer_data_set: roles.group.iter().filter(|_| !roles.is_away).map(consumer).collect(),
        ..Default::default()
    }
}

/// The masters in other processes that serve the client.
async fn masters(session: &Session, role: Role) -> Vec<String> {
    let mut masters = if let Role::Slave { master } = role { vec![master.address] } else { Vec::new() };
    let other_sets = session.roles.borrow().other_sets.clone();
    for (name, topic) in other_sets {
        let sets = session.cluster.sets(&topic).await.unwrap_or_default();
        // While the nameserver lacks a set, the replica that was its master most likely still is.
        masters.extend(sets.iter().find(|set| set.name == name).and_then(|set| set.replicas.first().cloned()));
    }
    masters
}

/// Opens a connection whose requests join those that this replica itself makes of the client.
async fn connect(session: &Session, master: &str) -> Option<Arc<ClientConnection>> {
    let way_back = Arc::new(OnceLock::<Weak<ClientConnection>>::new());
    let (client, link) = (session.connection.clone(), way_back.clone());
    let handler = move |_: &str, request: Frame| {
        if request.is_one_way() {
            client.push(request);
            return None;
        }
        let (client, link, opaque) = (client.clone(), link.get()?.upgrade()?, request.opaque);
        node::task::spawn(async move { client.call(request, CLIENTS_ANSWER).await.map(|it| link.answer(opaque, it)) });
        None
    };
    let link = session.cluster.client_for(master).with_handler(Arc::new(handler)).connection(master).await.ok()?;
    way_back.get_or_init(|| Arc::downgrade(&link));
    Some(link)
}
