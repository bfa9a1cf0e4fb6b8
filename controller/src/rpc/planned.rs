//! Planned changes (S10): switchover (31004), drain (31005), pause (31006), removal of a replica (31007).

use super::{Failure, Service, code_of, unexpected};
use crate::leader::planned_change::{Reason, SwitchError};
use crate::replicas::{
    BrokerSet, Drain, Drained, NoSuccessor, Outcome, Pause, RaftCommand, Retire, Retired, Successor,
};
use node::clock::wall_ms;
use proto::BrokerId;
use proto::code::response;
use proto::header::{DrainRequest, PauseRequest, RetireRequest, SwitchoverRequest, SwitchoverResponse};
use proto::remoting::Frame;
use std::collections::BTreeMap;

/// The longest pause or freeze, so that a forgotten one ends by itself.
pub(super) const LONGEST_PAUSE_MS: i64 = 30 * 86_400_000;

impl From<NoSuccessor> for Failure {
    fn from(why: NoSuccessor) -> Failure {
        let code = match why {
            NoSuccessor::Unknown { .. } | NoSuccessor::NoMaster(_) => response::CONTROLLER_MASTER_NOT_AVAILABLE,
            _ => response::CONTROLLER_ELECT_MASTER_FAILED,
        };
        Failure::Text(code, why.to_string())
    }
}

impl From<SwitchError> for Failure {
    fn from(why: SwitchError) -> Failure {
        match why {
            SwitchError::NoSuccessor(why) => why.into(),
            SwitchError::Raft(why) => why.into(),
            SwitchError::Refused(ref refusal) => Failure::Text(code_of(refusal), why.to_string()),
            SwitchError::Failed(text) => failed(text),
        }
    }
}

/// Refuses a field that is neither `true` nor `false`. RocketMQ reads anything but `true` as false. A typing error
/// could then carry out a change that was only to be shown.
pub(super) fn flag(request: &Frame, field: &str) -> Result<(), Failure> {
    let is_flag = |it: &str| it.eq_ignore_ascii_case("true") || it.eq_ignore_ascii_case("false");
    match request.ext.get(field).filter(|it| !is_flag(it)) {
        None => Ok(()),
        Some(other) => {
            let text = format!("field `{field}` is `{other}`: want true or false");
            Err(Failure::Text(response::CONTROLLER_INVALID_REQUEST, text))
        }
    }
}

fn failed(text: String) -> Failure {
    Failure::Text(response::CONTROLLER_ELECT_MASTER_FAILED, text)
}

impl Service {
    pub(super) async fn switchover(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        flag(request, "dryRun")?;
        let freeze = self.freeze_time(request)?;
        let request: SwitchoverRequest = request.header()?;
        let wanted = request.broker_id.filter(|id| id.get() >= 0);
        let set = self.set(&request.broker_name).await?;
        if let (Some(asked), Some(master)) = (request.master_broker_id, set.master)
            && asked != master
        {
            return Err(NoSuccessor::NotTheMaster { broker_set: set.name, asked, master }.into());
        }
        if request.dry_run.unwrap_or(false) {
            let plan = self.leader.successor(&set, wanted).await?;
            return Ok(Frame::response(response::SUCCESS).with_header(&planned(&set, &plan)));
        }
        // Only a master that is about to stop names itself.
        let reason = if request.master_broker_id.is_some() { Reason::Stopping } else { Reason::Operator };
        let done = match freeze {
            Some(ms) => self.step_down(&set, wanted, ms).await?,
            None => self.leader.switch_over(&set, wanted, reason).await?,
        };
        let header = SwitchoverResponse {
            master_epoch: done.summary.master_epoch,
            end_offset: Some(done.end),
            drain_mills: Some(done.drained_in_ms as i64),
            elect_mills: Some(done.elected_in_ms as i64),
            ..planned(&set, &done.plan)
        };
        Ok(Frame::response(response::SUCCESS).with_header(&header))
    }

