//! Lists what programs offer, a line for each name, and checks that today's list has all of the last release's.

use crate::{Programs, api, fixtures, record, released_formats};
use baton_tests::cluster::Node;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, holds_within, http, queries};
use serde_json::Value;
use std::collections::BTreeSet;

type Names = BTreeSet<String>;

/// The beginnings of names that have changed or are gone. CHANGELOG.md has their upgrade steps.
const REMOVED: &[&str] = &[];
/// The paths of docs/OBSERVABILITY.md.
const ROUTES: [&str; 10] = [
    "/",
    "/status.json",
    "/trends.json",
    "/metrics",
    "/health/live",
    "/health/ready",
    "/role/leader",
    "/role/follower",
    "/role/master",
    "/role/slave",
];

#[test]
fn all_that_the_last_release_has_offered_is_still_there() {
    let last = fixtures(released_formats().last().expect("a release"));
    let lists = std::fs::read_to_string(last.join("names.txt")).expect("a list of names");
    let mut missing: BTreeSet<_> =
        lists.lines().filter(|it| !REMOVED.iter().any(|gone| it.starts_with(gone))).collect();
    assert!(missing.len() > 1_000, "{} names", missing.len());
    let (programs, scene) = (of_programs(&Programs::today()), Scene::start(&Programs::today()));
    // Some metrics appear a moment after what they count.
    let is_whole = holds_within(TIMEOUT / 6, || {
        let served = scene.offered();
        missing.retain(|it| !programs.contains(*it) && !served.contains(*it));
        missing.is_empty()
    });
    assert!(is_whole, "{missing:#?}");
}

/// Commands, flags, request codes and the public API of `client`.
pub fn of_programs(programs: &Programs) -> Names {
    let mut lines = Vec::from(["mqbroker", "mqnamesrv", "mqcontroller", "mqproxy"].map(str::to_owned));
    lines.extend(["backup", "restore", "force-new-cluster"].map(|it| format!("mqcontroller {it}")));
    let tools = [("mqadmin", "mqadmin", 3), ("mqbench", "mqbench --help", 2), ("baton", "baton --help", 2)];
    for (program, overview, indent) in tools {
        let text = programs.try_run(overview, None).1;
        let is_command =
            |it: &&str| it.find(|c: char| c != ' ') == Some(indent) && it[indent..].starts_with(char::is_lowercase);
        let commands = text.lines().filter(is_command).filter_map(|it| it.split_whitespace().next());
        lines.extend(commands.filter(|it| *it != "help").map(|it| format!("{program} {it}")));
    }
    let mut names = api::of_client(&programs.source.join("client/src"));
    for line in lines {
        let help = programs.try_run(&format!("{line} -h"), None).1;
        let options = help.lines().map(str::trim_start).filter(|it| it.starts_with('-'));
        let flags = options
            .flat_map(|it| it.split([' ', ',']).filter(|it| !it.is_empty()).take_while(|it| it.starts_with('-')));
        // mqadmin takes each long name with one dash too, whether its help says so or not.
        let flags = flags.filter(|it| it.len() == 2 || !help.contains(&format!("{it},-{it} ")));
        names.extend(flags.map(|it| format!("flag {line} {it}")));
        names.insert(format!("command {line}"));
    }
    let codes = std::fs::read_to_string(programs.source.join("proto/src/code.rs")).expect("the codes");
    let own = codes.lines().filter(|it| it.contains("pub const BATON_")).filter_map(|it| it.split("= ").nth(1));
    names.extend(own.map(|it| format!("request {}", it.trim_end_matches(';').replace('_', ""))));
    names
}

/// A running cluster in which enough has happened to show its fields and metrics.
pub struct Scene {
    cluster: Cluster,
    keys: Names,
}

impl Scene {
    pub fn start(programs: &Programs) -> Scene {
        let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
        cluster.nodes_mut().for_each(|it| programs.install(it));
        cluster.start_in_order();
        cluster.create_topic("orders", 1);
        cluster.create_group("readers");
        programs.run(&format!("mqadmin switchover -a {} -b broker-a", cluster.controller_list()));
        cluster.wait_whole();
        record::send(&cluster, "orders", ["one", "two"]);
        let master = &cluster.brokers[cluster.wait_master()].address;
        queries::read_queue(master, "orders", 0).expect("the messages");
        queries::commit_offset(master, "readers", "orders", 0, 1).expect("an answer");
        let mut keys = Names::new();
        for (program, node) in servers(&cluster) {
            let printed = programs.run(&format!("{program} -p -c {}", node.config().display()));
            let is_key = |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || c == '.');
            let printed = printed.lines().filter_map(|it| Some(it.split_once('=')?.0)).filter(is_key);
            keys.extend(printed.map(|it| format!("key {program} {it}")));
        }
        Scene { cluster, keys }
    }

    /// Keys, routes, JSON fields, and metrics with their labels.
    pub fn offered(&self) -> Names {
        let mut names = self.keys.clone();
        for (program, node) in servers(&self.cluster) {
            for route in ROUTES {
                let Some((200 | 503, body)) = http::get(&node.address, route).filter(|it| !it.1.is_empty()) else {
                    continue;
                };
                names.insert(format!("route {program} {route}"));
                match route {
                    "/metrics" => names.extend(metrics(&body).map(|it| format!("metric {program} {it}"))),
                    "/status.json" => {
                        add_fields(
                            &format!("field {program} "),
                            &serde_json::from_str(&body).expect("JSON"),
                            &mut names,
                        );
                    }
                    _ => {}
                }
            }
        }
        names
    }
}

fn servers(cluster: &Cluster) -> [(&'static str, &Node); 3] {
    [
        ("mqcontroller", &cluster.controllers[cluster.wait_leader()]),
        ("mqnamesrv", &cluster.nameservers[0]),
        ("mqbroker", &cluster.brokers[cluster.wait_master()]),
    ]
}

/// The name of each sample, alone and with each of its labels.
fn metrics(page: &str) -> impl Iterator<Item = String> {
    page.lines().filter(|it| !it.starts_with('#') && !it.is_empty()).flat_map(|line| {
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(line.len()));
        let labels = rest.trim_start_matches('{').split("\",").filter_map(|it| Some(it.split_once("=\"")?.0));
        labels.map(move |label| format!("{name} {label}")).chain([name.to_owned()])
    })
}

fn add_fields(path: &str, value: &Value, names: &mut Names) {
    match value {
        Value::Array(items) => items.iter().for_each(|it| add_fields(&format!("{path}[]"), it, names)),
        // Which refusals there are differs from run to run.
        Value::Object(fields) if !fields.contains_key("refused") => {
            for (key, it) in fields {
                let key = if ["n0", "n1", "n2"].contains(&key.as_str()) { "*" } else { key };
                names.insert(format!("{path}.{key}"));
                add_fields(&format!("{path}.{key}"), it, names);
            }
        }
        _ => {}
    }
}
