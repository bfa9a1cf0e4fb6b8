//! What the broker's tests of calls do not reach: vectors of other implementations, and texts that no server issues.

use super::incoming::shard;
use super::*;
use crate::acl::SigningKey;
use std::time::Duration;

#[test]
fn a_signature_is_read_as_each_sdk_writes_it() {
    let (key, time, mac) =
        (SigningKey::new("12345678"), "20240101T000000Z", "c6fc09021280e20533c17364f135c0e3217d83e9");
    let of_go = format!("MQv2-HMAC-SHA1 Credential=ak//Rocketmq, SignedHeaders=x-mq-date-time, Signature={mac}");
    for header in [&of_go, &key.sign_call("ak", time)] {
        let signature = Signature::parse(header, time);
        assert!(signature.user == "ak" && key.verify_call(&signature), "{header}");
    }
    assert!(!key.verify_call(&Signature::parse(&of_go, "20240101T000001Z")));
    let of_remoting = "ak0orders";
    assert!(!key.verify_call(&Signature::parse(&key.sign_call("ak", of_remoting), of_remoting)));
    for header in ["", "x Credential=ak", "x Credential=ak, Signature=c6fc", "x Signature=äö"] {
        assert!(!key.verify_call(&Signature::parse(header, time)), "{header}");
    }
}

/// Guava's own test has these queues for the hashes 0 to 7.
#[test]
fn a_key_gets_the_queue_that_guava_chooses() {
    let keys = ('\0'..'\u{8}').map(String::from);
    assert_eq!(keys.map(|it| shard(&it, 100)).collect::<Vec<_>>(), [0, 55, 62, 8, 45, 59, 86, 97]);
}

#[test]
fn handles_keep_any_name_of_a_broker_set() {
    for text in ["17 30000 999 0 0 12 true chat-7 set a", "17 30000 0 2 3 12 false  a"] {
        assert_eq!(Receipt::parse(text).map(|it| it.to_string()).as_deref(), Some(text));
    }
    for text in ["", "17 30000 0 3 3 12 false  a", "17 30000 0 0 3 12 false a$b a"] {
        assert_eq!(Receipt::parse(text), None, "{text}");
    }
    assert_eq!(TransactionId::parse("4 512 true set a").map(|it| it.broker_set).as_deref(), Some("set a"));
}

#[test]
fn a_timeout_has_a_number_and_a_unit() {
    assert_eq!(parse_timeout("2999871u"), Some(Duration::from_micros(2_999_871)));
    assert_eq!(["", "3", "S", "-1S", "3é"].map(parse_timeout), [None; 5]);
}

#[test]
fn a_send_of_countless_empty_messages_or_keys_is_refused() {
    let refusal = decode_send([0x0a, 0].repeat(100_000).into()).expect_err("too many");
    assert_eq!(refusal.why(), "a send of 100000 messages: want 1 to 1000");
    let system_properties = Some(v2::SystemProperties { keys: vec![String::new(); 300_000], ..Default::default() });
    let request = v2::SendMessageRequest { messages: vec![v2::Message { system_properties, ..Default::default() }] };
    assert_eq!(
        decode_send(request.encode_to_vec().into()).err().map(|it| it.code()),
        Some(Code::MessagePropertiesTooLarge)
    );
}
