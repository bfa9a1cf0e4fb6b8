//! Decides which connections to the HA port are slaves of this set.
//!
//! Acknowledgements under a member's id count as that member's (S3). If a secret is configured, a Baton slave must
//! therefore sign a challenge. Any other slave must connect from an address that the controllers know for its id:
//! RocketMQ's slaves cannot sign.
//!
//! A slave with a fixed role signs if its master demands the secret. Otherwise it names no id, and must connect from an
//! address that the nameservers know for a slave.

use crate::replica_addresses::{Kind, Known, OtherReplicas};
use crate::role_source::RoleSource;
use crate::shared::Shared;
use node::access::{JavaSignature, Secret};
use parking_lot::Mutex;
use proto::BrokerId;
use proto::ha::{SlaveHandshake, SlaveKind};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The entry of `haTrustedAddresses` that trusts every address.
const ANY_ADDRESS: &str = "*";
/// Shortest time between two questions to the controllers, however many unknown slaves connect.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Longest wait for an answer. Two questions fit into the 2 s that a slave has for its handshake. So controllers that
/// do not answer keep no known slave out (S8).
const ANSWER: Duration = Duration::from_millis(700);
/// How often the nameservers are asked for a slave that they do not know. It may connect while it registers.
const REGISTRATION_TRIES: usize = 5;
/// Most ids that a master remembers. Without a secret anybody can register more.
pub(crate) const MOST_IDS: usize = 256;

/// Which slaves may copy this replica's log, and how this replica identifies itself to a master.
#[derive(Clone, Debug, Default)]
pub struct SlaveAccess {
    /// The secret with which this replica signs.
    pub own: Option<Secret>,
    /// Whether a Baton master has to sign with that secret too, before this replica copies from it.
    pub checks_master: bool,
    /// The secret with which slaves must sign. `None` if they need no signature.
    pub wanted: Option<Secret>,
    /// `haTrustedAddresses`: IP addresses from which slaves may connect, besides those that the controllers know. `*`
    /// allows every address.
    pub trusted: Vec<String>,
}

/// What a slave needs before it may copy the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Needs<'a> {
    Signature(&'a Secret),
    KnownAddress,
    Nothing,
}

impl SlaveAccess {
    /// What this slave needs. A slave that names the id of a Baton replica must sign, whatever it says of itself.
    fn needs(&self, slave: &SlaveHandshake, known: Option<&Known>) -> Needs<'_> {
        let is_baton = slave.kind == SlaveKind::Baton || known.is_some_and(|it| it.kind == Kind::Baton);
        match &self.wanted {
            Some(secret) if is_baton || secret.java == JavaSignature::Refused => Needs::Signature(secret),
            _ if self.trusted.iter().any(|it| it == ANY_ADDRESS) => Needs::Nothing,
            _ => Needs::KnownAddress,
        }
    }

    /// Whether master and slave have to sign even where one of them might be RocketMQ's.
    pub(crate) fn is_strict(&self) -> bool {
        self.checks_master && self.own.as_ref().is_some_and(|it| it.java == JavaSignature::Refused)
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|it| it.parse() == Ok(address))
    }
}

/// The replicas of this set, as the controllers have last reported them. So slaves can connect again while no
/// controller answers. If the roles are fixed, the nameservers take the controllers' place.
pub(crate) struct KnownReplicas {
    shared: Arc<Shared>,
    roles: RoleSource,
    /// Runs everything that asks the controllers.
    runtime: tokio::runtime::Handle,
    known: Mutex<BTreeMap<BrokerId, Known>>,
    /// The lock is held while a question is under way.
    asked: tokio::sync::Mutex<Asked>,
}

/// When the last questions began.
#[derive(Default)]
struct Asked {
    /// Its caller may have been cancelled.
    any: Option<Instant>,
    completed: Option<Instant>,
}

impl KnownReplicas {
    pub(crate) fn new(shared: Arc<Shared>, roles: RoleSource, runtime: tokio::runtime::Handle) -> KnownReplicas {
        KnownReplicas { shared, roles, runtime, known: Mutex::default(), asked: tokio::sync::Mutex::default() }
    }

