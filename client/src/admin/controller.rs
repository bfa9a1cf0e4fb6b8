//! Requests to controllers.

use super::{Admin, AdminError, Result, bad_header, parse};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::body::{BrokerReplicasInfo, ElectMasterResponseBody, HistoryLine};
use proto::code::{request, response};
use proto::header::{
    BatonControllersRequest, BatonExplainRequest, BatonHistoryRequest, CleanBrokerDataRequest, ElectMasterRequest,
    ElectMasterResponse, GetMetadataInfoResponse,
};
use proto::remoting::Frame;

/// The result of an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Elected {
    pub header: ElectMasterResponse,
    pub body: ElectMasterResponseBody,
}

/// Whether a replica that may lack acknowledged messages may replace a live master. RocketMQ's controllers do not know
/// this option (`unclean`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Refused,
    Accepted,
}

impl Admin {
    /// CONTROLLER_GET_METADATA_INFO (1005): returns what this controller knows of its group.
    pub async fn controller_metadata(&self, controller: &str) -> Result<GetMetadataInfoResponse> {
        let told = self.header(controller, Frame::request(request::CONTROLLER_GET_METADATA_INFO)).await;
        told.map_err(|error| match error.code() {
            Some(response::REQUEST_CODE_NOT_SUPPORTED) => AdminError::NoController { address: controller.to_owned() },
            _ => error,
        })
    }

    /// Returns an address at which the controller leader answers. `controllers` has the form `a:1;b:1`, and all of them
    /// are asked at once.
    ///
    /// A leader among them is returned by the address that the caller gave. The address by which the controllers know
    /// it may not be reachable from this host.
    ///
    /// # Errors
    /// [`AdminError::NoLeader`] if none leads, [`AdminError::LeaderOutOfReach`] if they name another one that
    /// does not answer, or why their leader or the last of them did not answer.
    pub async fn controller_leader(&self, controllers: &str) -> Result<String> {
        let given = crate::nameservers(controllers);
        let ask = async |address: &String| (address.clone(), self.controller_metadata(address).await);
        let mut answers: FuturesUnordered<_> = given.iter().map(ask).collect();
        let (mut named, mut failures) = (None, Vec::new());
        while let Some((address, answer)) = answers.next().await {
            match answer {
                // The others need not answer any more: one of them may be frozen.
                Ok(it) if it.is_leader => return Ok(address),
                Ok(it) => named = it.controller_leader_address.filter(|it| !it.is_empty()).or(named),
                Err(e) => failures.push((address, e)),
            }
        }
        // Only the leader's own word counts, because followers may name one that has restarted.
        let failure = match named {
            Some(leader) if !given.contains(&leader) => return self.reached(controllers, leader).await,
            Some(leader) => failures.into_iter().find(|it| it.0 == leader),
            None if failures.len() == given.len() => failures.pop(),
            None => None,
        };
        Err(failure.map_or_else(|| AdminError::NoLeader { addresses: controllers.to_owned() }, |it| it.1))
    }

    /// Returns the leader's own address if it answers there, and still leads.
    async fn reached(&self, controllers: &str, leader: String) -> Result<String> {
        match self.controller_metadata(&leader).await {
            Ok(it) if it.is_leader => Ok(leader),
            Ok(_) => Err(AdminError::NoLeader { addresses: controllers.to_owned() }),
            Err(e) => {
                let (addresses, why) = (controllers.to_owned(), e.to_string());
                Err(AdminError::LeaderOutOfReach { addresses, leader, why })
            }
        }
    }

    /// CONTROLLER_GET_SYNC_STATE_DATA (1006), to the leader: returns the replicas of these broker sets.
    pub async fn sync_state_data(&self, leader: &str, broker_names: &[String]) -> Result<BrokerReplicasInfo> {
        let body = proto::json::to_vec(&broker_names);
        self.body(leader, Frame::request(request::CONTROLLER_GET_SYNC_STATE_DATA).with_body(body)).await
    }

    /// CONTROLLER_ELECT_MASTER (1002), to the leader: elects a master.
    pub async fn elect_master(&self, leader: &str, election: &ElectMasterRequest, loss: Loss) -> Result<Elected> {
        let code = request::CONTROLLER_ELECT_MASTER;
        let mut asked = Frame::request(code).with_header(election);
        if loss == Loss::Accepted {
            asked = asked.with_ext("unclean", true);
        }
        let answer = self.succeed(leader, asked).await?;
        let header = answer.header().map_err(|e| bad_header(e, leader, code))?;
        let body = if answer.body.is_empty() { Default::default() } else { parse(&answer, leader, code)? };
        Ok(Elected { header, body })
    }

    /// CLEAN_BROKER_DATA (1011), to the leader: removes replicas or a whole broker set.
    pub async fn clean_broker_data(&self, leader: &str, what: &CleanBrokerDataRequest) -> Result<()> {
        self.succeed(leader, Frame::request(request::CLEAN_BROKER_DATA).with_header(what)).await.map(|_| ())
    }

    /// BATON_HISTORY (31010), to the leader: returns the newest `most` events of a set, the oldest first.
    pub async fn history(&self, leader: &str, broker_name: &str, most: Option<i64>) -> Result<Vec<HistoryLine>> {
        let header = BatonHistoryRequest { broker_name: broker_name.to_owned(), most };
        self.body(leader, Frame::request(request::BATON_HISTORY).with_header(&header)).await
    }

    /// BATON_EXPLAIN (31011), to the leader: explains why a set has its present master, or had one at `at_mills`, in
    /// milliseconds since 1970.
    pub async fn explain(&self, leader: &str, broker_name: &str, at_mills: Option<i64>) -> Result<String> {
        let header = BatonExplainRequest { broker_name: broker_name.to_owned(), at_mills };
        let answer = self.succeed(leader, Frame::request(request::BATON_EXPLAIN).with_header(&header)).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// BATON_CONTROLLERS (31020): adds or removes a controller, or transfers the leadership. Returns a line for each
    /// controller.
    pub async fn change_controllers(&self, leader: &str, what: &BatonControllersRequest) -> Result<String> {
        let answer = self.succeed(leader, Frame::request(request::BATON_CONTROLLERS).with_header(what)).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// GET_CONTROLLER_CONFIG (1010): returns `key=value` lines.
    pub async fn controller_config(&self, controller: &str) -> Result<String> {
        let answer = self.succeed(controller, Frame::request(request::GET_CONTROLLER_CONFIG)).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }
}
