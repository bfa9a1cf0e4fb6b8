//! Refuses unsigned requests that change routes or settings, if there is a secret. A peer that could
//! register a broker could make clients send to it.
//!
//! Trusted hosts read without a signature, because clients look up routes. With `authenticationEnabled` only users of
//! the brokers may do that, and their super users may administer their own clusters. Brokers always need the secret.

use crate::on_demand;
use crate::registry::Registry;
use crate::users::{Scope, Users, refusal};
use auth::{Principal, Refusal, audit, only_reads};
use node::access::Access;
use node::remoting::{Client, Connection, Handler, Reply};
use proto::code::request::*;
use proto::code::response;
use proto::network::FOR_STRANGER;
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;

const CLUSTER: &str = "clusterName";

/// Passes requests on to the registry, unless they need a signature and have no valid one.
#[derive(Clone)]
pub(crate) struct Guard {
    pub access: Arc<Access>,
    /// `None`: all trusted hosts may read.
    pub users: Option<Arc<Users>>,
    pub registry: Registry,
    /// Asks brokers for the topics of [`on_demand`].
    pub creates_topics: Option<Client>,
}

type Admission = Result<(Principal, Scope), Denial>;

enum Denial {
    /// The request is refused, or asks for a challenge.
    Answer(Frame),
    /// The users refuse it, as far as this nameserver knows them.
    ByUsers(Refusal),
}

impl From<Frame> for Denial {
    fn from(answer: Frame) -> Denial {
        Denial::Answer(answer)
    }
}

impl Handler for Guard {
    fn handle(&self, connection: &Arc<Connection>, request: Frame) -> Reply {
        if request.code == BATON_CHANGE_SECRET {
            return audit::change_secret(&self.access, connection, request);
        }
        match (self.admit(connection, &request), &self.users) {
            // A user, a password or a right works here as soon as the command that gave it has returned.
            (Err(Denial::ByUsers(why)), Some(users)) if !matches!(why, Refusal::NoName | Refusal::Undecodable) => {
                let (guard, users, connection) = (self.clone(), users.clone(), connection.clone());
                Reply::Later(Box::pin(async move {
                    users.refresh().await;
                    answer(guard.reply(guard.admit(&connection, &request), &connection, request)).await
                }))
            }
            (admission, _) => self.reply(admission, connection, request),
        }
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.registry.closed(connection);
    }
}

impl Guard {
    fn reply(&self, admission: Admission, connection: &Arc<Connection>, request: Frame) -> Reply {
        let answer = match admission {
            Ok((principal, scope)) => {
                return audit::admitted(connection, request, &principal, |it| self.execute(connection, it, scope));
            }
            Err(Denial::Answer(answer)) => answer,
            Err(Denial::ByUsers(why)) => refusal(connection, &request, &why),
        };
        audit::refused(connection, request, |_| Reply::Now(answer))
    }

    fn admit(&self, connection: &Connection, request: &Frame) -> Admission {
        let admitted = match &self.users {
            Some(_) if request.code == BATON_CHALLENGE && !self.access.knows(request) => {
                let why = "this access key is not the brokers': sign each request as RocketMQ's clients do";
                Err(Frame::error(response::NO_PERMISSION, why))
            }
            _ if request.code == BATON_CHALLENGE => {
                Err(self.access.challenge(connection, request).expect("the request asks for one"))
            }
            Some(users) if only_reads(request.code) || is_for_super_users(request.code) => {
                return self.admit_user(users, connection, request);
            }
            None if request.ext.contains_key(FOR_STRANGER) => {
                let why = "a proxy's client on another host needs a user: give the nameservers \
                           `authenticationEnabled=true`, or add the client's network to the proxy's `trustedNetworks`";
                Err(Frame::error(response::NO_PERMISSION, why))
            }
            None if only_reads(request.code) => Principal::by_address(&self.access, connection, request),
            _ => Principal::by_secret(&self.access, connection, request),
        };
        Ok((admitted?, Scope::Everywhere))
    }

