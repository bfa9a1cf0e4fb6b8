//! Repairs the commit log: asks the other replicas for what this disk has lost or changed.
//!
//! Consumers wait at a damaged message meanwhile, which takes milliseconds. If no replica has the message, they go on
//! behind it. If a replica does not answer, they wait. The controllers then hear that this disk fails, and let another
//! replica lead.

use crate::server::Server;
use anyhow::{bail, ensure};
use bytes::Buf;
use ha::OtherReplicas;
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{CallError, Client};
use node::task;
use proto::code::{request, response};
use proto::header::ReadLogRequest;
use proto::message::Record;
use proto::remoting::Frame;
use proto::{Epoch, Millis, Offset};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::{Damage, DamageKind, RepairResult, Store, StoreError};
use tokio_util::sync::CancellationToken;

/// Pause before the second try. It grows with each try up to the longest one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// Longest wait for a replica's answer, which may have to come from its disk.
const ANSWER: Duration = Duration::from_secs(3);
/// Bytes to ask for if the damage hides how long the message is.
const FIRST: usize = 64 << 10;
/// How long a page stays unreadable before a filler takes its place. A disk or its cable may fail for a moment.
const UNREADABLE_MS: Millis = 60_000;
/// How long to wait for the answer of a replica that is outside the SyncStateSet.
const BEHIND_MS: Millis = 60_000;
/// How long consumers of a broker with a fixed role wait for a replica that does not answer. RocketMQ's slaves never
/// do, and no other replica takes over.
const UNANSWERED_MS: Millis = 600_000;

/// In a refusal of BATON_READ_LOG: the log of the answering replica ends before these bytes do.
pub const LOG_ENDS_BEFORE: &str = "batonLogEndsBefore";

/// Why a replica's answer will not change while the damage is there.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CannotHelp(&'static str);

/// What the other replicas have of a damaged message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Copies {
    /// The log is repaired with one.
    Taken,
    /// All replicas have answered, and none has one.
    None,
    /// A replica that may have one has not answered.
    Unknown,
}

pub async fn run(server: Arc<Server>, client: Client, stop: CancellationToken) {
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = repair(&server, &client) => {}
    }
}

/// Repairs damage as it is found, until the caller drops this future.
async fn repair(server: &Arc<Server>, client: &Client) {
    // Offsets of damage for which an error was logged.
    let (mut logged, mut pause) = (BTreeSet::new(), FIRST_PAUSE);
    loop {
        let left = repair_all(server, client, &mut logged).await;
        if left == 0 {
            (logged, pause) = (BTreeSet::new(), FIRST_PAUSE);
            server.broker.store.damage_found().await;
            continue;
        }
        tokio::select! {
            biased;
            () = server.broker.store.damage_found() => pause = FIRST_PAUSE,
            () = tokio::time::sleep(pause) => pause = (pause * 2).min(LONGEST_PAUSE),
        }
    }
}

/// Tries to repair everything once. Returns how many places are left.
async fn repair_all(server: &Arc<Server>, client: &Client, logged: &mut BTreeSet<Offset>) -> usize {
    let broker = &server.broker;
    if broker.store.damages().is_empty() {
        return 0;
    }
    let others = broker.replication.other_replicas().await;
    let before = broker.store.damages();
    for damage in &before {
        let copies = match &others {
            Some(others) => ask_all(server, client, others, damage).await,
            None => Copies::Unknown,
        };
        let age_ms = monotonic_ms().saturating_sub(damage.found_ms);
        let has_waited = damage.kind == DamageKind::Changed || age_ms >= UNREADABLE_MS;
        let is_late = copies == Copies::Unknown && age_ms >= ANSWER.as_millis() as Millis;
        let is_hopeless = copies == Copies::Unknown && is_fixed_master(broker) && age_ms >= UNANSWERED_MS;
        if (copies == Copies::None && has_waited) || is_hopeless {
            skip_damage(broker, damage).await;
        } else if is_late && logged.insert(damage.offset) {
            let advice = "start the other replicas and the controllers, and look into this disk. Consumers wait for \
                          the message, for 10 minutes if no replica is in sync";
            tracing::error!(%damage, advice, "the commit log is damaged, and no replica has answered with these bytes");
        }
    }
    let left = broker.store.damages();
    if left != before {
        broker.wake_consumers();
    }
    left.len()
}

