//! Operators' requests about the controllers themselves (31020): their roles, the leadership, and the list.

use super::{Failure, Service};
use crate::raft::MembershipRequest;
use proto::code::response;
use proto::header::BatonControllersRequest;
use proto::remoting::Frame;

impl Service {
    pub(super) async fn controllers(&self, command: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let request: BatonControllersRequest = command.header()?;
        let refuse = |text: String| Failure::Text(response::CONTROLLER_INVALID_REQUEST, text);
        let missing = |field| refuse(format!("{}: {field} is missing", request.action));
        let name = || request.controller_id.clone().ok_or_else(|| missing("controllerId"));
        let address = || request.controller_address.clone().ok_or_else(|| missing("controllerAddress"));
        let ask = match request.action.as_str() {
            "list" => None,
            "version" => return self.show_version().await,
            "raise" => return self.raise_version().await,
            "freeze" => return self.freeze(command).await,
            "add" => Some(MembershipRequest::Add { address: address()?, name: name()? }),
            "observe" => Some(MembershipRequest::AddObserver { address: address()?, name: name()? }),
            "promote" => Some(MembershipRequest::Promote { name: name()? }),
            "demote" => Some(MembershipRequest::Demote { name: name()? }),
            "remove" => Some(MembershipRequest::Remove { name: name()? }),
            "transfer" => Some(MembershipRequest::Transfer { name: name()? }),
            other => {
                let known = "add, remove, transfer, list, observe, promote, demote, freeze, version or raise";
                return Err(refuse(format!("action `{other}`: want {known}")));
            }
        };
        if let Some(ask) = ask {
            // A controller that has lost its disk has two Raft ids until it has caught up. Each is removed by itself.
            let changes = match &ask {
                MembershipRequest::Remove { name } => self.raft.members().ids_of(name).count().max(1),
                _ => 1,
            };
            for _ in 0..changes {
                self.raft.ask(ask.clone()).await?.map_err(|why| refuse(why.to_string()))?;
            }
        }
        Ok(Frame::response(response::SUCCESS).with_body(self.list_controllers()))
    }

    /// The members as the leader sees them, one per line.
    fn list_controllers(&self) -> String {
        let leader = self.raft.leadership().borrow().leader;
        let line = |(id, it): (&u64, &crate::raft::Member)| {
            let role = if leader == Some(*id) { "leader".to_owned() } else { format!("{:?}", it.role).to_lowercase() };
            let mark = if self.raft.is_silent(*id) { "\tnot heard" } else { "" };
            let release = self.raft.versions.release_of(*id).filter(|_| mark.is_empty());
            let release = release.map(|it| format!("\t{it}")).unwrap_or_default();
            format!("{}\t{}\t{role}\traft id {id}{mark}{release}\n", it.name, it.address)
        };
        self.raft.members().members.iter().map(line).collect()
    }
}