    pub(super) async fn set(&self, broker_set: &str) -> Result<BrokerSet, Failure> {
        self.leader.set(broker_set.to_owned()).await?.ok_or_else(|| {
            let text = format!("no broker set {broker_set} is registered in this controller group");
            Failure::Text(response::CONTROLLER_BROKER_METADATA_NOT_EXIST, text)
        })
    }

    // ---- drain

    pub(super) async fn drain(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        flag(request, "drain")?;
        let request: DrainRequest = request.header()?;
        let targets = self.targets(&request).await?;
        let wanted = if request.drain { Drained::Yes } else { Drained::No };
        if request.drain {
            self.check_drains(&targets).await?;
        }
        let (mut text, mut failures) = (String::new(), 0);
        for (set, id) in targets {
            match self.drain_one(&set, id, wanted).await {
                Ok(line) => text += &line,
                Err(why) => {
                    failures += 1;
                    text += &format!("replica {id} of {}: {why}\n", set.name);
                }
            }
        }
        match failures {
            0 => Ok(Frame::response(response::SUCCESS).with_body(text)),
            _ => Err(failed(text.trim_end().to_owned())),
        }
    }

    /// Checks all drains before the first one begins, so that a host is not drained in part. Not all replicas of a set
    /// can be drained.
    async fn check_drains(&self, targets: &[(BrokerSet, BrokerId)]) -> Result<(), Failure> {
        let mut planned = BTreeMap::<&str, BrokerSet>::new();
        for (set, id) in targets {
            let after = planned.entry(&set.name).or_insert_with(|| set.clone());
            let name = set.name.clone();
            let ready = self.monitor.query(move |now, table| table.monitor.liveness.ready_spares(now, &name));
            after.spares = ready.await.unwrap_or_default();
            if !after.drained.contains(id) {
                after.check_drain(*id).map_err(|why| Failure::Text(code_of(&why), why.to_string()))?;
                after.drained.insert(*id);
            }
        }
        for set in planned.values().filter(|it| it.master.is_some_and(|id| it.drained.contains(&id))) {
            self.leader.successor(set, None).await.map_err(|why| failed(format!("nothing was changed: {why}")))?;
        }
        Ok(())
    }

    async fn targets(&self, request: &DrainRequest) -> Result<Vec<(BrokerSet, BrokerId)>, Failure> {
        let illegal = |text: &str| Failure::Text(response::CONTROLLER_INVALID_REQUEST, text.to_owned());
        match (&request.host, &request.broker_name, request.broker_id) {
            (Some(host), None, None) => {
                let (host, named) = (host.clone(), host.clone());
                let found = self.raft.read(move |all| {
                    let on_host = |set: &BrokerSet| set.on_host(&host).map(|id| (set.clone(), id)).collect::<Vec<_>>();
                    all.iter().flat_map(on_host).collect::<Vec<_>>()
                });
                match found.await? {
                    none if none.is_empty() => Err(illegal(&format!("no replica is registered at {named}"))),
                    found => Ok(found),
                }
            }
            (None, Some(broker_set), Some(id)) => {
                let set = self.set(broker_set).await?;
                match set.replicas.contains_key(&id) {
                    true => Ok(vec![(set, id)]),
                    false => Err(NoSuccessor::Unknown { broker_set: set.name, id }.into()),
                }
            }
            _ => Err(illegal("drain: want a host, or a broker set and the id of one of its replicas")),
        }
    }

    /// Drains one replica, or ends that. Marks it before its mastership moves, so that it is not elected again.
    async fn drain_one(&self, set: &BrokerSet, id: BrokerId, wanted: Drained) -> Result<String, Failure> {
        let (name, at_ms) = (&set.name, wall_ms());
        let outcome =
            self.leader.propose(RaftCommand::Drain(Drain { broker_set: name.clone(), id, wanted, at_ms })).await?;
        let before = match outcome {
            Outcome::Changed => "",
            Outcome::Unchanged => " already",
            Outcome::Refused(why) => return Err(Failure::Text(code_of(&why), why.to_string())),
            other => return Err(unexpected(&other)),
        };
        if wanted == Drained::No {
            return Ok(format!("replica {id} of {name}: not drained{before}\n"));
        }
        let set = self.set(name).await?;
        if set.master != Some(id) {
            return Ok(format!("replica {id} of {name}: drained{before}\n"));
        }
        let done = self.leader.switch_over(&set, None, Reason::Drain).await;
        let done = done.map_err(|why| failed(format!("drained, but it is still the master: {why}")))?;
        let (to, epoch) = (done.plan.to, done.summary.master_epoch);
        Ok(format!("replica {id} of {name}: drained{before}; {to} is master at epoch {epoch}\n"))
    }

