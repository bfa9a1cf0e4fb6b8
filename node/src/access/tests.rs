//! Tests which requests need a signature, and which signatures are valid.

use super::*;
use std::sync::Arc;

fn secret() -> Secret {
    Secret::fixed("operators", Keys::only("12345678"), JavaSignature::Accepted)
}

fn connection() -> Arc<Connection> {
    Connection::detached(([127, 0, 0, 1], 1).into()).0
}

fn hello(reached: &str) -> ChallengeRequest {
    let dialled = "controller-0:9878".to_owned();
    ChallengeRequest {
        access_key: "operators".into(),
        nonce: "n".into(),
        dialled,
        reached: reached.into(),
        tried_tls: None,
    }
}

/// The client's session after its question for a challenge; `None` if the server gave none.
fn open(access: &Access, connection: &Connection, hello: &ChallengeRequest) -> Option<Session> {
    let asked = Frame::request(request::BATON_CHALLENGE).with_header(hello);
    let answer: ChallengeResponse = access.challenge(connection, &asked).expect("an answer").header().unwrap();
    let ChallengeRequest { access_key, nonce, dialled, reached, .. } = hello.clone();
    Some(Session::new("12345678", &Agreed { access_key, nonce, challenge: answer.challenge?, dialled, reached }))
}

fn pause() -> Frame {
    Frame::request(request::BATON_PAUSE).with_ext("brokerName", "a").with_ext("forMills", 1)
}

#[test]
fn a_request_signed_for_this_connection_passes_once() {
    let (access, here) = (Access::new(Some(secret()), Vec::new()), connection());
    let mut client = open(&access, &here, &hello("127.0.0.1:0")).unwrap();
    let mut signed = pause();
    client.sign(&mut signed);
    assert!(access.refuse(&here, &signed).is_none());
    let again = access.refuse(&here, &signed).expect("refused").remark.unwrap();
    assert!(again.contains("its number 1 was used before"), "{again}");
    // The same bytes on another connection, with a challenge of its own or without one.
    let other = connection();
    assert!(access.refuse(&other, &signed).is_some());
    let _session = open(&access, &other, &hello("127.0.0.1:0")).unwrap();
    assert!(access.refuse(&other, &signed).expect("refused").remark.unwrap().contains("does not fit"));
    // RocketMQ's signature does not count on a connection with a challenge.
    proto::acl::sign(&mut signed, "operators", "12345678");
    assert!(access.refuse(&here, &signed).is_some());
}

/// An attacker passes this process's challenge on to a client that has connected to the attacker.
#[test]
fn a_signature_for_another_address_is_refused() {
    let access = Access::new(Some(secret()), Vec::new());
    let elsewhere = connection();
    assert!(open(&access, &elsewhere, &hello("10.6.6.6:9878")).is_none());
    let why = access.refuse(&elsewhere, &pause()).expect("refused").remark.unwrap();
    let expected = "request 31006 needs a signature, and it was meant for controller-0:9878 (10.6.6.6:9878), but this \
                    process is 127.0.0.1:0: if it is reached there through a published port or a proxy, write \
                    `publishedAddresses=controller-0:9878` into its file";
    assert!(why.starts_with(expected), "{why}");
    // The attacker names the right address, but the client signs for the address that it has reached.
    let here = connection();
    let _session = open(&access, &here, &hello("127.0.0.1:0")).unwrap();
    let mut victim = Session::new("12345678", &Agreed { reached: "10.6.6.6:9878".into(), ..Agreed::default() });
    let mut signed = pause();
    victim.sign(&mut signed);
    assert!(access.refuse(&here, &signed).is_some());
    let published = Access::new(Some(secret()), vec!["controller-0:9878".into()]);
    assert!(open(&published, &connection(), &hello("10.6.6.6:9878")).is_some());
}

#[test]
fn rocketmqs_signature_does_for_rocketmqs_requests_only_and_not_at_all_where_it_is_refused() {
    let access = Access::new(Some(secret()), Vec::new());
    let signed = |mut it: Frame| {
        proto::acl::sign(&mut it, "operators", "12345678");
        it
    };
    let clean = Frame::request(request::CLEAN_BROKER_DATA).with_ext("brokerName", "a");
    let refusal = |it: &Frame| access.refuse(&connection(), it).and_then(|it| it.remark);
    assert_eq!(refusal(&signed(clean.clone())), None);
    assert!(refusal(&signed(clean.clone().with_ext("leftOver", "x"))).unwrap().contains("`leftOver`"));
    assert!(refusal(&signed(pause())).unwrap().contains("can be cut into other requests"));
    let strict =
        Access::new(Some(Secret::fixed("operators", Keys::only("12345678"), JavaSignature::Refused)), Vec::new());
    let why = strict.refuse(&connection(), &signed(clean)).expect("refused").remark.unwrap();
    assert!(why.contains("controllerAclStrict=true"), "{why}");
}

#[test]
fn where_no_secret_is_wanted_nobody_has_to_sign() {
    let open_door = Access::new(None, Vec::new());
    assert!(open(&open_door, &connection(), &hello("10.6.6.6:1")).is_none());
    assert!(open_door.refuse(&connection(), &pause()).is_none());
}

#[test]
fn only_a_client_with_the_secret_gets_a_proof_and_that_fits_only_its_connection() {
    let (access, here) = (Access::new(Some(secret()), vec!["controller-0:9878".into()]), connection());
    let hello = hello("10.0.0.1:9878");
    let proof = |session: &mut Session| {
        let mut asked = Frame::request(request::BATON_CHALLENGE).with_header(&hello);
        session.sign(&mut asked);
        access.challenge(&here, &asked).unwrap().header::<ChallengeResponse>().unwrap().proof
    };
    let [mut earlier, mut session] = [(); 2].map(|()| open(&access, &here, &hello).unwrap());
    assert_eq!(proof(&mut earlier), None);
    let proof = proof(&mut session).unwrap();
    assert!(session.is_proof(&proof) && !earlier.is_proof(&proof));
}

/// Somebody in between may have broken the handshake, so that the peer goes on in plain text.
#[test]
fn a_server_with_tls_gives_no_challenge_to_a_peer_that_has_tried_tls_in_vain() {
    let fallen_back = ChallengeRequest { tried_tls: Some(true), ..hello("127.0.0.1:0") };
    let access = || Access::new(Some(secret()), Vec::new());
    assert!(open(&access(), &connection(), &fallen_back).is_some(), "it has no TLS");
    let tls = crate::tls::Tls::new(&Default::default()).unwrap().with_secret(Some(secret())).unwrap();
    assert!(open(&access().with_tls(&tls), &connection(), &fallen_back).is_none());
    assert!(open(&access().with_tls(&tls), &connection(), &hello("127.0.0.1:0")).is_some());
}