async fn ask_all(server: &Arc<Server>, client: &Client, others: &OtherReplicas, damage: &Damage) -> Copies {
    let broker = &server.broker;
    // A replica that has left the set lately may be starting again.
    let may_return = server.copies.misses_member() || (others.members.is_empty() && server.copies.may_exist(broker));
    let mut copies = if may_return { Copies::Unknown } else { Copies::None };
    for address in others.members.iter().chain(&others.behind) {
        let answer = match ask(broker, client, address, damage).await {
            Err(error) if is_fixed_master(broker) && !error.is::<CallError>() => {
                let second = ask_uncompared(broker, client, address, damage).await;
                second.map_err(|it| if it.is::<StoreError>() { it } else { error })
            }
            answer => answer,
        };
        match answer {
            Ok(RepairResult::Done) => return Copies::Taken,
            Ok(RepairResult::NeedsBytes(_) | RepairResult::NoCopy) => {}
            Err(error) => {
                tracing::debug!(address, %damage, %error, "a damaged part of the log is not repaired yet");
                // A replica whose log ends before the damage cannot copy past it. An error of this store says nothing
                // about the other one.
                let is_fresh = monotonic_ms().saturating_sub(damage.found_ms) < BEHIND_MS;
                let may_answer = is_fresh && !error.is::<CannotHelp>();
                // With fixed roles each registered slave is among the members, however short its log is.
                let is_short = is_fixed_master(broker) && error.is::<CannotHelp>();
                if (others.members.contains(address) && !is_short) || may_answer || error.is::<StoreError>() {
                    copies = Copies::Unknown;
                }
            }
        }
    }
    copies
}

/// Whether no other replica can take over from this one. A slave waits for its master instead: a filler in its log
/// would hide a message that the master has.
fn is_fixed_master(broker: &Broker) -> bool {
    !broker.config.has_controllers() && broker.replica.is_master()
}

/// Whether this replica may soon have again what its disk cannot read at present. Until then another one must not take
/// these bytes for lost.
pub fn may_recover(store: &Store) -> bool {
    let now = monotonic_ms();
    store.damages().iter().any(|it| now.saturating_sub(it.found_ms) < UNREADABLE_MS)
}

/// Asks one replica for the damaged bytes, and puts them into the log.
async fn ask(broker: &Arc<Broker>, client: &Client, address: &str, damage: &Damage) -> anyhow::Result<RepairResult> {
    let mut size = if damage.size > 0 { damage.size } else { FIRST };
    loop {
        let asked = size.min(usize::try_from(broker.store.confirm_offset() - damage.offset).unwrap_or(0));
        let answer = client.call(address, request_for(broker, damage, size)?, ANSWER).await?;
        let bytes = match answer.code {
            // It has confirmed only a part of the page so far.
            response::SUCCESS if damage.kind == DamageKind::Unreadable && answer.body.len() < asked => {
                bail!("only a part")
            }
            response::SUCCESS => answer.body,
            response::QUERY_NOT_FOUND => return Ok(RepairResult::NoCopy),
            // RocketMQ's slave does not know the request, and will never be the master here.
            response::REQUEST_CODE_NOT_SUPPORTED if is_fixed_master(broker) => return Ok(RepairResult::NoCopy),
            response::REQUEST_CODE_NOT_SUPPORTED => bail!(CannotHelp("it is RocketMQ's")),
            _ if answer.ext.contains_key(LOG_ENDS_BEFORE) => bail!(CannotHelp("its log ends before these bytes")),
            code => bail!("code {code}: {}", answer.remark.unwrap_or_default()),
        };
        let (store, damage) = (broker.store.clone(), damage.clone());
        match task::blocking(move || store.repair(&damage, &bytes)).await?? {
            RepairResult::NeedsBytes(more) if more > size => size = more,
            result => return Ok(result),
        }
    }
}

