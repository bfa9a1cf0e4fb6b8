//! JSON bodies with RocketMQ's key names. [`crate::json::from_slice`] reads them, and [`crate::json::to_vec`] writes
//! them.

mod auth;
mod broker;
mod care;
mod controller;
mod declaration;
mod history;
mod message_queue;
mod namesrv;
mod pop;
mod progress;
mod proxy;
mod running_info;
mod statistics;
mod storage;
mod timer;
mod trace;
mod trends;
mod unread;

pub use crate::data_version::DataVersion;
pub use auth::*;
pub use broker::*;
pub use care::*;
pub use controller::*;
pub use declaration::*;
pub use history::HistoryLine;
pub use message_queue::MessageQueue;
pub use namesrv::*;
pub use pop::*;
pub use progress::*;
pub use proxy::*;
pub use running_info::*;
pub use statistics::*;
pub use storage::*;
pub use timer::*;
pub use trace::*;
pub use trends::*;
pub use unread::*;
