//! Masters upload to a folder, and the result is read again. The simulation adds the faults of a bucket.

mod encryption;

use crate::*;
use async_trait::async_trait;
use bytes::Bytes;
use ha::replica::epochs::EpochHistory;
use proto::ha::EpochEntry;
use proto::{Epoch, Offset};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

const MARKER: &str = "c.a.archive";

/// The first one is the current one.
pub(crate) fn secrets(all: &[&str]) -> Option<Secrets> {
    let (current, others) = all.split_first()?;
    Some(Secrets { current: current.to_string(), others: others.iter().map(|it| it.to_string()).collect() })
}

/// Each byte is a record, and a file has four.
struct Text(&'static str);

impl Log for Text {
    fn records(&self, part: Range<Offset>) -> Result<Records, String> {
        let end = part.end.min((part.start / 4 + 1) * 4);
        Ok(Records { bytes: self.0[part.start as usize..end as usize].into(), end })
    }
}

struct Folder {
    dir: Arc<tempfile::TempDir>,
    history: History,
}

impl Folder {
    fn new() -> Folder {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(MARKER), "").unwrap();
        let history = History::new(Location::Folder(dir.path().into()).open().unwrap(), "c", "a", "h");
        Folder { dir: Arc::new(dir), history }
    }

    async fn master(&self, log: &'static str, epochs: &[(Epoch, Offset)]) -> Result<Uploader, ArchiveError> {
        let epochs = EpochHistory::from_entries(epochs.iter().map(|&(epoch, start)| EpochEntry { epoch, start }));
        Uploader::resume(self.history.clone(), Arc::new(Text(log)), epochs.unwrap(), 0..log.len() as Offset).await
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.dir.path().join("c/a/h").join(kind)).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    async fn restored(&self, name: PointName) -> Result<String, ArchiveError> {
        let point = self.history.point(name).await?;
        self.history.settings(&point.settings).await?;
        let mut log = Vec::new();
        for piece in self.history.log_of(&point, name.log_begin).await? {
            log.extend(self.history.read(piece).await?);
        }
        Ok(String::from_utf8(log).unwrap())
    }

    async fn newest(&self) -> Result<String, ArchiveError> {
        self.restored(self.history.newest_point().await?.unwrap()).await
    }

    async fn problems(&self) -> Vec<String> {
        let last = Mutex::default();
        self.history.verify(|verification| *last.lock().unwrap() = verification.clone()).await;
        last.into_inner().unwrap().problems
    }
}

async fn upload(master: &mut Uploader, time_ms: i64, log: Range<Offset>) {
    round(master, time_ms, log).await.unwrap();
}

async fn round(master: &mut Uploader, time_ms: i64, log: Range<Offset>) -> Result<(), ArchiveError> {
    master.check_place().await?;
    let settings = Some(Settings { tables: b"orders".into(), users: StoredUsers::new(&[]) });
    let snapshot = Snapshot { time_ms, log, log_file_size: 4, settings, progress: Vec::new() };
    master.upload(snapshot, |_| {}).await
}

#[tokio::test]
async fn a_successor_goes_on_where_its_master_has_stopped_and_a_late_upload_does_no_harm() {
    let folder = Folder::new();
    let mut old = folder.master("abcdefg", &[(Epoch(1), 0)]).await.unwrap();
    upload(&mut old, 1, 0..5).await;
    let mut new = folder.master("abcdefgHIJ", &[(Epoch(1), 0), (Epoch(2), 7)]).await.unwrap();
    upload(&mut new, 2, 0..10).await;
    assert_eq!(folder.files("log").len(), 2 + 3, "nothing is uploaded twice");
    upload(&mut old, 3, 0..6).await;
    assert_eq!(folder.newest().await.unwrap(), "abcdefgHIJ");
    assert_eq!(folder.problems().await, [""; 0]);
    assert!(folder.master("abcdefg", &[(Epoch(1), 0)]).await.is_err());
}

#[tokio::test]
async fn after_an_unclean_election_both_logs_can_be_restored() {
    let folder = Folder::new();
    upload(&mut folder.master("abcdefg", &[(Epoch(1), 0)]).await.unwrap(), 1, 0..7).await;
    upload(&mut folder.master("abXYZ", &[(Epoch(1), 0), (Epoch(2), 2)]).await.unwrap(), 2, 0..5).await;
    assert_eq!(folder.newest().await.unwrap(), "abXYZ");
    assert_eq!(folder.restored(folder.history.points().await.unwrap()[0]).await.unwrap(), "abcdefg");
}

