//! A value that all sets share, or should.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Agreement<T> {
    Agreed(T),
    /// Sets have brought different values along. Each keeps its own, and records it here. That ends when they are all
    /// equal, or when an operator changes a user, a policy or a group.
    Differs(BTreeMap<String, T>),
}

impl<T: Default> Default for Agreement<T> {
    fn default() -> Self {
        Agreement::Agreed(T::default())
    }
}

impl<T: Clone + PartialEq> Agreement<T> {
    pub(super) const UNKNOWN: Self = Agreement::Differs(BTreeMap::new());

    pub fn agreed(&self) -> Option<&T> {
        if let Agreement::Agreed(value) = self { Some(value) } else { None }
    }

    pub(crate) fn disputed(&self) -> impl Iterator<Item = &T> {
        self.values().into_iter().filter(|_| self.agreed().is_none())
    }

    pub(super) fn values(&self) -> Vec<&T> {
        match self {
            Agreement::Agreed(value) => vec![value],
            Agreement::Differs(values) => values.values().collect(),
        }
    }

    /// The agreement among `sets` once `set` has told its value. Only a set that `insists` ends one.
    pub(super) fn with(&self, set: &str, own: T, insists: bool, sets: &[&str]) -> Self {
        let mut values = match self {
            Agreement::Agreed(value) if *value == own || !insists => return self.clone(),
            Agreement::Agreed(_) => BTreeMap::new(),
            Agreement::Differs(values) => values.clone(),
        };
        values.insert(set.to_owned(), own.clone());
        values.retain(|set, _| sets.contains(&set.as_str()));
        match sets.iter().all(|set| values.get(*set) == Some(&own)) {
            true => Agreement::Agreed(own),
            false => Agreement::Differs(values),
        }
    }

    /// The sets that agree among themselves.
    pub(super) fn parties(&self) -> Vec<Vec<String>> {
        let Agreement::Differs(values) = self else { return Vec::new() };
        let sets_with = |value: &T| values.iter().filter(|it| it.1 == value).map(|it| it.0.clone()).collect();
        let mut parties: Vec<Vec<String>> = values.values().map(sets_with).collect();
        parties.sort();
        parties.dedup();
        parties
    }
}
