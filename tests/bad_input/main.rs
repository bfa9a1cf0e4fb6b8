//! Errors of users and operators, and attacks. In each case an error message names the cause and the cure, and other
//! clients are still served.

mod attacks;
mod building;
mod configuration;
mod connections;
mod disk_full;
mod environment;
mod files;
mod frames;
mod identity;
mod open_files;
mod roles;

use baton_tests::cluster::Node;
use baton_tests::process::{Process, binary};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A process that refuses to start has ended by then, even on a loaded machine.
const REFUSAL: Duration = Duration::from_secs(30);

/// Runs a program that must refuse to start, and returns its output. It must end with code 1 and not with a panic.
#[track_caller]
fn refusal(folder: &Path, program: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(binary(program));
    command
        .args(arguments)
        .current_dir(folder)
        .env_remove("NAMESRV_ADDR")
        .env_remove("ROCKETMQ_HOME")
        .env("HOME", folder);
    let mut process = Process::start(program, command, &folder.join("refusal.log"));
    let status = process.wait_for_end(REFUSAL);
    let output = process.output();
    assert_eq!(status.code(), Some(1), "{program} {arguments:?} ended with {status}:\n{output}");
    assert!(!output.contains("panicked at"), "{program} {arguments:?}:\n{output}");
    output
}

/// Does the same with a prepared node.
#[track_caller]
fn refusal_of(node: &Node, program: &str) -> String {
    refusal(&node.folder, program, &["-c", &node.config().display().to_string()])
}

/// Checks that a message names the line of a node's file in which each of these keys was last given.
#[track_caller]
fn assert_lines(output: &str, node: &Node, keys: &[&str]) {
    let file = std::fs::read_to_string(node.config()).expect("its configuration");
    for key in keys {
        let lines = file.lines().zip(1..).filter(|(line, _)| line.starts_with(&format!("{key}=")));
        let line = lines.map(|(_, number)| number).max().expect("the key");
        assert_names(output, &[&format!("{}:{line}: {key}", node.config().display())]);
    }
}

#[track_caller]
fn assert_names(output: &str, things: &[&str]) {
    for thing in things {
        assert!(output.contains(thing), "the message must name `{thing}`:\n{output}");
    }
}
