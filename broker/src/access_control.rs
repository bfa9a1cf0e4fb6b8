//! Lets only those clients in that the broker's file admits: users with policies (access control 2.0), accounts in
//! `plain_acl.yml` (1.0), or both. The crate `auth` decides.

use crate::connection_state::ConnectionState;
use anyhow::Context;
use arc_swap::ArcSwap;
use auth::{Authorization, Edit, PlainAcl, PlainAclFiles, Principal, Received, Rules, Whitelist};
use catalog::{Catalog, Settings};
use config::Config;
use messaging::Broker;
use node::atomic_file::{self, Readers};
use node::clock::wall_ms;
use node::listener::Login;
use node::log_limiter::LogLimiter;
use node::remoting::Connection;
use parking_lot::Mutex;
use proto::code::response;
use proto::message::Record;
use proto::remoting::Frame;
use proto::topic::is_system_topic;
use proto::{Offset, properties};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::MessageBytes;
use tokio_util::sync::CancellationToken;

/// How often the broker looks whether the files of accounts have changed.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

static REFUSED: LogLimiter = LogLimiter::new();

#[derive(Default)]
pub struct AccessControl {
    rules: Option<Rules>,
    pub accounts: Option<Accounts>,
}

/// The accounts of access control 1.0.
pub struct Accounts {
    pub files: Mutex<PlainAclFiles>,
    acl: ArcSwap<PlainAcl>,
}

impl AccessControl {
    /// Fails if a file of accounts is missing or has a mistake.
    pub fn open(config: &Config) -> anyhow::Result<AccessControl> {
        let accounts = match config.accounts_folder().filter(|_| config.acl_enable) {
            None => None,
            Some(folder) => {
                let (files, acl) = PlainAclFiles::open(&folder)?;
                tracing::info!(accounts = acl.accounts(), folder = %folder.display(), "clients need an account");
                warn_of_ignored(&acl);
                Some(Accounts { files: Mutex::new(files), acl: ArcSwap::from_pointee(acl) })
            }
        };
        let rules = config.has_users().then(|| Rules {
            authorization: config.authorization_enabled.then(|| Authorization {
                open: Whitelist::parse(&config.authorization_whitelist),
                cluster: config.broker_cluster_name.clone(),
            }),
            open: Whitelist::parse(&config.authentication_whitelist),
        });
        Ok(AccessControl { rules, accounts })
    }

    pub fn is_on(&self) -> bool {
        self.rules.is_some() || self.accounts.is_some()
    }

    /// Decides about a client's request. An `Err` is the refusal, which the log has, too.
    pub fn admit(&self, broker: &Broker, connection: &Connection, command: &Frame) -> Result<Principal, Frame> {
        let topic_at = |offset| topic_at(broker, offset);
        let has_topic = |topic: &str| broker.catalog.settings().topics.get(topic).is_some();
        let received = Received {
            command,
            from: connection.source.ip(),
            behind_proxy: ConnectionState::of(connection).relay.get().map(|_| connection.peer.ip()),
            topic_at: &topic_at,
            has_topic: &has_topic,
            retry_owner: &|topic| catalog::retry_topics::owner(&broker.catalog.settings(), topic).map(str::to_owned),
        };
        self.check(&broker.catalog, &received).inspect_err(|refusal| {
            let (peer, code, why) = (connection.source, command.code, refusal.remark.as_deref().unwrap_or_default());
            REFUSED.log(|suppressed| tracing::warn!(%peer, code, why, suppressed, "refused a client"));
        })
    }

    /// The same for a gRPC call. Ask only once this replica has its set's users.
    pub fn admit_call(&self, catalog: &Catalog, call: &auth::Call<'_>) -> Result<Principal, String> {
        self.check_call(catalog, call).inspect_err(|why| {
            let (peer, code) = (call.from, call.code);
            REFUSED.log(|suppressed| tracing::warn!(%peer, code, why, suppressed, "refused a client"));
        })
    }

    fn check_call(&self, catalog: &Catalog, call: &auth::Call<'_>) -> Result<Principal, String> {
        let account = match &self.accounts {
            Some(accounts) => accounts.acl.load().admit_call(call).map_err(|why| why.to_string())?,
            None => Principal::default(),
        };
        let Some(rules) = &self.rules else { return Ok(account) };
        let user = rules.admit_call(&catalog.settings().directory, call).map_err(|why| why.to_string())?;
        Ok(user.or(account))
    }

