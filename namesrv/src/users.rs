//! Follows the users of the brokers, so that only they look up routes here. Nameservers keep no users of their own.
//!
//! Broker sets are independent: one name may have another password and other policies in each. So their users are never
//! merged, and a request is admitted if one set admits it.

use crate::config::Rights;
use crate::registry::Registry;
use arc_swap::ArcSwap;
use auth::{Authorization, Directory, Principal, Received, Refusal, Rules, User, UserType, Whitelist};
use bytes::Bytes;
use futures_util::future::join_all;
use node::access::Secret;
use node::listener::Login;
use node::log_limiter::LogLimiter;
use node::remoting::{Client, Connection};
use proto::code::{request, response};
use proto::remoting::Frame;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// How often the brokers are asked. They are also asked before a refusal, but not more often than `SOONEST`.
const PERIOD: Duration = Duration::from_secs(3);
const SOONEST: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(3);
/// A master that hangs must not keep a client from learning why it is refused. Clients wait 3 s.
const MAX_REFUSAL_DELAY: Duration = Duration::from_secs(2);
/// A proxy's clients share one connection, which those with a wrong password must not fill.
const MAX_DELAYED_REFUSALS: usize = crate::CHANGES / 2;

static REFUSED: LogLimiter = LogLimiter::new();
static NOT_TOLD: LogLimiter = LogLimiter::new();

/// What each broker set has told last. `None` if it does not check users.
type Told = BTreeMap<String, (Source, Option<Directory>)>;

/// Who has told the users of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Master,
    /// It may have missed the deletion of a user, so its users may only read.
    Slave,
}

pub(crate) struct Users {
    /// For questions.
    reading: Rules,
    /// Has only the user whose password is the secret, if there is one.
    own: Directory,
    /// That user's name and password. Brokers do not tell it.
    secret: Option<(String, String)>,
    /// The users of each broker set, with its cluster. Equal ones are here once, because each costs a signature check.
    sets: ArcSwap<Vec<(String, Source, Directory)>>,
    unknown: Notify,
    /// When the brokers were asked for what `sets` has.
    asked_at: watch::Sender<Option<Instant>>,
    delayed_refusals: Semaphore,
}

impl std::fmt::Debug for Users {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Users").finish_non_exhaustive()
    }
}

/// Where an admitted change may have its effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Everywhere,
    Clusters(BTreeSet<String>),
}

impl Users {
    pub(crate) fn new(secret: &Secret, rights: Rights) -> Users {
        // One nameserver serves several clusters. So only `Cluster:*` and `*` allow questions about all of them.
        let authorization = (rights == Rights::Needed).then(Authorization::default);
        let reading = Rules { authorization, open: Whitelist::default() };
        let secret = secret.is_password().then(|| secret.credentials());
        let own = secret.iter().map(|(name, password)| User::new(name, password, UserType::Super).info());
        let own = Directory::new(own.collect(), Vec::new()).unwrap_or_default();
        let (asked_at, delayed_refusals) = (watch::Sender::new(None), Semaphore::new(MAX_DELAYED_REFUSALS));
        Users { reading, own, secret, sets: ArcSwap::default(), unknown: Notify::new(), asked_at, delayed_refusals }
    }

    /// Admits the users of all broker sets to pages.
    pub(crate) fn login(self: Arc<Users>) -> Login {
        Arc::new(move |name, password| self.has(name, password))
    }

    fn has(&self, name: &str, password: &str) -> bool {
        let sets = self.sets.load();
        let mut directories = sets.iter().map(|(_, _, directory)| directory).chain([&self.own]);
        directories.any(|directory| directory.user(name).is_some_and(|user| user.has_password(password)))
    }

    /// Admits a question that a user with the necessary rights has signed.
    pub(crate) fn admit_reader(&self, connection: &Connection, command: &Frame) -> Result<Principal, Refusal> {
        let received = Received::without_store(command, connection.source.ip());
        let mut why = match self.reading.admit(&self.own, &received) {
            Ok(principal) => return Ok(principal),
            Err(why) => why,
        };
        for (_, _, directory) in self.sets.load().iter() {
            match self.reading.admit(directory, &received) {
                Ok(principal) => return Ok(principal),
                Err(here) => why = closer(why, here),
            }
        }
        Err(why)
    }

