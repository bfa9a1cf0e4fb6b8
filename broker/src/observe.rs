//! What operators see over HTTP. Begin with [`status`].

mod health;
pub(crate) mod lag;
pub(crate) mod metrics;
mod page;
pub(crate) mod status;
pub(crate) mod trends;
