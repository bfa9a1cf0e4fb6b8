//! What operators may change, and RocketMQ's words for what they may not.

use super::*;
use proto::body::{PolicyEntryInfo, PolicyInfo};

fn user(name: &str, password: &str, kind: &str) -> UserInfo {
    let text = |it: &str| Some(it.to_owned()).filter(|it| !it.is_empty());
    UserInfo { username: text(name), password: text(password), user_type: text(kind), ..UserInfo::default() }
}

fn policies(subject: &str, resource: &str) -> AclInfo {
    let entry = PolicyEntryInfo {
        resource: Some(resource.to_owned()),
        actions: vec!["pub".to_owned()],
        decision: Some("allow".to_owned()),
        source_ips: Vec::new(),
    };
    AclInfo {
        subject: Some(subject.to_owned()),
        policies: vec![PolicyInfo { policy_type: None, entries: vec![entry] }],
    }
}

fn directory() -> Directory {
    let mut directory = Directory::default();
    for info in [user("root", "r", "SUPER"), user("u", "p", ""), user("admin", "a", "Normal")] {
        directory.apply(&Change::CreateUser(info)).expect("a user");
    }
    directory.apply(&Change::PutAcl(policies("User:u", "Topic:T"))).expect("policies");
    directory
}

#[test]
fn wrong_changes_are_refused_in_rocketmqs_words() {
    let directory = directory();
    let delete = |subject: &str, resource: &str| Change::DeleteAcl {
        subject: subject.to_owned(),
        policy_type: None,
        resource: Some(resource.to_owned()),
    };
    let without = |change: fn(&mut PolicyEntryInfo)| {
        let mut info = policies("User:u", "Topic:T");
        change(&mut info.policies[0].entries[0]);
        Change::PutAcl(info)
    };
    for (change, want) in [
        (Change::CreateUser(user("", "p", "")), "The username is blank"),
        (Change::CreateUser(user("u", "q", "")), "The user is existed"),
        (Change::CreateUser(user("v", "", "")), "password can not be blank"),
        (Change::CreateUser(user("v", "p", "God")), "`userType` is `God`: want Super or Normal"),
        (Change::UpdateUser(user("v", "p", "")), "The user is not exist"),
        (Change::PutAcl(policies("User:v", "*")), "The subject of User:v is not exist."),
        (Change::PutAcl(policies("u", "*")), "`subject` is `u`: want User: and a name"),
        (Change::PutAcl(policies("User:u", "")), "The resource is null."),
        (without(|it| it.actions.clear()), "The actions is empty."),
        (without(|it| it.actions[0] = "Any".into()), "`action` is `Any`: want All, Pub, Sub, Create, Update, …"),
        (without(|it| it.source_ips.push("*".into())), "The source ip is invalid."),
        (without(|it| it.decision = None), "The decision is null or illegal."),
        (delete("User:v", ""), "The subject is not exist."),
    ] {
        let refused = directory.check(&change, None).expect_err(want);
        assert_eq!(refused.to_string(), want);
    }
}

#[test]
fn a_resource_that_cannot_mean_what_it_says_is_refused_unless_it_is_stored() {
    let check = |change: Change| directory().check(&change, None).map_err(|it| it.to_string());
    let put = |resource| check(Change::PutAcl(policies("User:u", resource)));
    let delete = |resource: &str| {
        check(Change::DeleteAcl { subject: "User:u".into(), policy_type: None, resource: Some(resource.into()) })
    };
    for (resource, want) in [
        ("orders", "`resource` is `orders`: want Topic:NAME"),
        ("Topic:*-test", "only at the end"),
        ("Topic:a*b*", "only at the end"),
        ("Topic:a;Topic:b", "with commas"),
        ("Group:a b*", "one name"),
        ("Cluster:a;Topic:b", "with commas"),
    ] {
        assert!(put(resource).is_err_and(|it| it.contains(want)), "{resource}: {:?}", put(resource));
    }
    for resource in ["*", "Topic:*", "topic:a-*", "Topic:%RETRY%g", "Topic:%LMQ%$a$b.c", "Cluster:eu.west"] {
        assert_eq!(put(resource), Ok(()), "{resource}");
    }
    assert!(delete("Topic:*-test").is_err() && delete("Topic:a;Topic:b").is_ok());
    let stored = ["Topic:*-test", "Topic:a;Topic:b"].map(|it| policies("User:u", it));
    assert!(Directory::new(vec![user("u", "p", "")], stored.into()).is_ok());
}