    /// Whether the sender of a producer's heartbeat may write to the topic.
    pub fn may_write(&self, settings: &Settings, producer: &Principal, topic: &str, from: IpAddr) -> bool {
        self.accounts.as_ref().is_none_or(|it| it.acl.load().may_write(producer, topic, from))
            && self.rules.as_ref().is_none_or(|it| it.may_write(&settings.directory, producer, topic, from))
    }

    fn check(&self, catalog: &Catalog, received: &Received<'_>) -> Result<Principal, Frame> {
        let code = received.command.code;
        let mut principal = Principal::default();
        if let Some(accounts) = &self.accounts {
            // The code and the beginning are those of RocketMQ 4.
            let answer = |why| format!("org.apache.rocketmq.acl.common.AclException: {why}");
            let admitted = accounts.acl.load().admit(received);
            principal = admitted.map_err(|why| Frame::error(response::SYSTEM_ERROR, answer(why)))?;
        }
        let Some(rules) = &self.rules else { return Ok(principal) };
        if !catalog.is_current() {
            let why = "service not available now: this replica does not have its set's users yet";
            return Err(Frame::error(response::SERVICE_NOT_AVAILABLE, why));
        }
        let user = rules.admit(&catalog.settings().directory, received);
        let user = user.map_err(|why| Frame::error(response::NO_PERMISSION, why.to_string()))?;
        if user.is_user() {
            tracing::debug!(user = user.name(), code, from = %received.from, "admitted");
        }
        Ok(user.or(principal))
    }
}

/// Every user may read the broker's pages.
pub fn login(broker: &Arc<Broker>) -> Option<Login> {
    let (has_users, broker) = (broker.config.has_users(), Arc::downgrade(broker));
    let is_user = move |name: &str, password: &str| {
        let Some(broker) = broker.upgrade().filter(|it| it.catalog.is_current()) else { return false };
        broker.catalog.settings().directory.user(name).is_some_and(|user| user.has_password(password))
    };
    has_users.then(|| Arc::new(is_user) as Login)
}

/// The topic of the stored message at this place, or the one that it waits for: half messages and delayed ones are in
/// system topics.
fn topic_at(broker: &Broker, offset: Offset) -> Option<String> {
    let in_log = broker.store.message_at(offset).ok()?.map(MessageBytes::InLog);
    let record = in_log
        .or_else(|| broker.queues.cached_message_at(queues::LogOffset::new(offset)).map(MessageBytes::InMemory))?;
    let record = Record::decode(&record).ok()?;
    let real = properties::get(record.properties, properties::REAL_TOPIC).filter(|_| is_system_topic(record.topic));
    Some(real.unwrap_or(record.topic).to_owned())
}

fn warn_of_ignored(acl: &PlainAcl) {
    for place in &acl.ignored {
        tracing::warn!("{place}");
    }
}

impl Accounts {
    /// Reads the files again if they have changed. After a mistake the old accounts stay.
    fn reload(&self) {
        match self.files.lock().reload_changed() {
            None => {}
            Some(Ok(acl)) => {
                tracing::info!(accounts = acl.accounts(), "the accounts have changed");
                warn_of_ignored(&acl);
                self.acl.store(Arc::new(acl));
            }
            Some(Err(error)) => tracing::error!(%error, "the old accounts stay in force until the file is mended"),
        }
    }

    /// Changes a file as an operator asks for it. The change is on disk and in force when this returns.
    pub fn edit(&self, edit: &Edit) -> anyhow::Result<()> {
        {
            // Two edits at the same time would otherwise begin with the same text, and one would be lost.
            let files = self.files.lock();
            let (path, text) = files.edited(edit, wall_ms())?;
            let (path, readers) = atomic_file::existing(&path).unwrap_or((path, Readers::OwnerOnly));
            atomic_file::replace_with_backup(&path, text.as_bytes(), readers)
                .with_context(|| format!("{}: cannot be written", path.display()))?;
        }
        self.reload();
        Ok(())
    }
}

/// Follows the files of accounts until stopped.
pub async fn follow_files(control: Arc<AccessControl>, stop: CancellationToken) {
    while control.accounts.is_some() {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(LOOK_AGAIN) => {}
        }
        let control = control.clone();
        let look = move || control.accounts.iter().for_each(Accounts::reload);
        let _panicked = node::task::blocking(look).await;
    }
}