    fn admit_user(&self, users: &Users, connection: &Connection, request: &Frame) -> Admission {
        if let Some(principal) = Principal::by_session(&self.access, connection, request) {
            return Ok((principal, Scope::Everywhere));
        }
        // This peer has a wrong shared secret. It names no user, so the users' refusal would mislead.
        if self.access.has_asked_for_challenge(connection)
            && Principal::unauthenticated(request).name().is_none()
            && let Some(refusal) = self.access.refuse(connection, request)
        {
            return Err(refusal.into());
        }
        check_size(request)?;
        if only_reads(request.code) {
            return Ok((users.admit_reader(connection, request).map_err(Denial::ByUsers)?, Scope::Everywhere));
        }
        let admitted = users.admit_super_user(connection, request, self.named_cluster(request).as_deref());
        let admitted = admitted.map_err(Denial::ByUsers)?;
        cut(request).map_or(Ok(admitted), |refusal| Err(refusal.into()))
    }

    /// The cluster that a change names, by itself or by one of its broker sets.
    fn named_cluster(&self, request: &Frame) -> Option<String> {
        match request.code {
            WIPE_WRITE_PERM_OF_BROKER | ADD_WRITE_PERM_OF_BROKER => {
                self.registry.cluster_of(request.ext.get("brokerName")?)
            }
            DELETE_TOPIC_IN_NAMESRV => request.ext.get(CLUSTER).filter(|it| !it.is_empty()).map(str::to_owned),
            _ => None,
        }
    }

    fn execute(&self, connection: &Arc<Connection>, request: Frame, scope: Scope) -> Reply {
        match (scope, &self.creates_topics) {
            (_, Some(client)) if request.code == GET_ROUTEINFO_BY_TOPIC => {
                on_demand::route(&self.registry, client, connection, request)
            }
            (Scope::Clusters(clusters), _) if request.code == DELETE_TOPIC_IN_NAMESRV => {
                self.delete_topic(connection, &request, clusters)
            }
            _ => self.registry.handle(connection, request),
        }
    }

    /// RocketMQ's Dashboard names no cluster, which means all. For a super user it means those of that user.
    fn delete_topic(&self, connection: &Arc<Connection>, request: &Frame, clusters: BTreeSet<String>) -> Reply {
        let delete = |cluster: String| self.registry.handle(connection, request.clone().with_ext(CLUSTER, cluster));
        let replies: Vec<Reply> = clusters.into_iter().map(delete).collect();
        Reply::Later(Box::pin(async move {
            for reply in replies {
                let answer = answer(reply).await;
                if answer.code != response::SUCCESS {
                    return answer;
                }
            }
            Frame::response(response::SUCCESS)
        }))
    }
}

async fn answer(reply: Reply) -> Frame {
    match reply {
        Reply::Now(answer) => answer,
        Reply::Later(answer) => answer.await,
        Reply::None => Frame::response(response::SUCCESS),
    }
}

/// A user's request is hashed for each broker set with that name, before anybody knows who has sent it.
fn check_size(request: &Frame) -> Result<(), Frame> {
    let most = if only_reads(request.code) { 4 << 10 } else { 64 << 10 };
    let size = request.ext.iter().map(|it| it.1.len()).sum::<usize>() + request.body.len();
    let refusal =
        || Frame::error(response::NO_PERMISSION, format!("a user's request of {size} bytes: want at most {most}"));
    if size <= most { Ok(()) } else { Err(refusal()) }
}

/// Whether operators' tools send this change. All others need the shared secret: who registers a broker gets the
/// messages of its clients.
fn is_for_super_users(code: i32) -> bool {
    matches!(
        code,
        WIPE_WRITE_PERM_OF_BROKER
            | ADD_WRITE_PERM_OF_BROKER
            | DELETE_TOPIC_IN_NAMESRV
            | PUT_KV_CONFIG
            | DELETE_KV_CONFIG
            | UPDATE_NAMESRV_CONFIG
    )
}

/// Refuses a change with RocketMQ's signature that may have been cut from another request.
fn cut(request: &Frame) -> Option<Frame> {
    proto::acl::surplus(request).map(|why| Frame::error(response::NO_PERMISSION, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changes_a_route_or_a_setting_needs_a_signature() {
        let changes = [
            PUT_KV_CONFIG,
            DELETE_KV_CONFIG,
            REGISTER_BROKER,
            UNREGISTER_BROKER,
            WIPE_WRITE_PERM_OF_BROKER,
            ADD_WRITE_PERM_OF_BROKER,
            DELETE_TOPIC_IN_NAMESRV,
            REGISTER_TOPIC_IN_NAMESRV,
            UPDATE_NAMESRV_CONFIG,
            BROKER_HEARTBEAT,
            QUERY_DATA_VERSION,
        ];
        assert!(changes.iter().all(|it| !only_reads(*it)));
        assert!(only_reads(GET_ROUTEINFO_BY_TOPIC));
    }
}
