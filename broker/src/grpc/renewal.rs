//! Keeps the messages of a push consumer invisible while it works on them, because the SDKs leave that to the server.
//! [`Deliveries`] decides which.
//!
//! The replica that has delivered a message renews it, also after its client has moved to another replica. If it dies,
//! the message can still be acknowledged at any other until its time is over, and then comes again.

use super::cluster::Target;
use super::deliveries::{Deliveries, Held};
use super::operation::{Members, Settlement};
use super::session::Session;
use futures_util::{StreamExt, stream};
use node::clock::monotonic_ms;
use node::task::join_all;
use parking_lot::Mutex;
use pop::TimeChange;
use proto::Millis;
use proto::grpc::Receipt;
use proto::grpc::v2::Code;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Rounds in one invisible time. So a renewal that fails is tried again in time.
const ROUNDS: u64 = 4;
/// How soon the messages of a client that has terminated are visible again, in ms.
const AFTER_LEAVING: i64 = 1_000;
/// Messages that a client may hold. SDKs take 1,024 by default.
const MOST_HELD: usize = if cfg!(test) { 40 } else { 20_000 };
/// So many of them are looked at to make room, and a look in vain is repeated after this time.
const LOOKED_AT: usize = 1_024;
const LOOK_AGAIN_AFTER: Millis = 1_000;
const AT_A_TIME: usize = 32;

pub struct Renewals {
    pub deliveries: Mutex<Deliveries>,
    pub invisible_time: Millis,
    next_look: AtomicU64,
}

impl Renewals {
    pub fn new(invisible_time: Millis) -> Renewals {
        Renewals { deliveries: Deliveries::new(invisible_time).into(), invisible_time, next_look: AtomicU64::new(0) }
    }

    /// Time between two rounds.
    pub fn period(&self) -> Duration {
        Duration::from_millis(self.invisible_time / ROUNDS)
    }

    fn is_full(&self) -> bool {
        self.deliveries.lock().len() >= MOST_HELD
    }
}

/// Renews what was delivered `until` then. Most messages are acknowledged before their first round. Returns the time
/// until the next round.
pub async fn round(session: &Session, until: Millis) -> Duration {
    let Session { renewals, .. } = session;
    let is_connected = session.is_connected();
    let due = renewals.deliveries.lock().due(monotonic_ms(), until, is_connected);
    let is_missed = AtomicBool::new(false);
    let renew_if_claimed = async |messages: Vec<Held>| match is_connected || is_member(session, &messages[0]).await {
        true => renew(session, messages).await,
        false => is_missed.store(true, Ordering::Relaxed),
    };
    side_by_side(renewals.period(), due, renew_if_claimed).await;
    // The client may be on its way between two replicas, so the masters are soon asked again.
    if is_missed.into_inner() { renewals.period() / ROUNDS as u32 } else { renewals.period() }
}

/// Does `work` on the messages of each group in each broker set, for one period at most. So a set that hangs delays
/// nothing in the others.
async fn side_by_side<F: Future<Output = ()>>(period: Duration, messages: Vec<Held>, work: impl Fn(Vec<Held>) -> F) {
    let mut parts = BTreeMap::<_, Vec<Held>>::new();
    for message in messages {
        let Some(receipt) = Receipt::parse(&message.handle) else { continue };
        parts.entry((receipt.broker_set, message.group.clone())).or_default().push(message);
    }
    let working = join_all(parts.into_values().map(work));
    let _or_the_rest_waits = tokio::time::timeout(period, working).await;
}

/// Whether the client may get more messages. It may have acknowledged at other replicas, which only the master knows.
pub async fn has_room(session: &Session) -> bool {
    let Session { renewals, .. } = session;
    if renewals.is_full() && monotonic_ms() >= renewals.next_look.load(Ordering::Relaxed) {
        let mut oldest = renewals.deliveries.lock().due(monotonic_ms(), Millis::MAX, true);
        oldest.truncate(LOOKED_AT);
        Box::pin(side_by_side(renewals.period(), oldest, |messages| renew(session, messages))).await;
        if renewals.is_full() {
            renewals.next_look.store(monotonic_ms() + LOOK_AGAIN_AFTER, Ordering::Relaxed);
        }
    }
    !renewals.is_full()
}

/// The client has terminated. Others get its messages.
pub async fn release(session: &Session) {
    let all = session.renewals.deliveries.lock().take_all();
    let release = async |message: Held| _ = change_time(session, &message, AFTER_LEAVING).await;
    stream::iter(all).for_each_concurrent(AT_A_TIME, release).await;
}

/// Makes messages visible at once that no consumer has seen. That delivery does not count as an attempt.
pub async fn give_back(session: &Session, messages: Vec<Held>) {
    let give_back = async |Held { handle, topic, group }| {
        let Some(receipt) = Receipt::parse(&handle) else { return };
        let at_once = TimeChange { invisible_ms: 0, is_suspended: true, needs_issuer: false };
        let _or_it_runs_out = session.settle(&group, &topic, &receipt, Settlement::Change(at_once)).await;
    };
    stream::iter(messages).for_each_concurrent(AT_A_TIME, give_back).await;
}

/// Whether the master of a message knows the client through another replica.
async fn is_member(session: &Session, Held { handle, topic, group }: &Held) -> bool {
    let Some(receipt) = Receipt::parse(handle) else { return false };
    let members = session.perform(Target { set: &receipt.broker_set, topic }, &Members(group.clone())).await;
    members.is_ok_and(|ids| ids.contains(&session.id))
}

async fn renew(session: &Session, messages: Vec<Held>) {
    let deliveries = &session.renewals.deliveries;
    let renew = async |message: Held| {
        if !deliveries.lock().contains(&message) {
            return;
        }
        let asked_at = monotonic_ms();
        match change_time(session, &message, session.renewals.invisible_time as i64).await {
            Code::Ok => deliveries.lock().renewed(asked_at, &message),
            Code::InvalidReceiptHandle => deliveries.lock().refused(asked_at, &message),
            // The next round tries again, until the message has run out.
            _ => {}
        }
    };
    stream::iter(messages).for_each_concurrent(AT_A_TIME, renew).await;
}

async fn change_time(session: &Session, message: &Held, invisible_ms: i64) -> Code {
    let Held { handle, topic, group } = message;
    let Some(receipt) = Receipt::parse(handle) else { return Code::InvalidReceiptHandle };
    let needs_issuer = session.renewals.deliveries.lock().may_settle_elsewhere(message);
    let time = TimeChange { invisible_ms, is_suspended: false, needs_issuer };
    let changed = session.settle(group, topic, &receipt, Settlement::Renew(time)).await;
    changed.map_or_else(|refusal| refusal.code(), |_| Code::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_set_that_hangs_delays_neither_the_renewals_in_another_set_nor_the_next_round() {
        let held = |set| Held { handle: format!("1 4000 0 0 0 0 true  {set}"), topic: "T".into(), group: "G".into() };
        let (period, began, renewed_after) = (Duration::from_secs(1), Instant::now(), Mutex::new(Vec::new()));
        let renew = async |messages: Vec<Held>| match messages[0].handle.ends_with("hung") {
            true => std::future::pending().await,
            false => renewed_after.lock().push(began.elapsed()),
        };
        side_by_side(period, ["hung", "working"].map(held).into(), renew).await;
        assert_eq!(*renewed_after.lock(), [Duration::ZERO]);
        assert_eq!(began.elapsed(), period);
    }
}
