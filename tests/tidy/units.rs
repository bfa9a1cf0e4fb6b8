//! Checks the units in conf/systemd.

use crate::{assert_none, files, name, read, root};
use baton_tests::process::binary;
use baton_tests::skipped;
use std::path::Path;
use std::process::Command;

/// The units are checked as they are delivered, except that the programs are those that were just built.
#[test]
fn systemd_accepts_every_unit() {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        return skipped("there is no systemd-analyze to check conf/systemd");
    }
    let folder = tempfile::tempdir().expect("temporary folder");
    let units =
        [files(&root().join("conf/systemd"), ".service"), files(&root().join("conf/systemd"), ".socket")].concat();
    assert_eq!(units.len(), 5, "{units:?}");
    let mut command = Command::new("systemd-analyze");
    command.arg("verify");
    for unit in &units {
        let mut text = read(unit);
        for program in ["mqbroker", "mqcontroller", "mqnamesrv", "mqproxy"] {
            text = text.replace(&format!("/usr/local/bin/{program} "), &format!("{} ", binary(program).display()));
        }
        assert!(!text.contains("/usr/local/bin"), "{}: starts a program that is not one of ours", name(unit));
        let copy = folder.path().join(unit.file_name().expect("a file"));
        std::fs::write(&copy, text).expect("a copy");
        command.arg(copy);
    }
    let verified = command.output().expect("systemd-analyze runs");
    let said = String::from_utf8_lossy(&verified.stderr);
    // systemd also reports errors in the machine's own units, which do not count.
    let ours =
        said.lines().filter(|line| units.iter().any(|it| line.contains(&*it.file_name().unwrap().to_string_lossy())));
    assert_none(ours.map(str::to_owned).collect());
    assert!(verified.status.success(), "{said}");
}

/// `updateBrokerConfig` and its like replace the file, and keep the old one beside it. A proxy saves nothing.
#[test]
fn each_service_may_write_the_folder_of_its_configuration() {
    let units = files(&root().join("conf/systemd"), ".service");
    for unit in units.into_iter().filter(|unit| !unit.ends_with("mqproxy.service")) {
        let text = read(&unit);
        let values = |key: &'static str| text.lines().filter_map(move |it| it.strip_prefix(key));
        let file = values("ExecStart=").find_map(|it| it.split(" -c ").nth(1)).expect("a configuration file");
        let is_writable = values("ReadWritePaths=").any(|it| Path::new(file).parent() == Some(it.as_ref()));
        assert!(is_writable, "{}: {file}", name(&unit));
    }
}
