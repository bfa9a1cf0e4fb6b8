//! Where this replica's role comes from: the controllers decide it, or the broker's own file does (`brokerRole`,
//! `brokerId`).
//!
//! Nothing changes a fixed role. The nameservers tell such a replica the addresses of the others in its set. While no
//! nameserver answers, the replica uses the last known addresses.

use crate::controllers::{Controllers, FIND_TIMEOUT};
use crate::failure_warning::FailureWarning;
use crate::master_settings::{self, MasterMismatch, MasterSettings};
use crate::registered_replicas::{has_controllers, registered_replicas};
use crate::replica::role::BrokerSetView;
use crate::replica::slave::MasterLog;
use crate::replica::sync_state_set::CommittedSet;
use crate::replica_addresses::{Kind, Known, OtherReplicas, resolved};
use crate::{FixedRole, HaConfig, HaError, MasterAddress};
use anyhow::Context;
use node::remoting::{CallError, Client};
use node::task::join_all;
use parking_lot::Mutex;
use proto::body::KvTable;
use proto::code::request;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, MASTER_ID, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// The epoch of all fixed roles.
const FIXED_EPOCH: Epoch = Epoch::ZERO;
/// Longest wait for a master's figures, without which a slave can copy nothing. RocketMQ's brokers go through their
/// whole timer wheel for each answer, which takes seconds on a busy host. After 20 s they close the connection of a
/// silent slave.
const FIGURES_FOR_COPYING: Duration = Duration::from_secs(15);
/// How long a slave looks for its master before it logs a warning. Both may just be starting.
const START_TIME: Duration = Duration::from_secs(3);
/// How long until the same warning is logged again.
const REPEAT_WARNING: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) enum RoleSource {
    Controllers(Arc<Controllers>),
    Fixed(Arc<FixedRoles>),
}

impl RoleSource {
    /// `None` if the role is fixed.
    pub(crate) fn controllers(&self) -> Option<&Arc<Controllers>> {
        match self {
            RoleSource::Controllers(it) => Some(it),
            RoleSource::Fixed(_) => None,
        }
    }

    /// The IP addresses from which each slave of this set may connect. `None` without a usable answer.
    pub(crate) async fn replicas(&self) -> Option<BTreeMap<BrokerId, Known>> {
        match self {
            RoleSource::Controllers(it) => it.replicas().await,
            RoleSource::Fixed(it) => it.slaves().await,
        }
    }

    /// The other replicas of the set. `None` without a usable answer.
    pub(crate) async fn other_replicas(&self, me: BrokerId) -> Option<OtherReplicas> {
        match self {
            RoleSource::Controllers(it) => it.other_replicas(me).await,
            RoleSource::Fixed(it) => {
                let (own, registered) = (it.role.id(), registered_replicas(&it.config, &it.client).await);
                // Without the master no nameserver has answered, or it is away and may have what its slave lacks.
                let is_answer = registered.contains_key(&MASTER_ID) || it.config.nameservers.is_empty();
                let others = registered.into_iter().filter(|(id, _)| *id != own).map(|(_, address)| address);
                is_answer.then(|| OtherReplicas { members: others.collect(), behind: Vec::new() })
            }
        }
    }

    /// Asks a master for its settings.
    pub(crate) async fn master_settings(&self, master: &MasterAddress) -> Result<MasterSettings, CallError> {
        let (client, timeout) = match self {
            RoleSource::Controllers(it) => (&it.client, master_settings::QUICK_ANSWER),
            RoleSource::Fixed(it) => (&it.client, master_settings::ANSWER),
        };
        MasterSettings::ask(client, &master.address, timeout).await
    }

    /// Asks a master for its HA address with EXCHANGE_BROKER_HA_INFO (906). Neither nameservers nor controllers know
    /// that of RocketMQ's brokers.
    pub(crate) async fn ha_address(self, master: String) -> Option<String> {
        let question = Frame::request(request::EXCHANGE_BROKER_HA_INFO);
        let answer = self.client().call(&master, question, FIND_TIMEOUT).await;
        answer.ok()?.ext.remove("masterHaAddress").filter(|it| !it.is_empty())
    }

