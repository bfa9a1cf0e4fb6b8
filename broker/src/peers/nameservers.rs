//! Asks the nameservers for the route of a topic.

use node::remoting::Client;
use proto::body::TopicRouteData;
use proto::code::{request, response};
use proto::header::GetRouteInfoRequest;
use proto::network::REGISTERED_ADDRESSES;
use proto::remoting::Frame;
use proto::topic::MAX_RETRY_TOPIC;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a nameserver while another one can still be asked. RocketMQ's clients wait 3 s for their queues.
const NEXT_AFTER: Duration = Duration::from_millis(500);

/// None of them answers.
#[derive(Clone, Copy, Debug)]
pub struct NoNameserver;

pub struct Nameservers {
    client: Client,
    /// The index of the nameserver that is asked first. It moves on when that one fails.
    first: AtomicUsize,
}

impl Nameservers {
    pub fn new(client: Client) -> Nameservers {
        Nameservers { client, first: AtomicUsize::new(0) }
    }

    /// The route of a topic, from the first nameserver that answers. `None` if there is no such topic.
    pub async fn route(&self, nameservers: &[String], topic: &str) -> Result<Option<TopicRouteData>, NoNameserver> {
        // A nameserver closes the connection after too long a request, and drops this broker's registration with it.
        if nameservers.is_empty() || topic.len() > MAX_RETRY_TOPIC {
            return Ok(None);
        }
        let (first, count) = (self.first.load(Ordering::Relaxed), nameservers.len());
        for at in first..first + count {
            let (nameserver, is_last) = (&nameservers[at % count], at + 1 == first + count);
            match self.ask(nameserver, topic, if is_last { TIMEOUT } else { NEXT_AFTER }).await {
                Ok(route) => return Ok(route),
                Err(why) => tracing::debug!(nameserver, topic, why, "no answer about a route"),
            }
            // After a round in vain each nameserver gets the long wait in turn.
            if !is_last {
                self.first.store((at + 1) % count, Ordering::Relaxed);
            }
        }
        Err(NoNameserver)
    }

    /// `None` if there is no such topic.
    async fn ask(&self, nameserver: &str, topic: &str, timeout: Duration) -> Result<Option<TopicRouteData>, String> {
        let header = GetRouteInfoRequest {
            topic: Some(topic.to_owned()),
            accept_standard_json_only: Some(true),
            ..Default::default()
        };
        let question = Frame::request(request::GET_ROUTEINFO_BY_TOPIC).with_header(&header);
        let question = question.with_ext(REGISTERED_ADDRESSES, true);
        let answer = self.client.call(nameserver, question, timeout).await.map_err(|error| error.to_string())?;
        match answer.code {
            response::SUCCESS => proto::json::from_slice(&answer.body).map(Some).map_err(|error| error.to_string()),
            response::TOPIC_NOT_EXIST => Ok(None),
            code => Err(format!("code {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
}
