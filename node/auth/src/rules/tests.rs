//! Users, policies and what they admit, as RocketMQ decides.

use super::*;
use crate::directory::Change;
use proto::body::{AclInfo, UserInfo};
use proto::code::request::*;
use proto::remoting::Frame;

fn directory(acl: &str) -> Directory {
    let mut directory = Directory::default();
    for (name, kind, status) in [("root", "Super", "enable"), ("u", "Normal", "enable"), ("off", "normal", "DISABLE")] {
        let text = |it: &str| Some(it.to_owned());
        let (username, password) = (text(name), text("12345678"));
        let info =
            UserInfo { username, password, user_type: text(kind), user_status: text(status), ..UserInfo::default() };
        directory.apply(&Change::CreateUser(info)).expect("a user");
    }
    let acl: AclInfo = proto::json::from_slice(acl.as_bytes()).expect("an access control list");
    directory.apply(&Change::PutAcl(acl)).expect("policies");
    directory
}

/// An access control list of `u` with lines such as `Topic:T Pub,Sub Allow 10.0.0.0/8`.
fn acl(custom: &[&str], default: &[&str]) -> Directory {
    let entry = |line: &&str| {
        let parts: Vec<_> = line.split(' ').collect();
        let list = |it: &str| it.split(',').map(|it| format!("\"{it}\"")).collect::<Vec<_>>().join(",");
        let sources = parts.get(3).map(|it| list(it)).unwrap_or_default();
        format!(
            r#"{{"resource":"{}","actions":[{}],"decision":"{}","sourceIps":[{sources}]}}"#,
            parts[0],
            list(parts[1]),
            parts[2]
        )
    };
    let entries = |lines: &[&str]| lines.iter().map(entry).collect::<Vec<_>>().join(",");
    directory(&format!(
        r#"{{"subject":"User:u","policies":[{{"entries":[{}]}},{{"policyType":"Default","entries":[{}]}}]}}"#,
        entries(custom),
        entries(default)
    ))
}

fn signed(code: i32, by: &str, fields: &[(&str, &str)]) -> Frame {
    let mut it = fields.iter().fold(Frame::request(code), |it, (key, value)| it.with_ext(key, value));
    proto::acl::sign(&mut it, by, "12345678");
    it
}

fn rules() -> Rules {
    Rules {
        authorization: Some(Authorization { open: Whitelist::default(), cluster: "C".into() }),
        open: Whitelist::default(),
    }
}

