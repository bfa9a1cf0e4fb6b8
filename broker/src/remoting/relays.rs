//! Serves proxies and brokers of other sets, which follow this set's master: BATON_WATCH_ROLE (31060) and
//! BATON_RELAY_HELLO (31061). The crate `forwarding` has their side.

use crate::connection_state::ConnectionState;
use crate::server::Server;
use crate::wire::{Handled, header, json, later, refuse, success};
use config::Config;
use ha::{Role, RoleState};
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::body::WITH_SETS;
use proto::code::response;
use proto::forward::LONGEST_ROLE_WATCH;
use proto::header::{RelayHelloRequest, RelayHelloResponse, WatchRoleRequest, WatchRoleResponse};
use proto::remoting::Frame;
use std::sync::Arc;

pub(super) fn watch_role(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let known: WatchRoleRequest = header(command)?;
    if command.ext.contains_key(WITH_SETS) {
        return Ok(Reply::Now(json(&broker.catalog.settings().declaration.sets())));
    }
    let broker = broker.clone();
    later(async move {
        let mut role = broker.role.clone();
        let is_news = |state: &RoleState| {
            let told = told(&broker.config, state);
            told.epoch != known.epoch || Some(told.is_master) != known.is_master
        };
        tokio::select! {
            biased;
            _ = role.wait_for(is_news) => {}
            () = broker.groups.long_polling().closed() => {}
            () = tokio::time::sleep(LONGEST_ROLE_WATCH) => {}
        }
        if broker.groups.long_polling().is_closed() {
            return Err(refuse(response::GO_AWAY, "this replica is stopping"));
        }
        Ok(success().with_header(&told(&broker.config, &broker.role.borrow())))
    })
}

fn told(config: &Config, state: &RoleState) -> WatchRoleResponse {
    WatchRoleResponse {
        broker_name: config.broker_name.clone(),
        epoch: (state.role != Role::Unassigned).then_some(state.master_epoch),
        is_master: state.role == Role::Master,
    }
}

pub(super) fn hello(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let hello: RelayHelloRequest = header(&command)?;
    server.broker.replica.check_set(&hello.broker_name).map_err(|why| refuse(response::SERVICE_NOT_AVAILABLE, why))?;
    let once = |_| refuse(response::SYSTEM_ERROR, "this connection has had its hello");
    ConnectionState::of(connection).relay.set(hello).map_err(once)?;
    let response = RelayHelloResponse { checks_users: server.access_control.is_on(), knows_pop_ids: Some(true) };
    Ok(Reply::Now(success().with_header(&response)))
}
