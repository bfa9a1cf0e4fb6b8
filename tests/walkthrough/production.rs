//! Rehearses docs/PRODUCTION.md on one machine, and then replaces a disk as docs/LOST-DISK.md says.

use crate::terminal::Terminal;
use crate::{IN_SYNC, Pages, SECOND_LINES, coverage, is_in_sync, machine_of};

pub const PRODUCTION: &str = include_str!("../../docs/PRODUCTION.md");
pub const LOST_DISK: &str = include_str!("../../docs/LOST-DISK.md");

/// For a command that is meant to fail, which the terminal would otherwise repeat.
fn once(command: &str) -> String {
    format!("{} || true", command.trim_end().replace("mqadmin", "command mqadmin"))
}

#[test]
fn three_hosts_refuse_strangers_and_survive_a_lost_disk() {
    let folder = tempfile::Builder::new().prefix("baton-production-").tempdir().expect("temporary folder");
    let mut pages = Pages::new();
    let variables = pages.block(PRODUCTION, "2. Write the files", 0);
    let variables = variables.replace("ETC=/etc/baton DATA=/var/lib/baton", "ETC=$PWD DATA=$PWD");
    assert!(variables.contains("ETC=$PWD"), "the rehearsal must stay in its folder: {variables}");
    let files = pages.block(PRODUCTION, "2. Write the files", 1);
    let start = pages.block(PRODUCTION, "3. Start the servers", 1);
    let mut hosts = [0, 1, 2].map(|number| {
        let mut host = Terminal::open(folder.path(), &format!("host-{number}"));
        host.types(&format!("{}{files}{start}", variables.replace(SECOND_LINES[0], SECOND_LINES[number])));
        host
    });

    let operator = &mut hosts[0];
    operator.types(&pages.block(PRODUCTION, "4. Give mqadmin the secret", 0));
    operator.until(IN_SYNC, |said| (1..=3).all(|id| is_in_sync(said, id)));
    operator.types(&pages.block(PRODUCTION, "5. Create a topic and a user", 0));
    let check = pages.block(PRODUCTION, "6. Check the result", 0);
    let [send, switchover, read, doctor] = check.lines().collect::<Vec<_>>()[..] else { panic!("{check}") };
    operator.until(send, |said| said.contains("SEND_OK"));
    operator.types(switchover);
    operator.until(read, |said| said.contains("BODY: first message"));
    // It may find fault with this machine's limits, but not with the page's settings.
    let said = operator.types(&once(doctor));
    assert!(!said.contains("SECURITY.md") && !said.contains("not examined"), "{said}");
    let stranger = once(&pages.block(PRODUCTION, "6. Check the result", 1));
    operator.until(&stranger, |said| said.contains("requests have to be signed"));
    let proxy = pages.block(PRODUCTION, "7. Give the applications a proxy", 0);
    let (start_proxy, health) = proxy.split_once('\n').expect("two commands");
    operator.types(start_proxy);
    operator.until(&once(health), |said| said.contains("broker sets: 1"));
    operator.types("kill $(cat proxy.pid)");

    let look = pages.block(LOST_DISK, "1. Note the dead replica's id", 0);
    let lost = machine_of(&operator.types(&look), 3);
    hosts[lost].types("kill -9 $(cat namesrv.pid broker.pid); wait");
    hosts[0].until(&look, |said| said.contains("alive=false"));
    hosts[lost].types(&format!("rm -r broker controller\n{start}"));
    let operator = &mut hosts[0];
    operator.until(&look, |said| is_in_sync(said, 4));
    let said = operator.types(&pages.block(LOST_DISK, "4. Remove the old id", 0));
    assert!(said.contains("replica 3 of broker-a is removed"), "{said}");
    operator.until(&pages.block(LOST_DISK, "5. Check the result", 0), |said| {
        said.contains("\tvoter\traft id 4") && !said.contains("NotInSyncReplica") && !said.contains("not heard")
    });
    operator.until(read, |said| said.contains("BODY: first message"));

    for page in [PRODUCTION, LOST_DISK] {
        coverage::assert_typed(page, &pages.typed);
    }
}
