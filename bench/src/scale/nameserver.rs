//! Measures what made-up broker sets cost one nameserver. Each has three replicas and 100 topics, and each topic is on
//! four sets.

use super::{Comparison, call_all};
use crate::controller::processor_seconds;
use crate::features::broker::Clients;
use crate::figures::{admin, resident_mib, until};
use crate::rounds::Place;
use admin::mqbench::quick_start::{Form, Lifetime, Node, Ports, QuickStart};
use node::remoting::ClientOptions;
use proto::body::{ALL_TOPICS, RegisterBrokerBody, TopicConfig};
use proto::code::request;
use proto::header::{GetRouteInfoRequest, RegisterBrokerRequest};
use proto::remoting::Frame;

const REPLICAS: u64 = 3;
const TOPICS_PER_SET: u64 = 100;
const SETS_PER_TOPIC: u64 = 4;
const RENEWALS: u64 = 3_000;
const LOOK_UPS: u64 = 30_000;
/// Name and unit of what [`costs`] returns.
const FIGURES: [(&str, &str); 4] = [
    ("processor time of a first registration", "µs"),
    ("processor time of a repeated registration", "µs"),
    ("processor time of a route look-up", "µs"),
    ("memory of a set", "KiB"),
];

pub(super) async fn measure(place: &Place<'_>, mut comparison: Comparison<'_>) -> anyhow::Result<()> {
    let both = [costs(place, comparison.sizes[0]).await?, costs(place, comparison.sizes[1]).await?];
    for (at, (name, unit)) in FIGURES.into_iter().enumerate() {
        comparison.add(name, unit, both.map(|it| it[at]));
    }
    Ok(())
}

async fn costs(place: &Place<'_>, sets: u64) -> anyhow::Result<[f64; 4]> {
    let folder = place.folder.join(sets.to_string());
    let cluster = QuickStart::lay_out(&folder, &place.programs, Ports::free()?, Form::Controllers)?;
    let (process, admin) = (cluster.start(Node::Namesrv, Lifetime::WithUs)?, admin(&cluster));
    until("the nameserver answers", async || admin.cluster_info().await.is_ok()).await?;
    let clients = Clients::new(&cluster.ports.namesrv_address(), &ClientOptions::default());
    let micros = async |count: u64, different: u64, request: fn(u64) -> Frame| {
        let before = processor_seconds(process.pid())?;
        call_all(&clients, count, move |it| request(it % different)).await?;
        anyhow::Ok((processor_seconds(process.pid())? - before) * 1e6 / count as f64)
    };
    let (replicas, empty_mib) = (sets * REPLICAS, resident_mib(process.pid())?);
    Ok([
        micros(replicas, replicas, registration).await?,
        micros(RENEWALS, replicas, registration).await?,
        micros(LOOK_UPS, sets * TOPICS_PER_SET / SETS_PER_TOPIC, look_up).await?,
        (resident_mib(process.pid())? - empty_mib) * 1024.0 / sets as f64,
    ])
}

fn topic(number: u64) -> String {
    format!("scale-{number}")
}

fn registration(replica: u64) -> Frame {
    let set = replica / REPLICAS;
    let header = RegisterBrokerRequest {
        cluster_name: "scale".into(),
        broker_name: format!("set-{set}"),
        broker_addr: format!("replica-{replica}.invalid:10911"),
        broker_id: (replica % REPLICAS) as i64,
        ..RegisterBrokerRequest::default()
    };
    let names = (0..TOPICS_PER_SET).map(|it| topic(set / SETS_PER_TOPIC * TOPICS_PER_SET + it));
    let mut body = RegisterBrokerBody::default();
    body.topic_config_serialize_wrapper.topic_config_table =
        names.map(|it| (it.clone(), TopicConfig { topic_name: it, ..TopicConfig::default() })).collect();
    let command = Frame::request(request::REGISTER_BROKER).with_header(&header).with_ext(ALL_TOPICS, true);
    command.with_body(proto::json::to_vec(&body))
}

fn look_up(number: u64) -> Frame {
    let header = GetRouteInfoRequest { topic: Some(topic(number)), ..GetRouteInfoRequest::default() };
    Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_header(&header)
}
