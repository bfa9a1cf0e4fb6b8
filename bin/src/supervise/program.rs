//! Finds the path by which this program was started. An upgrade may point a link in that path to another version, and
//! the next child is to run that one. The kernel only tells the path with all links resolved.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

pub fn path() -> io::Result<PathBuf> {
    let (name, running) = (env::args_os().next().unwrap_or_default(), env::current_exe()?);
    // A shell's `PWD` still has the links that lead to the working directory.
    let folders: Vec<_> = env::var_os("PWD").map(PathBuf::from).into_iter().chain(env::current_dir()).collect();
    let search_path = env::var_os("PATH").unwrap_or_default();
    Ok(as_started(name.as_ref(), &search_path, &folders, &running).unwrap_or(running))
}

/// Looks `name` up as a shell does. A parent may pass any name, so only a path that leads to the `running` file counts.
fn as_started(name: &Path, search_path: &OsStr, folders: &[PathBuf], running: &Path) -> Option<PathBuf> {
    let paths: Vec<_> = match name.components().count() {
        1 => env::split_paths(search_path).map(|it| it.join(name)).collect(),
        _ => vec![name.to_owned()],
    };
    let running = running.canonicalize().ok()?;
    let mut absolute = paths.iter().flat_map(|path| folders.iter().map(move |it| it.join(path)));
    absolute.find(|it| it.canonicalize().is_ok_and(|it| it == running))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_links_in_the_path_are_kept() {
        let root = tempfile::tempdir().unwrap();
        let (running, current) = (root.path().join("v1/mqbroker"), root.path().join("current"));
        std::fs::create_dir(root.path().join("v1")).unwrap();
        std::fs::write(&running, "").unwrap();
        std::os::unix::fs::symlink("v1", &current).unwrap();
        let (linked, search_path) = (current.join("mqbroker"), format!("/nowhere:{}", current.display()));
        let found = |name: &Path, folder: &Path| as_started(name, search_path.as_ref(), &[folder.to_owned()], &running);
        for (name, folder) in [
            (&*linked, Path::new("/")),
            ("mqbroker".as_ref(), Path::new("/")),
            ("current/mqbroker".as_ref(), root.path()),
            ("./mqbroker".as_ref(), &current),
        ] {
            assert_eq!(found(name, folder).as_ref(), Some(&linked), "{name:?} in {folder:?}");
        }
        assert_eq!(found("/bin/sh".as_ref(), root.path()), None);
    }
}
