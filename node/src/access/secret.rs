//! The secret that a cluster's servers and operators share. One from a file may change while the process runs.

use super::keys::{Keys, Step};
use anyhow::Context;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Cheap to clone. Clones see the same changes.
#[derive(Clone)]
pub struct Secret {
    /// Its name.
    pub access_key: String,
    pub java: JavaSignature,
    keys: Arc<SharedKeys>,
    file: Option<PathBuf>,
}

struct SharedKeys {
    keys: ArcSwap<Keys>,
    /// See [`Secret::retirement`].
    retirement: Mutex<CancellationToken>,
}

impl SharedKeys {
    fn new(keys: Keys) -> Arc<SharedKeys> {
        Arc::new(SharedKeys { keys: ArcSwap::from_pointee(keys), retirement: Mutex::default() })
    }

    fn replace(&self, new: Keys) {
        let old = self.keys.swap(Arc::new(new.clone()));
        if !old.accepted().all(|key| new.accepted().any(|kept| kept == key)) {
            std::mem::take(&mut *self.retirement.lock()).cancel();
        }
    }
}

/// Whether RocketMQ's signature is accepted for requests that RocketMQ has. It never is for Baton's own requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JavaSignature {
    Accepted,
    Refused,
}

/// The files that this process follows.
static FILES: Mutex<BTreeMap<PathBuf, Arc<SharedKeys>>> = Mutex::new(BTreeMap::new());
/// Keeps an older reading of a file from replacing a newer one.
static READING: Mutex<()> = Mutex::new(());

impl Secret {
    /// The name of a secret that was given none.
    pub const USUAL_NAME: &str = "operators";

    pub fn fixed(access_key: &str, keys: Keys, java: JavaSignature) -> Secret {
        Secret { access_key: access_key.to_owned(), java, keys: SharedKeys::new(keys), file: None }
    }

    /// Reads the file, and follows it from then on.
    pub fn from_file(access_key: &str, path: &Path) -> anyhow::Result<Secret> {
        let mut files = FILES.lock();
        let keys = files.get(path).cloned();
        let is_new = keys.is_none();
        let keys = keys.map_or_else(|| read(path).map(SharedKeys::new), Ok)?;
        let (access_key, file) = (access_key.to_owned(), Some(path.to_owned()));
        let secret = Secret { access_key, java: JavaSignature::Refused, keys, file };
        if is_new {
            // A disk that hangs must not stop the threads that open connections.
            let (keys, followed) = (secret.keys.clone(), path.to_owned());
            std::thread::Builder::new().name("secret".into()).spawn(move || follow(&followed, &keys))?;
            files.insert(path.to_owned(), secret.keys.clone());
        }
        Ok(secret)
    }

    pub fn keys(&self) -> Arc<Keys> {
        self.keys.keys.load_full()
    }

    /// Cancelled when a key stops being accepted. A connection that has proved the secret has to end then, because its
    /// peer may have only that key. Take the token before you check the proof. `None` if the secret never changes.
    pub fn retirement(&self) -> Option<CancellationToken> {
        self.file.as_ref().map(|_| self.keys.retirement.lock().child_token())
    }

    /// Its name, and the key with which to sign now.
    pub fn credentials(&self) -> (String, String) {
        (self.access_key.clone(), self.keys().current.clone())
    }

    /// RocketMQ's programs log in with the secret as a super user's password. One from a file is nobody's password, so
    /// that it can change without the table of users.
    pub fn is_password(&self) -> bool {
        self.file.is_none()
    }

    /// The comparison takes as long for a wrong key as for the right one.
    pub fn is_login(&self, name: &str, key: &str) -> bool {
        name == self.access_key && self.keys().accepted().any(|it| it.as_bytes().ct_eq(key.as_bytes()).into())
    }

    /// Takes a step towards the `new` secret. It is on disk and in force when this returns.
    pub fn change(&self, step: Step, new: &str) -> anyhow::Result<()> {
        let path = self.file.as_ref().context("its secret stands in its configuration: move it into a `secretFile`")?;
        let _reading = READING.lock();
        // A host's servers share the file. The lock is on its folder, because the file is replaced.
        let folder = std::fs::File::open(path.canonicalize()?.with_file_name("."))?;
        folder.lock().with_context(|| format!("{}: its folder cannot be locked", path.display()))?;
        let keys = read(path)?.after(step, new)?;
        write(path, &keys).with_context(|| format!("{}: cannot be replaced", path.display()))?;
        self.keys.replace(keys);
        Ok(())
    }
}

fn read(path: &Path) -> anyhow::Result<Keys> {
    crate::text_file::read(path)?.parse()
}

/// The file keeps its owner, because root may change that of a server.
fn write(path: &Path, keys: &Keys) -> std::io::Result<()> {
    let path = path.canonicalize()?;
    let (old, mut new) = (path.metadata()?, tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?);
    if new.as_file().metadata()?.uid() != old.uid() {
        fchown(&new, Some(old.uid()), Some(old.gid()))?;
    }
    new.write_all(keys.text().as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    crate::atomic_file::sync_folder(&path)
}

fn follow(path: &Path, shared: &SharedKeys) {
    let mut is_failing = false;
    loop {
        std::thread::sleep(LOOK_EVERY);
        let _reading = READING.lock();
        let read = read(path);
        match &read {
            Ok(new) if *new != **shared.keys.load() => {
                shared.replace(new.clone());
                tracing::info!(path = %path.display(), "the secret's file has changed");
            }
            Err(why) if !is_failing => tracing::warn!(path = %path.display(), %why, "the secret stays as it was"),
            _ => {}
        }
        is_failing = read.is_err();
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        (&self.access_key, self.java, self.keys()) == (&other.access_key, other.java, other.keys())
    }
}

impl Eq for Secret {}

/// Leaves out the keys, because configurations end up in logs and in panics.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").field("java", &self.java).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_change_reaches_the_file_and_all_who_have_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        std::fs::write(&path, "\u{feff}old\r\n").unwrap();
        let [one, other] = [(); 2].map(|()| Secret::from_file("name", &path).unwrap());
        let retirement = other.retirement().unwrap();
        one.change(Step::Accept, "new").unwrap();
        assert_eq!(other.keys().accepted().collect::<Vec<_>>(), ["old", "new"]);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old\naccept new\n");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        one.change(Step::Use, "new").unwrap();
        assert!(!retirement.is_cancelled());
        one.change(Step::Retire, "new").unwrap();
        assert!(retirement.is_cancelled() && !other.retirement().unwrap().is_cancelled());
    }
}