/// Asks a slave with a fixed role that has not compared its last bytes with the master's. It cannot while the damage is
/// among them. Its message counts if it has the same header, which includes the checksum of the body. If the header is
/// damaged, the bytes before it have to be the same, and a queue has to expect this message here.
async fn ask_uncompared(
    broker: &Arc<Broker>,
    client: &Client,
    address: &str,
    damage: &Damage,
) -> anyhow::Result<RepairResult> {
    /// Bytes of a record up to its born time.
    const HEADER: usize = 48;
    const BEFORE: usize = 4096;
    ensure!(damage.kind == DamageKind::Changed, "a page has no header");
    let read = async |offset, size: usize| {
        let (broker_name, size) = (broker.config.broker_name.clone(), i32::try_from(size)?);
        let header = ReadLogRequest { broker_name, offset, size, epoch: Epoch::NONE, epoch_start: 0 };
        let answer = client.call(address, Frame::request(request::BATON_READ_LOG).with_header(&header), ANSWER).await?;
        ensure!(answer.code == response::SUCCESS, "it has no bytes there");
        Ok(answer.body)
    };
    let size = read(damage.offset, HEADER).await?.try_get_u32()?;
    let message = read(damage.offset, size as usize).await?;
    let from = damage.offset - damage.position.min(BEFORE) as Offset;
    let before = read(from, damage.position.min(BEFORE)).await?;
    let (store, damage) = (broker.store.clone(), damage.clone());
    task::blocking(move || {
        let record = Record::decode(&message)?;
        let own = |at, size| store.read_log(at, size).ok().flatten();
        let has_header = own(damage.offset, HEADER).is_some_and(|it| message.starts_with(&it));
        let has_before = own(from, before.len()).is_some_and(|own| {
            // The lost sector may begin in the properties before this message.
            let changed: Vec<_> = own.iter().zip(&before).filter(|(own, its)| own != its).map(|it| *it.0).collect();
            changed.len() <= own.len() / 2 && changed.iter().all(|it| *it == 0)
        });
        #[expect(clippy::disallowed_methods, reason = "it repairs the log")]
        let entries = store.entries(record.topic, record.queue_id, record.queue_offset, 1)?;
        let is_expected = entries.first().is_some_and(|it| (it.offset, it.size as u32) == (damage.offset, size));
        ensure!(has_header || (is_expected && has_before), "it has another message there");
        Ok(store.repair(&damage, &message)?)
    })
    .await?
}

/// The request for confirmed bytes. Fails if there are none at this place yet.
fn request_for(broker: &Broker, damage: &Damage, size: usize) -> anyhow::Result<Frame> {
    let (offset, epochs) = (damage.offset, broker.replication.epochs());
    // A message is of one epoch. The replica that has it may know no later one, and cannot copy past the damage.
    let epoch_end = epochs.iter().find(|it| damage.kind == DamageKind::Changed && offset < it.end);
    let end =
        (offset + size as Offset).min(broker.store.confirm_offset()).min(epoch_end.map_or(Offset::MAX, |it| it.end));
    // What is older than the first epoch was copied from its master.
    let wrote = epochs.iter().rev().find(|it| it.start < end).or(epochs.first());
    let Some(wrote) = wrote.filter(|_| end > offset) else { bail!("the damaged bytes are not confirmed") };
    Ok(Frame::request(request::BATON_READ_LOG).with_header(&ReadLogRequest {
        broker_name: broker.config.broker_name.clone(),
        offset,
        size: i32::try_from(end - offset)?,
        epoch: wrote.epoch,
        epoch_start: wrote.start,
    }))
}

/// Lets readers go on behind a message that no replica has.
async fn skip_damage(broker: &Arc<Broker>, damage: &Damage) {
    let (store, lost) = (broker.store.clone(), damage.clone());
    let skipped = match task::blocking(move || store.skip_damage(&lost)).await {
        Ok(skipped) => skipped.map_err(anyhow::Error::from),
        Err(error) => Err(error.into()),
    };
    if let Err(error) = skipped {
        tracing::warn!(%damage, %error, "readers cannot skip a damaged part of the log yet; trying again");
    }
}
