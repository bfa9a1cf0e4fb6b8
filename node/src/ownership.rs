//! Who may read and write a server's files.

use rustix::fs::{Access, AtFlags, CWD, Mode, accessat, chmod};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid, umask};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// From now on only its owner may read what this process creates.
pub fn keep_new_files_private() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Takes the rights of others from a folder that an earlier release has made. Its group keeps them, because
/// Kubernetes' `fsGroup` needs that. A shared folder such as /tmp stays as it is.
pub fn close_to_others(folder: &Path) {
    let Ok(mode) = folder.metadata().map(|it| Mode::from_raw_mode(it.mode() as _)) else { return };
    if mode.intersects(Mode::RWXO)
        && !mode.contains(Mode::SVTX)
        && let Err(error) = chmod(folder, mode - Mode::RWXO)
    {
        tracing::warn!(folder = %folder.display(), %error, "every user can read this folder: run `chmod o-rwx` on it");
    }
}

/// Explains why a server may not write its folder. In a container that is mostly a volume of root's.
///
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
