//! Checks that each crate depends only on those that ARCHITECTURE.md draws to its left.

use crate::{assert_none, files, name, read, root};
use std::collections::BTreeMap;
use std::path::Path;

/// A feature reaches the log only through `queues`, and cannot name the broker.
const FEATURES: [&str; 7] = ["timers", "groups", "topics", "retries", "pop", "transactions", "produce"];
/// What each feature may use beside its row, and each crate that puts the features together.
const BELOW_FEATURES: [&str; 6] = ["proto", "node", "auth", "catalog", "config", "queues"];
const ABOVE_FEATURES: [&str; 2] = ["messaging", "broker"];

/// The crates of this workspace that each crate may use, in its tests as well.
const MAY_USE: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("auth", &["proto", "node"]),
    ("node", &["proto"]),
    ("database", &[]),
    ("baton-rocksdb", &["database"]),
    ("controller", &["proto", "node", "auth", "database", "baton-rocksdb"]),
    ("namesrv", &["proto", "auth", "node"]),
    ("store", &["proto", "node"]),
    ("ha", &["proto", "node", "store"]),
    ("catalog", &["proto", "auth", "node", "store", "ha"]),
    ("archive", &["proto", "node", "ha"]),
    ("config", &["proto", "auth", "node", "store", "ha", "catalog"]),
    ("queues", &["proto", "node", "store", "ha", "catalog", "config"]),
    ("timers", &[]),
    ("groups", &[]),
    ("topics", &["groups"]),
    ("retries", &["timers", "groups", "topics"]),
    ("pop", &["timers", "groups", "topics", "retries"]),
    ("transactions", &["timers", "groups", "topics"]),
    ("produce", &["timers", "groups", "topics", "retries", "transactions"]),
    ("messaging", &["store", "ha"]),
    ("forwarding", &["proto", "node"]),
    ("proxy", &["proto", "node", "forwarding"]),
    ("broker", &["store", "ha", "archive", "messaging", "forwarding"]),
    ("client", &["proto", "node"]),
    ("admin", &["proto", "node", "auth", "client"]),
    (
        "baton",
        &["proto", "node", "database", "baton-rocksdb", "controller", "namesrv", "broker", "proxy", "client", "admin"],
    ),
    ("rustflags", &[]),
    ("baton-tests", &["proto", "node", "controller", "namesrv", "store", "ha", "broker", "client", "admin", "baton"]),
    ("baton-bench", &["proto", "node", "client", "admin", "baton-tests"]),
    ("baton-elections", &["proto", "controller", "ha"]),
    ("baton-preload", &[]),
    ("xtask", &[]),
    (
        "baton-sim",
        &["archive", "catalog", "proto", "node", "controller", "store", "ha", "forwarding", "broker", "baton-tests"],
    ),
    ("baton-fuzz", &["proto", "node", "namesrv", "store", "ha", "broker"]),
];

/// Returns for each crate the crates of this workspace on which it depends, according to the manifests.
fn dependencies() -> BTreeMap<String, Vec<String>> {
    let ours: Vec<_> = MAY_USE.iter().map(|it| it.0).collect();
    let mut found = BTreeMap::new();
    // The programs that drive RocketMQ's SDKs are no part of this workspace.
    let drivers = root().join("tests/interop/grpc/drivers");
    for manifest in files(root(), "Cargo.toml").into_iter().filter(|path| !path.starts_with(&drivers)) {
        let (mut section, mut package, mut used) = (String::new(), None, Vec::new());
        for line in read(&manifest).lines().map(str::trim) {
            if line.starts_with('[') {
                section = line.to_owned();
            } else if section == "[package]" && line.starts_with("name") {
                package = line.split('"').nth(1).map(str::to_owned);
            } else if section.ends_with("dependencies]") && section != "[workspace.dependencies]" {
                let dependency = line.split(['.', ' ', '=']).next().unwrap_or_default();
                if ours.contains(&dependency) {
                    used.push(dependency.to_owned());
                }
            }
        }
        if let Some(package) = package {
            found.insert(package, used);
        }
    }
    found
}

#[test]
fn crates_depend_only_on_the_layers_below_them() {
    let all = dependencies();
    let mut findings = Vec::new();
    for (package, used) in &all {
        match MAY_USE.iter().find(|it| it.0 == package) {
            None => findings.push(format!("crate `{package}` has no place in the layers: give it one in {}", file!())),
            Some((_, allowed)) => {
                let mut allowed = allowed.to_vec();
                if ABOVE_FEATURES.contains(&&**package) {
                    allowed.extend(FEATURES.iter().chain(&BELOW_FEATURES));
                } else if FEATURES.contains(&&**package) {
                    allowed.extend(BELOW_FEATURES);
                }
                let wrong = used.iter().filter(|it| !allowed.contains(&it.as_str()));
                findings.extend(wrong.map(|it| format!("`{package}` must not depend on `{it}`")));
            }
        }
    }
    assert_eq!(all.len(), MAY_USE.len(), "crates found: {:?}", all.keys());
    assert_none(findings);
}

/// A second front end could use an operation that knows frames only by faking them.
#[test]
fn the_features_know_no_protocol() {
    const FORBIDDEN: [&str; 5] = ["Frame", "Command", "remoting", "proto::code", "proto::header"];
    let mut findings = Vec::new();
    let crates = ["config", "queues", "messaging"].iter().chain(&FEATURES);
    let sources = Vec::from_iter(crates.flat_map(|it| files(&root().join(format!("broker/{it}/src")), ".rs")));
    // The steps of scripts are commands, too. A standalone replica opens the client that a process would give it.
    for path in sources.iter().filter(|it| !it.ends_with("tests.rs") && !it.ends_with("standalone.rs")) {
        for (number, line) in read(path).lines().enumerate().filter(|it| !it.1.trim_start().starts_with("//")) {
            // `Origin::CommandLine` says where a setting comes from.
            let line = line.replace("CommandLine", "");
            let found = FORBIDDEN.iter().filter(|it| line.contains(**it));
            findings.extend(found.map(|it| format!("{}:{}: `{it}` belongs to a front end", name(path), number + 1)));
        }
    }
    assert!(!sources.is_empty(), "the crate has moved");
    assert_none(findings);
}

