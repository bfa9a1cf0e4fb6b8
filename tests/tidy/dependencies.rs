//! Checks the licences and sources of the crates that Baton depends on, by the rules of `deny.toml`.

use crate::root;
use baton_tests::skipped;
use std::path::Path;
use std::process::Command;

#[test]
fn the_dependencies_pass_cargo_deny() {
    // `make advisories` names the same version.
    let found = Command::new("sh").args(["scripts/tool.sh", "cargo-deny", "0.19.0"]).current_dir(root()).output();
    let Some(found) = found.ok().filter(|found| found.status.success()) else {
        return skipped("licences and sources were not checked, because cargo-deny could not be installed");
    };
    let deny = |workspace: &Path| {
        let mut deny = Command::new(String::from_utf8_lossy(&found.stdout).trim());
        deny.args(["--workspace", "check", "licenses", "sources", "--config"]).arg(root().join("deny.toml"));
        let run = deny.current_dir(workspace).output().expect("cargo-deny runs");
        (run.status.success(), String::from_utf8_lossy(&run.stderr).into_owned())
    };
    let (passed, findings) = deny(root());
    assert!(passed, "{findings}");

    let sample = tempfile::tempdir().expect("temporary folder");
    write_crate(sample.path(), "GPL-3.0-only");
    let (passed, findings) = deny(sample.path());
    assert!(!passed && findings.contains("error[rejected]"), "cargo-deny has not refused the GPL:\n{findings}");
}

fn write_crate(folder: &Path, licence: &str) {
    let manifest = format!("[package]\nname = 'sample'\nlicense = '{licence}'\n[lib]\npath = 'lib.rs'\n[workspace]\n");
    std::fs::write(folder.join("Cargo.toml"), manifest).expect("a manifest");
    std::fs::write(folder.join("lib.rs"), "").expect("a library");
}
