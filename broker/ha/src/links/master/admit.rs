//! The beginning of a slave's connection: its handshake, and the proof that it belongs to this set.

use super::{SlaveLink, Socket, send_packet};
use crate::slave_access::{MOST_IDS, Needs};
use anyhow::Context;
use bytes::Buf;
use node::access::Secret;
use node::log_limiter::LogLimiter;
use proto::ha::{
    Challenge, HaProtocol, SIGNING_PREFACE, SignedHandshake, SlaveHandshake, SlaveKind, SlavePacket, decode_challenge,
    decode_signature, encode_challenge, encode_signature,
};
use proto::signature::SignaturePurpose;
use proto::{BrokerId, Offset};
use std::collections::BTreeSet;
use std::net::IpAddr;
use tracing::warn;

/// Beyond so many ids, a trusted address has to name a registered one.
const MOST_UNLISTED_IDS: usize = 32;

/// Limits the warnings, because unknown peers can connect as often as they like.
static REFUSED: LogLimiter = LogLimiter::new();

/// A slave with a fixed role whose log was longer than the master's.
pub(super) struct LongerLog {
    slave: BrokerId,
    host: IpAddr,
    end: Offset,
}

impl SlaveLink {
    /// Reads the slave's handshake. Fails if the slave does not prove that it belongs to this set.
    pub(super) async fn admit(&self, socket: &mut Socket) -> anyhow::Result<SlaveHandshake> {
        let has_fixed_role = self.protocol() == HaProtocol::WithoutEpochs;
        if has_fixed_role && !self.read_preface(socket).await? {
            return self.admit_by_address().await.inspect_err(|why| self.log_refused(why));
        }
        // A slave may send a challenge before its handshake.
        let challenge = socket.packet(|it| decode_challenge(it).ok_or(())).await?.ok();
        anyhow::ensure!(challenge.is_some() || !has_fixed_role, "no challenge follows the preface");
        let slave = match socket.packet(SlavePacket::decode).await?? {
            SlavePacket::Handshake(it) => it,
            other => anyhow::bail!("{other:?} before the handshake"),
        };
        self.check_set(&slave).inspect_err(|why| self.log_refused(why))?;
        if let Some(challenge) = challenge {
            let signed = self.exchange_signatures(challenge, slave, socket).await;
            signed.inspect_err(|why| self.log_refused(why))?;
            // With fixed roles every slave counts as soon as it has the log.
            return Ok(if has_fixed_role { without_handshake(slave.slave) } else { slave });
        }
        let admitted = match self.known_replicas.needs(&slave).await {
            Needs::Signature(secret) => self.ask_signature(secret, slave, socket).await.map(drop),
            Needs::KnownAddress => {
                let checked = self.known_replicas.check_address(slave.slave, self.peer.ip()).await;
                checked.and_then(|()| self.count_unsigned(slave.slave))
            }
            Needs::Nothing => self.count_unsigned(slave.slave),
        };
        admitted.inspect_err(|why| self.log_refused(why))?;
        Ok(slave)
    }

    /// Fails for a slave of another broker set. It would acknowledge for this set's replica with the same id (S3).
    /// Also fails for a slave that wants another process at this address: it would cut its log to this one's (S9).
    fn check_set(&self, slave: &SlaveHandshake) -> anyhow::Result<()> {
        let (config, id) = (&self.shared.config, slave.slave);
        anyhow::ensure!(
            slave.wants(&config.cluster_name, &config.broker_name, self.known_replicas.own_boot_id()),
            "replica {id} wants an earlier process at this address, or belongs to another broker set, whose master \
             has named an HA address that leads here. If this goes on, correct `brokerIP2` and `haListenPort` of that \
             master"
        );
        Ok(())
    }

    /// Whether a slave with a fixed role is going to sign. Otherwise it has sent its first offset, which RocketMQ's
    /// slaves do after 5 s.
    async fn read_preface(&self, socket: &mut Socket) -> anyhow::Result<bool> {
        while socket.buf.len() < SIGNING_PREFACE.len() {
            socket.read().await?;
        }
        if !socket.buf.starts_with(&SIGNING_PREFACE) {
            self.protocol().decode_slave(&socket.buf)?;
            return Ok(false);
        }
        socket.buf.advance(SIGNING_PREFACE.len());
        Ok(true)
    }

