//! Serves health, role, metrics and status over HTTP on the controller's port.

mod timeline;

use crate::metrics::page;
use crate::monitor::snapshot::{self, SetSnapshot};
use crate::raft::metrics::Follower;
use crate::raft::{Leadership, Member};
use crate::replicas::Replica;
use crate::rpc::Service;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use node::clock::wall_ms;
use node::shared_page::SharedPage;
use proto::BrokerId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How many broker sets without a working master `/health/ready` names.
const SETS_NAMED: usize = 10;

/// Adds `/status.json`, `/metrics`, `/health/*` and `/role/*` to the router for gRPC.
pub(crate) fn routes(router: axum::Router, service: Arc<Service>) -> axum::Router {
    let (leader, follower) = (service.raft.clone(), service.raft.clone());
    let (counted, unserved) = (service.clone(), service.clone());
    let (statuses, figures) = (SharedPage::default(), SharedPage::default());
    router
        .layer(middleware::from_fn(only_grpc))
        .route("/health/live", get(|| async { "ok\n" }))
        .route("/health/ready", get(move || ready(unserved.clone())))
        .merge(node::health::role("/role/leader", move || leads(leader.known_leadership())))
        .merge(node::health::role("/role/follower", move || follows(follower.known_leadership())))
        .route(
            "/metrics",
            get(move || async move { figures.get(async move { Ok(page::answer(&counted).await) }).await }),
        )
        .route(
            "/status.json",
            get(move || async move { statuses.get(async move { Ok(status(&service).await) }).await }),
        )
}

/// Answers 404 to requests that are not gRPC. The gRPC service answers every path with 200, so a health check with a
/// wrong path would always succeed.
async fn only_grpc(request: Request, next: Next) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    match kind.is_some_and(|it| it.starts_with(b"application/grpc")) {
        true => next.run(request).await,
        false => (StatusCode::NOT_FOUND, "not found; docs/OBSERVABILITY.md lists what is here\n").into_response(),
    }
}

/// Answers 200 if a leader is known, because this controller or that one can then serve brokers. The text names sets
/// without a working master. They do not make the controller unready, because they need controllers to get a master.
async fn ready(service: Arc<Service>) -> (StatusCode, String) {
    if service.raft.known_leadership().leader.is_none() {
        return (StatusCode::SERVICE_UNAVAILABLE, "no controller leader is known\n".to_owned());
    }
    // As for questions over remoting, anybody may ask. A probe must not wait for them, so it then hears of no sets.
    let Some(_turn) = service.questions.try_acquire() else { return (StatusCode::OK, "ok\n".to_owned()) };
    let unserved = service.monitor.query(|now, table| {
        let sets =
            table.monitor.liveness.sets().map(|it| &it.0.name).filter(|it| !table.monitor.liveness.is_served(now, it));
        sets.take(SETS_NAMED).cloned().collect::<Vec<_>>()
    });
    match unserved.await.unwrap_or_default() {
        none if none.is_empty() => (StatusCode::OK, "ok\n".to_owned()),
        some => (StatusCode::OK, format!("ok, but nobody can write to {}; see `mqadmin explain`\n", some.join(", "))),
    }
}

fn leads(leadership: Leadership) -> Result<String, String> {
    if leadership.leading { Ok("leader".into()) } else { Err("not the leader".into()) }
}

fn follows(leadership: Leadership) -> Result<String, String> {
    match (leadership.leading, leadership.leader) {
        (true, _) => Err("the leader".into()),
        (false, Some(_)) => Ok("follower".into()),
        (false, None) => Err("no leader is known".into()),
    }
}

