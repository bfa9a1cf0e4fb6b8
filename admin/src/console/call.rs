//! The calls of the page.

use super::caller::{Answer, Caller, Credentials, in_time};
use super::changes::{self, Change};
use super::listing::Listing;
use super::messages::{self, Cursor, Place};
use super::{Mode, groups, topics, traces, trends};
use axum::body::Bytes;
use jiff::tz::TimeZone;
use serde::Deserialize;

#[derive(Deserialize)]
pub(super) struct Request {
    pub user: Option<Credentials>,
    #[serde(flatten)]
    pub call: Call,
}

#[derive(Deserialize)]
#[serde(tag = "call", rename_all = "camelCase")]
pub(super) enum Call {
    Cluster,
    Trends,
    SignIn,
    Topics(Listing),
    Topic { topic: String },
    Groups(Listing),
    Group { group: String },
    Explain { group: String, topic: String, zone: Option<String> },
    Browse(Cursor),
    Find { topic: String, text: String, until: Option<i64> },
    Message(Place),
    Trace(traces::Wanted),
    Change(Change),
}

impl Call {
    pub fn needs(&self) -> Mode {
        match self {
            Call::Cluster | Call::Trends => Mode::Overview,
            Call::Change(_) => Mode::Full,
            _ => Mode::ReadOnly,
        }
    }
}

impl Caller {
    pub async fn execute(&self, call: Call, trends: &trends::Cache) -> Answer<Bytes> {
        let has_figures = !matches!(call, Call::SignIn | Call::Message(_) | Call::Change(_));
        let answer = match call {
            Call::Cluster => return Ok(self.topology.json.clone()),
            Call::Trends => return Ok(trends.get(&self.topology, &self.options).await),
            Call::SignIn => in_time(self.sign_in()).await,
            Call::Topics(listing) => in_time(topics::list(self, &listing)).await,
            Call::Topic { topic } => in_time(topics::one(self, &topic)).await,
            Call::Groups(listing) => in_time(groups::list(self, &listing)).await,
            Call::Group { group } => in_time(groups::one(self, &group)).await,
            Call::Explain { group, topic, zone } => in_time(groups::explain(self, &group, &topic, zone)).await,
            Call::Browse(cursor) => in_time(messages::browse(self, cursor)).await,
            Call::Find { topic, text, until } => in_time(messages::find(self, &topic, &text, until)).await,
            Call::Message(place) => in_time(messages::one(self, &place)).await,
            Call::Trace(wanted) => in_time(traces::find(self, wanted)).await,
            Call::Change(change) => changes::audited(self, &change).await,
        };
        let mut answer = answer?;
        if has_figures {
            answer["leftOut"] = self.unreached_sets().await.into_keys().collect();
        }
        Ok(answer.to_string().into())
    }
}

/// The time zone that a browser names.
pub(super) fn zone(name: Option<String>) -> TimeZone {
    name.and_then(|it| TimeZone::get(&it).ok()).unwrap_or(TimeZone::UTC)
}
