//! What no single key can say: combinations that make no sense, each with the key and the cure.

use super::{Config, address};
use ha::{Acknowledgement, FixedRole};
use node::properties::{Origins, list, path_problem};
use node::tls::Mode;
use proto::{BrokerId, MASTER_ID};
use std::net::IpAddr;

/// The largest body, in bytes, that fits into one frame together with the topic, the properties and the header.
const LARGEST_MESSAGE: usize = proto::MAX_FRAME - 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigProblem {
    #[error(
        "`enableControllerMode=true` needs `controllerAddr`: name the controllers, such as \
         `controllerAddr=10.0.0.1:9878;10.0.0.2:9878`"
    )]
    NoControllers,
    #[error(
        "`{key}` is set, and `{mode}` is missing or misspelt: this new broker would lead its set by itself. Write \
         `{mode}=true`, or `{mode}=false` if it is meant to"
    )]
    NoMode { key: &'static str, mode: &'static str },
    #[error(
        "`enableControllerMode=true` needs `brokerName`: give all replicas of one broker set the same name, such as \
         `brokerName=broker-a`"
    )]
    NoBrokerName,
    #[error(
        "`enableDLegerCommitLog=true` and `enableControllerMode=true` exclude each other: the brokers of a DLedger \
         group have their own controllers. Remove one of the two lines"
    )]
    DLedgerAndControllers,
    #[error("`enableDLegerCommitLog=true` needs `{key}`: {cure}")]
    NoDLedgerKey { key: &'static str, cure: &'static str },
    #[error("`dLegerPeers`: `{0}`: want a letter and a number, and the address, as in n0-10.0.0.1:40911")]
    DLedgerPeer(String),
    #[error(
        "`dLegerPeers`: `{0}` has the number or the address of another entry: each broker needs its own, as in \
         n0-10.0.0.1:40911;n1-10.0.0.2:40911"
    )]
    DLedgerPeerTwice(String),
    #[error("`{key}={id}` is not among `dLegerPeers` ({known}): correct one of them")]
    NoDLedgerPeer { key: &'static str, id: String, known: String },
    #[error("`dLegerPeers` gives this broker port {port}, which is its `{key}` already: choose another `{key}`")]
    DLedgerPort { key: &'static str, port: u16 },
    #[error(
        "`aclEnable=true` needs `rocketmqHome`, or ROCKETMQ_HOME in the environment: the accounts are in its file \
         conf/plain_acl.yml"
    )]
    NoAccounts,
    #[error("{0}")]
    TrustedProxies(String),
    #[error(
        "access control of a set needs \
         `innerClientAuthenticationCredentials={{\"accessKey\":\"…\",\"secretKey\":\"…\"}}`, the same in \
         the file of each replica and with the controllers' secret: replicas prove with it who they are"
    )]
    NoInnerCredentials,
    #[error("`{0}`: want {{\"username\":\"…\",\"password\":\"…\"}} with neither of them empty")]
    InitUser(&'static str),
    #[error("{0}")]
    Access(String),
    #[error("`initAuthenticationUser` has the name of the shared secret, but another password: remove this line")]
    InitUserHasSecretsName,
    #[error("{0}")]
    Path(String),
    #[error("`storeType={value}`: want `default`. {way_back}")]
    StoreType { value: String, way_back: &'static str },
    #[error("`{key}={value}`: want codes of requests, such as 105. `mqadmin createAcl -i` lets addresses in")]
    Whitelist { key: &'static str, value: String },
    #[error("`{key}={value}`: want host:port, several separated by `;`")]
    BadAddress { key: &'static str, value: String },
    #[error("`haTrustedAddresses={0}`: want single IP addresses, or `*`")]
    Trusted(String),
    #[error("`{key}={value}`: want letters, digits and `_-.|%`; `#` and blanks cannot be part of a name")]
    BadName { key: &'static str, value: String },
    #[error(
        "`{key}={value}`: want an IP address or a name by which other hosts reach this one, with `:port` if another \
         port is published; leave the key out to use this host's own"
    )]
    BadIp { key: &'static str, value: String },
    #[error(
        "`brokerAddressByNetwork={0}`: want network=address, such as 192.168.0.0/16=192.168.1.5:30911, several \
         separated by `;`"
    )]
    AddressByNetwork(String),
    #[error("`bindAddress={0}`: want an IP address of this host, or 0.0.0.0 for all")]
    BadBind(String),
    #[error(
        "`minInSyncReplicas={min}` is more than `inSyncReplicas={want}`: nothing could ever be acknowledged; \
         lower the first or raise the second"
    )]
    MinAboveInSync { min: usize, want: usize },
    #[error("`{key}={value}`: want {want}")]
    OutOfRange { key: &'static str, value: i64, want: &'static str },
    #[error(
        "`brokerId={0}` with `brokerRole=SLAVE`: 0 is the master; give each slave of one `brokerName` a number of its \
         own, such as `brokerId=1`"
    )]
    SlaveId(BrokerId),
    #[error(
        "`brokerId={id}` with `brokerRole={role}`: a master has `brokerId=0`; a slave has `brokerRole=SLAVE`; a \
         replica whose role the controllers choose has `enableControllerMode=true` and `controllerAddr`"
    )]
    MasterId { id: BrokerId, role: &'static str },
    #[error("`brokerRole=SLAVE` needs `brokerName`: the name of the master that this broker copies")]
    SlaveWithoutName,
    #[error("`haListenPort={0}` equals `listenPort`: leave it out to use listenPort + 1")]
    SamePort(u16),
    #[error(
        "`{0}` is missing: `controllerAclEnable=true` needs secretFile, controllerSecretKey or \
         innerClientAuthenticationCredentials"
    )]
    NoCredentials(&'static str),
    #[error(
        "`{key}` differs from `{other}`: with `controllerAclEnable=true` the servers would refuse each other. Write \
         the same name and secret into both, or remove `innerClientAuthenticationCredentials`"
    )]
    TwoSecrets { key: &'static str, other: &'static str },
    #[error(
        "`haTlsMode` needs the shared secret, with which replicas prove who they are: give each the same \
         secretFile"
    )]
    HaTlsWithoutSecret,
    #[error("the archive: {0} (docs/BACKUP.md)")]
    Archive(String),
    #[error("`haTlsMode`: {0}")]
    HaTls(String),
    #[error("`deleteWhen={0}`: want hours from 00 to 23, several separated by `;`")]
    DeleteWhen(String),
    #[error("`messageDelayLevel={value}`: {why}")]
    DelayLevels { value: String, why: String },
    #[error("`slaveReadSpread=true` needs `slaveReadEnable=true`")]
    SpreadWithoutRead,
}

