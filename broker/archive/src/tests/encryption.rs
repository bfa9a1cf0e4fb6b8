//! Masters with a shared secret, and what a restore needs to read their archive.

use super::*;

const FIRST: &[(Epoch, Offset)] = &[(Epoch(1), 0)];
const SECOND: &[(Epoch, Offset)] = &[(Epoch(1), 0), (Epoch(2), 7)];

impl Folder {
    /// The same folder in a new process that has these secrets, the current one first.
    fn with(&self, all: &[&str]) -> Folder {
        let secrets = secrets(all);
        let history = History::new(Location::Folder(self.dir.path().into()).open().unwrap(), "c", "a", "h");
        Folder { dir: self.dir.clone(), history: history.with_secrets(move || Ok(secrets.clone())) }
    }

    /// The byte that says of each object whether it is encrypted.
    fn formats(&self) -> Vec<u8> {
        let files = ["log", "settings", "points"].into_iter().flat_map(|kind| self.files(kind));
        files.map(|file| std::fs::read(file).unwrap()[5]).collect()
    }
}

/// A round as the broker makes it, with the secrets that it has then.
async fn round_with(master: &mut Uploader, all: &[&str], log: Range<Offset>) -> Result<(), ArchiveError> {
    master.keep_keys(secrets(all).as_ref()).await?;
    master.delete_replaced_keys().await?;
    round(master, log.end, log).await
}

#[tokio::test]
async fn no_object_shows_its_content_and_only_the_secret_opens_it() {
    let folder = Folder::new().with(&["secret"]);
    let mut master = folder.master("body", FIRST).await.unwrap();
    round_with(&mut master, &["secret"], 0..4).await.unwrap();
    assert_eq!(folder.formats(), [5, 5, 5]);
    for file in ["log", "settings", "points", "keys"].into_iter().flat_map(|kind| folder.files(kind)) {
        // zstd stores texts as short as these as they are.
        let text = String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
        assert!(!["body", "orders", "logEnd", "secret"].iter().any(|it| text.contains(it)), "{file:?}");
    }
    let reader = folder.with(&["secret"]);
    assert_eq!(reader.newest().await.unwrap(), "body");
    assert_eq!((reader.problems().await.len(), reader.history.has_read_plain()), (0, false));
    for (all, error) in
        [(&[][..], ArchiveError::NoSecret("c/a/h".into())), (&["guess"][..], ArchiveError::OtherSecret("c/a/h".into()))]
    {
        assert_eq!(folder.with(all).newest().await.as_ref(), Err(&error));
        assert_eq!(folder.with(all).master("body", FIRST).await.err(), Some(error));
    }
    assert_eq!(round_with(&mut master, &[], 0..4).await, Err(ArchiveError::NoSecret("c/a/h".into())));
}

#[tokio::test]
async fn after_a_change_only_the_new_secret_opens_all_points() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefg", FIRST).await.unwrap();
    round_with(&mut master, &["old"], 0..3).await.unwrap();
    let (list, standby) = (folder.files("keys").remove(0), folder.with(&["old"]));
    let leaked = std::fs::read(&list).unwrap();
    assert_eq!(standby.newest().await.unwrap(), "abc");

    // The set is idle, and the master has forgotten the old secret.
    master.keep_keys(secrets(&["new"]).as_ref()).await.unwrap();
    master.delete_replaced_keys().await.unwrap();
    assert_eq!(folder.with(&["new"]).newest().await.unwrap(), "abc");
    assert_eq!(folder.with(&["old"]).newest().await, Err(ArchiveError::OtherSecret("c/a/h".into())));

    round_with(&mut master, &["new"], 0..7).await.unwrap();
    assert_eq!(folder.files("keys").len(), 1);
    std::fs::write(list, leaked).unwrap();
    assert_eq!(standby.newest().await, Err(ArchiveError::OtherSecret("c/a/h".into())));
    assert_eq!(folder.with(&["new"]).problems().await, [""; 0]);
}

#[tokio::test]
async fn a_replaced_master_cannot_bring_the_old_secret_back() {
    let folder = Folder::new();
    let mut old = folder.master("abcdefg", FIRST).await.unwrap();
    round_with(&mut old, &["old", "new"], 0..5).await.unwrap();
    let mut new = folder.with(&["new", "old"]).master("abcdefgHIJ", SECOND).await.unwrap();
    round_with(&mut new, &["new", "old"], 0..10).await.unwrap();
    assert_eq!(round_with(&mut old, &["old", "new"], 0..6).await, Err(ArchiveError::later_master(Epoch(2))));
    // A round that had passed that check.
    upload(&mut old, 6, 0..6).await;
    let reader = folder.with(&["new"]);
    assert_eq!((reader.newest().await.unwrap().as_str(), reader.problems().await.len()), ("abcdefgHIJ", 0));
}

