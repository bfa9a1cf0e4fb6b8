//! An application with Baton's own client at its defaults. It is the yardstick, because it follows a master by itself.

use super::flow::Application;
use client::{ConsumerOptions, Message, MessageQueue, Producer, ProducerOptions, PullConsumer, SendStatus};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Runtime;

/// As in Java's push consumer.
const LONG_POLL: Duration = Duration::from_secs(15);
const AFTER_AN_ERROR: Duration = Duration::from_millis(20);

pub struct OwnClient {
    topic: String,
    producer: Producer,
    bodies: Mutex<Receiver<String>>,
    runtime: Runtime,
}

impl OwnClient {
    pub fn start(nameservers: &str, topic: &str) -> OwnClient {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let namesrv = client::nameservers(nameservers);
        let (sender, bodies) = channel();
        let producer = runtime.block_on(async {
            let options = ConsumerOptions { namesrv: namesrv.clone(), group: topic.into(), ..Default::default() };
            let consumer = Arc::new(PullConsumer::start(options));
            for queue in consumer.queues(topic).await.expect("the topic has a route") {
                tokio::spawn(consume(consumer.clone(), queue, sender.clone()));
            }
            Producer::start(ProducerOptions { namesrv, ..Default::default() })
        });
        OwnClient { topic: topic.to_owned(), producer, bodies: Mutex::new(bodies), runtime }
    }
}

async fn consume(consumer: Arc<PullConsumer>, queue: MessageQueue, bodies: Sender<String>) {
    let mut offset = 0;
    loop {
        let Ok(pulled) = consumer.pull(&queue, offset, 32, LONG_POLL).await else {
            tokio::time::sleep(AFTER_AN_ERROR).await;
            continue;
        };
        offset = pulled.next();
        for message in pulled.into_messages() {
            let _ = bodies.send(String::from_utf8_lossy(&message.body).into_owned());
        }
    }
}

impl Application for OwnClient {
    fn send(&self, body: &str) -> Result<(), String> {
        let message = Message::new(self.topic.as_str(), body.to_owned());
        let sent = self.runtime.block_on(self.producer.send(&message)).map_err(|why| why.to_string())?;
        if sent.status == SendStatus::SendOk { Ok(()) } else { Err(format!("{:?}", sent.status)) }
    }

    fn receive(&self, within: Duration) -> Option<String> {
        self.bodies.lock().expect("no thread panics").recv_timeout(within).ok()
    }
}
