//! Reads and writes the file of key-value settings.

use crate::kv::KvConfig;
use anyhow::Context;
use node::atomic_file::{self, Readers};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Reads the key-value settings. Without the file there are none yet. An unreadable file is an error, because the next
/// change would overwrite what operators have put there.
pub(crate) fn load_kv(path: &Path) -> anyhow::Result<KvConfig> {
    let text = match node::text_file::read_bytes(path) {
        Ok(text) => text,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(KvConfig::default()),
        Err(e) => {
            return Err(e)
                .with_context(|| format!("{}: cannot read; check kvConfigPath and its permissions", path.display()));
        }
    };
    if text.is_empty() {
        return Ok(KvConfig::default());
    }
    proto::json::from_slice(&text).map_err(|e| {
        anyhow::anyhow!("{}: not a kvConfig.json: {e}; restore it from {0}.bak or move it away", path.display())
    })
}

/// Writes the key-value settings. `known` is what this process has read from the file, or written to it, last. Fails if
/// another process has put other settings there since, because they would be lost. Two nameservers of one machine have
/// the same file by default.
pub(crate) fn save_kv(path: &Path, known: &KvConfig, new: &KvConfig) -> io::Result<()> {
    let there = load_kv(path).map_err(|error| io::Error::other(format!("{error:#}")))?;
    if ![known, new, &KvConfig::default()].contains(&&there) {
        let why = "another process has changed it; give each nameserver its own `kvConfigPath`, or start this one \
                   again to read the file";
        return Err(io::Error::other(why));
    }
    atomic_file::replace_with_backup(path, &proto::json::to_vec(new), Readers::OwnerOnly)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_saved_file_is_loaded_and_its_predecessor_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kvConfig.json");
        assert_eq!(load_kv(&path).unwrap(), KvConfig::default());
        let mut known = KvConfig::default();
        for value in ["1", "2"] {
            let mut kv = known.clone();
            kv.put("NS", "k", Some(value.into()));
            save_kv(&path, &known, &kv).unwrap();
            known = kv;
        }
        assert_eq!(load_kv(&path).unwrap().get("NS", "k"), Some("2"));
        assert_eq!(load_kv(&dir.path().join("kvConfig.json.bak")).unwrap().get("NS", "k"), Some("1"));
        fs::write(&path, [b"\xef\xbb\xbf".to_vec(), fs::read(&path).unwrap()].concat()).unwrap();
        assert_eq!(load_kv(&path).unwrap(), known, "an editor may add a byte order mark");
    }

    #[test]
    fn a_damaged_file_is_an_error_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kvConfig.json");
        fs::write(&path, "{\"configTable\":").unwrap();
        let error = load_kv(&path).unwrap_err().to_string();
        assert!(error.contains(&path.display().to_string()) && error.contains("restore it"), "{error}");
    }
}
