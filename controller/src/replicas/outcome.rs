//! The outcomes of commands, with everything that an answer needs. Refusals that RocketMQ knows too have its texts.

use super::broker_set::BrokerSet;
use proto::body::SyncStateSet;
use proto::{BrokerId, Epoch};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    BrokerIdApplied,
    Registered(SetSummary),
    /// A new master at a new epoch, and the set's members with their addresses.
    Elected(SetSummary, BTreeMap<BrokerId, String>),
    MasterStillAlive(SetSummary),
    Altered(SetSummary),
    /// The controller's own command changed the set.
    Changed,
    /// The controller's own command came too late: the state has changed meanwhile.
    Unchanged,
    Cleaned,
    Refused(Refusal),
}

/// What an answer tells a broker about its set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetSummary {
    pub broker_set: String,
    pub cluster: String,
    pub master: Option<BrokerId>,
    pub master_address: Option<String>,
    pub master_ha_address: Option<String>,
    pub master_boot_id: Option<String>,
    pub master_epoch: Epoch,
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    pub derived_minimum: Option<usize>,
    pub lossy_epoch: Option<Epoch>,
    pub spares: BTreeSet<BrokerId>,
}

impl SetSummary {
    pub fn members(&self) -> SyncStateSet {
        let (sync_state_set, sync_state_set_epoch) = (self.sync_state_set.clone(), self.sync_state_set_epoch);
        SyncStateSet {
            sync_state_set,
            sync_state_set_epoch,
            minimum: self.derived_minimum,
            lossy_epoch: self.lossy_epoch,
            spares: self.spares.clone(),
        }
    }
}

impl From<&BrokerSet> for SetSummary {
    fn from(set: &BrokerSet) -> SetSummary {
        let master = set.master.and_then(|id| set.replicas.get(&id));
        SetSummary {
            broker_set: set.name.clone(),
            cluster: set.cluster.clone(),
            master: set.master,
            master_address: master.map(|it| it.address.clone()),
            master_ha_address: master.and_then(|it| it.ha_address.clone()),
            master_boot_id: master.and_then(|it| it.boot_id.clone()),
            master_epoch: set.master_epoch,
            sync_state_set: set.sync_state_set.clone(),
            sync_state_set_epoch: set.sync_state_set_epoch,
            derived_minimum: set.derived_minimum(),
            lossy_epoch: set.events.lossy_epoch(set.began_with_messages),
            spares: set.spares.clone(),
        }
    }
}

fn null(id: &Option<BrokerId>) -> String {
    id.map_or("null".to_owned(), |it| it.to_string())
}

/// RocketMQ's whole answer to a failed election.
pub(super) const ELECT_FAILED: &str = "Failed to elect a new master";

/// Why an election that a replica or an operator asked for gives no master.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectFailure {
    #[error(
        "replica {id} of {broker_set} is not running, not connected to the controllers' leader, or its disk takes no \
         writes; start it, or choose another one"
    )]
    ChosenUnable { broker_set: String, id: BrokerId },
    #[error(
        "only {} of {broker_set} may be master, because other replicas may lack acknowledged messages (a broker whose \
         store was emptied is a new replica). Start or choose one of these. If they are lost for good, \
         `mqadmin explain` prints the command that elects another one, and accepts the loss",
        ids(.may)
    )]
    NotInSync { broker_set: String, may: BTreeSet<BrokerId> },
    #[error(
        "no registered replica of {broker_set} that may be master has both a connection to the controllers' leader and \
         a disk that takes writes"
    )]
    NoneAble { broker_set: String },
    #[error(
        "the controllers do not know which replicas of {broker_set} are in sync, and compare their logs; start those \
         that are not running"
    )]
    InSyncUnknown { broker_set: String },
    #[error("replica {newer} of {broker_set} is alive and has a newer log; `mqadmin explain` says what to do now")]
    OlderLog { broker_set: String, newer: BrokerId },
}

