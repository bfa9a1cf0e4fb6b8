//! DLedger groups: brokers that elect their master and replicate by themselves, with nothing else to start.
//!
//! Each broker has a controller in its process. `dLegerPeers` has the addresses of these controllers; in RocketMQ,
//! DLedger's own Raft listens there. The rest is controller mode with settings that follow from the group:
//!
//! | RocketMQ's DLedger | Baton |
//! |---|---|
//! | A majority has each acknowledged message. | Every in-sync broker has it, and these are a majority at least. |
//! | The `brokerId` of a follower is the number in its id + 1. | The same. |
//! | Leadership returns to the brokers in `preferredLeaderId`. | They have the smallest `brokerElectionPriority`. |

use super::{Config, ConfigProblem};
use node::properties::list;
use proto::BrokerId;

/// The brokers in `dLegerPeers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DLedgerGroup {
    pub own: DLedgerPeer,
    /// All of them, this one included, in the order of the file.
    pub peers: Vec<DLedgerPeer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DLedgerPeer {
    /// A letter and a number, such as `n0`.
    pub id: String,
    /// The id under which clients know this broker while it is a slave.
    pub broker_id: BrokerId,
    /// `host:port` of its controller.
    pub address: String,
}

impl DLedgerPeer {
    /// Parses `n0-10.0.0.1:40911`.
    fn parse(text: &str) -> Option<DLedgerPeer> {
        let (id, address) = text.split_once('-')?;
        let number = id.strip_prefix(|it: char| it.is_ascii_alphabetic())?.parse::<u16>().ok()?;
        let (host, port) = address.rsplit_once(':')?;
        let is_address = !host.is_empty() && port.parse::<u16>().is_ok_and(|it| it > 0);
        let broker_id = BrokerId(number.into()).next();
        is_address.then(|| DLedgerPeer { id: id.to_owned(), broker_id, address: address.to_owned() })
    }

    fn has_port(&self, port: u16) -> bool {
        self.address.rsplit_once(':').is_some_and(|it| it.1.parse() == Ok(port))
    }
}

impl DLedgerGroup {
    /// The size of a majority. So many brokers, at least, have each acknowledged message. With fewer running, the group
    /// acknowledges none.
    pub fn majority(&self) -> usize {
        self.peers.len() / 2 + 1
    }

    /// What an operator may not expect of a group of this size.
    fn remark(&self) -> Option<String> {
        let (count, needed) = (self.peers.len(), self.majority());
        match count {
            1 => Some(
                "`dLegerPeers` names one broker: no other one has its messages, or takes over when it fails".to_owned(),
            ),
            _ if count.is_multiple_of(2) => Some(format!(
                "`dLegerPeers` names {count} brokers, and {needed} of them have to run: the group survives the loss of \
                 {}, as one of {} would",
                count - needed,
                count - 1
            )),
            _ => None,
        }
    }
}

impl Config {
    /// Whether controllers decide which replica is master: those of `controllerAddr`, or those in the brokers of a
    /// DLedger group.
    pub fn has_controllers(&self) -> bool {
        self.enable_controller_mode || self.enable_dledger_commit_log
    }

    /// The DLedger group of this broker. `None` if it is in none, and if [`Config::problems`] refuses the group.
    pub fn dledger_group(&self) -> Option<DLedgerGroup> {
        if self.enable_dledger_commit_log { self.read_group().ok() } else { None }
    }

    /// How many members the SyncStateSet needs before the master takes writes.
    pub(super) fn effective_min_in_sync_replicas(&self) -> usize {
        match self.dledger_group() {
            Some(group) => group.majority(),
            None if self.enable_controller_mode => self.min_in_sync_replicas.unwrap_or(1),
            None => 1,
        }
    }

    /// Among equally good replicas the controllers elect the one with the smallest number.
    pub(super) fn election_priority(&self) -> i32 {
        let is_preferred = |it: &DLedgerGroup| list(&self.preferred_leader_id).any(|id| id == it.own.id);
        if self.dledger_group().as_ref().is_some_and(is_preferred) { 0 } else { self.broker_election_priority }
    }

