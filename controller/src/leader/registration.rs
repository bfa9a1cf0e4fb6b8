//! How a replica enters its set: it gets an id, and registers at each start.

use super::{Leader, LeaderEnvironment};
use crate::liveness::{Input, LastRole};
use crate::monitor::Claim;
use crate::raft::RaftError;
use crate::replicas::{
    ApplyBrokerId, BrokerSet, LARGEST_GAP, Outcome, RaftCommand, Refusal, Register, Replicas, newest_epoch,
};
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::header::RegisterBrokerToControllerRequest;
use proto::{BrokerId, Epoch, Millis};
use tracing::warn;

/// Time between two looks whether a set with lost metadata has a master again.
const MASTER_CHECK_INTERVAL_MS: Millis = 100;
/// Limits the warnings about sets and replicas that find no room. A broker that is refused asks again.
static NO_ROOM: LogLimiter = LogLimiter::new();

/// What has become of a registration.
pub struct Registration {
    pub outcome: Outcome,
    /// Whether the answer names the set's master. It names no dead one, so that the broker asks for an election.
    pub names_master: bool,
}

impl<E: LeaderEnvironment> Leader<E> {
    /// The id that a new replica of this set should apply for. `promised` comes from one that has lost its id.
    pub async fn next_broker_id(&self, broker_set: String, promised: Option<Epoch>) -> Result<BrokerId, RaftError> {
        let epoch = newest_epoch(promised, Epoch::ZERO);
        if epoch > Epoch::ZERO {
            self.env.tell(Input::LostId { broker_set: broker_set.clone(), epoch }).await;
        }
        let first_free = self.first_free_id(&broker_set, epoch > Epoch::ZERO).await?;
        self.env.read(move |it| it.next_broker_id(&broker_set).max(first_free)).await
    }

    /// Notes that a replica with messages from before it had controllers is about to register. Its log ends at `end`.
    pub async fn on_older_messages(&self, broker_set: String, end: i64) {
        self.env.tell(Input::OlderMessages { broker_set, end }).await;
    }

    /// The first id that no replica of a set with lost metadata uses, as far as this controller hears them. Waits until
    /// it has had time to hear all.
    async fn first_free_id(&self, broker_set: &str, has_past: bool) -> Result<BrokerId, RaftError> {
        loop {
            self.term()?;
            let name = broker_set.to_owned();
            match self.env.query(move |now, it| it.liveness.first_free_id(now, &name, has_past)).await? {
                // The set may get a master earlier.
                Err(wait) => self.env.sleep(wait.min(MASTER_CHECK_INTERVAL_MS)).await,
                Ok(id) => return Ok(id),
            }
        }
    }

    /// Grants an id. This proposes nothing that will be refused, because that would fill the Raft log.
    pub async fn apply_broker_id(&self, change: ApplyBrokerId) -> Result<Outcome, RaftError> {
        if self.is_retired(&change.broker_set, change.id).await? {
            return Ok(Outcome::Refused(Refusal::IsRetired { broker_set: change.broker_set, id: change.id }));
        }
        let asked = change.clone();
        let check = move |it: &Replicas| match asked.id.get().saturating_sub(it.next_broker_id(&asked.broker_set).get())
        {
            LARGEST_GAP.. => Err(Refusal::IdTaken { broker_set: asked.broker_set, id: asked.id }),
            _ => it.check_room(&asked),
        };
        if let Err(why) = self.env.read(check).await? {
            NO_ROOM.log(|suppressed| warn!(suppressed, "{why}"));
            return Ok(Outcome::Refused(why));
        }
        self.propose(RaftCommand::ApplyBrokerId(change)).await
    }

