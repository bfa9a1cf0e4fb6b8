//! Compares the users and policies of several masters. A broker set that was down has missed the changes of that time.

use proto::body::{AclInfo, UserInfo};
use std::collections::BTreeSet;

/// An answer about users.
pub(super) trait Listed {
    /// Each fact with the name of its user. The order of a list means nothing.
    fn facts(&self) -> BTreeSet<(String, String)>;
}

impl Listed for UserInfo {
    fn facts(&self) -> BTreeSet<(String, String)> {
        let limits = (self.baton_limit_messages, self.baton_limit_bytes);
        let fact =
            format!("{:?}", (&self.password, &self.baton_old_password, &self.user_type, &self.user_status, limits));
        [(self.username.clone().unwrap_or_default(), fact)].into()
    }
}

impl Listed for AclInfo {
    fn facts(&self) -> BTreeSet<(String, String)> {
        let entries = self.policies.iter().flat_map(|policy| policy.entries.iter().map(|it| (&policy.policy_type, it)));
        entries.map(|it| (self.subject.clone().unwrap_or_default(), format!("{it:?}"))).collect()
    }
}

impl<T: Listed> Listed for Vec<T> {
    fn facts(&self) -> BTreeSet<(String, String)> {
        self.iter().flat_map(T::facts).collect()
    }
}

/// Returns a line for each master that differs from the first one in `found`. A master that has `answered` and is not
/// in `found` has nothing.
pub(super) fn differences<T: Listed>(answered: &[String], found: &[(String, T)]) -> Vec<String> {
    let Some((first, shown)) = found.first() else { return Vec::new() };
    let shown = shown.facts();
    let line = |address: &String| {
        let own = found.iter().find(|it| it.0 == *address).map(|it| it.1.facts()).unwrap_or_default();
        let names: BTreeSet<&str> = own.symmetric_difference(&shown).map(|it| it.0.as_str()).collect();
        let names = Vec::from_iter(names).join(", ");
        (!names.is_empty()).then(|| format!("{address} differs from {first} in {names}; `-b {address}` shows its own"))
    };
    answered.iter().filter_map(line).collect()
}