#[test]
fn only_a_super_user_touches_super_users_and_one_stays() {
    let directory = directory();
    let caller = |name: &str| directory.user(name).map(|it| &**it);
    let check = |change: &Change, by: Option<&User>| match directory.check(change, by) {
        Ok(()) => "done".to_owned(),
        Err(refused) => refused.to_string(),
    };
    let create = Change::CreateUser(user("second", "s", "Super"));
    assert_eq!(check(&create, caller("admin")), "The super user can only be create by super user");
    assert_eq!(check(&create, caller("root")), "done");
    assert_eq!(check(&create, None), "done");
    let promote = Change::UpdateUser(user("admin", "", "Super"));
    assert_eq!(check(&promote, caller("admin")), "The super user can only be update by super user");
    assert_eq!(check(&Change::UpdateUser(user("root", "x", "")), caller("admin")), check(&promote, caller("admin")));
    assert_eq!(check(&Change::UpdateUser(user("u", "x", "")), caller("admin")), "done");
    let last = "root is the last super user that is enabled: create another one first";
    let disable = UserInfo { user_status: Some("disable".into()), ..user("root", "", "") };
    for change in [Change::DeleteUser("root".into()), Change::UpdateUser(disable)] {
        assert_eq!(check(&change, caller("root")), last);
        assert_eq!(check(&change, None), "done");
    }
    assert_eq!(check(&Change::DeleteUser("nobody".into()), caller("admin")), "done");
}

