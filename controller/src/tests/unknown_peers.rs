//! Tests that a program outside the group can do nothing through the port on which controllers talk to each other.

use super::membership::take_id;
use super::*;
use ::raft::eraftpb::{Message, MessageType};
use proto::BrokerId;
use proto::raft_transport::raft_transport_client::RaftTransportClient;
use proto::raft_transport::{Envelope, Hello, JoinRequest};
use protobuf::Message as _;
use tonic::Status;

/// A program that knows the group's name and has guessed its founders.
struct Stranger {
    /// The Raft id that the program claims.
    from: u64,
    /// The data directory that it claims. Only the controller with that Raft id knows the right one.
    directory: u64,
    /// The address that it claims.
    address: String,
}

impl Stranger {
    fn hello(&self, to: u64) -> Envelope {
        let founders = ["n0", "n1", "n2"].map(str::to_owned).to_vec();
        let hello = Hello {
            name: "n9".into(),
            address: self.address.clone(),
            directory: self.directory,
            founders,
            newest_format: proto::release::NEWEST_FORMAT,
            ..Hello::default()
        };
        Envelope { from: self.from, to, group: "group1".into(), hello: Some(hello), ..Default::default() }
    }

    /// Opens a stream to the controller with the Raft id `to`, and sends `messages`.
    async fn say(&self, address: &str, to: u64, messages: Vec<Envelope>) -> Result<(), Status> {
        let client = RaftTransportClient::connect(format!("http://{address}")).await;
        let mut client = client.map_err(|e| Status::unavailable(e.to_string()))?;
        let all = std::iter::once(self.hello(to)).chain(messages).collect::<Vec<_>>();
        client.send(tokio_stream::iter(all)).await.map(drop)
    }

    fn heartbeat(&self, to: u64, term: u64, commit: u64) -> Envelope {
        let mut message = Message { from: self.from, to, term, commit, ..Default::default() };
        message.set_msg_type(MessageType::MsgHeartbeat);
        let message = message.write_to_bytes().expect("encodes");
        Envelope { from: self.from, to, group: "group1".into(), message, ..Default::default() }
    }
}

impl Group {
    fn raft(&self, i: usize) -> &crate::raft::Raft {
        &self.running[i].as_ref().expect("runs").0.raft
    }

    /// Commits a command, which needs a leader and a majority.
    async fn works(&self, id: BrokerId) {
        self.ask(take_id(id), &[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_stranger_raises_the_term_or_ends_a_controller() {
    let mut group = Group::start().await;
    group.works(BrokerId(1)).await;
    // The program claims this address. No controller may connect to it for that reason.
    let called = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    called.set_nonblocking(true).expect("sets");
    let address = called.local_addr().expect("bound").to_string();
    for from in [9, 1, 2, 3] {
        let stranger = Stranger { from, directory: 7, address: address.clone() };
        for (i, to) in (0..3).zip(1..) {
            for (term, commit) in [(u64::MAX, 0), (u64::MAX - 1, 0), (5, 1_000_000_000)] {
                let said = stranger.say(&group.addresses[i], to, vec![stranger.heartbeat(to, term, commit)]).await;
                assert!(said.is_err(), "{from} is heard by {to}");
            }
        }
    }
    assert!(called.accept().is_err(), "a controller has called a stranger");
    for i in 0..3 {
        assert!(group.raft(i).leadership().borrow().term < 1_000);
        let peers = group.client.call(&group.addresses[i], Frame::request(1005), TIMEOUT).await.expect("answers");
        assert!(!peers.ext["peers"].contains("n9"), "{peers:?}");
    }
    group.works(BrokerId(2)).await;
    // No controller has kept a term that the program sent.
    let leader = group.leader().await;
    group.stop(leader).await;
    group.works(BrokerId(3)).await;
    for i in 0..3 {
        group.stop(i).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_is_not_told_who_founded_the_group() {
    let mut group = Group::start().await;
    group.works(BrokerId(1)).await;
    let client = RaftTransportClient::connect(format!("http://{}", group.addresses[0])).await;
    let mut client = client.expect("connects");
    let mut wrong = Stranger { from: 9, directory: 7, address: "127.0.0.1:1".into() }.hello(1);
    wrong.hello.as_mut().expect("is there").founders = vec!["x".into()];
    let refused = client.send(tokio_stream::iter([wrong])).await.expect_err("is refused");
    assert!(!refused.message().contains("n1"), "{refused}");
    let joined = client.join(JoinRequest { group: "group1".into(), name: "n9".into() }).await;
    assert!(joined.is_err() || joined.is_ok_and(|it| it.into_inner().founders.is_empty()));
    for i in 0..3 {
        group.stop(i).await;
    }
}

/// A program with a member's identity that does not lead takes no more memory than an append needs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_may_send_much() {
    let mut group = Group::start().await;
    group.works(BrokerId(1)).await;
    // The receiver has to know the member's identity. Two that commit without the third know each other's.
    let third = (group.leader().await + 1) % 3;
    group.stop(third).await;
    group.works(BrokerId(2)).await;
    let to = group.leader().await;
    let lost = (0..3).find(|it| ![to, third].contains(it)).expect("one of three is left");
    group.stop(lost).await;
    let disk =
        crate::raft::DataDirectory::open_found(&baton_rocksdb::RocksDb, &group._dir.path().join(format!("n{lost}")))
            .expect("opens");
    let from = disk.identity.raft_id();
    let it = Stranger { from, directory: disk.identity.directory, address: group.addresses[lost].clone() };
    let piece = Envelope { from, message: vec![0; 1 << 20], more: true, ..Default::default() };
    let refused = it.say(&group.addresses[to], to as u64 + 1, vec![piece; 20]).await.expect_err("is refused");
    assert!(refused.code() == tonic::Code::OutOfRange, "{refused}");
    drop(disk);
    for i in 0..3 {
        group.stop(i).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_question_is_not_read() {
    let group = Group::start().await;
    group.works(BrokerId(1)).await;
    let mut client = RaftTransportClient::connect(format!("http://{}", group.addresses[0])).await.expect("connects");
    let answer = client.join(JoinRequest { group: "group1".into(), name: "n".repeat(20_000) }).await;
    assert_eq!(answer.err().map(|it| it.code()), Some(tonic::Code::OutOfRange));
}
