//! Keeps a connection to the master open, so that no request waits for it. The connection sends requests in the order
//! in which it gets them.

use ha::{Role, RoleState};
use node::remoting::{CallError, Client, ClientConnection};
use proto::code::request;
use proto::remoting::Frame;
use proto::{Epoch, MASTER_ID};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// First pause after a failed attempt. It is short, because a master that was just elected or restarted soon listens.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// Longest wait for a sign of life of a master with a fixed role.
const ANSWER: Duration = Duration::from_secs(1);

/// An open connection to the master of an epoch.
#[derive(Clone)]
pub(super) struct MasterConnection {
    pub epoch: Epoch,
    pub connection: Arc<ClientConnection>,
}

impl MasterConnection {
    pub fn is_open_at(&self, epoch: Epoch) -> bool {
        self.epoch == epoch && !self.connection.is_closed()
    }

    pub fn is_same(&self, other: &MasterConnection) -> bool {
        Arc::ptr_eq(&self.connection, &other.connection)
    }
}

/// The master of a slave.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ForwardTarget {
    epoch: Epoch,
    address: String,
    /// Whether the nameservers know it. Always false in controller mode, where the master has another id.
    is_registered: bool,
    has_fixed_role: bool,
    /// Whether the controllers know it as one of Baton's.
    is_baton: bool,
}

/// `None` unless this replica is a slave.
fn master(role: &mut watch::Receiver<RoleState>) -> Option<ForwardTarget> {
    let role = role.borrow_and_update();
    let is_registered = role.sync_state_set.contains(&MASTER_ID);
    match &role.role {
        Role::Slave { master } => Some(ForwardTarget {
            epoch: role.master_epoch,
            address: master.address.clone(),
            is_registered,
            has_fixed_role: master.id == MASTER_ID,
            is_baton: master.ha_address.is_some(),
        }),
        _ => None,
    }
}

/// Publishes a connection to the present master in `link`, until stopped.
pub(super) async fn maintain(
    mut role: watch::Receiver<RoleState>,
    client: Client,
    link: watch::Sender<Option<MasterConnection>>,
    stop: CancellationToken,
) {
    let kept = async {
        let (mut pause, mut was_registered) = (FIRST_PAUSE, false);
        loop {
            let Some(at) = master(&mut role) else {
                link.send_replace(None);
                if role.changed().await.is_err() {
                    return;
                }
                continue;
            };
            if std::mem::replace(&mut was_registered, at.is_registered) && !at.is_registered {
                // The master's host may have lost its power, which closes no connection. Only a new one shows that.
                client.close(&at.address);
            }
            // A dead host does not even refuse a connection. Do not wait for it once there is a new master.
            let opened = tokio::select! {
                biased;
                () = changes(&mut role, &at) => continue,
                opened = connect(&client, &at) => opened,
            };
            match opened {
                Ok(connection) => {
                    let since = Instant::now();
                    link.send_replace(Some(MasterConnection { epoch: at.epoch, connection: connection.clone() }));
                    let has_changed = tokio::select! {
                        biased;
                        () = changes(&mut role, &at) => true,
                        () = connection.closed() => false,
                    };
                    link.send_replace(None);
                    // A proxy in front of a dead master accepts each connection, and closes it at once.
                    if has_changed || since.elapsed() > LONGEST_PAUSE {
                        pause = FIRST_PAUSE;
                        continue;
                    }
                }
                Err(error) => tracing::debug!(%error, epoch = at.epoch, "no connection to the master yet"),
            }
            tokio::select! {
                biased;
                () = changes(&mut role, &at) => pause = FIRST_PAUSE,
                () = tokio::time::sleep(pause) => pause = (pause * 2).min(LONGEST_PAUSE),
            }
        }
    };
    stop.run_until_cancelled(kept).await;
}

/// Sends one request to the present master, outside the queue of forwarded ones. `None` unless this replica is a slave.
pub(crate) async fn call_master(
    mut role: watch::Receiver<RoleState>,
    client: &Client,
    command: Frame,
    timeout: Duration,
) -> Option<Result<Frame, CallError>> {
    Some(match connect(client, &master(&mut role)?).await {
        Ok(connection) => connection.start(command, timeout).await,
        Err(why) => Err(why),
    })
}

/// Connects to the master. One with a fixed role also has to answer. Its port may be open while it reads its log, or
/// while a supervisor tries to start it. Meanwhile this slave serves consumers, because no other replica does.
async fn connect(client: &Client, master: &ForwardTarget) -> Result<Arc<ClientConnection>, CallError> {
    let connection = client.connection(&master.address).await?;
    // Another program has the master's address. Through a client it could have any text signed with the secret.
    if master.is_baton && connection.signs_as_rocketmq() {
        client.close(&master.address);
        return Err(CallError::Connect { address: master.address.clone(), why: "it refuses a challenge".to_owned() });
    }
    if master.has_fixed_role {
        connection.start(Frame::request(request::EXCHANGE_BROKER_HA_INFO), ANSWER).await?;
    }
    Ok(connection)
}

/// Waits until the master, its epoch or its registration has changed. Waits forever if this replica is stopping.
async fn changes(role: &mut watch::Receiver<RoleState>, at: &ForwardTarget) {
    loop {
        if role.changed().await.is_err() {
            return std::future::pending().await;
        }
        if master(role).as_ref() != Some(at) {
            return;
        }
    }
}
