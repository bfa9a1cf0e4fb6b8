//! Users and policies hold for gRPC as they do for remoting.

use super::*;
use crate::remoting::tests::access_control::{policies, user, with_users};

#[tokio::test]
async fn a_user_does_what_its_policies_allow_and_a_stranger_nothing() {
    let (broker, stranger) = start(with_users).await;
    succeed(&broker, user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#)).await;
    succeed(&broker, policies("User:u", "Topic:T")).await;
    let with_password = async |password: &str| {
        let options = ClientOptions { credentials: Some(("u".into(), password.into())), ..Default::default() };
        Client::connect(&broker.address, "one", &options).await.unwrap()
    };
    let (producer, guesser) = (with_password("pw").await, with_password("guess").await);
    let request = v2::SendMessageRequest { messages: vec![message("a", |_| {})] };
    assert_eq!(status(&producer, "SendMessage", &request).await, Status::ok());
    assert_eq!(
        status(&stranger, "SendMessage", &request).await,
        Code::Unauthorized.because("username cannot be null.")
    );
    assert_eq!(status(&guesser, "SendMessage", &request).await, Code::Unauthorized.because("check signature failed."));
    succeed(&broker, user(request::AUTH_UPDATE_USER, "u", r#"{"batonNextPassword":"next"}"#)).await;
    for client in [&producer, &with_password("next").await] {
        assert_eq!(status(client, "SendMessage", &request).await, Status::ok());
    }

    assert_eq!(status(&producer, "ReceiveMessage", &from("T")).await.code(), Code::Unauthorized);
    // These requests begin with the same fields.
    let of_group = v2::AckMessageRequest { entries: Vec::new(), ..ack("") };
    for name in ["AckMessage", "ChangeInvisibleDuration", "ForwardMessageToDeadLetterQueue", "QueryAssignment"] {
        assert_eq!(status(&producer, name, &of_group).await.code(), Code::Unauthorized, "{name}");
    }
    let of_other = v2::QueryRouteRequest { topic: named("other"), endpoints: None };
    for name in ["QueryRoute", "EndTransaction", "RecallMessage"] {
        assert_eq!(status(&producer, name, &of_other).await.code(), Code::Unauthorized, "{name}");
    }
    let refused = open_telemetry(&producer, producer_of("other")).await.read::<v2::TelemetryCommand>().await;
    assert!(refused.unwrap_err().to_string().contains("no permission to access Topic:other"));
    broker.stop().await;
}
