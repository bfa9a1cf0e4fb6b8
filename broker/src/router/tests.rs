//! A master is replaced while its answers to consumers wait for the slaves. Its successor is a real broker.

use super::*;
use crate::Config;
use crate::remoting::tests::{DEADLINE, Fixture, config};
use crate::wire::answered;
use forwarding::driver::Attempt;
use ha::replica::published::Published;
use ha::{DetachedReplica, Replication, Role, RoleState};
use node::remoting::Client;
use proto::Epoch;
use proto::body::{LockBatchRequestBody, MessageQueue};
use proto::header::*;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Every broker has this group and this topic.
const GROUP: &str = "TOOLS_CONSUMER";
const TOPIC: &str = "BenchmarkTest";

/// A master whose slaves confirm nothing.
struct OldMaster {
    server: Arc<Server>,
    replica: Arc<Published>,
    _tasks: DropGuard,
    _store: store::StoreThreads,
    _root: tempfile::TempDir,
}

impl OldMaster {
    async fn start() -> OldMaster {
        let root = tempfile::tempdir().expect("temp dir");
        let stop = CancellationToken::new();
        let config = Config { enable_controller_mode: true, forward_hold_millis: 60_000, ..config(root.path()) };
        let (config, store, _, catalog) = crate::open(config.named(), None, stop.clone()).await.expect("opened");
        catalog.begin_journal().await;
        let store_host: std::net::SocketAddr = ([127, 0, 0, 1], 1).into();
        store.seal_tail().expect("a new log");
        store.open_writes(Epoch(1));
        store.set_confirm_offset(crate::tests::append(&store, &[crate::tests::message(TOPIC, "")]));

        let replica = Arc::new(Published::default());
        replica.publish_role(RoleState { role: Role::Master, master_epoch: Epoch(1), ..RoleState::default() });
        replica.open_gate(1, ha::SetSize { members: 3, minimum: 2, spares: 0 });
        let events = tokio::sync::mpsc::channel(1).0;
        let detached =
            DetachedReplica { published: replica.clone(), events, boot_id: String::new(), promised: Epoch(1) };
        let client = Client::new(Default::default());
        let (replication, _) = Replication::detached(config.ha(1).expect("valid"), store.clone(), &client, detached);
        let address = store_host.to_string();
        let parts = queues::Parts { config, address, store_host, store: store.clone(), replication, catalog };
        let server = Server::new(parts, Default::default(), client);
        assert!(server.broker.replica.wait_dispatched(server.broker.replica.log.end(), DEADLINE).await);
        server.broker.pops.load(&server.broker.replica.as_master().expect("the master"));
        tokio::spawn(server.forward.clone().run(stop.clone()));
        OldMaster { server, replica, _tasks: stop.drop_guard(), _store: store, _root: root }
    }

    /// Executes the requests, hands over to `successor` while all of them wait, and returns their answers.
    async fn hand_over(self, connection: &Arc<Connection>, requests: Vec<Frame>, successor: &Fixture) -> Vec<Frame> {
        let mut waiting = Vec::new();
        for request in requests {
            let mut answer = Box::pin(answered(
                execute(&self.server, connection, &Principal::default(), request).expect("readable"),
            ));
            assert_eq!(futures_util::FutureExt::now_or_never(&mut answer), None);
            waiting.push(answer);
        }
        let slave = Role::Slave { master: successor.as_master() };
        self.replica.publish_role(RoleState { role: slave, master_epoch: Epoch(2), ..RoleState::default() });
        assert!(self.server.broker.replica.mastership().is_none());
        // The last request is the first to hear of it.
        let answers = futures_util::future::join_all(waiting.into_iter().rev());
        tokio::time::timeout(DEADLINE, answers).await.expect("answers")
    }
}

fn about_queue(code: i32) -> Frame {
    Frame::request(code).with_ext("consumerGroup", GROUP).with_ext("topic", TOPIC).with_ext("queueId", 0)
}