fn name(key: &'static str, value: &str) -> Result<(), ConfigProblem> {
    // The controller and the nameserver build keys such as `cluster#name`.
    let fine = |c: char| c.is_ascii_alphanumeric() || "_-.|%".contains(c);
    if value.is_empty() || !value.chars().all(fine) {
        return Err(ConfigProblem::BadName { key, value: value.to_owned() });
    }
    Ok(())
}

fn addresses(key: &'static str, list: &[String]) -> Result<(), ConfigProblem> {
    let is_host = |it: &str| !it.is_empty() && !it.contains(['/', '$', '{']);
    let fine =
        |it: &&String| it.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok());
    match list.iter().find(|it| !fine(it)) {
        Some(bad) => Err(ConfigProblem::BadAddress { key, value: bad.clone() }),
        None => Ok(()),
    }
}

fn trusted(list: &str) -> Result<(), ConfigProblem> {
    let bad = node::properties::list(list).find(|it| *it != "*" && it.parse::<std::net::IpAddr>().is_err());
    bad.map_or(Ok(()), |it| Err(ConfigProblem::Trusted(it.to_owned())))
}

impl Config {
    /// Everything that is wrong; what no single value can tell included.
    pub fn problems(&self) -> Vec<ConfigProblem> {
        let mut all = self.unserved();
        all.extend(self.wrong_numbers());
        all.extend(self.two_secrets());
        let checks = [
            self.access.trusted_networks().map(drop).map_err(ConfigProblem::Access),
            self.wanted_secret().map(drop),
            self.init_users().map(drop),
            self.check_access_control(),
            name("brokerClusterName", &self.broker_cluster_name),
            self.check_name(),
            self.check_bind(),
            address::check("brokerIP1", &self.broker_ip1),
            address::check("brokerIP2", &self.broker_ip2),
            self.address_by_network(self.listen_port).map(drop),
            addresses("namesrvAddr", &self.nameservers()),
            addresses("controllerAddr", &self.controllers()),
            trusted(&self.ha_trusted_addresses),
            whitelist("authenticationWhitelist", &self.authentication_whitelist),
            whitelist("authorizationWhitelist", &self.authorization_whitelist),
            self.check_delays(),
            self.check_controllers(),
            self.check_role(),
            self.check_replica_tls(),
            self.check_archive(),
            self.check_acknowledgement(),
        ];
        for problem in checks.into_iter().filter_map(Result::err) {
            // Each check that needs the secret fails with it.
            if !all.contains(&problem) {
                all.push(problem);
            }
        }
        let paths = [
            ("storePathRootDir", &self.store_path_root_dir),
            ("storePathCommitLog", &self.store_path_commit_log),
            ("storePathEpochFile", &self.store_path_epoch_file),
            ("storePathBrokerIdentity", &self.store_path_broker_identity),
        ];
        let wrong_path = |(key, path): (&str, &Option<String>)| path_problem(key, path.as_deref()?);
        all.extend(paths.into_iter().filter_map(wrong_path).map(ConfigProblem::Path));
        all
    }

