//! `baton apply` and `baton export`.

use super::Sets;
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::{TIMEOUT, wait_until};
use std::process::Command;

const FILE: &str = "\
topics:
  - name: orders
    type: FIFO
    queues: 4
  - name: audit
    sets: {broker-b: {queues: 1}}
    attributes: {expireUnread: true}
groups:
  - name: billing
    retryMaxTimes: 3
users:
  - name: shop
    passwordEnv: SHOP_PASSWORD
    limitMessages: 2000
    policies:
      - {resource: 'Topic:orders', actions: [pub]}
      - {resource: 'Group:billing', actions: [Sub]}
";

impl Sets {
    fn baton(&self, arguments: &[&str]) -> Result<String, String> {
        let mut baton = Command::new(binary("baton"));
        baton.args(arguments).args(["-n", self.cluster.nameserver()]).current_dir(self.cluster.folder());
        let run = baton.env("SHOP_PASSWORD", "first-password").output().expect("baton runs");
        if run.status.success() { Ok(text(&run)) } else { Err(text(&run)) }
    }

    fn apply(&self, file: &str, options: &[&str]) -> Result<String, String> {
        std::fs::write(self.cluster.folder().join("cluster.yaml"), file).unwrap();
        self.baton(&[&["apply", "-f", "cluster.yaml"], options].concat())
    }
}

#[test]
fn a_file_is_applied_once_exported_and_pruned() {
    let mut sets = Sets::start(2);
    let planned = sets.apply(FILE, &["--dry-run"]).unwrap();
    assert_eq!(sets.topic(0, "orders"), None);
    assert_eq!(sets.apply(FILE, &[]).as_ref(), Ok(&planned));
    let expected = "+ user shop\n+ policy of shop: Allow Sub on Group:billing\n\
                    + policy of shop: Allow Pub on Topic:orders\n\
                    + group billing\n+ topic orders on broker-a: 4 queues\n+ topic orders on broker-b: 4 queues\n\
                    + topic audit on broker-b: 1 queues\n";
    assert_eq!(planned, expected);
    let exported = sets.baton(&["export"]).unwrap();
    assert!(!exported.contains("password"), "{exported}");
    for file in [FILE, &exported, &format!("\u{feff}{}", FILE.replace('\n', "\r\n"))] {
        assert!(sets.apply(file, &["--prune"]).unwrap().ends_with("matches the file\n"), "{file}");
    }

    sets.add();
    wait_until("a new set gets the topic", TIMEOUT, || sets.topic(2, "orders") == sets.topic(0, "orders"));
    assert_eq!(sets.topic(2, "audit"), None);

    sets.send(1, "audit");
    let smaller = "topics: [{name: orders, type: FIFO, queues: 4}]\nusers: [{name: shop}]";
    let said = sets.apply(smaller, &["--prune"]).unwrap();
    for line in [
        "- topic audit on broker-b: loses 1 messages",
        "- group billing: its unread messages expire",
        "- policy of shop",
        "~ user shop: limitMessages",
    ] {
        assert!(said.contains(line), "{said}");
    }
    assert!(sets.apply(smaller, &["--prune"]).unwrap().ends_with("matches the file\n"));
    assert_eq!(sets.user(2, "shop").and_then(|user| user.password).as_deref(), Some("first-password"));
}

#[test]
fn a_group_stays_declared_for_its_topics_until_the_file_says_otherwise() {
    let sets = Sets::start(2);
    let is_declared = || sets.baton(&["export"]).unwrap().matches("- orders").count() == 1;
    let declared = FILE.replace("retryMaxTimes: 3", "retryMaxTimes: 3\n    topics: [orders]");
    sets.apply(&declared, &[]).unwrap();
    for file in [&declared, FILE] {
        assert!(sets.apply(file, &[]).unwrap().ends_with("matches the file\n") && is_declared(), "{file}");
    }
    sets.apply(&declared.replace("[orders]", "[]"), &[]).unwrap();
    assert!(!is_declared());
}

#[test]
fn a_list_names_all_passwords_and_a_single_one_lets_their_change_go_on() {
    let sets = Sets::start(2);
    for name in ["old", "new", "other"] {
        std::fs::write(sets.cluster.folder().join(name), name).unwrap();
    }
    for (named, password, old) in [
        ("old", "old", None),
        ("[new, old]", "new", Some("old")),
        ("old", "new", Some("old")),
        ("new", "new", Some("old")),
        ("[new]", "new", None),
        ("[new, old]", "new", Some("old")),
        ("other", "other", None),
    ] {
        let file = format!("users: [{{name: shop, passwordFile: {named}}}]");
        sets.apply(&file, &[]).unwrap();
        for user in [0, 1].map(|set| sets.user(set, "shop").expect("the user")) {
            assert_eq!(
                (user.password.as_deref(), user.baton_old_password.as_deref()),
                (Some(password), old),
                "{named}"
            );
        }
        assert!(sets.apply(&file, &[]).unwrap().ends_with("matches the file\n"), "{named}");
    }
}

#[test]
fn a_file_that_takes_the_last_super_user_changes_nothing() {
    let sets = Sets::start(1);
    sets.apply("users: [{name: admin, super: true, passwordEnv: SHOP_PASSWORD}]", &[]).unwrap();
    let refusal = sets.apply(&format!("{FILE}  - name: admin\n").replace("broker-b", "broker-a"), &["--dry-run"]);
    assert!(
        refusal.as_ref().is_err_and(|it| it.contains("cluster.yaml:18: admin is the last super user")),
        "{refusal:?}"
    );
    let refusal = sets.apply("topics: [{name: orders}]", &["--prune"]).unwrap_err();
    assert!(refusal.contains("nothing was changed: --prune would delete the last super user"), "{refusal}");
}

#[test]
fn a_wrong_file_changes_nothing_and_names_its_line() {
    let sets = Sets::start(2);
    let policy = |number| format!("      - {{resource: 'Topic:orders-{number}', actions: [Pub]}}\n");
    let many_policies = "    policies:\n".to_owned() + &String::from_iter((0..3_000).map(policy));
    for (right, wrong, said) in [
        ("    policies:\n", &*many_policies, "cluster.yaml:12: shop: its policies would take"),
        ("type: FIFO", "type: Fifo", "cluster.yaml:2: orders: message.type=Fifo: want"),
        ("queues: 4", "queus: 4", "cluster.yaml:4: unknown field `queus`"),
        ("broker-b:", "broker-x:", "cluster.yaml:5: audit: there is no set broker-x"),
        ("name: audit", "name: orders", "cluster.yaml:5: orders is listed twice"),
        ("name: billing", "name: bil ling", "cluster.yaml:9: bil ling:"),
        ("[Sub]", "[Read]", "cluster.yaml:12: shop:"),
        ("SHOP_PASSWORD", "NO_SUCH_VARIABLE", "cluster.yaml:12: NO_SUCH_VARIABLE"),
    ] {
        let refusal = sets.apply(&FILE.replace(right, wrong), &[]).expect_err(wrong);
        assert!(refusal.contains(&format!("nothing was changed: {said}")), "{refusal}");
    }
    assert_eq!((sets.topic(0, "orders"), sets.user(0, "shop"), sets.has_group(0, "billing")), (None, None, false));
}
