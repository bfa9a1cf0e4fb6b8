//! Notices a second group of the same name beside a controller that has begun a group alone.
//!
//! After `restore` and `force-new-cluster` one controller is a majority. The others in its file may be one too: empty
//! ones that have started first, restored ones, or those of the old group. Brokers would obey both groups, and each
//! would elect by its own SyncStateSets (S1, S7).

use super::peer_check::ask;
use super::{DataDirectory, Identity, PeerConnector, Raft};
use database::Engine;
use node::log_limiter::LogLimiter;
use node::task::join_all;
use proto::raft_transport::IdentifyRequest;
use std::path::PathBuf;
use std::time::Duration;

/// Time between two looks of a running controller.
const PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error(
    "the controllers at {0} lead another group of this name, and with two groups acknowledged messages may be lost. \
     Follow `Two groups` in docs/CONTROLLER.md at once"
)]
pub(crate) struct SecondGroup(String);

pub(crate) struct SecondGroupCheck {
    question: IdentifyRequest,
    others: Vec<String>,
    connector: PeerConnector,
}

impl SecondGroupCheck {
    /// `None` unless `restore` or `force-new-cluster` has written the directory. `others` are addresses from the file.
    pub(crate) async fn new(
        engine: &'static dyn Engine,
        directory: PathBuf,
        others: Vec<String>,
        connector: PeerConnector,
    ) -> Option<SecondGroupCheck> {
        let found = tokio::task::spawn_blocking(move || DataDirectory::peek_identity(engine, &directory)).await.ok()?;
        let own = found.filter(Identity::has_begun_new_group)?;
        let question = IdentifyRequest { group: own.group, founders: own.peers, ..Default::default() };
        Some(SecondGroupCheck { question, others, connector })
    }

    /// Fails if enough controllers of another group answer to elect a leader. Takes a second at most.
    pub(crate) async fn run(&self) -> Result<(), SecondGroup> {
        let answers = join_all(self.others.iter().map(|it| ask(&self.connector, it, self.question.clone()))).await;
        let quorums = answers.into_iter().map(|it| it.map_or(0, |it| it.other_quorum as usize));
        let (addresses, quorums): (Vec<&str>, Vec<usize>) =
            self.others.iter().map(String::as_str).zip(quorums).filter(|it| it.1 > 0).unzip();
        let can_lead = quorums.iter().any(|it| *it <= addresses.len());
        if can_lead { Err(SecondGroup(addresses.join(", "))) } else { Ok(()) }
    }

    /// Logs a second group until this one is complete. The controller goes on, because it was there first.
    pub(crate) async fn repeat(self, raft: Raft) {
        static ERRORS: LogLimiter = LogLimiter::new();
        while raft.members().voters() + raft.members().observers().count() <= self.others.len() {
            tokio::time::sleep(PERIOD).await;
            if let Err(SecondGroup(addresses)) = self.run().await {
                let advice = "stop them at once, and follow `Two groups` in docs/CONTROLLER.md";
                ERRORS
                    .log(|_| tracing::error!(addresses, advice, "other controllers lead a second group of this name"));
            }
        }
    }
}