async fn status(service: &Service) -> ([(HeaderName, &'static str); 1], String) {
    let leadership = service.raft.known_leadership();
    let members = service.raft.members();
    let name = |id| members.get(id).map(|it| it.name.clone());
    let mut status = json!({
        "group": service.config.load().group(),
        "selfId": service.peers.name(service.peers.self_id),
        "isLeader": leadership.leading,
        "leaderId": leadership.leader.and_then(name),
        "leaderAddress": leadership.leader.and_then(|it| members.get(it)).map(|it| &it.address),
        "term": leadership.term,
        "peers": members.members.values().map(|it| (&it.name, &it.address)).collect::<BTreeMap<_, _>>(),
    });
    let followers = service.raft.metrics.followers.lock().clone();
    let follower = |it: &Follower| {
        (name(it.id).unwrap_or_default(), json!({ "lagEntries": it.lag_entries, "heard": it.is_heard() }))
    };
    status["followers"] = followers.iter().map(follower).collect();
    status["observers"] = members.observers().map(|it| &*it.name).collect();
    status["staleMs"] = service.raft.staleness_ms().into();
    status["leaseLeftMs"] = service.raft.lease_left_ms().into();
    status["committedIndex"] = service.raft.metrics.committed_index.load(Ordering::Relaxed).into();
    status["version"] = proto::VERSION_NAME.into();
    status["formatVersion"] = service.raft.versions.current().into();
    let release = |(id, it): (&u64, &Member)| (it.name.clone(), json!(service.raft.versions.release_of(*id)));
    status["releases"] = members.members.iter().map(release).collect();
    let config = service.config.load_full();
    status["demandsSecret"] = (config.access.demands_secret() || config.authentication_enabled).into();
    status["trustsOtherHosts"] = (!config.access.trusted_networks.is_empty()).into();
    status["nowMs"] = wall_ms().into();
    if let Some(seen) = snapshot::in_service(&service.monitor, &service.raft).await {
        status["brokerSets"] = seen.iter().map(broker_set).collect();
        let sets: Vec<_> = seen.iter().map(|it| &*it.set).collect();
        status["events"] = timeline::events(&sets);
        status["memberChanges"] = timeline::member_changes(&sets);
    }
    ([(header::CONTENT_TYPE, "application/json")], format!("{status}\n"))
}

fn broker_set(SetSnapshot { now, set, served, waiting, replicas, .. }: &SetSnapshot) -> Value {
    let replica = |(id, it): (&BrokerId, &Replica)| {
        let seen = replicas.get(id);
        let status = seen.and_then(|it| it.status.as_ref());
        let lag = seen.and_then(|it| it.lag);
        json!({
            "brokerId": id,
            "address": it.address,
            "haAddress": it.ha_address,
            "alive": seen.is_some_and(|it| it.alive),
            "connected": status.is_some_and(|it| it.connection.is_some()),
            "heardMsAgo": status.and_then(|it| it.heard).map(|it| now.saturating_sub(it)),
            "epoch": status.map(|it| it.epoch),
            "maxOffset": status.map(|it| it.max_offset),
            "lagBytes": lag.map(|it| it.bytes),
            "lagMs": lag.map(|it| it.ms),
            "confirmOffset": status.map(|it| it.confirm_offset),
            "frozenUntilMs": set.frozen.get(id).filter(|_| set.is_frozen(*id, wall_ms())),
            "diskStalledMs": status.and_then(|it| it.stalled),
            "zone": status.and_then(|it| it.zone.as_ref()),
            "spareBecause": set.spare(*id, status.map(|it| it.latencies.slowness())).map(|it| it.to_string()),
            "release": status.and_then(|it| it.release.as_ref()),
        })
    };
    json!({
        "clusterName": set.cluster,
        "brokerName": set.name,
        "masterBrokerId": set.master,
        "masterAddress": set.master.and_then(|it| set.replicas.get(&it)).map(|it| &it.address),
        "masterEpoch": set.master_epoch,
        "syncStateSet": set.sync_state_set,
        "syncStateSetEpoch": set.sync_state_set_epoch,
        "eligible": set.eligible,
        "minInSyncReplicas": set.minimum(),
        "drained": set.drained,
        "electionsPausedUntilMs": Some(set.paused_until_ms).filter(|it| set.is_paused(wall_ms()) && *it > 0),
        "electionsWaitMs": waiting.backoff_ms,
        "masterHeardBy": waiting.heard_by,
        "preferredBrokerId": waiting.preferred.map(|it| it.0),
        "preferredTakesOverMs": waiting.preferred.map(|it| it.1),
        "belowMinInSync": set.is_below_min(),
        "replicas": set.replicas.iter().map(replica).collect::<Vec<_>>(),
        "history": timeline::history(set),
        "served": served,
    })
}