fn commit(offset: i64) -> Frame {
    about_queue(request::UPDATE_CONSUMER_OFFSET).with_ext("commitOffset", offset)
}

fn requests_of_consumers() -> Vec<Frame> {
    let pop = PopMessageRequest {
        consumer_group: GROUP.into(),
        topic: TOPIC.into(),
        invisible_time: 60_000,
        poll_time: 10_000,
        ..Default::default()
    };
    let receipt =
        |code| about_queue(code).with_ext("extraInfo", "0 1 1 0").with_ext("offset", 0).with_ext("invisibleTime", 1);
    let queue = MessageQueue { topic: TOPIC.into(), broker_name: "broker-a".into(), queue_id: 0 };
    let lock = LockBatchRequestBody {
        consumer_group: GROUP.into(),
        client_id: "c".into(),
        mq_set: [queue].into(),
        ..Default::default()
    };
    let batch = proto::body::BatchAckRequest { broker_name: "broker-a".into(), acks: vec![Default::default()] };
    vec![
        Frame::request(request::POP_MESSAGE).with_header(&pop),
        receipt(request::CHANGE_MESSAGE_INVISIBLETIME),
        receipt(request::ACK_MESSAGE),
        Frame::request(request::BATCH_ACK_MESSAGE).with_body(proto::json::to_vec(&batch)),
        commit(0),
        Frame::request(request::LOCK_BATCH_MQ).with_body(proto::json::to_vec(&lock)),
        Frame::request(request::UNLOCK_BATCH_MQ).with_body(proto::json::to_vec(&lock)),
    ]
}

async fn successor() -> Fixture {
    let successor = Fixture::start_with(|_| {}).await;
    assert_eq!(successor.send(TOPIC, 0, "body").await.code, response::SUCCESS);
    successor.until(|status| status.contains("\"dispatchBehind\":0")).await;
    successor
}

fn connection() -> Arc<Connection> {
    Connection::detached(([127, 0, 0, 1], 2).into()).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_successor_answers_what_a_replaced_master_could_not_confirm() {
    let successor = successor().await;
    for answer in OldMaster::start().await.hand_over(&connection(), requests_of_consumers(), &successor).await {
        assert_eq!(answer.code, response::SUCCESS, "{answer:?}");
    }
    successor.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_change_waits_for_a_pop_that_has_taken_messages() {
    let master = OldMaster::start().await;
    let pop = requests_of_consumers().remove(0);
    let mut answer =
        Box::pin(answered(execute(&master.server, &connection(), &Principal::default(), pop).expect("readable")));
    assert_eq!(futures_util::FutureExt::now_or_never(&mut answer), None);
    // Without a set, the wait for the slaves ends at once.
    let passed_on = || futures_util::FutureExt::now_or_never(master.server.broker.pass_on_progress());
    assert_eq!(passed_on(), None);
    drop(answer);
    assert_eq!(passed_on(), Some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_commits_keep_their_order() {
    let successor = successor().await;
    OldMaster::start().await.hand_over(&connection(), vec![commit(0), commit(1)], &successor).await;
    assert_eq!(&successor.call(about_queue(request::QUERY_CONSUMER_OFFSET)).await.ext["offset"], "1");
    successor.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_is_told_to_repeat_what_a_replaced_master_could_not_confirm() {
    let successor = successor().await;
    let connection = connection();
    let hello = RelayHelloRequest { broker_name: "broker-a".into(), epoch: Some(Epoch(1)) };
    crate::connection_state::ConnectionState::of(&connection).relay.set(hello).expect("the first hello");
    for answer in OldMaster::start().await.hand_over(&connection, requests_of_consumers(), &successor).await {
        assert!(matches!(forwarding::remoting::outcome(answer.clone()), Attempt::Refused), "{answer:?}");
    }
    successor.stop().await;
}
