//! This replica as a relay: the [`Transport`] to the master that its own role names. All clients share one link.

use super::metrics::ForwardMetrics;
use forwarding::ForwardRefusal;
use forwarding::driver::{Attempt, Transport};
use forwarding::masters::{self, Access, Availabilities, Availability, Report, Target};
use forwarding::relay::Order;
use forwarding::remoting::{self, Relayed};
use forwarding::treatment::RequestKind;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ha::{MasterAddress, Role, RoleState};
use node::remoting::server::counted_size;
use node::remoting::{CallError, Client, ClientConnection};
use proto::code::response;
use proto::forward::{ForwardHeader, repeat_age};
use proto::remoting::{Frame, MAX_FRAME};
use proto::{Epoch, MASTER_ID, Millis};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// Longest wait for the answer of a master that the controllers do not vouch for.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// So many bytes of a waiting request do not count, so that one client cannot keep out the small replies of others.
const SMALL_REPLY: usize = 1 << 10;
/// In place of the master's address: this replica.
const OWN_ADDRESS: &str = "";

pub struct ToMaster {
    set: String,
    client: Client,
    role: watch::Receiver<RoleState>,
    answer_timeout: Duration,
    metrics: ForwardMetrics,
    /// Bytes for requests that wait on the master for other clients. With twice as many it would read no sends.
    waiting_bytes: Arc<Semaphore>,
    /// Whether a link to another replica is open.
    pub is_linked: watch::Sender<bool>,
    /// A change closes the link.
    reconnect: watch::Sender<()>,
}

pub struct Outgoing {
    pub relayed: Relayed,
    pub connection_id: u64,
    pub born_host: SocketAddr,
    /// See [`super::Forwarding::waits_for_clients`].
    pub waits_for_clients: bool,
}

pub enum Answer {
    OfMaster(Frame),
    /// This replica has become the master. It gets the request back, marked as a repeat if it is one.
    ExecuteHere(Frame),
}

pub enum Link {
    Here,
    Remote(RemoteLink),
}

pub struct RemoteLink {
    connection: Arc<ClientConnection>,
    epoch: Epoch,
    /// Whether the master is RocketMQ's, which looks up no repeat.
    is_foreign: bool,
    reconnect: watch::Receiver<()>,
    is_linked: watch::Sender<bool>,
}

impl Drop for RemoteLink {
    fn drop(&mut self) {
        self.is_linked.send_replace(false);
    }
}

impl ToMaster {
    pub fn new(
        set: &str,
        client: Client,
        role: watch::Receiver<RoleState>,
        answer_timeout: Duration,
        metrics: ForwardMetrics,
    ) -> ToMaster {
        let (set, waiting_bytes) = (set.to_owned(), Arc::new(Semaphore::new(MAX_FRAME)));
        let (is_linked, reconnect) = Default::default();
        ToMaster { set, client, role, answer_timeout, metrics, waiting_bytes, is_linked, reconnect }
    }

    /// Tells the driver who is master, until the caller drops this future.
    pub async fn follow_role(&self, availabilities: &watch::Sender<Availabilities>) {
        let (mut role, mut was_registered) = (self.role.clone(), false);
        loop {
            let state = role.borrow_and_update().clone();
            let access = Access::Master { epoch: state.master_epoch };
            let at = |address: &str| Target { set: self.set.clone(), address: address.to_owned(), access };
            let availability = match &state.role {
                Role::Master => Availability::Master(at(OWN_ADDRESS)),
                Role::Slave { master } if !master.address.is_empty() => Availability::Master(at(&master.address)),
                Role::Slave { .. } | Role::Unassigned => Availability::Electing,
            };
            availabilities.send_replace([(self.set.clone(), availability)].into());
            // Only a master with a fixed role is a member under this id, while the nameservers know it. Its host may
            // have lost its power, which closes no connection. Only a new one shows that.
            let is_registered = state.sync_state_set.contains(&MASTER_ID);
            if std::mem::replace(&mut was_registered, is_registered) && !is_registered {
                self.disconnect();
            }
            if role.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn disconnect(&self) {
        self.reconnect.send_replace(());
    }

    fn send_to(&self, link: &RemoteLink, request: &Outgoing, mut frame: Frame) -> BoxFuture<'static, Attempt<Answer>> {
        let refused = |refusal| std::future::ready(Attempt::Answered(Answer::OfMaster(refusal))).boxed();
        if link.is_foreign && is_repeated_send(&frame) {
            self.metrics.refused(ForwardRefusal::Unknown);
            return refused(remoting::refusal(ForwardRefusal::Unknown));
        }
        let by = self.role.borrow().broker_id;
        ForwardHeader { by, born_host: request.born_host, epoch: link.epoch }.write(&mut frame.ext);
        let bytes = if request.waits_for_clients { counted_size(&frame).saturating_sub(SMALL_REPLY) } else { 0 };
        let Ok(reserved) = self.waiting_bytes.clone().try_acquire_many_owned(bytes as u32) else {
            return refused(Frame::error(
                response::SYSTEM_BUSY,
                "too many large requests wait on the master; try again",
            ));
        };
        self.metrics.sent();
        let (metrics, sent) = (self.metrics.clone(), Instant::now());
        let ended = remoting::send(&link.connection, frame, self.answer_timeout).map(move |attempt| {
            drop(reserved);
            attempt.map(|answer| {
                metrics.answered(sent.elapsed());
                Answer::OfMaster(answer)
            })
        });
        ended.boxed()
    }
}

impl Transport for ToMaster {
    type Request = Outgoing;
    type Answer = Answer;
    type Link = Link;

