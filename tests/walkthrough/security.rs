//! Closes the tutorial's running cluster as docs/SECURITY.md says, and tries a user's rights.

use crate::terminal::Terminal;
use crate::{IN_SYNC, Pages, TUTORIAL, cluster, is_in_sync};

pub const SECURITY: &str = include_str!("../../docs/SECURITY.md");

/// Changes the files of each machine with `edit`, and restarts its servers one by one.
fn round(machines: &mut [Terminal], start: &str, edit: &str) {
    for machine in machines {
        machine.types(edit);
        for server in ["broker", "namesrv"] {
            let again = start.lines().find(|it| it.starts_with(&format!("mq{server}"))).expect("its start");
            machine.types(&format!("kill $(cat {server}.pid)\nwait $(cat {server}.pid)\n{again}"));
        }
        machine.until(IN_SYNC, |said| (1..=3).all(|id| is_in_sync(said, id)));
        machine.until("mqadmin sendMessage -t orders -p again", |said| said.contains("SEND_OK"));
    }
}

#[test]
fn a_running_cluster_gets_a_secret_and_users() {
    let folder = tempfile::Builder::new().prefix("baton-closed-").tempdir().expect("temporary folder");
    let mut pages = Pages::new();
    let mut machines = cluster(&mut pages, folder.path());
    let start = pages.block(TUTORIAL, "A cluster of your own", 0);
    std::fs::write(folder.path().join("secret"), "a-long-secret\n").expect("a file");
    let profile = folder.path().join("profile.yml");
    std::fs::write(profile, "secretFile: secret\nclusterName: baton\n").expect("a file");

    let secret = pages.block(SECURITY, "The shared secret", 0).replace("/etc/baton", "..");
    round(&mut machines, &start, &format!("tee -a *.conf <<END\n{secret}controllerAclEnable=false\nEND"));
    machines.iter_mut().for_each(|machine| drop(machine.types("export BATON_PROFILE=../profile.yml")));
    round(&mut machines, &start, "sed -i /controllerAclEnable/d *.conf");
    let users = pages.block(SECURITY, "Users and policies", 0);
    round(&mut machines, &start, &format!("cat >> broker.conf <<END\n{users}END"));

    let (operator, trial) = (&mut machines[0], pages.block(SECURITY, "Users and policies", 1));
    let (allowed, forbidden) = trial.trim_end().rsplit_once('\n').expect("several commands");
    operator.types(allowed);
    assert!(operator.types(&format!("{forbidden} || true")).contains("User:sender has no permission"));
    let said = operator.types("BATON_PROFILE= command mqadmin sendMessage -t orders -p intruder || true");
    assert!(said.contains("requests have to be signed"), "{said}");
}
