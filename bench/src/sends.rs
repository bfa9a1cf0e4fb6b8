//! Sends as work whose rate is measured.

use crate::clients::Clients;
use crate::rate::Work;
use crate::requests::send;
use bytes::Bytes;
use std::sync::Arc;

pub const QUEUES: i32 = 8;
const SIZE: usize = 1024;
/// More than a chunk of the archive holds, so none repeats within it.
const VARIED_BODIES: usize = 8192;
/// The number of sends under way.
pub const PRODUCERS_AT_WORK: usize = 256;

/// Sends messages with a key each.
pub struct Sends {
    clients: Clients,
    topic: String,
    /// The messages take these in turn.
    bodies: Arc<[Bytes]>,
}

impl Sends {
    pub fn plain(clients: &Clients, topic: &str) -> Arc<Sends> {
        Sends::of_size(clients, topic, SIZE)
    }

    pub fn of_size(clients: &Clients, topic: &str, size: usize) -> Arc<Sends> {
        Arc::new(Sends { clients: clients.clone(), topic: topic.to_owned(), bodies: [vec![b'x'; size].into()].into() })
    }

    /// With bodies that compress about as well as those of applications.
    pub fn varied(clients: &Clients, topic: &str) -> Arc<Sends> {
        let bodies = std::iter::repeat_with(order_lines).take(VARIED_BODIES).collect();
        Arc::new(Sends { clients: clients.clone(), topic: topic.to_owned(), bodies })
    }

    /// The same bodies for another topic.
    pub fn to(&self, topic: &str) -> Arc<Sends> {
        Arc::new(Sends { clients: self.clients.clone(), topic: topic.to_owned(), bodies: self.bodies.clone() })
    }
}

/// A body of JSON with random numbers.
fn order_lines() -> Bytes {
    let line = || {
        let (article, cents) = (rand::random::<u64>(), rand::random::<u16>());
        format!(r#"{{"article":"{article:016x}","cents":{cents},"currency":"EUR","state":"paid"}},"#).into_bytes()
    };
    std::iter::repeat_with(line).flatten().take(SIZE).collect()
}

impl Work for Sends {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let queue_id = (number % QUEUES as u64) as i32;
        let keys = format!("UNIQ_KEY\u{1}{number:016X}\u{2}KEYS\u{1}order-{number}\u{2}");
        let body = self.bodies[number as usize % self.bodies.len()].clone();
        self.clients.succeed(worker, send(&self.topic, queue_id, &keys, body)).await?;
        Ok(1)
    }
}
