//! The rules for Prometheus: `alerts.yml` says in which situations they fire.

use baton_tests::debian;
use std::path::Path;

/// Metrics that each controller computes from its own view of the broker sets.
const VIEWS: [&str; 3] = ["baton_broker_sets", "baton_replica", "active_broker_num"];

#[test]
fn the_alerts_about_broker_sets_ask_the_leader() {
    const RULES: &str = include_str!("../../conf/prometheus/baton.rules.yml");
    let expressions = RULES.lines().filter_map(|it| it.trim().strip_prefix("expr: "));
    let views: Vec<_> = expressions.filter(|it| VIEWS.iter().any(|view| it.contains(view))).collect();
    assert!(views.len() > 5, "{views:?}");
    let others: Vec<_> =
        views.iter().filter(|it| !it.contains(" and on (baton_cluster, instance) role == 3")).collect();
    assert!(others.is_empty(), "a controller that is cut off would cause false alerts: {others:?}");
}

#[test]
fn prometheus_fires_the_alerts_that_are_wanted() {
    let situations = Path::new(env!("CARGO_MANIFEST_DIR")).join("operator/alerts.yml");
    let Some(mut promtool) = debian::promtool() else { return };
    let result = promtool.args(["test", "rules"]).arg(situations).output().expect("promtool runs");
    let said = [result.stdout, result.stderr].concat();
    assert!(result.status.success(), "{}", String::from_utf8_lossy(&said));
}

#[test]
fn each_alert_fires_in_some_situation() {
    let rules = include_str!("../../conf/prometheus/baton.rules.yml").lines();
    let fired: Vec<_> = include_str!("alerts.yml").lines().filter(|it| it.contains("exp_samples: [{")).collect();
    let (tried, untried): (Vec<_>, Vec<_>) = rules
        .filter_map(|it| it.trim().strip_prefix("- alert: "))
        .partition(|name| fired.iter().any(|it| it.contains(&format!(r#"ALERTS{{alertname="{name}""#))));
    assert!(untried.is_empty() && !tried.is_empty(), "{untried:?}");
}

#[test]
fn no_rule_mixes_the_series_of_two_clusters() {
    let rules = include_str!("../../conf/prometheus/baton.rules.yml").replace("(baton_cluster", " CLUSTER");
    let mixes = |line: &&str| ["max(", "min(", "sum(", "count(", " by (", " on ("].iter().any(|it| line.contains(it));
    assert_eq!(rules.lines().filter(mixes).collect::<Vec<_>>(), [""; 0]);
}
