//! What a replica has for the requests that it cannot execute at once: the relay to its master, and their limits.

use super::budget::{Budget, Room, Share};
use super::metrics::ForwardMetrics;
use super::to_master::{Outgoing, ToMaster};
use config::Config;
use forwarding::driver::{Driver, Environment};
use forwarding::masters::Availabilities;
use forwarding::pause::Pauses;
use forwarding::treatment::Treatment;
use ha::RoleState;
use node::remoting::Client;
use proto::Millis;
use proto::remoting::Frame;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How much longer a master may take to answer than it waits for its slaves and its disk.
const ANSWER_MARGIN_MS: Millis = 2_000;
/// Bytes that a request takes beside its body and fields.
const OVERHEAD: usize = 256;
/// In place of a connection's id: this replica has made the request itself.
const OWN_CONNECTION: u64 = 0;

pub struct Forward {
    pub(super) relay: Arc<Driver<ToMaster>>,
    availabilities: watch::Sender<Availabilities>,
    pub pauses: Arc<Pauses>,
    writes: Arc<Budget>,
    /// Each idle consumer has some open all the time, and must not crowd out the writes.
    waiting_reads: Arc<Budget>,
    /// Each held request has a clone.
    pub(super) counted: Arc<()>,
    own_host: SocketAddr,
}

impl Forward {
    pub fn new(
        config: &Config,
        own_host: SocketAddr,
        role: watch::Receiver<RoleState>,
        client: Client,
        metrics: ForwardMetrics,
    ) -> Forward {
        let answer_ms = config.slave_timeout.max(config.sync_flush_timeout) + ANSWER_MARGIN_MS;
        let transport = ToMaster::new(&config.broker_name, client, role, Duration::from_millis(answer_ms), metrics);
        let (availabilities, pauses) = (watch::Sender::default(), Arc::<Pauses>::default());
        let environment = Environment::new(availabilities.subscribe(), pauses.clone(), config.forward_hold_millis);
        let budget = |count| Budget::new(Room { count, bytes: config.forward_hold_bytes });
        Forward {
            relay: Driver::start(transport, environment),
            availabilities,
            pauses,
            writes: budget(config.forward_hold_count),
            waiting_reads: budget(config.max_pop_polling_size),
            counted: Arc::default(),
            own_host,
        }
    }

    /// Keeps a link to the master until stopped, so that no request waits for it.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let transport = self.relay.transport();
        let following = stop.run_until_cancelled(transport.follow_role(&self.availabilities));
        tokio::join!(following, self.pauses.clone().watch(stop.clone()));
        self.availabilities.send_replace(Availabilities::new());
        transport.disconnect();
    }

    /// How many requests wait for a master, or for its answer.
    pub fn count(&self) -> usize {
        Arc::strong_count(&self.counted) - 1
    }

    /// Whether this slave can forward requests to its master now.
    pub fn reaches_master(&self) -> bool {
        *self.relay.transport().is_linked.borrow()
    }

    /// Follows [`Forward::reaches_master`].
    pub fn watch_reach(&self) -> watch::Receiver<bool> {
        self.relay.transport().is_linked.subscribe()
    }

    pub async fn until_master_is_unreachable(&self) {
        let _self_has_the_sender = self.watch_reach().wait_for(|reaches| !reaches).await.is_ok();
    }

    /// `None` if too many requests wait.
    pub(super) fn share(&self, from: IpAddr, request: &Frame, is_waiting_read: bool) -> Option<Share> {
        let budget = if is_waiting_read { &self.waiting_reads } else { &self.writes };
        budget.take(from, request.body.len() + request.header_memory() + OVERHEAD)
    }

    /// Forwards a request of this replica that a later one replaces. It is dropped if it finds no room, or no other
    /// replica as the master.
    pub fn tell_master(&self, request: Frame) {
        let Some(share) = self.share(self.own_host.ip(), &request, false) else { return };
        let (relayed, born_host) = (request.into(), self.own_host);
        let outgoing = Outgoing { relayed, connection_id: OWN_CONNECTION, born_host, waits_for_clients: false };
        let call = self.relay.call(outgoing, Treatment::REPEATABLE);
        node::task::spawn(async move { drop((call.await, share)) });
    }
}
