//! Begins and ends the sessions of a connection. An SDK has one, but a load balancer may bring several clients.

use super::cluster::Cluster;
use super::session::Session;
use super::{presence, questions};
use node::grpc::Peer;
use parking_lot::Mutex;
use proto::grpc::v2::{Code, Status};
use proto::remoting::{Command, Language};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Clients on one connection.
const MOST: usize = 64;
/// A session ends after such a period without a call. SDKs send a heartbeat every 10 s.
const IDLE: Duration = Duration::from_secs(60);

pub struct Sessions {
    pub cluster: Arc<Cluster>,
    pub peer: Peer,
    open: Mutex<Vec<(Arc<Session>, CancellationToken)>>,
}

impl Sessions {
    pub fn new(cluster: Arc<Cluster>, peer: Peer) -> Sessions {
        Sessions { cluster, peer, open: Mutex::default() }
    }

    pub fn get(&self, id: &str, user: &str, language: impl FnOnce() -> Language) -> Result<Arc<Session>, Status> {
        let mut open = self.open.lock();
        open.retain(|(_, ended)| !ended.is_cancelled());
        if let Some((session, _)) = open.iter().find(|(it, _)| it.id == id && it.user == user) {
            session.has_called.store(true, Ordering::Relaxed);
            return Ok(session.clone());
        }
        if open.len() >= MOST {
            return Err(Code::TooManyRequests.because(format!("this connection has {MOST} clients: open another one")));
        }
        let ((connection, requests), ended) = (self.peer.client(), self.peer.closed.child_token());
        let (cluster, id, user, language) = (self.cluster.clone(), id.to_owned(), user.to_owned(), language());
        let (roles, telemetry, renewals, lite, has_called) = Default::default();
        let session =
            Arc::new(Session { cluster, id, user, language, connection, roles, telemetry, renewals, lite, has_called });
        tokio::spawn(run(session.clone(), requests, ended.clone(), self.peer.graceful_stop.clone()));
        open.push((session.clone(), ended));
        Ok(session)
    }
}

async fn run(
    session: Arc<Session>,
    requests: mpsc::Receiver<Command>,
    ended: CancellationToken,
    stop: CancellationToken,
) {
    let Session { cluster, connection, renewals, .. } = &*session;
    let idle = async {
        tokio::time::sleep(IDLE).await;
        while session.has_called.swap(false, Ordering::Relaxed) {
            tokio::time::sleep(IDLE).await;
        }
    };
    tokio::select! {
        () = ended.cancelled() => {}
        () = idle => ended.cancel(),
        () = presence::announce(&session) => {}
        () = questions::pass_on(&session, requests) => {}
        () = renewals.run(cluster, connection) => {}
    }
    // This ends the stream, and a client that lives opens another one.
    session.telemetry.lock().clear();
    cluster.server().connection_closed(connection.id);
    // A client that was sent to another replica still works on its messages.
    if !stop.is_cancelled() {
        Box::pin(renewals.release(cluster, connection)).await;
    }
}
