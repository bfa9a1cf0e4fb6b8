//! Files as RocketMQ's users have them, what they admit, and mistakes in them.

use super::*;
use crate::{Change, Directory, UserType};
use proto::header::{GlobalWhiteAddressesRequest, PlainAccountRequest};
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// RocketMQ's own example, with shorter comments.
const EXAMPLE: &str = "\
globalWhiteRemoteAddresses:
  - 10.10.103.*
  - 192.168.0.*

accounts:
  - accessKey: RocketMQ
    secretKey: 12345678
    whiteRemoteAddress:
    admin: false
    defaultTopicPerm: DENY
    defaultGroupPerm: SUB
    topicPerms:
      - topicA=DENY
      - topicB=PUB|SUB
      - topicC=SUB
    groupPerms:
      # the group should convert to retry topic
      - groupA=DENY
      - groupB=PUB|SUB
  - accessKey: rocketmq2
    secretKey: \"12345678\"
    whiteRemoteAddress: 192.168.1.*
    # if it is admin, it could access all resources
    admin: true
";

fn signed(code: i32, by: &str, fields: &[(&str, &str)]) -> Frame {
    let mut it = fields.iter().fold(Frame::request(code), |it, (key, value)| it.with_ext(key, value));
    proto::acl::sign(&mut it, by, "12345678");
    it
}

fn admit(acl: &PlainAcl, command: &Frame, from: &str) -> Result<(), PlainRefusal> {
    acl.admit(&Received::without_store(command, from.parse().expect("an address"))).map(drop)
}

fn folder(text: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("temp dir");
    fs::write(folder.path().join("plain_acl.yml"), text).expect("written");
    folder
}

#[test]
fn the_example_admits_what_it_says() {
    let folder = folder(EXAMPLE);
    let (_, acl) = PlainAclFiles::open(folder.path()).expect("a good file");
    let ask = |request: &Frame, from: &str| match admit(&acl, request, from) {
        Ok(()) => "passes".to_owned(),
        Err(refusal) => refusal.to_string(),
    };
    let far = "11.0.0.1";
    let pull = |topic, group| signed(PULL_MESSAGE, "RocketMQ", &[("topic", topic), ("consumerGroup", group)]);
    let send = |topic| signed(SEND_MESSAGE_V2, "RocketMQ", &[("b", topic)]);
    for (request, from, want) in [
        (&Frame::request(UPDATE_BROKER_CONFIG), "10.10.103.7", "passes"),
        (&Frame::request(UPDATE_BROKER_CONFIG), far, "No accessKey is configured"),
        (&signed(PULL_MESSAGE, "nobody", &[]), far, "No acl config for nobody"),
        (&send("topicB").with_ext("c", "more"), far, "Check signature failed for accessKey=RocketMQ"),
        (&send("topicB"), far, "passes"),
        (&send("topicA"), far, "No permission for topic:topicA"),
        (&send("topicC"), far, "No permission for topic:topicC"),
        (&send("other"), far, "No default permission for topic:other"),
        (&send(TRACE_TOPIC), far, "passes"),
        (&signed(SEND_REPLY_MESSAGE_V2, "RocketMQ", &[("b", "DefaultCluster_REPLY_TOPIC")]), far, "passes"),
        (&pull("topicC", "groupB"), far, "passes"),
        (&pull("topicC", "other"), far, "passes"),
        (&pull("topicC", "groupA"), far, "No permission for group:groupA"),
        (&signed(GET_BROKER_RUNTIME_INFO, "RocketMQ", &[]), far, "passes"),
        (
            &signed(UPDATE_BROKER_CONFIG, "RocketMQ", &[]),
            far,
            "Need admin permission for request code=25, but accessKey=RocketMQ is not",
        ),
        (
            &signed(AUTH_LIST_USER, "RocketMQ", &[]),
            far,
            "Need admin permission for request code=3005, but accessKey=RocketMQ is not",
        ),
        (&signed(UPDATE_BROKER_CONFIG, "rocketmq2", &[]), far, "passes"),
        (&Frame::request(UPDATE_BROKER_CONFIG).with_ext(ACCESS_KEY, "rocketmq2"), "192.168.1.4", "passes"),
        (&Frame::request(AUTH_LIST_USER), "10.10.103.7", "No accessKey is configured"),
        (
            &Frame::request(AUTH_LIST_USER).with_ext(ACCESS_KEY, "rocketmq2"),
            "192.168.1.4",
            "Check signature failed for accessKey=rocketmq2",
        ),
    ] {
        assert_eq!(ask(request, from), want, "{} {:?}", request.code, request.ext);
    }
}

