//! Headers of Baton's requests between proxies and brokers.

use super::header;
use crate::Epoch;

header! {
    /// BATON_WATCH_ROLE (31060): the last answer. The broker waits while it would give the same one.
    pub struct WatchRoleRequest {
        epoch: Option<Epoch> = "epoch",
        /// Absent in the first request, which is answered at once.
        is_master: Option<bool> = "isMaster",
    }
    pub struct WatchRoleResponse {
        broker_name: String = "brokerName",
        /// Absent while the replica has no role.
        epoch: Option<Epoch> = "epoch",
        is_master: bool = "isMaster",
    }
    /// BATON_RELAY_HELLO (31061).
    pub struct RelayHelloRequest {
        /// A broker of another set refuses the request.
        broker_name: String = "brokerName",
        /// The connection's requests count as forwarded to the master of this epoch ([`crate::forward`]).
        epoch: Option<Epoch> = "epoch",
    }
    pub struct RelayHelloResponse {
        checks_users: bool = "checksUsers",
        /// Without this, the broker takes [`crate::forward::POP_ID`] for a field that the client has to sign.
        knows_pop_ids: Option<bool> = "knowsPopIds",
    }
}
