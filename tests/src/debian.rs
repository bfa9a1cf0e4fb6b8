//! Fetches programs of Debian's into the user's cache. That needs no root, changes no system and starts no service.

use crate::java::{cached, succeeds};
use crate::{loudly, skipped};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Runs Chromium without a window. `None`, after a warning, if this machine cannot have it.
pub fn chromium() -> Option<Command> {
    static FOUND: OnceLock<Result<Program, String>> = OnceLock::new();
    let download: &[&str] = &["install", "--download-only", "--no-install-recommends", "chromium-headless-shell"];
    let found = FOUND.get_or_init(|| find("chromium", "usr/lib/chromium/chromium-headless-shell", &[download]));
    command(found, "the console was not looked at")
}

/// Runs Prometheus' tool for rules. `None`, after a warning, if this machine cannot have it.
pub fn promtool() -> Option<Command> {
    static FOUND: OnceLock<Result<Program, String>> = OnceLock::new();
    // Up to Debian 12 it is in the server's package.
    let downloads: [&[&str]; 2] = [&["download", "promtool"], &["download", "prometheus"]];
    command(FOUND.get_or_init(|| find("promtool", "usr/bin/promtool", &downloads)), "the alerts were not tried")
}

/// Runs Prometheus. `None`, after a warning, if this machine cannot have it.
pub fn prometheus() -> Option<Command> {
    command(&find("prometheus", "usr/bin/prometheus", &[&["download", "prometheus"]]), "the board was not tried")
}

/// Runs the linter of shell scripts. `None`, after a warning, if this machine cannot have it.
pub fn shellcheck() -> Option<Command> {
    command(&find("shellcheck", "usr/bin/shellcheck", &[&["download", "shellcheck"]]), "no shell script was checked")
}

/// Runs strace. `None`, after a warning, if this machine cannot have it.
pub fn strace() -> Option<Command> {
    let download: &[&str] = &["install", "--download-only", "--no-install-recommends", "strace"];
    command(&find("strace", "usr/bin/strace", &[download]), "no server ran under its unit's filter")
}

/// Runs systemd's tool for units. `None`, after a warning, if this machine cannot have it.
pub fn systemd_analyze() -> Option<Command> {
    static FOUND: OnceLock<Result<Program, String>> = OnceLock::new();
    let download: &[&str] = &["install", "--download-only", "--no-install-recommends", "systemd"];
    let found = FOUND.get_or_init(|| find("systemd-analyze", "usr/bin/systemd-analyze", &[download]));
    command(found, "no server ran under its unit's filter")
}

/// Runs nginx. `None`, after a warning, if this machine cannot have it.
pub fn nginx() -> Option<Command> {
    command(&find_server("nginx"), "no client came through nginx")
}

/// Runs HAProxy. `None`, after a warning, if this machine cannot have it.
pub fn haproxy() -> Option<Command> {
    command(&find_server("haproxy"), "no client came through HAProxy")
}

/// Runs keepalived. `None`, after a warning, if this machine cannot have it.
pub fn keepalived() -> Option<Command> {
    command(&find_server("keepalived"), "no address was moved by keepalived")
}

fn find_server(name: &str) -> Result<Program, String> {
    let download: &[&str] = &["install", "--download-only", "--no-install-recommends", name];
    find_by("-v", name, &format!("usr/sbin/{name}"), &[download])
}

struct Program {
    file: PathBuf,
    /// The search path for the libraries that it needs and the system lacks.
    libraries: Option<String>,
}

impl Program {
    fn command(&self) -> Command {
        let mut command = Command::new(&self.file);
        command.envs(self.libraries.iter().map(|it| ("LD_LIBRARY_PATH", it)));
        command
    }

    fn if_it_runs(self, version_option: &str) -> Result<Program, String> {
        succeeds(self.command().arg(version_option)).map(|()| self)
    }
}

fn command(found: &Result<Program, String>, consequence: &str) -> Option<Command> {
    found.as_ref().inspect_err(|why| skipped(&format!("{consequence}: {why}"))).ok().map(Program::command)
}

/// The installed program `name`, or else `file` in the packages of the first of these `apt-get` commands that works.
fn find(name: &str, file: &str, downloads: &[&[&str]]) -> Result<Program, String> {
    find_by("--version", name, file, downloads)
}

fn find_by(version_option: &str, name: &str, file: &str, downloads: &[&[&str]]) -> Result<Program, String> {
    let installed = |file: PathBuf| Program { file, libraries: None }.if_it_runs(version_option);
    // apt-get downloads nothing for a package that is installed.
    installed(name.into()).or_else(|_| installed(Path::new("/").join(file))).or_else(|_| {
        let root = cached(&format!("debian-{name}"), |root| {
            loudly(&format!("fetching {name} with apt-get"));
            unpack(downloads, root)
        })?;
        let folder = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
        let libraries = root.join("usr").join(&folder);
        // PulseAudio and systemd look for their own libraries at fixed places.
        let libraries = format!("{0}:{0}/pulseaudio:{0}/systemd:{1}", libraries.display(), root.join(folder).display());
        let fetched = Program { file: root.join(file), libraries: Some(libraries) };
        fetched.if_it_runs(version_option).map_err(|why| format!("{why}; delete {} to fetch it again", root.display()))
    })
}

fn unpack(downloads: &[&[&str]], root: &Path) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("no room for packages: {error}");
    let work = tempfile::tempdir().map_err(failed)?;
    let (lists, packages) = (work.path().join("lists"), work.path().join("archives"));
    for folder in [&lists, &packages] {
        std::fs::create_dir_all(folder.join("partial")).map_err(failed)?;
    }
    let apt_get = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["-qq", "-o", "Debug::NoLocking=true"]).current_dir(&packages);
        command.arg(format!("-oDir::State::Lists={}", lists.display()));
        succeeds(command.arg(format!("-oDir::Cache={}", work.path().display())).args(arguments))
    };
    apt_get(&["update"])?;
    let failures: Vec<_> = downloads.iter().map_while(|it| apt_get(it).err()).collect();
    if failures.len() == downloads.len() {
        return Err(failures.join("\n"));
    }
    let files = std::fs::read_dir(&packages).map_err(failed)?.flatten().map(|it| it.path());
    let mut files = files.filter(|it| it.extension().is_some_and(|it| it == "deb"));
    files.try_for_each(|it| succeeds(Command::new("dpkg-deb").arg("--extract").arg(it).arg(root)))
}