#[test]
fn mistakes_are_named_with_their_line() {
    for (text, want) in [
        ("accounts:\n- accessKey: abc\n  secretKey: 12345678\n", "2: `accessKey`: want more than 6 characters"),
        ("accounts:\n- accessKey: RocketMQ\n", "2: `secretKey`: want more than 6 characters"),
        (&EXAMPLE.replace("=SUB", "=sub"), "15: `topicC=sub`: want DENY, PUB, SUB or PUB|SUB"),
        (
            &EXAMPLE.replace("192.168.0.*", "192.168.*"),
            "3: `192.168.*`: want an address or a pattern such as 192.168.*.*, 192.168.1-9.*, 10.0.0.{1,2} or *",
        ),
        (&EXAMPLE.replace("topicPerms", "topicPerm"), "12: unknown field `topicPerm`"),
        (&format!("{EXAMPLE}topicPerms:\n  - topicA=DENY\n"), "25: `topicPerms` belongs to no account"),
        (&format!("{EXAMPLE}group_perm: [groupA=DENY]\n"), "25: `group_perm` belongs to no account"),
        (&format!("{EXAMPLE}\u{a0}\u{a0}topicPerms: [topicA=DENY]\n"), "25: `"),
        (&format!("{EXAMPLE}accounts: []\n"), "25: duplicate"),
        (&EXAMPLE.replace("topicA", "topicA\u{200b}"), "13: `topicA\\u{200b}`: no topic or group has"),
        ("accounts: [", "1: "),
    ] {
        let folder = folder(text);
        let why = PlainAclFiles::open(folder.path()).err().expect("a mistake").to_string();
        let place = format!("{}:", folder.path().join("plain_acl.yml").display());
        let found = why.strip_prefix(&place).unwrap_or(&why);
        assert!(found.starts_with(want) && !found.contains("12345678"), "{found}\nwant {want}");
    }
    let empty = tempfile::tempdir().expect("temp dir");
    assert!(PlainAclFiles::open(empty.path()).err().expect("no file").to_string().contains("plain_acl.yml is missing"));
}

