//! Checks that another controller is who it says, before its messages are believed. Also checks whether our own log has
//! lost entries, if another controller reports that.
//!
//! ```text
//! a caller ──hello: Raft id 4, directory D──▶ us ──who is 4?──▶ members that we know ──▶ n3 at h3
//!                                            us ──are you 4 with directory D?──▶ h3 ──▶ yes
//! ```
//! This controller connects only to addresses from its own file and of members, never to one that a caller names. It
//! recognizes a controller that it has heard before by its directory, a number that only members are told.

#![expect(clippy::disallowed_types, reason = "the simulation does not run this")]

use super::peer_connector::{self, PeerConnector};
use super::thread::Recognition;
use super::{Hello, Identity, LogLoss, Raft};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::raft_transport::{IdentifyAnswer, IdentifyRequest};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::Mutex;
use tonic::{Request, Status};

/// How long a controller may take to answer. A live one answers from memory.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for the other members, once one has answered that it knows no such controller.
const LATE_ANSWERS: Duration = Duration::from_millis(200);
/// The pause before the others are asked again about a loss that none of them has confirmed.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct PeerCheck {
    group: String,
    own_id: u64,
    raft: Raft,
    connector: PeerConnector,
    /// The other controllers that this one's file names.
    named: Vec<String>,
    /// The members are asked about one unknown controller at a time, in order of arrival.
    turn: Mutex<()>,
}

impl PeerCheck {
    pub(super) fn new(identity: &Identity, raft: Raft, connector: PeerConnector, named: Vec<String>) -> PeerCheck {
        let (group, own_id) = (identity.group.clone(), identity.raft_id());
        PeerCheck { group, own_id, raft, connector, named, turn: Mutex::new(()) }
    }

    /// Checks a controller that opens a stream. Returns its own hello if it is known, else with what the members know
    /// of it. Fails if it is not the controller that it claims to be, or if that cannot be checked now.
    pub(super) async fn verify(&self, hello: Hello) -> Result<Hello, Status> {
        let unavailable = |e: super::RaftError| Status::unavailable(e.to_string());
        let known = self.raft.recognize(hello.from, hello.directory).await.map_err(unavailable)?;
        let Recognition::New { address } = known else { return Ok(hello) };
        let hello = match address {
            Some(address) => Hello { address, ..hello },
            None => self.named_by_members(hello).await?,
        };
        let asked = self.question(hello.from, hello.directory);
        match ask(&self.connector, &hello.address, asked).await {
            Some(it) if it.own => Ok(hello),
            Some(_) => Err(Status::permission_denied(format!(
                "the controller at {} says that it is not the one that speaks here as Raft id {}",
                hello.address, hello.from
            ))),
            // The controller may only just have been started.
            None => Err(Status::unavailable(format!("{} does not answer who it is", hello.address))),
        }
    }

    async fn named_by_members(&self, hello: Hello) -> Result<Hello, Status> {
        let _turn = self.turn.lock().await;
        let mut answers = self.ask_all(self.question(hello.from, 0), None);
        let mut wait = TIMEOUT;
        while let Ok(Some(answer)) = tokio::time::timeout(wait, answers.next()).await {
            match answer {
                Some(IdentifyAnswer { name, address, .. }) if !address.is_empty() => {
                    return Ok(Hello { name, address, ..hello });
                }
                // Other members may know more, but those that are down must not cause a long wait.
                Some(_) => wait = LATE_ANSWERS,
                None => {}
            }
        }
        let text = format!(
            "no member that answers knows a controller with Raft id {}. If it is one, name it in \
             controllerDLegerPeers of the refusing controller, and restart that",
            hello.from
        );
        Err(Status::unavailable(text))
    }

    fn question(&self, raft_id: u64, directory: u64) -> IdentifyRequest {
        IdentifyRequest { group: self.group.clone(), raft_id, directory, founders: Vec::new() }
    }

    /// Asks all other controllers at once, except the member `but`.
    fn ask_all(
        &self,
        question: IdentifyRequest,
        but: Option<u64>,
    ) -> FuturesUnordered<impl Future<Output = Option<IdentifyAnswer>> + use<'_>> {
        let members = self.raft.members();
        let skipped = but.and_then(|it| members.get(it)).map(|it| it.address.clone());
        let members = members.members.into_iter().filter(|it| it.0 != self.own_id).map(|it| it.1.address);
        let addresses = self.named.iter().cloned().chain(members).filter(|it| Some(it) != skipped.as_ref());
        let asked = |address: String| {
            let question = question.clone();
            async move { ask(&self.connector, &address, question).await }
        };
        addresses.collect::<BTreeSet<_>>().into_iter().map(asked).collect()
    }

    /// Whether another member knows that the log is committed up to where the loss was reported.
    async fn is_confirmed(&self, loss: &LogLoss) -> bool {
        let mut answers = self.ask_all(self.question(loss.reported_by, 0), Some(loss.reported_by));
        while let Some(answer) = answers.next().await {
            if answer.is_some_and(|it| it.committed >= loss.commit) {
                return true;
            }
        }
        false
    }

    /// Ends this controller if its own log has lost acknowledged entries. One member has to report that, and another
    /// one has to confirm it.
    pub(super) async fn confirm_log_losses(self) {
        let mut reports = self.raft.suspected_log_loss();
        while reports.changed().await.is_ok() {
            loop {
                let Some(loss) = reports.borrow_and_update().clone() else { break };
                if self.is_confirmed(&loss).await {
                    return self.raft.fail(loss.why).await;
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Whether a controller at one of these addresses belongs to a group that others have founded than `founder` names.
/// That is so after `force-new-cluster` and `restore`. A second group of the same name would elect a second master.
pub(crate) async fn is_founded(founder: &Identity, addresses: &[String], connector: &PeerConnector) -> bool {
    let question =
        IdentifyRequest { group: founder.group.clone(), founders: founder.peers.clone(), ..Default::default() };
    let answers: FuturesUnordered<_> = addresses.iter().map(|it| ask(connector, it, question.clone())).collect();
    answers.any(async |it| it.is_some_and(|it| it.is_founded)).await
}

pub(super) async fn ask(connector: &PeerConnector, address: &str, question: IdentifyRequest) -> Option<IdentifyAnswer> {
    let asked = async {
        let mut client = connector.open(address, peer_connector::ANY).await.ok()?;
        client.identify(Request::new(question)).await.ok().map(tonic::Response::into_inner)
    };
    tokio::time::timeout(TIMEOUT, asked).await.ok().flatten()
}

/// This controller's answer to the question who has a Raft id.
pub(super) fn answer(identity: &Identity, raft: &Raft, asked: &IdentifyRequest) -> IdentifyAnswer {
    let own = (asked.raft_id, asked.directory) == (identity.raft_id(), identity.directory);
    let committed = raft.metrics.committed_index.load(std::sync::atomic::Ordering::Relaxed);
    let member = raft.members().get(asked.raft_id).cloned();
    let (name, address) = member.map(|it| (it.name, it.address)).unwrap_or_default();
    let has_past = committed > 0 || identity.joined_as.is_some();
    let is_other = !asked.founders.is_empty() && asked.founders != identity.peers;
    let quorum = if raft.leadership().borrow().leader.is_some() { 1 } else { raft.members().voters() as u32 / 2 + 1 };
    let other_quorum = if is_other { quorum } else { 0 };
    IdentifyAnswer { own, name, address, committed, is_founded: has_past && is_other, other_quorum }
}
