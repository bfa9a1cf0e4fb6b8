//! Measures the processor time of a send on two single brokers, of which one carries ten times the load. They take
//! turns, because the speed of a virtual machine changes within seconds.

use super::{Comparison, call_all};
use crate::controller::processor_seconds;
use crate::features::broker::{Broker, Clients};
use crate::features::requests::{create_groups, create_topics, deliver_at, pull, send};
use crate::rounds::Place;
use anyhow::{Context, ensure};
use node::clock::wall_ms;
use node::remoting::ClientOptions;
use proto::code::response;
use proto::remoting::Frame;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::iter::once;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const TOPIC: &str = "scale";
const QUEUES: u64 = 8;
/// The topic and the group of the held pulls.
const QUIET: &str = "scale-quiet";
const HOLD: Duration = Duration::from_secs(20);
const HOUR_MS: u64 = 3_600_000;
const TURNS: u64 = 10;
const SENDS_PER_TURN: u64 = 3_000;
/// The brokers have taken up their load by then.
const SETTLING: Duration = Duration::from_secs(1);

static BODY: [u8; 1024] = [b'x'; 1024];
/// The body of the messages that fill the log.
static FILLER: [u8; 16 << 10] = [b'x'; 16 << 10];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Connections,
    Pulls,
    Timers,
    /// Its size is in MiB.
    Log,
}

struct LoadedBroker {
    broker: Broker,
    _connections: Vec<Clients>,
    /// These tasks end only with an error.
    pulls: JoinSet<anyhow::Result<()>>,
}

pub(super) async fn measure(place: &Place<'_>, load: Load, mut comparison: Comparison<'_>) -> anyhow::Result<()> {
    let [usual, large] = comparison.sizes;
    let mut both = [start(place, load, usual).await?, start(place, load, large).await?];
    tokio::time::sleep(SETTLING).await;
    let seconds = |it: &LoadedBroker| processor_seconds(it.broker.process.pid());
    let before = [seconds(&both[0])?, seconds(&both[1])?];
    for _ in 0..TURNS {
        for it in &mut both {
            call_all(&it.broker.clients, SENDS_PER_TURN, if load == Load::Timers { timer } else { message }).await?;
            if let Some(ended) = it.pulls.try_join_next() {
                ended??;
            }
        }
    }
    let spent = [seconds(&both[0])? - before[0], seconds(&both[1])? - before[1]];
    comparison.add("processor time of a send", "µs", spent.map(|it| it * 1e6 / (TURNS * SENDS_PER_TURN) as f64));
    Ok(())
}

async fn start(place: &Place<'_>, load: Load, size: u64) -> anyhow::Result<LoadedBroker> {
    let broker = Broker::start(place, &size.to_string(), &[], ClientOptions::default()).await?;
    let (clients, mut connections, mut pulls) = (&broker.clients, Vec::new(), JoinSet::new());
    call_all(clients, SENDS_PER_TURN, message).await?;
    match load {
        Load::Connections => {
            let limit = getrlimit(Resource::Nofile);
            setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
            for number in 0..size {
                let own = Clients::new(&clients.address, &ClientOptions::default());
                own.succeed(0, message(number))
                    .await
                    .with_context(|| format!("connection {number}; see `ulimit -Hn`"))?;
                connections.push(own);
            }
        }
        Load::Pulls => {
            clients.succeed(0, create_topics(once(QUIET.into()), size as i32)).await?;
            clients.succeed(0, create_groups(once(QUIET.into()))).await?;
            pulls = (0..size as i32).map(|queue_id| keep_pulling(clients.clone(), queue_id)).collect();
        }
        Load::Timers => call_all(clients, size, timer).await?,
        Load::Log => {
            call_all(clients, (size << 20) / FILLER.len() as u64, |it| message(it).with_body(&FILLER[..])).await?;
        }
    }
    Ok(LoadedBroker { broker, _connections: connections, pulls })
}

async fn keep_pulling(clients: Clients, queue_id: i32) -> anyhow::Result<()> {
    loop {
        let began = Instant::now();
        let code = clients.call(queue_id as usize, pull(QUIET, QUIET, queue_id, 0, HOLD)).await?.code;
        ensure!(code == response::PULL_NOT_FOUND && began.elapsed() > HOLD / 2, "a pull was not held: code {code}");
    }
}

fn message(number: u64) -> Frame {
    send(TOPIC, (number % QUEUES) as i32, "", &BODY[..])
}

/// A timer that is due at some time within an hour tomorrow.
fn timer(number: u64) -> Frame {
    let due = wall_ms() + (24 * HOUR_MS + number * 7_919 % HOUR_MS) as i64;
    send(TOPIC, (number % QUEUES) as i32, &deliver_at(due), "timer")
}
