//! Turns the accounts of access control 1.0 into users and policies of 2.0 (`migrateAuthFromV1Enabled`).

use crate::directory::Change;
use proto::body::{AclInfo, PlainAccessConfig, PolicyEntryInfo, PolicyInfo, UserInfo};
use proto::topic::TRACE_TOPIC;

/// The user with the rights of an account. Addresses from which the account needs no signature are left out: 2.0 has
/// none.
pub(super) fn user(account: &PlainAccessConfig) -> Change {
    let user = UserInfo {
        username: Some(account.access_key.clone()),
        password: Some(account.secret_key.clone()),
        user_type: Some(if account.admin { "Super" } else { "Normal" }.to_owned()),
        ..UserInfo::default()
    };
    let (mut custom, mut default) = (Vec::new(), Vec::new());
    let kinds = [
        ("Topic", &account.topic_perms, &account.default_topic_perm),
        ("Group", &account.group_perms, &account.default_group_perm),
    ];
    for (kind, permissions, others) in kinds {
        let entries: Vec<_> = permissions.iter().filter_map(|it| named(kind, it)).collect();
        if let Some(others) = others.as_deref().map(|it| entry(format!("{kind}:*"), it)) {
            default.extend(entries.iter().filter_map(|it| exception(it, &others)));
            default.push(others);
        }
        custom.extend(entries);
    }
    // Every account may write message traces.
    custom.push(entry(format!("Topic:{TRACE_TOPIC}"), "PUB"));
    let policy = |kind: &str, entries| PolicyInfo { policy_type: Some(kind.to_owned()), entries };
    let policies = vec![policy("Custom", custom), policy("Default", default)];
    let subject = Some(format!("User:{}", account.access_key));
    Change::Migrate { user, acl: AclInfo { subject, policies } }
}

/// Reads `name=PUB`. In 1.0 a name with `*` fits no topic or group. In 2.0 it would fit many.
fn named(kind: &str, permission: &str) -> Option<PolicyEntryInfo> {
    let (name, word) = permission.split_once('=')?;
    let name = Some(name.trim()).filter(|it| !it.is_empty() && !it.contains('*'))?;
    Some(entry(format!("{kind}:{name}"), word))
}

/// Denies what only the entry for all `others` allows. In 1.0 a named entry replaces that one. In 2.0 it adds to it.
fn exception(named: &PolicyEntryInfo, others: &PolicyEntryInfo) -> Option<PolicyEntryInfo> {
    let allows = |it: &PolicyEntryInfo| it.decision.as_deref() == Some("Allow");
    let actions: Vec<_> = others.actions.iter().filter(|it| !named.actions.contains(it)).cloned().collect();
    let is_needed = allows(named) && allows(others) && !actions.is_empty();
    is_needed.then(|| PolicyEntryInfo { actions, decision: Some("Deny".to_owned()), ..named.clone() })
}

fn entry(resource: String, word: &str) -> PolicyEntryInfo {
    let (actions, decision): (&[&str], _) = match word.trim() {
        "PUB" => (&["Pub"], "Allow"),
        "SUB" => (&["Sub"], "Allow"),
        "PUB|SUB" | "SUB|PUB" => (&["Pub", "Sub"], "Allow"),
        _ => (&["All"], "Deny"),
    };
    PolicyEntryInfo {
        resource: Some(resource),
        actions: actions.iter().map(|it| (*it).to_owned()).collect(),
        decision: Some(decision.to_owned()),
        source_ips: Vec::new(),
    }
}
