//! The servers make no system call that their units in conf/systemd forbid. Such a call fails silently, and the server
//! may only be slower for it.

use super::archive::site::{in_folder, wait_archived};
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::process::binary;
use baton_tests::{Cluster, Load, debian};
use std::collections::BTreeSet;
use std::path::Path;

/// The calls that a value of `SystemCallFilter` stands for.
fn calls(names: &str) -> Option<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    for name in names.split_whitespace() {
        if name.starts_with('@') {
            let listed = debian::systemd_analyze()?.args(["syscall-filter", name]).output().expect("it runs");
            assert!(listed.status.success(), "systemd does not know {name}");
            let text = String::from_utf8_lossy(&listed.stdout);
            let members = text.lines().skip(1).filter(|line| !line.trim_start().starts_with('#'));
            all.extend(calls(&members.collect::<Vec<_>>().join(" "))?);
        } else {
            all.insert(name.to_owned());
        }
    }
    Some(all)
}

/// Runs the node under a seccomp filter that fails all other calls as its unit does. strace notes them in `refused`.
fn confine(node: &mut Node, program: &'static str, refused: &Path) -> Option<()> {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../conf/systemd/{program}.service"));
    let unit = std::fs::read_to_string(unit).expect("the unit");
    let filters: Vec<_> = unit.lines().filter_map(|line| line.strip_prefix("SystemCallFilter=")).collect();
    // With `?` a name may be that of another architecture.
    let allowed: Vec<_> = calls(&filters.join(" "))?.iter().map(|call| format!("?{call}")).collect();
    let (others, refused) = (format!("!{}", allowed.join(",")), refused.to_owned());
    debian::strace()?;
    node.run_with(move || {
        let mut command = debian::strace().expect("it was found");
        command.args(["-DD", "-f", "--seccomp-bpf", "-qq", "--signal=none", "-A", "-o"]).arg(&refused);
        command.args([format!("--trace={others}"), format!("--inject={others}:error=EPERM")]).arg(binary(program));
        command
    });
    Some(())
}

#[test]
fn a_loaded_cluster_makes_only_the_calls_that_its_units_allow() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let mut cluster = Cluster::prepare(&in_folder(folder.path()));
    let refused = cluster.folder().join("refused-calls");
    for (node, program) in cluster.nodes_mut().zip(["mqnamesrv", "mqcontroller", "mqbroker", "mqbroker"]) {
        let Some(()) = confine(node, program, &refused) else { return };
    }
    cluster.start_in_order();
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    // After a restart the log is a backlog that may be on disk only.
    for broker in 0..2 {
        load.wait_progress(200);
        assert!(cluster.brokers[broker].stop().success());
        cluster.brokers[broker].start();
        cluster.wait_whole();
    }
    load.stop().check(cluster.nameserver());
    wait_archived(&cluster);
    for command in ["scrub", "archiveStatus -v", "deleteTopic -t orders"] {
        cluster.mqadmin_line(&format!("{command} -c {CLUSTER_NAME}")).unwrap();
    }
    let noted = std::fs::read_to_string(refused).expect("strace has run");
    let lines = noted.lines().filter(|line| line.contains("(INJECTED)"));
    let names: BTreeSet<_> = lines.filter_map(|line| line.split('(').next()?.split_once(' ')).map(|it| it.1).collect();
    assert!(names.is_empty(), "the units forbid {names:?}");
}
