//! Tells the topics of `rocketMQClusterName` from those of other clusters. A remoting producer takes a topic without a
//! route for a new one, so its send would create a second topic of that name, which no consumer reads.

use crate::Proxy;
use parking_lot::RwLock;
use proto::body::TopicRouteData;
use proto::code::{request, response};
use proto::printable;
use proto::remoting::Frame;
use std::collections::HashSet;

/// Clients can name any topic while no nameserver answers, so the set begins anew at this size.
const MOST: usize = 200_000;

/// The topics whose sends need no question.
#[derive(Default)]
pub struct OwnTopics(RwLock<HashSet<String>>);

impl OwnTopics {
    fn note(&self, topic: &str, is_own: bool) {
        let mut topics = self.0.write();
        if topics.len() >= MOST {
            topics.clear();
        }
        if is_own {
            topics.insert(topic.to_owned())
        } else {
            topics.remove(topic)
        };
    }
}

/// Whether a send to this topic has to wait for [`check`].
pub fn is_in_doubt(proxy: &Proxy, topic: &str) -> bool {
    // Each cluster has its own retry topics, and a broker refuses a name that is none.
    !proxy.config.cluster.is_empty()
        && !proxy.own_topics.0.read().contains(topic)
        && proto::topic::group_of(topic).is_none()
        && proto::topic::validate_topic(topic).is_ok()
}

/// Notes a route. An error says that the topic lies only in other clusters.
pub fn learn(proxy: &Proxy, topic: &str, route: &TopicRouteData) -> Result<(), String> {
    let own = &proxy.config.cluster;
    if own.is_empty() {
        return Ok(());
    }
    let is_own = route.broker_datas.iter().any(|set| set.cluster == *own);
    proxy.own_topics.note(topic, is_own);
    match route.broker_datas.first().filter(|_| !is_own) {
        None => Ok(()),
        Some(set) => Err(format!(
            "topic {} is in cluster {}, and mqproxy has `rocketMQClusterName={own}`: remove that key, or use a proxy \
             of that cluster",
            printable(topic),
            printable(&set.cluster)
        )),
    }
}

/// Asks the nameservers. A topic passes if they do not know it, or do not answer.
pub async fn check(proxy: &Proxy, topic: &str) -> Result<(), String> {
    if !is_in_doubt(proxy, topic) {
        return Ok(());
    }
    let question = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_ext("topic", topic);
    let answers = proxy.nameservers.ask_each(&question).await.into_iter().flatten();
    let routes = answers.filter(|answer| answer.code == response::SUCCESS);
    let routes = routes.filter_map(|answer| proto::json::from_slice::<TopicRouteData>(&answer.body).ok());
    let route =
        TopicRouteData { broker_datas: routes.flat_map(|route| route.broker_datas).collect(), ..Default::default() };
    if route.broker_datas.is_empty() {
        proxy.own_topics.note(topic, true);
        return Ok(());
    }
    learn(proxy, topic, &route)
}
