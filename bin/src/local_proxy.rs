//! The proxy in a broker's process (`--enable-proxy`, `baton dev`). The broker serves gRPC itself, so it adds only the
//! entrance for remoting clients.

use node::properties::{Loaded, Sources, UnknownKey};
use proxy::RemotingConfig;
use tokio_util::sync::CancellationToken;

/// Reads the proxy's keys, and takes them out of those that the broker does not know. `None` if no port is named.
pub fn read(sources: &Sources, broker: &mut Loaded<broker::Config>) -> Option<RemotingConfig> {
    let loaded = sources.has("remotingListenPort").then(|| sources.read::<RemotingConfig>())?;
    let is_unknown_to_proxy = |key: &UnknownKey| loaded.unknown.iter().any(|other| other.key == key.key);
    broker.unknown.retain(is_unknown_to_proxy);
    let new_mistakes: Vec<_> =
        loaded.mistakes.into_iter().filter(|mistake| !broker.mistakes.contains(mistake)).collect();
    broker.mistakes.extend(new_mistakes);
    Some(loaded.config).filter(|config| config.remoting_listen_port != 0)
}

pub fn config(broker: &broker::Config, remoting: RemotingConfig) -> proxy::Config {
    let mut access = broker.access.clone();
    if let (false, Ok(Some(credentials))) = (access.has_secret(), broker.credentials()) {
        (access.controller_access_key, access.controller_secret_key) = credentials;
        access.controller_acl_enable.get_or_insert(false);
    }
    proxy::Config {
        serves_users: broker.has_access_control(),
        namesrv_addr: broker.nameservers().join(";"),
        forward_hold_millis: broker.forward_hold_millis,
        bind_address: broker.bind_address.clone(),
        grpc_server_port: broker.grpc_server_port,
        trusted_proxies: broker.trusted_proxies.clone(),
        remoting,
        access,
        tls: broker.tls.clone(),
        ..proxy::Config::default()
    }
}

/// If this fails, the broker stops too.
pub async fn start(
    config: proxy::Config,
    broker: &broker::Running,
    stop: &CancellationToken,
) -> anyhow::Result<proxy::Running> {
    proxy::start(config, Some(broker.grpc_service.clone()), stop.clone()).await.inspect_err(|_| stop.cancel())
}
