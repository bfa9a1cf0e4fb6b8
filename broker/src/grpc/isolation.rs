//! Closes the connections of a replica that is cut off from its set. An SDK leaves an address only when its connection
//! breaks, so it would otherwise fail here while the other replicas serve.

use crate::forward::call_master;
use crate::server::Server;
use ha::Role;
use node::remoting::Client;
use node::task::join_all;
use proto::code::request;
use proto::remoting::Frame;
use std::time::Duration;
use tokio::sync::watch;

/// Time between two probes, and the longest wait for each.
const PERIOD: Duration = Duration::from_secs(1);
/// So many probes in a row have to fail. A master that hangs is replaced sooner.
const FAILURES: u32 = 4;

/// Whether this replica is cut off.
#[derive(Default)]
pub struct Isolation(watch::Sender<bool>);

/// Each open connection has one.
pub struct Admission(watch::Receiver<bool>);

impl Admission {
    pub async fn withdrawn(&self) {
        let _or_stopped = self.0.clone().wait_for(|is_cut_off| *is_cut_off).await.map(drop);
    }
}

impl Isolation {
    pub fn admit(&self) -> Option<Admission> {
        let is_cut_off = *self.0.borrow();
        (!is_cut_off).then(|| Admission(self.0.subscribe()))
    }

    /// With fixed roles no other replica would do better.
    pub async fn watch(&self, server: &Server) {
        let (client, mut failures) = (server.client.with_own_connections(), 0u32);
        while server.broker.config.has_controllers() {
            let next = tokio::time::Instant::now() + PERIOD;
            let matters = self.0.receiver_count() > 0 || failures > 0;
            let has_failed = matters && tokio::time::timeout_at(next, probe(server, &client)).await != Ok(true);
            failures = if has_failed { failures.saturating_add(1) } else { 0 };
            let is_cut_off = failures >= FAILURES;
            match (self.0.send_if_modified(|it| std::mem::replace(it, is_cut_off) != is_cut_off), is_cut_off) {
                (true, true) => tracing::warn!("cut off from the broker set: gRPC clients are sent to other replicas"),
                (true, false) => tracing::info!("in touch with the broker set again: gRPC clients are served"),
                (false, _) => {}
            }
            tokio::time::sleep_until(next).await;
        }
    }
}

/// Whether a slave hears its master, and a master one of its slaves. The controllers will do for a master, too, and for
/// a replica without a role.
async fn probe(server: &Server, client: &Client) -> bool {
    let (broker, state) = (&server.broker, server.broker.role.borrow().clone());
    // Any answer will do.
    let ping = || Frame::request(request::EXCHANGE_BROKER_HA_INFO);
    let hears_set = match state.role {
        Role::Slave { .. } => {
            return call_master(broker.role.clone(), client, ping(), PERIOD).await.is_none_or(|it| it.is_ok());
        }
        Role::Master if state.sync_state_set.len() == 1 => broker.replication.admit().is_ok(),
        Role::Master => join_all(server.slave_connections().iter().map(|it| it.call(ping(), PERIOD / 2)))
            .await
            .iter()
            .any(Result::is_ok),
        Role::Unassigned => false,
    };
    hears_set || broker.replication.other_replicas().await.is_some()
}
