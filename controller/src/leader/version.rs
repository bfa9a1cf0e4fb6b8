//! Who keeps the format version from rising, and the two cases in which it rises above the lowest one without an
//! operator's order: controllers that begin empty, and controllers that have forgotten a raise.

use super::{Leader, LeaderEnvironment};
use crate::liveness::Liveness;
use crate::raft::RaftError;
use crate::replicas::{RaftCommand, Replicas};
use proto::Millis;
use proto::release::{FormatVersion, NEWEST_FORMAT, Release};
use tracing::warn;

/// Time between two looks whether all participants are heard.
const LOOK_AGAIN_MS: Millis = 100;

/// A controller, or one of Baton's replicas.
pub struct Participant {
    pub name: String,
    /// `None` if the leader does not hear it.
    pub release: Option<Release>,
}

impl Participant {
    pub(crate) fn replicas(now: Millis, liveness: &Liveness) -> Vec<Participant> {
        let mut replicas = Vec::new();
        for (set, statuses) in liveness.sets() {
            for (id, replica) in set.replicas.iter().filter(|(_, replica)| replica.is_baton()) {
                let is_alive = liveness.is_alive(now, &set.name, *id);
                let status = statuses.get(id).filter(|status| status.connection.is_some() && is_alive);
                let name = format!("replica {id} of {} ({})", set.name, replica.address);
                replicas.push(Participant { name, release: status.and_then(|status| status.release.clone()) });
            }
        }
        replicas
    }
}

/// Whether the participants know a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Support {
    All,
    /// All that are heard do.
    Open,
    Lacking,
}

fn support(format: FormatVersion, participants: &[Participant]) -> Support {
    let releases = || participants.iter().filter_map(|participant| participant.release.as_ref());
    if releases().any(|release| release.check(format).is_err()) {
        Support::Lacking
    } else if releases().count() < participants.len() {
        Support::Open
    } else {
        Support::All
    }
}

impl<E: LeaderEnvironment> Leader<E> {
    /// The format that all processes have to know.
    pub async fn version(&self) -> Result<FormatVersion, RaftError> {
        self.env.read(Replicas::version).await
    }

    pub(crate) fn controllers(&self) -> Vec<Participant> {
        self.env.controllers()
    }

    /// Gives empty controllers the newest version that all processes allow which they hear. A replica applies for its
    /// id, and allows `founders_limit`.
    ///
    /// This waits for no controller that is still missing, because the cluster would meanwhile archive its messages in
    /// plain text. If that controller is of an older release, it is refused, and has nothing to lose.
    pub(crate) async fn choose_first_version(&self, founders_limit: Option<FormatVersion>) -> Result<(), RaftError> {
        if !self.env.read(Replicas::is_blank).await? {
            return Ok(());
        }
        // Controllers that have lost their disks are empty too, but hear the replicas of their cluster.
        let others_limit = self.env.query(|now, monitor| monitor.liveness.version_limit_of_unregistered(now)).await?;
        let releases = self.controllers().into_iter().filter_map(|controller| controller.release);
        let limits = releases.map(|release| release.newest_format).chain(founders_limit).chain(others_limit);
        let to = limits.fold(NEWEST_FORMAT, FormatVersion::min);
        if self.version().await? < to {
            self.propose(RaftCommand::RaiseVersion { to }).await?;
        }
        Ok(())
    }

    /// Raises the version before it returns if all participants are heard, and otherwise later in this term. A
    /// participant that does not know the format ends the attempt, so that its upgrade raises nothing.
    pub(crate) async fn raise_when_all_are_heard(&self, to: FormatVersion) -> Result<(), RaftError> {
        let term = self.term()?;
        if self.try_raise(to).await? == Support::Open {
            self.env.spawn(self.clone().raise_later(to, term));
        }
        Ok(())
    }

    async fn raise_later(self, to: FormatVersion, term: u64) {
        while self.term().is_ok_and(|current| current == term) {
            match self.try_raise(to).await {
                Ok(Support::All) => return,
                Ok(Support::Lacking) => break,
                Ok(Support::Open) | Err(_) => self.env.sleep(LOOK_AGAIN_MS).await,
            }
        }
        let advice = "run `mqadmin raiseFormatVersion` when all controllers and replicas run this release";
        warn!(to, advice, "the format version was not raised");
    }

    async fn try_raise(&self, to: FormatVersion) -> Result<Support, RaftError> {
        if self.version().await? >= to {
            return Ok(Support::All);
        }
        let mut participants = self.env.query(|now, monitor| Participant::replicas(now, &monitor.liveness)).await?;
        participants.extend(self.controllers());
        let support = support(to, &participants);
        if support == Support::All {
            self.propose(RaftCommand::RaiseVersion { to }).await?;
        }
        Ok(support)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_participant_is_awaited_unless_another_one_is_too_old() {
        let participant = |newest: Option<FormatVersion>| Participant {
            name: String::new(),
            release: newest.map(|newest| Release::reported(1, newest, "")),
        };
        assert_eq!(support(4, &[Some(4), Some(5)].map(participant)), Support::All);
        assert_eq!(support(4, &[Some(4), None].map(participant)), Support::Open);
        assert_eq!(support(4, &[Some(4), None, Some(3)].map(participant)), Support::Lacking);
    }
}
