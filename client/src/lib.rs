//! A RocketMQ client: a producer, a pull consumer, and operators' requests. It works with any RocketMQ 5 broker.
//!
//! It is made for failovers. When a send fails, it looks for the new master at once and sends the message there, within
//! one deadline for the whole send. [`routing`] decides with the data of a route, and `routes` keeps that data fresh.
//! Begin with [`Producer`] and [`PullConsumer`].
//!
//! It does not support rebalancing (the caller assigns queues), transactions and pop consumption.
//!
//! Depend on it with `client = { git = "URL" }`. The crate of this name on crates.io is another one.
//!
//! ```no_run
#![doc = include_str!("../examples/send_and_read.rs")]
//! ```

mod admin;
mod consumer;
#[cfg(test)]
mod fake;
mod message;
mod producer;
mod routes;
pub mod routing;

pub use admin::{Admin, AdminError, AdminOptions, Elected, Loss, Stacks, Subscription};
pub use consumer::{ConsumerOptions, PullConsumer, PullError, PullOutcome};
pub use message::{CorruptMessage, Message, MessageView};
pub use node::remoting::Signing;
pub use producer::{Producer, ProducerOptions, SendError, SendResult, SendStatus};
pub use proto::body::MessageQueue;
pub use routes::RouteError;

/// How long a failed address is left alone by default, while the route still names it.
const RETRY_SAME_ADDRESS_AFTER: std::time::Duration = std::time::Duration::from_millis(100);

/// Splits a list of nameservers as RocketMQ writes it: `10.0.0.1:9876;10.0.0.2:9876`.
pub fn nameservers(list: &str) -> Vec<String> {
    list.split([';', ',']).map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}
