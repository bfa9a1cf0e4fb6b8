//! The two ends of an HA connection: the master sends its log, the slave appends and acknowledges it.
//!
//! `master` and `slave` own the sockets. `transfer` and `slave_session` decide what happens on them, in the broker and
//! in the simulator. `catch_up` measures and slows down what a replica copies that is far behind. `stream` adds TLS.

pub mod catch_up;
pub(crate) mod master;
pub(crate) mod slave;
pub mod slave_session;
pub(crate) mod stream;
pub mod transfer;