#[test]
fn a_list_changes_entry_by_entry_and_survives_its_file() {
    let mut directory = directory();
    directory.apply(&Change::PutAcl(policies("User:u", "Group:g*"))).expect("one more");
    directory.apply(&Change::PutAcl(policies("User:u", "topic:T"))).expect("replaced");
    let resources = |it: &Directory| {
        let info = it.acl_info("User:u").expect("a user");
        let entries = info.into_iter().flat_map(|it| it.policies).flat_map(|it| it.entries);
        entries.filter_map(|it| it.resource).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(resources(&directory), "Group:g* Topic:T");
    let file = proto::json::to_vec(&directory);
    expect_test::expect![[r#"{"users":[{"password":"a","userStatus":"enable","userType":"Normal","username":"admin"},{"password":"r","userStatus":"enable","userType":"Super","username":"root"},{"password":"p","userStatus":"enable","userType":"Normal","username":"u"}],"acls":[{"policies":[{"entries":[{"actions":["Pub"],"decision":"Allow","resource":"Group:g*","sourceIps":[]},{"actions":["Pub"],"decision":"Allow","resource":"Topic:T","sourceIps":[]}],"policyType":"Custom"}],"subject":"User:u"}]}"#]]
        .assert_eq(&String::from_utf8_lossy(&file));
    assert_eq!(proto::json::from_slice::<Directory>(&file).expect("readable"), directory);
    assert!(proto::json::from_slice::<Directory>(br#"{"users":[{"username":"u"}]}"#).is_err(), "no password");
    let delete = |resource: Option<&str>| Change::DeleteAcl {
        subject: "User:u".into(),
        policy_type: None,
        resource: resource.map(str::to_owned),
    };
    directory.apply(&delete(Some("Topic:T"))).expect("deleted");
    assert_eq!(resources(&directory), "Group:g*");
    assert_eq!(directory.acl_infos("u", "Topic").len(), 0);
    directory.apply(&delete(None)).expect("deleted");
    assert_eq!(directory.acl_info("User:u"), Ok(None));
    let before = directory.clone();
    directory.apply(&delete(None)).expect("the same again");
    directory.apply(&Change::CreateUser(user("u", "p", "normal"))).expect("the same again");
    assert_eq!(directory, before);
    directory.apply(&Change::DeleteUser("u".into())).expect("deleted");
    assert_eq!(directory.acl_info("User:u"), Err(Refused::NoSubject));
}

fn keeping_old(password: &str) -> Change {
    Change::UpdateUser(UserInfo { baton_next_password: Some(password.into()), ..user("u", "", "") })
}

#[test]
fn an_old_password_stays_until_it_is_dropped_and_each_change_can_be_repeated() {
    let mut directory = directory();
    let drop_old = Change::UpdateUser(UserInfo { baton_old_password: Some(String::new()), ..user("u", "", "") });
    for (change, password, old) in [
        (keeping_old("p"), "p", None),
        (keeping_old("q"), "q", Some("p")),
        (Change::CreateUser(user("u", "q", "")), "q", Some("p")),
        (Change::UpdateUser(user("u", "", "Super")), "q", Some("p")),
        (keeping_old("p"), "p", Some("q")),
        (keeping_old("s"), "s", Some("p")),
        (drop_old, "s", None),
        (keeping_old("t"), "t", Some("s")),
        (Change::UpdateUser(user("u", "v", "")), "v", None),
        (keeping_old("w"), "w", Some("v")),
        (Change::UpdateUser(user("u", "w", "")), "w", None),
    ] {
        for _ in 0..2 {
            directory.apply(&change).expect("a change");
            let stored: Directory = proto::json::from_slice(&proto::json::to_vec(&directory)).expect("its file");
            let user = stored.user("u").expect("a user");
            assert_eq!((user.password.as_str(), user.old_password()), (password, old));
        }
    }
}

#[test]
fn an_old_password_reaches_the_readers_of_a_list_and_is_never_the_shared_secret() {
    let mut directory = directory();
    directory.apply(&keeping_old("q")).expect("a change");
    let listed = Directory::listed(directory.users("").map(|it| it.info()).collect(), Vec::new(), None);
    assert!(listed.expect("a list").user("u").expect("a user").has_password("p"));
    for (secret, former, stays) in [("q", None, true), ("p", None, false), ("x", Some("p".to_owned()), false)] {
        let mut directory = directory.clone();
        directory.apply(&Change::SetSecret { name: "root".into(), secret: secret.into(), former }).expect("a change");
        assert_eq!(directory.user("u").expect("a user").has_password("p"), stays, "{secret}");
    }
}

#[test]
fn names_and_passwords_are_short() {
    let long = "x".repeat(LONGEST_WORD + 1);
    for change in
        [Change::CreateUser(user(&long, "p", "")), Change::UpdateUser(user("u", &long, "")), keeping_old(&long)]
    {
        assert_eq!(directory().check(&change, None), Err(Refused::TooLong(long.len())));
    }
}

#[test]
fn the_reader_of_a_list_gives_its_secret_only_to_users_that_have_it() {
    let secret = ("inner".to_owned(), "s".to_owned());
    let read = |name, password| Directory::listed(vec![user(name, password, "")], Vec::new(), Some(&secret));
    assert_eq!(read("inner", ""), read("inner", "s"));
    assert_ne!(read("inner", "old"), read("inner", "s"));
    assert_eq!(read("other", ""), Err(Refused::NoPassword));
    let both = Directory::listed(vec![user("inner", "", "Super"), user("other", "", "")], Vec::new(), Some(&secret));
    assert_eq!(both.expect("a list").user("other").expect("listed").password, "s");
}
