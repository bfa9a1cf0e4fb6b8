//! BATON_DECLARE (31013): masters read and change the declaration of their cluster.

use super::{BrokerRequests, Failure, json};
use crate::leader::LeaderEnvironment;
use crate::replicas::{Declaration, Declare, RaftCommand};
use node::clock::wall_ms;
use proto::Millis;
use proto::body::{DECLARATION_BATCH, DeclarationPage, DeclareAction, DeclareRequest, OpaqueEntry};
use proto::code::response;
use proto::remoting::Frame;

/// Entries of one cluster, with those that stand for something deleted. Each controller has all in memory.
const MOST_ENTRIES: usize = 1_000_000;
const LONGEST_WAIT: Millis = 2_000;

impl<E: LeaderEnvironment> BrokerRequests<'_, E> {
    pub(super) async fn declare(&self, request: &Frame) -> Result<Frame, Failure> {
        let request = serde_json::from_slice(&request.body).map_err(|error| invalid(format!("the body: {error}")))?;
        let DeclareRequest { broker_name, boot_id, after, action } = request;
        // The set's registration names the cluster, so that no broker reaches the declaration of another one.
        let Some((cluster, mut declaration)) = self.leader.declaration_for(broker_name, boot_id).await? else {
            let text = "this process has not registered with these controllers".to_owned();
            return Err(Failure::Text(response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED, text));
        };
        let page = match action {
            DeclareAction::Wait(wait) => {
                let cursor = self.leader.declared_after(cluster, after, wait.min(LONGEST_WAIT)).await?;
                DeclarationPage { cursor, ..Default::default() }
            }
            DeclareAction::Exchange(entries) => {
                if !entries.is_empty() {
                    check_limits(&declaration, &entries)?;
                    let declare = Declare { cluster: cluster.clone(), entries, at_ms: wall_ms() };
                    self.leader.propose(RaftCommand::Declare(declare)).await?;
                    declaration = self.leader.declaration(cluster).await?;
                }
                declaration.page(after)
            }
        };
        Ok(Frame::response(response::SUCCESS).with_body(json(&page)))
    }
}

fn check_limits(declaration: &Declaration, entries: &[OpaqueEntry]) -> Result<(), Failure> {
    let bytes: usize = entries.iter().map(OpaqueEntry::bytes).sum();
    if bytes > DECLARATION_BATCH {
        return Err(invalid(format!("entries of {bytes} bytes: want at most {DECLARATION_BATCH}")));
    }
    if declaration.count() >= MOST_ENTRIES && entries.iter().any(|entry| declaration.get(&entry.key).is_none()) {
        return Err(invalid(format!("the cluster has used {MOST_ENTRIES} names of topics, groups and users")));
    }
    Ok(())
}

fn invalid(why: String) -> Failure {
    Failure::Text(response::CONTROLLER_INVALID_REQUEST, why)
}
