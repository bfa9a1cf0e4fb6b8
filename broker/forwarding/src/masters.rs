//! Follows the masters of broker sets. Begin with [`Masters::note`].
//!
//! One request waits at each replica for the next change of its role. So a new master is heard as soon as it takes
//! writes, whichever host has died, and neither controllers nor nameservers have work with it. [`SetView`] decides.

mod view;

pub use view::{Access, Availability, Report, SetView, Target};

use node::clock::monotonic_ms;
use node::remoting::Client;
use parking_lot::Mutex;
use proto::code::request;
use proto::forward::LONGEST_ROLE_WATCH;
use proto::header::WatchRoleRequest;
use proto::remoting::Frame;
use proto::{Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// A replica that has not answered so long after the end of its wait is unreachable.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);
/// Pauses before an unreachable replica is asked again.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// A broker that does not know the request logs each one, so it is asked seldom.
const FOREIGN_PAUSE: Duration = Duration::from_secs(10);

/// By the name of the set.
pub type Availabilities = BTreeMap<String, Availability>;

pub struct Masters {
    client: Client,
    hold_ms: Millis,
    sets: Mutex<BTreeMap<String, WatchedSet>>,
    published: watch::Sender<Availabilities>,
}

struct WatchedSet {
    view: SetView,
    /// The addresses of the last [`Masters::note`]. Other replicas are watched for as long as they answer.
    listed: BTreeSet<String>,
}

impl Masters {
    /// A master that has gone is awaited for `hold_ms`. The watching ends with the last clone of the result.
    pub fn new(client: &Client, hold_ms: Millis) -> Arc<Masters> {
        let client = client.with_own_connections();
        Arc::new(Masters { client, hold_ms, sets: Mutex::default(), published: watch::Sender::default() })
    }

    pub fn subscribe(&self) -> watch::Receiver<Availabilities> {
        self.published.subscribe()
    }

    /// Takes a set as the nameservers know it, and begins to watch its new replicas.
    pub fn note(self: &Arc<Self>, name: &str, replicas: BTreeSet<String>, registered_master: Option<String>) {
        let mut sets = self.sets.lock();
        let new_set = || WatchedSet { view: SetView::new(name, self.hold_ms), listed: BTreeSet::new() };
        let set = sets.entry(name.to_owned()).or_insert_with(new_set);
        for address in &replicas {
            if !set.view.reports.contains_key(address) {
                set.view.reports.insert(address.clone(), Report::Pending);
                let replica = Replica { client: self.client.clone(), set: name.to_owned(), address: address.clone() };
                node::task::spawn(replica.watch(Arc::downgrade(self)));
            }
        }
        set.listed = replicas;
        set.view.registered_master = registered_master;
        self.publish(name, &mut set.view);
    }

    /// For a set that is retired.
    pub fn forget(&self, name: &str) {
        self.sets.lock().remove(name);
        self.published.send_if_modified(|all| all.remove(name).is_some());
    }

    /// Returns whether the replica is still to be watched.
    fn on_report(&self, replica: &Replica, report: Report) -> bool {
        let mut sets = self.sets.lock();
        let Some(set) = sets.get_mut(&replica.set) else { return false };
        let has_left = report == Report::Unreachable && !set.listed.contains(&replica.address);
        match has_left {
            true => set.view.reports.remove(&replica.address),
            false => set.view.reports.insert(replica.address.clone(), report),
        };
        self.publish(&replica.set, &mut set.view);
        !has_left
    }

    fn publish(&self, name: &str, view: &mut SetView) {
        let availability = view.availability(monotonic_ms());
        self.published.send_if_modified(|all| {
            if all.get(name) == Some(&availability) {
                return false;
            }
            match &availability {
                Availability::Master(Target { address, .. }) => {
                    let epoch = availability.target().and_then(Target::epoch);
                    tracing::info!(
                        broker_set = name,
                        address,
                        epoch = epoch.map(Epoch::get),
                        "requests go to this master"
                    );
                }
                Availability::Electing => {}
                Availability::WithoutMaster(Target { address, .. }) => {
                    tracing::warn!(broker_set = name, address, "no master can be reached: requests go to a slave");
                }
                Availability::Down => tracing::warn!(broker_set = name, "no replica can be reached"),
            }
            all.insert(name.to_owned(), availability);
            true
        });
    }
}

/// The question for a replica whose last answer was `known`.
pub fn question(known: Report) -> Frame {
    let header = match known {
        Report::Master { epoch } => WatchRoleRequest { epoch: Some(epoch), is_master: Some(true) },
        Report::Slave { epoch } => WatchRoleRequest { epoch: Some(epoch), is_master: Some(false) },
        Report::Pending => WatchRoleRequest { epoch: None, is_master: Some(false) },
        Report::Unreachable | Report::Foreign => WatchRoleRequest::default(),
    };
    Frame::request(request::BATON_WATCH_ROLE).with_header(&header)
}

struct Replica {
    client: Client,
    set: String,
    address: String,
}

impl Replica {
    async fn watch(self, masters: Weak<Masters>) {
        let mut report = Report::Unreachable;
        let mut pause = FIRST_PAUSE;
        loop {
            let timeout =
                if report == Report::Unreachable { ANSWER_MARGIN } else { LONGEST_ROLE_WATCH + ANSWER_MARGIN };
            let answer = self.client.call(&self.address, question(report), timeout).await;
            report = answer.map_or(Report::Unreachable, |answer| Report::of_answer(&self.set, &answer));
            if report == Report::Unreachable {
                // A lost host closes no connection.
                self.client.close(&self.address);
            }
            if !masters.upgrade().is_some_and(|masters| masters.on_report(&self, report)) {
                return;
            }
            match report {
                Report::Unreachable => {
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
                Report::Foreign => _ = tokio::time::timeout(FOREIGN_PAUSE, self.disconnected()).await,
                Report::Pending | Report::Slave { .. } | Report::Master { .. } => pause = FIRST_PAUSE,
            }
        }
    }

    async fn disconnected(&self) {
        if let Ok(connection) = self.client.connection(&self.address).await {
            connection.closed().await;
        }
    }
}
