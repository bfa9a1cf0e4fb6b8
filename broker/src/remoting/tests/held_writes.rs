//! Writes that wait for a master.

use super::*;
use bytes::BytesMut;
use futures_util::future::select_all;
use proto::forward::{ForwardHeader, ForwardOutcome};
use proto::{BrokerId, Epoch};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A broker with places for four writes. No controller answers, so there is no master.
async fn without_master(root: &std::path::Path, stop: &CancellationToken) -> Running {
    let mut config = config(root);
    (config.enable_controller_mode, config.controller_addr) = (true, "127.0.0.1:1".into());
    (config.forward_hold_count, config.forward_hold_millis) = (4, 60_000);
    crate::start(config, stop.clone()).await.expect("a broker")
}

/// The slave would send it again behind later sends of its client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_send_without_a_place_is_refused_for_good() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let running = without_master(root.path(), &stop).await;
    let (client, mut forwarded) = (Client::new(ClientOptions::default()), send("T", 0, "x", ""));
    ForwardHeader { by: BrokerId(2), born_host: ([10, 0, 0, 1], 4000).into(), epoch: Epoch(1) }
        .write(&mut forwarded.ext);
    let sends = (0..4).map(|_| Box::pin(client.call(&running.address, forwarded.clone(), DEADLINE)));
    let refused = select_all(sends).await.0.expect("an answer");
    assert!(refused.remark.as_ref().is_some_and(|it| it.contains("too many requests wait")), "{refused:?}");
    assert_eq!(ForwardOutcome::read(&refused), None);
    stop.cancel();
    running.finished().await.expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_consumers_leave_the_places_of_writes_free() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let running = without_master(root.path(), &stop).await;
    let client = Client::new(ClientOptions::default());
    let connection = client.connection(&running.address).await.expect("connected");
    let pops = vec![Frame::request(request::POP_MESSAGE); 10];
    let requests = pops.into_iter().chain(vec![send("T", 0, "x", ""); 4]);
    let (refused, index, _) = select_all(requests.map(|it| Box::pin(connection.start(it, DEADLINE)))).await;
    assert_eq!(index, 13, "one address has three places for writes: {refused:?}");
    stop.cancel();
    running.finished().await.expect("a clean end");
}

/// One address may take three quarters of the places. A client can write any address into a PROXY header.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invented_addresses_take_no_more_places_than_a_real_one() {
    let (root, stop) = (tempfile::tempdir().expect("temp dir"), CancellationToken::new());
    let running = without_master(root.path(), &stop).await;
    let mut sockets = Vec::new();
    for host in [1, 2] {
        let header = format!("PROXY TCP4 10.0.0.{host} 10.0.0.9 40000 10911\r\n");
        let mut bytes = BytesMut::from(header.as_bytes());
        (0..2).for_each(|_| send("T", 0, "x", "").encode(&mut bytes));
        let mut socket = TcpStream::connect(&running.address).await.expect("connected");
        socket.write_all(&bytes).await.expect("sent");
        sockets.push(socket);
    }
    let refused = select_all(sockets.iter_mut().map(|it| Box::pin(it.read_u8())));
    tokio::time::timeout(DEADLINE, refused).await.expect("the fourth write is refused").0.expect("an answer");
    stop.cancel();
    running.finished().await.expect("a clean end");
}

/// The first send waits for its topic, and then for a slave that acknowledges nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_connection_leaves_the_queue_of_held_writes() {
    let broker = Fixture::start_with(|it| {
        (it.forward_hold_count, it.broker_role) = (16, config::BrokerRole::SyncMaster);
        it.ha_trusted_addresses = "127.0.0.1".to_owned();
    })
    .await;
    let asked = broker.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO)).await;
    let info: proto::header::ExchangeHaInfo = asked.header().expect("the master's addresses");
    let mut slave = TcpStream::connect(info.master_ha_address.expect("one for slaves")).await.expect("connected");
    slave.write_i64(0).await.expect("its log's end");
    broker.until(|it| !it.contains("\"slaves\":[]")).await;
    let (mut under_way, mut copied) = (Vec::new(), Vec::new());
    for count in 1..=20 {
        under_way.push(Box::pin(broker.send("T", 0, "a busy body")));
        while String::from_utf8_lossy(&copied).matches("a busy body").count() < count {
            tokio::select! {
                read = slave.read_buf(&mut copied) => assert!(read.expect("read") > 0),
                (answer, ..) = select_all(&mut under_way) => panic!("one has ended already: {:?}", answer.remark),
            }
        }
    }
    drop((under_way, slave));
    broker.stop().await;
}
