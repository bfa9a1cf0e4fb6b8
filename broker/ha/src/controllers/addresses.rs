//! The addresses at which this broker reaches the controllers.
//!
//! One name may stand for all controllers, as that of a headless service in Kubernetes does. A connection to such a
//! name reaches only one of them. With `fetchControllerAddrByDnsLookup` each address of a name counts as a controller.
//!
//! If the controllers say that they are more than that, the broker also uses the addresses that they name.

use node::resolver::{self, hosts};
use node::task::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{info, warn};

/// Time between two lookups. A controller that has got another address hears no heartbeat meanwhile.
const LOOK_UP_EVERY: Duration = Duration::from_secs(1);
/// Most controllers that an answer may name. Each gets heartbeats.
const MOST_MEMBERS: usize = 16;

pub(super) struct Addresses {
    known: Mutex<Known>,
    in_use: watch::Sender<Vec<String>>,
}

struct Known {
    /// Those of `controllerAddr`, or what their lookup has found.
    configured: Vec<String>,
    /// The group's members, as a controller with a leader has named them.
    members: BTreeSet<String>,
    /// Whether `configured` once had all members by their own names. Then any other name is another controller.
    had_all_members: bool,
}

impl Known {
    /// The members may know each other by other names than the file, so they count only if the file lacks some.
    fn in_use(&self) -> Vec<String> {
        let lacks_some = self.had_all_members || self.members.len() > self.configured.len();
        let others = self.members.iter().filter(|it| lacks_some && !self.configured.contains(it));
        self.configured.iter().chain(others).cloned().collect()
    }
}

impl Addresses {
    pub(super) fn new(configured: Vec<String>) -> Addresses {
        let in_use = watch::Sender::new(configured.clone());
        Addresses { known: Mutex::new(Known { configured, members: BTreeSet::new(), had_all_members: false }), in_use }
    }

    pub(super) fn current(&self) -> Vec<String> {
        self.in_use.borrow().clone()
    }

    pub(super) fn watch(&self) -> watch::Receiver<Vec<String>> {
        self.in_use.subscribe()
    }

    /// Takes the field `peers` of an answer to CONTROLLER_GET_METADATA_INFO (1005).
    pub(super) fn on_members(&self, peers: &str) {
        let members = peers.split(';').filter_map(address_of).take(MOST_MEMBERS).map(str::to_owned).collect();
        if self.change(|it| it.members = members) {
            let advice = "name all of them, or this broker may not find their leader after its restart";
            warn!(peers, advice, "the controllers are others than `controllerAddr` names");
        }
    }

    /// Follows the addresses of the configured names for ever. A name that cannot be resolved keeps its last ones.
    pub(super) async fn look_up<F>(&self, names: Vec<String>, resolve: impl Fn(String) -> F)
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>>,
    {
        let mut of_name: BTreeMap<_, BTreeSet<String>> = names.iter().map(|it| (it, [it.clone()].into())).collect();
        loop {
            let found = join_all(names.iter().cloned().map(&resolve)).await;
            of_name.extend(names.iter().zip(found).filter_map(|(name, it)| Some((name, hosts(&it.ok()?)))));
            let all: BTreeSet<&String> = of_name.values().flatten().collect();
            if self.change(|it| it.configured = all.iter().copied().cloned().collect()) {
                info!(controllers = ?all, "looked up `controllerAddr`");
            }
            tokio::time::sleep(LOOK_UP_EVERY).await;
        }
    }

    /// Returns whether other addresses are in use afterwards.
    fn change(&self, change: impl FnOnce(&mut Known)) -> bool {
        let mut known = self.known.lock();
        let before = known.configured.clone();
        change(&mut known);
        let has_all = !known.members.is_empty() && known.members.iter().all(|it| known.configured.contains(it));
        // A lookup replaces the members' names with addresses.
        known.had_all_members = has_all || known.had_all_members && known.configured == before;
        let wanted = known.in_use();
        self.in_use.send_if_modified(|it| std::mem::replace(it, wanted.clone()) != wanted)
    }
}

/// The address in `id:host:port`, or in jRaft's `host:port`. The id may contain colons, and so may a host in brackets.
pub(super) fn address_of(peer: &str) -> Option<&str> {
    let (before_port, _) = peer.rsplit_once(':')?;
    let host = before_port.rfind('[').or_else(|| Some(before_port.rfind(':')? + 1));
    Some(&peer[host.unwrap_or(0)..])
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

    #[test]
    fn the_members_count_only_while_the_file_names_fewer() {
        let addresses = Addresses::new(vec!["a:1".to_owned(), "other-name:1".to_owned()]);
        addresses.on_members("n0:a:1;b:2:b:1;n2:[::1]:1;c:1;");
        assert_eq!(addresses.current(), ["a:1", "other-name:1", "[::1]:1", "b:1", "c:1"]);
        addresses.on_members("n0:a:1;n1:b:1;");
        assert_eq!(addresses.current(), ["a:1", "other-name:1"]);
    }

    #[test]
    fn a_controller_that_replaces_one_of_the_file_counts() {
        let addresses = Addresses::new(vec!["a:1".to_owned(), "b:1".to_owned()]);
        addresses.on_members("n0:a:1;n1:b:1;");
        addresses.on_members("n0:a:1;n2:c:1;");
        assert_eq!(addresses.current(), ["a:1", "b:1", "c:1"]);
    }

    #[tokio::test]
    async fn each_address_of_a_name_is_a_controller_until_the_name_has_others() {
        let answers = [&["10.0.0.1:1", "[::1]:1", "10.0.0.2:1"][..], &[], &["10.0.0.2:1", "10.0.0.3:1"]];
        let answers = RefCell::new(answers.into_iter());
        let resolve = |_| {
            let found = answers.borrow_mut().next().filter(|it| !it.is_empty());
            let found = found.map(|all| all.iter().map(|it| it.parse().expect("an address")).collect());
            std::future::ready(found.ok_or(io::ErrorKind::NotFound.into()))
        };
        let names = vec!["controllers:1".to_owned()];
        let addresses = Addresses::new(names.clone());
        let mut seen = addresses.watch();
        let changes = async {
            for wanted in [["10.0.0.1:1", "10.0.0.2:1"], ["10.0.0.2:1", "10.0.0.3:1"]] {
                seen.changed().await.expect("the sender lives");
                assert_eq!(*seen.borrow_and_update(), wanted);
            }
        };
        tokio::select! {
            () = addresses.look_up(names, resolve) => unreachable!("it never ends"),
            () = changes => {}
        }
    }
}
