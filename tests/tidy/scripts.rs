//! Lints the scripts that make the packages, are in them, or test them, and those of `make versus` and the manual.

use crate::{files, root};
use baton_tests::{debian, sdk, skipped};
use std::process::Command;

#[test]
fn the_scripts_of_the_packages_pass_shellcheck() {
    let Some(mut shellcheck) = debian::shellcheck() else { return };
    for (folder, ending) in
        [("dist", ".sh"), ("dist", ".bash"), ("scripts", "tool.sh"), ("tests/dist", ".sh"), ("bench", ".sh")]
    {
        shellcheck.args(files(&root().join(folder), ending));
    }
    let run = shellcheck.arg("--external-sources").current_dir(root()).output().expect("shellcheck runs");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat()));
}

#[test]
fn the_workflow_passes_actionlint() {
    let found = Command::new("sh").args(["scripts/tool.sh", "actionlint", "1.7.12"]).current_dir(root()).output();
    let Some(found) = found.ok().filter(|found| found.status.success()) else {
        return skipped("the workflow was not checked, because there is neither actionlint nor micromamba");
    };
    let mut actionlint = Command::new(String::from_utf8_lossy(&found.stdout).trim());
    let run = actionlint.arg(".github/workflows/tests.yml").current_dir(root()).output().expect("actionlint runs");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat()));
}

#[test]
fn the_python_scripts_pass_ruff_and_mypy() {
    for folder in ["tests/dist", "bench/versus"].map(|it| root().join(it)) {
        let linted = sdk::lint_python_files(&folder.join("pyproject.toml"), &files(&folder, ".py"));
        linted.unwrap_or_else(|it| panic!("{it}"));
    }
    let of_manual = ["dist/book/build.py", "examples/python/test_orders.py"].map(|file| root().join(file));
    let linted = sdk::lint_python_files(&root().join("tests/dist/pyproject.toml"), &of_manual);
    linted.unwrap_or_else(|findings| panic!("{findings}"));
}

/// The file belongs to no crate, so cargo does not see it.
#[test]
fn the_limit_of_make_versus_passes_rustfmt_and_clippy() {
    let out = tempfile::tempdir().expect("temporary folder");
    let (mut rustfmt, mut clippy) = (Command::new("rustfmt"), Command::new("clippy-driver"));
    clippy.args(["-Dwarnings", "--emit=metadata", "--out-dir"]).arg(out.path());
    for lint in [rustfmt.arg("--check"), &mut clippy] {
        let run = lint.args(["--edition=2024", "bench/versus/limit.rs"]).current_dir(root()).output().expect("it runs");
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat()));
    }
}
