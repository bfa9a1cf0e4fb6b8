//! The health checks and role checks of a broker. Each returns the text of its answer.

use crate::server::Server;
use axum::Router;
use ha::Role;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) fn router(server: &Arc<Server>) -> Router {
    let of = |check: fn(&Server) -> Result<String, String>| {
        let server = server.clone();
        move || check(&server)
    };
    node::health::router(of(ready))
        .merge(node::health::role("/health/in-sync", of(in_sync)))
        .merge(node::health::role("/health/redundant", of(redundant)))
        .merge(node::health::role("/role/master", of(|it| has_role(it, "master"))))
        .merge(node::health::role("/role/slave", of(|it| has_role(it, "slave"))))
}

fn ready(server: &Server) -> Result<String, String> {
    own_address(server).and(readiness(server)).and_then(|it| found(server, it))
}

/// Whether a rolling update may go on to the next replica. A slave that its master refuses is ready all the same.
fn in_sync(server: &Server) -> Result<String, String> {
    let (name, broker) = (ready(server)?, &server.broker);
    let role = broker.role.borrow().clone();
    if role.role == Role::Master {
        return Ok(name);
    }
    if !broker.replication.copies_master() || broker.replication.trouble().is_some() {
        return Err("slave, but it does not copy its master's log".into());
    }
    let is_ready_spare = role.is_spare && !broker.store.is_far_behind();
    match role.sync_state_set.contains(&role.broker_id) || is_ready_spare || broker.config.async_learner {
        true => Ok(name),
        false => Err("slave, but not in the SyncStateSet yet".into()),
    }
}

/// Whether the set keeps an in-sync replica without this one.
fn redundant(server: &Server) -> Result<String, String> {
    let (broker, role) = (&server.broker, server.broker.role.borrow().clone());
    let has_other = match role.role {
        Role::Master => {
            broker.replication.status().slaves.iter().any(|it| it.in_sync && role.sync_state_set.contains(&it.id))
        }
        _ => broker.replication.copies_master() || !role.sync_state_set.contains(&role.broker_id),
    };
    if has_other { Ok("the set can do without it".into()) } else { Err("it knows no other in-sync replica".into()) }
}

/// For load balancers. A broker that is stopping has no role any more.
fn has_role(server: &Server, wanted: &str) -> Result<String, String> {
    let is = readiness(server)?;
    if is == wanted { Ok(is) } else { Err(is) }
}

fn readiness(server: &Server) -> Result<String, String> {
    if server.presence.leaving.load(Ordering::Acquire) {
        return Err("stopping".into());
    }
    match server.broker.role.borrow().role {
        Role::Unassigned => Err("no role yet: waiting for the controllers".into()),
        Role::Master => Ok("master".into()),
        Role::Slave { .. } => Ok("slave".into()),
    }
}

/// Comes before the role, because a replica with its master's address never gets one.
fn own_address(server: &Server) -> Result<(), String> {
    match server.presence.is_address_taken.load(Ordering::Relaxed) {
        true => Err(format!("another broker has answered at {}: correct `brokerIP1`", server.broker.replica.address)),
        false => Ok(()),
    }
}

/// A broker is ready only when a nameserver has registered it, because clients find it there. It stays ready if the
/// nameservers fail later.
fn found(server: &Server, role: String) -> Result<String, String> {
    let nameservers = server.broker.replica.live().nameservers();
    if nameservers.is_empty() || server.presence.announced.load(Ordering::Acquire) {
        return Ok(role);
    }
    Err(format!("{role}, but not registered with any nameserver yet: {}", nameservers.join(", ")))
}
