//! The link of one remoting client to a broker. For the broker it is that client's own connection.

use super::registration::Registration;
use crate::Proxy;
use crate::observe::CountedClient;
use crate::routes::Arrival;
use forwarding::driver::{Attempt, Transport};
use forwarding::masters::{Access, Availabilities, Target};
use forwarding::relay::Order;
use forwarding::remoting::{Link, Relayed, new_pop_id};
use forwarding::treatment::Treatment;
use forwarding::twins::Twins;
use futures_util::future::BoxFuture;
use node::clock::monotonic_ms;
use node::remoting::client::PeerHandler;
use node::remoting::{ClientConnection, Connection};
use parking_lot::Mutex;
use proto::Millis;
use proto::code::request::POP_MESSAGE;
use proto::forward::POP_ID;
use proto::remoting::Frame;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// In place of a set's name: the only set, which is not known yet.
pub const ONLY_SET: &str = "";
/// All proxies have moved their clients to a new master by then.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);
/// How long a client may take to answer a broker.
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Remoting {
    pub proxy: Arc<Proxy>,
    client: Arc<Connection>,
    set: String,
    registration: Mutex<Registration>,
    twins: Mutex<Twins>,
    /// Set with the first link.
    store_host: OnceLock<SocketAddr>,
    /// `None` before the first link.
    settles_at: Mutex<Option<Instant>>,
    /// Why the proxy does not use the broker that it has reached last.
    pub objection: Mutex<Option<String>>,
    _counted: CountedClient,
}

impl Remoting {
    pub fn new(proxy: Arc<Proxy>, client: Arc<Connection>, set: String) -> Remoting {
        let _counted = proxy.metrics.count_client();
        Remoting {
            proxy,
            client,
            set,
            registration: Mutex::default(),
            twins: Mutex::default(),
            store_host: OnceLock::new(),
            settles_at: Mutex::default(),
            objection: Mutex::default(),
            _counted,
        }
    }

    /// Call this for each request, in their order.
    pub fn note(&self, frame: Frame, treatment: Treatment) -> Relayed {
        if Registration::is_changed_by(frame.code) {
            self.registration.lock().note(monotonic_ms(), &frame, &self.client.output);
        }
        let earlier_twins = if treatment == Treatment::SEND { self.twins.lock().count(&frame) } else { 0 };
        let frame = if frame.code == POP_MESSAGE { frame.with_ext(POP_ID, new_pop_id()) } else { frame };
        Relayed { frame, earlier_twins }
    }

    /// `Some` while other clients may still be on their way to this link's broker.
    pub fn unsettled_until(&self) -> Option<Instant> {
        self.settles_at.lock().filter(|settled| Instant::now() < *settled)
    }

    /// Where the client reaches this link's set.
    pub fn store_host(&self) -> SocketAddr {
        self.store_host.get().copied().unwrap_or(self.client.local)
    }

    /// The address in the client's routes. A message has room for no name.
    async fn resolve_own_address(&self, set: &str) -> Option<SocketAddr> {
        let client = Arrival { from: self.client.peer.ip(), reached: self.client.local };
        let port = self.proxy.ports.lock().of(set).ok()?;
        let address = self.proxy.access_addresses.for_client(client, port);
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, node::resolver::resolve(&address)).await.ok()?.ok()?;
        found.into_iter().min_by_key(|address| address.is_ipv6() != client.from.is_ipv6())
    }

    /// Passes the requests of the broker on to the client, and its answers back.
    fn way_back(&self, link: Arc<OnceLock<Weak<ClientConnection>>>) -> PeerHandler {
        let client = self.client.clone();
        Arc::new(move |_: &str, request: Frame| {
            if request.is_one_way() {
                client.push(request);
                return None;
            }
            let client = client.clone();
            let link = link.get()?.clone();
            tokio::spawn(async move {
                let opaque = request.opaque;
                if let (Ok(answer), Some(link)) = (client.call(request, CLIENTS_TIMEOUT).await, link.upgrade()) {
                    link.answer(opaque, answer);
                }
            });
            None
        })
    }
}

impl Transport for Remoting {
    type Request = Relayed;
    type Answer = Frame;
    type Link = Link;

    fn set<'a>(&'a self, all: &'a Availabilities, linked: Option<&'a str>) -> Option<&'a str> {
        match &*self.set {
            ONLY_SET => linked.or_else(|| all.keys().next().filter(|_| all.len() == 1).map(String::as_str)),
            set => Some(set),
        }
    }

    /// Each client has a driver of its own.
    fn order(_: &Relayed) -> Order {
        Order::OfConnection(0)
    }

    async fn connect(&self, target: &Target) -> Result<Link, String> {
        if self.store_host.get().is_none() {
            let resolved = self.resolve_own_address(&target.set).await;
            self.store_host.get_or_init(|| resolved.unwrap_or(self.client.local));
        }
        let own_link = Arc::new(OnceLock::new());
        let client = self.proxy.client.clone().with_handler(self.way_back(own_link.clone()));
        // Older brokers close a connection that begins with a PROXY header.
        let client = client.on_behalf_of(&self.client, target.access != Access::Foreign);
        let link = forwarding::remoting::connect(&client, target, self.proxy.user.as_ref()).await?;
        let checked = self.proxy.check_broker(&target.address, link.checks_users, self.client.standing);
        *self.objection.lock() = checked.clone().err();
        checked?;
        own_link.get_or_init(|| Arc::downgrade(&link.connection));
        for request in self.registration.lock().requests(monotonic_ms()) {
            // The client has had its answer from an earlier broker.
            drop(link.send(Frame { flag: 0, ..request.clone() }));
        }
        let mut settles_at = self.settles_at.lock();
        let has_moved = settles_at.is_some();
        *settles_at = Some(Instant::now() + if has_moved { SETTLES_WITHIN } else { Duration::ZERO });
        self.proxy.metrics.moves.inc_by(u64::from(has_moved));
        Ok(link)
    }

    async fn closed(link: &Link) {
        link.connection.closed().await;
    }

    fn send(&self, link: &Link, request: &Relayed, repeat_age: Option<Millis>) -> BoxFuture<'static, Attempt<Frame>> {
        if repeat_age.is_some() {
            self.proxy.metrics.repeats.inc();
        }
        link.send(request.attempt(repeat_age))
    }
}
