//! The controller in the process of a DLedger group's broker (`enableDLegerCommitLog`).
//!
//! ```text
//!             ┌─ broker ── heartbeats ──▶ leader of the group's controllers
//! mqbroker ───┤
//!             └─ controller ◀── Raft ──▶ controllers in the other brokers of `dLegerPeers`
//! ```
//! The controller starts after the broker and ends after it, because a master that stops needs it to hand over.
//!
//! If the machine has lost its disk, both come back by themselves: the controller as a new member of its group, and the
//! broker as a new replica. When that one is in sync, the leader erases the old replica.

mod replaced;

use anyhow::{Context, bail};
use broker::{DLedgerPeer, Role, RoleState};
use controller::raft::{MembershipRequest, Raft};
use node::properties::{Loaded, Mistake, Sources};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Threads of the controller. `mqcontroller` has as many.
const WORKERS: usize = 2;
/// How often a controller checks whether it leads in the process of the master.
const LEADERSHIP_CHECK: Duration = Duration::from_secs(1);
/// After so many checks that found this it transfers the leadership. Right after a failover the leader has other work.
const CHECKS_BEFORE_TRANSFER: u32 = 5;
const THREAD_ENDED: &str = "the controller's thread has ended";
/// Each key that names the group, and the key of controllers that has its value.
const GROUP_KEYS: [(&str, &str); 3] = [
    ("dLegerGroup", "controllerDLegerGroup"),
    ("dLegerPeers", "controllerDLegerPeers"),
    ("dLegerSelfId", "controllerDLegerSelfId"),
];

/// Returns the configuration of the controller in this broker's process. `None` if the broker is in no DLedger group.
/// The broker's file may have a controller's keys too, except those that name the group.
pub fn read(sources: &Sources, broker: &Loaded<broker::Config>) -> Option<Loaded<controller::Config>> {
    let group = broker.config.dledger_group()?;
    let mut read = sources.read::<controller::Config>();
    for (key, theirs) in GROUP_KEYS {
        if let Some(origin) = read.origins.remove(theirs) {
            let text = format!("`{theirs}` beside `enableDLegerCommitLog=true`: remove it, `{key}` takes its place");
            read.mistakes.push(Mistake { origin: Some(origin), text });
        }
        read.origins.extend(broker.origins.get(key).map(|it| (theirs.to_owned(), it.clone())));
    }
    let entry = |it: &DLedgerPeer| format!("{}-{}", it.id, it.address);
    let peers = group.peers.iter().map(entry).collect::<Vec<_>>().join(";");
    read.config = compose(read.config, &broker.config, peers, group.own.id);
    read.config.dledger_brokers = group.peers.len();
    Some(read)
}

fn compose(given: controller::Config, broker: &broker::Config, peers: String, own: String) -> controller::Config {
    let mut access = given.access;
    // If clients have to sign their requests, so have the replicas.
    access.controller_acl_enable = Some(access.demands_secret() || broker.has_access_control());
    if let (false, Ok(Some(credentials))) = (access.has_secret(), broker.credentials()) {
        (access.controller_access_key, access.controller_secret_key) = credentials;
    }
    let in_root = || broker.root().join("controller").display().to_string();
    let bound = broker.bind_address.trim_matches(['[', ']']).parse::<std::net::IpAddr>().ok();
    let is_placed = !given.controller_store_path.trim().is_empty();
    controller::Config {
        controller_type: "DLedger".to_owned(),
        controller_d_leger_group: broker.d_leger_group.trim().to_owned(),
        controller_d_leger_peers: peers,
        controller_d_leger_self_id: own,
        controller_store_path: if is_placed { given.controller_store_path } else { in_root() },
        // The broker's `bindAddress` is for clients. The controller listens on its own entry in the list, if it can.
        bind_address: String::new(),
        fallback_ip: bound.filter(|it| !it.is_unspecified()),
        // A broker with another `brokerName` would be a set of its own, and copy nothing.
        max_broker_sets: 1,
        enable_preferred_master: given.enable_preferred_master || !broker.preferred_leader_id.trim().is_empty(),
        access,
        ..given
    }
}

/// Returns everything that is wrong with the controller's configuration, with the keys that the broker's file has.
pub fn problems(config: &controller::Config) -> Vec<String> {
    config.problems().iter().map(|it| it.replace("controllerDLeger", "dLeger")).collect()
}

/// A controller on threads of its own. So a busy broker does not delay what it says to the others.
pub struct EmbeddedController {
    stop: CancellationToken,
    ended: oneshot::Receiver<anyhow::Result<()>>,
}

impl EmbeddedController {
    /// Starts the controller, and returns when it serves. `role` is that of the broker in this process. Returns `None`
    /// if `stop_process` comes first: a controller may wait for ever to join its group.
    pub async fn start(
        config: controller::Config,
        role: watch::Receiver<RoleState>,
        stop_process: &CancellationToken,
    ) -> anyhow::Result<Option<EmbeddedController>> {
        let (stop, (serves, serving), (tell_ended, ended)) =
            (CancellationToken::new(), oneshot::channel(), oneshot::channel());
        let stopped = stop.clone();
        // The receiver is gone if the broker has failed meanwhile.
        let work = move || drop(tell_ended.send(run(config, stopped, &role, serves)));
        let thread = std::thread::Builder::new().name("controller".to_owned()).spawn(work);
        thread.context("cannot start the controller's thread")?;
        let Some(served) = stop_process.run_until_cancelled(serving).await else {
            stop.cancel();
            // It may fail only because it was stopped.
            let _outcome = ended.await;
            return Ok(None);
        };
        if served.is_err() {
            ended.await.context(THREAD_ENDED)??;
            bail!(THREAD_ENDED);
        }
        Ok(Some(EmbeddedController { stop, ended }))
    }