    /// Admits a change that a super user has signed, of the cluster `named` if there is one.
    pub(crate) fn admit_super_user(
        &self,
        connection: &Connection,
        command: &Frame,
        named: Option<&str>,
    ) -> Result<(Principal, Scope), Refusal> {
        let from = connection.source.ip();
        let (rules, received) = (Rules::default(), Received::without_store(command, from));
        let mut why = match rules.admit(&self.own, &received) {
            Ok(principal) => return Ok((principal, Scope::Everywhere)),
            Err(why) => why,
        };
        let (mut admitted, mut clusters) = (None, BTreeSet::new());
        for (cluster, _, directory) in self.sets.load().iter().filter(|it| it.1 == Source::Master) {
            let is_super =
                |principal: &Principal| principal.user_in(directory).is_some_and(|user| user.kind == UserType::Super);
            match rules.admit(directory, &received) {
                Ok(principal) if is_super(&principal) && named.is_none_or(|it| it == cluster) => {
                    clusters.insert(cluster.clone());
                    admitted = Some(principal);
                }
                Ok(principal) => {
                    let user = principal.name().unwrap_or_default().to_owned();
                    let resource = format!("Cluster:{}", proto::printable(named.unwrap_or("*")));
                    let needs = "this needs a super user of that cluster";
                    why = Refusal::NoPermission { user, resource, from, why: needs };
                }
                Err(here) => why = closer(why, here),
            }
        }
        Ok((admitted.ok_or(why)?, Scope::Clusters(clusters)))
    }

    /// Returns when the users are newer than this call, unless that takes too long or too many wait for it.
    pub(crate) async fn refresh(&self) {
        let (now, mut asked_at) = (Some(Instant::now()), self.asked_at.subscribe());
        self.unknown.notify_one();
        let Ok(_permit) = self.delayed_refusals.try_acquire() else { return };
        let _or_they_stay = tokio::time::timeout(MAX_REFUSAL_DELAY, asked_at.wait_for(|at| *at >= now)).await.is_ok();
    }

    /// Asks the masters again and again, until stopped.
    pub(crate) async fn follow(self: Arc<Users>, registry: Registry, client: Client, stop: CancellationToken) {
        let asking = async {
            let mut told = Told::new();
            loop {
                let began = Instant::now();
                ask(&registry, &client, self.secret.as_ref(), &mut told).await;
                self.sets.store(Arc::new(with_clusters(&told, &registry)));
                self.asked_at.send_replace(Some(began));
                tokio::time::sleep(SOONEST).await;
                let _asked_for = tokio::time::timeout(PERIOD, self.unknown.notified()).await;
            }
        };
        stop.run_until_cancelled(asking).await;
    }
}

/// The answer to a request that no user has signed who may make it.
pub(crate) fn refusal(connection: &Connection, command: &Frame, why: &Refusal) -> Frame {
    let (peer, code) = (connection.source, command.code);
    REFUSED.log(|suppressed| warn!(%peer, code, %why, suppressed, "refused a client"));
    Frame::error(response::NO_PERMISSION, why.to_string())
}

/// Of the refusals by two broker sets, the one that tells the user more.
fn closer(one: Refusal, other: Refusal) -> Refusal {
    std::cmp::max_by_key(one, other, |it| match it {
        Refusal::NoName | Refusal::Unknown(_) => 0,
        Refusal::Signature => 1,
        Refusal::Disabled(_) => 2,
        Refusal::Undecodable | Refusal::NoPermission { .. } => 3,
    })
}

