//! Asks the nameservers in `namesrvPeers` for their routes, again and again. The route table decides what to take.

use crate::registry::Registry;
use crate::route::{Known, Report, Round};
use crate::rpc::{INSTANCE, Peer};
use futures_util::future::join_all;
use node::clock::monotonic_ms;
use node::remoting::Client;
use proto::code::{request, response};
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const PERIOD: Duration = Duration::from_secs(1);
/// A peer that hangs delays the start by this time.
const TIMEOUT: Duration = Duration::from_secs(3);

enum Answer {
    Report(Report),
    /// All nameservers may have the same list.
    Itself,
    /// It takes no part, so nobody waits for it to agree.
    Unsupported,
}

pub(crate) struct Peers {
    pub addresses: BTreeSet<String>,
    pub instance: String,
    pub client: Client,
}

impl Peers {
    pub(crate) async fn follow(self, registry: Registry, stop: CancellationToken) {
        let asking = async {
            while let Some(known) = registry.known().await {
                let (round, peers) = self.ask_all(&known).await;
                registry.reconcile(round, peers).await;
                tokio::time::sleep(PERIOD).await;
            }
        };
        stop.run_until_cancelled(asking).await;
    }

    pub(crate) async fn ask_all(&self, known: &Known) -> (Round, Vec<Peer>) {
        let question = Frame::request(request::BATON_PEER_ROUTES).with_ext(INSTANCE, &self.instance);
        let question = question.with_body(proto::json::to_vec(known));
        let (mut round, mut peers) = (Round { asked_at: monotonic_ms(), reports: Vec::new(), silent: 0 }, Vec::new());
        let answers = join_all(self.addresses.iter().map(|it| self.ask(it, question.clone()))).await;
        for (address, answer) in self.addresses.iter().zip(answers) {
            round.silent += usize::from(answer.is_err());
            let error = match answer {
                Ok(Answer::Itself) => continue,
                Ok(Answer::Report(report)) => {
                    round.reports.push(report);
                    None
                }
                Ok(Answer::Unsupported) => Some("it has no namesrvPeers, or is RocketMQ's or an older release".into()),
                Err(why) => Some(why),
            };
            peers.push(Peer { address: address.clone(), error });
        }
        (round, peers)
    }

    async fn ask(&self, address: &str, question: Frame) -> Result<Answer, String> {
        let answer = self.client.call(address, question, TIMEOUT).await.map_err(|why| why.to_string())?;
        match answer.code {
            response::SUCCESS if answer.ext.get(INSTANCE) == Some(&self.instance) => Ok(Answer::Itself),
            response::SUCCESS => {
                let report = tokio::task::spawn_blocking(move || serde_json::from_slice(&answer.body)).await;
                let report = report.map_err(|why| why.to_string())?;
                report.map(Answer::Report).map_err(|why| format!("its routes cannot be read: {why}"))
            }
            response::REQUEST_CODE_NOT_SUPPORTED => Ok(Answer::Unsupported),
            code => Err(format!("it answers {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
}