    /// Admits a slave that sends no handshake.
    async fn admit_by_address(&self) -> anyhow::Result<SlaveHandshake> {
        anyhow::ensure!(
            !self.shared.config.slaves.is_strict(),
            "it does not sign: give it the shared secret. RocketMQ's slaves need `controllerAclStrict=false` here"
        );
        let ids = self.known_replicas.identify_by_address(self.peer.ip()).await?;
        let connected: BTreeSet<BrokerId> = self.set.links.lock().values().map(|it| it.slave).collect();
        let slave = match ids[..] {
            [only] => only,
            _ => ids
                .into_iter()
                .chain(BrokerId::all_below(BrokerId::MAX))
                .find(|it| !connected.contains(it))
                .unwrap_or(BrokerId::FIRST),
        };
        self.count_unsigned(slave)?;
        Ok(without_handshake(slave))
    }

    /// Fails if too many ids have been admitted without a signature. Each keeps a connection, and its progress.
    fn count_unsigned(&self, id: BrokerId) -> anyhow::Result<()> {
        let most = if self.known_replicas.is_listed(id) { MOST_IDS } else { MOST_UNLISTED_IDS };
        let mut ids = self.set.unsigned_ids.lock();
        anyhow::ensure!(
            ids.len() < most || ids.contains(&id),
            "slaves with {most} ids have connected without a signature: list only slaves in `haTrustedAddresses`"
        );
        ids.insert(id);
        Ok(())
    }

    /// Fails for a slave whose log is longer than this one, or was so and has not changed. RocketMQ's slaves compare no
    /// bytes. They would append this log to other messages as soon as it is long enough.
    pub(super) fn check_log_end(&self, slave: BrokerId, end: Offset, own_end: Offset) -> anyhow::Result<()> {
        let mut longer_logs = self.set.longer_logs.lock();
        // A slave may return with another id, or from another address.
        let host = self.peer.ip();
        let was_longer = longer_logs.iter().any(|it| it.end == end && (it.slave == slave || it.host == host));
        if !was_longer {
            if end <= own_end {
                return Ok(());
            }
            longer_logs.push_front(LongerLog { slave, host, end });
            longer_logs.truncate(MOST_IDS);
        }
        let why = anyhow::anyhow!(
            "its log ends at {end}, with messages that this master lacks. Only one log can stay: follow `Choose the \
             log that stays` in docs/RECOVERY.md"
        );
        self.log_refused(&why);
        Err(why)
    }

    pub(super) fn log_refused(&self, why: &anyhow::Error) {
        let peer = self.peer;
        REFUSED.log(|suppressed| warn!(%peer, %why, suppressed, "refused a slave"));
    }

    /// Signs a slave's challenge, if that slave signs first.
    async fn exchange_signatures(
        &self,
        challenge: Challenge,
        handshake: SlaveHandshake,
        socket: &mut Socket,
    ) -> anyhow::Result<()> {
        let secret = self.shared.config.slaves.own.as_ref();
        let secret = secret.context("it asks for the shared secret: set secretFile or controllerSecretKey")?;
        let slaves_secret = self.ask_signature(secret, handshake, socket).await?;
        let signature = self.to_sign(SignaturePurpose::Master, handshake, challenge).sign(&slaves_secret);
        Ok(send_packet(&mut socket.stream, &encode_signature(&signature), &[]).await?)
    }

    fn to_sign(
        &self,
        purpose: SignaturePurpose,
        handshake: SlaveHandshake,
        challenge: Challenge,
    ) -> SignedHandshake<'_> {
        let (broker_set, master) = (&self.shared.config.broker_name, self.shared.published.heartbeats.id());
        SignedHandshake { purpose, broker_set, master, handshake, challenge }
    }

    /// Returns the secret with which the slave has signed.
    #[expect(clippy::disallowed_methods, reason = "a key or nonce must not repeat, and the simulation has no secret")]
    async fn ask_signature(
        &self,
        secret: &Secret,
        handshake: SlaveHandshake,
        socket: &mut Socket,
    ) -> anyhow::Result<String> {
        let asked = self.to_sign(SignaturePurpose::Replication, handshake, rand::random());
        send_packet(&mut socket.stream, &encode_challenge(&asked.challenge), &[]).await?;
        let signature = socket.packet(decode_signature).await??;
        let keys = "secretFile, controllerSecretKey, or innerClientAuthenticationCredentials";
        let refusal = || format!("replica {} does not know the secret: give it the same {keys}", handshake.slave);
        secret.keys().accepted().find(|it| asked.verify(it, &signature)).map(str::to_owned).with_context(refusal)
    }
}

fn without_handshake(slave: BrokerId) -> SlaveHandshake {
    SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Java, slave, set_digest: 0 }
}
