//! Answers which brokers serve a topic (105).

use super::{Nameserver, Result, success};
use crate::kv::ORDER_TOPIC_CONFIG;
use crate::route::{Asker, Zone};
use proto::Millis;
use proto::code::response;
use proto::header::GetRouteInfoRequest;
use proto::network::REGISTERED_ADDRESSES;
use proto::remoting::Frame;
use proto::route_json::{self, Form};

impl Nameserver {
    pub(super) fn route_info(&self, now: Millis, asker: Asker, request: &Frame) -> Result {
        let header: GetRouteInfoRequest = request.header()?;
        if self.config.need_wait_for_service
            && now.saturating_sub(self.started) < self.config.wait_seconds_for_service.saturating_mul(1000)
        {
            return Ok(Frame::error(response::SYSTEM_ERROR, "name server not ready"));
        }
        // Java looks up a missing topic as `null`, and prints it so.
        let topic = header.topic.as_deref().unwrap_or("null");
        let is_of_broker = request.ext.contains_key(REGISTERED_ADDRESSES);
        let Some(mut route) = self.table.route(topic, self.rules()) else {
            let remark = format!(
                "No topic route info in name server for the topic: {topic}\n\
                 See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."
            );
            return Ok(Frame::error(response::TOPIC_NOT_EXIST, remark));
        };
        if !is_of_broker {
            self.table.replace_addresses(&mut route.broker_datas, asker);
        }
        if self.config.order_message_enable {
            route.order_topic_conf = self.kv.get(ORDER_TOPIC_CONFIG, topic).map(str::to_owned);
        }
        if let (Some(true), Some(zone)) = (header.zone_mode, header.zone_name) {
            Zone(zone).filter(&mut route);
        }
        Ok(success().with_body(route_json::encode(&route, Form::wanted_by(request))))
    }
}
