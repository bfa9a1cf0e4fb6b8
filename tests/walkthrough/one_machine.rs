//! Types the commands of docs/DEPLOYMENT.md for the quick start and for DLedger groups. The ports are free ones.

use crate::terminal::Terminal;
use crate::{DEPLOYMENT, blocks, is_in_sync};
use admin::mqbench::quick_start;
use baton_tests::cluster::free_broker_port;
use baton_tests::process::binary;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// The port that this test has for each port of the page and of the files.
#[derive(Default)]
struct Ports(BTreeMap<String, u16>);

impl Ports {
    /// Replaces each number of four or five digits, and the page's hosts.
    fn read(&mut self, text: &str) -> String {
        let text = text.replace("10.0.0.", "127.0.0.");
        let word = |it: &str| {
            let digits = it.trim_end_matches(|it: char| !it.is_ascii_digit());
            if !(4..=5).contains(&digits.len()) {
                return it.to_owned();
            }
            format!("{}{}", self.0.entry(digits.to_owned()).or_insert_with(free_broker_port), &it[digits.len()..])
        };
        text.split_inclusive(|it: char| !it.is_ascii_digit()).map(word).collect()
    }
}

fn below(heading: &str) -> Vec<String> {
    blocks(DEPLOYMENT).into_iter().filter(|it| it.0 == heading).map(|it| it.1).collect()
}

/// Starts the server of each line in a copy of the repository's files, and sends a message through them.
fn start_and_use(commands: &str, cluster: &str) {
    let folder = tempfile::Builder::new().prefix("baton-one-machine-").tempdir().expect("temporary folder");
    let (mut terminal, mut ports) = (Terminal::open(folder.path(), "machine"), Ports::default());
    let (from, to) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), folder.path().join("machine"));
    for file in commands.split_whitespace().filter(|it| it.starts_with("conf/")) {
        std::fs::create_dir_all(to.join(file).parent().expect("a folder")).expect("a folder");
        let text = std::fs::read_to_string(from.join(file)).expect("a file to copy");
        std::fs::write(to.join(file), ports.read(&text)).expect("its copy");
    }
    std::fs::create_dir(to.join("target")).expect("a folder");
    let programs = binary("mqadmin").with_file_name("");
    std::os::unix::fs::symlink(programs, to.join("target/release")).expect("a link");
    // A nameserver without a file would listen on the usual port.
    std::fs::write(to.join("namesrv.conf"), ports.read("listenPort=9876\n")).expect("a file");
    for line in commands.replace("mqnamesrv\n", "mqnamesrv -c namesrv.conf\n").lines() {
        terminal.types(&format!("{line} >> servers.log 2>&1 &"));
    }
    terminal.types(&ports.read("export NAMESRV_ADDR=127.0.0.1:9876"));
    terminal.types(&format!("mqadmin updateTopic -c {cluster} -t orders"));
    terminal.until("mqadmin sendMessage -t orders -p 'first message'", |said| said.contains("SEND_OK"));
    terminal.until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
}

#[test]
fn the_quick_start_serves_a_message() {
    let [start] = &below("Quick start on one machine")[..] else { panic!("the page has other commands") };
    start_and_use(start, "quick-start");
}

#[test]
fn a_dledger_group_starts_on_one_machine_and_on_three() {
    let [start, file, look] = &below("DLedger groups")[..] else { panic!("the page has other commands") };
    start_and_use(start, "RaftCluster");

    let folder = tempfile::Builder::new().prefix("baton-dledger-").tempdir().expect("temporary folder");
    let mut ports = Ports::default();
    let machine = |at: usize| {
        let mut terminal = Terminal::open(folder.path(), &format!("machine-{at}"));
        let own = file.replace("dLegerSelfId=n0", &format!("dLegerSelfId=n{at}"));
        let rest = format!("bindAddress=10.0.0.{}\nlistenPort=10911\nnamesrvAddr=10.0.0.1:9876\n", at + 1);
        terminal.types(&ports.read(&format!("cat > broker.conf <<END\n{own}{rest}END")));
        terminal.types("mqbroker -c broker.conf > broker.log 2>&1 &");
        terminal
    };
    let mut machines: Vec<Terminal> = (0..3).map(machine).collect();
    machines[0].until(ports.read(look).trim(), |said| (1..=3).all(|id| is_in_sync(said, id)));
}

/// These are the commands behind `make fast-try` and `make down`.
#[test]
fn fast_try_leaves_a_dledger_group_running_until_it_is_stopped() {
    let folder = tempfile::Builder::new().prefix("baton-fast-try-").tempdir().expect("temporary folder");
    // A new folder would get the usual ports.
    let ports = serde_json::to_vec(&quick_start::Ports::free().expect("free ports")).expect("JSON");
    std::fs::write(folder.path().join("ports.json"), ports).expect("a file");
    let _cluster = Down(folder.path());
    let mut terminal = Terminal::open(folder.path(), "machine");
    let advice = terminal.types("mqbench up --dir .. --form dledger");
    let line = |with: &str| advice.lines().find(|it| it.contains(with)).unwrap_or_else(|| panic!("{with}: {advice}"));
    terminal.types(line("export NAMESRV_ADDR"));
    terminal.until(line("getSyncStateSet"), |said| (1..=3).all(|id| is_in_sync(said, id)));
    terminal.until(line("baton send"), |said| said.contains("sent to"));
    terminal.until(&format!("{} --no-follow", line("baton tail")), |said| said.contains("hello"));
    terminal.types("mqbench down --dir ..");
    assert_eq!(quick_start::detached(folder.path()), []);
}

/// Stops the cluster of this folder, also if the test fails.
struct Down<'a>(&'a Path);

impl Drop for Down<'_> {
    fn drop(&mut self) {
        let _stopped = Command::new(binary("mqbench")).args(["down", "--dir"]).arg(self.0).output();
    }
}
