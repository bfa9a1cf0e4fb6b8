//! Explains why a server may not write its folder. In a container that is mostly a volume of root's.

use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Fails if this user may neither write nor create `folder`. Other faults are left to those who use it.
pub fn check(folder: &Path) -> anyhow::Result<()> {
    let Some((nearest, found)) = folder.ancestors().find_map(|it| Some((it, it.metadata().ok()?))) else {
        return Ok(());
    };
    let (user, group, folder) = (geteuid().as_raw(), getegid().as_raw(), folder.display());
    anyhow::ensure!(
        accessat(CWD, nearest, Access::WRITE_OK, AtFlags::EACCESS) != Err(Errno::ACCESS),
        "{}: Permission denied: it belongs to user {}, and this server runs as user {user}. As root, run \
         `mkdir -p {folder} && chown -R {user}:{group} {folder}`; for a container do that with the folder on its host, \
         and give a pod `fsGroup: {group}`",
        nearest.display(),
        found.uid()
    );
    Ok(())
}
