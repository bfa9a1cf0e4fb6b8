//! Reads the queues of a run from where they began, and enters every message into the account.

use super::account::{Account, QueueName};
use client::{ConsumerOptions, MessageQueue, PullConsumer, PullOutcome};
use std::time::{Duration, Instant};

/// How many messages a pull asks for. Brokers may return fewer.
const BATCH: i32 = 512;
/// How long to wait while acknowledged messages are missing. A consumer gets a message only when every replica in sync
/// has it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before the end of the queues is read again.
const PAUSE: Duration = Duration::from_millis(50);

/// The next offset to read from a queue.
pub struct Position {
    pub queue: MessageQueue,
    pub offset: i64,
}

/// Reads every queue to its end, and then waits for missing messages. Returns an error only if a queue cannot be read.
pub async fn read_back(
    options: ConsumerOptions,
    mut positions: Vec<Position>,
    account: &mut Account,
) -> anyhow::Result<()> {
    let options = ConsumerOptions { group: "mqbench-account".into(), timeout: TIMEOUT, ..options };
    let consumer = PullConsumer::start(options);
    let mut deadline = Instant::now() + TIMEOUT;
    loop {
        let mut found = 0;
        for position in &mut positions {
            found += to_the_end(&consumer, position, account).await?;
        }
        if account.totals().lost == 0 {
            return Ok(());
        }
        if found > 0 {
            deadline = Instant::now() + TIMEOUT; // more messages are still arriving
        }
        if Instant::now() > deadline {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn to_the_end(consumer: &PullConsumer, position: &mut Position, account: &mut Account) -> anyhow::Result<u64> {
    let name = QueueName { broker_set: position.queue.broker_name.clone(), queue_id: position.queue.queue_id };
    let mut found = 0;
    loop {
        let outcome = consumer.pull(&position.queue, position.offset, BATCH, Duration::ZERO).await?;
        let before = std::mem::replace(&mut position.offset, outcome.next());
        match outcome {
            PullOutcome::Found { messages, .. } => {
                for message in &messages {
                    account.delivered(&name, &message.body);
                }
                found += messages.len() as u64;
            }
            PullOutcome::NoNewMessage { .. } => return Ok(found),
            // The offset has moved, or no message matched. Continue there, unless the offset is the same as before.
            PullOutcome::NoMatch { next } | PullOutcome::OffsetMoved { next } if next == before => return Ok(found),
            PullOutcome::NoMatch { .. } | PullOutcome::OffsetMoved { .. } => {}
        }
    }
}
