//! Entries, look-ups by offset and time, truncation and recovery of one queue.

use super::*;
use std::path::Path;

const PER_FILE: i64 = 8;

fn unwatched() -> Disk {
    Disk(Arc::new(crate::disk::NoObserver))
}

fn open(dir: &Path) -> ConsumeQueue {
    open_with(dir, PER_FILE as u64 * SIZE as u64).unwrap()
}

/// Only one file at a time stays open.
fn open_with(dir: &Path, file_size: u64) -> Result<ConsumeQueue, StoreError> {
    ConsumeQueue::new("T".into(), 0, dir.join("T/0"), file_size, unwatched(), OpenFiles::new(1)).open()
}

/// The entry of the i-th record in a log whose records have 100 bytes each.
fn entry(i: i64) -> QueueEntry {
    QueueEntry { offset: i * 100, size: 100, tags_code: i }
}

fn filled(dir: &Path, entries: std::ops::Range<i64>) -> ConsumeQueue {
    let queue = open(dir);
    for i in entries {
        assert_ne!(queue.stage(i, entry(i)).unwrap(), Staged::Repeat);
    }
    queue.publish().unwrap();
    queue
}

fn tags(queue: &ConsumeQueue) -> Vec<i64> {
    (queue.min()..queue.max()).map(|i| queue.entry(i).unwrap().unwrap().tags_code).collect()
}

#[test]
fn staged_entries_are_seen_once_published() {
    let dir = tempfile::tempdir().unwrap();
    let queue = open(dir.path());
    queue.stage(0, entry(0)).unwrap();
    assert_eq!(queue.max(), 0);
    assert_eq!(queue.publish().unwrap(), Some(1));
    assert_eq!(queue.publish().unwrap(), None);
    assert_eq!(queue.stage(0, entry(0)).unwrap(), Staged::Repeat);
    assert_eq!(queue.entries(0, 100).unwrap(), [entry(0)]);
}

#[test]
fn a_queue_that_starts_late_leaves_java_s_blanks_and_hides_them() {
    let dir = tempfile::tempdir().unwrap();
    let queue = open(dir.path());
    assert_eq!(queue.stage(19, entry(19)).unwrap(), Staged::Gap);
    queue.stage(20, entry(20)).unwrap();
    queue.publish().unwrap();
    assert_eq!((queue.min(), queue.max()), (19, 21));
    let bytes = std::fs::read(dir.path().join("T/0").join(file_name(16 * 20))).unwrap();
    assert_eq!(bytes[..20], QueueEntry::PRE_BLANK.encode());
    assert_eq!(bytes[60..80], entry(19).encode());
    for below in [false, true] {
        let queue = open(dir.path());
        if below {
            queue.recover_below(2100).unwrap()
        } else {
            queue.recover_by_walking(2100).unwrap()
        }
        queue.correct_min(0).unwrap();
        assert_eq!((queue.min(), queue.max(), queue.max_physical()), (19, 21, 2100));
    }
    let queue = open(dir.path());
    queue.recover_below(1900).unwrap();
    assert_eq!(queue.max_physical(), -1, "blanks say nothing about the log");
    assert_eq!(queue.stage(19, entry(19)).unwrap(), Staged::Added);
}

#[test]
fn a_hole_is_filled_with_blanks_unless_it_is_larger_than_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let queue = filled(dir.path(), 0..3);
    assert_eq!(queue.stage(10, entry(10)).unwrap(), Staged::Gap);
    queue.publish().unwrap();
    assert_eq!((queue.min(), queue.max(), queue.entry(5).unwrap()), (0, 11, Some(QueueEntry::PRE_BLANK)));
    assert_eq!(queue.stage(1000, entry(1000)).unwrap(), Staged::Gap);
    queue.publish().unwrap();
    assert_eq!((queue.min(), queue.max(), tags(&queue)), (1000, 1001, vec![1000]));
    assert_eq!(std::fs::read_dir(dir.path().join("T/0")).unwrap().count(), 1);
}

#[test]
fn a_taken_queue_offset_is_not_indexed_and_a_new_generation_replaces_the_old() {
    let dir = tempfile::tempdir().unwrap();
    let queue = filled(dir.path(), 0..20);
    assert_eq!(queue.stage(7, entry(30)).unwrap(), Staged::Repeat);
    assert_eq!(queue.stage(0, entry(31)).unwrap(), Staged::Added);
    queue.publish().unwrap();
    assert_eq!((queue.min(), queue.max(), tags(&queue)), (0, 1, vec![31]));
}

#[test]
fn a_cut_is_as_if_the_rest_was_never_there() {
    for to in [0, 1, 99, 100, 799, 800, 801, 1500, 1999, 2000, 5000] {
        let dir = tempfile::tempdir().unwrap();
        let queue = filled(dir.path(), 0..20);
        queue.cut(to).unwrap();
        let kept = (to / 100).min(20);
        assert_eq!((queue.max(), queue.next()), (kept, kept), "{to}");
        assert_eq!(queue.max_physical(), if kept == 0 { -1 } else { kept * 100 }, "{to}");
        let again = open(dir.path());
        again.recover_by_walking(i64::MAX).unwrap();
        assert_eq!(again.max(), kept, "{to}, reopened");
        queue.stage(kept, entry(kept)).unwrap();
        queue.publish().unwrap();
        assert_eq!(tags(&queue), (0..=kept).collect::<Vec<_>>());
    }
}

