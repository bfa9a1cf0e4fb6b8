//! A slave with a fixed role that acts for its master while that is away (`enableSlaveActingMaster`). Begin with
//! [`run`].
//!
//! The nameservers show such a slave as a master that takes no messages. It serves consumers as the master does: it
//! keeps their offsets and queue locks, and lets them pop.
//!
//! It appends nothing, so that its log stays a copy of its master's. Messages that are due go to the master of another
//! broker set (`enableRemoteEscape`): delayed ones, timers, open transactions, and popped ones that
//! were not acknowledged.
//!
//! The master takes the offsets and the progress of deliveries back when it returns (`peers/sync/returning_master`).

use messaging::Broker;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often this slave checks whether its master is away.
const PERIOD: Duration = Duration::from_millis(200);

/// Checks until stopped whether this slave acts for its master, and logs each change. When it begins to act, it loads
/// which messages consumers have popped.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    if !broker.config.acting_master_enabled() {
        return;
    }
    let mut acted = false;
    while stop.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
        let acts = broker.is_acting_master();
        // The master may have been back for a moment since the last look, and the pops were forgotten then.
        if acts && !(acted && broker.serves_pops()) {
            begin(&broker);
        } else if acted && !acts {
            tracing::info!("the master is back: this slave does not act for it any more");
        }
        acted = acts;
    }
}

/// Begins to act for the master. Loads which messages consumers have popped.
fn begin(broker: &Broker) {
    let advice = match broker.config.enable_remote_escape {
        true if broker.catalog.is_lost() => "messages that are due wait for it, because this slave has lost tables",
        true => "messages that are due go to other masters",
        false => "messages that are due wait for it; `enableRemoteEscape=true` passes them on to other masters",
    };
    tracing::warn!(advice, "the master is away: this slave serves its consumers");
    if let Some(mastership) = broker.mastership() {
        broker.load_pops(&mastership);
    }
}
