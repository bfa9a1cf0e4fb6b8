//! Closes the tutorial's cluster as docs/SECURITY.md says, and creates its users.

use crate::terminal::Terminal;
use crate::{IN_SYNC, Pages, SECOND_LINES, TUTORIAL, is_in_sync};
use std::process::Command;

const SECURITY: &str = include_str!("../../docs/SECURITY.md");
const MQADMIN: &str = "mqadmin --tls-config broker.conf --sign-for-brokers";
/// What each round of the page changes in the files, for `sed`.
const ANOTHER_SECRET: [&str; 3] = [
    "$a controllerOtherSecretKey=changed",
    "s/=change-me/=changed/; s/OtherSecretKey=.*/OtherSecretKey=change-me/",
    "/OtherSecretKey/d",
];

#[test]
fn a_closed_cluster_serves_only_its_users_and_gets_another_secret() {
    if Command::new("openssl").arg("version").output().is_err() {
        return baton_tests::skipped("there is no openssl for the commands of docs/SECURITY.md");
    }
    assert!(SECURITY.contains(MQADMIN));
    let folder = tempfile::Builder::new().prefix("baton-closed-").tempdir().expect("temporary folder");
    let mut pages = Pages::new();
    let mut shared = Terminal::open(folder.path(), "etc");
    shared.types(&pages.block(SECURITY, "TLS", 1));
    shared.types(&format!(
        "mkdir conf\ncat > conf/tools.yml <<END\n{}END",
        pages.block(SECURITY, "The shared secret", 1)
    ));

    shared.types("echo 'controllerAclStrict: true' >> conf/tools.yml");

    let lines = pages.block(SECURITY, "A closed cluster", 0).replace("/etc/baton", "../etc");
    let add =
        format!("\ntee -a namesrv.conf broker.conf <<END\n{lines}END\necho authorizationEnabled=true >> broker.conf");
    let start = pages.block(TUTORIAL, "A cluster of your own", 0).replace("\nmqnamesrv", &format!("{add}\nmqnamesrv"));
    let mut machines = [0, 1, 2].map(|at| {
        let mut machine = Terminal::open(folder.path(), &format!("machine-{at}"));
        machine.types(&start.replace(SECOND_LINES[0], SECOND_LINES[at]));
        machine
    });

    let closed = |text: &str| text.replace(" --sign-for-brokers", "").replace("mqadmin", MQADMIN);
    let operator = &mut machines[0];
    operator.types("export ROCKETMQ_HOME=../etc");
    let talk = pages.block(TUTORIAL, "A cluster of your own", 1);
    let names: String = talk.lines().take(2).map(|it| format!("{it}\n")).collect();
    operator.types(&closed(&talk));
    operator.until(&closed(IN_SYNC), |said| (1..=3).all(|id| is_in_sync(said, id)));
    operator.types(&closed(&pages.block(SECURITY, "Users and policies", 1)));
    let trial = closed(&pages.block(SECURITY, "Users and policies", 2));
    let (allowed, forbidden) = trial.trim_end().rsplit_once('\n').expect("several commands");
    assert!(operator.types(allowed).contains("SEND_OK"));
    let once = |line: &str| format!("{} || true", line.replace("mqadmin", "command mqadmin"));
    operator.until(&once(forbidden), |said| said.contains("no permission"));
    operator.until(&once("mqadmin clusterList"), |said| said.contains("connection closed"));

    for round in ANOTHER_SECRET {
        for machine in &mut machines {
            machine.types(&format!("export ROCKETMQ_HOME=../etc\n{names}sed -i '{round}' namesrv.conf broker.conf"));
            for server in ["broker", "namesrv"] {
                let again = start.lines().find(|it| it.starts_with(&format!("mq{server}"))).expect("its start");
                machine.types(&format!("kill $(cat {server}.pid)\nwait $(cat {server}.pid)\n{again}"));
            }
            machine.until(&closed(IN_SYNC), |said| (1..=3).all(|id| is_in_sync(said, id)));
        }
        shared.types("[ -d old ] || { mkdir old; cp -r conf old; sed -i s/change-me/changed/ conf/tools.yml; }");
    }
    let (operator, send) = (&mut machines[0], closed("mqadmin sendMessage -t orders -p again"));
    operator.until(&send, |said| said.contains("SEND_OK"));
    let users = closed(&pages.here("ROCKETMQ_HOME=../etc/old mqadmin listUser -b 10.0.0.1:10911"));
    operator.until(&once(&users), |said| said.contains("does not fit the secret"));
    shared.types("sed -i /Strict/d old/conf/tools.yml");
    operator.until(&once(&users), |said| said.contains("check signature failed"));
}
