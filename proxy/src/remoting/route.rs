//! Answers a client's requests to its nameserver.

use crate::routes::{Arrival, Entrance, redirect_cluster, redirect_route};
use crate::{Proxy, discovery, own_topics};
use forwarding::masters::Availability;
use proto::body::{BrokerData, ClusterInfo, TopicRouteData};
use proto::code::{request, response};
use proto::remoting::Frame;
use proto::route_json::{self, Form};
use std::sync::Arc;

pub async fn ask(proxy: Arc<Proxy>, client: Arrival, question: Frame) -> Frame {
    let answer = match proxy.nameservers.ask_any(&question).await {
        Ok(answer) if answer.code == response::SUCCESS => answer,
        Ok(refusal) => return refusal,
        Err(why) => return no_nameserver(why),
    };
    let body = match question.code {
        request::GET_ROUTEINFO_BY_TOPIC => route(&proxy, client, &question, &answer.body).await,
        request::GET_BROKER_CLUSTER_INFO => cluster(&proxy, client, &answer.body).await,
        _ => return answer,
    };
    body.map_or_else(|refusal| refusal, |body| answer.with_body(body))
}

pub async fn change(proxy: Arc<Proxy>, change: Frame) -> Frame {
    proxy.nameservers.tell_all(&change).await.unwrap_or_else(no_nameserver)
}

async fn route(proxy: &Arc<Proxy>, client: Arrival, question: &Frame, body: &[u8]) -> Result<Vec<u8>, Frame> {
    let mut route: TopicRouteData = proto::json::from_slice(body).map_err(failure)?;
    let topic = question.ext.get("topic").unwrap_or_default();
    own_topics::learn(proxy, topic, &route).map_err(|why| Frame::error(response::TOPIC_NOT_EXIST, why))?;
    discovery::learn_from(proxy, route.broker_datas.iter()).await;
    redirect_route(&mut route, |set| entrance(proxy, client, set)).map_err(failure)?;
    Ok(route_json::encode(&route, Form::wanted_by(question)))
}

async fn cluster(proxy: &Arc<Proxy>, client: Arrival, body: &[u8]) -> Result<Vec<u8>, Frame> {
    let mut cluster: ClusterInfo = proto::json::from_slice(body).map_err(failure)?;
    discovery::learn_from(proxy, cluster.broker_addr_table.values()).await;
    redirect_cluster(&mut cluster, |set| entrance(proxy, client, set)).map_err(failure)?;
    Ok(proto::json::to_vec(&cluster))
}

fn entrance(proxy: &Proxy, client: Arrival, set: &BrokerData) -> Result<Option<Entrance>, String> {
    if !discovery::is_served(proxy, set) {
        return Ok(None);
    }
    let port = proxy.ports.lock().of(&set.broker_name)?;
    let address = proxy.access_addresses.for_client(client, port);
    let availabilities = proxy.environment.availabilities.borrow();
    let expects_master = availabilities.get(&set.broker_name).is_some_and(Availability::expects_master);
    Ok(Some(Entrance { address, expects_master }))
}

/// Clients keep their last route after this code.
fn failure(why: impl ToString) -> Frame {
    Frame::error(response::SYSTEM_ERROR, why.to_string())
}

fn no_nameserver(why: String) -> Frame {
    failure(format!("mqproxy reaches no nameserver: {why}"))
}