    /// Registers a replica's process, and tells the monitor what the replica remembers if its set has no master.
    pub async fn register(&self, request: RegisterBrokerToControllerRequest) -> Result<Registration, RaftError> {
        let (broker_set, id) = (request.broker_name.clone(), request.broker_id);
        if self.is_retired(&broker_set, id).await? {
            // It then applies for its id, and is told why it may not join.
            let outcome = Outcome::Refused(Refusal::IdNotRegistered { broker_set, id });
            return Ok(Registration { outcome, names_master: false });
        }
        let (last_role, is_older_copy) = (last_role(&request), self.has_older_copy(&request).await?);
        let refused_for = request.refused_for_mills.and_then(|it| it.try_into().ok()).unwrap_or(0);
        let claim = Claim { log_end: request.epoch.zip(request.max_offset), refused_for };
        let change = command(request);
        let change = Register { has_lost: change.has_lost || is_older_copy, ..change };
        let outcome = self.propose(self.env.query(move |now, it| it.registration(now, change, claim)).await?).await?;
        let Outcome::Registered(set) = &outcome else { return Ok(Registration { outcome, names_master: false }) };
        if is_older_copy {
            let effect = "it may lack acknowledged messages, and does not count as in sync";
            warn!(broker_set, id = id.get(), effect, "a replica has started on an older copy of its store");
        }
        let names_master = match set.master {
            Some(master) => {
                self.env.query(move |now, it| it.liveness.can_be_followed(now, &broker_set, master)).await?
            }
            None => {
                self.env.tell(Input::Registered { broker_set, id, master_epoch: set.master_epoch, last_role }).await;
                false
            }
        };
        Ok(Registration { outcome, names_master })
    }

    /// Whether a request names a process that has not registered with the set. Such a process must not learn a role,
    /// because its store may belong to another history (S9). Tools and RocketMQ's brokers name none.
    pub async fn is_unregistered(&self, broker_set: &str, boot_id: Option<String>) -> Result<bool, RaftError> {
        if boot_id.is_none() {
            return Ok(false);
        }
        self.term()?;
        let broker_set = broker_set.to_owned();
        let lacks_it = move |set: &BrokerSet| set.replicas.values().all(|it| it.boot_id != boot_id);
        self.env.read(move |it| it.get(&broker_set).is_none_or(lacks_it)).await
    }

    /// Whether an operator has removed this replica. It asks several times a second for as long as it runs. If each
    /// request were proposed, it would fill the Raft log.
    async fn is_retired(&self, broker_set: &str, id: BrokerId) -> Result<bool, RaftError> {
        self.term()?;
        let broker_set = broker_set.to_owned();
        self.env.read(move |it| it.get(&broker_set).is_some_and(|set| set.retired.contains(&id))).await
    }

    /// Whether the replica's store does not know the process that has registered last.
    async fn has_older_copy(&self, request: &RegisterBrokerToControllerRequest) -> Result<bool, RaftError> {
        let Some(earlier) = &request.earlier_boot_ids else { return Ok(false) };
        let (broker_set, id) = (request.broker_name.clone(), request.broker_id);
        let known: Vec<_> = earlier.split(';').map(str::to_owned).chain(request.boot_id.clone()).collect();
        let is_newer = move |it: &Replicas| Some(it.get(&broker_set)?.replicas.get(&id)?.is_newer_than(&known));
        Ok(self.env.read(is_newer).await?.unwrap_or(false))
    }
}

/// The registration as the replica reports it.
fn command(request: RegisterBrokerToControllerRequest) -> Register {
    let first_boot_id = request.earlier_boot_ids.as_ref().and_then(|it| it.rsplit(';').next()).map(str::to_owned);
    Register {
        first_boot_id: first_boot_id.or_else(|| request.boot_id.clone()),
        has_new_id: request.has_new_id.unwrap_or(false),
        broker_set: request.broker_name,
        id: request.broker_id,
        address: request.broker_address,
        ha_address: request.ha_address,
        boot_id: request.boot_id,
        unclean: request.unclean_shutdown.unwrap_or(false),
        has_lost: request.lost_flushed.unwrap_or(false),
        lacks_tables: request.lost_tables.unwrap_or(false),
        taken_by: None,
        has_newer_log: false,
        promised: newest_epoch(request.promised_epoch, Epoch::ZERO),
        withdrawn: request.withdrawn_epoch,
        at_ms: wall_ms(),
    }
}

/// A SyncStateSet that cannot be read counts as none. The controllers then wait for the replicas as without it.
fn last_role(request: &RegisterBrokerToControllerRequest) -> Option<LastRole> {
    let ids = request.last_sync_state_set.iter().flat_map(|it| it.split(';'));
    let sync_state_set = ids.map(|it| it.parse().ok()).collect::<Option<_>>().unwrap_or_default();
    Some(LastRole { epoch: request.last_role_epoch?, sync_state_set })
}
