//! The failover alias of a set ([`proto::alias`]): which replica carries it, and where a send through it goes.
//!
//! A producer keeps the carrier's address until it reads the route again. So every replica resolves the alias in any
//! role, and a carrier that stops waits for its producers. Replicas also resolve the aliases that slaves of earlier
//! releases register, each to the queue that it has there.

use crate::connection_state::ConnectionState;
use crate::server::Server;
use catalog::topics::TopicTable;
use ha::Role;
use messaging::config::Config;
use node::remoting::Connection;
use proto::body::TopicConfig;
use proto::code::request;
use proto::header::SendMessageRequest;
use proto::remoting::Frame;
use proto::topic::{self, perm};
use proto::{BrokerId, Millis, alias};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rewrites broker name and queue of a send through an alias of this set, as if the send named the set itself. Other
/// sends stay as they are. Call this before the message is appended. Returns whether it was such a send.
pub(crate) fn resolve(server: &Server, header: &mut SendMessageRequest) -> bool {
    let Some(id) = named_by(server, header) else { return false };
    let queues = server.broker.catalog.settings().topics.config(&header.topic).map_or(0, |it| it.write_queue_nums);
    header.queue_id = queue(id, queues);
    header.broker_name = Some(server.broker.config.broker_name.clone());
    true
}

/// The number of this set's alias through which a send has come.
pub(crate) fn named_by(server: &Server, header: &SendMessageRequest) -> Option<BrokerId> {
    number_of(&server.broker.config.broker_name, header.broker_name.as_deref()?)
}

/// The number in `name`, if it is an alias of the set `own`. A set's own name may look like an alias.
fn number_of(own: &str, name: &str) -> Option<BrokerId> {
    alias::parse(name).filter(|(set, _)| *set == own).map(|(_, id)| id)
}

/// The queue for sends through the alias with the number `id`; 0 if the topic has no queues.
fn queue(id: BrokerId, queues: i32) -> i32 {
    let at = (id - 1).checked_rem_euclid(queues.max(0).into()).unwrap_or(0);
    i32::try_from(at).unwrap_or(0) // below `queues`
}

/// Notes that a connection sends through the alias at this slave. An old client names only the queue.
pub(crate) fn note_use(server: &Server, connection: &Connection, command: &Frame) {
    let (name, queue) = match command.code {
        _ if !server.broker.config.enable_failover_alias => return,
        request::SEND_MESSAGE => (crate::wire::BROKER_SET, "queueId"),
        request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => ("n", "e"),
        _ => return,
    };
    let is_through_alias = match command.ext.get(name) {
        Some(name) => alias::parse(name).is_some(),
        None => command.ext.get(queue).is_some_and(|it| it == "0"),
    };
    if is_through_alias && !server.broker.is_master() {
        ConnectionState::of(connection).alias_user.get_or_init(|| server.presence.alias_users.subscribe());
    }
}

/// Lets a slave that is told to stop hand the alias on. It serves until its producers have read their routes again, or
/// have gone: they do not repeat a send whose queue the application chose.
pub(crate) async fn hand_on(server: &Server) {
    let broker = &server.broker;
    if broker.is_master() || server.presence.alias_users.is_closed() {
        return;
    }
    broker.register_soon();
    let (producers, ms) = (server.presence.alias_users.receiver_count(), broker.config.failover_alias_drain_millis);
    tracing::info!(
        producers,
        ms,
        "serving the alias until its producers have new routes; see `failoverAliasDrainMillis`"
    );
    let _still_connected = tokio::time::timeout(Duration::from_millis(ms), server.presence.alias_users.closed()).await;
}

/// How long a slave carries the alias without a connection to its master. A failover takes less.
const LONGEST_CUT_OFF_MS: Millis = 5_000;

/// Whether the replica at the address `own` should carry the alias, which a nameserver has at `carrier`. A slave keeps
/// it, and takes it from the master. `cut_off_ms` is how long this slave has been unable to forward sends.
pub(crate) fn should_carry(own: &str, role: &Role, cut_off_ms: Millis, carrier: Option<&str>) -> bool {
    match role {
        Role::Unassigned => false,
        Role::Master => carrier.is_none_or(|it| it == own),
        // Each send through the alias would wait for seconds, although the producer may reach the master.
        Role::Slave { .. } if cut_off_ms > LONGEST_CUT_OFF_MS => false,
        Role::Slave { master } => carrier.is_none_or(|it| it == own || it == master.address),
    }
}

