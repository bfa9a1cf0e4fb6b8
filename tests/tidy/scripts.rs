//! Lints the scripts that make the packages, are in them, or test them, and those of `make versus` and the manual.

use crate::{files, root};
use baton_tests::{debian, sdk};
use std::process::Command;

#[test]
fn the_scripts_of_the_packages_pass_shellcheck() {
    let Some(mut shellcheck) = debian::shellcheck() else { return };
    for (folder, ending) in [("dist", ".sh"), ("dist", ".bash"), ("tests/dist", ".sh")] {
        shellcheck.args(files(&root().join(folder), ending));
    }
    let run = shellcheck.arg("--external-sources").current_dir(root()).output().expect("shellcheck runs");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat()));
}

#[test]
fn the_python_scripts_pass_ruff_and_mypy() {
    for folder in ["tests/dist", "tests/versus"].map(|it| root().join(it)) {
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
        let run = lint.args(["--edition=2024", "tests/versus/limit.rs"]).current_dir(root()).output().expect("it runs");
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat()));
    }
}
