//! Several connections to one broker.

use crate::measuring::TIMEOUT;
use anyhow::bail;
use node::remoting::{Client, ClientOptions};
use proto::code::response;
use proto::remoting::Frame;
use std::sync::Arc;

/// Each client has a connection of its own.
const CLIENTS: usize = 4;

/// Clones are cheap and share the connections.
#[derive(Clone)]
pub struct Clients {
    pub address: Arc<str>,
    all: Arc<Vec<Client>>,
}

impl Clients {
    pub fn new(address: &str, options: &ClientOptions) -> Clients {
        Clients { address: address.into(), all: Arc::new((0..CLIENTS).map(|_| Client::new(options.clone())).collect()) }
    }

    /// Sends a request over the connection that this worker uses.
    pub async fn call(&self, worker: usize, request: Frame) -> anyhow::Result<Frame> {
        Ok(self.all[worker % CLIENTS].call(&self.address, request, TIMEOUT).await?)
    }

    /// As [`Clients::call`], but an answer other than success is an error.
    pub async fn succeed(&self, worker: usize, request: Frame) -> anyhow::Result<Frame> {
        let code = request.code;
        let answer = self.call(worker, request).await?;
        if answer.code != response::SUCCESS {
            bail!("request {code} was answered {}: {}", answer.code, answer.remark.unwrap_or_default());
        }
        Ok(answer)
    }
}
