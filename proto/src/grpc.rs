//! The protocol of RocketMQ 5's own SDKs. [`v2`] has its messages. [`incoming`] and [`outgoing`] convert between its
//! messages and stored ones.

mod handles;
pub mod incoming;
mod metadata;
pub mod outgoing;
pub mod reserved;
#[rustfmt::skip]
pub mod v2;

pub use handles::{Receipt, TransactionId};
pub use metadata::{
    AUTHORIZATION, CLIENT_ID, CLIENT_VERSION, DATE_TIME, LANGUAGE, MASTER_EPOCH, POP_ID, REPEAT_AGE, Signature,
    TIMEOUT, parse_timeout,
};

use bytes::Bytes;
use prost::Message;
use v2::{Code, Status};

/// The name of a call follows this in its path.
pub const SERVICE: &str = "/apache.rocketmq.v2.MessagingService/";
/// Most messages of one send.
pub const MOST_MESSAGES: usize = 1_000;

/// Most bytes of a request beside the bodies of its messages. Decoding may multiply them.
pub const LARGEST_REQUEST: usize = 512 * 1024;

/// Decodes a send. It is measured first, because two bytes of it can become 500 in memory.
pub fn decode_send(bytes: Bytes) -> Result<v2::SendMessageRequest, Status> {
    #[derive(Message)]
    struct Outline<T: Message + Default + std::fmt::Debug> {
        #[prost(message, repeated, tag = "1")]
        messages: Vec<T>,
    }
    #[derive(Message)]
    struct Body {
        #[prost(bytes = "bytes", tag = "4")]
        bytes: Bytes,
    }
    let count = decode::<Outline<()>>(bytes.clone())?.messages.len();
    if !(1..=MOST_MESSAGES).contains(&count) {
        return Err(Code::MessageCorrupted.because(format!("a send of {count} messages: want 1 to {MOST_MESSAGES}")));
    }
    let bodies: usize = decode::<Outline<Body>>(bytes.clone())?.messages.iter().map(|it| it.bytes.len()).sum();
    if bytes.len() - bodies > LARGEST_REQUEST {
        let why = format!("{} bytes beside the bodies: want at most {LARGEST_REQUEST}", bytes.len() - bodies);
        return Err(Code::MessagePropertiesTooLarge.because(why));
    }
    decode(bytes)
}

pub fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Status> {
    T::decode(bytes).map_err(|error| Code::BadRequest.because(error.to_string()))
}

impl Code {
    /// The text begins with the code's name, because the SDKs' errors show only a number, and applications match on it.
    pub fn because(self, why: impl Into<String>) -> Status {
        let name = self.as_str_name().trim_start_matches("CODE_");
        Status { code: self.into(), message: format!("{name}: {}", why.into()) }
    }
}

impl Status {
    pub fn ok() -> Status {
        Status { code: Code::Ok.into(), message: "OK".to_owned() }
    }

    /// The text without the code's name.
    pub fn why(&self) -> &str {
        self.message.split_once(": ").map_or(&self.message, |(_, why)| why)
    }
}

impl v2::Resource {
    pub fn named(name: &str) -> v2::Resource {
        v2::Resource { resource_namespace: String::new(), name: name.to_owned() }
    }
}

impl v2::MessageType {
    pub const ALL: [Self; 6] = [Self::Normal, Self::Fifo, Self::Delay, Self::Transaction, Self::Lite, Self::Priority];

    /// The value of a topic's attribute `message.type`.
    pub fn name(self) -> &'static str {
        self.as_str_name().trim_start_matches("MESSAGE_TYPE_")
    }
}

macro_rules! in_milliseconds {
    ($($time:ty),*) => {$(
        impl $time {
            pub fn from_ms(ms: i64) -> Self {
                Self { seconds: ms.div_euclid(1000), nanos: ms.rem_euclid(1000) as i32 * 1_000_000 }
            }

            pub fn ms(self) -> i64 {
                self.seconds.saturating_mul(1000).saturating_add(i64::from(self.nanos / 1_000_000))
            }
        }
    )*};
}
in_milliseconds!(v2::Duration, v2::Timestamp);

#[cfg(test)]
mod tests;
