//! What operators see of a closed cluster: the audit log, and changes of users.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use std::process::{Command, Output};

pub const INNER: (&str, &str) = ("inner", "inner-secret");
pub const ADMIN: (&str, &str) = ("admin", "admin-secret");

pub fn start() -> Cluster {
    let keys = |more: &[&str]| {
        let secret = ["controllerAclEnable=true", "controllerAccessKey=inner", "controllerSecretKey=inner-secret"];
        secret.iter().chain(more).map(|it| (*it).to_owned()).collect()
    };
    let admin = r#"initAuthenticationUser={"username":"admin","password":"admin-secret"}"#;
    let cluster = Cluster::start(ClusterSpec {
        controllers: 1,
        brokers: 2,
        controller_keys: keys(&[]),
        nameserver_keys: keys(&["authenticationEnabled=true"]),
        broker_keys: keys(&["authenticationEnabled=true", "authorizationEnabled=true", admin]),
        ..ClusterSpec::default()
    });
    wait_until("the nameserver knows the users and both replicas", TIMEOUT, || {
        let list = run(&cluster, ADMIN, "clusterList");
        list.status.success() && cluster.brokers.iter().all(|it| text(&list).contains(&it.address))
    });
    cluster
}

fn run(cluster: &Cluster, (name, password): (&str, &str), line: &str) -> Output {
    let conf = cluster.folder().join("conf");
    std::fs::create_dir_all(&conf).expect("a folder");
    std::fs::write(conf.join("tools.yml"), format!("accessKey: {name}\nsecretKey: {password}\n")).expect("written");
    let mut command = Command::new(binary("mqadmin"));
    command.arg("--sign-for-brokers").args(line.split(' ')).env("NAMESRV_ADDR", cluster.nameserver());
    command.env("ROCKETMQ_HOME", cluster.folder()).output().expect("mqadmin runs")
}

#[track_caller]
pub fn succeeds(cluster: &Cluster, by: (&str, &str), line: &str) {
    let ran = run(cluster, by, line);
    assert!(ran.status.success(), "{line}: {}", text(&ran));
}

#[test]
fn each_server_logs_who_has_changed_what() {
    let cluster = start();
    let master = &cluster.brokers[cluster.wait_master()];
    succeeds(&cluster, ADMIN, &format!("createUser -b {} -u anna -p hush-hush", master.address));
    succeeds(&cluster, ADMIN, &format!("updateTopic -c {CLUSTER_NAME} -t orders"));
    succeeds(&cluster, ADMIN, &format!("deleteTopic -c {CLUSTER_NAME} -t orders"));
    succeeds(&cluster, INNER, &format!("switchover -a {} -b {BROKER_SET}", cluster.controller_list()));
    for _ in 0..200 {
        assert_ne!(queries::delete_topic(&master.address, "bills").expect("an answer").code, queries::OK);
    }
    for (server, user, action, object, outcome) in [
        (master, "admin", "createUser", "username=anna", "done"),
        (master, "admin", "updateTopic", "topic=orders", "done"),
        (master, "-", "deleteTopic", "topic=bills", "refused"),
        (&cluster.nameservers[0], "admin", "deleteTopic", "topic=orders", "done"),
        (&cluster.controllers[0], "(shared secret)", "switchover", BROKER_SET, "done"),
    ] {
        let log = server.output();
        let who = format!("administrative change user={user:?} peer=127.0.0.1:");
        let parts = [&who, &format!("action={action:?}"), object, &format!("outcome={outcome:?}")];
        assert!(log.lines().any(|line| parts.iter().all(|it| line.contains(it))), "{parts:?}: {log}");
        assert!(!log.contains("hush-hush") && !log.contains("-secret"), "{log}");
    }
    assert!(master.output().matches("topic=bills").count() < 100, "a stranger floods the log");
}

#[test]
fn a_change_of_the_own_password_succeeds_on_all_replicas() {
    let cluster = start();
    succeeds(&cluster, ADMIN, &format!("updateUser -c {CLUSTER_NAME} -u admin -p another"));
    for broker in &cluster.brokers {
        succeeds(&cluster, ("admin", "another"), &format!("listUser -b {}", broker.address));
    }
}

#[test]
fn one_command_makes_a_working_user_whose_password_is_printed_only_on_demand() {
    let cluster = start();
    succeeds(&cluster, ADMIN, &format!("updateTopic -c {CLUSTER_NAME} -t orders"));
    let file = cluster.folder().join("password");
    std::fs::write(&file, "\u{feff}hush-hush\r\n").expect("written");
    let shop = format!("-c {CLUSTER_NAME} -u shop");
    for _ in 0..2 {
        let create = format!("createUser {shop} --passwordFile {} --allow Topic:orders,Group:billing", file.display());
        let ran = run(&cluster, ADMIN, &create);
        assert!(ran.status.success() && !text(&ran).contains("note:"), "{}", text(&ran));
    }
    assert!(sends(&cluster, "hush-hush"));
    // Only a group that is owed the topic's messages can give them up.
    succeeds(&cluster, ADMIN, "deleteConsumerOffset -g billing -t orders");
    assert!(!run(&cluster, ADMIN, "deleteConsumerOffset -g billing -t orders").status.success());
    for line in [format!("getUser {shop}"), format!("listUser -c {CLUSTER_NAME} -o json")] {
        let [hidden, shown] = ["", " --showPassword"].map(|it| text(&run(&cluster, ADMIN, &format!("{line}{it}"))));
        assert!(hidden.contains("******") && !hidden.contains("hush-hush"), "{hidden}");
        assert!(shown.contains("hush-hush"), "{shown}");
    }
}

/// Whether both the nameserver and the master admit `shop`.
fn sends(cluster: &Cluster, password: &str) -> bool {
    text(&run(cluster, ("shop", password), "sendMessage -t orders -p hello")).contains("SEND_OK")
}

#[test]
fn an_old_password_works_through_a_failover_until_it_is_dropped() {
    let mut cluster = start();
    let shop = format!("-c {CLUSTER_NAME} -u shop");
    succeeds(&cluster, ADMIN, &format!("updateTopic -c {CLUSTER_NAME} -t orders"));
    succeeds(&cluster, ADMIN, &format!("createUser {shop} -p old --allow Topic:orders"));
    succeeds(&cluster, ADMIN, &format!("updateUser {shop} -p new --keepOldPassword"));
    assert!(sends(&cluster, "new") && sends(&cluster, "old"));
    let listed = text(&run(&cluster, ADMIN, &format!("listUser -c {CLUSTER_NAME}")));
    assert!(listed.contains("the old password of shop works too"), "{listed}");

    let (epoch, master) = (cluster.wait_whole().master_epoch, cluster.wait_master());
    cluster.brokers[master].kill();
    cluster.wait_master_after(epoch);
    wait_until("both work at the new master", TIMEOUT, || sends(&cluster, "old") && sends(&cluster, "new"));
    let at = &cluster.brokers[cluster.wait_master()].address;
    succeeds(&cluster, ADMIN, &format!("updateUser -b {at} -u shop --dropOldPassword"));
    assert!(sends(&cluster, "new") && !sends(&cluster, "old"));
}
