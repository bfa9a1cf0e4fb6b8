//! Checks the form of source files: headers, lengths, names, and text that must not be there.

use crate::{assert_none, files, name, read, root};
use std::collections::BTreeSet;

const LONGEST_LINE: usize = 120;
const LONGEST_FILE: usize = 800;

#[test]
fn every_file_opens_with_what_it_is() {
    let bare = files(root(), ".rs").into_iter().filter(|it| !read(it).starts_with("//!"));
    assert_none(bare.map(|it| format!("{}: must open with `//!`", name(&it))).collect());
}

#[test]
fn lines_and_files_are_not_too_long() {
    let mut findings = Vec::new();
    for path in files(root(), ".rs") {
        let text = read(&path);
        if text.lines().take(3).any(|it| it.contains("@generated")) {
            continue;
        }
        // Bytes and tables that tests expect may be long.
        let expected = path.ends_with("tests.rs").then_some(0).or(text.find("#[cfg(test)]")).unwrap_or(text.len());
        let raw = raw_strings(&text);
        let long = text[..expected].lines().enumerate();
        let long = long.filter(|it| it.1.chars().count() > LONGEST_LINE && !raw.contains(&it.0));
        findings.extend(long.map(|(i, it)| format!("{}:{}: {} characters", name(&path), i + 1, it.chars().count())));
        let lines = text.lines().count();
        if lines > LONGEST_FILE {
            findings.push(format!("{}: {lines} lines, at most {LONGEST_FILE}", name(&path)));
        }
    }
    assert_none(findings);
}

/// Returns the lines of raw strings, which contain foreign text: Java's output, JSON, scripts.
fn raw_strings(text: &str) -> BTreeSet<usize> {
    let (mut raw, mut inside) = (BTreeSet::new(), false);
    for (i, line) in text.lines().enumerate() {
        let rest = if inside { Some(line) } else { line.split_once("r#\"").map(|it| it.1) };
        if let Some(rest) = rest {
            raw.insert(i);
            inside = !rest.contains("\"#");
        }
    }
    raw
}

/// `cargo package` takes only a crate's folder, and follows its links.
#[test]
fn a_published_crate_includes_no_file_from_outside_its_folder() {
    let mut findings = Vec::new();
    for path in files(root(), ".rs") {
        let manifests = path.ancestors().skip(1).map(|it| it.join("Cargo.toml"));
        let (depth, manifest) = manifests.enumerate().find(|it| it.1.exists()).expect("the workspace has a manifest");
        let outside = "../".repeat(depth + 1);
        let is_including = |name: &&str| read(&path).contains(&format!("{name}!(\"{outside}"));
        if ["include_str", "include_bytes"].iter().any(is_including) && !read(&manifest).contains("\npublish") {
            findings.push(format!("{}: includes a file from outside its crate: link it into the crate", name(&path)));
        }
    }
    assert_none(findings);
}

#[test]
fn nothing_is_left_to_be_done() {
    // Each mark is written in two parts, so that this file does not contain it.
    let marks = [
        concat!("to", "do!("),
        concat!("unimple", "mented!("),
        concat!("TO", "DO"),
        concat!("FIX", "ME"),
        concat!("XX", "X:"),
    ];
    let mut findings = Vec::new();
    for path in files(root(), ".rs") {
        for (i, line) in read(&path).lines().enumerate() {
            findings.extend(
                marks.iter().filter(|it| line.contains(**it)).map(|it| format!("{}:{}: {it}", name(&path), i + 1)),
            );
        }
    }
    assert_none(findings);
}

/// Without such a build script, Cargo does not run a script that was added.
#[test]
fn crates_with_scripts_are_rebuilt_when_a_script_is_added() {
    let mut findings = Vec::new();
    for path in files(root(), ".rs") {
        let text = read(&path);
        let Some(at) = text.find(concat!("test_each", "_path! {")) else { continue };
        let package = path.ancestors().find(|it| it.join("Cargo.toml").exists()).expect("a file belongs to a crate");
        // The macro's path is relative to the workspace, and the build script's to the crate.
        let folder = text[at..].split('"').nth(1).unwrap_or_default().trim_start_matches("./");
        let folder = folder.strip_prefix(&format!("{}/", name(package))).unwrap_or(folder);
        let build = package.join("build.rs");
        let watched = build.exists() && read(&build).contains("cargo:rerun-if-changed=");
        if !watched || !watches(&read(&build), folder) {
            findings.push(format!("{}: build.rs must print cargo:rerun-if-changed={folder}", name(package)));
        }
    }
    assert_none(findings);
}

/// Whether the build script names the folder, or one above it.
fn watches(build: &str, folder: &str) -> bool {
    let named = |it: &str| {
        let after = it.split("cargo:rerun-if-changed=").nth(1)?;
        Some(after.split(['"', '\\', '{']).next().unwrap_or_default().trim_end_matches('/').to_owned())
    };
    build.lines().filter_map(named).any(|it| it.is_empty() || folder == it || folder.starts_with(&format!("{it}/")))
}

/// Modules are `foo.rs` beside `foo/`.
#[test]
fn there_is_no_mod_rs_and_no_drawer_for_everything() {
    const DRAWERS: [&str; 7] = ["mod.rs", "common.rs", "util.rs", "utils.rs", "helper.rs", "manager.rs", "misc.rs"];
    let all = files(root(), ".rs").into_iter();
    let found = all.filter(|it| it.file_name().is_some_and(|it| DRAWERS.iter().any(|drawer| it == *drawer)));
    assert_none(found.map(|it| name(&it)).collect());
}

/// Paths of the machine on which a file was written do not belong into the repository.
#[test]
fn no_machine_paths_are_written_down() {
    let mut findings = Vec::new();
    let marks = [concat!("/ro", "ot/"), concat!("/wo", "rk/"), concat!("/ho", "me/")];
    for ending in [".rs", ".toml", ".md", ".conf", "Makefile", ".java"] {
        // These are configuration files of RocketMQ's users, which name their folders.
        for path in files(root(), ending).into_iter().filter(|it| !it.starts_with(root().join("tests/bad_input/files")))
        {
            for (i, line) in read(&path).lines().enumerate() {
                findings.extend(
                    marks.iter().filter(|it| line.contains(**it)).map(|it| format!("{}:{}: {it}", name(&path), i + 1)),
                );
            }
        }
    }
    assert_none(findings);
}

/// Without `biased`, tokio tries the branches in an order that no seed determines.
#[test]
fn each_select_that_the_simulation_runs_is_biased() {
    const NOT_SIMULATED: [&str; 11] = [
        "broker/ha/src/controllers/addresses.rs",
        "broker/ha/src/links/",
        "broker/ha/src/replication.rs",
        "broker/ha/src/server.rs",
        "broker/src/disk/scrubber.rs",
        "broker/src/lib.rs",
        "broker/src/peers/registration.rs",
        "controller/src/lib.rs",
        "controller/src/raft/transport.rs",
        "/tests/",
        "tests.rs",
    ];
    let mut findings = Vec::new();
    for path in ["broker", "controller"].into_iter().flat_map(|folder| files(&root().join(folder), ".rs")) {
        let (name, text) = (name(&path).to_string(), read(&path));
        let is_biased = |rest: &str| {
            rest.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with("//")) == Some("biased;")
        };
        if !NOT_SIMULATED.iter().any(|part| name.contains(part)) && !text.split("select! {").skip(1).all(is_biased) {
            findings.push(format!("{name}: begin each `select!` with `biased;`"));
        }
    }
    assert_none(findings);
}
