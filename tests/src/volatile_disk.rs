//! A disk that can lose its power: ext4 on a loop device.
//!
//! A cut shuts the file system down without a flush, as xfstests do, and mounts it again. So the kernel itself drops
//! what no sync has covered: written and mapped pages, and the names of files.

use crate::{TIMEOUT, skipped, wait_until};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The image is sparse. This is room for some hours of `make chaos`.
const SIZE: u64 = 16 << 30;
const EXT4_IOC_SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);
const EXT4_GOING_FLAGS_NOLOGFLUSH: u32 = 2;
/// Without `noauto_da_alloc` ext4 would sync a renamed file for a program that has forgotten it.
const MOUNT_OPTIONS: &str = "loop,noinit_itable,noauto_da_alloc";

pub struct VolatileDisk {
    image: PathBuf,
    folder: PathBuf,
    /// Unmounts the disk when its input ends, so also after a test that is killed.
    janitor: Child,
}

impl VolatileDisk {
    /// Mounts an empty disk at `folder`. Returns `None`, after a warning, if the machine does not allow that.
    pub fn at(folder: &Path) -> Option<VolatileDisk> {
        let mut janitor = Command::new("sh");
        janitor.args(["-c", "read -r _; umount --lazy \"$1\"", "sh"]).arg(folder).process_group(0);
        let janitor = janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let (image, janitor) = (folder.with_extension("ext4"), janitor.expect("a shell"));
        let disk = VolatileDisk { image, folder: folder.to_owned(), janitor };
        let skip = |why| skipped(&format!("no loop device can be mounted here, so no power was cut: {why}"));
        disk.format().map_err(skip).ok().map(|()| disk)
    }

    /// Loses what is not synced. The processes that use the disk must have ended.
    #[track_caller]
    pub fn cut_power(&self) {
        let root = File::open(&self.folder).expect("the disk is mounted");
        // SAFETY: this request reads one `u32`.
        let shutdown = unsafe { ioctl(&root, Setter::<EXT4_IOC_SHUTDOWN, u32>::new(EXT4_GOING_FLAGS_NOLOGFLUSH)) };
        shutdown.expect("ext4 shuts down");
        drop(root);
        self.unmount();
        self.mount().expect("the disk is mounted again");
    }

    /// Replaces the disk by an empty one.
    #[track_caller]
    pub fn wipe(&self) {
        self.unmount();
        self.format().expect("an empty disk");
    }

    /// Keeps a cut from undoing what the test itself has changed.
    #[track_caller]
    pub fn sync(&self) {
        rustix::fs::syncfs(File::open(&self.folder).expect("the disk is mounted")).expect("the disk works");
    }

    fn format(&self) -> Result<(), String> {
        File::create(&self.image).and_then(|it| it.set_len(SIZE)).map_err(|error| error.to_string())?;
        let options = ["-q", "-T", "big", "-J", "size=16", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1"];
        run(Command::new("mkfs.ext4").args(options).arg(&self.image))?;
        self.mount()?;
        std::fs::remove_dir(self.folder.join("lost+found")).map_err(|error| error.to_string())?;
        self.sync();
        Ok(())
    }

    fn mount(&self) -> Result<(), String> {
        std::fs::create_dir_all(&self.folder).map_err(|error| error.to_string())?;
        run(Command::new("mount").args(["-t", "ext4", "-o", MOUNT_OPTIONS]).arg(&self.image).arg(&self.folder))
            .map(drop)
    }

    #[track_caller]
    fn unmount(&self) {
        run(Command::new("umount").arg("--lazy").arg(&self.folder)).expect("the disk is mounted");
        // This also ends the copies of the mount that other mount namespaces have taken.
        std::fs::remove_dir(&self.folder).expect("an empty mount point");
        wait_until("the kernel lets go of the disk", TIMEOUT, || {
            run(Command::new("losetup").arg("--associated").arg(&self.image)).is_ok_and(|it| it.is_empty())
        });
    }
}

impl Drop for VolatileDisk {
    fn drop(&mut self) {
        // This closes its input first.
        let _ended = self.janitor.wait();
    }
}

/// Returns the output, or what has gone wrong.
fn run(command: &mut Command) -> Result<Vec<u8>, String> {
    match command.output() {
        Ok(output) if output.status.success() => Ok(output.stdout),
        Ok(output) => Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr))),
        Err(error) => Err(format!("{command:?}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_cut_keeps_what_is_synced_and_nothing_else() {
        let root = tempfile::tempdir().expect("a folder");
        let folder = root.path().join("store");
        let Some(disk) = VolatileDisk::at(&folder) else { return };
        let mut file = File::create(folder.join("file")).expect("a file");
        file.write_all(b"synced").and_then(|()| file.sync_all()).expect("written");
        file.write_all(b", and not").expect("written");
        drop(file);
        disk.cut_power();
        assert_eq!(std::fs::read_to_string(folder.join("file")).expect("the file"), "synced");
        disk.wipe();
        assert_eq!(std::fs::read_dir(&folder).expect("the disk").count(), 0);
    }
}
