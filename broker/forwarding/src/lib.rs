//! Passes requests on to the master of a broker set, in their order and stored once, also while the master changes
//! (S10). A process that does so is a *relay*: a slave, `mqproxy`, or a broker of another set.
//!
//! - [`relay`] has the rules, and [`driver`] carries out what it decides. Begin there.
//! - [`treatment`] says which requests may be repeated, and [`twins`] counts the sends that look the same.
//! - [`remoting`] is the driver's way to a broker for that protocol, and [`refused_query`] serves its older clients.
//! - [`masters`] learns from a set's replicas who is master, for a process outside the set.
//! - [`pause`] notices that this process has stood still.

pub mod driver;
pub mod masters;
pub mod pause;
mod refusal;
pub mod refused_query;
pub mod relay;
pub mod remoting;
pub mod treatment;
pub mod twins;

pub use refusal::ForwardRefusal;
