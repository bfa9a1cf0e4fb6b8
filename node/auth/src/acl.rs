//! The access control list of one user: entries that allow or deny actions on resources, and how they are weighed.

use crate::permissions::Check;
use crate::refused::Refused;
use crate::resource::{Precision, Resource};
use proto::body::{AclInfo, PolicyEntryInfo, PolicyInfo};
use proto::network::Network;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Policies in one request. Each costs a look at all entries. RocketMQ's tools send one or two.
const MOST_POLICIES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Every other action.
    All,
    Pub,
    Sub,
    Create,
    Update,
    Delete,
    Get,
    List,
}

const ACTIONS: [(&str, Action); 8] = [
    ("All", Action::All),
    ("Pub", Action::Pub),
    ("Sub", Action::Sub),
    ("Create", Action::Create),
    ("Update", Action::Update),
    ("Delete", Action::Delete),
    ("Get", Action::Get),
    ("List", Action::List),
];

impl Action {
    pub(crate) fn name(self) -> &'static str {
        ACTIONS.iter().find(|it| it.1 == self).map_or("", |it| it.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow,
    Deny,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PolicyType {
    #[default]
    Custom,
    /// Counts only where no entry of `Custom` does.
    Default,
}

impl PolicyType {
    pub(crate) fn parse(text: Option<&str>) -> Result<PolicyType, Refused> {
        match text.unwrap_or_default().trim() {
            "" => Ok(PolicyType::default()),
            it if it.eq_ignore_ascii_case("Custom") => Ok(PolicyType::Custom),
            it if it.eq_ignore_ascii_case("Default") => Ok(PolicyType::Default),
            other => Err(Refused::word("policyType", other, "Custom or Default")),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub resource: Resource,
    pub actions: Vec<Action>,
    /// None: every address.
    pub sources: Vec<Network>,
    pub decision: Decision,
}

impl Entry {
    fn from_info(info: &PolicyEntryInfo) -> Result<Entry, Refused> {
        let resource = info.resource.as_deref().and_then(Resource::parse).ok_or(Refused::NoResource)?;
        let action = |text: &String| {
            let found = ACTIONS.iter().find(|it| it.0.eq_ignore_ascii_case(text.trim()));
            found.map(|it| it.1).ok_or_else(|| Refused::word("action", text, "All, Pub, Sub, Create, Update, …"))
        };
        let actions = info.actions.iter().map(action).collect::<Result<Vec<_>, _>>()?;
        if actions.is_empty() {
            return Err(Refused::NoActions);
        }
        let source = |text: &String| Network::parse(text).ok_or(Refused::SourceIp);
        let decision = match info.decision.as_deref().unwrap_or_default().trim() {
            it if it.eq_ignore_ascii_case("Allow") => Decision::Allow,
            it if it.eq_ignore_ascii_case("Deny") => Decision::Deny,
            _ => return Err(Refused::NoDecision),
        };
        Ok(Entry {
            resource,
            actions,
            sources: info.source_ips.iter().map(source).collect::<Result<_, _>>()?,
            decision,
        })
    }

    fn info(&self) -> PolicyEntryInfo {
        let decision = if self.decision == Decision::Allow { "Allow" } else { "Deny" };
        PolicyEntryInfo {
            resource: Some(self.resource.to_string()),
            actions: self.actions.iter().map(|it| it.name().to_owned()).collect(),
            source_ips: self.sources.iter().map(|it| it.text().to_owned()).collect(),
            decision: Some(decision.to_owned()),
        }
    }

    /// How closely this entry speaks about the check; `None` if it does not. Of equal ones the one that denies decides.
    fn weight(&self, check: &Check<'_>, from: IpAddr) -> Option<(Precision, bool)> {
        let precision = self.resource.precision(check.kind, &check.name)?;
        let acts = self.actions.iter().any(|it| *it == Action::All || check.any_of.contains(it));
        let is_source = self.sources.is_empty() || self.sources.iter().any(|it| it.contains(from));
        (acts && is_source).then_some((precision, self.decision == Decision::Deny))
    }
}

/// The entries of one user, of either type in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    custom: Vec<Entry>,
    default: Vec<Entry>,
}

impl Acl {
    /// The decision about the check; `None` if no entry speaks about it. `from` is a canonical address.
    pub fn decision(&self, check: &Check<'_>, from: IpAddr) -> Option<Decision> {
        let closest = |entries: &[Entry]| {
            let matching = entries.iter().filter_map(|it| Some((it.weight(check, from)?, it.decision)));
            matching.max_by_key(|it| it.0).map(|it| it.1)
        };
        closest(&self.custom).or_else(|| closest(&self.default))
    }

    /// Adds entries. They replace those that were there for the same resource.
    pub(crate) fn put(&mut self, policies: &[PolicyInfo]) -> Result<(), Refused> {
        if policies.len() > MOST_POLICIES {
            return Err(Refused::word("policies", &policies.len().to_string(), "one for each policyType"));
        }
        for policy in policies {
            let entries = policy.entries.iter().map(Entry::from_info).collect::<Result<Vec<_>, _>>()?;
            let all = self.entries(PolicyType::parse(policy.policy_type.as_deref())?);
            let replaced: BTreeSet<&Resource> = entries.iter().map(|it| &it.resource).collect();
            all.retain(|old| !replaced.contains(&old.resource));
            all.extend(entries);
        }
        Ok(())
    }

    pub(crate) fn remove(&mut self, kind: PolicyType, resource: &Resource) {
        self.entries(kind).retain(|it| it.resource != *resource);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.custom.is_empty() && self.default.is_empty()
    }

    fn entries(&mut self, kind: PolicyType) -> &mut Vec<Entry> {
        match kind {
            PolicyType::Custom => &mut self.custom,
            PolicyType::Default => &mut self.default,
        }
    }

    /// The list of `user`, with the entries whose resource contains `resource_filter`.
    pub(crate) fn info(&self, user: &str, resource_filter: &str) -> AclInfo {
        let policy = |kind: &str, entries: &[Entry]| PolicyInfo {
            policy_type: Some(kind.to_owned()),
            entries: entries.iter().map(Entry::info).filter(|it| is_in(it, resource_filter)).collect(),
        };
        let policies = [policy("Custom", &self.custom), policy("Default", &self.default)];
        AclInfo {
            subject: Some(format!("User:{user}")),
            policies: policies.into_iter().filter(|it| !it.entries.is_empty()).collect(),
        }
    }
}

fn is_in(entry: &PolicyEntryInfo, resource_filter: &str) -> bool {
    entry.resource.as_deref().unwrap_or_default().contains(resource_filter)
}