    /// What is allowed, but perhaps not meant.
    pub fn remarks(&self) -> Vec<String> {
        let named = [&self.d_leger_group, &self.d_leger_peers, &self.d_leger_self_id].iter().any(|it| !it.is_empty());
        let has_unused = !self.enable_controller_mode && !self.controller_addr.trim().is_empty();
        let unused = |why| has_unused.then(|| format!("`controllerAddr` has no effect: {why}"));
        if !self.enable_dledger_commit_log {
            let alone = "`dLegerPeers` and the other keys of a DLedger group have no effect: set \
                         enableDLegerCommitLog=true";
            let alone = named.then(|| alone.to_owned());
            let fixed = self.without_effect_in_fixed_role();
            return alone.into_iter().chain(unused("set enableControllerMode=true")).chain(fixed).collect();
        }
        let defaults = Config::default();
        let own = (self.all_ack_in_sync_state_set, self.in_sync_replicas, self.min_in_sync_replicas);
        let is_set =
            own != (defaults.all_ack_in_sync_state_set, defaults.in_sync_replicas, defaults.min_in_sync_replicas);
        let fixed = "`allAckInSyncStateSet`, `inSyncReplicas` and `minInSyncReplicas` have no effect in a DLedger \
                     group: every in-sync broker has an acknowledged message, and these are a majority";
        let size = self.dledger_group().and_then(|it| it.remark());
        let unused = unused("the brokers of a DLedger group have controllers of their own");
        let learner = "with `asyncLearner=true` this broker does not count for the majority that a send needs, so its \
                       DLedger group survives the loss of one broker less: remove the key";
        let learner = self.async_learner.then(|| learner.to_owned());
        size.into_iter().chain(is_set.then(|| fixed.to_owned())).chain(learner).chain(unused).collect()
    }

    pub(super) fn dledger_problems(&self) -> Vec<ConfigProblem> {
        if !self.enable_dledger_commit_log {
            return Vec::new();
        }
        let both = self.enable_controller_mode.then_some(ConfigProblem::DLedgerAndControllers);
        both.into_iter().chain(self.read_group().err().unwrap_or_default()).collect()
    }

    fn read_group(&self) -> Result<DLedgerGroup, Vec<ConfigProblem>> {
        let needed = [
            ("dLegerGroup", &self.d_leger_group, "give all brokers of the group the same one, such as broker-a"),
            (
                "dLegerPeers",
                &self.d_leger_peers,
                "list all brokers of the group, as in n0-10.0.0.1:40911;n1-10.0.0.2:40911;n2-10.0.0.3:40911",
            ),
            ("dLegerSelfId", &self.d_leger_self_id, "say which of `dLegerPeers` this broker is, such as n0"),
        ];
        let missing = needed.into_iter().filter(|it| it.1.trim().is_empty());
        let missing: Vec<_> = missing.map(|(key, _, cure)| ConfigProblem::NoDLedgerKey { key, cure }).collect();
        if !missing.is_empty() {
            return Err(missing);
        }
        self.parse_group().map_err(|it| vec![it])
    }

    fn parse_group(&self) -> Result<DLedgerGroup, ConfigProblem> {
        let mut peers = Vec::<DLedgerPeer>::new();
        for text in list(&self.d_leger_peers) {
            let peer = DLedgerPeer::parse(text).ok_or_else(|| ConfigProblem::DLedgerPeer(text.to_owned()))?;
            if peers.iter().any(|it| it.broker_id == peer.broker_id || it.address == peer.address) {
                return Err(ConfigProblem::DLedgerPeerTwice(text.to_owned()));
            }
            peers.push(peer);
        }
        let find = |key: &'static str, id: &str| {
            let ids = || peers.iter().map(|it| it.id.as_str()).collect::<Vec<_>>().join(", ");
            let found = peers.iter().find(|it| it.id == id).cloned();
            found.ok_or_else(|| ConfigProblem::NoDLedgerPeer { key, id: id.to_owned(), known: ids() })
        };
        let own = find("dLegerSelfId", self.d_leger_self_id.trim())?;
        for id in list(&self.preferred_leader_id) {
            find("preferredLeaderId", id)?;
        }
        for (key, port) in [("listenPort", self.listen_port), ("haListenPort", self.ha_port())] {
            if own.has_port(port) {
                return Err(ConfigProblem::DLedgerPort { key, port });
            }
        }
        Ok(DLedgerGroup { own, peers })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerRole;
    use ha::Acknowledgement;

    /// The lines that RocketMQ's files have, and no others.
    fn group() -> Config {
        Config {
            enable_dledger_commit_log: true,
            d_leger_group: "RaftNode00".into(),
            d_leger_peers: "n0-127.0.0.1:40911;n1-127.0.0.1:40912;n2-127.0.0.1:40913".into(),
            d_leger_self_id: "n1".into(),
            ..Config::default()
        }
    }

