//! The folder of a host's files: /etc/baton for systemd, or one of the user's. No file in it is ever replaced, except
//! the package's untouched ones.

use super::files::{self, File, Paths};
use super::host::Host;
use super::token::{Cluster, Token};
use anyhow::{Context, anyhow, ensure};
use node::access::Keys;
use node::atomic_file::{self, Readers};
use node::tls::Authority;
use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

/// Says which cluster the folder belongs to. It is written first, so that an interrupted set-up goes on.
const TOKEN: &str = "token";
const PACKAGED: [&str; 3] = [
    include_str!("../../../dist/deb/namesrv.conf"),
    include_str!("../../../dist/deb/broker.conf"),
    include_str!("../../../dist/deb/proxy.conf"),
];

pub struct Folder {
    pub paths: Paths,
    is_for_systemd: bool,
}

impl Folder {
    pub fn new(dir: Option<&Path>) -> anyhow::Result<Folder> {
        let Some(dir) = dir else {
            let instead = "or write into a folder with --dir, and start that with `baton run`";
            ensure!(Path::new("/run/systemd/system").is_dir(), "this host needs systemd, {instead}");
            ensure!(rustix::process::geteuid().is_root(), "run this as root, {instead}");
            let paths = Paths { files: "/etc/baton".into(), data: "/var/lib/baton".into() };
            return Ok(Folder { paths, is_for_systemd: true });
        };
        let files = std::path::absolute(dir).context("--dir")?;
        let is_plain = |text: &str| !text.contains(|it: char| it.is_control() || r"\#$".contains(it));
        ensure!(files.to_str().is_some_and(is_plain), "--dir {files:?}: want a path without \\, # and $");
        Ok(Folder { paths: Paths { data: files.join("data"), files }, is_for_systemd: false })
    }

    fn read(&self, name: &str) -> anyhow::Result<Option<String>> {
        let path = self.paths.files.join(name);
        match node::text_file::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).with_context(|| path.display().to_string()),
        }
    }

    /// The token with which this folder was set up, with the present secret.
    pub fn token(&self) -> anyhow::Result<Option<Token>> {
        let Some(text) = self.read(TOKEN)? else { return Ok(None) };
        let mut token: Token = text.parse().with_context(|| self.paths.files.join(TOKEN).display().to_string())?;
        if let Some((keys, text)) = token.for_servers.as_mut().zip(self.read(files::SECRET)?) {
            let present: Keys = text.parse().context("the file `secret`")?;
            ensure!(present.other.is_none(), "the secret is being changed: finish that with `baton rotate-secret`");
            keys.secret = present.current;
        }
        Ok(Some(token))
    }

    pub fn own_authority(&self) -> anyhow::Result<Authority> {
        let path = self.paths.files.join(files::AUTHORITY);
        Ok(if path.exists() { Authority::read(&path)? } else { Authority::generate()? })
    }

    pub fn taken(&self, cluster: &Cluster) -> anyhow::Error {
        let (files, data, hosts) = (self.paths.files.display(), self.paths.data.display(), Host::list(&cluster.hosts));
        anyhow!(
            "{files} is set up already, for another cluster or in another role ({hosts}). Nothing was changed. To \
             begin anew, stop the servers and move {files} and {data} away"
        )
    }

    pub fn write(&self, token: &Token, files: &[File]) -> anyhow::Result<()> {
        let is_new = self.read(TOKEN)?.is_none();
        let mut missing = Vec::new();
        for file in files {
            let is_missing = self.read(file.name)?.is_none_or(|text| PACKAGED.contains(&&*text));
            let path = self.paths.files.join(file.name);
            ensure!(is_missing || !is_new, "{} is another set-up's: move it away. Nothing was changed", path.display());
            missing.extend(is_missing.then_some(file));
        }
        let has_data = token.is_for_servers() && fs::read_dir(&self.paths.data).is_ok_and(|mut it| it.any(is_data));
        let data = self.paths.data.display();
        ensure!(!is_new || !has_data, "{data} has another set-up's data: move it away. Nothing was changed");

        let token_file = File { name: TOKEN, text: format!("{token}\n"), is_public: false };
        let folder = &self.paths.files;
        DirBuilder::new().recursive(true).mode(0o755).create(folder).with_context(|| folder.display().to_string())?;
        for File { name, text, is_public } in is_new.then_some(&token_file).into_iter().chain(missing) {
            let (path, readers) = (folder.join(name), Readers::Mode(if *is_public { 0o644 } else { 0o600 }));
            atomic_file::replace(&path, text.as_bytes(), readers).with_context(|| path.display().to_string())?;
        }
        if self.is_for_systemd {
            // Applications read `ca.pem`. Each file with a secret is closed by itself.
            if !token.is_for_servers() {
                fs::set_permissions(folder, Permissions::from_mode(0o755))?;
            }
            run(Command::new("chown").args(["-R", "-h", "baton:"]).arg(folder))?;
        }
        Ok(())
    }

    /// Returns what to tell the user.
    pub fn start(&self, units: &[&str]) -> anyhow::Result<String> {
        let folder = self.paths.files.display();
        if self.is_for_systemd {
            run(Command::new("systemctl").args(["enable", "--now"]).args(units))?;
            return Ok(format!("{} started, with the files in {folder}.", units.join(" and ")));
        }
        Ok(format!(
            "The files are in {folder}. Start this host, and give the tools its profile:\n\n  \
             baton run --dir {folder}\n  export BATON_PROFILE={folder}/{}",
            files::PROFILE
        ))
    }
}

/// A new disk has `lost+found`, and a home folder has hidden files.
fn is_data(entry: std::io::Result<fs::DirEntry>) -> bool {
    entry.is_ok_and(|it| it.file_name() != "lost+found" && !it.file_name().as_encoded_bytes().starts_with(b"."))
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} has failed. Install Baton's package (INSTALL.md), and run this again");
    Ok(())
}
