//! Compares a master's settings with those of a replica, before that copies or cuts a byte.
//!
//! The HA packets name neither the broker set nor the size of the log's files. So the replica asks with
//! GET_BROKER_CONFIG (26), which RocketMQ's brokers answer, too.

use crate::HaConfig;
use node::remoting::{CallError, Client};
use proto::acl::is_refusal;
use proto::code::{request, response};
use proto::remoting::Frame;
use std::time::Duration;

/// Longest wait for a master's settings. A busy master must not count as dead.
pub(crate) const ANSWER: Duration = Duration::from_secs(3);
/// The same wait where the replica goes on without an answer: at the start, and under a master that controllers chose.
pub(crate) const QUICK_ANSWER: Duration = Duration::from_secs(1);

/// Why a replica must not copy from a master.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MasterMismatch {
    #[error(
        "`brokerName={own}`, but the broker that is registered as its master, at {master}, is named {masters}: correct \
         `brokerName` or `namesrvAddr`. If both are right, start the real master, and check the address that it \
         registers"
    )]
    Name { master: String, own: String, masters: String },
    #[error(
        "`brokerClusterName={own}`, but the master of this `brokerName` at {master} belongs to the cluster {masters}: \
         correct one of the two keys, or `namesrvAddr`"
    )]
    Cluster { master: String, own: String, masters: String },
    #[error(
        "the master at {master} sends its slaves to {other}, which is a broker of {name}: correct `brokerIP2` in the \
         master's file. If this slave has copied from there, follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    HaAddress { master: String, other: String, name: String },
    /// RocketMQ's masters add a slave to the SyncStateSet by its log alone.
    #[error(
        "the master at {master} refuses this broker's requests, so it could lead without topics and offsets: give it \
         credentials that the master accepts (`innerClientAuthenticationCredentials`), or put it on the white list"
    )]
    NoPermission { master: String },
    /// Copied records would lie across the borders of this log's files.
    #[error(
        "this broker's commit log has files of {own} bytes, and the master at {master} has files of {masters}: set \
         `mappedFileSizeCommitLog={masters}`. A store keeps its size, so this one cannot copy that master: follow \
         `Choose the log that stays` in docs/RECOVERY.md"
    )]
    FileSize { master: String, own: u64, masters: u64 },
}

/// What a master has told of its configuration.
pub(crate) struct MasterSettings {
    address: String,
    /// `key=value` lines. Empty if the master has refused the request.
    text: String,
    /// Whether it has refused for lack of permission.
    is_forbidden: bool,
}

impl MasterSettings {
    pub(crate) async fn ask(client: &Client, address: &str, timeout: Duration) -> Result<MasterSettings, CallError> {
        let answer = client.call(address, Frame::request(request::GET_BROKER_CONFIG), timeout).await?;
        let body = if answer.code == response::SUCCESS { &answer.body[..] } else { &[] };
        let (text, is_forbidden) = (
            String::from_utf8_lossy(body).into_owned(),
            is_refusal(answer.code, answer.remark.as_deref().unwrap_or_default()),
        );
        Ok(MasterSettings { address: address.to_owned(), text, is_forbidden })
    }

    /// Asks a broker that the nameservers list in this replica's set. `None` without an answer, or if it has another
    /// name: a dead broker may still be registered, and a broker of another set may have got its address.
    pub(crate) async fn ask_registered(
        config: &HaConfig,
        client: &Client,
        address: &str,
        timeout: Duration,
    ) -> Option<MasterSettings> {
        let settings = MasterSettings::ask(client, address, timeout).await.ok()?;
        settings.get("brokerName").is_none_or(|it| it == config.broker_name).then_some(settings)
    }

    /// Fails if the master's access control refuses this replica.
    pub(crate) fn check_permission(&self) -> Result<(), MasterMismatch> {
        if self.is_forbidden { Err(MasterMismatch::NoPermission { master: self.address.clone() }) } else { Ok(()) }
    }

    /// Whether the master is Baton's and demands the shared secret.
    pub(crate) fn signs(&self) -> bool {
        self.get("controllerAclEnable") == Some("true") && !self.is_rocketmqs()
    }

    /// Whether the master accepts TLS for replication. RocketMQ's would take a handshake for an acknowledgement.
    pub(crate) fn offers_tls(&self) -> bool {
        matches!(self.get("haTlsMode"), Some("permissive" | "enforcing")) && !self.is_rocketmqs()
    }