#[test]
fn a_harmless_unknown_key_is_named_with_its_line() {
    let folder = folder(&EXAMPLE.replace("globalWhiteRemoteAddresses", "owner: ops\nglobalWhiteRemoteAddress"));
    fs::create_dir(folder.path().join("acl")).expect("made");
    fs::write(folder.path().join("acl/later.yml"), "# Nobody yet.\n").expect("written");
    let (_, acl) = PlainAclFiles::open(folder.path()).expect("a good file");
    let ignored = acl.ignored.iter().map(|it| it.to_string().replace(&folder.path().display().to_string(), ""));
    expect_test::expect![[r#"
        /plain_acl.yml:1: unknown key `owner` is ignored
        /plain_acl.yml:2: unknown key `globalWhiteRemoteAddress` is ignored; did you mean `globalWhiteRemoteAddresses`?
    "#]]
    .assert_eq(&ignored.map(|it| it + "\n").collect::<String>());
}

#[test]
fn the_encoding_of_a_file_does_not_matter() {
    let windows = format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let gbk_comment = [b"# \xd5\xcb\xbb\xa7\n", EXAMPLE.as_bytes()].concat();
    for bytes in [windows.into_bytes(), utf16, gbk_comment] {
        let folder = folder("");
        fs::write(folder.path().join("plain_acl.yml"), bytes).expect("written");
        let (_, acl) = PlainAclFiles::open(folder.path()).expect("a good file");
        assert_eq!((acl.accounts(), acl.open_to.len(), acl.ignored), (2, 2, Vec::new()));
    }
}

#[test]
fn files_are_read_again_when_they_change() {
    let folder = folder(EXAMPLE);
    let (mut files, acl) = PlainAclFiles::open(folder.path()).expect("a good file");
    assert_eq!(acl.accounts(), 2);
    assert!(files.reload_changed().is_none());
    fs::create_dir_all(folder.path().join("acl/team")).expect("made");
    let more = folder.path().join("acl/team/more.yml");
    fs::write(
        &more,
        "accounts:\n- accessKey: RocketMQ\n  secretKey: another1\n- accessKey: another\n  secretKey: another2\n",
    )
    .expect("written");
    let acl = files.reload_changed().expect("changed").expect("a good file");
    assert_eq!(acl.accounts(), 3);
    let ignored = acl.ignored.iter().map(|it| it.to_string().replace(&folder.path().display().to_string(), ""));
    assert_eq!(
        Vec::from_iter(ignored),
        ["/plain_acl.yml:6: accessKey RocketMQ is ignored: it is in /acl/team/more.yml already"]
    );
    let request = signed(GET_BROKER_RUNTIME_INFO, "RocketMQ", &[]);
    assert!(admit(&acl, &request, "1.2.3.4").is_err(), "the first file that names an account wins");
    let refused = files.edited(&Edit::DeleteAccount("RocketMQ".into()), 0).expect_err("the second one would count");
    assert!(refused.to_string().contains("plain_acl.yml: nothing was deleted"), "{refused}");
    fs::write(&more, "accounts: 1").expect("written");
    assert!(files.reload_changed().expect("changed").is_err());
    assert!(files.reload_changed().is_none(), "a mistake is told once");
    fs::remove_file(&more).expect("removed");
    assert_eq!(files.reload_changed().expect("changed").expect("a good file").accounts(), 2);
    let main = folder.path().join("plain_acl.yml");
    fs::write(&main, "").expect("written");
    assert!(files.reload_changed().expect("changed").is_err(), "a tool has yet to write the text");
    fs::write(&main, EXAMPLE).expect("written");
    assert!(files.reload_changed().expect("changed").is_ok());
    // The file belonged to another user, and a mistake in its permissions is mended.
    while files.reload_changed().is_none() {
        fs::set_permissions(&main, fs::Permissions::from_mode(0o600)).expect("set");
    }
}

#[test]
fn tools_change_the_files() {
    let folder = folder(EXAMPLE);
    let (mut files, _) = PlainAclFiles::open(folder.path()).expect("a good file");
    let mut edit = |edit: Edit| {
        let (path, text) = files.edited(&edit, 77).map_err(|it| it.to_string())?;
        fs::write(path, &text).expect("written");
        files.reload_changed().expect("changed").map_err(|it| it.to_string())
    };
    let new = PlainAccountRequest {
        access_key: "newcomer".into(),
        secret_key: Some("12345678".into()),
        topic_perms: Some("T=PUB,U=SUB".into()),
        ..PlainAccountRequest::default()
    };
    let from = "1.2.3.4";
    let send = signed(SEND_MESSAGE, "newcomer", &[("topic", "T")]);
    assert_eq!(admit(&edit(Edit::PutAccount(new.clone())).expect("created"), &send, from), Ok(()));
    let less = PlainAccountRequest { secret_key: None, topic_perms: Some("T=DENY".into()), ..new.clone() };
    let refused = admit(&edit(Edit::PutAccount(less)).expect("changed"), &send, from);
    assert_eq!(refused, Err(PlainRefusal::NoPermission("topic:T".into())));
    let wrong = PlainAccountRequest { secret_key: Some("short".into()), ..new };
    assert!(edit(Edit::PutAccount(wrong)).err().expect("refused").contains("want more than 6 characters"));
    let everywhere = GlobalWhiteAddressesRequest { global_white_addrs: "1.2.3.*".into(), acl_file_full_path: None };
    let acl = edit(Edit::PutGlobalAddresses(everywhere)).expect("changed");
    assert_eq!(admit(&acl, &Frame::request(SEND_MESSAGE), from), Ok(()));
    assert_eq!(edit(Edit::DeleteAccount("newcomer".into())).expect("deleted").accounts(), 2);
    assert!(edit(Edit::DeleteAccount("newcomer".into())).err().expect("refused").contains("no file has"));
    let versions = files.versions().expect("readable");
    assert_eq!((versions[0].1.counter, versions[0].1.timestamp), (4, 77));
}

#[test]
fn accounts_become_users_with_the_same_rights() {
    let folder = folder(EXAMPLE);
    let migrated = PlainAclFiles::migrated(folder.path()).expect("a good file");
    let mut directory = Directory::default();
    migrated.iter().for_each(|it| directory.apply(it).expect("a user"));
    let shown = |acl: proto::body::AclInfo| {
        let entry = |it: &proto::body::PolicyEntryInfo| {
            let text = |it: &Option<String>| it.clone().unwrap_or_default();
            format!("{} {} {}\n", text(&it.decision), text(&it.resource), it.actions.join(","))
        };
        acl.policies.iter().flat_map(|it| &it.entries).map(entry).collect::<String>()
    };
    expect_test::expect![[r#"
        Deny Topic:topicA All
        Allow Topic:topicB Pub,Sub
        Allow Topic:topicC Sub
        Deny Group:groupA All
        Allow Group:groupB Pub,Sub
        Allow Topic:RMQ_SYS_TRACE_TOPIC Pub
        Deny Topic:* All
        Allow Group:* Sub
    "#]]
    .assert_eq(&shown(directory.acl_info("User:RocketMQ").expect("a user").expect("policies")));
    assert_eq!(directory.user("rocketmq2").map(|it| it.kind), Some(UserType::Super));

    directory.apply(&Change::DeleteUser("RocketMQ".into())).expect("deleted");
    let stored = proto::json::to_vec(&directory);
    let mut directory: Directory = proto::json::from_slice(&stored).expect("read back");
    migrated.iter().for_each(|it| directory.apply(it).expect("no change"));
    assert!(directory.user("RocketMQ").is_none(), "it becomes a user once");
    let none = tempfile::tempdir().expect("temp dir");
    assert_eq!(PlainAclFiles::migrated(none.path()), Ok(Vec::new()), "the files may be gone afterwards");
}