    #[test]
    fn four_lines_are_enough() {
        let config = group().named();
        assert!(config.problems().is_empty(), "{:?}", config.problems());
        assert!(config.remarks().is_empty() && config.may_be_slave() && config.fixed_role().is_none());
        assert_eq!(config.broker_name, "RaftNode00");
        assert_eq!(config.controllers(), ["127.0.0.1:40911", "127.0.0.1:40912", "127.0.0.1:40913"]);
        let ha = config.ha(10911).expect("valid");
        assert_eq!((ha.preferred_id, ha.min_in_sync_replicas), (Some(BrokerId(2)), 2));
        assert_eq!(ha.acknowledgement, Acknowledgement::AllInSyncStateSet);
        assert!(config.durability_in_words().contains("at least 2 of 3"), "{}", config.durability_in_words());
    }

    /// RocketMQ's DLedger ignores these keys, too, so files have whatever their template had.
    #[test]
    fn keys_of_other_forms_change_nothing() {
        let config = Config {
            broker_name: "orders".into(),
            broker_id: BrokerId(-1),
            broker_role: BrokerRole::SyncMaster,
            in_sync_replicas: Some(1),
            ..group()
        };
        assert!(config.problems().is_empty(), "{:?}", config.problems());
        assert_eq!(config.clone().named().broker_name, "orders");
        let ha = config.ha(10911).expect("valid");
        assert_eq!((ha.acknowledgement, ha.min_in_sync_replicas), (Acknowledgement::AllInSyncStateSet, 2));
        assert!(config.remarks().concat().contains("`inSyncReplicas`"));
    }

    #[test]
    fn preferred_leaders_are_elected_first() {
        let priority = |preferred: &str| {
            let config = Config { preferred_leader_id: preferred.into(), ..group() };
            config.ha(10911).expect("valid").election_priority
        };
        assert_eq!([priority("n0"), priority("n0;n1"), priority("")], [i32::MAX, 0, i32::MAX]);
    }

    #[test]
    fn groups_of_other_sizes_work_and_say_what_they_survive() {
        let of = |peers: &str| Config { d_leger_peers: peers.into(), d_leger_self_id: "n0".into(), ..group() };
        let (one, two) = (of("n0-a:1"), of("n0-a:1;n1-b:1"));
        let majority = |it: &Config| it.dledger_group().expect("valid").majority();
        assert_eq!([majority(&one), majority(&two), majority(&group())], [1, 2, 2]);
        assert!(one.remarks().concat().contains("names one broker"));
        assert!(Config { async_learner: true, ..group() }.remarks().concat().contains("one broker less"));
        assert!(two.remarks().concat().contains("survives the loss of 0, as one of 1 would"), "{:?}", two.remarks());
    }

    #[test]
    fn contradictions_are_named_with_the_key_and_the_cure() {
        let missing = Config { enable_dledger_commit_log: true, ..Config::default() };
        let told: Vec<_> = missing.problems().iter().map(ToString::to_string).collect();
        assert_eq!(told.len(), 3, "{told:?}");
        assert!(told.iter().zip(["dLegerGroup", "dLegerPeers", "dLegerSelfId"]).all(|(it, key)| it.contains(key)));
        let controllers = "127.0.0.1:9878".to_owned();
        let mistakes = [
            (
                Config { enable_controller_mode: true, controller_addr: controllers, ..group() },
                "`enableControllerMode=true`",
            ),
            (Config { d_leger_peers: "n0:127.0.0.1:40911".into(), ..group() }, "`n0:127.0.0.1:40911`"),
            (Config { d_leger_peers: "node-a:1".into(), ..group() }, "`node-a:1`"),
            (Config { d_leger_peers: "n1-a:1;m1-b:1".into(), ..group() }, "`m1-b:1`"),
            (Config { d_leger_peers: "n1-a:1;n2-a:1".into(), ..group() }, "`n2-a:1`"),
            (Config { d_leger_self_id: "n7".into(), ..group() }, "`dLegerSelfId=n7` is not among"),
            (Config { preferred_leader_id: "n7".into(), ..group() }, "`preferredLeaderId=n7` is not among"),
            (Config { listen_port: 40911, ..group() }, "`haListenPort`"),
            (Config { listen_port: 40912, ..group() }, "`listenPort`"),
        ];
        for (config, names) in mistakes {
            let told: Vec<_> = config.problems().iter().map(ToString::to_string).collect();
            assert!(told.len() == 1 && told[0].contains(names), "{told:?}: want {names}");
        }
        let forgotten = Config { enable_dledger_commit_log: false, ..group() };
        assert!(forgotten.remarks().concat().contains("enableDLegerCommitLog=true"));
        for (config, why) in [(Config::default(), "enableControllerMode=true"), (group(), "of their own")] {
            let told = Config { controller_addr: "127.0.0.1:9878".into(), ..config }.remarks();
            assert!(told.len() == 1 && told[0].contains(why), "{told:?}: want {why}");
        }
    }
}