/// Entries 0 and 1, three blank slots, entry 5.
fn with_a_hole(dir: &Path) -> ConsumeQueue {
    let queue = filled(dir, 0..2);
    assert_eq!(queue.stage(5, entry(5)).unwrap(), Staged::Gap);
    queue.publish().unwrap();
    queue
}

#[test]
fn blank_slots_hide_no_entry_from_a_search() {
    let dir = tempfile::tempdir().unwrap();
    let queue = with_a_hole(dir.path());
    queue.correct_min(100).unwrap();
    assert_eq!(queue.min(), 1, "the record of entry 1 is still in the log");
    assert_eq!(queue.next_at(100).unwrap(), 1);
    assert_eq!(queue.lower_bound(1, |e| Some(e.tags_code)).unwrap(), 1);
    queue.recover_below(100).unwrap();
    assert_eq!((queue.max(), queue.next(), queue.max_physical()), (1, 1, 100));
}

#[test]
fn a_cut_drops_what_is_beyond_it_before_blank_slots_too() {
    // After the last record the blank slots count as numbers, but readers do not see them.
    for (to, max, next) in [(100, 1, 1), (150, 1, 1), (200, 2, 5), (599, 2, 5), (600, 6, 6), (0, 0, 0)] {
        let dir = tempfile::tempdir().unwrap();
        let queue = with_a_hole(dir.path());
        queue.cut(to).unwrap();
        assert_eq!((queue.max(), queue.next()), (max, next), "cut to {to}");
    }
}

#[test]
fn expired_files_go_and_the_last_stays() {
    let dir = tempfile::tempdir().unwrap();
    let queue = filled(dir.path(), 0..20);
    assert_eq!(queue.remove_expired(1000).unwrap(), 1);
    assert_eq!((queue.min(), queue.max()), (10, 20));
    assert_eq!(queue.remove_expired(9999).unwrap(), 1);
    assert_eq!((queue.min(), queue.max(), queue.next()), (20, 20, 20), "empty, and still counting from where it was");
    let again = open(dir.path());
    again.recover_by_walking(i64::MAX).unwrap();
    assert_eq!(again.max(), 20);
}

/// A new master may have left out queue offsets that another replica had used.
#[test]
fn a_file_that_ends_with_blank_slots_stays_while_the_log_has_its_records() {
    let dir = tempfile::tempdir().unwrap();
    let queue = filled(dir.path(), 0..3);
    assert_eq!(queue.stage(10, entry(10)).unwrap(), Staged::Gap);
    queue.publish().unwrap();
    assert_eq!(queue.remove_expired(100).unwrap(), 0);
    assert_eq!((queue.min(), queue.entry(2).unwrap()), (1, Some(entry(2))));
    assert_eq!(queue.remove_expired(300).unwrap(), 1);
    assert_eq!((queue.max(), queue.entry(10).unwrap()), (11, Some(entry(10))));
}

#[test]
fn files_of_another_size_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path(), 0..20);
    let error = open_with(dir.path(), 80).err().unwrap().to_string();
    assert!(error.contains("mappedFileSizeConsumeQueue"), "{error}");
}

/// The kernel may forget that the disk did not take a page, once the file that wrote it is closed.
#[test]
fn a_queue_that_the_disk_has_lost_a_page_of_is_not_taken_for_synced() {
    for loses in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let queue = filled(dir.path(), 0..20);
        if loses {
            let file = OpenOptions::new().write(true).open(dir.path().join("T/0").join(file_name(0))).unwrap();
            file.write_all_at(&[0; 3 * SIZE], 5 * SIZE as u64).unwrap();
        }
        assert_eq!(queue.sync().is_err(), loses);
    }
}

#[test]
fn blank_slots_take_no_memory_once_they_are_written() {
    let dir = tempfile::tempdir().unwrap();
    let queue = open_with(dir.path(), 10_000 * SIZE as u64).unwrap();
    assert_eq!(queue.stage(9_000, entry(3)).unwrap(), Staged::Gap);
    queue.publish().unwrap();
    assert!(queue.writer.lock().staged.capacity() <= KEPT_CAPACITY);
    assert_eq!(queue.first_record().unwrap(), Some(300));
}

#[test]
fn an_entry_whose_offset_the_disk_has_lowered_hides_no_earlier_ones() {
    for lowered in 3..20 {
        let dir = tempfile::tempdir().unwrap();
        let queue = filled(dir.path(), 0..20);
        queue.overwrite(lowered, QueueEntry { offset: 7, ..entry(lowered) }).unwrap();
        queue.correct_min(entry(2).offset).unwrap();
        assert_eq!(queue.bounds(), (2, 20), "entry {lowered}");
    }
}
