//! Asks the nameservers, of which one may have died with a broker's host.

use crate::config::Config;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use node::remoting::{CallError, Client};
use proto::code::response;
use proto::remoting::Frame;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Clients wait 3 s.
const TIMEOUT: Duration = Duration::from_millis(2_500);
/// After this time without an answer the next nameserver is asked too.
const ASK_NEXT_AFTER: Duration = Duration::from_millis(150);
/// How long the proxy's own question may take.
const OWN_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Nameservers {
    addresses: Vec<String>,
    /// For the requests of clients, which bring their own signatures.
    unsigned: Client,
    signed: Client,
    /// The index of the nameserver that has answered last.
    preferred: AtomicUsize,
}

impl Nameservers {
    pub fn new(config: &Config, unsigned: &Client, signed: Client) -> Nameservers {
        Nameservers {
            addresses: node::properties::list(&config.namesrv_addr).map(str::to_owned).collect(),
            unsigned: unsigned.with_own_connections(),
            signed,
            preferred: AtomicUsize::new(0),
        }
    }

    /// Passes on a client's question, and returns the first answer.
    pub async fn ask_any(&self, question: &Frame) -> Result<Frame, String> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut unasked = (first..self.addresses.len()).chain(0..first);
        let mut asked = FuturesUnordered::new();
        let mut why = "`namesrvAddr` is not set".to_owned();
        loop {
            let ask = |index: usize| async move { (index, self.call(&self.unsigned, index, question, TIMEOUT).await) };
            asked.extend(unasked.next().map(ask));
            match tokio::time::timeout(ASK_NEXT_AFTER, asked.next()).await {
                Ok(Some((index, Ok(answer)))) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(answer);
                }
                Ok(Some((_, Err(error)))) => why = error,
                Ok(None) => return Err(why),
                Err(_) => {}
            }
        }
    }

    /// Passes on an operator's change, which each nameserver needs. The answer is a failure if there is one.
    pub async fn tell_all(&self, change: &Frame) -> Result<Frame, String> {
        let calls = (0..self.addresses.len()).map(|index| self.call(&self.unsigned, index, change, TIMEOUT));
        let answers = join_all(calls).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let worst = answers.into_iter().max_by_key(|answer| answer.code != response::SUCCESS);
        worst.ok_or_else(|| "`namesrvAddr` is not set".to_owned())
    }

    /// Asks each nameserver the proxy's own question.
    pub async fn ask_each(&self, question: &Frame) -> Vec<Result<Frame, String>> {
        join_all((0..self.addresses.len()).map(|index| self.call(&self.signed, index, question, OWN_TIMEOUT))).await
    }

    async fn call(&self, client: &Client, index: usize, request: &Frame, timeout: Duration) -> Result<Frame, String> {
        let address = &self.addresses[index];
        let answer = client.call(address, Frame { flag: 0, ..request.clone() }, timeout).await;
        if matches!(answer, Err(CallError::Timeout { .. })) {
            // A lost host closes no connection.
            client.close(address);
        }
        match answer.map_err(|error| error.to_string())? {
            answer if answer.code == response::GO_AWAY => Err(format!("{address} is stopping")),
            answer => Ok(answer),
        }
    }
}
