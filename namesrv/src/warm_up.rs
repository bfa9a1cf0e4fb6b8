//! Says when a new nameserver has the routes that the others have. It cannot know how many brokers there are, so it
//! waits until each set that it knows has a master, and no further broker comes. Copies from peers do not count as
//! brokers that have come, because they expire once all nameservers are replaced.

use crate::registry::Registry;
use proto::{MASTER_ID, Millis};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Brokers look for a nameserver's new address each second.
const QUIET: Millis = 3_000;
const INTERVAL: Duration = Duration::from_millis(250);

/// Cancels `warm` when the brokers have come, or after `longest`: a new cluster has none.
pub(crate) async fn run(registry: Registry, longest: Millis, warm: CancellationToken, stop: CancellationToken) {
    let (mut most, mut warm_at) = (0, longest);
    while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
        let status = registry.status();
        if status.live_replicas > most {
            (most, warm_at) = (status.live_replicas, status.uptime_ms + QUIET);
        }
        let has_masters = status.cluster.broker_addr_table.values().all(|it| it.broker_addrs.contains_key(&MASTER_ID));
        if status.uptime_ms >= longest || (has_masters && status.uptime_ms >= warm_at) {
            return warm.cancel();
        }
    }
}