    /// How the controllers know this process. `None` without controllers.
    pub(crate) fn own_boot_id(&self) -> Option<&str> {
        self.roles.controllers().map(|it| it.boot_id())
    }

    /// Asks the controllers at regular intervals, so that no slave waits for them after a failover.
    pub(crate) async fn keep_fresh(self: Arc<Self>) {
        let pause = Duration::from_millis(self.shared.config.sync_broker_metadata_period_ms.max(1));
        loop {
            self.refresh().await;
            tokio::time::sleep(pause).await;
        }
    }

    /// Asks the controllers, and stores their answer if there is one. Callers that wait at the same time share a
    /// question that began after they called.
    async fn refresh(&self) {
        let called = Instant::now();
        let mut asked = self.asked.lock().await;
        if asked.completed.is_some_and(|it| it > called) {
            return;
        }
        if let Some(last) = asked.any {
            tokio::time::sleep_until(last + ASK_AGAIN).await;
        }
        let (began, roles) = (Instant::now(), self.roles.clone());
        asked.any = Some(began);
        let answer = self.runtime.spawn(async move { tokio::time::timeout(ANSWER, roles.replicas()).await });
        if let Ok(Ok(Some(listed))) = answer.await {
            update(&mut self.known.lock(), listed);
        }
        asked.completed = Some(began);
    }

    /// What this slave needs. A slave that does not sign might only pretend to be RocketMQ's, so this asks the
    /// controllers again before it lets a slave in without a signature.
    pub(crate) async fn needs(&self, slave: &SlaveHandshake) -> Needs<'_> {
        let access = &self.shared.config.slaves;
        let needs = access.needs(slave, self.known(slave.slave).as_ref());
        if access.wanted.is_none() || matches!(needs, Needs::Signature(_)) {
            return needs;
        }
        self.refresh().await;
        access.needs(slave, self.known(slave.slave).as_ref())
    }

    /// Asks for the other replicas of the set. `None` without a usable answer.
    pub(crate) async fn other_replicas(&self) -> Option<OtherReplicas> {
        let (roles, me) = (self.roles.clone(), self.shared.published.heartbeats.id());
        self.runtime.spawn(async move { roles.other_replicas(me).await }).await.ok()?
    }

    fn known(&self, id: BrokerId) -> Option<Known> {
        self.known.lock().get(&id).cloned()
    }

    /// Whether the controllers have last reported an address for this id.
    pub(crate) fn is_listed(&self, id: BrokerId) -> bool {
        self.known(id).is_some_and(|it| !it.addresses.is_empty())
    }

    /// Whether a replica of this set has the address, as far as the controllers have reported.
    pub(crate) fn is_replica(&self, address: IpAddr) -> bool {
        self.shared.config.slaves.trusts(address)
            || self.known.lock().values().any(|it| it.addresses.contains(&address))
    }

    /// Whether slaves may connect from this address without a signature.
    pub(crate) fn admits(&self, address: IpAddr) -> bool {
        let trusts_all = self.shared.config.slaves.trusted.iter().any(|it| it == ANY_ADDRESS);
        trusts_all || self.is_replica(address.to_canonical())
    }

    /// The ids of the slaves at an address, none if it is only trusted. Fails if no slave may connect from there.
    pub(crate) async fn identify_by_address(&self, from: IpAddr) -> anyhow::Result<Vec<BrokerId>> {
        let from = from.to_canonical();
        // The host may have got another slave, or the address another host.
        self.refresh().await;
        for _ in 0..REGISTRATION_TRIES {
            if self.admits(from) {
                break;
            }
            self.refresh().await;
        }
        anyhow::ensure!(
            self.admits(from),
            "the nameservers know no slave of this broker at {from}. If it is one, give both the same `brokerName` and \
             `namesrvAddr`, or write `haTrustedAddresses={from}`. If it is another master's, correct the `brokerIP2` \
             of that master"
        );
        let known = self.known.lock();
        Ok(known.iter().filter(|it| it.1.addresses.contains(&from)).map(|it| *it.0).collect())
    }

    /// Checks that replica `id` may connect from this address. If the address is unknown, this asks the controllers,
    /// because the replica may be new or have moved.
    pub(crate) async fn check_address(&self, id: BrokerId, from: IpAddr) -> anyhow::Result<()> {
        let from = from.to_canonical();
        let fits = |it: Option<Known>| it.is_some_and(|it| it.addresses.contains(&from));
        if self.shared.config.slaves.trusts(from) || fits(self.known(id)) {
            return Ok(());
        }
        self.refresh().await;
        let known = self.known(id);
        if fits(known.clone()) {
            return Ok(());
        }
        let known =
            known.filter(|it| !it.addresses.is_empty()).map_or("none".to_owned(), |it| format!("{:?}", it.addresses));
        anyhow::bail!(
            "replica {id} does not connect from {from}: the controllers know {known}. If it is this replica, give all \
             replicas a shared secret, or write `haTrustedAddresses={from}`"
        );
    }
}

