//! Sends a message, and reads what its group has not read yet. Start `baton dev` first, or set `NAMESRV_ADDR`.

use client::{ConsumerOptions, Message, Producer, ProducerOptions, PullConsumer, SendStatus};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let namesrv = client::nameservers(&std::env::var("NAMESRV_ADDR").unwrap_or("127.0.0.1:9876".into()));

    let producer = Producer::start(ProducerOptions { namesrv: namesrv.clone(), ..Default::default() });
    let sent = producer.send(&Message::new("orders", "hello").with_keys("order-1")).await?;
    assert_eq!(sent.status, SendStatus::SendOk, "only this status is an acknowledgement");

    let consumer = PullConsumer::start(ConsumerOptions { namesrv, group: "billing".into(), ..Default::default() });
    for queue in consumer.queues("orders").await? {
        let offset = consumer.committed(&queue).await?.unwrap_or(0);
        let pulled = consumer.pull(&queue, offset, 32, Duration::ZERO).await?;
        let next = pulled.next();
        for message in pulled.into_messages() {
            println!("{}", message.body.escape_ascii());
        }
        // After a crash before this line the group gets these messages again, and so loses none.
        consumer.commit(&queue, next).await?;
    }
    Ok(())
}