#[tokio::test]
async fn the_key_of_a_list_that_arrives_late_is_taken_over() {
    let folder = Folder::new();
    let mut old = folder.master("abcdefg", FIRST).await.unwrap();
    let mut new = folder.with(&["new", "old"]).master("abcdefgHIJ", SECOND).await.unwrap();
    round_with(&mut old, &["old"], 0..5).await.unwrap();
    let (list, under_way) = (folder.files("keys").remove(0), folder.dir.path().join("under-way"));
    std::fs::rename(&list, &under_way).unwrap();
    round_with(&mut new, &["new", "old"], 0..10).await.unwrap();
    std::fs::rename(under_way, list).unwrap();
    new.doubt_bucket();
    round_with(&mut new, &["new", "old"], 0..10).await.unwrap();
    assert_eq!(folder.files("keys").len(), 1);
    assert_eq!(folder.with(&["new"]).newest().await.unwrap(), "abcdefgHIJ");
}

#[tokio::test]
async fn a_successor_finishes_a_change_that_a_crash_has_interrupted() {
    let folder = Folder::new();
    let mut old = folder.master("abcdefg", FIRST).await.unwrap();
    round_with(&mut old, &["old"], 0..7).await.unwrap();
    old.keep_keys(secrets(&["new"]).as_ref()).await.unwrap();
    assert_eq!(folder.files("keys").len(), 2);
    let mut behind = folder.with(&["old"]).master("abcdefgHIJ", SECOND).await.unwrap();
    assert_eq!(round_with(&mut behind, &["old"], 0..10).await, Err(ArchiveError::OtherSecret("c/a/h".into())));
    round_with(&mut behind, &["new"], 0..10).await.unwrap();
    assert_eq!(folder.files("keys").len(), 1);
    assert_eq!(folder.with(&["new"]).newest().await.unwrap(), "abcdefgHIJ");
}

#[tokio::test]
async fn a_list_that_is_damaged_or_lost_is_named_and_written_again_by_the_next_round() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefg", FIRST).await.unwrap();
    round_with(&mut master, &["secret"], 0..3).await.unwrap();
    std::fs::write(&folder.files("keys")[0], "BATON").unwrap();
    let error = folder.with(&["secret"]).newest().await.unwrap_err().to_string();
    assert!(error.contains("keys/0000000001-000000000001 is damaged"), "{error}");
    round_with(&mut master, &["secret"], 0..5).await.unwrap();
    std::fs::remove_file(&folder.files("keys")[0]).unwrap();
    // A successor must not take the chunks for uploaded.
    let refusal = folder.with(&["secret"]).master("abcdefg", SECOND).await.err();
    assert!(matches!(refusal, Some(ArchiveError::NoKey(_))), "{refusal:?}");
    round_with(&mut master, &["secret"], 0..7).await.unwrap();
    assert_eq!(folder.with(&["secret"]).newest().await.unwrap(), "abcdefg");
}

#[tokio::test]
async fn objects_from_before_the_encryption_stay_readable() {
    let folder = Folder::new();
    let mut master = folder.master("abcdefg", FIRST).await.unwrap();
    master.keep_keys(None).await.unwrap();
    upload(&mut master, 1, 0..3).await;
    assert_eq!((folder.formats(), master.encrypts()), (vec![4, 4, 4], false));
    assert!(!folder.dir.path().join("c/a/h/keys").exists());

    round_with(&mut master, &["secret"], 0..4).await.unwrap();
    // Points are listed newest first.
    assert_eq!(folder.formats(), [4, 5, 4, 5, 5, 4]);
    let reader = folder.with(&["secret"]);
    for point in reader.history.points().await.unwrap() {
        assert_eq!(reader.restored(point).await.unwrap(), "abcd");
    }
    assert!(reader.history.has_read_plain());
}

#[tokio::test]
async fn a_plain_object_in_the_place_of_an_encrypted_one_is_not_read() {
    for has_plain_part in [false, true] {
        let folder = Folder::new();
        let mut master = folder.master("abcdefg", FIRST).await.unwrap();
        if has_plain_part {
            upload(&mut master, 1, 0..4).await;
            folder.history.shelf().put("0-1", "index", b"old".into()).await.unwrap();
        }
        round_with(&mut master, &["secret"], 0..7).await.unwrap();
        folder.history.shelf().put("4-1", "index", b"new".into()).await.unwrap();
        // A successor writes another list.
        let mut successor = folder.with(&["secret"]).master("abcdefg", SECOND).await.unwrap();
        successor.keep_keys(secrets(&["secret"]).as_ref()).await.unwrap();
        successor.delete_replaced_keys().await.unwrap();
        assert_eq!(folder.with(&["secret"]).newest().await.unwrap(), "abcdefg");

        let (root, last) = (folder.dir.path().join("c/a/h"), |kind| folder.files(kind).pop().unwrap());
        let newest_point = folder.files("points").remove(0);
        for file in [last("log"), last("settings"), newest_point, last("packs").join("index")] {
            let name = file.strip_prefix(&root).unwrap().to_str().unwrap();
            std::fs::write(&file, envelope::wrap(name, b"amount=900", None).unwrap()).unwrap();
            let error = folder.with(&["secret"]).history.get(name).await.unwrap_err().to_string();
            assert!(error.contains("it is plain"), "{error}");
        }
        let old_pack = folder.with(&["secret"]).history.shelf().get("0-1", "index").await;
        assert_eq!(old_pack.is_ok(), has_plain_part);
    }
}
