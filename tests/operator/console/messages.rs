//! Which messages the console lists and finds.

use super::Dev;
use super::api::Api;
use baton_tests::queries;
use serde_json::{Value, json};

fn rows(page: &Value) -> Vec<Value> {
    page["rows"].as_array().expect("rows").clone()
}

#[test]
fn pages_have_each_message_once_and_searches_find_it_by_time_key_and_id() {
    let dev = Dev::start(&[], &[]);
    let api = Api::at(&dev.nameserver);
    let newest = json!({ "call": "browse", "topic": "orders" });
    api.fails(&newest, 404, "No running broker has this topic");
    assert!(!queries::knows_topic(&dev.broker, "orders"), "looking creates nothing");

    let send = |n: i32| {
        let properties = format!("KEYS\u{1}all key-{n}\u{2}UNIQ_KEY\u{1}ID{n}\u{2}");
        dev.ask(queries::send_request("orders", n % 7 % 3, n.to_string()).with_ext("i", properties))
    };
    let sent: Vec<_> = (0..70).map(send).collect();
    let mut page = api.until(&newest, |it| it["rows"][0]["body"] == "69");
    let mut all = rows(&page);
    while page["older"].is_object() {
        send(100);
        page["older"]["call"] = "browse".into();
        page = api.succeeds(&page["older"]);
        all.extend(rows(&page));
    }
    let bodies: Vec<_> = all.iter().map(|it| it["body"].clone()).collect();
    assert_eq!(bodies, (0..70).rev().map(|it| it.to_string()).collect::<Vec<_>>());

    let until = &all[30]["storedMs"];
    let earlier: Vec<_> = all.iter().skip_while(|it| it["storedMs"] != *until).take(25).cloned().collect();
    assert_eq!(rows(&api.succeeds(&json!({ "call": "browse", "topic": "orders", "until": until }))), earlier);
    let find = |text: &str| json!({ "call": "find", "topic": "orders", "text": text });
    for text in ["key-9", "ID9", sent[9].ext.get("msgId").expect("an id")] {
        api.until(&find(text), |it| rows(it) == all[60..61]);
    }
    api.until(&find("all"), |it| it["isCut"] == true);
    assert_eq!(api.succeeds(&find("key"))["rows"], json!([]));
}

#[test]
fn bodies_that_are_large_binary_or_damaged_stay_small_and_hide_no_other() {
    let dev = Dev::start(&[], &[]);
    let api = Api::at(&dev.broker);
    let packed = |body: &[u8]| proto::compression::compress(body).expect("compressed");
    let large = "€".repeat(200_000).into_bytes();
    let bodies = [(large, 0), (vec![0xff, 0], 0), (packed(b"small"), 1), (packed(&vec![0; 5 << 20]), 1), (vec![7], 1)];
    for (body, is_compressed) in bodies {
        dev.ask(queries::send_request("files", 0, body).with_ext("f", is_compressed));
    }
    let found = rows(&api.until(&json!({ "call": "browse", "topic": "files" }), |it| rows(it).len() == 5));
    assert_eq!([0, 1, 2, 4].map(|it| &found[it]["body"]), ["", "", "small", &"€".repeat(80)]);
    assert_eq!(found[3]["bodyBase64"], "/wA=");
    let whole = api.succeeds(&json!({ "call": "message", "set": "broker-a", "offset": found[4]["offset"] }));
    assert!(whole["isCut"] == true && whole["body"] == "€".repeat((256 << 10) / 3));
    api.fails(&json!({ "call": "message", "set": dev.broker, "offset": 0 }), 404, "No replica of");
    api.fails(&json!({ "call": "message", "set": "broker-a" }), 400, "missing field `offset`");
}
