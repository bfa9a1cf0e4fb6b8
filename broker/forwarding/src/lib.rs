//! Passes requests on to the master of a broker set, in their order and stored once, also while the master changes
//! (S10). Begin with [`queue`], which has the rules. A slave applies them to its own set, in `broker/forward`.
//!
//! A process outside the set has no copy of its log and no role. That is `mqproxy`, or a broker of another set:
//!
//! - [`masters`] learns from a set's replicas who is master.
//! - [`relay`] adapts the queue to such a process, and [`driver`] carries out what it decides.
//! - [`remoting`] is the driver's way to a broker for that protocol.
//! - [`pause`] notices that this process has stood still.
//!
//! Slaves and proxies both need [`twins`] for sends that look the same, and [`refused_query`] for older clients.

pub mod driver;
pub mod masters;
pub mod pause;
pub mod queue;
pub mod refused_query;
pub mod relay;
pub mod remoting;
pub mod twins;
