//! Writes that wait for a master.

use super::*;
use bytes::BytesMut;
use futures_util::StreamExt;
use futures_util::future::select_all;
use futures_util::stream::FuturesUnordered;
use proto::forward::{ForwardHeader, ForwardOutcome};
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
    ForwardHeader { by: 2, born_host: ([10, 0, 0, 1], 4000).into(), epoch: 1 }.write(&mut forwarded.ext);
    let sends = (0..4).map(|_| Box::pin(client.call(&running.address, forwarded.clone(), DEADLINE)));
    let refused = select_all(sends).await.0.expect("an answer");
    assert!(refused.remark.as_ref().is_some_and(|it| it.contains("too many requests wait")), "{refused:?}");
    assert_eq!(ForwardOutcome::read(&refused), None);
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

/// The first send waits for its topic. The connection is never idle afterwards, because each send waits for a flush.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_connection_leaves_the_queue_of_held_writes() {
    let sync = crate::config::FlushDiskType::SyncFlush;
    let broker = Fixture::start_with(|it| (it.forward_hold_count, it.flush_disk_type) = (40, sync)).await;
    // More sends are under way than the queue holds, but only after the first ones have passed it.
    let mut under_way: FuturesUnordered<_> = (0..10).map(|_| broker.send("T", 0, "x")).collect();
    for answered in 0..2_000 {
        let answer = under_way.next().await.expect("a send is under way");
        assert_eq!(answer.code, response::SUCCESS, "after {answered}: {:?}", answer.remark);
        while under_way.len() < if answered < 1_000 { 10 } else { 100 } {
            under_way.push(broker.send("T", 0, "x"));
        }
    }
    drop(under_way);
    broker.stop().await;
}
