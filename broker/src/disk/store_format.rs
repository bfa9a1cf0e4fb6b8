//! The file `format`: the newest of Baton's formats in which a store may have been written.
//!
//! RocketMQ's stores have no such file.

use anyhow::Context;
use catalog::json_file::{self, FileError};
use proto::release::{FormatVersion, LOWEST_VERSION, Release};
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "format";

/// Fails if this program does not know the store's format. Call this before anything is written there.
pub fn check(root: &Path) -> anyhow::Result<()> {
    let Some(format) = read(root)? else { return Ok(()) };
    Release::own().check(format).with_context(|| root.join(FILE).display().to_string())
}

/// Notes that this program writes the store.
pub fn mark(root: &Path) {
    // A broker with a full disk has to start. Its next start tries again.
    let _noted = raise(root, LOWEST_VERSION);
}

/// Keeps the releases before `format` away from the store. Call this before anything is written in that format.
pub fn raise(root: &Path, format: FormatVersion) -> Result<(), FileError> {
    if read(root).is_ok_and(|marked| marked >= Some(format)) {
        return Ok(());
    }
    json_file::write(&root.join(FILE), format!("{format}\n").as_bytes())
}

fn read(root: &Path) -> anyhow::Result<Option<FormatVersion>> {
    let path = root.join(FILE);
    let text = match std::fs::read_to_string(&path) {
        // Opening the store says best what is wrong with its folder.
        Err(error) if error.kind() == ErrorKind::NotFound || !path.is_file() => return Ok(None),
        text => text.with_context(|| format!("{}: cannot read", path.display()))?,
    };
    let format = text.trim().parse().ok().with_context(|| {
        format!("{}: want the number of a format; if no newer release has run here, delete the file", path.display())
    })?;
    Ok(Some(format))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::release::NEWEST_FORMAT;

    #[test]
    fn a_start_does_not_lower_the_mark() {
        let root = tempfile::tempdir().expect("temp dir");
        mark(root.path());
        raise(root.path(), NEWEST_FORMAT).expect("written");
        mark(root.path());
        assert_eq!(read(root.path()).expect("readable"), Some(NEWEST_FORMAT));
    }

    #[test]
    fn a_store_of_a_later_release_is_refused_with_both_numbers() {
        let root = tempfile::tempdir().expect("temp dir");
        check(root.path()).expect("an unmarked store");
        mark(root.path());
        assert_eq!(read(root.path()).expect("readable"), Some(LOWEST_VERSION));
        check(root.path()).expect("its own store");
        for (text, words) in [("99\n", "format 99 is in use, which this program (build"), ("", "want the number")] {
            std::fs::write(root.path().join(FILE), text).expect("written");
            let why = format!("{:#}", check(root.path()).expect_err(text));
            assert!(why.contains("/format: ") && why.contains(words), "{why}");
        }
    }
}
