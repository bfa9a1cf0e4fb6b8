//! Shows the format version with the release of each process, and raises it (31020).

use super::{Failure, Service};
use crate::leader::Participant;
use crate::replicas::RaftCommand;
use proto::code::response;
use proto::release::{FormatVersion, NEWEST_FORMAT};
use proto::remoting::Frame;

/// So many processes are named that keep the version from rising.
const MOST_NAMED: usize = 10;

impl Service {
    /// The version, and a line for each process.
    pub(super) async fn show_version(&self) -> Result<Frame, Failure> {
        let mut text = format!("format version {}\n", self.raft.read(|it| it.version()).await?);
        for Participant { name, release } in self.processes().await? {
            text += &format!("{name}\t{}\n", release.map_or("not heard".to_owned(), |it| it.to_string()));
        }
        Ok(Frame::response(response::SUCCESS).with_body(text))
    }

    /// Raises the version to the newest one that this controller knows, if all other processes know it too.
    pub(super) async fn raise_version(&self) -> Result<Frame, Failure> {
        if self.raft.read(|it| it.version()).await? < NEWEST_FORMAT {
            let checked = check_raise(NEWEST_FORMAT, &self.processes().await?);
            checked.map_err(|why| Failure::Text(response::CONTROLLER_INVALID_REQUEST, why))?;
            self.leader.propose(RaftCommand::RaiseVersion { to: NEWEST_FORMAT }).await?;
        }
        self.show_version().await
    }

    async fn processes(&self) -> Result<Vec<Participant>, Failure> {
        let replicas = self.monitor.query_all(|now, table| Participant::replicas(now, &table.monitor.liveness));
        let replicas = replicas.await.ok_or(crate::raft::RaftError::Stopped)?;
        Ok(self.leader.controllers().into_iter().chain(replicas).collect())
    }
}

fn check_raise(to: FormatVersion, processes: &[Participant]) -> Result<(), String> {
    let obstacle = |Participant { name, release }: &Participant| match release {
        None => Some(format!("{name} is not heard")),
        Some(it) => it.check(to).is_err().then(|| format!("{name} has {it}")),
    };
    let obstacles: Vec<_> = processes.iter().filter_map(obstacle).take(MOST_NAMED).collect();
    if obstacles.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the format version stays, because not every process is known to support {to}: {}. Start each of them with a \
         release that does, or remove it",
        obstacles.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::release::Release;

    #[test]
    fn the_version_rises_only_if_every_process_is_heard_and_knows_it() {
        let process = |name: &str, release| Participant { name: name.to_owned(), release };
        let all = [
            process("n0", Some(Release::own())),
            process("n1", None),
            process("r1", Some(Release::reported(1, 4, "0.1.0"))),
        ];
        assert_eq!(check_raise(NEWEST_FORMAT, &all[..1]), Ok(()));
        let why = check_raise(NEWEST_FORMAT, &all).unwrap_err();
        assert!(why.contains(": n1 is not heard; r1 has build 0.1.0, formats 1 to 4. Start"), "{why}");
    }
}
