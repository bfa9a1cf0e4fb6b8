//! Tools for operators. [`mqadmin`] has RocketMQ's commands and texts. [`mqbench`] makes load, measures failovers, and
//! starts a demonstration cluster. [`brief`] has the short commands of `baton`. All also work with RocketMQ's servers.
//! [`console`] is what the servers show in a browser.

pub mod brief;
pub mod console;
pub mod instant;
mod mqadmin;
pub mod mqbench;
pub mod profile;
mod trace;

pub use mqadmin::mqadmin;
pub use mqbench::mqbench;
