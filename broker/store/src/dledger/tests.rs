//! Logs as DLedger writes them, and what the store makes of them.

use super::*;
use crate::Store;
use crate::log::scan::{Step, Verify, step};
use crate::tests::{FILE_SIZE, bodies, config, master, message, replicated};
use proto::Epoch;
use proto::message::Message;
use std::collections::BTreeMap;

/// An entry at `at`, with a message that has this queue offset.
fn entry(at: Offset, index: i64, term: i64, message: &Message, queue_offset: i64) -> Vec<u8> {
    let mut record = Vec::new();
    message.encode_into(&mut record, queue_offset, at + HEADER as Offset, 1_000 + index).unwrap();
    let (whole, size) = (((HEADER + record.len()) as i32).to_be_bytes(), (record.len() as i32).to_be_bytes());
    let head = [1_i32.to_be_bytes(), whole].concat();
    [head, [index, term, at].map(i64::to_be_bytes).concat(), vec![0; 12], size.to_vec(), record].concat()
}

/// What stands in place of an entry that does not fit into the rest of a file.
fn end_of_file(room: usize) -> Vec<u8> {
    [(-1_i32).to_be_bytes(), (room as i32).to_be_bytes()].concat()
}

/// Writes the log of `dledger-n0`. The message at each index has this number as its queue offset.
fn write_log(root: &Path, messages: &[(i64, Message)]) {
    write_numbered(root, messages, |index| index);
}

fn write_numbered(root: &Path, messages: &[(i64, Message)], queue_offset: impl Fn(i64) -> i64) {
    let (mut files, mut at, size) = (BTreeMap::new(), 0, FILE_SIZE as usize);
    let mut put = |at: usize, bytes: &[u8]| {
        let file = files.entry(at - at % size).or_insert_with(|| vec![0; size]);
        file[at % size..at % size + bytes.len()].copy_from_slice(bytes);
    };
    for (index, (term, message)) in (0..).zip(messages) {
        let (room, needed) = (size - at % size, HEADER + message.encoded_size());
        if needed + 8 > room {
            put(at, &end_of_file(room));
            at += room;
        }
        put(at, &entry(at as Offset, index, *term, message, queue_offset(index)));
        at += needed;
    }
    let data = root.join("dledger-n0/data");
    std::fs::create_dir_all(&data).unwrap();
    for (start, bytes) in files {
        std::fs::write(data.join(file_name(start as Offset)), bytes).unwrap();
    }
}

#[test]
fn messages_of_dledger_are_served_and_their_queues_go_on() {
    let root = tempfile::tempdir().unwrap();
    let all: Vec<_> = (0..60).map(|i| (if i < 30 { 1 } else { 3 }, message("T", 0, format!("m{i}")))).collect();
    write_log(root.path(), &all);
    std::fs::create_dir(root.path().join("index")).unwrap();
    let from = root.path().join("dledger-n0");
    assert!(convert(config(root.path()), &from, OnDamage::EndLog, &|| true).is_err(), "told to stop");

    let carried = convert(config(root.path()), &from, OnDamage::EndLog, &|| false).unwrap();
    let [first, second] = carried.epochs[..] else { panic!("{:?}", carried.epochs) };
    assert_eq!((first, second.epoch), (EpochEntry { epoch: Epoch(2), start: 0 }, Epoch(4)));
    let kept = carried.put_in_place().unwrap();
    assert!(kept.join("data").is_dir() && !from.exists());

    let store = master(config(root.path()));
    let bodies_of = |count| (0..count).map(|i| format!("m{i}")).collect::<Vec<_>>();
    assert_eq!(bodies(&store, "T", 0), bodies_of(60));
    let thirtieth = store.entries("T", 0, 30, 1).unwrap()[0].offset;
    assert_eq!(thirtieth, second.start, "the epoch begins with its first message");
    assert_eq!(store.append(&[message("T", 0, "m60")]).unwrap().queue_offset, 60);
    store.shutdown().unwrap();
    drop(store);
    let (store, recovery) = Store::open(config(root.path())).unwrap();
    assert_eq!((bodies(&store, "T", 0), recovery.lost_flushed), (bodies_of(61), false));
}