/// Formats replicas, as in `{1, 3}`.
pub(super) fn ids(set: &BTreeSet<BrokerId>) -> String {
    format!("{{{}}}", set.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", "))
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("Fail to apply brokerId: {id} in broker-set: {broker_set}")]
    IdTaken { broker_set: String, id: BrokerId },
    #[error(
        "BrokerId: {id} of broker-set: {broker_set} is in use by the live broker at {address}. Either this store is a \
         copy, or new controllers have given its id away: follow `Choose the log that stays` in docs/RECOVERY.md. If \
         that broker is gone for good and this store is no copy, restart this one"
    )]
    IdInUse { broker_set: String, id: BrokerId, address: String },
    #[error(
        "broker set {broker_set} is not registered: there are {max_sets} already. Erase those that nobody uses \
         (`mqadmin cleanBrokerMetadata`), or raise `maxBrokerSets`. If you do not know them, set a shared secret"
    )]
    TooManySets { broker_set: String, max_sets: usize },
    #[error(
        "the only broker set here is {known}, not {broker_set}: give all brokers of a DLedger group the same \
         `brokerName`. To use a new name, first erase the old set (`mqadmin cleanBrokerMetadata`)"
    )]
    OtherSet { broker_set: String, known: String },
    #[error(
        "broker set {broker_set} has {most} replicas and gets no more. Erase those that are gone (`mqadmin \
         cleanBrokerMetadata`). If you do not know them, set a shared secret"
    )]
    TooManyReplicas { broker_set: String, most: usize },
    #[error(
        "this replica has promised epoch {promised} of {broker_set}, of which these controllers know nothing: they \
         have elected a master of their own and are at epoch {current}. Its messages would be lost in the other \
         history. First check storePathRootDir, the id in brokerIdentity, and controllerStorePath. If they are right, \
         follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    OtherHistory { broker_set: String, promised: Epoch, current: Epoch },
    #[error("Broker-set: {0} hasn't been registered in controller")]
    SetNotRegistered(String),
    #[error("BrokerId: {id} hasn't been registered in broker-set: {broker_set}")]
    IdNotRegistered { broker_set: String, id: BrokerId },
    #[error("Broker hasn't been registered")]
    ElectUnknownSet,
    #[error("Old master has down and failed to elect a new broker master")]
    NobodyElectable,
    #[error("{ELECT_FAILED}: {0}")]
    ElectFailed(ElectFailure),
    #[error(
        "replica {id} of {broker_set} is not in the SyncStateSet, so what it lacks would be lost. Replica {complete} \
         is alive and has every acknowledged message. Wait until {id} is in sync, or accept the loss with \
         `mqadmin electMaster … --unclean` while `enableElectUncleanMaster` is on. That key acts on all broker sets"
    )]
    NeedlessLoss { broker_set: String, id: BrokerId, complete: BrokerId },
    #[error("elections of {broker_set} are paused until {until_ms} (milliseconds of Unix time); see `mqadmin resume`")]
    ElectionsPaused { broker_set: String, until_ms: i64 },
    #[error(
        "replica {id} of {broker_set} cannot be drained: {left} of its SyncStateSet would be left, minInSyncReplicas \
         is \
         {min_in_sync}; bring another replica into the set first"
    )]
    DrainBelowMinimum { broker_set: String, id: BrokerId, left: usize, min_in_sync: usize },
    #[error(
        "replica {id} of {broker_set} was removed by an operator; `mqadmin addBroker -a CONTROLLERS -b {broker_set} -i \
         {id}` lets it join again"
    )]
    IsRetired { broker_set: String, id: BrokerId },
    #[error(
        "replica {id} of {broker_set} is alive: end its process first (`kill -TERM`; a master then hands over), and \
         remove it afterwards"
    )]
    RetireLiving { broker_set: String, id: BrokerId },
    #[error(
        "replica {id} is the only one of {broker_set}: its messages would be lost to all. `mqadmin \
         cleanBrokerMetadata` without `-b` erases a whole set"
    )]
    RetireOnly { broker_set: String, id: BrokerId },
    #[error("Broker metadata is not existed")]
    AlterUnknownSet,
    #[error("The newSyncStateSet is equal with oldSyncStateSet, no needed to update syncStateSet")]
    AlterEqual,
    #[error(
        "Rejecting alter syncStateSet request because the current leader is:{{{}}}, not {{{asked}}}",
        null(.current)
    )]
    AlterOtherMaster { current: Option<BrokerId>, asked: BrokerId },
    #[error("Rejecting alter syncStateSet request because the current master epoch is:{{{current}}}, not {{{asked}}}")]
    AlterOtherEpoch { current: Epoch, asked: Epoch },
    #[error(
        "Rejecting alter syncStateSet request because the current syncStateSet epoch is:{{{current}}}, not {{{asked}}}"
    )]
    AlterOtherSetEpoch { current: i32, asked: i32 },
    #[error("Rejecting alter syncStateSet request because the replicas {{{0}}} don't exist")]
    AlterUnknownReplica(BrokerId),
    #[error("Rejecting alter syncStateSet request because the replicas {{{0}}} don't alive")]
    AlterDeadReplica(BrokerId),
    #[error("Rejecting alter syncStateSet request because the newSyncStateSet don't contains origin leader {{{0}}}")]
    AlterWithoutMaster(BrokerId),
    #[error("Broker {0} is still alive, clean up failure")]
    CleanHasMaster(String),
    #[error("Broker [{broker_set},  {id}] is still alive, clean up failure")]
    CleanLiveReplica { broker_set: String, id: BrokerId },
    #[error(
        "nothing was erased: {broker_set} is alive (replicas {alive:?}). Name the replicas to erase (`-b '2;3'`), or \
         stop the set first"
    )]
    CleanLivingSet { broker_set: String, alive: BTreeSet<BrokerId> },
    #[error(
        "nothing was erased: nobody but {ids:?} may become master of {broker_set}, and the others would be without one \
         for ever. First accept the loss and let one of them lead, as `mqadmin explain` says, or erase the \
         whole set (`mqadmin cleanBrokerMetadata` without `-b`)"
    )]
    CleanLastInSync { broker_set: String, ids: BTreeSet<BrokerId> },
    #[error("Broker {0} is not existed,clean broker data failure.")]
    CleanUnknownSet(String),
}
