//! What has become of a message, as timelines.

use super::caller::{Answer, Caller};
use super::messages::Place;
use crate::trace::{self, words};
use jiff::tz::TimeZone;
use proto::body::{GroupTrace, MessageTrace};
use proto::header::TraceRequest;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
pub(super) struct Wanted {
    topic: String,
    /// A key or an id. It does not count beside a `place`.
    text: Option<String>,
    place: Option<Place>,
    /// The browser's time zone.
    zone: Option<String>,
}

pub(super) async fn find(caller: &Caller, Wanted { topic, text, place, zone }: Wanted) -> Answer {
    let mut sets = caller.admin.topic_route(&topic).await?.broker_datas;
    sets.retain(|it| place.as_ref().is_none_or(|place| place.set == it.broker_name));
    let request = TraceRequest { topic, key: text, position: place.map(|it| it.offset), without_packs: None };
    let (found, zone) = (trace::find(&caller.admin, &sets, &request).await?, super::call::zone(zone));
    let messages: Vec<_> = found.messages.iter().rev().map(|it| shown(it, &zone)).collect();
    Ok(json!({ "messages": messages, "isCut": found.is_cut, "unsearched": found.left_out }))
}

fn shown(trace: &MessageTrace, zone: &TimeZone) -> Value {
    let group = |it: &GroupTrace| json!({ "name": it.group, "fate": it.fate, "timeline": words::of_group(it, zone) });
    json!({
        "id": trace.id,
        "keys": trace.keys,
        "tag": trace.tag,
        "set": trace.broker_name,
        "offset": trace.position,
        "timeline": words::of_message(trace, zone),
        "groups": trace.groups.iter().map(group).collect::<Vec<_>>(),
    })
}