    /// Waits until the broker and the controller have stopped. The broker stops first. If one of them fails, the other
    /// one stops too.
    pub async fn finished(self, broker: broker::Running, stop: CancellationToken) -> anyhow::Result<()> {
        let EmbeddedController { stop: stop_controller, ended } = self;
        let broker = async {
            let ended = broker.finished().await;
            stop_controller.cancel();
            ended
        };
        let controller = async {
            let ended = ended.await;
            stop.cancel();
            ended.context(THREAD_ENDED)?
        };
        let (broker, controller) = tokio::join!(broker, controller);
        broker.and(controller)
    }
}

/// Runs the controller until it stops. Sends on `serves` when it accepts requests.
fn run(
    config: controller::Config,
    stop: CancellationToken,
    role: &watch::Receiver<RoleState>,
    serves: oneshot::Sender<()>,
) -> anyhow::Result<()> {
    let runtime = crate::runtime(WORKERS)?;
    let outcome = runtime.block_on(serve(config, stop, role, serves));
    runtime.shutdown_background();
    outcome
}

async fn serve(
    config: controller::Config,
    stop: CancellationToken,
    role: &watch::Receiver<RoleState>,
    serves: oneshot::Sender<()>,
) -> anyhow::Result<()> {
    let console = crate::console::of_controller(&config)?;
    let mut running = controller::start_with(config, &database::Redb, console, stop, crate::notify::ready).await?;
    let _unheard = serves.send(());
    loop {
        let raft = running.raft.clone();
        let rejoined = tokio::select! {
            rejoined = running.rejoined() => rejoined?,
            () = keep_leadership_off_master(&raft, role) => None,
            () = replaced::erase(&raft) => None,
        };
        let Some(anew) = rejoined else { return Ok(()) };
        running = anew;
    }
}

/// Keeps the controllers' leadership away from the process of the master. If both died together, the others would first
/// have to elect a leader, and no master meanwhile. Never returns.
async fn keep_leadership_off_master(raft: &Raft, role: &watch::Receiver<RoleState>) {
    let mut found = 0;
    loop {
        tokio::time::sleep(LEADERSHIP_CHECK).await;
        let is_both = raft.is_leading() && role.borrow().role == Role::Master;
        found = if is_both { found + 1 } else { 0 };
        if found < CHECKS_BEFORE_TRANSFER {
            continue;
        }
        found = 0;
        let mut followers = raft.metrics.followers.lock().clone();
        followers.retain(|it| it.is_heard() && !raft.members().is_observer(it.id));
        let nearest = followers.iter().min_by_key(|it| it.lag_entries).map(|it| it.id);
        let name = nearest.and_then(|id| raft.members().get(id).map(|it| it.name.clone()));
        let Some(name) = name else { continue };
        tracing::info!(to = name, "the master's process also leads the controllers: transferring their leadership");
        // If that fails, a later check tries again.
        let _refused = raft.ask(MembershipRequest::Transfer { name }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "brokerName=orders\nlistenPort=30911\nstorePathRootDir=/data/node00\nbindAddress=10.0.0.1\n\
                        enableDLegerCommitLog=true\ndLegerGroup=RaftNode00\ndLegerSelfId=n1\n\
                        dLegerPeers=n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911\n";

    fn of(file: &str) -> Option<Loaded<controller::Config>> {
        let mut sources = Sources::default();
        sources.text("broker.conf", file);
        read(&sources, &sources.read())
    }

    #[test]
    fn the_brokers_file_describes_the_controller() {
        let read = of(&format!("{FILE}electionTimeoutMills=500\n")).expect("a DLedger group");
        assert!(read.mistakes.is_empty() && problems(&read.config).is_empty(), "{:?}", read.mistakes);
        let config = read.config;
        let peers = config.peers().expect("valid");
        assert_eq!((config.group(), peers.own_address(), peers.names.len()), ("RaftNode00", "10.0.0.2:40911", 3));
        assert_eq!(config.listen_address(&peers), "10.0.0.2:40911");
        assert_eq!(config.fallback_ip, Some([10, 0, 0, 1].into()));
        assert_eq!(config.store_path(), std::path::Path::new("/data/node00/controller"));
        assert_eq!((config.election_timeout_mills, config.max_broker_sets), (500, 1));
        assert!(!config.enable_preferred_master && !config.access.demands_secret());
        assert!(of("brokerName=orders\n").is_none());
    }

    #[test]
    fn a_secret_and_preferred_leaders_reach_the_controller() {
        let secret = "innerClientAuthenticationCredentials={\"accessKey\":\"broker\",\"secretKey\":\"12345678\"}\n";
        let file = format!("{FILE}preferredLeaderId=n0\nauthenticationEnabled=true\n{secret}");
        let config = of(&file).expect("a DLedger group").config;
        assert!(config.enable_preferred_master && config.authentication_enabled);
        assert_eq!(config.access.secret().unwrap().unwrap().credentials(), ("broker".into(), "12345678".into()));
    }

    #[test]
    fn mistakes_name_the_keys_of_the_brokers_file() {
        let local = FILE.replace("10.0.0.3", "127.0.0.1");
        let told = problems(&of(&local).expect("a DLedger group").config).concat();
        assert!(told.starts_with("`dLegerPeers`: 127.0.0.1:40911 cannot be reached"), "{told}");
        let twice = of(&format!("{FILE}controllerDLegerPeers=n0-10.0.0.1:9878\n")).expect("a DLedger group");
        assert!(twice.mistakes[0].text.contains("`dLegerPeers` takes its place"), "{:?}", twice.mistakes);
    }
}
