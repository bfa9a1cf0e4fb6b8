//! Where the other replicas of the set are, whether the controllers or the nameservers have told it.

use node::task::join_all;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

const RESOLVE_TIMEOUT: Duration = Duration::from_millis(500);

/// The addresses of the replicas that may have what this one's disk has lost.
#[derive(Debug, Default)]
pub struct OtherReplicas {
    /// The in-sync ones, or all registered ones if the roles are fixed. They may have each confirmed message.
    pub members: Vec<String>,
    /// The live ones outside the SyncStateSet. The damage may be the reason why they cannot catch up.
    pub behind: Vec<String>,
}

/// What the controllers, or the nameservers, know of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Known {
    pub addresses: BTreeSet<IpAddr>,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Java,
    Baton,
}

/// The IP addresses behind these names, as far as they can be resolved in time.
pub(crate) async fn resolved<'a>(names: impl IntoIterator<Item = &'a String>) -> BTreeSet<IpAddr> {
    let resolve = |name: &'a String| tokio::time::timeout(RESOLVE_TIMEOUT, node::resolver::resolve(name));
    let found = join_all(names.into_iter().map(resolve)).await;
    found.into_iter().flatten().flatten().flatten().map(|address| address.ip().to_canonical()).collect()
}
