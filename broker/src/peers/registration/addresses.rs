//! Finds the nameservers behind a configured name. A host name may have several addresses, and these may change.

use crate::server::Server;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time between two look-ups while a nameserver may be moving to another address.
const RETRY: Duration = Duration::from_secs(1);

/// Runs `one` for each address of `name` until cancelled. Ends it for addresses that the name has lost.
///
/// The name is resolved in each period of registration. After a failure it is resolved often for a whole period,
/// because a name with several addresses loses the old one of a nameserver before it gets the new one.
pub(super) async fn follow<F: Future<Output = ()> + Send + 'static>(
    server: Arc<Server>,
    name: String,
    stop: CancellationToken,
    one: impl Fn(Arc<Server>, String, CancellationToken) -> F,
) {
    if name.parse::<SocketAddr>().is_ok() {
        return one(server, name, stop).await;
    }
    // With TLS a certificate proves the host name, so the connection has to be opened by it.
    if server.broker.config.tls.enable {
        tokio::join!(stop.run_until_cancelled(warn_if_several(&name)), one(server, name.clone(), stop.clone()));
        return;
    }
    let period = Duration::from_millis(server.broker.config.register_name_server_period);
    let mut tasks = JoinSet::new();
    let (mut known, mut unresolved) = (BTreeMap::<String, CancellationToken>::new(), false);
    let mut watchful_until = Instant::now() + period;
    loop {
        // A resolver that does not answer must not delay the end of the broker.
        let Some(found) = stop.run_until_cancelled(tokio::net::lookup_host(&name)).await else { break };
        let found = found.map(|it| it.collect()).unwrap_or_default();
        let wanted = wanted(&known, found);
        if wanted.is_empty() != unresolved {
            unresolved = wanted.is_empty();
            match unresolved {
                true => tracing::warn!(nameserver = name, "this name has no address; looking for one again and again"),
                false => tracing::info!(nameserver = name, ?wanted, "found the addresses of this name"),
            }
        }
        known.retain(|address, stop| {
            wanted.contains(address) || {
                stop.cancel();
                false
            }
        });
        for address in wanted {
            known.entry(address.clone()).or_insert_with(|| {
                let stop = stop.child_token();
                tasks.spawn(one(server.clone(), address, stop.clone()));
                stop
            });
        }
        let due = Instant::now() + period;
        while stop.run_until_cancelled(tokio::time::sleep(RETRY.min(period))).await.is_some() {
            let (reached, now) = (server.presence.reached_nameservers.lock(), Instant::now());
            if unresolved || known.keys().any(|it| !reached.contains(it)) {
                watchful_until = now + period;
            }
            if now < watchful_until || now >= due {
                break;
            }
        }
        while tasks.try_join_next().is_some() {}
    }
    while tasks.join_next().await.is_some() {}
}

async fn warn_if_several(name: &str) {
    let found = tokio::net::lookup_host(name).await.map(|it| it.collect()).unwrap_or_default();
    let addresses = wanted(&BTreeMap::<String, ()>::new(), found);
    if addresses.len() > 1 {
        let advice = "give each nameserver a name of its own in `namesrvAddr`";
        tracing::warn!(nameserver = name, ?addresses, advice, "with TLS the broker registers at one address of a name");
    }
}

/// The addresses to register with. While the name cannot be resolved, the known addresses stay.
///
/// Each nameserver is known by its address, also if the name has only one. Otherwise a second address would end the
/// registration with the first nameserver and begin it again, and both at once may leave the broker unregistered.
fn wanted<T>(known: &BTreeMap<String, T>, found: Vec<SocketAddr>) -> BTreeSet<String> {
    let found = node::resolver::hosts(&found);
    if found.is_empty() { known.keys().cloned().collect() } else { found }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_for_all_its_addresses() {
        let wanted = |known: &[&str], found: &[&str]| {
            let known: BTreeMap<_, _> = known.iter().map(|it| ((*it).to_owned(), ())).collect();
            let found = found.iter().map(|it| it.parse().unwrap()).collect();
            super::wanted(&known, found).into_iter().collect::<Vec<_>>().join(" ")
        };
        let [a, b, c] = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"];
        assert_eq!(wanted(&[], &[a, b]), "10.0.0.1:1 10.0.0.2:1");
        assert_eq!(wanted(&[a, b], &[b, c]), "10.0.0.2:1 10.0.0.3:1");
        assert_eq!(wanted(&[a, b], &[]), "10.0.0.1:1 10.0.0.2:1", "the resolver is away");
        assert_eq!(wanted(&[a], &[a, b]), "10.0.0.1:1 10.0.0.2:1", "the registration with the first one goes on");
        assert_eq!([wanted(&[], &[a]), wanted(&[], &[])], [a, ""]);
        assert_eq!(wanted(&[], &["[::1]:1", "127.0.0.1:1"]), "127.0.0.1:1");
    }
}
