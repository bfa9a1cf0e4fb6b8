//! Answers what happened to a set and why (31010, 31011), and when this controller last heard a replica (31012).

use super::query::success;
use super::{Failure, Service, json};
use crate::replicas::event_log::Event;
use crate::replicas::{BrokerSet, explain};
use proto::Millis;
use proto::body::HistoryLine;
use proto::code::response;
use proto::header::{BatonExplainRequest, BatonHistoryRequest, BatonLastHeartbeatRequest, BatonLastHeartbeatResponse};
use proto::remoting::Frame;

/// How many events an answer has, if the request does not say.
const USUAL: i64 = 20;

impl Service {
    /// The newest events, oldest first.
    pub(super) async fn history(&self, request: &Frame) -> Result<Frame, Failure> {
        let staleness = self.staleness(request)?;
        let BatonHistoryRequest { broker_name, most } = request.header()?;
        let most = most.unwrap_or(USUAL).max(0) as usize;
        let set = self.known_set(&broker_name, staleness).await?;
        let line = |it: &Event| HistoryLine {
            index: it.index,
            at_ms: it.at_ms,
            text: explain::describe_event(it),
            event: serde_json::to_value(&it.what).unwrap_or_default(),
        };
        let lines = set.events.newest(most).map(|it| line(it)).collect::<Vec<_>>();
        Ok(success(staleness).with_body(json(&lines)))
    }

    pub(super) async fn explain(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let BatonExplainRequest { broker_name, at_mills } = request.header()?;
        let set = self.known_set(&broker_name, None).await?;
        let seen = self.monitor.query(move |now, it| {
            (it.monitor.liveness.replica_health(now, &broker_name), it.monitor.liveness.waiting(now, &broker_name))
        });
        let (health, waiting) = seen.await.unwrap_or_default();
        let text = explain::explain(&set, at_mills, &health, &waiting);
        Ok(Frame::response(response::SUCCESS).with_body(text))
    }

    /// When this controller last heard a replica, if it has. Every controller answers this.
    pub(super) async fn last_heartbeat(&self, request: &Frame) -> Result<Frame, Failure> {
        let BatonLastHeartbeatRequest { broker_name, broker_id, .. } = request.header()?;
        let seen = self.monitor.query(move |now, it| {
            (it.monitor.liveness.silent_for(now, &broker_name, broker_id), it.monitor.liveness.masters_heard(now))
        });
        let (heard, masters) = seen.await.unwrap_or_default();
        let (heard_mills_ago, masters_heard) = (heard.map(|it| it as i64), Some(masters as i64));
        let header = BatonLastHeartbeatResponse { heard_mills_ago, masters_heard };
        Ok(Frame::response(response::SUCCESS).with_header(&header))
    }

    async fn known_set(&self, broker_name: &str, staleness: Option<Millis>) -> Result<BrokerSet, Failure> {
        let name = broker_name.to_owned();
        let set = match staleness {
            None => self.raft.read(move |it| it.get(&name).cloned()).await?,
            Some(_) => {
                let view = self.monitor.query(move |_, it| it.monitor.liveness.view(&name).cloned());
                view.await.flatten().as_deref().cloned()
            }
        };
        set.ok_or_else(|| {
            let text = format!(
                "broker set {broker_name} is not registered with these controllers; names are case-sensitive, and \
                 brokers with fixed roles have no controllers"
            );
            Failure::Text(response::CONTROLLER_BROKER_METADATA_NOT_EXIST, text)
        })
    }
}
