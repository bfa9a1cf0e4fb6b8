//! What a signature covers.

use super::*;
use crate::code::request;

fn agreed() -> Agreed {
    let text = str::to_owned;
    let (dialled, reached) = (text("controller-0:9878"), text("10.0.0.1:9878"));
    Agreed { access_key: text("ak"), nonce: text("n"), challenge: text("c"), dialled, reached }
}

fn pair() -> (Session, Session) {
    (Session::new("12345678", &agreed()), Session::new("12345678", &agreed()))
}

fn pause() -> Frame {
    Frame::request(request::BATON_PAUSE).with_ext("brokerName", "broker-a").with_ext("forMills", 1000)
}

#[test]
fn a_request_counts_once_and_in_order() {
    let (mut client, mut server) = pair();
    let [mut first, mut second] = [pause(), pause().with_body("body")];
    client.sign(&mut first);
    client.sign(&mut second);
    assert_eq!(server.verify(&first), Ok(()));
    assert_eq!(server.verify(&first), Err(SignatureError::Repeated { given: 1, last: 1 }));
    assert_eq!(server.verify(&second), Ok(()));
    assert_eq!(server.verify(&first), Err(SignatureError::Repeated { given: 1, last: 2 }));
    assert_eq!(server.verify(&pause()), Err(SignatureError::Missing));
}

#[test]
fn nothing_in_a_signed_request_can_be_changed() {
    let (mut client, mut server) = pair();
    let mut signed = pause().with_body("body");
    client.sign(&mut signed);
    let changes: [fn(&mut Frame); 9] = [
        |it| it.code = request::BATON_SWITCHOVER,
        |it| it.flag = 2,
        |it| it.opaque += 1,
        |it| it.body = "Body".into(),
        |it| it.body = bytes::Bytes::new(),
        |it| it.ext.insert("brokerName", "broker-b"),
        |it| it.ext.insert("added", String::new()),
        // The same values in the same order, under other names and with other borders.
        |it| {
            it.ext.remove("brokerName");
            it.ext.insert("brokerNames", "broker-a");
        },
        |it| {
            it.ext.insert("brokerName", "broker-");
            it.ext.insert("brokerName1", "a");
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut changed = signed.clone();
        change(&mut changed);
        assert_eq!(server.verify(&changed), Err(SignatureError::Wrong), "change {index}");
    }
    assert_eq!(server.verify(&signed), Ok(()));
}

#[test]
fn a_signature_fits_one_connection_to_one_process() {
    let mut signed = pause();
    pair().0.sign(&mut signed);
    let other = "other".to_owned();
    let others = [
        Agreed { access_key: other.clone(), ..agreed() },
        Agreed { nonce: other.clone(), ..agreed() },
        Agreed { challenge: other.clone(), ..agreed() },
        Agreed { dialled: other.clone(), ..agreed() },
        Agreed { reached: other, ..agreed() },
        // The border between two parts has moved.
        Agreed { nonce: "nc".into(), challenge: String::new(), ..agreed() },
    ];
    for other in others {
        assert_eq!(Session::new("12345678", &other).verify(&signed), Err(SignatureError::Wrong), "{other:?}");
    }
    assert_eq!(Session::new("12345679", &agreed()).verify(&signed), Err(SignatureError::Wrong));
}

#[test]
fn the_form_stays_the_same_between_versions() {
    let mut signed = pause().with_body("body");
    pair().0.sign(&mut signed);
    expect_test::expect!["qF4tE8FKARotWwxfTmTQHfasXUwVnWdq9MWMU4FkQSo="].assert_eq(&signed.ext[SIGNATURE]);
    let proof = sign("12345678", SignaturePurpose::Replication, &[b"a", b"b"]);
    assert!(verify("12345678", SignaturePurpose::Replication, &[b"a", b"b"], &proof));
    assert!(!verify("12345678", SignaturePurpose::Raft, &[b"a", b"b"], &proof), "another purpose");
    assert!(!verify("12345678", SignaturePurpose::Replication, &[b"ab", b""], &proof), "another border");
    assert!(!verify("12345678", SignaturePurpose::Replication, &[b"a", b"b"], &proof[..16]), "half a signature");
}
