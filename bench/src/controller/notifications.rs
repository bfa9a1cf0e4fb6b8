//! The listeners of simulated brokers. They read the controllers' notifications (1008) of new masters.

use bytes::BytesMut;
use proto::code::request;
use proto::header::NotifyBrokerRoleChangedRequest;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Instant;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// A notification that a host received.
#[derive(Debug)]
pub(super) struct RoleNotification {
    pub(super) host: usize,
    pub(super) master: Option<BrokerId>,
    pub(super) epoch: Epoch,
    pub(super) sync_state_set_epoch: i32,
    pub(super) at: Instant,
}

/// By name of the set: the newest epoch that the host knows.
pub(super) type Known = BTreeMap<String, Arc<AtomicI32>>;

/// Accepts connections until it is dropped. Then all of them close.
pub(super) async fn listen(
    host: usize,
    listener: TcpListener,
    known: Known,
    told: mpsc::UnboundedSender<RoleNotification>,
) {
    let known = Arc::new(known);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(
                    (stream, _)
                ) => drop(connections.spawn(read_notifications(host, stream, known.clone(), told.clone()))),
                // There is no free descriptor. Other connections may close theirs first.
                Err(_) => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Reads notifications. A controller's probe closes the connection without sending anything.
async fn read_notifications(
    host: usize,
    mut stream: TcpStream,
    known: Arc<Known>,
    told: mpsc::UnboundedSender<RoleNotification>,
) {
    let mut buffer = BytesMut::new();
    loop {
        match Frame::decode(&mut buffer) {
            Ok(Some(command)) => {
                // After the measurement the receiver is gone.
                let _ = read(host, &command, &known).map(|it| told.send(it));
            }
            Ok(None) if matches!(stream.read_buf(&mut buffer).await, Ok(read) if read > 0) => {}
            Ok(None) | Err(_) => return,
        }
    }
}

fn read(host: usize, command: &Frame, known: &Known) -> Option<RoleNotification> {
    let it: NotifyBrokerRoleChangedRequest =
        command.header().ok().filter(|_| command.code == request::NOTIFY_BROKER_ROLE_CHANGED)?;
    let (master, epoch, sync_state_set_epoch) = (it.master_broker_id, it.master_epoch?, it.sync_state_set_epoch?);
    known.get(&it.broker_name?)?.fetch_max(epoch.get(), Ordering::Relaxed);
    Some(RoleNotification { host, master, epoch, sync_state_set_epoch, at: Instant::now() })
}