    // ---- removal

    pub(super) async fn retire(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        flag(request, "retire")?;
        let RetireRequest { broker_name: broker_set, broker_id: id, retire } = request.header()?;
        let alive = self.leader.heard(&broker_set).await?;
        let wanted = if retire { Retired::Yes } else { Retired::No };
        let change = Retire { broker_set: broker_set.clone(), id, wanted, alive, at_ms: wall_ms() };
        let text = match (self.leader.propose(RaftCommand::Retire(change)).await?, wanted) {
            (Outcome::Changed, Retired::Yes) => {
                format!("replica {id} of {broker_set} is removed, and may not join again before `mqadmin addBroker`\n")
            }
            (Outcome::Unchanged, Retired::Yes) => format!("replica {id} of {broker_set} was removed already\n"),
            (Outcome::Changed, Retired::No) => {
                format!("replica {id} of {broker_set} may join again: start it, unless it runs\n")
            }
            (Outcome::Unchanged, Retired::No) => {
                format!("replica {id} of {broker_set} was not removed: nothing keeps it from joining\n")
            }
            (Outcome::Refused(why), _) => return Err(Failure::Text(code_of(&why), why.to_string())),
            (other, _) => return Err(unexpected(&other)),
        };
        Ok(Frame::response(response::SUCCESS).with_body(text))
    }

    // ---- pause

    pub(super) async fn pause(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let request: PauseRequest = request.header()?;
        if !(0..=LONGEST_PAUSE_MS).contains(&request.for_mills) {
            let text = format!("pause: forMills is {}: want 0 to {LONGEST_PAUSE_MS} (30 days)", request.for_mills);
            return Err(Failure::Text(response::CONTROLLER_INVALID_REQUEST, text));
        }
        let names = match request.broker_name {
            Some(name) => vec![self.set(&name).await?.name],
            None => self.raft.read(|all| all.iter().map(|it| it.name.clone()).collect::<Vec<_>>()).await?,
        };
        let at_ms = wall_ms();
        let until_ms = if request.for_mills == 0 { 0 } else { at_ms + request.for_mills };
        let mut text = String::new();
        for broker_set in names {
            let change = Pause { broker_set: broker_set.clone(), until_ms, at_ms };
            text += &match self.leader.propose(RaftCommand::Pause(change)).await? {
                Outcome::Changed if until_ms > 0 => {
                    format!("{broker_set}: no automatic election for {} s\n", request.for_mills / 1_000)
                }
                Outcome::Changed => format!("{broker_set}: elections go on\n"),
                Outcome::Unchanged => format!("{broker_set}: not paused\n"),
                Outcome::Refused(why) => format!("{broker_set}: {why}\n"),
                other => return Err(unexpected(&other)),
            };
        }
        Ok(Frame::response(response::SUCCESS).with_body(text))
    }
}

/// What an operator wants to know before a switchover.
fn planned(set: &BrokerSet, plan: &Successor) -> SwitchoverResponse {
    SwitchoverResponse {
        old_master_broker_id: plan.from,
        master_broker_id: plan.to,
        master_address: set.replicas.get(&plan.to).map(|it| it.address.clone()).unwrap_or_default(),
        master_epoch: set.master_epoch,
        lag: plan.lag,
        lacks_files: plan.lacks_files.then_some(true),
        in_sync_others: plan.in_sync_others as i32,
        min_in_sync_replicas: set.minimum() as i32,
        ..Default::default()
    }
}
