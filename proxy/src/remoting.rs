//! Serves remoting clients, to which the proxy is nameserver and broker at once. Begin with [`Port`].

mod link;
mod registration;
mod route;
mod send;
mod store_host;
mod waiting_read;

use crate::Proxy;
use crate::routes::Arrival;
use crate::stop::unless_stopped;
use forwarding::ForwardRefusal;
use forwarding::driver::Driver;
use forwarding::refused_query::{Asker, Doubt};
use forwarding::treatment::{Treatment, is_of_applications};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use link::Remoting;
use node::remoting::{Connection, Handler, Reply};
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::{MSG_REGION, TRACE_ON};
use proto::network::FOR_STRANGER;
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use waiting_read::WaitingRead;

/// Every client has given up a request by then.
const TOO_LATE: Duration = Duration::from_secs(6);

/// What answers the remoting requests on one port.
#[derive(Clone)]
pub struct Port {
    pub proxy: Arc<Proxy>,
    /// The broker set that the port stands for, if it is one set's own.
    pub set: Option<String>,
}

/// What the proxy keeps for a connection.
#[derive(Default)]
struct ClientState {
    /// Set from its first request to a broker on.
    driver: Mutex<Option<Arc<Driver<Remoting>>>>,
    doubt: Doubt,
    /// Cancelled once the last send that has waited for its topic is queued or refused.
    held_send: Mutex<Option<CancellationToken>>,
}

impl ClientState {
    fn of(connection: &Connection) -> &ClientState {
        connection.state()
    }
}

/// Who answers a request.
#[derive(Debug, PartialEq, Eq)]
enum Destination {
    AnyNameserver,
    AllNameservers,
    BrokerSet(Treatment),
}

/// `None` for a request that the proxy refuses. It never passes on what servers ask of each other.
fn destination(command: &Frame, allows_administration: bool) -> Option<Destination> {
    use request::*;
    match command.code {
        code if is_of_applications(code) => Some(Destination::BrokerSet(Treatment::of(command))),
        GET_ROUTEINFO_BY_TOPIC => Some(Destination::AnyNameserver),
        _ if !allows_administration => None,
        GET_BROKER_CLUSTER_INFO | GET_ALL_TOPIC_LIST_FROM_NAMESERVER | GET_TOPICS_BY_CLUSTER => {
            Some(Destination::AnyNameserver)
        }
        GET_KV_CONFIG | GET_KVLIST_BY_NAMESPACE => Some(Destination::AnyNameserver),
        PUT_KV_CONFIG | DELETE_KV_CONFIG | DELETE_TOPIC_IN_NAMESRV => Some(Destination::AllNameservers),
        WIPE_WRITE_PERM_OF_BROKER | ADD_WRITE_PERM_OF_BROKER => Some(Destination::AllNameservers),
        NOTIFY_BROKER_ROLE_CHANGED | BATON_METADATA_SYNC..=BATON_RELAY_HELLO => None,
        _ => Some(Destination::BrokerSet(Treatment::of(command))),
    }
}

/// Whether the body of the answer consists of messages.
fn reads_messages(code: i32) -> bool {
    use request::*;
    matches!(code, PULL_MESSAGE | LITE_PULL_MESSAGE | POP_MESSAGE | POP_LITE_MESSAGE)
        || matches!(code, PEEK_MESSAGE | QUERY_MESSAGE | VIEW_MESSAGE_BY_ID)
}