    /// Asks a master where its log begins and ends, with GET_BROKER_RUNTIME_INFO (28). RocketMQ's master reports no
    /// error if a slave asks for bytes outside its log.
    pub(crate) async fn master_log(&self, master: &MasterAddress) -> anyhow::Result<MasterLog> {
        let question = Frame::request(request::GET_BROKER_RUNTIME_INFO);
        let answer = self.client().call(&master.address, question, FIGURES_FOR_COPYING).await?;
        let figures: KvTable = proto::json::from_slice(&answer.body).unwrap_or_default();
        let offset = |key: &str| {
            let told = figures.table.get(key).and_then(|it| it.parse::<Offset>().ok());
            let refused = || format!("{} does not tell its {key}: {:?}", master.address, answer.remark);
            told.with_context(refused)
        };
        Ok(MasterLog { min: offset("commitLogMinOffset")?, max: offset("commitLogMaxOffset")? })
    }

    fn client(&self) -> &Client {
        match self {
            RoleSource::Controllers(it) => &it.client,
            RoleSource::Fixed(it) => &it.client,
        }
    }
}

/// The fixed roles of a broker set, as this replica's file and the nameservers describe them.
pub(crate) struct FixedRoles {
    config: HaConfig,
    role: FixedRole,
    client: Client,
    /// The set of a slave.
    known: Mutex<KnownSet>,
    /// The search for a master that no nameserver has named yet.
    search: Mutex<FailureWarning>,
}

/// What the nameservers have last said about the set of a slave.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownSet {
    /// The master's address. Empty until a nameserver has named one.
    master: String,
    /// The replicas that are registered.
    replicas: BTreeSet<BrokerId>,
    /// Number of changes of `replicas`.
    version: i32,
}

impl KnownSet {
    fn new(own: BrokerId) -> KnownSet {
        KnownSet { master: String::new(), replicas: [MASTER_ID, own].into(), version: 0 }
    }

    /// Takes an answer about the set of the slave `own`. An empty one comes from no nameserver, and changes nothing.
    fn update(&mut self, own: BrokerId, registered: BTreeMap<BrokerId, String>) {
        if registered.is_empty() {
            return;
        }
        // Nameservers that do not know this slave yet may not know its master yet either.
        let replicas = match registered.contains_key(&own) {
            true => registered.keys().copied().collect(),
            false => [MASTER_ID, own].into(),
        };
        if replicas != self.replicas {
            (self.replicas, self.version) = (replicas, self.version + 1);
        }
        if let Some(master) = registered.get(&MASTER_ID) {
            self.master.clone_from(master);
        }
    }
}

impl FixedRoles {
    pub(crate) fn new(config: HaConfig, role: FixedRole, client: Client) -> FixedRoles {
        let search = Mutex::new(FailureWarning::new(START_TIME, REPEAT_WARNING));
        let known = Mutex::new(KnownSet::new(role.id()));
        FixedRoles { config, role, client, known, search }
    }

    /// The set as controllers would describe it. A slave gets the registered replicas as its SyncStateSet. The master's
    /// address is empty until a nameserver has named it.
    pub(crate) async fn view(&self) -> BrokerSetView {
        let (set, ha_address) = match self.role {
            FixedRole::Slave(own) => (self.ask_set(own).await, None),
            FixedRole::AsyncMaster | FixedRole::SyncMaster => {
                let set = KnownSet { master: self.config.broker_address.clone(), ..KnownSet::new(MASTER_ID) };
                (set, Some(self.config.ha_address.clone()))
            }
        };
        let master = Some(MasterAddress { id: MASTER_ID, address: set.master, ha_address, boot_id: None });
        BrokerSetView { epoch: FIXED_EPOCH, master, set: CommittedSet::new(set.replicas, set.version) }
    }

    /// Asks the nameservers about the set of this slave.
    async fn ask_set(&self, own: BrokerId) -> KnownSet {
        let mut registered = registered_replicas(&self.config, &self.client).await;
        // Until this slave has registered, a nameserver may know it by an earlier role.
        registered.retain(|id, address| *id == own || *address != self.config.broker_address);
        let mut known = self.known.lock();
        known.update(own, registered);
        if !known.master.is_empty() {
            self.search.lock().reset();
        } else if self.search.lock().should_warn(Instant::now()) {
            let (name, nameservers) = (&self.config.broker_name, self.config.nameservers.join(";"));
            let advice = "start its master with the same `brokerName` and `namesrvAddr`, and with `brokerId=0`";
            warn!(name, nameservers, advice, "no nameserver knows the master of this slave");
        }
        known.clone()
    }