#[tokio::test]
async fn what_the_bucket_has_lost_is_uploaded_again_by_this_master_and_by_the_next() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefghij", &[(Epoch(1), 0)]).await.unwrap();
    upload(&mut master, 1, 0..9).await;
    std::fs::remove_dir_all(folder.dir.path().join("c")).unwrap();
    master.doubt_bucket();
    upload(&mut master, 2, 0..10).await;
    assert_eq!(folder.newest().await.unwrap(), "abcdefghij");
    std::fs::remove_file(&folder.files("log")[0]).unwrap();
    upload(&mut folder.master("abcdefghijK", &[(Epoch(1), 0), (Epoch(2), 10)]).await.unwrap(), 3, 0..11).await;
    assert_eq!(folder.newest().await.unwrap(), "abcdefghijK");
}

#[tokio::test]
async fn what_is_left_after_expiry_can_be_restored() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefghijklmnop", &[(Epoch(1), 0)]).await.unwrap();
    for (time_ms, log) in [(10, 0..3), (20, 0..9), (30, 4..12), (40, 8..16)] {
        upload(&mut master, time_ms, log).await;
    }
    assert_eq!(folder.history.expire(35).await, Ok(Some(30)));
    assert_eq!(["points", "settings", "log"].map(|kind| folder.files(kind).len()), [2, 2, 4]);
    assert_eq!(folder.restored(folder.history.points().await.unwrap()[0]).await.unwrap(), "efghijklmnop");
    assert_eq!(folder.problems().await, [""; 0]);
}

#[tokio::test]
async fn verification_and_restore_name_each_object_that_is_missing_or_damaged() {
    for kind in ["log", "settings", "points"] {
        let folder = Folder::new();
        upload(&mut folder.master("abcdefg", &[(Epoch(1), 0)]).await.unwrap(), 1, 0..7).await;
        let file = &folder.files(kind)[0];
        std::fs::write(file, "BATON").unwrap();
        let error = folder.newest().await.unwrap_err().to_string();
        assert!(error.contains(&format!("{kind}/{} is damaged", file.file_name().unwrap().display())), "{error}");
        assert_eq!(folder.problems().await, [error]);
        if kind != "points" {
            std::fs::remove_file(file).unwrap();
            let error = folder.newest().await.unwrap_err().to_string();
            assert!(error.contains("is missing") && error.contains(kind), "{error}");
            assert_eq!(folder.problems().await, [error]);
        }
    }
}

#[tokio::test]
async fn a_mount_point_without_its_disk_takes_nothing_and_is_not_verified() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefg", &[(Epoch(1), 0)]).await.unwrap();
    upload(&mut master, 1, 0..3).await;
    let elsewhere = tempfile::tempdir().unwrap();
    std::fs::rename(folder.dir.path(), &elsewhere).unwrap();
    std::fs::create_dir(folder.dir.path()).unwrap();
    let error = round(&mut master, 2, 0..7).await.unwrap_err();
    assert!(error.to_string().contains(MARKER), "{error}");
    assert_eq!(folder.history.put("log/late".into(), Vec::new()).await.as_ref(), Err(&error));
    assert_eq!(folder.master("abcdefg", &[(Epoch(1), 0), (Epoch(2), 7)]).await.err().as_ref(), Some(&error));
    assert_eq!(folder.problems().await, [error.to_string()]);
    // This fails unless the mount point is still empty.
    std::fs::rename(&elsewhere, folder.dir.path()).unwrap();
    upload(&mut master, 3, 0..7).await;
    assert_eq!(folder.newest().await.unwrap(), "abcdefg");
}

#[tokio::test]
async fn a_folder_of_format_4_is_restored_and_continued() {
    let folder = Folder::new();
    upload(&mut folder.master("abcde", &[(Epoch(1), 0)]).await.unwrap(), 1, 0..5).await;
    for file in [MARKER, "c/a/h/news"] {
        std::fs::remove_file(folder.dir.path().join(file)).unwrap();
    }
    assert_eq!(folder.newest().await.unwrap(), "abcde");
    upload(&mut folder.master("abcdeFG", &[(Epoch(1), 0), (Epoch(2), 5)]).await.unwrap(), 2, 0..7).await;
    assert_eq!(folder.newest().await.unwrap(), "abcdeFG");
    assert!(folder.dir.path().join(MARKER).exists());
}