    /// With the nearest possible value for each one that is beyond a limit and does no harm.
    pub fn within_limits(self) -> Config {
        let max_message_size = self.max_message_size.min(LARGEST_MESSAGE);
        Config { max_message_size, ha_max_time_slave_not_catchup: self.ha_max_time_slave_not_catchup.max(1), ..self }
    }

    /// Names the values that [`Config::within_limits`] changes.
    pub fn beyond_limits(&self) -> impl Iterator<Item = String> {
        let (given, used) = (self.lines(), self.clone().within_limits().lines());
        let changed = given.into_iter().zip(used).filter(|(given, used)| given != used);
        changed.map(|((key, given), (_, used))| format!("`{key}={given}` is beyond the limit, and counts as {used}"))
    }

    /// The first of [`Config::problems`].
    pub fn validate(&self) -> Result<(), ConfigProblem> {
        self.problems().into_iter().next().map_or(Ok(()), Err)
    }

    /// Fails if a new broker names its set's controllers, and the key is missing that makes it obey them. It would be a
    /// master, and take over a set whose replicas are stopped. `origins` has the keys that were given.
    pub fn check_new_broker(&self, origins: &Origins) -> Result<(), ConfigProblem> {
        let modes = [
            ("controllerAddr", &self.controller_addr, "enableControllerMode"),
            ("dLegerPeers", &self.d_leger_peers, "enableDLegerCommitLog"),
        ];
        let lacking = modes.into_iter().find(|(_, value, mode)| !value.is_empty() && !origins.contains_key(*mode));
        let lacking = lacking.filter(|_| !self.has_controllers() && !self.store().commit_log.exists());
        lacking.map_or(Ok(()), |(key, _, mode)| Err(ConfigProblem::NoMode { key, mode }))
    }

    /// What a broker that went on without would silently do worse than its operator believes.
    fn unserved(&self) -> Vec<ConfigProblem> {
        let mut all = self.dledger_problems();
        if self.store_type != "default" {
            let way_back = catalog::missing_tables::ROCKSDB_WAY_BACK;
            all.push(ConfigProblem::StoreType { value: self.store_type.clone(), way_back });
        }
        all
    }

    /// A broker that signs with one secret and demands another cannot work with servers that have the same file. Each
    /// of the two keys gets a problem, so that both lines are named.
    fn two_secrets(&self) -> Vec<ConfigProblem> {
        const INNER: &str = "innerClientAuthenticationCredentials";
        let key = match (self.credentials(), self.wanted_secret().map(|it| it.map(|it| it.credentials()))) {
            (Ok(Some(own)), Ok(Some(wanted))) if own.0 != wanted.0 => "controllerAccessKey",
            (Ok(Some(own)), Ok(Some(wanted))) if own.1 != wanted.1 => "controllerSecretKey",
            _ => return Vec::new(),
        };
        vec![ConfigProblem::TwoSecrets { key, other: INNER }, ConfigProblem::TwoSecrets { key: INNER, other: key }]
    }

    fn check_access_control(&self) -> Result<(), ConfigProblem> {
        match () {
            () if self.acl_enable && self.accounts_folder().is_none() => Err(ConfigProblem::NoAccounts),
            () if self.has_access_control() && self.may_be_slave() && self.credentials() == Ok(None) => {
                Err(ConfigProblem::NoInnerCredentials)
            }
            () => Ok(()),
        }
    }