    fn set<'a>(&'a self, _: &'a Availabilities, _: Option<&'a str>) -> Option<&'a str> {
        Some(&self.set)
    }

    fn order(request: &Outgoing) -> Order {
        Order::OfConnection(request.connection_id)
    }

    async fn connect(&self, target: &Target) -> Result<Link, String> {
        if target.address == OWN_ADDRESS {
            return Ok(Link::Here);
        }
        let reconnect = self.reconnect.subscribe();
        let master = master_of(&self.role).filter(|master| master.address == target.address);
        let (master, epoch) = master.zip(target.epoch()).ok_or("another replica is the master by now")?;
        let connection = connect(&self.client.with_own_connections(), &master).await.map_err(|why| why.to_string())?;
        // The port of a master with a fixed role may be open while it reads its log, or while a supervisor tries to
        // start it. Until it answers, this slave serves consumers, because no other replica does.
        let mut report = Report::Pending;
        if master.id == MASTER_ID || master.ha_address.is_none() {
            let answer = connection.start(masters::question(Report::Unreachable), PROBE_TIMEOUT).await;
            report = Report::of_answer(&self.set, &answer.map_err(|why| why.to_string())?);
        }
        if report == Report::Unreachable {
            return Err("it stops, or belongs to another broker set".into());
        }
        self.is_linked.send_replace(true);
        let (is_foreign, is_linked) = (report == Report::Foreign, self.is_linked.clone());
        Ok(Link::Remote(RemoteLink { connection, epoch, is_foreign, reconnect, is_linked }))
    }

    async fn closed(link: &Link) {
        let Link::Remote(link) = link else { return std::future::pending().await };
        let mut reconnect = link.reconnect.clone();
        tokio::select! {
            biased;
            () = link.connection.closed() => {}
            _ = reconnect.changed() => {}
        }
    }

    fn send(&self, link: &Link, request: &Outgoing, age: Option<Millis>) -> BoxFuture<'static, Attempt<Answer>> {
        let frame = request.relayed.attempt(age);
        let attempt = match link {
            Link::Remote(link) => return self.send_to(link, request, frame),
            Link::Here if self.role.borrow().role == Role::Master => Attempt::Answered(Answer::ExecuteHere(frame)),
            Link::Here => Attempt::Refused,
        };
        std::future::ready(attempt).boxed()
    }
}

/// Whether an earlier master may have stored this request.
pub fn is_repeated_send(frame: &Frame) -> bool {
    RequestKind::of(frame.code) == RequestKind::Send && repeat_age(&frame.ext).is_some()
}

/// Sends one request to the present master, outside the relay. `None` unless this replica is a slave.
pub async fn call_master(
    role: watch::Receiver<RoleState>,
    client: &Client,
    request: Frame,
    timeout: Duration,
) -> Option<Result<Frame, CallError>> {
    Some(match connect(client, &master_of(&role)?).await {
        Ok(connection) => connection.start(request, timeout).await,
        Err(why) => Err(why),
    })
}

/// `None` unless this replica is a slave.
fn master_of(role: &watch::Receiver<RoleState>) -> Option<MasterAddress> {
    if let Role::Slave { master } = &role.borrow().role { Some(master.clone()) } else { None }
}

async fn connect(client: &Client, master: &MasterAddress) -> Result<Arc<ClientConnection>, CallError> {
    let connection = client.connection(&master.address).await?;
    // The controllers know one of Baton's there, so another program has its address. Through a client that program
    // could have any text signed with the secret.
    if master.ha_address.is_some() && connection.signs_as_rocketmq() {
        client.close(&master.address);
        return Err(CallError::Connect { address: master.address.clone(), why: "it refuses a challenge".to_owned() });
    }
    Ok(connection)
}
