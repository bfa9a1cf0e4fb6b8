//! Failover aliases: which alias a slave is announced under, and where a send through an alias goes.
//!
//! All sends through one alias go to one queue, and different aliases use different queues. So a selector that hashes
//! over the queues of the route keeps its order. A producer keeps an alias until it reads the route again. So every
//! replica resolves every alias of its set, in any role.

use crate::broker::Broker;
use crate::config::Config;
use crate::tables::topics::TopicTable;
use ::ha::{Role, RoleState};
use proto::body::TopicConfig;
use proto::header::SendMessageRequest;
use proto::topic::{self, perm};
use proto::{BrokerId, Millis, alias};
use std::collections::BTreeMap;

/// Rewrites broker name and queue of a send through an alias of this set, as if the send named the set itself. Other
/// sends stay as they are. Call this before the message is appended.
pub(crate) fn resolve(broker: &Broker, header: &mut SendMessageRequest) {
    let own = &broker.config.broker_name;
    if let Some(id) = header.broker_name.as_deref().and_then(|it| replica_of(own, it)) {
        let queues = broker.metadata.settings().topics.config(&header.topic).map_or(0, |it| it.write_queue_nums);
        header.queue_id = queue(id, queues);
        header.broker_name = Some(own.clone());
        broker.metrics.sent_through_alias();
    }
}

/// The replica for which `name` stands, if it is an alias of the set `own`. A set's own name may look like an alias.
fn replica_of(own: &str, name: &str) -> Option<BrokerId> {
    alias::parse(name).filter(|(set, _)| *set == own).map(|(_, id)| id)
}

/// The queue for sends through the alias of replica `id`; 0 if the topic has no queues.
fn queue(id: BrokerId, queues: i32) -> i32 {
    let at = (id - 1).checked_rem_euclid(queues.max(0).into()).unwrap_or(0);
    i32::try_from(at).unwrap_or(0) // below `queues`
}

/// The name under which the nameservers should know this replica besides its own.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WantedAlias {
    /// This replica has no role at present, so its alias stays as it is.
    Unchanged,
    Nothing,
    Name(String),
}

/// How long a slave keeps its alias without a connection to its master. A failover takes less.
const LONGEST_CUT_OFF_MS: Millis = 5_000;

/// `cut_off_ms` is how long this slave has been unable to forward sends.
pub(crate) fn wanted(broker_set: &str, state: &RoleState, cut_off_ms: Millis) -> WantedAlias {
    match state.role {
        Role::Unassigned => WantedAlias::Unchanged,
        Role::Master => WantedAlias::Nothing,
        // Each send through the alias would wait for seconds, although the producer may reach the master.
        Role::Slave { .. } if cut_off_ms > LONGEST_CUT_OFF_MS => WantedAlias::Nothing,
        Role::Slave { .. } => WantedAlias::Name(alias::name(broker_set, state.broker_id)),
    }
}

