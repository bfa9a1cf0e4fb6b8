//! When a master tells a slave of its confirm offset, for which the slave's consumers wait.

use crate::cluster::{message, store_config};
use ha::links::transfer::{Next, Transfer};
use ha::replica::epochs::EpochHistory;
use proto::ha::{EpochEntry, SlaveHandshake, SlaveKind};
use proto::{BrokerId, Epoch};
use std::sync::Arc;
use store::Store;

#[test]
fn a_slave_hears_at_once_of_a_single_message_and_with_the_next_packet_of_many() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(store_config(folder.path())).unwrap().0;
    store.open_writes(Epoch(1));
    let history = Arc::new(EpochHistory::from_entries([EpochEntry { epoch: Epoch(1), start: 0 }]).unwrap());
    let slave =
        SlaveHandshake { sync_from_last_file: false, kind: SlaveKind::Baton, slave: BrokerId(2), set_digest: 0 };
    let mut transfer = Transfer::new(&store, history, &slave, 0, 5_000, 0);
    let mut next = |now| match transfer.next(now, &store, usize::MAX).unwrap() {
        Next::Bytes(..) => "bytes".to_owned(),
        Next::Heartbeat(header) if header.confirm_offset == store.max_offset() => "confirmed".to_owned(),
        Next::Wait(until) => format!("wait until {until}"),
        _ => "something else".to_owned(),
    };
    let mut send = |now| {
        let end = store.append(&[message("order")]).unwrap().end;
        assert_eq!(next(now), "bytes");
        store.set_confirm_offset(end);
        next(now)
    };
    assert_eq!([100, 101, 102].map(&mut send), ["confirmed", "wait until 106", "wait until 107"]);
    assert_eq!([107, 107].map(&mut next), ["confirmed", "wait until 5107"]);
    store.shutdown().unwrap();
}
