//! The addresses at which this broker reaches the controllers.
//!
//! One name may stand for all controllers, as that of a headless service in Kubernetes does. A connection to such a
//! name reaches only one of them. With `fetchControllerAddrByDnsLookup` each address of a name counts as a controller.

use futures_util::future::join_all;
use node::resolver::{self, hosts};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{info, warn};

/// Time between two lookups. A controller that has got another address hears no heartbeat meanwhile.
const LOOK_UP_EVERY: Duration = Duration::from_secs(1);

/// Keeps `addresses` equal to the addresses of these names. A name that cannot be resolved keeps its last ones.
pub(super) async fn look_up<F>(
    names: Vec<String>,
    addresses: &watch::Sender<Vec<String>>,
    resolve: impl Fn(String) -> F,
) where
    F: Future<Output = io::Result<Vec<SocketAddr>>>,
{
    let mut known: BTreeMap<&String, BTreeSet<String>> = names.iter().map(|it| (it, [it.clone()].into())).collect();
    loop {
        let found = join_all(names.iter().cloned().map(&resolve)).await;
        known.extend(names.iter().zip(found).filter_map(|(name, it)| Some((name, hosts(&it.ok()?)))));
        let all: BTreeSet<&String> = known.values().flatten().collect();
        if !addresses.borrow().iter().eq(all.iter().copied()) {
            info!(controllers = ?all, "looked up `controllerAddr`");
            addresses.send_replace(all.into_iter().cloned().collect());
        }
        tokio::time::sleep(LOOK_UP_EVERY).await;
    }
}

/// Warns of each name that seems to stand for several controllers.
pub(super) async fn warn_of_shared_names(names: Vec<String>) {
    for name in names {
        if resolver::resolve(&name).await.is_ok_and(|it| hosts(&it).len() > 1) {
            let advice = "set fetchControllerAddrByDnsLookup=true, or name each controller";
            warn!(name, advice, "a name in `controllerAddr` has several addresses, and only one of them is used");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    #[tokio::test]
    async fn each_address_of_a_name_is_a_controller_until_the_name_has_others() {
        let answers = [&["10.0.0.1:1", "[::1]:1", "10.0.0.2:1"][..], &[], &["10.0.0.2:1", "10.0.0.3:1"]];
        let answers = RefCell::new(answers.into_iter());
        let resolve = |_| {
            let found = answers.borrow_mut().next().filter(|it| !it.is_empty());
            let found = found.map(|all| all.iter().map(|it| it.parse().expect("an address")).collect());
            std::future::ready(found.ok_or(io::ErrorKind::NotFound.into()))
        };
        let (addresses, mut seen) = watch::channel(Vec::new());
        let changes = async {
            for wanted in [["10.0.0.1:1", "10.0.0.2:1"], ["10.0.0.2:1", "10.0.0.3:1"]] {
                seen.changed().await.expect("the sender lives");
                assert_eq!(*seen.borrow_and_update(), wanted);
            }
        };
        tokio::select! {
            () = look_up(vec!["controllers:1".to_owned()], &addresses, resolve) => unreachable!("it never ends"),
            () = changes => {}
        }
    }
}
