//! Lints the scripts that make the packages, are in them, or test them.

use crate::{files, root};
use baton_tests::{debian, sdk};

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
fn the_tests_of_the_packages_pass_ruff_and_mypy() {
    let folder = root().join("tests/dist");
    sdk::lint_python_files(&folder.join("pyproject.toml"), &files(&folder, ".py")).unwrap_or_else(|it| panic!("{it}"));
}
