//! Baton's mqadmin knows every command of RocketMQ's, with the same options. On the same cluster both print the same,
//! except for what [`differences`] names.

mod differences;

use crate::admin_tool::JavaTool;
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::every_command::Scene;
use baton_tests::java::{Java, text};
use baton_tests::process::binary;
use differences::Comparison;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Baton has commands of its own with these names. RocketMQ's are for broker containers.
const OTHERWISE: [&str; 2] = ["addBroker", "removeBroker"];
/// It never ends, so it is the last line. Its header and its first row count.
const ENDLESS: &str = "clusterRT";

/// Returns the commands of RocketMQ's tool that Baton serves.
#[track_caller]
fn served(tool: &mut JavaTool) -> BTreeSet<String> {
    let overview = tool.prints("");
    let names = overview.lines().filter_map(|it| it.strip_prefix("   ")?.split(' ').next());
    let is_absent = |name| ours_says(&format!("{name} -x")).contains("which Baton does not have");
    let names: BTreeSet<_> = names.filter(|it| !OTHERWISE.contains(it) && !is_absent(*it)).map(str::to_owned).collect();
    assert!(names.len() > 70, "{overview}");
    names
}

fn ours(line: &str) -> Command {
    let mut command = Command::new(binary("mqadmin"));
    command.args(line.split(' ')).env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME");
    command
}

fn ours_says(line: &str) -> String {
    text(&ours(line).output().expect("mqadmin runs"))
}

/// Returns stdout and stderr without notes, which are Baton's own.
fn ours_prints(scene: &Scene, line: &str) -> String {
    let mut command = ours(line);
    command.current_dir(scene.cluster.folder());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("mqadmin runs");
    let most = if line.starts_with(ENDLESS) { 2 } else { usize::MAX };
    let stdout = BufReader::new(child.stdout.take().expect("a pipe")).lines().take(most);
    let printed: String = stdout.map(|it| it.expect("text") + "\n").collect();
    let errors = text(&child.wait_with_output().expect("mqadmin ends"));
    printed + &errors.split_inclusive('\n').filter(|it| !it.starts_with("mqadmin: note:")).collect::<String>()
}

/// Returns the options in a help text without blanks, because the lines break at other places. Baton's own options, and
/// `-n`, which one command describes differently, are left out.
fn options(help: &str) -> Vec<String> {
    let begins = |it: &str| it.starts_with(" -") || it.starts_with("    --");
    let mut options: Vec<String> = Vec::new();
    for line in help.lines().skip_while(|it| !begins(it)).take_while(|it| !it.is_empty()) {
        let words: String = line.split_whitespace().collect();
        match options.last_mut().filter(|_| !begins(line)) {
            Some(option) => option.push_str(&words),
            None => options.push(words),
        }
    }
    options.retain(|it| !it.contains("Baton") && !it.starts_with("-n,"));
    options
}

#[test]
fn every_command_of_rocketmq_has_the_same_options() {
    let Some(java) = Java::find() else { return };
    let mut tool = JavaTool::start(&java);
    for name in served(&mut tool) {
        let help = tool.prints(&format!("help {name}"));
        assert_eq!(options(&ours_says(&format!("help {name}"))), options(&help), "{name}\n{help}");
    }
}

/// Runs a line with Baton's tool only.
#[track_caller]
fn prepare(scene: &Scene, line: &str) {
    let run = scene.cluster.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>());
    assert!(run.status.success(), "{line}: {}", text(&run));
    scene.cluster.wait_whole();
}

/// Returns the line that takes back a command which cannot be run twice.
fn undoing(scene: &Scene, name: &str) -> Option<String> {
    let on = format!("-c {CLUSTER_NAME}");
    Some(match name {
        "createUser" => format!("deleteUser {on} -u anna"),
        "deleteUser" => format!("createUser {on} -u anna -p secret"),
        "createAcl" => format!("deleteAcl {on} -s User:anna"),
        "deleteAcl" => format!("createAcl {on} -s User:anna -r Topic:orders -a Pub -d Allow"),
        "electMaster" => format!("switchover -a {} -b {BROKER_SET} -i 2", scene.cluster.controller_list()),
        _ => return None,
    })
}

/// Adds the file that an export has written, with a line for each value.
fn with_export(printed: String) -> String {
    let Some(path) = printed.trim().strip_prefix("export ").and_then(|it| it.strip_suffix(" success")) else {
        return printed;
    };
    let json = serde_json::from_slice(&std::fs::read(path).expect("the file is there")).expect("JSON");
    std::fs::remove_file(path).expect("the folder is ours");
    let mut lines = values("", &json);
    lines.sort_unstable();
    format!("{}\n{}", printed.trim(), lines.join("\n"))
}

fn values(path: &str, json: &Value) -> Vec<String> {
    match json.as_object().filter(|it| !it.is_empty()) {
        Some(fields) => fields.iter().flat_map(|(name, it)| values(&format!("{path}/{name}"), it)).collect(),
        None if path == "/exportTime" => vec![path.to_owned()],
        None => vec![format!("{path} = {json}")],
    }
}

/// Runs a line with RocketMQ's tool and then with Baton's, and compares what they print.
///
/// A figure may change between the two runs. So Baton's one output has to equal RocketMQ's before it, or after it.
#[track_caller]
fn compare(scene: &Scene, tool: &mut JavaTool, comparison: &mut Comparison, line: &str) -> Result<(), String> {
    let name = line.split(' ').next().unwrap_or_default();
    let whole_line = format!("{line} -n {}", scene.cluster.nameserver());
    let before = with_export(if name == ENDLESS { tool.begins_with(&whole_line, 2) } else { tool.prints(&whole_line) });
    let undo = undoing(scene, name);
    if let Some(undo) = &undo {
        scene.cluster.wait_whole();
        prepare(scene, undo);
    }
    let ours = with_export(ours_prints(scene, &whole_line));
    match comparison.of(line, [before, ours.clone()]) {
        Err(_) if name != ENDLESS && undo.is_none() => {
            comparison.of(line, [with_export(tool.prints(&whole_line)), ours])
        }
        outcome => outcome,
    }
}

#[test]
fn both_tools_print_the_same_about_the_same_cluster() {
    let Some(java) = Java::find() else { return };
    let mut tool = JavaTool::start(&java);
    let scene = Scene::start();
    let served = served(&mut tool);
    let (mut left, mut comparison, mut wrong) = (served.clone(), Comparison::default(), Vec::new());
    for line in scene.lines() {
        let name = line.split(' ').next().unwrap_or_default();
        if !served.contains(name) {
            prepare(&scene, &line);
            continue;
        }
        wrong.extend(compare(&scene, &mut tool, &mut comparison, &line).err());
        left.remove(name);
    }
    wrong.extend(left.iter().map(|it| format!("{it} has no line in tests/src/every_command.rs")));
    wrong.extend(comparison.unseen().map(|it| format!("this difference is gone: {it}")));
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
