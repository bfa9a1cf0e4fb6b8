//! The folder of a host's files: /etc/baton for systemd, or one of the user's. No file in it is ever replaced, except
//! the package's untouched ones and an outdated secret.

use super::files::{self, File, Paths};
use super::host::Host;
use super::token::{Cluster, Token};
use anyhow::{Context, anyhow, ensure};
use node::access::{Keys, Secret, Step};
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
    include_str!("../../deb/namesrv.conf"),
    include_str!("../../deb/broker.conf"),
    include_str!("../../deb/proxy.conf"),
];

const MOVE_DATA: &str =
    "Stop the servers and move it away. Its messages return only if this cluster's other hosts have them";

/// What became of a host's files.
pub struct Written {
    is_anything: bool,
    /// Configurations that were there, and differ from the ones that would have been written.
    pub kept: Vec<&'static str>,
}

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

    /// The token with which this folder was set up. Its credentials are those of the present files.
    pub fn token(&self) -> anyhow::Result<Option<Token>> {
        let Some(text) = self.read(TOKEN)? else { return Ok(None) };
        let mut token: Token = text.parse().with_context(|| self.paths.files.join(TOKEN).display().to_string())?;
        let Token { cluster, for_servers: Some(keys) } = &mut token else { return Ok(Some(token)) };
        if let Some(text) = self.read(files::SECRET)? {
            keys.secret = text.parse::<Keys>().context("the file `secret`")?.current;
        }
        if self.read(files::AUTHORITY)?.is_some() {
            let Authority { certificate, key } = self.own_authority()?;
            (cluster.certificate, keys.authority_key) = (certificate, key);
        }
        let broker = self.read(files::BROKER)?.unwrap_or_default();
        let broker = node::properties::parse::<broker::Config>(files::BROKER, &broker)?.config;
        // That fails if the secret's file is lost, which the old token then brings back.
        for user in broker.init_users().unwrap_or_default() {
            match (user.username.as_deref(), user.password) {
                (Some("admin"), Some(password)) => keys.admin_password = password,
                (Some("proxy"), Some(password)) => cluster.proxy_password = password,
                _ => {}
            }
        }
        Ok(Some(token))
    }

    /// Running servers follow the file.
    pub fn replace_secret(&self, new: &str) -> anyhow::Result<()> {
        let path = self.paths.files.join(files::SECRET);
        if !path.exists() {
            return Ok(());
        }
        let secret = Secret::from_file(Secret::USUAL_NAME, &path)?;
        [Step::Accept, Step::Use, Step::Retire].into_iter().try_for_each(|step| secret.change(step, new))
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

    pub fn write(&self, token: &Token, files: &[File]) -> anyhow::Result<Written> {
        let is_new = self.read(TOKEN)?.is_none();
        let (mut missing, mut kept) = (Vec::new(), Vec::new());
        for file in files {
            let present = self.read(file.name)?.filter(|text| !PACKAGED.contains(&&**text));
            let is_missing = present.is_none();
            let differs = file.name.ends_with(".conf") && present.is_some_and(|text| text != file.text);
            kept.extend(differs.then_some(file.name));
            let path = self.paths.files.join(file.name);
            ensure!(is_missing || !is_new, "{} is another set-up's: move it away. Nothing was changed", path.display());
            missing.extend(is_missing.then_some(file));
        }
        let has_data = token.is_for_servers() && fs::read_dir(&self.paths.data).is_ok_and(|mut it| it.any(is_data));
        let data = self.paths.data.display();
        ensure!(!is_new || !has_data, "{data} has data of an earlier set-up. Nothing was changed. {MOVE_DATA}");
        let written = Written { is_anything: !missing.is_empty(), kept };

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
        Ok(written)
    }

    /// Returns what to tell the user.
    pub fn start(&self, units: &[&str], written: &Written) -> anyhow::Result<String> {
        let folder = self.paths.files.display();
        if self.is_for_systemd {
            // A server may be running with the package's file.
            if written.is_anything {
                run(Command::new("systemctl").arg("try-restart").args(units))?;
            }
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
