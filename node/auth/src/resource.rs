//! What an access control list speaks about: `*`, `Topic:T`, `Topic:abc*`, `Topic:*`.

use crate::refused::Refused;
use proto::topic::{validate_group, validate_topic};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceType {
    /// Every resource of every type.
    Any,
    Cluster,
    Namespace,
    Topic,
    Group,
}

const TYPES: [(&str, ResourceType); 4] = [
    ("Cluster", ResourceType::Cluster),
    ("Namespace", ResourceType::Namespace),
    ("Topic", ResourceType::Topic),
    ("Group", ResourceType::Group),
];

impl ResourceType {
    pub(crate) fn name(self) -> &'static str {
        TYPES.iter().find(|it| it.1 == self).map_or("*", |it| it.0)
    }
}

/// Which names of a type are meant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Names {
    All,
    /// All names that begin with this text.
    Prefix(String),
    One(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    kind: ResourceType,
    names: Names,
}

/// How closely a resource describes a name. The larger one decides.
pub(crate) type Precision = (bool, usize, usize);

impl Resource {
    /// `None` if the text is no resource. The type is read without regard to case, the name is exact.
    pub fn parse(text: &str) -> Option<Resource> {
        let text = text.trim();
        if text == "*" {
            return Some(Resource { kind: ResourceType::Any, names: Names::All });
        }
        let (kind, name) = text.split_once(':')?;
        let kind = TYPES.iter().find(|it| it.0.eq_ignore_ascii_case(kind))?.1;
        let names = match name.split_once('*') {
            None if name.is_empty() => return None,
            None => Names::One(name.to_owned()),
            Some(("", _)) => Names::All,
            Some((prefix, _)) => Names::Prefix(prefix.to_owned()),
        };
        Some(Resource { kind, names })
    }

    /// Reads the resource of an operator's request. [`Resource::parse`] drops what follows a `*`, as RocketMQ does, so
    /// `Topic:*-test` would mean all topics.
    pub(crate) fn requested(text: &str) -> Result<Resource, Refused> {
        let refused = |want| Refused::word("resource", text, want);
        match Resource::parse(text) {
            None if text.trim().is_empty() => Err(Refused::NoResource),
            None => Err(refused("Topic:NAME, Group:NAME, Cluster:NAME, Namespace:NAME or *")),
            Some(_) if text.trim().split_once('*').is_some_and(|(_, rest)| !rest.is_empty()) => {
                Err(refused("`*` only at the end, as in Topic:test-*"))
            }
            Some(resource) => Ok(resource),
        }
    }

    /// Refuses the resource of a new entry if nothing can have its name. A `Deny` for it would protect nothing.
    pub(crate) fn check_new(text: &str) -> Result<(), Refused> {
        let Resource { kind, names } = Resource::requested(text)?;
        let (Names::One(name) | Names::Prefix(name)) = names else { return Ok(()) };
        let is_possible = match kind {
            ResourceType::Topic if !proto::light_queue::is_light(&name) => validate_topic(&name).is_ok(),
            ResourceType::Group if !proto::light_queue::is_light(&name) => validate_group(&name).is_ok(),
            // These names have no rules, so only lists are refused.
            _ => !name.contains([';', ',']),
        };
        let want = "one name of letters, digits and %|_-; mqadmin separates resources with commas";
        if is_possible { Ok(()) } else { Err(Refused::word("resource", text, want)) }
    }

    /// How closely this describes the name; `None` if it does not.
    pub(crate) fn precision(&self, kind: ResourceType, name: &str) -> Option<Precision> {
        if self.kind == ResourceType::Any {
            return Some((false, 0, 0));
        }
        let (form, length) = match &self.names {
            Names::All => (0, 0),
            Names::Prefix(prefix) if name.starts_with(prefix.as_str()) => (1, prefix.len()),
            Names::One(one) if one == name => (2, 0),
            _ => return None,
        };
        (self.kind == kind).then_some((true, form, length))
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.name();
        match &self.names {
            _ if self.kind == ResourceType::Any => f.write_str("*"),
            Names::All => write!(f, "{kind}:*"),
            Names::Prefix(prefix) => write!(f, "{kind}:{prefix}*"),
            Names::One(name) => write!(f, "{kind}:{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_read_and_written_as_rocketmq_does() {
        for (given, written) in [
            ("*", Some("*")),
            ("TOPIC:T", Some("Topic:T")),
            ("group:abc*", Some("Group:abc*")),
            ("Topic:*", Some("Topic:*")),
            ("Topic:a*b", Some("Topic:a*")),
            ("Cluster:c", Some("Cluster:c")),
            ("Topic:", None),
            ("T", None),
            ("", None),
            ("User:u", None),
        ] {
            assert_eq!(Resource::parse(given).map(|it| it.to_string()).as_deref(), written, "{given}");
        }
    }
}