    fn check_name(&self) -> Result<(), ConfigProblem> {
        let named = self.clone().named().broker_name;
        match () {
            () if !named.is_empty() => name("brokerName", &named),
            // `dLegerGroup` is missing, too, which is another problem in the list.
            () if self.enable_dledger_commit_log => Ok(()),
            () if self.enable_controller_mode => Err(ConfigProblem::NoBrokerName),
            () => Err(ConfigProblem::SlaveWithoutName),
        }
    }

    fn check_bind(&self) -> Result<(), ConfigProblem> {
        if self.bind_address.parse::<IpAddr>().is_err() {
            return Err(ConfigProblem::BadBind(self.bind_address.clone()));
        }
        if self.listen_port != 0 && self.ha_port() == self.listen_port {
            return Err(ConfigProblem::SamePort(self.listen_port));
        }
        Ok(())
    }

    fn check_replica_tls(&self) -> Result<(), ConfigProblem> {
        if self.replica_tls()?.is_some_and(|it| it.is_enforced) && self.tls.server_mode == Mode::Disabled {
            return Err(ConfigProblem::HaTls(
                "replicas call each other with TLS: remove `tls.server.mode=disabled`".into(),
            ));
        }
        Ok(())
    }

    fn check_delays(&self) -> Result<(), ConfigProblem> {
        let levels = store::DelayLevels::parse(&self.message_delay_level);
        levels.map(drop).map_err(|why| ConfigProblem::DelayLevels { value: self.message_delay_level.clone(), why })
    }

    fn check_controllers(&self) -> Result<(), ConfigProblem> {
        match () {
            () if self.enable_controller_mode && self.controllers().is_empty() => Err(ConfigProblem::NoControllers),
            () if self.slave_read_spread && !self.slave_read_enable => Err(ConfigProblem::SpreadWithoutRead),
            () => Ok(()),
        }
    }

    /// Checks whether `brokerId` fits `brokerRole`. RocketMQ makes every master 0.
    fn check_role(&self) -> Result<(), ConfigProblem> {
        let id = self.broker_id;
        match self.fixed_role() {
            None => Ok(()),
            Some(FixedRole::Slave(_)) if id <= MASTER_ID => Err(ConfigProblem::SlaveId(id)),
            Some(FixedRole::AsyncMaster) if id != MASTER_ID => {
                Err(ConfigProblem::MasterId { id, role: "ASYNC_MASTER" })
            }
            Some(FixedRole::SyncMaster) if id != MASTER_ID => Err(ConfigProblem::MasterId { id, role: "SYNC_MASTER" }),
            Some(_) => Ok(()),
        }
    }

    fn check_acknowledgement(&self) -> Result<(), ConfigProblem> {
        match self.acknowledgement() {
            Acknowledgement::InSyncReplicas(want) if self.effective_min_in_sync_replicas() > want => {
                Err(ConfigProblem::MinAboveInSync { min: self.effective_min_in_sync_replicas(), want })
            }
            _ => Ok(()),
        }
    }

