//! Handles BATON_SCRUB (31022), BATON_ARCHIVE_STATUS (31024) and BATON_VERIFY_ARCHIVE (31025). The work takes hours, so
//! these requests only begin it, and say how far it is.

use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, json, refusal};
use crate::{backup, packs};
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::header::ScrubRequest;
use proto::remoting::Frame;
use std::sync::Arc;

pub(super) fn scrub(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let request: ScrubRequest = header(&command)?;
    if request.begin {
        server.scrubber.begin(&server.broker.store);
    }
    let mut status = server.scrubber.status(&server.broker.store);
    packs::integrity::count_damage(server, &mut status);
    Ok(Reply::Now(json(&status)))
}

pub(super) fn archive_status(broker: &Broker, _: &Frame) -> HandledNow {
    broker.replica.own_mastership().ok_or_else(|| refusal(broker.replica.not_master()))?;
    Ok(json(&backup::status(broker).unwrap_or_default()))
}

pub(super) fn verify_archive(broker: &Broker, command: &Frame) -> HandledNow {
    if let Some(archiving) = broker.archiving.get() {
        backup::begin_verification(&archiving);
    }
    archive_status(broker, command)
}
