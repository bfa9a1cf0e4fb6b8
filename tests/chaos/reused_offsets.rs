//! Consumers that have read messages which an election then loses (docs/LIMITS.md).

use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_for, wait_until, wire};
use proto::code::request;
use proto::header::ConsumerSendMsgBackRequest;
use proto::remoting::Frame;
use std::ops::Range;
use std::time::Duration;

fn call(cluster: &Cluster, request: Frame) -> Option<Frame> {
    wire::call(&cluster.brokers[cluster.wait_master()].address, request, TIMEOUT).ok()
}

fn send(cluster: &Cluster, numbers: Range<u32>) {
    for number in numbers {
        let send = queries::send_request("orders", 0, number.to_string())
            .with_ext("i", format!("UNIQ_KEY\u{1}k{number}\u{2}"));
        wait_until("a send is acknowledged", TIMEOUT, || call(cluster, send.clone()).is_some_and(|it| it.code == OK));
    }
}

/// Follows the broker's next offsets until it has got messages.
fn read(cluster: &Cluster, group: &str, mut offset: i64) -> Vec<baton_tests::record::Record> {
    wait_for("the group gets messages", TIMEOUT, || {
        let answer = call(cluster, queries::pull_request(group, "orders", 0, offset, Duration::ZERO))?;
        let (records, next) = queries::pulled(&answer).ok()?;
        offset = next;
        (!records.is_empty()).then_some(records)
    })
}

#[test]
fn a_consumer_that_has_read_lost_messages_skips_no_new_one_under_any_later_master() {
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() };
    let mut cluster = Cluster::start(spec.controller_key("enableElectUncleanMaster=true"));
    cluster.create_topic("orders", 1);
    ["billing", "late", "without-offsets"].iter().for_each(|group| cluster.create_group(group));
    send(&cluster, 0..2);
    let (master, slave) = (cluster.wait_master(), 1 - cluster.wait_master());
    for (group, offset) in [("billing", 2), ("late", 1)] {
        assert_eq!(
            queries::commit_offset(&cluster.brokers[master].address, group, "orders", 0, offset).unwrap().code,
            OK
        );
    }
    cluster.brokers[slave].stop();
    cluster.wait_whole();
    send(&cluster, 2..5);
    let lost = read(&cluster, "billing", 2).remove(0);
    cluster.brokers[master].kill();
    cluster.brokers[slave].start();
    cluster.wait_whole();
    send(&cluster, 5..9);

    let first = |cluster: &Cluster, group| String::from_utf8(read(cluster, group, 5).remove(0).body).unwrap();
    let commit =
        queries::offset_request(request::UPDATE_CONSUMER_OFFSET, "billing", "orders", 0).with_ext("commitOffset", 5);
    let committed = |cluster: &Cluster| {
        assert_eq!(call(cluster, commit.clone()).expect("an answer").code, OK);
        queries::committed_offset(&cluster.brokers[slave].address, "billing", "orders", 0)
    };
    assert_eq!(committed(&cluster), Some(2));
    assert_eq!(["billing", "without-offsets"].map(|group| first(&cluster, group)), ["5", "5"]);
    assert_eq!((first(&cluster, "billing"), committed(&cluster)), ("8".to_owned(), Some(5)), "it has been at the fork");

    let sent_back = |id: &str| {
        let (offset, group, origin_msg_id) = (lost.physical_offset, "billing".to_owned(), Some(id.to_owned()));
        let header = ConsumerSendMsgBackRequest { offset, group, origin_msg_id, ..Default::default() };
        call(&cluster, Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&header)).expect("an answer").code
    };
    assert_eq!(
        [sent_back("k2") == OK, sent_back("k5") == OK],
        [false, true],
        "the new message has the lost one's place"
    );

    cluster.brokers[master].start();
    cluster.switch_to(master);
    assert_eq!(first(&cluster, "late"), "1", "it goes on at its stored offset");
}