impl Handler for Port {
    fn handle(&self, connection: &Arc<Connection>, command: Frame) -> Reply {
        // Brokers and nameservers see the proxy's address, which they may trust.
        if connection.is_stranger() && !self.proxy.config.admits_strangers() {
            return Reply::Now(node::listener::refuse_stranger(connection.source.ip()));
        }
        let marked = |it: Frame| if connection.is_stranger() { it.with_ext(FOR_STRANGER, true) } else { it };
        let settings = &self.proxy.config.remoting;
        if settings.remoting_listen_port == 0 {
            let why = "this mqproxy serves only gRPC (`remotingListenPort=0`): give this client a nameserver's address";
            return Reply::Now(Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, why));
        }
        let proxy = self.proxy.clone();
        match destination(&command, settings.remoting_administration_enabled) {
            Some(Destination::BrokerSet(treatment)) => self.serve_as_broker(connection, command, treatment),
            Some(Destination::AnyNameserver) => {
                let client = Arrival { from: connection.peer.ip(), reached: connection.local };
                Reply::Later(route::ask(proxy, client, marked(command)).boxed())
            }
            Some(Destination::AllNameservers) => Reply::Later(route::change(proxy, marked(command)).boxed()),
            None => Reply::Now(not_for_applications(command.code)),
        }
    }

    /// The answers then stay with the link, which reads no more.
    fn waits_for_reader(&self, code: i32) -> bool {
        reads_messages(code)
    }

    fn keeps_answer(&self, code: i32) -> bool {
        reads_messages(code)
    }

    fn outlives_connection(&self, code: i32, is_one_way: bool) -> bool {
        is_one_way || code == request::CONSUMER_SEND_MSG_BACK
    }

    /// The broker's quota decides, because only that one knows what a request costs. The proxy reads these two itself.
    fn is_exempt(&self, code: i32, _: Option<&Frame>) -> bool {
        !matches!(code, request::GET_ROUTEINFO_BY_TOPIC | request::HEART_BEAT)
    }

    /// The link closes with the client's last request, so the broker notices that the client has left.
    fn closed(&self, connection: &Arc<Connection>) {
        ClientState::of(connection).driver.lock().take();
    }
}

impl Port {
    fn serve_as_broker(&self, connection: &Arc<Connection>, command: Frame, treatment: Treatment) -> Reply {
        if treatment == Treatment::SEND {
            return Reply::Later(self.send(connection, command));
        }
        if let Err(refusal) = ClientState::of(connection).doubt.check(command.code) {
            return Reply::Now(refusal);
        }
        if let Some(asker) = Asker::of(&command) {
            let (answer, connection) = (self.relay(connection, command, treatment), connection.clone());
            return Reply::Later(async move { asker.watch(&ClientState::of(&connection).doubt, answer).await }.boxed());
        }
        if let Some(read) = WaitingRead::of(&command).filter(|_| treatment.poll_ms > 0) {
            // Older clients get no GO_AWAY. After each answer they would ask again, and keep the proxy from ending.
            if self.proxy.listeners.stop.is_cancelled() {
                return Reply::None;
            }
            let (answer, connection) = (self.relay(connection, command, treatment), connection.clone());
            return Reply::Later(Box::pin(async move {
                unless_stopped(&connection.graceful_stop, answer).await.unwrap_or_else(|| read.without_messages())
            }));
        }
        Reply::Later(self.relay(connection, command, treatment))
    }

    /// Queues the request now, behind the earlier ones.
    fn relay(&self, connection: &Arc<Connection>, command: Frame, treatment: Treatment) -> BoxFuture<'static, Frame> {
        let code = command.code;
        let Some(driver) = self.driver(connection, &command) else {
            let why = "mqproxy cannot tell the broker set that this request is for; the client's next route names the \
                       set's own port";
            return refuse(code, Frame::error(response::SERVICE_NOT_AVAILABLE, why)).boxed();
        };
        self.proxy.metrics.requests.inc();
        if matches!(code, request::GET_CONSUMER_LIST_BY_GROUP | request::QUERY_ASSIGNMENT) {
            return ask_for_members(driver, command, treatment).boxed();
        }
        let call = driver.call(driver.transport().note(command, treatment), treatment);
        Box::pin(async move {
            match call.await {
                Ok(mut answer) => {
                    if treatment == Treatment::SEND {
                        store_host::replace_in_ids(&mut answer, driver.transport().store_host());
                    } else if reads_messages(code) && !answer.body.is_empty() {
                        answer.body = store_host::replace_in_records(answer.body, driver.transport().store_host());
                    }
                    answer
                }
                Err(why) => Box::pin(unanswered(driver.transport(), code, why)).await,
            }
        })
    }

    /// A connection stays with the set of its first request, so it outlasts the arrival of a second set.
    fn driver(&self, connection: &Arc<Connection>, command: &Frame) -> Option<Arc<Driver<Remoting>>> {
        let mut driver = ClientState::of(connection).driver.lock();
        if driver.is_some() {
            return driver.clone();
        }
        let set = self.set.clone().or_else(|| self.set_on_main_port(command))?;
        let transport = Remoting::new(self.proxy.clone(), connection.clone(), set);
        let started = Driver::start(transport, self.proxy.environment.clone());
        // A one-way send that has waited may come after the connection's end, when nothing would drop the driver.
        *driver = (!connection.is_closed()).then(|| started.clone());
        Some(started)
    }

    /// A proxy that has just started knows no set yet. Its link then waits for the only one.
    fn set_on_main_port(&self, command: &Frame) -> Option<String> {
        let ports = self.proxy.ports.lock();
        let named = command.ext.get("bname").filter(|set| ports.is_known(set));
        let is_starting = self.proxy.environment.availabilities.borrow().is_empty();
        named.or(ports.main_set()).or(is_starting.then_some(link::ONLY_SET)).map(str::to_owned)
    }
}

