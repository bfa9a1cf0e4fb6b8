//! Begins and ends the sessions of a replica. A session belongs to a client id and a user, and outlasts connections.

use super::cluster::Cluster;
use super::renewal::Renewals;
use super::session::{Caller, Session};
use super::{presence, questions, renewal};
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::grpc::v2::{Code, Status};
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Clients of a replica, and those of them that may come from one address. A load balancer brings all from one.
const MOST: usize = 65_536;
const MOST_OF_ADDRESS: usize = if cfg!(test) { 100 } else { MOST / 4 * 3 };

pub struct Sessions {
    pub cluster: Arc<Cluster>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// By client id, one for each user.
    by_id: BTreeMap<String, Vec<Arc<Session>>>,
    count: usize,
    count_by_address: BTreeMap<IpAddr, usize>,
}

impl Sessions {
    pub fn new(cluster: Arc<Cluster>) -> Sessions {
        Sessions { cluster, table: Mutex::default() }
    }

    /// The session of a call's client, which begins if there is none.
    pub fn called(self: &Arc<Self>, caller: &Caller<'_>) -> Result<Arc<Session>, Status> {
        let mut table = self.table.lock();
        let is_callers = |session: &&Arc<Session>| session.accepts(caller.principal);
        if let Some(session) = table.by_id.get(caller.id).and_then(|sessions| sessions.iter().find(is_callers)) {
            session.called(caller.peer);
            return Ok(session.clone());
        }
        let address = caller.peer.source.ip();
        let of_address = table.count_by_address.get(&address).copied().unwrap_or(0);
        if table.count >= MOST || of_address >= MOST_OF_ADDRESS {
            let why = format!("this broker has {} clients, {of_address} of them from {address}", table.count);
            return Err(Code::TooManyRequests.because(why + ": share clients, or spread them over more brokers"));
        }
        let (session, requests) = Session::new(self.cluster.clone(), caller);
        table.by_id.entry(caller.id.to_owned()).or_default().push(session.clone());
        table.count += 1;
        table.count_by_address.insert(address, of_address + 1);
        node::task::spawn(self.clone().run(session.clone(), requests, caller.peer.graceful_stop.clone()));
        Ok(session)
    }

    async fn run(self: Arc<Self>, session: Arc<Session>, requests: mpsc::Receiver<Frame>, stop: CancellationToken) {
        tokio::select! {
            biased;
            // A client that is sent to another replica still works on its messages, so they are not released.
            () = stop.cancelled() => {}
            () = session.ended.cancelled() => {}
            () = self.keep(&session) => {}
            () = presence::announce(&session) => {}
            () = questions::pass_on(&session, requests) => {}
        }
        session.end();
        self.cluster.server().connection_closed(session.connection.id);
        self.remove(&session);
    }

    /// Renews the client's messages. Returns when the client has been away for an invisible time, and holds nothing.
    async fn keep(&self, session: &Session) {
        let Renewals { deliveries, invisible_time, .. } = &session.renewals;
        let mut pause = session.renewals.period();
        let mut connected_at = monotonic_ms();
        loop {
            let last_round = monotonic_ms();
            tokio::time::sleep(pause).await;
            session.update_presence();
            pause = Box::pin(renewal::round(session, last_round)).await;
            // Under this lock no call finds the session between the look and its end.
            let _table = self.table.lock();
            if session.is_connected() {
                connected_at = monotonic_ms();
            } else if monotonic_ms() >= connected_at + invisible_time && deliveries.lock().is_empty() {
                return session.end();
            }
        }
    }

    fn remove(&self, session: &Arc<Session>) {
        let mut table = self.table.lock();
        if let Some(of_id) = table.by_id.get_mut(&session.id) {
            of_id.retain(|other| !Arc::ptr_eq(other, session));
            if of_id.is_empty() {
                table.by_id.remove(&session.id);
            }
        }
        table.count -= 1;
        let address = session.connection.source.ip();
        if let Some(of_address) = table.count_by_address.remove(&address).filter(|count| *count > 1) {
            table.count_by_address.insert(address, of_address - 1);
        }
    }
}
