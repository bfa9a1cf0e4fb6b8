//! A small disk for one process: a tmpfs in a mount namespace of its own. Nothing stays mounted if the test is killed.

use crate::skipped;
use std::path::Path;
use std::process::Command;

/// Returns a function that runs a program with a disk of this size, such as `40m`, at `folder`. `None` if this machine
/// gives no mount namespace.
pub fn on_small_disk(size: &'static str, folder: &Path) -> Option<impl Fn(&Path) -> Command + use<>> {
    let works = |way: &&[&str]| {
        let probe =
            Command::new("unshare").args(*way).args(["sh", "-c", "mount -t tmpfs -o size=1m tmpfs /mnt"]).output();
        probe.is_ok_and(|it| it.status.success())
    };
    let ways: [&[&str]; 2] = [&["--mount"], &["--user", "--map-root-user", "--mount"]];
    let Some(way) = ways.into_iter().find(works) else {
        skipped("no mount namespace can be had here, so no small disk: a full disk was not tried");
        return None;
    };
    std::fs::create_dir_all(folder).expect("folder of the small disk");
    let folder = folder.to_owned();
    Some(move |program: &Path| {
        let script = "mount -t tmpfs -o size=\"$1\" tmpfs \"$2\" && shift 2 && exec \"$@\"";
        let mut command = Command::new("unshare");
        command.args(way).args(["sh", "-c", script, "sh", size]).arg(&folder).arg(program);
        command
    })
}