#[tokio::test]
async fn other_users_of_the_host_cannot_enter_the_folders() {
    let folder = Folder::new();
    let earlier = folder.dir.path().join("c");
    std::fs::create_dir(&earlier).unwrap();
    std::fs::set_permissions(earlier, PermissionsExt::from_mode(0o775)).unwrap();
    upload(&mut folder.master("abc", &[(Epoch(1), 0)]).await.unwrap(), 1, 0..3).await;
    let mode = |name| folder.dir.path().join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["c", "c/a", "c/a/h", "c/a/h/log"].map(mode), [0o770, 0o700, 0o700, 0o700]);
}

/// Counts the names that listings touch: all of a folder, or those that a bucket sends.
struct Counting {
    bucket: Arc<dyn Bucket>,
    is_folder: bool,
    names: AtomicUsize,
}

#[async_trait]
impl Bucket for Counting {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        self.bucket.put(name, content).await
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        self.bucket.get(name).await
    }

    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        let listed = self.bucket.list(folder, after, most).await?;
        let touched = if self.is_folder { self.bucket.list(folder, "", usize::MAX).await?.len() } else { listed.len() };
        self.names.fetch_add(touched, Relaxed);
        Ok(listed)
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        self.bucket.folders(folder).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.bucket.delete(name).await
    }

    fn path(&self) -> Option<&Path> {
        self.bucket.path().filter(|_| self.is_folder)
    }
}

#[tokio::test]
async fn a_follower_touches_no_more_names_as_the_archive_grows() {
    const LOG: &str = "abcdefghijklmnopqrstuvwx";
    for (is_folder, most_names) in [(true, 0), (false, 2 * 16 + 1)] {
        let folder = Folder::new();
        let bucket = Location::Folder(folder.dir.path().into()).open().unwrap();
        let counting = Arc::new(Counting { bucket, is_folder, names: AtomicUsize::new(0) });
        let mut follower = Follower::new(History::new(counting.clone(), "c", "a", "h"));
        let mut master = folder.master(LOG, &[(Epoch(1), 0)]).await.unwrap();
        upload(&mut master, 1, 0..1).await;
        let mut known = folder.history.newest_point().await.unwrap().unwrap();
        assert_eq!(follower.point_after(known).await, Ok(None));
        for end in 2..=LOG.len() as Offset {
            counting.names.store(0, Relaxed);
            upload(&mut master, end, 0..end).await;
            let point = follower.point_after(known).await.unwrap().unwrap();
            let pieces = follower.log_of(&point, end - 1).await.unwrap();
            assert_eq!(pieces.iter().map(|piece| (piece.from, piece.to)).collect::<Vec<_>>(), [(end - 1, end)]);
            known = point.name;
            assert_eq!(follower.point_after(known).await, Ok(None));
            assert!(counting.names.load(Relaxed) <= most_names, "{:?} names at {end}", counting.names);
        }
    }
}

#[tokio::test]
async fn a_follower_gets_past_news_that_are_not_renewed() {
    let folder = Folder::new();
    let mut follower = Follower::new(folder.history.clone());
    upload(&mut folder.master("abc", &[(Epoch(1), 0)]).await.unwrap(), 1, 0..3).await;
    let known = folder.history.newest_point().await.unwrap().unwrap();
    assert_eq!(follower.point_after(known).await, Ok(None));
    let path = folder.dir.path().join("c/a/h/news");
    let stale = std::fs::read(&path).unwrap();
    upload(&mut folder.master("abcDE", &[(Epoch(1), 0), (Epoch(2), 3)]).await.unwrap(), 2, 0..5).await;
    std::fs::write(path, stale).unwrap();
    for _ in 0..100 {
        if let Some(point) = follower.point_after(known).await.unwrap() {
            // It has ended within a chunk.
            assert_eq!(follower.log_of(&point, 2).await.unwrap().last().unwrap().to, 5);
            return;
        }
    }
    panic!("the follower still believes the news");
}