/// A replica that is not listed any more loses its addresses, because another host may get them. It keeps its kind: new
/// controllers do not list every member at once, and a stranger must not take such an id without a signature.
fn update(known: &mut BTreeMap<BrokerId, Known>, listed: BTreeMap<BrokerId, Known>) {
    for (id, before) in std::mem::replace(known, listed) {
        let has_room = known.len() < MOST_IDS;
        match known.get_mut(&id) {
            // DNS may fail for a moment.
            Some(it) if it.addresses.is_empty() => it.addresses = before.addresses,
            None if has_room => _ = known.insert(id, Known { addresses: BTreeSet::new(), ..before }),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_not_listed_keeps_its_kind_but_no_address() {
        let at = |hosts: &[u8]| Known {
            addresses: hosts.iter().map(|it| [10, 0, 0, *it].into()).collect(),
            kind: Kind::Baton,
        };
        let mut known = BTreeMap::from([1, 2, 3].map(|id| (BrokerId(id.into()), at(&[id]))));
        update(&mut known, [(BrokerId(1), at(&[9])), (BrokerId(2), at(&[]))].into());
        assert_eq!(known, [(BrokerId(1), at(&[9])), (BrokerId(2), at(&[2])), (BrokerId(3), at(&[]))].into());
    }

    fn handshake(kind: SlaveKind) -> SlaveHandshake {
        SlaveHandshake { sync_from_last_file: false, kind, slave: BrokerId(2), set_digest: 0 }
    }

    #[test]
    fn who_names_a_replica_of_batons_has_to_sign_like_one() {
        let with = |java| Secret::fixed("a", node::access::Keys::only("s"), java);
        let (secret, strict) = (with(JavaSignature::Accepted), with(JavaSignature::Refused));
        let baton = Known { kind: Kind::Baton, ..Known::default() };
        let (open, asks) = (SlaveAccess::default(), SlaveAccess { wanted: Some(secret.clone()), ..Default::default() });
        for kind in [SlaveKind::Java, SlaveKind::Learner, SlaveKind::Baton] {
            assert_eq!(open.needs(&handshake(kind), Some(&baton)), Needs::KnownAddress);
            assert_eq!(asks.needs(&handshake(kind), Some(&baton)), Needs::Signature(&secret));
        }
        assert_eq!(asks.needs(&handshake(SlaveKind::Java), Some(&Known::default())), Needs::KnownAddress);
        assert_eq!(asks.needs(&handshake(SlaveKind::Baton), None), Needs::Signature(&secret));
        let all_ours = SlaveAccess { wanted: Some(strict.clone()), trusted: vec!["*".into()], ..Default::default() };
        assert_eq!(all_ours.needs(&handshake(SlaveKind::Java), None), Needs::Signature(&strict));
        let everybody = SlaveAccess { trusted: vec!["*".into()], ..Default::default() };
        assert_eq!(everybody.needs(&handshake(SlaveKind::Java), None), Needs::Nothing);
    }
}
