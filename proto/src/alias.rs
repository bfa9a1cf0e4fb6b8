//! Failover aliases: a second name of a broker set, for writes only.
//!
//! ```text
//! broker-a@1      queue 0 of broker set broker-a, in cluster  DefaultCluster@alias,  id 0 = the carrier's address
//! ```
//! After a failed send an unmodified producer tries another broker name, and so comes to the alias. The replica that
//! carries it passes the message on to the master.
//!
//! Applications choose a key's queue by its place in the route. So a set has one alias, whose name and queue do not
//! depend on the carrier. The queue is 0, because clients up to 4.9.3 do not name the broker: their sends say only
//! "queue 0". Earlier releases register one alias for each slave, with its id as the number.
//!
//! The name of a real broker set may also end in `@<number>`. So a name alone does not prove an alias.

use crate::body::TopicConfig;
use crate::{BrokerId, topic};

const SEPARATOR: char = '@';
const CLUSTER_SUFFIX: &str = "@alias";

/// Field of REGISTER_BROKER (103): the broker set that the registered name is an alias of. RocketMQ's nameserver
/// ignores it.
pub const ALIAS_OF: &str = "batonAliasOf";
/// Field of REGISTER_BROKER (103): the registered set has an alias, also at a moment when no replica carries it.
pub const HAS_ALIAS: &str = "batonHasAlias";
/// Field of GET_BROKER_CLUSTER_INFO (106): with `true` the answer contains aliases, too. Field of
/// GET_ROUTEINFO_BY_TOPIC (105): with `false` the answer contains none.
pub const WITH_ALIASES: &str = "batonAliases";

/// The name of a set's alias.
pub fn of(broker_set: &str) -> String {
    name(broker_set, 1)
}

/// Whether a topic of this set gets the alias. Topics that promise an order do not, nor do the brokers' own.
pub fn serves(cluster: &str, broker_set: &str, config: &TopicConfig) -> bool {
    let name = config.topic_name.as_str();
    let is_ordered = config.order || config.attributes.get("message.type").is_some_and(|it| it == "FIFO");
    let is_special = topic::is_system_topic(name) || topic::group_of(name).is_some();
    !is_ordered && !is_special && ![cluster, broker_set, &topic::reply_topic(cluster)].contains(&name)
}

/// The name of the alias with this number.
pub fn name(broker_set: &str, id: BrokerId) -> String {
    format!("{broker_set}{SEPARATOR}{id}")
}

/// The set and the number in a name, if it has the form of an alias.
pub fn parse(name: &str) -> Option<(&str, BrokerId)> {
    let (broker_set, id) = name.rsplit_once(SEPARATOR)?;
    let digits = !broker_set.is_empty() && id.starts_with(|it: char| ('1'..='9').contains(&it));
    Some((broker_set, id.parse().ok().filter(|_| digits)?))
}

/// The cluster of the aliases. They have one of their own, so that tools that address every broker of a cluster do not
/// reach them.
pub fn cluster(of: &str) -> String {
    format!("{of}{CLUSTER_SUFFIX}")
}

/// The cluster whose aliases have this one.
pub fn parse_cluster(cluster: &str) -> Option<&str> {
    cluster.strip_suffix(CLUSTER_SUFFIX)
}

/// Whether a broker is an alias, by the two names under which it is registered.
pub fn is_alias(cluster: &str, broker_name: &str) -> bool {
    cluster.ends_with(CLUSTER_SUFFIX) && parse(broker_name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_a_number_behind_it_is_an_alias() {
        assert_eq!(parse(&name("broker-a", 2)), Some(("broker-a", 2)));
        assert_eq!(parse("rack@1@12"), Some(("rack@1", 12)));
        for other in ["broker-a", "broker-a@", "@2", "broker-a@0", "broker-a@+2", "broker-a@02", "broker-a@2x", "a@b"] {
            assert_eq!(parse(other), None, "{other}");
        }
        assert_eq!(parse("broker-a@99999999999999999999"), None);
    }

    #[test]
    fn an_alias_is_known_by_both_of_its_names() {
        assert!(is_alias(&cluster("c"), "broker-a@2"));
        assert!(!is_alias("c", "broker-a@2"));
        assert!(!is_alias("c@alias", "broker-a"));
    }
}