    /// RocketMQ's broker also lists the keys of its file that it does not know, so its threads tell it apart.
    fn is_rocketmqs(&self) -> bool {
        self.get("sendMessageThreadPoolNums").is_some()
    }

    /// `None` if the master has refused to tell. The brokers of a DLedger group have their controllers with them.
    pub(crate) fn has_controllers(&self) -> Option<bool> {
        let keys = ["enableControllerMode", "enableDLegerCommitLog"];
        (!self.text.is_empty()).then(|| keys.iter().any(|it| self.get(it) == Some("true")))
    }

    /// The addresses in the master's `controllerAddr`, or in the `dLegerPeers` of its DLedger group.
    pub(crate) fn controllers(&self) -> Vec<&str> {
        let list = |key| node::properties::list(self.get(key).unwrap_or_default());
        match self.get("enableDLegerCommitLog") {
            Some("true") => list("dLegerPeers").filter_map(|it| Some(it.split_once('-')?.1)).collect(),
            _ => list("controllerAddr").collect(),
        }
    }

    /// Compares with a replica's names and the size of its log files. What the master has not told counts as equal.
    pub(crate) fn check(&self, cluster: &str, name: &str, file_size: u64) -> Result<(), MasterMismatch> {
        let master = self.address.clone();
        let other = |key, own: &str| self.get(key).filter(|it| *it != own).map(str::to_owned);
        if let Some(masters) = other("brokerName", name) {
            return Err(MasterMismatch::Name { master, own: name.to_owned(), masters });
        }
        if let Some(masters) = other("brokerClusterName", cluster) {
            return Err(MasterMismatch::Cluster { master, own: cluster.to_owned(), masters });
        }
        match self.get("mappedFileSizeCommitLog").and_then(|it| it.parse().ok()) {
            Some(masters) if masters != file_size => Err(MasterMismatch::FileSize { master, own: file_size, masters }),
            _ => Ok(()),
        }
    }

    /// The master's `listenPort` on the host of its `brokerIP2`, if that is another address than its own.
    pub(crate) fn second_address(&self) -> Option<String> {
        let (host, port) = (self.get("brokerIP2").filter(|it| !it.is_empty())?, self.address.rsplit_once(':')?.1);
        Some(format!("{host}:{port}")).filter(|it| *it != self.address)
    }

    /// Fails if `second`, the broker at [`MasterSettings::second_address`], would send the log of another set.
    pub(crate) fn check_second(&self, second: &MasterSettings) -> Result<(), MasterMismatch> {
        let is_same = |key| self.get(key) == second.get(key);
        match second.get("brokerName") {
            Some(name) if !(is_same("brokerName") && is_same("brokerClusterName")) && is_same("haListenPort") => {
                let (master, other) = (self.address.clone(), second.address.clone());
                let name = format!("{name} in cluster {}", second.get("brokerClusterName").unwrap_or_default());
                Err(MasterMismatch::HaAddress { master, other, name })
            }
            _ => Ok(()),
        }
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.text.lines().find_map(|it| Some(it.strip_prefix(key)?.strip_prefix('=')?.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controllers_of_a_dledger_master_are_its_peers() {
        for (is_dledger, expected) in [(true, ["a-1:1", "b:1"]), (false, ["c:1", "d:1"])] {
            let text =
                format!("controllerAddr=c:1, d:1\ndLegerPeers=n0-a-1:1;n1-b:1\nenableDLegerCommitLog={is_dledger}");
            assert_eq!(MasterSettings { address: "m:1".into(), text, is_forbidden: false }.controllers(), expected);
        }
    }

    #[test]
    fn only_what_a_master_has_told_can_differ() {
        let check = |text: &str| {
            MasterSettings { address: "m:1".into(), text: text.into(), is_forbidden: false }.check("c", "a", 4096)
        };
        assert_eq!(check(""), Ok(()));
        assert_eq!(check("brokerNameX=b\nbrokerName=a\r\nbrokerClusterName=c\nmappedFileSizeCommitLog=4096"), Ok(()));
        assert!(matches!(check("brokerName=b\nbrokerClusterName=d"), Err(MasterMismatch::Name { .. })));
        assert!(matches!(check("brokerName=a\nbrokerClusterName=d"), Err(MasterMismatch::Cluster { .. })));
        assert!(matches!(check("mappedFileSizeCommitLog=8192"), Err(MasterMismatch::FileSize { masters: 8192, .. })));
    }
}