#[test]
fn a_topic_that_was_created_again_never_shows_its_old_messages() {
    let root = tempfile::tempdir().unwrap();
    let all: Vec<_> = (0..60).map(|i| (1, message("T", 0, format!("m{i}")))).collect();
    write_numbered(root.path(), &all, |index| index % 40);
    let carried = convert(replicated(root.path()), &root.path().join("dledger-n0"), OnDamage::EndLog, &|| false);
    carried.unwrap().put_in_place().unwrap();
    let (store, recovery) = Store::open(replicated(root.path())).unwrap();
    assert_eq!(bodies(&store, "T", 0), ["m40"], "the rest waits for the group's master");
    assert!(!recovery.lost_flushed);
}

/// Messages beside those of DLedger may be newer or older than these: nobody but the operator can tell.
#[test]
fn two_logs_are_not_mixed() {
    let root = tempfile::tempdir().unwrap();
    let store = master(config(root.path()));
    store.append(&[message("T", 0, "plain")]).unwrap();
    store.shutdown().unwrap();
    drop(store);
    write_log(root.path(), &[(1, message("T", 0, "m0"))]);
    let refused = convert(config(root.path()), &root.path().join("dledger-n0"), OnDamage::EndLog, &|| false);
    let refused = refused.err().unwrap().to_string();
    assert!(refused.contains("A store has two logs"), "{refused}");
}

#[test]
fn damage_in_the_last_file_is_not_taken_for_the_end() {
    let size = HEADER + message("T", 0, "x").encoded_size();
    // A header, a record, and the last record, which a crash may have torn.
    for (byte, is_refused) in [(size + 24, true), (size + HEADER + 4, true), (2 * size + HEADER + 4, false)] {
        let root = tempfile::tempdir().unwrap();
        write_log(root.path(), &vec![(1, message("T", 0, "x")); 3]);
        let from = root.path().join("dledger-n0");
        let file = File::options().write(true).open(from.join("data").join(file_name(0))).unwrap();
        file.write_all_at(&[7], byte as u64).unwrap();
        let error = || convert(config(root.path()), &from, OnDamage::EndLog, &|| false).err().map(|it| it.to_string());
        assert_eq!(error().map(|it| it.contains(&format!("That is byte {size} of"))), is_refused.then_some(true));
        file.set_len(size as u64).and_then(|()| file.set_len(FILE_SIZE)).unwrap();
        assert_eq!(error(), None, "the advice helps");
    }
}

#[test]
fn a_raised_term_is_not_taken_for_a_cut() {
    for (terms, is_refused) in [([1, 9, 1, 1], true), ([1, 2, 2, 1], false)] {
        let root = tempfile::tempdir().unwrap();
        write_log(root.path(), &terms.map(|it| (it, message("T", 0, "x"))));
        let converted = convert(config(root.path()), &root.path().join("dledger-n0"), OnDamage::EndLog, &|| false);
        assert_eq!(converted.is_err(), is_refused, "{terms:?}");
    }
}

/// Converts one file, and returns the place, topic and size of each record in it.
fn converted(entries: &[Vec<u8>]) -> (Converter, Vec<(Offset, String, usize)>) {
    const SIZE: usize = 1 << 17;
    let mut source = entries.concat();
    source.extend(end_of_file(SIZE - source.len()));
    source.resize(SIZE, 0);
    let (mut converter, mut file) = (Converter::new(0, OnDamage::Fill), Vec::new());
    assert_eq!(converter.file(&mut &source[..], 0, SIZE, &mut file).unwrap(), FileEnd::NextFile);
    file.resize(SIZE, 0);
    let (mut at, mut records) = (0, Vec::new());
    loop {
        match step(&file, at, SIZE - at, at as Offset, Verify::Whole) {
            Step::Record(record) => {
                records.push((at as Offset, record.topic.to_owned(), record.size));
                at += record.size;
            }
            Step::NextFile(next) if next == SIZE as Offset => return (converter, records),
            other => panic!("{other:?} at {at}"),
        }
    }
}