/// The topics that an alias is announced with: those that clients may write, each with one write queue and no read
/// queue.
pub(crate) fn topics(config: &Config, table: &TopicTable) -> BTreeMap<String, TopicConfig> {
    let ordinary = |it: &TopicConfig| alias::serves(&config.broker_cluster_name, &config.broker_name, it);
    let announced =
        |it: &TopicConfig, perm| TopicConfig { perm, read_queue_nums: 0, write_queue_nums: 1, ..it.clone() };
    let writeable =
        |it: &TopicConfig| perm::is_writeable(it.perm & config.broker_permission) && it.write_queue_nums > 0;
    let mut topics: BTreeMap<String, TopicConfig> = table
        .iter()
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
    use catalog::topics;

    #[test]
    fn an_alias_of_any_id_leads_to_the_set() {
        assert_eq!(["a@2", "a@77"].map(|it| number_of("a", it)), [Some(2), Some(77)]);
        for other in ["a", "b", "b@2", "", "a@", "__syslo__a"] {
            assert_eq!(number_of("a", other), None, "{other}");
        }
    }

    #[test]
    fn a_set_that_is_named_like_an_alias_is_still_a_set() {
        assert_eq!(["a@2", "a@2@3", "a@3"].map(|it| number_of("a@2", it)), [None, Some(3), None]);
    }

    #[test]
    fn each_alias_has_one_queue_and_different_ones_have_different_queues() {
        assert_eq!([1, 2, 3, 8, 9].map(|id| queue(id, 8)), [0, 1, 2, 7, 0]);
        assert_eq!([1, 2, 3].map(|id| queue(id, 1)), [0, 0, 0]);
        assert_eq!([queue(2, 0), queue(2, -4), queue(i64::MAX, i32::MAX)], [0, 0, 0]);
    }

    /// Clients up to 4.9.3 name no broker, and send to queue 0 of what their route calls the alias.
    #[test]
    fn the_alias_of_a_set_has_the_queue_that_old_clients_name() {
        let number = number_of("a", &alias::of("a")).expect("an alias");
        assert_eq!([1, 4, 8].map(|queues| queue(number, queues)), [0, 0, 0]);
    }

    #[test]
    fn one_slave_carries_the_alias_and_the_master_only_if_none_does() {
        let master = ::ha::MasterAddress { id: 1, address: "master".into(), ha_address: None, boot_id: None };
        let slave = Role::Slave { master };
        let carriers = [None, Some("master"), Some("slave"), Some("other slave")];
        let carries = |own, role, cut_off_ms| carriers.map(|it| should_carry(own, role, cut_off_ms, it));
        assert_eq!(carries("slave", &slave, LONGEST_CUT_OFF_MS), [true, true, true, false]);
        assert_eq!(carries("slave", &slave, LONGEST_CUT_OFF_MS + 1), [false; 4]);
        assert_eq!(carries("master", &Role::Master, 0), [true, true, false, false]);
    }

    /// Name, queues to read and write, permission.
    fn announced(config: &Config, own: &[(&str, i32)]) -> Vec<String> {
        let topic = |(name, perm): &(&str, i32)| TopicConfig {
            perm: *perm,
            order: *name == "ordered",
            ..topics::derived((*name).into(), 8)
        };
        let system = ["SELF_TEST_TOPIC", "TBW102", "BenchmarkTest", "c_REPLY_TOPIC", "c", "a"].map(|it| (it, 7));
        let table = own.iter().chain(&system).map(topic).map(|it| (it.topic_name.clone(), it)).collect();
        let file = topics::TopicFile { topic_config_table: table, ..Default::default() };
        let all = super::topics(config, &TopicTable::from_file(file)).into_values();
        all.map(|it| format!("{} r{} w{} {}", it.topic_name, it.read_queue_nums, it.write_queue_nums, it.perm))
            .collect()
    }

    #[test]
    fn an_alias_has_the_topics_that_clients_may_write() {
        let config = Config { broker_cluster_name: "c".into(), broker_name: "a".into(), ..Config::default() };
        let own = [("orders", 6), ("bills", 2), ("old", 4), ("ordered", 6), ("%RETRY%g", 6), ("%DLQ%g", 2)];
        assert_eq!(announced(&config, &own), ["bills r0 w1 2", "orders r0 w1 2"]);
        assert_eq!(announced(&config, &own[..1]), ["SELF_TEST_TOPIC r0 w1 0", "orders r0 w1 2"]);
        assert!(announced(&config, &own[2..]).is_empty());
        assert!(announced(&Config { broker_permission: 4, ..config }, &own).is_empty());
    }
}
