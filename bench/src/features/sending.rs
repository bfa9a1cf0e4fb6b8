//! Compares the throughput of sends with and without a feature. Both run in turn.

use super::Scenario;
use super::broker::{Broker, Clients};
use super::requests::{PRODUCERS, send};
use crate::rate::{self, Work};
use crate::rounds::Place;
use crate::table::Figures;
use anyhow::Context;
use bytes::Bytes;
use node::remoting::ClientOptions;
use proto::code::request;
use proto::header::{EndTransactionRequest, SendMessageResponse};
use proto::message::parse_offset_message_id;
use proto::message::sys_flag::TRANSACTION_COMMIT;
use proto::remoting::Frame;
use std::sync::Arc;

const TOPIC: &str = "features-sends";
pub const QUEUES: i32 = 8;
const SIZE: usize = 1024;
/// More than a chunk of the archive holds, so none repeats within it.
const VARIED_BODIES: usize = 8192;
/// The number of sends under way.
pub const PRODUCERS_AT_WORK: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    /// Each message is prepared and committed.
    Transactional,
}

/// Sends messages with a key each.
pub struct Sends {
    clients: Clients,
    topic: &'static str,
    kind: Kind,
    /// The messages take these in turn.
    bodies: Vec<Bytes>,
}

impl Sends {
    pub fn plain(clients: &Clients, topic: &'static str) -> Arc<Sends> {
        Sends::new(clients, topic, Kind::Plain)
    }

    /// With bodies that compress about as well as those of applications.
    pub fn varied(clients: &Clients, topic: &'static str) -> Arc<Sends> {
        let bodies = std::iter::repeat_with(order_lines).take(VARIED_BODIES).collect();
        Arc::new(Sends { clients: clients.clone(), topic, kind: Kind::Plain, bodies })
    }

    fn new(clients: &Clients, topic: &'static str, kind: Kind) -> Arc<Sends> {
        Arc::new(Sends { clients: clients.clone(), topic, kind, bodies: vec![vec![b'x'; SIZE].into()] })
    }
}

/// A body of JSON with random numbers.
fn order_lines() -> Bytes {
    let line = || {
        let (article, cents) = (rand::random::<u64>(), rand::random::<u16>());
        format!(r#"{{"article":"{article:016x}","cents":{cents},"currency":"EUR","state":"paid"}},"#).into_bytes()
    };
    std::iter::repeat_with(line).flatten().take(SIZE).collect()
}

impl Work for Sends {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let queue_id = (number % QUEUES as u64) as i32;
        let keys = format!("UNIQ_KEY\u{1}{number:016X}\u{2}KEYS\u{1}order-{number}\u{2}");
        let body = self.bodies[number as usize % self.bodies.len()].clone();
        if self.kind == Kind::Plain {
            self.clients.succeed(worker, send(self.topic, queue_id, &keys, body)).await?;
            return Ok(1);
        }
        let properties = format!("TRAN_MSG\u{1}true\u{2}PGROUP\u{1}{PRODUCERS}\u{2}{keys}");
        let prepared = send(self.topic, queue_id, &properties, body);
        let stored: SendMessageResponse = self.clients.succeed(worker, prepared).await?.header()?;
        let (_, position) = parse_offset_message_id(&stored.msg_id).context("an answer without a message id")?;
        let commit = EndTransactionRequest {
            topic: Some(self.topic.into()),
            producer_group: PRODUCERS.into(),
            tran_state_table_offset: stored.queue_offset,
            commit_log_offset: position,
            commit_or_rollback: TRANSACTION_COMMIT,
            msg_id: format!("{number:016X}"),
            ..EndTransactionRequest::default()
        };
        self.clients.succeed(worker, Frame::request(request::END_TRANSACTION).with_header(&commit)).await?;
        Ok(1)
    }
}

pub(super) async fn transactions(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    let of = |kind| Sends::new(&broker.clients, TOPIC, kind);
    let [plain, transactional] = rate::compare(of(Kind::Plain), of(Kind::Transactional), PRODUCERS_AT_WORK).await?;
    let mut add = |name, unit, value| figures.add(Scenario::Transactions, name, unit, value);
    add("plain sends", "messages/s", plain);
    add("committed transactions", "messages/s", transactional);
    add("transactions for 100 plain sends", "messages", transactional / plain * 100.0);
    Ok(())
}

pub(super) async fn index(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let names = ["sends without the index", "sends with the index", "cost of the index"];
    cost(place, figures, Scenario::Index, names, &["messageIndexEnable=false"], &["messageIndexEnable=true"]).await
}

/// The clients sign in both cases, so only the broker's part differs.
pub(super) async fn signatures(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let names = ["signatures ignored", "signatures checked", "cost of checking"];
    let checks = ["authenticationEnabled=true", r#"initAuthenticationUser={"username":"bench","password":"secret"}"#];
    cost(place, figures, Scenario::Signatures, names, &[], &checks).await
}

/// Compares two brokers, of which the second one has more to do.
async fn cost(
    place: &Place<'_>,
    figures: &mut Figures,
    scenario: Scenario,
    [without, with, cost]: [&'static str; 3],
    less: &[&str],
    more: &[&str],
) -> anyhow::Result<()> {
    let credentials = Some(("bench".to_owned(), "secret".to_owned())).filter(|_| scenario == Scenario::Signatures);
    let options = ClientOptions { credentials, ..ClientOptions::default() };
    let first = Broker::start(place, "without", less, options.clone()).await?;
    let second = Broker::start(place, "with", more, options).await?;
    let of = |broker: &Broker| Sends::plain(&broker.clients, TOPIC);
    let [fast, slow] = rate::compare(of(&first), of(&second), PRODUCERS_AT_WORK).await?;
    figures.add(scenario, without, "messages/s", fast);
    figures.add(scenario, with, "messages/s", slow);
    figures.add(scenario, cost, "%", (1.0 - slow / fast) * 100.0);
    Ok(())
}