/// The users of a set stay as they are while its master does not answer, or while it has none. Otherwise a failover
/// would keep its clients from their routes. A slave may have older users, so it is asked only until a master is heard.
async fn ask(registry: &Registry, client: &Client, secret: Option<&(String, String)>, told: &mut Told) {
    let sets = registry.replicas();
    told.retain(|set, _| sets.contains_key(set));
    let ask = async |(set, mut replicas): (String, BTreeMap<_, String>)| {
        if let Some(master) = replicas.remove(&proto::MASTER_ID) {
            return Some((set, Source::Master, users_of(client, secret, &master).await));
        }
        if told.get(&set).is_some_and(|it| it.0 == Source::Master) {
            return None;
        }
        let answers = join_all(replicas.values().map(|it| users_of(client, secret, it))).await;
        Some((set, Source::Slave, answers.into_iter().reduce(Result::or)?))
    };
    let answers = join_all(sets.into_iter().map(ask)).await;
    for (set, source, answer) in answers.into_iter().flatten() {
        match answer {
            Ok(users) => {
                if users.is_none() && told.get(&set).is_none_or(|it| it.1.is_some()) {
                    warn!(set, "anybody can create users in this broker set, so they do not count here");
                }
                told.insert(set, (source, users));
            }
            Err(why) => NOT_TOLD.log(|suppressed| {
                let advice = "the nameserver must reach the broker's port, and have the same shared secret";
                warn!(set, why, advice, suppressed, "cannot ask a broker for its users, so they stay as they are here");
            }),
        }
    }
}

fn with_clusters(told: &Told, registry: &Registry) -> Vec<(String, Source, Directory)> {
    let mut sets = Vec::new();
    for set in told.iter().filter_map(|(set, it)| Some((registry.cluster_of(set)?, it.0, it.1.clone()?))) {
        if !sets.contains(&set) {
            sets.push(set);
        }
    }
    sets
}

/// `None` if the master does not check users. Fails if it does not answer, or if its answer cannot be read.
async fn users_of(
    client: &Client,
    secret: Option<&(String, String)>,
    master: &str,
) -> Result<Option<Directory>, String> {
    let config = call(client, master, request::GET_BROKER_CONFIG).await?;
    if !checks_users(&String::from_utf8_lossy(&config)) {
        return Ok(None);
    }
    let users = list(client, master, request::AUTH_LIST_USER).await?;
    let acls = list(client, master, request::AUTH_LIST_ACL).await?;
    Directory::listed(users, acls, secret).map(Some).map_err(|why| format!("{master}: {why}"))
}

/// Whether a broker with these `key=value` lines lets only its users change users. Other brokers keep users too.
fn checks_users(config: &str) -> bool {
    let value = |key: &str| config.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix('=')).unwrap_or_default();
    let is_on = |key: &str| value(key).trim().eq_ignore_ascii_case("true");
    let mut open = value("authenticationWhitelist").split(',').filter_map(|it| it.trim().parse::<i32>().ok());
    (is_on("authenticationEnabled") || is_on("authorizationEnabled"))
        && !open.any(|code| matches!(code, request::AUTH_CREATE_USER | request::AUTH_UPDATE_USER))
}

async fn list<T: DeserializeOwned>(client: &Client, master: &str, code: i32) -> Result<Vec<T>, String> {
    let body = call(client, master, code).await?;
    // RocketMQ's brokers answer an empty list without a body.
    if body.is_empty() {
        return Ok(Vec::new());
    }
    proto::json::from_slice(&body).map_err(|why| format!("{master}: {why}"))
}

async fn call(client: &Client, master: &str, code: i32) -> Result<Bytes, String> {
    let answer = client.call(master, Frame::request(code), TIMEOUT).await.map_err(|why| why.to_string())?;
    match answer.code {
        response::SUCCESS => Ok(answer.body),
        code => Err(format!("{master} answered {code}: {}", answer.remark.unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_count_only_if_nobody_else_can_create_them() {
        assert!(checks_users("a=b\nauthenticationEnabled=true\nauthenticationWhitelist=34\n"));
        assert!(checks_users("authenticationEnabled=false\nauthorizationEnabled=true\n"));
        assert!(!checks_users("aclEnable=true\nauthenticationEnabled=false\n"));
        assert!(!checks_users("authenticationEnabled=true\nauthenticationWhitelist=34, 3001\n"));
    }
}
