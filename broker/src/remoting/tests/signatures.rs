//! With `controllerAclEnable` the requests of controllers and slaves need a signature. Those of clients do not.

use super::*;

const CODES: [i32; 6] = [
    request::NOTIFY_BROKER_ROLE_CHANGED,
    request::BATON_METADATA_SYNC,
    request::BATON_READ_LOG,
    request::BATON_HOLD_WRITES,
    request::BATON_RELEASE_WRITES,
    request::BATON_LAST_HEARTBEAT,
];

fn signer(secret: &str) -> Client {
    let credentials = Some(("baton".to_owned(), secret.to_owned()));
    Client::new(ClientOptions { credentials, signing: Signing::Challenge, ..ClientOptions::default() })
}

async fn asked(by: &Client, broker: &Fixture, code: i32) -> (i32, String) {
    let answer = by.call(&broker.address, Frame::request(code), DEADLINE).await.expect("an answer");
    (answer.code, answer.remark.unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_who_knows_the_secret_speaks_for_controllers_and_slaves() {
    let broker = Fixture::start_with(|it| {
        it.inner_client_authentication_credentials = r#"{"accessKey":"baton","secretKey":"12345678"}"#.into();
        it.access.controller_acl_enable = Some(true);
    })
    .await;
    let (known, stranger) = (signer("12345678"), signer("12345679"));
    for code in CODES {
        let (answered, why) = asked(&broker.client, &broker, code).await;
        assert_eq!(answered, response::NO_PERMISSION, "{code}: {why}");
        assert!(why.contains(&format!("request {code} needs a signature")), "{why}");
        assert_eq!(asked(&stranger, &broker, code).await.0, response::NO_PERMISSION, "{code}");
        assert_ne!(asked(&known, &broker, code).await.0, response::NO_PERMISSION, "{code}");
    }
    let (answered, why) = asked(&broker.client, &broker, request::GET_BROKER_RUNTIME_INFO).await;
    assert_eq!(answered, response::SUCCESS, "{why}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_needs_a_signature_where_none_is_asked_for() {
    let broker = Fixture::start().await;
    for code in CODES {
        assert_ne!(asked(&broker.client, &broker, code).await.0, response::NO_PERMISSION, "{code}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strict_client_uses_only_a_server_that_has_its_secret() {
    for (secret, is_used) in [("12345678", true), ("another", false), ("", false)] {
        let broker = Fixture::start_with(|it| {
            (it.access.controller_access_key, it.access.controller_secret_key) = ("baton".into(), secret.into());
            it.access.controller_acl_enable = Some(!secret.is_empty());
        })
        .await;
        let credentials = Some(("baton".to_owned(), "12345678".to_owned()));
        let strict = Client::new(ClientOptions { credentials, signing: Signing::Mutual, ..ClientOptions::default() });
        let forwarded = strict.unsigned().call(&broker.address, Frame::request(CODES[0]), DEADLINE).await;
        assert_eq!(forwarded.ok().map(|it| it.code), is_used.then_some(response::NO_PERMISSION));
        match strict.call(&broker.address, Frame::request(request::GET_BROKER_RUNTIME_INFO), DEADLINE).await {
            Ok(answer) => assert!(is_used && answer.code == response::SUCCESS),
            Err(why) => assert!(!is_used && why.to_string().contains("does not prove"), "{why}"),
        }
        broker.stop().await;
    }
}