#[test]
fn a_record_without_room_for_more_properties_stays_as_it_is() {
    let long = Message { properties: format!("K\u{1}{}\u{2}", "v".repeat(32_760)), ..message("LONG", 0, "") };
    let short = message("SHORT", 0, "x");
    let first = entry(0, 0, 1, &long, 0);
    let second = entry(first.len() as Offset, 1, 1, &short, 0);
    let place = |it: usize| it as Offset;
    let (long_size, short_size) = (long.encoded_size(), short.encoded_size());
    let (_, records) = converted(&[first.clone(), second.clone()]);
    let filler = (place(long_size), String::new(), 2 * HEADER);
    let moved = (place(first.len() + HEADER), "SHORT".to_owned(), short_size);
    assert_eq!(records, [(0, "LONG".to_owned(), long_size), filler, moved]);
    assert_eq!(converted(&[first]).1.len(), 1, "the last one of a file");
    let (_, records) = converted(&[entry(0, 0, 1, &short, 0)]);
    assert_eq!(records, [(0, "SHORT".to_owned(), short_size + HEADER)]);
}

#[test]
fn a_damaged_record_costs_no_other_one() {
    let size = HEADER + message("T", 0, "x").encoded_size();
    let mut all: Vec<_> = (0..3).map(|i| entry(i * size as Offset, i, 1, &message("T", 0, "x"), i)).collect();
    all[1][HEADER + 4] ^= 1;
    let (converter, records) = converted(&all);
    assert_eq!((converter.messages, converter.damaged), (2, 1));
    let topics: Vec<_> = records.iter().map(|it| (it.1.as_str(), it.2)).collect();
    assert_eq!(topics, [("T", size), ("", size), ("T", size)]);

    let mut source = all.concat();
    source.resize(4096, 0);
    let mut converter = Converter::new(0, OnDamage::EndLog);
    let end = converter.file(&mut &source[..], 0, 4096, &mut Vec::new()).unwrap();
    assert_eq!((end, converter.messages), (FileEnd::Log(size as Offset), 1), "others have the rest");
}

#[test]
fn a_committed_transaction_still_names_its_half_message() {
    let half = message("T", 0, "half");
    let first = entry(0, 0, 1, &half, 0);
    let at = first.len() as Offset;
    let commit = Message { prepared_transaction_offset: HEADER as Offset, ..message("T", 0, "whole") };
    let mut converter = Converter::new(0, OnDamage::Fill);
    let mut source = [first, entry(at, 1, 1, &commit, 0)].concat();
    source.resize(4096, 0);
    let mut out = Vec::new();
    let end = converter.file(&mut &source[..], 0, 4096, &mut out).unwrap();
    assert_eq!(end, FileEnd::Log(out.len() as Offset), "no entry begins there");
    let records = proto::message::records(&out).collect::<Result<Vec<_>, _>>().unwrap();
    assert_eq!((records[1].physical_offset, records[1].prepared_transaction_offset), (at, 0));
}

#[test]
fn zeroes_in_a_property_do_not_end_a_log_that_was_carried_over() {
    let root = tempfile::tempdir().unwrap();
    let properties = format!("KEYS\u{1}{}k\u{2}", "\0".repeat(crate::log::scan::SECTOR));
    let all: Vec<_> =
        (0..3).map(|i| (1, Message { properties: properties.clone(), ..message("T", 0, format!("m{i}")) })).collect();
    write_log(root.path(), &all);
    let carried = convert(config(root.path()), &root.path().join("dledger-n0"), OnDamage::EndLog, &|| false).unwrap();
    carried.put_in_place().unwrap();
    assert_eq!(bodies(&master(config(root.path())), "T", 0), ["m0", "m1", "m2"]);
}