/// Decisions are pure: the same state and input give the same output. These files use no clock, file, socket or task.
#[test]
fn pure_files_touch_no_outside_world() {
    const NAMED: &[&str] = &[
        "controller/src/replicas",
        "controller/src/liveness",
        "controller/src/liveness/lag",
        "controller/src/leader/planned_change",
        "controller/src/raft/members",
        "namesrv/src/route",
        "broker/ha/src/links/catch_up",
        "broker/ha/src/files/provenance",
        "broker/ha/src/replica/enrolment",
        "broker/ha/src/replica/epochs",
        "broker/ha/src/replica/sync_state_set",
        "broker/ha/src/replica/lease",
        "broker/ha/src/replica/master",
        "broker/ha/src/replica/slave",
        "broker/ha/src/replica/role",
        "broker/ha/src/replica/drain",
        "broker/ha/src/replica/maximal_set",
        "broker/ha/src/replica/metadata_reports",
        "client/src/routing",
        "node/auth/src/acl",
        "node/auth/src/directory",
        "node/auth/src/permissions",
        "node/auth/src/rules",
        "broker/store/src/recovery/provenance",
        "broker/store/src/log/scan",
        "broker/store/src/log/filler",
        "broker/store/src/queues/delay_levels",
        "broker/timers/src/clock_set_back",
        "broker/timers/src/delay/level",
        "broker/timers/src/delay/message",
        "broker/groups/src/assignment",
        "broker/timers/src/wheel/schedule",
        "broker/timers/src/wheel/message",
        "broker/groups/src/pull/decision",
        "broker/groups/src/filter",
        "broker/pop/src/lite_topics",
        "broker/catalog/src/follower",
        "broker/catalog/src/leader",
        "broker/catalog/src/ledger",
        "broker/catalog/src/progress",
        "broker/forwarding/src/relay",
        "broker/forwarding/src/treatment",
        "broker/src/forward/step",
        "broker/catalog/src/settings/attributes",
        "broker/pop/src/revive/checkpoints",
        "broker/pop/src/message",
        "broker/pop/src/queue",
        "broker/pop/src/table",
        "broker/transactions/src/open",
        "proto/src",
        "bench/elections/src/models",
    ];
    const FORBIDDEN: [&str; 14] = [
        "std::fs",
        "std::net::Tcp",
        "std::net::Udp",
        "std::thread",
        "tokio",
        "Instant::now",
        "SystemTime",
        "rand::",
        "HashMap",
        "HashSet",
        "tracing",
        "println!",
        "eprintln!",
        "std::env",
    ];
    let mut findings = Vec::new();
    for pure in NAMED {
        let of_it = |path: &String| *path == format!("{pure}.rs") || path.starts_with(&format!("{pure}/"));
        let all = files(root(), ".rs");
        let own: Vec<_> = all.iter().filter(|it| of_it(&name(it))).collect();
        if own.is_empty() {
            findings.push(format!("{pure}: no such file; update the list in {} when a pure core moves", file!()));
        }
        for path in own {
            // The tests of a pure file may read files.
            if path.file_name().is_some_and(|it| it == "tests.rs") {
                continue;
            }
            let text = read(path);
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            for (number, line) in code.lines().enumerate().filter(|it| !it.1.trim_start().starts_with("//")) {
                let found = FORBIDDEN.iter().filter(|it| line.contains(**it));
                findings.extend(found.map(|it| format!("{}:{}: `{it}` in a pure file", name(path), number + 1)));
            }
        }
    }
    assert_none(findings);
}

/// Of the other crates, `make test` runs only the unit tests and the test programs that xtask names.
#[test]
fn only_optimized_crates_have_a_folder_of_test_programs() {
    let optimized = read(&root().join("tests/optimized.toml"));
    let is_optimized = |manifest: &Path| {
        let text = read(manifest);
        let package = text.lines().find_map(|it| it.strip_prefix("name = ")).map(|it| it.trim_matches('"'));
        package.is_none_or(|it| optimized.contains(&format!("\n{it} = ")))
    };
    let manifests = files(root(), "Cargo.toml").into_iter().filter(|it| !is_optimized(it));
    let unreached = manifests.map(|it| it.with_file_name("tests")).filter(|it| it.exists());
    assert_none(unreached.map(|it| format!("{}: `make test` does not run it; use unit tests", name(&it))).collect());
}

/// Cargo unites the features of the crates that it builds together, so only `cargo test -p` would miss this one.
#[test]
fn a_crate_whose_tests_pause_the_clock_asks_for_that_feature_itself() {
    let pauses = |text: String| text.contains(concat!("start", "_paused")) || text.contains(concat!("time::", "pause"));
    let pausing = files(root(), ".rs").into_iter().filter(|it| pauses(read(it)));
    let manifests = pausing.filter_map(|file| file.ancestors().map(|it| it.join("Cargo.toml")).find(|it| it.exists()));
    let lacking = manifests.filter(|it| !read(it).contains("\"test-util\""));
    assert_none(lacking.map(|it| format!("{}: its tests need tokio's feature `test-util`", name(&it))).collect());
}
