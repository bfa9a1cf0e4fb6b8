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

use crate::server::Server;
use messaging::Broker;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often this slave checks whether its log is still a copy of its master's. Nothing tells it of that.
const PERIOD: Duration = Duration::from_millis(200);

/// Lets this slave act for its master while that is away, until stopped.
pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    let broker = &server.broker;
    if !broker.config.acting_master_enabled() || !broker.config.is_fixed_slave() {
        return;
    }
    let (mut role, mut reaches_master) = (broker.role.clone(), server.forward.watch_reach());
    loop {
        let (acted, acts) = (broker.replica.mastership().is_some(), broker.replica.should_act_for_master());
        broker.act_for_master(acts);
        if acts && !acted {
            begin(broker);
        } else if acted && !acts {
            tracing::info!("the master is back: this slave does not act for it any more");
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Ok(()) = role.changed() => {}
            Ok(()) = reaches_master.changed() => {}
            () = tokio::time::sleep(PERIOD) => {}
        }
    }
}

/// Loads which messages consumers have popped.
fn begin(broker: &Broker) {
    let advice = match broker.config.enable_remote_escape {
        true if broker.catalog.is_lost() => "messages that are due wait for it, because this slave has lost tables",
        true => "messages that are due go to other masters",
        false => "messages that are due wait for it; `enableRemoteEscape=true` passes them on to other masters",
    };
    tracing::warn!(advice, "the master is away: this slave serves its consumers");
    if let Some(mastership) = broker.replica.mastership() {
        broker.pops.load(&mastership);
    }
}