fn answer(rules: &Rules, directory: &Directory, request: &Frame) -> String {
    let received = Received::without_store(request, [10, 0, 0, 9].into());
    match rules.admit(directory, &received) {
        Ok(principal) if principal.is_user() => principal.name().expect("a user has one").to_owned(),
        Ok(_) => "anybody".to_owned(),
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn only_who_has_signed_is_somebody() {
    let directory = acl(&["Topic:T Pub Allow"], &[]);
    let send = |by: &str| signed(SEND_MESSAGE, by, &[("topic", "T")]);
    let ask = |request: &Frame| answer(&rules(), &directory, request);
    assert_eq!(ask(&send("u")), "u");
    assert_eq!(ask(&send("off")), "User:off is disabled.");
    assert_eq!(ask(&send("x")), "User:x is not found.");
    assert_eq!(ask(&send("")), "username cannot be null.");
    assert_eq!(ask(&Frame::request(SEND_MESSAGE)), "username cannot be null.");
    assert_eq!(ask(&send("u").with_ext("queueId", 3)), "check signature failed.");
    let mut unsigned = send("u");
    unsigned.ext.remove(proto::acl::SIGNATURE);
    assert_eq!(ask(&unsigned), "check signature failed.");
    assert_eq!(ask(&signed(HEART_BEAT, "u", &[])), "parse authorization context error.");
    assert_eq!(ask(&signed(UPDATE_BROKER_CONFIG, "root", &[])), "root");
}

#[test]
fn a_user_that_may_only_send_gets_the_route() {
    let route = signed(GET_ROUTEINFO_BY_TOPIC, "u", &[("topic", "T")]);
    assert_eq!(answer(&rules(), &acl(&["Topic:* Pub Allow", "Topic:T Sub Deny"], &[]), &route), "u");
    assert!(answer(&rules(), &acl(&["Topic:* Pub Allow", "Topic:T Pub Deny"], &[]), &route).ends_with("is deny."));
}

#[test]
fn the_closest_entry_decides() {
    const NONE: &str = "User:u has no permission to access Topic:abc from 10.0.0.9, no matched policies.";
    const DENIED: &str = "User:u has no permission to access Topic:abc from 10.0.0.9, the decision is deny.";
    for (custom, default, want) in [
        (&[][..], &[][..], NONE),
        (&["Topic:abc Pub Allow"], &[], "u"),
        (&["Topic:abc All Allow"], &[], "u"),
        (&["Topic:abc Sub Allow"], &[], NONE),
        (&["Topic:ab Pub Allow"], &[], NONE),
        (&["* All Allow", "Topic:* Pub Deny"], &[], DENIED),
        (&["Topic:* Pub Deny", "Topic:a* Pub Allow"], &[], "u"),
        (&["Topic:ab* Pub Allow", "Topic:a* Pub Deny"], &[], "u"),
        (&["Topic:ab* Pub Deny", "Topic:abc Pub Allow"], &[], "u"),
        (&["Topic:abc Pub Allow", "Topic:abc Pub Deny"], &[], DENIED),
        (&["Topic:abc Pub Allow 10.0.0.0/8"], &[], "u"),
        (&["Topic:abc Pub Allow 11.0.0.0/8,10.0.0.9"], &[], "u"),
        (&["Topic:abc Pub Allow 11.0.0.0/8"], &[], NONE),
        // The default entries count only if no custom one does.
        (&["Topic:* Pub Deny"], &["Topic:abc Pub Allow"], DENIED),
        (&["Topic:* Sub Deny"], &["Topic:abc Pub Allow"], "u"),
    ] {
        let send = signed(SEND_MESSAGE, "u", &[("topic", "abc")]);
        assert_eq!(answer(&rules(), &acl(custom, default), &send), want, "{custom:?} {default:?}");
    }
}

#[test]
fn white_lists_open_single_codes() {
    let directory = acl(&[], &[]);
    let everybody = Frame::request(GET_BROKER_RUNTIME_INFO);
    let user = signed(GET_BROKER_RUNTIME_INFO, "u", &[]);
    let mut rules = rules();
    rules.open = Whitelist::parse("28, apache.rocketmq.v2.SendMessageRequest");
    // A name without a signature says nothing about who asks, so nobody's rights can be looked up.
    assert_eq!(answer(&rules, &directory, &everybody), "username cannot be null.");
    assert!(answer(&rules, &directory, &user).contains("no permission to access Cluster:C"));
    rules.authorization = None;
    assert_eq!(answer(&rules, &directory, &everybody), "anybody");
    assert_eq!(answer(&rules, &directory, &Frame::request(SEND_MESSAGE)), "username cannot be null.");
    let open = Whitelist::parse("28");
    rules = Rules { authorization: Some(Authorization { open, cluster: "C".into() }), open: Whitelist::default() };
    assert_eq!(answer(&rules, &directory, &user), "u");
}

#[test]
fn a_name_without_its_signature_gives_no_right() {
    let (directory, from) = (acl(&["Topic:T Pub Allow"], &[]), IpAddr::from([10, 0, 0, 1]));
    let rules = Rules { authorization: Some(Authorization::default()), open: Whitelist::default() };
    let mut heartbeat = Frame::request(HEART_BEAT);
    proto::acl::sign(&mut heartbeat, "root", &directory.user("root").expect("a user").password);
    let signed = rules.admit(&directory, &Received::without_store(&heartbeat, from)).expect("admitted");
    let claimed = Principal::unauthenticated(&heartbeat);
    assert_eq!([&signed, &claimed].map(Principal::name), [Some("root"); 2]);
    assert_eq!([&signed, &claimed].map(|producer| rules.may_write(&directory, producer, "T", from)), [true, false]);
}
