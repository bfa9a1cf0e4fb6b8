//! Masters and slaves whose roles are fixed: RocketMQ's protocol without epochs, by its bytes, and what an
//! acknowledgement means.

use crate::cluster::*;
use ha::{Ack, FixedRole, Role};
use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use parking_lot::Mutex;
use proto::body::{BrokerMemberGroup, GetBrokerMemberGroupResponseBody, KvTable};
use proto::code::request;
use proto::remoting::Frame;
use proto::{BrokerId, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

/// Copies a master's log as RocketMQ's slaves do: 8 bytes there, 12 bytes and the log back.
struct JavaSlave {
    stream: TcpStream,
    log: Vec<u8>,
}

impl JavaSlave {
    async fn connect(master: &Broker) -> JavaSlave {
        let mut stream = TcpStream::connect(master.replication.ha_address()).await.unwrap();
        stream.write_all(&0_i64.to_be_bytes()).await.unwrap();
        JavaSlave { stream, log: Vec::new() }
    }

    /// Takes packets until its log has this end, without acknowledging them.
    async fn copy(&mut self, end: Offset) {
        while (self.log.len() as Offset) < end {
            let mut header = [0; 12];
            self.stream.read_exact(&mut header).await.unwrap();
            let (offset, size) = header.split_at(8);
            let size = i32::from_be_bytes(size.try_into().unwrap()) as usize;
            assert_eq!(i64::from_be_bytes(offset.try_into().unwrap()), self.log.len() as Offset);
            let mut body = vec![0; size];
            self.stream.read_exact(&mut body).await.unwrap();
            self.log.extend_from_slice(&body);
        }
    }

    async fn acknowledge(&mut self) {
        self.stream.write_all(&(self.log.len() as Offset).to_be_bytes()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_waits_for_nobody_acknowledges_at_once_and_serves_javas_slaves() {
    let folder = tempfile::tempdir().unwrap();
    let master = Broker::fixed(FixedRole::AsyncMaster, None, folder.path()).await.unwrap();
    assert_eq!(master.replication.state().borrow().role, Role::Master);
    let (end, ack) = master.send("at once");
    assert_eq!(ack.await, Ack::Acknowledged);
    assert_eq!(master.store.confirm_offset(), end, "consumers see it");
    let mut slave = JavaSlave::connect(&master).await;
    slave.copy(end).await;
    assert_eq!(slave.log, bytes(&master.store));
    assert!(!folder.path().join("epochFileCheckpoint").exists(), "a fixed role has no epochs");
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_double_write_tells_whether_a_slave_has_the_message() {
    let folder = tempfile::tempdir().unwrap();
    let master = Broker::fixed(FixedRole::SyncMaster, None, folder.path()).await.unwrap();
    let (end, ack) = master.send("nobody else has this");
    assert_eq!(ack.await, Ack::SlaveNotAvailable);

    let mut slave = JavaSlave::connect(&master).await;
    slave.copy(end).await;
    slave.acknowledge().await;
    wait("the slave counts", || master.replication.status().in_sync_slaves == 1).await;
    let (end, ack) = master.send("both have this");
    let ack = tokio::spawn(ack);
    slave.copy(end).await;
    slave.acknowledge().await;
    assert_eq!(ack.await.unwrap(), Ack::Acknowledged);
    assert_eq!(slave.log, bytes(&master.store));

    let (end, ack) = master.send("the slave does not say whether it has this");
    assert_eq!(ack.await, Ack::Timeout);
    assert_eq!(master.store.confirm_offset(), end, "consumers see it all the same");
    drop(slave);
    wait("the slave is gone", || master.replication.status().in_sync_slaves == 0).await;
    assert_eq!(master.send("alone again").1.await, Ack::SlaveNotAvailable);
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_that_was_ahead_gets_nothing_until_it_is_emptied() {
    const END_OF_SLAVE: Offset = 200;
    let folder = tempfile::tempdir().unwrap();
    let master = Broker::fixed(FixedRole::AsyncMaster, None, folder.path()).await.unwrap();
    for when in ["its log is longer", "the master has overtaken it"] {
        let mut slave = TcpStream::connect(master.replication.ha_address()).await.unwrap();
        slave.write_all(&END_OF_SLAVE.to_be_bytes()).await.unwrap();
        assert!(slave.read_u8().await.is_err(), "{when}");
        master.send(&"x".repeat(END_OF_SLAVE as usize)).1.await;
        // An empty one gets the same id.
        JavaSlave::connect(&master).await.copy(master.store.max_offset()).await;
    }
    master.stop().await;
}

/// What a nameserver and a master's listen port answer to a slave.
#[derive(Default)]
struct Answers {
    members: BTreeMap<BrokerId, String>,
    ha_address: String,
    log_end: Offset,
}

struct Rpc(Arc<Mutex<Answers>>);

impl Handler for Rpc {
    fn handle(&self, _: &Arc<Connection>, question: Frame) -> Reply {
        let answers = self.0.lock();
        let success = Frame::response(0);
        Reply::Now(match question.code {
            request::GET_BROKER_MEMBER_GROUP => {
                let group = BrokerMemberGroup { broker_addrs: answers.members.clone(), ..BrokerMemberGroup::default() };
                let body = GetBrokerMemberGroupResponseBody { broker_member_group: Some(group) };
                success.with_body(proto::json::to_vec(&body))
            }
            request::EXCHANGE_BROKER_HA_INFO => success.with_ext("masterHaAddress", &answers.ha_address),
            request::GET_BROKER_RUNTIME_INFO => {
                let figures = [("commitLogMinOffset", 0), ("commitLogMaxOffset", answers.log_end)];
                let table = figures.map(|(key, value)| (key.to_owned(), value.to_string())).into();
                success.with_body(proto::json::to_vec(&KvTable { table }))
            }
            other => Frame::error(3, format!("{other}")),
        })
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

/// One process in the place of the nameserver and of the master's listen port.
async fn serve(answers: &Arc<Mutex<Answers>>, stop: &CancellationToken) -> String {
    let listener = Listener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local.to_string();
    tokio::spawn(listener.serve(Arc::new(Rpc(answers.clone())), None, Limits::default(), stop.clone()));
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_finds_its_master_by_name_and_goes_on_after_its_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (answers, stop) = (Arc::<Mutex<Answers>>::default(), CancellationToken::new());
    let address = serve(&answers, &stop).await;
    let slave =
        Broker::fixed(FixedRole::Slave(BrokerId(1)), Some(&address), &folder.path().join("slave")).await.unwrap();
    let mut role = slave.replication.state();
    told("it is a slave, and knows no master yet", &mut role, |it| it.role != Role::Unassigned).await;
    assert!(slave.is_slave() && slave.replication.admit().is_err());

    for run in 0..2 {
        let master_root = folder.path().join("master");
        let master = Broker::fixed(FixedRole::AsyncMaster, None, &master_root).await.unwrap();
        for i in 0..100 {
            let _unawaited = master.send(&format!("message {i} of run {run}"));
        }
        let end = master.store.max_offset();
        *answers.lock() = Answers {
            members: [(proto::MASTER_ID, address.clone())].into(),
            ha_address: master.replication.ha_address().to_owned(),
            log_end: end,
        };
        wait("the slave has everything, and its readers see it", || slave.store.dispatched_offset() == end).await;
        assert_eq!(bytes(&slave.store), bytes(&master.store));
        master.stop().await;
    }
    slave.stop().await;

    // The first master still answers at its address, so a second one of its name does not start.
    let second = Broker::fixed(FixedRole::AsyncMaster, Some(&address), &folder.path().join("second")).await;
    let why = second.err().expect("refused").to_string();
    assert!(why.contains("`brokerName=broker-a`") && why.contains(&address), "{why}");
    stop.cancel();
}
