//! Finds policies that the controllers would refuse, before anything is changed. Pure.

use proto::body::{AclInfo, DECLARATION_BATCH, PolicyEntryInfo};
use std::collections::BTreeSet;

/// The policies of one user are one entry of the declaration, which travels encrypted in Base64. The rest is for its
/// key and its envelope.
const MAX_BYTES: usize = DECLARATION_BATCH / 4 * 3 - 4096;

/// Old policies are removed after the new ones are added, so both have to fit together.
pub(super) fn check(present: Option<&AclInfo>, wanted: Option<&AclInfo>) -> Result<(), String> {
    let Some(wanted) = wanted.filter(|wanted| Some(*wanted) != present) else { return Ok(()) };
    let entries = |acl| entries_of(acl).map(|(key, entry)| (key, proto::json::to_vec(entry).len() + 1));
    let kept = BTreeSet::from_iter(entries(wanted).map(|it| it.0));
    let removed = present.into_iter().flat_map(entries).filter(|it| !kept.contains(&it.0));
    let bytes: usize = entries(wanted).chain(removed).map(|it| it.1).sum();
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    Err(format!(
        "its policies would take {bytes} bytes, and a user may have {MAX_BYTES}: name resources by a prefix such as \
         `Topic:orders-*`, or use several users"
    ))
}

/// Each with its type and resource, by which a request replaces it.
fn entries_of(acl: &AclInfo) -> impl Iterator<Item = ([&Option<String>; 2], &PolicyEntryInfo)> {
    acl.policies.iter().flat_map(|it| it.entries.iter().map(|entry| ([&it.policy_type, &entry.resource], entry)))
}