    /// Fails if another live broker has the name and the id of this one. Nameservers name the one that has registered
    /// last, so the two would take the clients from each other.
    ///
    /// Also fails if the set has controllers. Its master replicates by another protocol, and would send this broker
    /// nothing.
    pub(crate) async fn check_name(&self) -> Result<(), HaError> {
        let (name, id) = (&self.config.broker_name, self.role.id());
        let mut others = registered_replicas(&self.config, &self.client).await;
        others.retain(|_, address| *address != self.config.broker_address);
        if let Some(master) = others.get(&MASTER_ID)
            && has_controllers(&self.config, &self.client, master).await == Some(true)
        {
            return Err(HaError::Identity(format!(
                "the master of `brokerName={name}` at {master} has controllers, and copies nothing to a broker without \
                 them: write its `enableControllerMode` and `controllerAddr` into this broker's file, or the keys of \
                 its DLedger group"
            )));
        }
        let Some(other) = others.remove(&id) else { return Ok(()) };
        if MasterSettings::ask_registered(&self.config, &self.client, &other, master_settings::ANSWER).await.is_none() {
            return Ok(());
        }
        let cure = match self.role {
            FixedRole::Slave(_) => "give each slave a `brokerId` of its own",
            FixedRole::AsyncMaster | FixedRole::SyncMaster => {
                "give each master a `brokerName` of its own, or make this broker a slave with `brokerRole=SLAVE` and \
                 `brokerId=1`"
            }
        };
        Err(HaError::Identity(format!(
            "`brokerName={name}` with `brokerId={id}` is the live broker at {other} already: {cure}"
        )))
    }

    /// `None` if no nameserver knows the set.
    async fn slaves(&self) -> Option<BTreeMap<BrokerId, Known>> {
        let registered = Some(registered_replicas(&self.config, &self.client).await).filter(|it| !it.is_empty())?;
        let slaves = registered.into_iter().filter(|it| it.0 != MASTER_ID);
        Some(join_all(slaves.map(known_slave)).await.into_iter().collect())
    }

    /// Fails if the master has the `brokerIP2` of another set's master, from a copied file. The classic protocol does
    /// not tell whose log it carries.
    pub(crate) async fn check_ha_address(&self, master: &MasterSettings) -> Result<(), MasterMismatch> {
        let Some(address) = master.second_address() else { return Ok(()) };
        let second = MasterSettings::ask(&self.client, &address, master_settings::QUICK_ANSWER).await;
        second.map_or(Ok(()), |it| master.check_second(&it))
    }
}

async fn known_slave((id, address): (BrokerId, String)) -> (BrokerId, Known) {
    (id, Known { addresses: resolved([&address]).await, kind: Kind::Java })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slave_misses_its_master_only_where_it_is_known_itself() {
        let mut known = KnownSet::new(BrokerId(1));
        let mut after = |ids: &[BrokerId]| {
            known.update(BrokerId(1), ids.iter().map(|id| (*id, format!("address {id}"))).collect());
            (known.replicas.iter().copied().collect::<Vec<_>>(), known.version, known.master.clone())
        };
        let at = |address: &str| address.to_owned();
        assert_eq!(
            after(&[BrokerId(2)]),
            (vec![BrokerId(0), BrokerId(1)], 0, at("")),
            "this slave is not registered yet"
        );
        assert_eq!(after(&[BrokerId(0), BrokerId(1)]), (vec![BrokerId(0), BrokerId(1)], 0, at("address 0")));
        assert_eq!(
            after(&[BrokerId(1), BrokerId(2)]),
            (vec![BrokerId(1), BrokerId(2)], 1, at("address 0")),
            "the master is away"
        );
        assert_eq!(after(&[]), (vec![BrokerId(1), BrokerId(2)], 1, at("address 0")), "no nameserver answers");
        assert_eq!(
            after(&[BrokerId(0), BrokerId(1), BrokerId(2)]),
            (vec![BrokerId(0), BrokerId(1), BrokerId(2)], 2, at("address 0"))
        );
    }
}