    fn wrong_numbers(&self) -> Vec<ConfigProblem> {
        let heartbeat = self.broker_heartbeat_interval as i64;
        // One of the largest requests has to fit.
        let request = proto::MAX_FRAME as i64;
        let least = [
            ("minInSyncReplicas", self.min_in_sync_replicas.unwrap_or(1) as i64, 1, "at least 1"),
            ("inSyncReplicas", self.in_sync_replicas.unwrap_or(1) as i64, 1, "at least 1"),
            ("defaultTopicQueueNums", self.default_topic_queue_nums.into(), 1, "at least 1"),
            ("maxMessageSize", self.max_message_size as i64, 1, "bytes, at least 1"),
            ("mappedFileSizeConsumeQueue", self.mapped_file_size_consume_queue as i64, 20, "bytes, at least 20"),
            ("maxHashSlotNum", self.max_hash_slot_num.into(), 1, "at least 1"),
            // One key of each file is never used.
            ("maxIndexNum", self.max_index_num.into(), 2, "at least 2"),
            ("brokerHeartbeatInterval", heartbeat, 1, "milliseconds, at least 1"),
            ("registerNameServerPeriod", self.register_name_server_period as i64, 1, "milliseconds, at least 1"),
            ("flushDelayOffsetInterval", self.flush_delay_offset_interval as i64, 1, "milliseconds, at least 1"),
            ("registerBrokerTimeoutMills", self.register_broker_timeout_mills as i64, 1, "milliseconds, at least 1"),
            ("slaveTimeout", self.slave_timeout as i64, 1, "milliseconds, at least 1"),
            ("syncFlushTimeout", self.sync_flush_timeout as i64, 1, "milliseconds, at least 1"),
            ("transactionCheckInterval", self.transaction_check_interval as i64, 1, "milliseconds, at least 1"),
            ("channelExpiredTimeout", self.channel_expired_timeout as i64, 1, "milliseconds, at least 1"),
            ("maxTransferCountOnMessageInMemory", self.max_transfer_count_on_message_in_memory as i64, 1, "at least 1"),
            ("haSendHeartbeatInterval", self.ha_send_heartbeat_interval as i64, 1, "milliseconds, at least 1"),
            ("haHousekeepingInterval", self.ha_housekeeping_interval as i64, 1, "milliseconds, at least 1"),
            ("forwardHoldMillis", self.forward_hold_millis as i64, 0, "milliseconds, 0 to refuse at once"),
            ("forwardHoldCount", self.forward_hold_count as i64, 1, "at least 1"),
            ("forwardHoldBytes", self.forward_hold_bytes as i64, request, "bytes, at least 16777216 (one request)"),
            ("defaultInvisibleTimeMills", self.default_invisible_time_mills as i64, 1000, "at least 1000"),
            ("popInflightMessageThreshold", self.pop_inflight_message_threshold as i64, 1, "at least 1"),
            ("cleanResourceInterval", self.clean_resource_interval as i64, 1, "milliseconds, at least 1"),
            ("tieredStoreFileReservedTime", self.tiered_store_file_reserved_time as i64, 1, "hours, at least 1"),
            (
                "tieredStoreGroupCommitTimeout",
                self.tiered_store_group_commit_timeout as i64,
                100,
                "milliseconds, at least 100",
            ),
            ("scrubBytesPerSecond", self.scrub_bytes_per_second as i64, 65_536, "bytes, at least 65536"),
            // One record and its end-of-file blank must fit, whatever its topic and properties.
            ("mappedFileSizeCommitLog", self.mapped_file_size_commit_log as i64, 65_536, "bytes, at least 65536"),
            (
                "controllerHeartBeatTimeoutMills",
                self.controller_heart_beat_timeout_mills as i64,
                heartbeat.saturating_add(1),
                "more than brokerHeartbeatInterval, better three times as much",
            ),
        ];
        let too_small = least.into_iter().filter(|(_, value, least, _)| value < least);
        let mut wrong: Vec<_> =
            too_small.map(|(key, value, _, want)| ConfigProblem::OutOfRange { key, value, want }).collect();
        let percentages = [
            ("popFromRetryProbability", i64::from(self.pop_from_retry_probability)),
            ("popFromRetryProbabilityForPriority", self.pop_from_retry_probability_for_priority.into()),
        ];
        for (key, value) in percentages.into_iter().filter(|it| !(0..=100).contains(&it.1)) {
            wrong.push(ConfigProblem::OutOfRange { key, value, want: "0 to 100" });
        }
        if !(1..=50_000_000).contains(&self.deduplication_window_messages) {
            let (key, value) = ("deduplicationWindowMessages", self.deduplication_window_messages as i64);
            wrong.push(ConfigProblem::OutOfRange { key, value, want: "1 to 50000000" });
        }
        wrong.extend(
            node::listener::networks("trustedProxies", &self.trusted_proxies).err().map(ConfigProblem::TrustedProxies),
        );
        if ![0, 2, 4, 6].contains(&self.broker_permission) {
            let (key, value) = ("brokerPermission", self.broker_permission.into());
            wrong.push(ConfigProblem::OutOfRange { key, value, want: "0, 2 (write), 4 (read) or 6" });
        }
        if list(&self.delete_when).any(|it| !it.parse::<i8>().is_ok_and(|hour| (0..24).contains(&hour))) {
            wrong.push(ConfigProblem::DeleteWhen(self.delete_when.clone()));
        }
        wrong
    }
}

/// Refuses addresses, which would let nobody in. RocketMQ's handbook describes the keys as lists of them.
fn whitelist(key: &'static str, value: &str) -> Result<(), ConfigProblem> {
    let is_address = |it: &str| it.split('/').next().is_some_and(|it| it.parse::<IpAddr>().is_ok());
    let has_address = list(value).any(is_address);
    if has_address { Err(ConfigProblem::Whitelist { key, value: value.to_owned() }) } else { Ok(()) }
}
