//! Checks the two promises of docs/UPGRADING.md: what the last release has offered works, and stored data opens.
//!
//! `releases/` has what each release has written, and what the last one has offered. `make release-fixtures` adds a
//! folder to it.

mod api;
mod names;
mod record;
mod rolling;
mod stored;
mod version;

use baton_tests::cluster::Node;
use proto::release::{NEWEST_FORMAT, OLDEST_FORMAT};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The programs of today or of a release, and their source.
#[derive(Clone)]
struct Programs {
    folder: PathBuf,
    source: PathBuf,
}

impl Programs {
    fn today() -> Programs {
        let folder = baton_tests::process::binary("mqadmin").with_file_name("");
        Programs { folder, source: Path::new(env!("CARGO_MANIFEST_DIR")).join("..") }
    }

    /// The release that `build-release.sh` has built.
    fn released() -> Programs {
        let built = PathBuf::from(std::env::var_os("BATON_RELEASE").expect("run this with `make upgrade`"));
        Programs { folder: built.join("bin"), source: built.join("source") }
    }

    /// The newest format that these programs know.
    fn format(&self) -> u32 {
        let source = std::fs::read_to_string(self.source.join("proto/src/release.rs")).expect("the source");
        let line = source.lines().find_map(|line| line.strip_prefix("pub const NEWEST_FORMAT: FormatVersion = "));
        line.and_then(|number| number.trim_end_matches(';').parse().ok()).expect("the newest format")
    }

    /// Makes a node run these programs from its next start on.
    fn install(&self, node: &mut Node) {
        let name = ["controller", "namesrv", "broker"].into_iter().find(|it| node.name.starts_with(it));
        let program = self.folder.join(format!("mq{}", name.expect("a server")));
        let on_host = node.on_host();
        node.run_with(move || on_host(&program));
    }

    /// Runs a command line, and returns all that it prints. Panics if it fails.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        let (succeeded, said) = self.try_run(line, None);
        assert!(succeeded, "{line}: {said}");
        said
    }

    /// `home` has the operator's `conf/tools.yml`.
    fn try_run(&self, line: &str, home: Option<&Path>) -> (bool, String) {
        let mut words = line.split(' ');
        let mut command = Command::new(self.folder.join(words.next().expect("a program")));
        command.args(words).env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME");
        let output = command.envs(home.map(|it| ("ROCKETMQ_HOME", it))).output().expect(line);
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }
}

/// The folder with what the release of this format has written.
fn fixtures(format: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("upgrade/releases/format-{format}"))
}

/// The formats of all releases. Each needs its fixtures, and only today's format may be unreleased.
fn released_formats() -> impl Iterator<Item = u32> {
    (OLDEST_FORMAT..=NEWEST_FORMAT).filter(|format| *format < NEWEST_FORMAT || fixtures(*format).exists())
}

#[track_caller]
fn shell(folder: &Path, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(folder).status().expect("a shell");
    assert!(status.success(), "{script}");
}