/// A new master knows a group's members only when all of them have moved. A consumer that believed an earlier answer
/// would take the others' queues.
async fn ask_for_members(driver: Arc<Driver<Remoting>>, question: Frame, treatment: Treatment) -> Frame {
    loop {
        let answer = driver.call(driver.transport().note(question.clone(), treatment), treatment).await;
        match (answer, driver.transport().unsettled_until()) {
            (Ok(_), Some(settled)) => tokio::time::sleep_until(settled).await,
            (Ok(answer), None) => return answer,
            (Err(why), _) => return unanswered(driver.transport(), question.code, why).await,
        }
    }
}

async fn unanswered(transport: &Remoting, code: i32, why: ForwardRefusal) -> Frame {
    let proxy = &transport.proxy;
    proxy.metrics.refused(why);
    if why == ForwardRefusal::Outdated {
        proxy.environment.pauses.backlog_read().await;
    }
    let mut refusal = forwarding::remoting::refusal(why);
    if let Some(objection) = &*transport.objection.lock() {
        refusal.remark = Some(format!("service not available now: {why}: {objection}"));
    }
    refuse(code, refusal).await
}

async fn refuse(code: i32, refusal: Frame) -> Frame {
    use request::*;
    match code {
        // Clients fail on an answer to a send without these fields.
        SEND_MESSAGE | SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE => {
            refusal.with_ext(MSG_REGION, "DefaultRegion").with_ext(TRACE_ON, true)
        }
        // Some clients take a refusal for a success. So they time out, as at a dead broker.
        CONSUMER_SEND_MSG_BACK => {
            tokio::time::sleep(TOO_LATE).await;
            refusal
        }
        _ => refusal,
    }
}

fn not_for_applications(code: i32) -> Frame {
    let why = format!(
        "mqproxy serves producers and consumers, and refuses request {code}: give tools the address of a nameserver, \
         or start the proxy with `remotingAdministrationEnabled=true`"
    );
    Frame::error(response::NO_PERMISSION, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use request::*;

    #[test]
    fn administration_needs_its_key_and_what_servers_ask_of_each_other_never_passes() {
        let passes = |code| [false, true].map(|allowed| destination(&Frame::request(code), allowed).is_some());
        assert_eq!([SEND_MESSAGE_V2, GET_ROUTEINFO_BY_TOPIC].map(passes), [[true, true]; 2]);
        let of_operators = [DELETE_TOPIC_IN_BROKER, UPDATE_BROKER_CONFIG, DELETE_TOPIC_IN_NAMESRV, AUTH_CREATE_USER];
        assert_eq!(of_operators.map(passes), [[false, true]; 4]);
        let of_servers = [NOTIFY_BROKER_ROLE_CHANGED, BATON_HOLD_WRITES, BATON_CHALLENGE, BATON_RELAY_HELLO];
        assert_eq!(of_servers.map(passes), [[false, false]; 4]);
        let to_nameservers = destination(&Frame::request(REGISTER_BROKER), true);
        assert!(matches!(to_nameservers, Some(Destination::BrokerSet(_))), "no client registers a broker");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_that_a_client_would_misread_comes_after_its_timeout() {
        let is_prompt = |code| refuse(code, Frame::response(response::SERVICE_NOT_AVAILABLE)).now_or_never().is_some();
        let codes = [SEND_MESSAGE_V2, PULL_MESSAGE, CONSUMER_SEND_MSG_BACK];
        assert_eq!(codes.map(is_prompt), [true, true, false]);
    }
}
