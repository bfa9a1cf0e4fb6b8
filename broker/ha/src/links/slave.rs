//! The slave's connection to its master. [`MasterLink`] finds the HA address and connects. It gives the
//! [`SlaveSession`] its socket, store and epoch file.
//!
//! The connection runs until a change of role aborts its task. That can only happen between two steps, so no store
//! operation is left half done.

use crate::failure_warning::FailureWarning;
use crate::links::slave_session::{SlaveEnvironment, SlaveSession, Trouble};
use crate::links::stream::{self, Stream};
use crate::replica::ReplicaEvent;
use crate::replica::epochs::EpochHistory;
use crate::replica::slave::{COMPARED_BYTES, FIRST_RETRY_MS, MasterLog, Peer, SlaveConfig};
use crate::replica_addresses::resolved;
use crate::role_source::RoleSource;
use crate::shared::Shared;
use crate::{HaError, MasterAddress, MasterMismatch};
use anyhow::Context;
use bytes::BytesMut;
use futures_util::future::{Fuse, FusedFuture, FutureExt};
use node::access::Secret;
use node::properties::with_origins;
use node::time_slice::BatchScheduling;
use node::tls::{SecretTls, is_not_offered};
use proto::ha::{
    CHALLENGE_PACKET_SIZE, Challenge, SIGNATURE_PACKET_SIZE, SIGNING_PREFACE, SignedHandshake, decode_challenge,
    decode_signature, encode_challenge, encode_signature,
};
use proto::signature::SignaturePurpose;
use proto::{BrokerId, Decoded, Epoch, Millis, Offset};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::{Store, StoreError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::either::Either;
use tracing::{error, info, warn};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two warnings that nothing can be copied. The first one also waits this long, because the master may
/// just be changing.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Pause before a master with other settings is asked again. An operator may have corrected them.
const ASK_AGAIN: Duration = Duration::from_secs(1);
const UNREACHABLE: &str = "start the master if it is down. Else open its address for replication to this host, or \
                           name another one: it is brokerIP2 with haListenPort in the master's file. Without \
                           brokerIP2, Baton's masters name brokerIP1, and RocketMQ's an address of their host";
const ENDED: &str = "see the master's log: it may say why it does not serve this replica";
const OWN_DISK: &str = "check this replica's own disk, and the errors in its log. Free some room if the disk is full. \
                        If the log says `store failed`, restart the broker when the disk works again";
const OUT_OF_RANGE: &str = "this replica cannot catch up: its log ends where the master has no bytes any more. It has \
                            to copy the master's log into an empty store: follow `Copy a replica anew` in \
                            docs/RECOVERY.md";
const NO_OLDEST: &str = "the master holds back bytes that this replica lacks, and does not say whether it has deleted \
                         them: see whether the master is overloaded";
const AHEAD: &str = "this slave copies nothing: it has messages that its master has lost. If the master runs on a \
                     wrong folder, follow `Before you touch a file` in docs/RECOVERY.md. Otherwise only one log can \
                     stay: follow `Choose the log that stays` in docs/RECOVERY.md";
const OTHER_LOG: &str = "this slave copies nothing: its log is no copy of the master's. Check `brokerName` and \
                         `namesrvAddr` in both files. If they are right, each has messages that the other lacks, and \
                         only one log can stay: follow `Choose the log that stays` in docs/RECOVERY.md";
const OTHER_LOG_BEFORE_EPOCHS: &str = "this replica copies nothing: it has other messages than its master from the \
    time of fixed roles, and only one log can stay: follow `Choose the log that stays` in docs/RECOVERY.md";
/// Longest wait for the master's signature. The master gives a slave as long for its own.
const SIGNATURE_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes in one read: as many as a large packet of a Baton master has.
const READ_BUFFER: usize = 1 << 20;

pub(crate) struct MasterLink {
    pub shared: Arc<Shared>,
    pub roles: RoleSource,
    /// Runs everything that asks the controllers, on a thread that clients cannot keep busy.
    pub runtime: tokio::runtime::Handle,
    pub events: mpsc::Sender<ReplicaEvent>,
    pub me: BrokerId,
    pub epoch: Epoch,
    pub master: MasterAddress,
    /// The master's settings need no check in controller mode. So a failover does not wait for one.
    pub is_known_to_fit: bool,
    /// Whether the master has closed a connection that began with TLS.
    pub has_refused_tls: bool,
    /// Whether the master's settings say that it signs. Only that tells a slave with a fixed role.
    pub master_signs: bool,
}

impl MasterLink {
    pub(crate) async fn run(mut self) {
        let mut slave = SlaveSession::new(self.config());
        let mut pause = FIRST_RETRY_MS;
        let mut failure = FailureWarning::new(WARNING_INTERVAL, WARNING_INTERVAL);
        loop {
            let (ended, advice) = match self.connect().await {
                Ok(stream) => {
                    let Err(ended) = self.copy(&mut slave, stream).await;
                    let is_own_disk = ended.is::<StoreError>() || ended.is::<HaError>();
                    (ended, if is_own_disk { OWN_DISK } else { ENDED })
                }
                Err(e) => (e, UNREACHABLE),
            };
            let next = slave.on_ended(&ended);
            let why = format!("{ended:#}");
            // This pause follows only a connection that the master has served.
            if next == FIRST_RETRY_MS {
                failure.reset();
            } else if !slave.needs_operator() {
                self.publish_trouble(format!("nothing is copied from the master: {why}; {advice}"));
            }
            if failure.should_warn(Instant::now()) {
                let address = self.master.ha_address.as_ref().unwrap_or(&self.master.address);
                let master = self.master.id;
                warn!(master = master.get(), address, %why, advice, "nothing is copied from the master, trying again");
            } else if pause == FIRST_RETRY_MS {
                info!(master = self.master.id.get(), %why, "replication connection ended, connecting again");
            }
            pause = next;
            self.shared.copying_from.store(None);
            self.shared.store.set_far_behind(false);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Lets `mqadmin` show why this replica copies nothing, and the cure.
    fn publish_trouble(&self, text: String) {
        self.shared.trouble.store(Some(Arc::new(text)));
    }

    fn config(&self) -> SlaveConfig {
        let config = &self.shared.config;
        SlaveConfig {
            me: self.me,
            set_digest: self.master.digest(&config.cluster_name, &config.broker_name),
            promised: self.epoch,
            peer: match &self.roles {
                RoleSource::Fixed(_) => Peer::Fixed,
                // Only a Baton controller knows HA addresses, and only of Baton brokers.
                RoleSource::Controllers(_) if self.master.ha_address.is_some() => Peer::Baton,
                RoleSource::Controllers(_) => Peer::Java,
            },
            sync_from_last_file: config.sync_from_last_file,
            async_learner: config.async_learner,
            compared_bytes: COMPARED_BYTES,
            heartbeat_ms: config.ha_send_heartbeat_interval_ms,
            housekeeping_ms: config.ha_housekeeping_interval_ms,
        }
    }

    /// Waits while the master's settings differ from this replica's, which keeps serving what it has.
    async fn wait_for_equal_settings(&mut self) -> anyhow::Result<()> {
        let mut logged = None;
        while let Some(mismatch) = self.mismatch().await? {
            self.shared.matches_master.store(false, Ordering::Release);
            if logged.as_ref() != Some(&mismatch) {
                let why = with_origins(&mismatch.to_string(), &self.shared.config.origins);
                error!(%why, "this replica refuses its master, and copies nothing");
                self.publish_trouble(format!("this replica refuses its master: {why}"));
                logged = Some(mismatch);
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
        Ok(())
    }

    async fn mismatch(&mut self) -> anyhow::Result<Option<MasterMismatch>> {
        let (config, has_controllers) = (&self.shared.config, self.roles.controllers().is_some());
        if has_controllers && self.is_known_to_fit {
            return Ok(None);
        }
        let (roles, master) = (self.roles.clone(), self.master.clone());
        let settings = match self.runtime.spawn(async move { roles.master_settings(&master).await }).await? {
            // The controllers vouch for this master, and a member must not lose its place for a slow `listenPort`. A
            // new replica compares the size of the files again before it joins (S13).
            Err(_) if has_controllers => return Ok(None),
            asked => asked?,
        };
        let checked = settings.check(&config.cluster_name, &config.broker_name, self.shared.store.log_file_size());
        self.shared.fits_set.store(checked.is_ok(), Ordering::Release);
        if let (Ok(()), RoleSource::Fixed(roles)) = (&checked, self.roles.clone()) {
            self.master_signs = settings.signs();
            return Ok(self.runtime.spawn(async move { roles.check_ha_address(&settings).await }).await?.err());
        }
        // A Baton master keeps a slave without its topics out of the set (S13).
        let may_join_without_topics = self.config().peer == Peer::Java;
        Ok(checked.err().or_else(|| settings.check_permission().err().filter(|_| may_join_without_topics)))
    }

    /// With what to encrypt the next connection. Fails if it has to be encrypted, and the master cannot.
    async fn tls(&self) -> anyhow::Result<Option<SecretTls>> {
        let Some(replicas) = &self.shared.config.tls else { return Ok(None) };
        // Baton's master closes the connection if it does not know TLS. So a failover need not wait for its settings.
        if (replicas.is_enforced || !self.has_refused_tls) && self.config().peer == Peer::Baton {
            return Ok(Some(replicas.tls.clone()));
        }
        let (roles, master) = (self.roles.clone(), self.master.clone());
        let settings = self.runtime.spawn(async move { roles.master_settings(&master).await }).await?;
        let is_offered = match settings {
            Ok(settings) => settings.offers_tls(),
            // The connection would stay plain text for as long as it lasts.
            Err(error) if self.config().peer == Peer::Baton => return Err(error.into()),
            Err(_) => false,
        };
        anyhow::ensure!(is_offered || !replicas.is_enforced, "`haTlsMode=enforcing`, and the master offers no TLS");
        Ok(is_offered.then(|| replicas.tls.clone()))
    }

    async fn connect(&mut self) -> anyhow::Result<Stream> {
        self.wait_for_equal_settings().await?;
        let tls = self.tls().await?;
        // If the master is away, another broker may come up at its address.
        self.is_known_to_fit = false;
        let address = match &self.master.ha_address {
            Some(known) => known.clone(),
            None => {
                let asked = self.runtime.spawn(self.roles.clone().ha_address(self.master.address.clone())).await;
                asked.ok().flatten().with_context(|| format!("no HA address of the master {}", self.master.address))?
            }
        };
        let config = &self.shared.config;
        let own = match &self.roles {
            RoleSource::Controllers(_) => &config.ha_address,
            // The nameservers know only this one.
            RoleSource::Fixed(_) => &config.broker_address,
        };
        let connecting = connect_from(own, &address);
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let stream =
            connected.context("timeout").and_then(|it| Ok(it?)).with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        self.is_known_to_fit = true;
        let stream = match tls {
            None => Either::Left(stream),
            Some(tls) => {
                let encrypted = tokio::time::timeout(SIGNATURE_TIMEOUT, stream::connect(stream, &tls)).await;
                self.has_refused_tls = matches!(&encrypted, Ok(Err(error)) if is_not_offered(error));
                encrypted
                    .context("timeout")
                    .and_then(|done| Ok(done?))
                    .with_context(|| format!("TLS with {address}"))?
            }
        };
        self.shared.matches_master.store(false, Ordering::Release);
        self.shared.copying_from.store(Some(Arc::new(address)));
        Ok(stream)
    }

    async fn ask_log(&self) -> anyhow::Result<MasterLog> {
        let (roles, master) = (self.roles.clone(), self.master.clone());
        self.runtime.spawn(async move { roles.master_log(&master).await }).await?
    }

    /// The secret with which the master has to sign. Any program may take a dead master's address, and a slave cuts its
    /// log to what it is told there (S9).
    fn masters_secret(&self) -> Option<&Secret> {
        let config = &self.shared.config;
        let access = &config.slaves;
        // No broker of RocketMQ's can join a DLedger group, whatever a controller says.
        let is_baton = self.config().peer == Peer::Baton || config.preferred_id.is_some();
        access.own.as_ref().filter(|_| self.master_signs || access.is_strict() || (access.checks_master && is_baton))
    }

    fn to_sign(&self, purpose: SignaturePurpose, challenge: Challenge) -> SignedHandshake<'_> {
        let (broker_set, handshake) = (&self.shared.config.broker_name, self.config().handshake());
        SignedHandshake { purpose, broker_set, master: self.master.id, handshake, challenge }
    }

    /// Copies the log until the connection ends, which is always an error.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    async fn copy(&self, slave: &mut SlaveSession, stream: Stream) -> anyhow::Result<std::convert::Infallible> {
        let mut buf = BytesMut::with_capacity(READ_BUFFER);
        let mut flushed = self.shared.store.watch_flushed();
        let mut tick = tokio::time::interval(Duration::from_millis(100));
        let mut connection =
            Connection { link: self, stream, unsent: Vec::new(), wants_poll: false, wants_oldest: false };
        let demand = self.masters_secret().map(|secret| (secret, rand::random()));
        match (demand.map(|it| encode_challenge(&it.1)), &self.roles) {
            (None, _) => {}
            (Some(challenge), RoleSource::Controllers(_)) => connection.send(&challenge),
            (Some(challenge), RoleSource::Fixed(_)) => {
                connection.send(&[&SIGNING_PREFACE[..], &challenge, &self.config().handshake().encode()].concat());
            }
        }
        let connected = slave.on_connected(&mut connection);
        connection.deliver(connected).await?;
        if let Some((secret, challenge)) = demand {
            let signed = tokio::time::timeout(SIGNATURE_TIMEOUT, connection.exchange_signatures(secret, challenge));
            signed.await.context("timeout").flatten().context("the master has not signed with the shared secret")?;
        }
        if let RoleSource::Fixed(_) = &self.roles {
            let log = self.ask_log().await?;
            let checked = slave.on_master_log(&mut connection, log);
            connection.deliver(checked).await?;
        } else if self.shared.store.lacks_oldest_files() && !self.shared.config.sync_from_last_file {
            let log = self.ask_log().await?;
            slave.on_missing_files(&mut connection, log)?;
        }
        let mut batch = BatchScheduling::default();
        // The answer may take seconds, during which the master may send bytes after all.
        let mut asked_log = pin!(Fuse::terminated());
        let mut unanswered = FailureWarning::new(Duration::ZERO, WARNING_INTERVAL);
        loop {
            // No producer waits for this replica yet, but some may wait for another broker on this host.
            batch.set(slave.is_far_behind());
            tokio::select! {
                read = stream::read_arrived(&mut connection.stream, &mut buf) => {
                    anyhow::ensure!(read? > 0, "closed by the master");
                    let taken = slave.on_bytes(&mut connection, &mut buf);
                    self.shared.store.flush_replicated();
                    connection.deliver(taken).await?;
                    if std::mem::take(&mut connection.wants_oldest) && asked_log.is_terminated() {
                        asked_log.set(self.ask_log().fuse());
                    }
                    // Begins at the front again, which is still in the processor's cache.
                    buf.reserve(READ_BUFFER.saturating_sub(buf.len()).max(READ_BUFFER / 2));
                }
                answer = &mut asked_log => match answer {
                    Ok(log) => slave.on_oldest(&mut connection, log.min)?,
                    Err(why) if unanswered.should_warn(Instant::now()) => {
                        warn!(master = self.master.id.get(), why = format!("{why:#}"), "{NO_OLDEST}");
                    }
                    Err(_) => {}
                },
                _ = flushed.changed(), if self.shared.config.sync_flush => {}
                _ = tick.tick() => {
                    // After a failed flush this replica would wait for its own disk, and blame its silent master.
                    if self.shared.own_end() < self.shared.store.max_offset() {
                        self.shared.store.check_usable()?;
                    }
                    let looked = slave.on_tick(&mut connection);
                    connection.deliver(looked).await?;
                }
            }
            flushed.mark_unchanged();
            let reported = slave.report(&mut connection);
            connection.deliver(reported).await?;
            if slave.has_compared() {
                self.shared.matches_master.store(true, Ordering::Release);
                self.shared.other_log.set(false);
            }
            if slave.is_well() && self.shared.trouble.load().is_some() {
                self.shared.trouble.store(None);
            }
        }
    }
}

/// Connects from the address that others know for this replica, because the master checks it and the host may
/// have several. If the host does not have that address (NAT), the system chooses one.
async fn connect_from(own: &str, to: &str) -> io::Result<TcpStream> {
    let own = resolved([&own.to_owned()]).await;
    connect_to_any(&own, node::resolver::resolve(to).await?).await
}

/// Tries all addresses of a name: first those of this replica's own families, and among them IPv4.
async fn connect_to_any(own: &BTreeSet<IpAddr>, mut targets: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let own_for = |target: &SocketAddr| own.iter().copied().find(|it| it.is_ipv4() == target.is_ipv4());
    targets.sort_by_key(|it| (own_for(it).is_none(), it.is_ipv6()));
    node::resolver::first_connected(targets, |it| connect_to(own_for(&it), it)).await
}

async fn connect_to(own: Option<IpAddr>, target: SocketAddr) -> io::Result<TcpStream> {
    if let Some(own) = own {
        let socket = if own.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if socket.bind(SocketAddr::new(own, 0)).is_ok() {
            match socket.connect(target).await {
                // The master cannot be reached from that address.
                Err(error) if error.kind() != ErrorKind::ConnectionRefused => {}
                connected => return connected,
            }
        }
    }
    TcpStream::connect(target).await
}

/// One connection, and what it sends after the current step.
struct Connection<'a> {
    link: &'a MasterLink,
    stream: Stream,
    unsent: Vec<u8>,
    /// Whether to ask the controllers who is master.
    wants_poll: bool,
    /// Whether to ask the master for the offset of its oldest byte.
    wants_oldest: bool,
}

impl Connection<'_> {
    /// Signs the master's challenge. Fails unless the master then signs this slave's.
    async fn exchange_signatures(&mut self, secret: &Secret, own: Challenge) -> anyhow::Result<()> {
        let (mut challenge, mut signature) = ([0; CHALLENGE_PACKET_SIZE], [0; SIGNATURE_PACKET_SIZE]);
        self.stream.read_exact(&mut challenge).await?;
        let Some(Decoded::Complete(challenge, _)) = decode_challenge(&challenge) else { anyhow::bail!("no challenge") };
        let signed = self.sign(challenge);
        self.deliver(signed).await?;
        self.stream.read_exact(&mut signature).await?;
        let expected = self.link.to_sign(SignaturePurpose::Master, own);
        match decode_signature(&signature)? {
            Decoded::Complete(it, _) if expected.verify(&secret.keys().current, &it) => Ok(()),
            _ => anyhow::bail!("wrong signature"),
        }
    }

    /// Sends what the step has queued, even if the step has failed.
    async fn deliver(&mut self, step: anyhow::Result<()>) -> anyhow::Result<()> {
        if std::mem::take(&mut self.wants_poll) {
            let _stopping = self.link.events.send(ReplicaEvent::PollNow).await;
        }
        let sent = self.stream.write_all(&self.unsent).await.and(self.stream.flush().await);
        self.unsent.clear();
        step.and(sent.map_err(Into::into))
    }
}

impl SlaveEnvironment for Connection<'_> {
    fn now(&self) -> Millis {
        node::clock::monotonic_ms()
    }

    fn store(&self) -> &Store {
        &self.link.shared.store
    }

    fn history(&self) -> EpochHistory {
        (*self.link.shared.epochs.current()).clone()
    }

    fn save_history(&mut self, history: EpochHistory) -> anyhow::Result<()> {
        let shared = &self.link.shared;
        Ok(shared.write_epochs(|| shared.epochs.save(history))?)
    }

    fn own_end(&self) -> Offset {
        self.link.shared.own_end()
    }

    fn send(&mut self, bytes: &[u8]) {
        self.unsent.extend_from_slice(bytes);
    }

    fn sign(&mut self, challenge: Challenge) -> anyhow::Result<()> {
        let config = &self.link.shared.config;
        let secret = config.slaves.own.as_ref().context(
            "the master asks for the shared secret: set innerClientAuthenticationCredentials, or controllerAccessKey \
             and controllerSecretKey",
        )?;
        let asked = self.link.to_sign(SignaturePurpose::Replication, challenge);
        self.send(&encode_signature(&asked.sign(&secret.keys().current)));
        Ok(())
    }

    fn ask_controller(&mut self) {
        self.wants_poll = true;
    }

    fn ask_oldest(&mut self) {
        self.wants_oldest = true;
    }

    fn alarm(&mut self, trouble: Trouble) {
        let master = self.link.master.id;
        if matches!(trouble, Trouble::Ahead { .. } | Trouble::OtherLog { .. }) {
            self.link.shared.other_log.set(true);
        }
        match trouble {
            Trouble::LeftBehind { end, oldest } => warn!(
                master = master.get(),
                end,
                oldest,
                "this replica begins anew: the master has deleted the bytes that follow this log. This log is kept in \
                 truncated/, and the master's is copied"
            ),
            Trouble::LacksFiles { begin, oldest, .. } => warn!(
                master = master.get(),
                begin,
                oldest,
                "this replica begins anew: its oldest log files are missing, and the master has them. This log is kept \
                 in truncated/, and the master's is copied"
            ),
            Trouble::OutOfRange { end, oldest } => {
                error!(master = master.get(), end, oldest, "{OUT_OF_RANGE}");
                self.link.publish_trouble(OUT_OF_RANGE.to_owned());
            }
            Trouble::Diverged { at, .. } => error!(
                master = master.get(),
                at,
                "this log and the master's have the same epochs and different bytes: two masters have used one epoch, \
                 or a disk has changed bytes that no checksum covers. This log is kept in truncated/, and the \
                 master's is copied"
            ),
            Trouble::Ahead { end, masters_end } => {
                error!(master = master.get(), end, masters_end, "{AHEAD}");
                self.link.publish_trouble(AHEAD.to_owned());
            }
            Trouble::OtherLog { at } => {
                let text = if self.link.roles.controllers().is_some() { OTHER_LOG_BEFORE_EPOCHS } else { OTHER_LOG };
                let text = with_origins(text, &self.link.shared.config.origins);
                error!(master = master.get(), at, "{text}");
                self.link.publish_trouble(text);
            }
        }
    }

    fn truncate(&mut self, to: Offset, epoch: Epoch) -> Result<(), StoreError> {
        let end = self.store().max_offset();
        let tail = self.store().truncate(to, epoch)?;
        warn!(
            from = to,
            to = end,
            bytes = end - to,
            epoch = epoch.get(),
            kept = tail.map(|it| it.path.display().to_string()),
            "cut the log to where it agrees with the master's"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slave_tries_each_address_of_its_masters_name() {
        let master = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = master.local_addr().expect("bound").port();
        let targets = ["[::1]", "127.0.0.2", "127.0.0.1"].map(|it| format!("{it}:{port}").parse().expect("an address"));
        let own = ["::1", "127.0.0.3"].map(|it| it.parse().expect("an address"));
        let stream = connect_to_any(&own.into(), targets.into()).await.expect("connected");
        assert_eq!(stream.local_addr().expect("bound").ip(), own[1]);
    }
}
