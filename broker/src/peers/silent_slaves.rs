//! Calls a slave whose acknowledgement is overdue, because all sends of a strict set wait for it. One that answers is
//! only slow, and gets its full time. [`ha::replica::slave_probes`] has the rule.

use crate::server::Server;
use ha::replica::slave_probes::SlaveProbe;
use node::remoting::CallError;
use proto::code::request;
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A process that notices a timeout so much later has stood still itself, and may not have read the answer yet.
const STALL: Duration = Duration::from_millis(50);

pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    while let Some(probe) = stop.run_until_cancelled(server.broker.replication.slave_probes().next()).await {
        node::task::spawn(call(server.clone(), probe));
    }
}

async fn call(server: Arc<Server>, probe: SlaveProbe) {
    let Some(connection) = server.slave_connection(probe.slave) else { return };
    let wait = Duration::from_millis(probe.wait);
    let began = Instant::now();
    // Any answer will do.
    let answer = connection.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO), wait).await;
    if matches!(answer, Err(CallError::Timeout { .. })) && began.elapsed() < wait + STALL {
        tracing::warn!(slave = probe.slave.get(), "a slave neither acknowledges nor answers");
        server.broker.replication.slave_probes().report_silence(probe);
    }
}
