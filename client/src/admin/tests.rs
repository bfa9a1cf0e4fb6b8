//! Tests requests and the texts of their errors.

use super::*;
use crate::fake::{Server, refusing_address};
use node::remoting::Reply;
use proto::body::TopicConfig;
use proto::code::request;

fn admin(namesrv: Vec<String>) -> Admin {
    Admin::new(AdminOptions { namesrv, ..AdminOptions::default() })
}

async fn server(script: impl Fn(Frame) -> Frame + Send + Sync + 'static) -> Server {
    Server::start(move |_, request| Reply::Now(script(request))).await
}

#[tokio::test]
async fn another_nameserver_answers_where_the_first_is_gone() {
    let list = server(|_| Frame::response(0).with_body(r#"{"topicList":["T"]}"#)).await;
    let admin = admin(vec![refusing_address(), list.address.clone()]);
    assert_eq!(admin.topic_list().await.unwrap().topic_list, ["T"]);
}

#[tokio::test]
async fn failures_say_who_refused_what() {
    let broker = server(|_| Frame::error(17, "no topic")).await;
    let error = admin(vec![]).topic_stats(&broker.address, "T").await.unwrap_err();
    assert_eq!(error.to_string(), format!("{}: request 202: code 17: no topic", broker.address));
    assert!(Admin::is_no_topic(&error));
    assert!(matches!(admin(vec![]).topic_list().await, Err(AdminError::NoNameserver)));
    let address = refusing_address();
    let error = admin(vec![address.clone()]).topic_list().await.unwrap_err();
    assert_eq!(error.to_string(), format!("{address}: connection refused"));
    let broken = server(|_| Frame::response(0).with_body("{")).await;
    let error = admin(vec![]).ha_status(&broken.address).await.unwrap_err();
    assert!(matches!(error, AdminError::Unreadable { request: 907, .. }), "{error}");
}

/// A controller that names this leader.
async fn controller(leader: &str, is_leader: bool) -> Server {
    let leader = leader.to_owned();
    server(move |it| {
        assert_eq!(it.code, request::CONTROLLER_GET_METADATA_INFO);
        Frame::response(0).with_ext("controllerLeaderAddress", &leader).with_ext("isLeader", is_leader)
    })
    .await
}

#[tokio::test]
async fn the_leader_is_found_through_any_controller() {
    let leader = controller("", true).await;
    let (knows, lost) = (controller(&leader.address, false).await, controller("", false).await);
    let list = format!("{};{};{}", refusing_address(), lost.address, knows.address);
    assert_eq!(admin(vec![]).controller_leader(&list).await.unwrap(), leader.address);
    let error = admin(vec![]).controller_leader(&lost.address).await.unwrap_err();
    assert!(matches!(error, AdminError::NoLeader { .. }), "{error}");
    let refuses = refusing_address();
    let error = admin(vec![]).controller_leader(&refuses).await.unwrap_err();
    assert_eq!(error.to_string(), format!("{refuses}: connection refused"));
    let broker = server(|_| Frame::error(3, " request type 1005 not supported")).await;
    let error = admin(vec![]).controller_leader(&broker.address).await.unwrap_err();
    assert!(matches!(error, AdminError::NoController { .. }), "{error}");
}

#[tokio::test]
async fn a_leader_that_has_restarted_is_none_although_its_follower_names_it() {
    let restarted = controller("", false).await;
    let follower = controller(&restarted.address, false).await;
    for list in [follower.address.clone(), format!("{};{}", follower.address, restarted.address)] {
        let error = admin(vec![]).controller_leader(&list).await.unwrap_err();
        assert!(matches!(error, AdminError::NoLeader { .. }), "{error}");
    }
    let gone = refusing_address();
    let follower = controller(&gone, false).await;
    let error = admin(vec![]).controller_leader(&format!("{};{gone}", follower.address)).await.unwrap_err();
    assert_eq!(error.to_string(), format!("{gone}: connection refused"));
}

#[tokio::test]
async fn a_leader_whose_own_address_is_out_of_reach_is_used_by_the_one_that_was_given() {
    let inside = refusing_address();
    let (leader, follower) = (controller(&inside, true).await, controller(&inside, false).await);
    for list in [leader.address.clone(), format!("{};{}", follower.address, leader.address)] {
        assert_eq!(admin(vec![]).controller_leader(&list).await.unwrap(), leader.address);
    }
    let error = admin(vec![]).controller_leader(&follower.address).await.unwrap_err().to_string();
    assert!(error.contains(&format!("name {inside} as their leader")) && error.contains("another address"), "{error}");
}

/// Controllers with a secret refuse what is signed for brokers only.
#[test]
fn requests_to_controllers_are_signed_for_them() {
    use request::*;
    let codes = [BATON_SWITCHOVER, BATON_DRAIN, BATON_PAUSE, BATON_RETIRE, BATON_CONTROLLERS, CLEAN_BROKER_DATA];
    assert_eq!(codes.map(is_for_brokers), [false; 6]);
}

#[tokio::test]
async fn a_topic_is_created_with_javas_fields() {
    let broker = server(|it| {
        assert_eq!(it.code, request::UPDATE_AND_CREATE_TOPIC);
        let fields = ["topic", "readQueueNums", "writeQueueNums", "perm", "topicFilterType", "order", "attributes"];
        Frame::error(1, fields.map(|name| format!("{name}={}", &it.ext[name])).join(" "))
    })
    .await;
    let topic = TopicConfig {
        topic_name: "T".into(),
        attributes: [("+message.type".to_owned(), "FIFO".to_owned())].into(),
        ..TopicConfig::default()
    };
    let error = admin(vec![]).create_topic(&broker.address, &topic).await.unwrap_err().to_string();
    let want = "topic=T readQueueNums=16 writeQueueNums=16 perm=6 \
                topicFilterType=SINGLE_TAG order=false attributes=+message.type=FIFO";
    assert!(error.ends_with(want), "{error}");
}

#[test]
fn lists_of_nameservers_are_split_as_rocketmq_writes_them() {
    assert_eq!(crate::nameservers("a:1; b:2;;c:3 "), ["a:1", "b:2", "c:3"]);
}
