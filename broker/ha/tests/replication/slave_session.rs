//! A slave's session with a real store, and with handshakes instead of a master.

use crate::cluster::{message, store_config, wait};
use bytes::BytesMut;
use ha::links::slave_session::{SlaveEnvironment, SlaveSession, Trouble};
use ha::replica::epochs::EpochHistory;
use ha::replica::slave::{JAVA_BEHIND_TRIES, Peer, SlaveConfig};
use proto::ha::{EpochEntry, MasterHandshake};
use proto::{BrokerId, Epoch, Millis, Offset};
use store::Store;

struct TestEnvironment<'a> {
    store: &'a Store,
    history: EpochHistory,
}

impl SlaveEnvironment for TestEnvironment<'_> {
    fn now(&self) -> Millis {
        0
    }
    fn store(&self) -> &Store {
        self.store
    }
    fn history(&self) -> EpochHistory {
        self.history.clone()
    }
    fn save_history(&mut self, history: EpochHistory) -> anyhow::Result<()> {
        self.history = history;
        Ok(())
    }
    fn own_end(&self) -> Offset {
        self.store.max_offset()
    }
    fn send(&mut self, _: &[u8]) {}
    fn ask_controller(&mut self) {}
    fn alarm(&mut self, trouble: Trouble) {
        panic!("{trouble:?}");
    }
}

/// RocketMQ's broker is elected while the confirm offset lies inside a message, which it cuts. A slave that took this
/// for the loss of a confirmed message would wait for ten minutes.
#[tokio::test]
async fn a_message_that_was_confirmed_in_part_keeps_no_slave_from_a_master_of_rocketmqs() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(store_config(folder.path())).unwrap().0;
    store.open_writes(Epoch(1));
    let whole = store.append(&[message("confirmed")]).unwrap().end;
    store.append(&[message("confirmed in part")]).unwrap();
    store.close_writes("another replica is master");
    store.set_confirm_offset(whole + 1);
    wait("the first message is in its queue", || store.dispatched_offset() == whole).await;

    // The master leads epoch 3. Its history leaves that out, because epoch 2 has no bytes.
    let entries = vec![EpochEntry { epoch: Epoch(1), start: 0 }, EpochEntry { epoch: Epoch(2), start: whole }];
    let mut env = TestEnvironment { store: &store, history: EpochHistory::from_entries([entries[0]]).unwrap() };
    let mut handshake = Vec::new();
    MasterHandshake { max_offset: whole, last_epoch: Epoch(2), entries }.encode(&mut handshake);
    let mut session = SlaveSession::new(SlaveConfig {
        me: BrokerId(2),
        set_digest: 0,
        promised: Epoch(3),
        peer: Peer::Java,
        sync_from_last_file: false,
        async_learner: false,
        compared_bytes: 0,
        heartbeat_ms: 5_000,
        housekeeping_ms: 20_000,
    });
    for _ in 0..JAVA_BEHIND_TRIES {
        session.on_connected(&mut env).unwrap();
        if let Err(why) = session.on_bytes(&mut env, &mut BytesMut::from(&handshake[..])) {
            session.on_ended(&why);
        }
    }
    assert!(session.is_copying());
    assert_eq!(store.max_offset(), whole);
    store.shutdown().unwrap();
}