/// The topics that an alias is announced with: those that clients may write, each with one write queue and no read
/// queue.
pub(crate) fn topics(config: &Config, table: &TopicTable) -> BTreeMap<String, TopicConfig> {
    let own = [&config.broker_cluster_name, &config.broker_name, &config.msg_trace_topic_name];
    let reply = topic::reply_topic(&config.broker_cluster_name);
    let ordinary = |it: &TopicConfig| {
        let name = &it.topic_name;
        let special = topic::is_system_topic(name) || topic::group_of(name).is_some() || *name == reply;
        !special && !own.contains(&name)
    };
    let announced =
        |it: &TopicConfig, perm| TopicConfig { perm, read_queue_nums: 0, write_queue_nums: 1, ..it.clone() };
    let writeable = |it: &TopicConfig| perm::is_writeable(it.perm & config.broker_permission);
    let mut topics: BTreeMap<String, TopicConfig> = table
        .names()
        .filter_map(|name| table.config(name))
        .filter(|it| ordinary(it) && writeable(it))
        .map(|it| (it.topic_name.clone(), announced(it, perm::WRITE)))
        .collect();
    // If the first registration of a broker has a single topic, a nameserver takes it for that of a topic and refuses
    // it. So add a second topic, which every broker has and to which no client may send.
    if topics.len() == 1 {
        topics.extend(table.config(topic::SELF_TEST_TOPIC).map(|it| (it.topic_name.clone(), announced(it, 0))));
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::topics;
    use std::collections::BTreeSet;

    #[test]
    fn an_alias_of_any_id_leads_to_the_set() {
        assert_eq!(["a@2", "a@77"].map(|it| replica_of("a", it)), [Some(2), Some(77)]);
        for other in ["a", "b", "b@2", "", "a@", "__syslo__a"] {
            assert_eq!(replica_of("a", other), None, "{other}");
        }
    }

    #[test]
    fn a_set_that_is_named_like_an_alias_is_still_a_set() {
        assert_eq!(["a@2", "a@2@3", "a@3"].map(|it| replica_of("a@2", it)), [None, Some(3), None]);
    }

    #[test]
    fn each_alias_has_one_queue_and_different_ones_have_different_queues() {
        assert_eq!([1, 2, 3, 8, 9].map(|id| queue(id, 8)), [0, 1, 2, 7, 0]);
        assert_eq!([1, 2, 3].map(|id| queue(id, 1)), [0, 0, 0]);
        assert_eq!([queue(2, 0), queue(2, -4), queue(i64::MAX, i32::MAX)], [0, 0, 0]);
    }

    #[test]
    fn a_slave_has_an_alias_and_a_master_has_none() {
        let state = |role| RoleState {
            broker_id: 2,
            role,
            master_epoch: 1,
            sync_state_set: BTreeSet::new(),
            sync_state_set_epoch: 1,
        };
        let master = ::ha::MasterAddress { id: 1, address: "10.0.0.1:10911".into(), ha_address: None, boot_id: None };
        let slave = state(Role::Slave { master });
        assert_eq!(wanted("a", &slave, LONGEST_CUT_OFF_MS), WantedAlias::Name("a@2".into()));
        assert_eq!(wanted("a", &slave, LONGEST_CUT_OFF_MS + 1), WantedAlias::Nothing);
        assert_eq!(wanted("a", &state(Role::Master), 0), WantedAlias::Nothing);
        assert_eq!(wanted("a", &state(Role::Unassigned), 0), WantedAlias::Unchanged);
    }

    /// Name, queues to read and write, permission.
    fn announced(config: &Config, own: &[(&str, i32)]) -> Vec<String> {
        let topic = |(name, perm): &(&str, i32)| TopicConfig { perm: *perm, ..topics::derived((*name).into(), 8) };
        let system =
            ["SELF_TEST_TOPIC", "TBW102", "BenchmarkTest", "c_REPLY_TOPIC", "c", "a", "traces"].map(|it| (it, 7));
        let table = own.iter().chain(&system).map(topic).map(|it| (it.topic_name.clone(), it)).collect();
        let file = topics::TopicFile { topic_config_table: table, ..Default::default() };
        let all = super::topics(config, &TopicTable::from_file(file)).into_values();
        all.map(|it| format!("{} r{} w{} {}", it.topic_name, it.read_queue_nums, it.write_queue_nums, it.perm))
            .collect()
    }

    #[test]
    fn an_alias_has_the_topics_that_clients_may_write() {
        let config = Config {
            broker_cluster_name: "c".into(),
            broker_name: "a".into(),
            msg_trace_topic_name: "traces".into(),
            ..Config::default()
        };
        let own = [("orders", 6), ("bills", 2), ("old", 4), ("%RETRY%g", 6), ("%DLQ%g", 2)];
        assert_eq!(announced(&config, &own), ["bills r0 w1 2", "orders r0 w1 2"]);
        assert_eq!(announced(&config, &own[..1]), ["SELF_TEST_TOPIC r0 w1 0", "orders r0 w1 2"]);
        assert!(announced(&config, &own[2..]).is_empty());
        assert!(announced(&Config { broker_permission: 4, ..config }, &own).is_empty());
    }
}
