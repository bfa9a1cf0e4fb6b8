//! Topics that are deleted with their messages, and made anew. The new topic must have exactly its new messages.

use super::Chaos;
use super::servers::Servers;
use baton_tests::{SECOND, TIMEOUT, ask_within, holds_within, queries, wire};
use proto::remoting::Frame;

/// How many topics one fault deletes and makes anew, one after the other.
const TOPICS_AT_ONCE: usize = 8;
const QUEUES: i32 = 8;
const GET_MIN_OFFSET: i32 = 31;
/// The queue of each old message. The new topic has fewer in queue 0, more in queue 1, and none in queue 2.
const OLD_MESSAGES: [i32; 4] = [0, 0, 1, 2];
const NEW_MESSAGES: [i32; 3] = [0, 1, 1];

/// The queue and the body of each message, in the order of the queues.
pub type Messages = Vec<(i32, String)>;

impl Chaos {
    /// The master may refuse or not answer if something else has failed. Then that topic is not checked.
    pub fn make_topics_anew(&mut self, master: &str) {
        let address = self.node(master).address.clone();
        for number in 0..TOPICS_AT_ONCE {
            let topic = format!("short-lived-{number}");
            self.made_anew.remove(&topic);
            let Some(messages) = make_anew(&address, &topic, &self.moment()) else {
                if number == 0 {
                    self.uncount();
                }
                return;
            };
            self.made_anew.insert(topic, messages);
        }
    }

    /// Checks each replica of a whole cluster. Later faults must not bring old messages back, so each round does this.
    pub fn verify_topics(&mut self) {
        // RocketMQ's slaves do not serve consumers.
        let master = self.cluster.master();
        let serves = |at: &usize| self.servers == Servers::Ours || master == Some(*at);
        let brokers: Vec<_> = (0..self.cluster.brokers.len()).filter(serves).collect();
        let mut wrong = Vec::new();
        let is_right = holds_within(TIMEOUT, || {
            wrong.clear();
            for broker in brokers.iter().map(|it| &self.cluster.brokers[*it]) {
                for (topic, sent) in &self.made_anew {
                    let found = read(&broker.address, topic);
                    if found.as_ref() != Some(sent) {
                        wrong.push(format!("{topic} on {} has {found:?}, want {sent:?}", broker.name));
                    }
                }
            }
            wrong.is_empty()
        });
        if !is_right {
            self.made_anew.clear();
            wrong.iter().for_each(|it| self.report(it));
        }
    }
}

/// Returns the messages of the new topic, if the broker has acknowledged each step.
fn make_anew(broker: &str, topic: &str, moment: &str) -> Option<Messages> {
    fill(broker, topic, &OLD_MESSAGES, &format!("old, {moment}"))?;
    queries::delete_topic(broker, topic).ok().filter(is_done)?;
    fill(broker, topic, &NEW_MESSAGES, &format!("new, {moment}"))
}

/// Creates the topic, and sends one message for each entry of `queues`.
fn fill(broker: &str, topic: &str, queues: &[i32], label: &str) -> Option<Messages> {
    // The broker refuses while it still deletes the old messages.
    let create = || match queries::create_topic(broker, topic, QUEUES) {
        Ok(answer) => is_done(&answer).then_some(Ok(())),
        Err(silence) => Some(Err(silence)),
    };
    ask_within(5 * SECOND, create)?.ok()?;
    let send = |(number, queue): (usize, &i32)| {
        let body = format!("{label}: {number}");
        wire::call(broker, queries::send_request(topic, *queue, body.clone()), 5 * SECOND).ok().filter(is_done)?;
        Some((*queue, body))
    };
    queues.iter().enumerate().map(send).collect()
}

fn is_done(answer: &Frame) -> bool {
    answer.code == queries::OK
}

/// Reads each queue that the old or the new topic had messages in.
fn read(broker: &str, topic: &str) -> Option<Messages> {
    let mut found = Messages::new();
    for queue in 0..=2 {
        let mut records = queries::read_queue(broker, topic, queue)?;
        // The new queue goes on with the old one's offsets, and only a master moves a consumer forward to them.
        if records.is_empty() {
            let question = Frame::request(GET_MIN_OFFSET).with_ext("topic", topic).with_ext("queueId", queue);
            let mut connection = wire::Connection::open(broker, 5 * SECOND).ok()?;
            let first = connection.call(question, 5 * SECOND).ok()?.ext.get("offset")?.parse().ok()?;
            records = queries::pull(&mut connection, topic, queue, first).ok()?.0;
        }
        found.extend(records.iter().map(|it| (queue, String::from_utf8_lossy(&it.body).into_owned())));
    }
    Some(found)
}
