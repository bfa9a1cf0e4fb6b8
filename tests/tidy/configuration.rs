//! Checks that each program accepts its files in conf/ without a warning, and that docs/DEPLOYMENT.md names files that
//! exist.

use crate::{assert_none, files, name, read, root};
use baton_tests::process::binary;
use std::path::Path;
use std::process::Command;

#[test]
fn every_file_in_conf_loads_without_a_warning() {
    // RocketMQ names the files of brokers with fixed roles `.properties`.
    let all = [files(&root().join("conf"), ".conf"), files(&root().join("conf"), ".properties")].concat();
    assert!(!all.is_empty(), "conf/ has files");
    assert_none(all.iter().filter_map(|it| complaint(it)).collect());
}

/// The first line of such a table names the folder, and each other line the files for a machine.
#[test]
fn the_files_to_copy_exist() {
    let (mut folder, mut named) = (None, Vec::new());
    for line in read(&root().join("docs/DEPLOYMENT.md")).lines() {
        if let Some((_, rest)) = line.split_once(" from `conf/") {
            folder = rest.split('`').next().map(|it| root().join("conf").join(it));
        } else if !line.starts_with('|') {
            folder = None;
        } else if let Some(folder) = &folder {
            named.extend(line.split('`').skip(1).step_by(2).map(|it| folder.join(it)));
        }
    }
    assert!(named.len() > 10, "{named:?}");
    assert_none(named.into_iter().filter(|it| !it.is_file()).map(|it| name(&it)).collect());
}

/// Loads the file with its program, which then stops (`-p`). Returns what the program complains about.
fn complaint(path: &Path) -> Option<String> {
    let file = path.file_name().and_then(|it| it.to_str()).unwrap_or_default();
    let programs =
        [("controller", "mqcontroller"), ("namesrv", "mqnamesrv"), ("broker", "mqbroker"), ("proxy", "mqproxy")];
    let Some((_, program)) = programs.iter().find(|it| file.starts_with(it.0)) else {
        return Some(format!("{}: named after no program", name(path)));
    };
    let home = tempfile::tempdir().expect("temporary folder");
    let mut command = Command::new(binary(program));
    command.arg("-c").arg(path).arg("-p").current_dir(&home).env("HOME", home.path());
    command.env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME");
    let run = command.output().expect("runs");
    let said = String::from_utf8_lossy(&run.stderr);
    let complained = !run.status.success() || said.contains("unknown key") || said.contains("no effect");
    complained.then(|| format!("{}: {}\n{said}", name(path), run.status))
}
