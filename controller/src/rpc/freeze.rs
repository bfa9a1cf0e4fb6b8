//! Freezes and thaws a replica (31020), and freezes a master that steps down (31004 with `forMills`).

use super::planned::LONGEST_PAUSE_MS;
use super::{Failure, Service, code_of};
use crate::leader::Switched;
use crate::leader::planned_change::{Reason, SwitchError};
use crate::replicas::{BrokerSet, Freeze, NoSuccessor, Outcome, RaftCommand};
use node::clock::wall_ms;
use proto::BrokerId;
use proto::code::response;
use proto::remoting::Frame;

impl Service {
    /// For how many milliseconds the request freezes a replica, if it does.
    pub(super) fn freeze_time(&self, request: &Frame) -> Result<Option<i64>, Failure> {
        let Some(text) = request.ext.get("forMills") else { return Ok(None) };
        text.parse().ok().filter(|it| (0..=LONGEST_PAUSE_MS).contains(it)).map(Some).ok_or_else(|| {
            let text = format!("freeze: forMills is `{text}`: want 0 to {LONGEST_PAUSE_MS} (30 days)");
            Failure::Text(response::CONTROLLER_INVALID_REQUEST, text)
        })
    }

    pub(super) async fn freeze(&self, request: &Frame) -> Result<Frame, Failure> {
        let id = request.ext.get("brokerId").and_then(|it| it.parse::<BrokerId>().ok());
        let (Some(name), Some(id), Some(ms)) = (request.ext.get("brokerName"), id, self.freeze_time(request)?) else {
            let text = "freeze: want brokerName, a number as brokerId, and forMills";
            return Err(Failure::Text(response::CONTROLLER_INVALID_REQUEST, text.to_owned()));
        };
        let set = self.set(name).await?;
        if !set.replicas.contains_key(&id) {
            return Err(NoSuccessor::Unknown { broker_set: set.name, id }.into());
        }
        self.freeze_until(&set, id, if ms == 0 { 0 } else { wall_ms() + ms }).await?;
        let state = match ms {
            0 => "not frozen".to_owned(),
            _ if set.master == Some(id) => format!("frozen for {} s, but master until a switchover", ms / 1_000),
            _ => format!("frozen for {} s", ms / 1_000),
        };
        Ok(Frame::response(response::SUCCESS).with_body(format!("replica {id} of {name}: {state}\n")))
    }

    /// Freezes the master before its mastership moves, so that no later leader finds it replaced and not frozen.
    pub(super) async fn step_down(
        &self,
        set: &BrokerSet,
        wanted: Option<BrokerId>,
        for_ms: i64,
    ) -> Result<Switched, Failure> {
        let master = self.leader.successor(set, wanted).await?.from;
        self.freeze_until(set, master, wall_ms() + for_ms).await?;
        let done = self.leader.switch_over(set, wanted, Reason::Operator).await;
        // After an error of Raft the mastership may have moved.
        if !matches!(done, Ok(_) | Err(SwitchError::Raft(_))) {
            self.freeze_until(set, master, set.frozen.get(&master).copied().unwrap_or(0)).await?;
        }
        Ok(done?)
    }

    async fn freeze_until(&self, set: &BrokerSet, id: BrokerId, until_ms: i64) -> Result<(), Failure> {
        let change = Freeze { broker_set: set.name.clone(), id, until_ms, at_ms: wall_ms() };
        match self.leader.propose(RaftCommand::Freeze(change)).await? {
            Outcome::Refused(why) => Err(Failure::Text(code_of(&why), why.to_string())),
            _ => Ok(()),
        }
    }
}
