//! A client that is connected to all brokers as a consumer and as a producer. It consumes nothing, and answers what
//! operators ask clients.

use crate::wire::Connection;
use crate::{Cluster, TIMEOUT};
use proto::remoting::Frame;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

pub const ID: &str = "10.0.0.7@client";
/// The group as whose member it consumes.
pub const READERS: &str = "readers";
/// Its producer group.
pub const WRITERS: &str = "writers";
/// Brokers forget a client that is silent for two minutes.
const HEARTBEAT: Duration = Duration::from_secs(5);

pub struct ConnectedClient {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl ConnectedClient {
    /// Returns when every running broker knows the client. It subscribes to `topic`.
    #[track_caller]
    pub fn start(cluster: &Cluster, topic: &str) -> ConnectedClient {
        let stop = Arc::new(AtomicBool::new(false));
        let brokers = cluster.brokers.iter().filter(|it| it.runs());
        let threads = brokers.map(|broker| {
            let mut connection = Connection::open(&broker.address, TIMEOUT).expect("the broker runs");
            let (stop, heartbeat, topic) = (stop.clone(), heartbeat(topic), topic.to_owned());
            let known = connection.call(heartbeat.clone(), TIMEOUT).expect("an answer");
            assert_eq!(known.code, crate::queries::OK, "{:?}", known.remark);
            std::thread::spawn(move || serve(&mut connection, &heartbeat, &topic, &stop))
        });
        ConnectedClient { threads: threads.collect(), stop }
    }
}

impl Drop for ConnectedClient {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|it| drop(it.join()));
    }
}

/// HEART_BEAT (34).
fn heartbeat(topic: &str) -> Frame {
    let subscription = serde_json::json!({ "topic": topic, "subString": "*", "expressionType": "TAG" });
    let body = serde_json::json!({
        "clientID": ID,
        "consumerDataSet": [{
            "groupName": READERS,
            "consumeType": "CONSUME_PASSIVELY",
            "messageModel": "CLUSTERING",
            "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET",
            "subscriptionDataSet": [subscription],
        }],
        "producerDataSet": [{ "groupName": WRITERS }],
    });
    Frame::request(34).with_body(body.to_string())
}

fn serve(connection: &mut Connection, heartbeat: &Frame, topic: &str, stop: &AtomicBool) {
    let mut since = std::time::Instant::now();
    while !stop.load(Ordering::Relaxed) {
        if since.elapsed() > HEARTBEAT {
            since = std::time::Instant::now();
            let _ = connection.send(heartbeat.clone());
        }
        match connection.next(Duration::from_millis(50)) {
            Ok(asked) if asked.is_response() => {}
            Ok(asked) => drop(connection.answer(&asked, answer(asked.code, topic))),
            Err(error) if error.kind() == ErrorKind::TimedOut => {}
            Err(_) => return,
        }
    }
}

/// The answers to GET_CONSUMER_RUNNING_INFO (307) and CONSUME_MESSAGE_DIRECTLY (309). Others are empty.
fn answer(code: i32, topic: &str) -> Frame {
    let body = match code {
        307 => format!(
            r#"{{"mqTable":{{{{"brokerName":"broker-a","queueId":0,"topic":"{topic}"}}:{{"commitOffset":1,"locked":true}}}},
                "properties":{{"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY","PROP_CONSUMER_START_TIMESTAMP":"1"}},
                "statusTable":{{}},"subscriptionSet":[{{"topic":"{topic}","subString":"*"}}]}}"#
        ),
        309 => r#"{"autoCommit":true,"consumeResult":"CR_SUCCESS","order":false,"spentTimeMills":1}"#.to_owned(),
        _ => String::new(),
    };
    Frame::response(crate::queries::OK).with_body(body)
}
