//! Copies the files of each form of deployment to its machines, and types the commands, as docs/DEPLOYMENT.md says. The
//! machines are loopback addresses, and the ports are free ones.

use crate::terminal::Terminal;
use crate::{DEPLOYMENT, blocks};
use baton_tests::cluster::{FIXED_HEARTBEATS, free_broker_port, free_port};
use baton_tests::{TIMEOUT, queries, wait_until};
use std::path::Path;

const FIXED_ROLES: &str = "Masters and slaves with fixed roles";

/// A machine of the page, and the files that it gets.
struct Machine {
    files: Vec<String>,
    terminal: Terminal,
}

/// What stands in the pages and in the files, and what this test has instead.
struct Here(Vec<(&'static str, String)>);

impl Here {
    fn new() -> Here {
        let servers = ["9876", "9878"].map(|it| (it, free_port()));
        let brokers = ["10911", "10921", "10931", "10941"].map(|it| (it, free_broker_port()));
        let ports = servers.into_iter().chain(brokers).map(|(name, port)| (name, port.to_string()));
        Here(ports.chain([("10.0.0.", "127.0.0.".to_owned())]).collect())
    }

    fn read(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (name, here)| text.replace(name, here))
    }
}

fn quoted(line: &str) -> Vec<String> {
    line.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Gives each machine the files that the first table below this heading names. `conf` replaces their folder.
fn machines(heading: &str, conf: Option<&str>, parent: &Path, here: &Here) -> Vec<Machine> {
    let section = DEPLOYMENT.split(&format!("\n## {heading}\n")).nth(1).expect("the heading");
    let table: Vec<&str> = section.trim_start().lines().take_while(|it| it.starts_with('|')).collect();
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(conf.unwrap_or(&quoted(table[0])[0]));
    let machine = |(number, files): (usize, Vec<String>)| {
        let name = format!("machine-{number}");
        let terminal = Terminal::open(parent, &name);
        let write = |file: &str, text: &str| std::fs::write(parent.join(&name).join(file), text).expect("its file");
        for file in &files {
            let mut text = here.read(&std::fs::read_to_string(from.join(file)).expect("a file to copy"));
            if file.starts_with("broker") {
                // Elsewhere a host has one address, so that the file need not name it.
                text += &format!("\nbindAddress=127.0.0.{number}\n{FIXED_HEARTBEATS}\n");
            }
            write(file, &text);
        }
        write("namesrv.conf", &here.read(&format!("listenPort=9876\nbindAddress=10.0.0.{number}\n")));
        Machine { files, terminal }
    };
    (1..).zip(table[2..].iter().map(|it| quoted(it))).map(machine).collect()
}

#[test]
fn each_form_starts_with_its_files_and_commands() {
    for (heading, conf, brokers) in [
        ("Controllers in the nameservers", None, 3),
        ("Three controllers of their own", None, 1),
        (FIXED_ROLES, None, 4),
        (FIXED_ROLES, Some("conf/2m-2s-async"), 4),
        ("Two masters without slaves", None, 2),
    ] {
        println!("{heading}");
        let folder = tempfile::Builder::new().prefix("baton-forms-").tempdir().expect("temporary folder");
        let here = Here::new();
        let commands: Vec<String> =
            blocks(DEPLOYMENT).into_iter().filter(|it| it.0 == heading).map(|it| it.1).collect();
        assert!(commands.len() <= 2, "the page says more than this test types: {commands:?}");
        let mut machines = machines(heading, conf, folder.path(), &here);
        for machine in &mut machines {
            // If there are two blocks, the second one is for machines that have only a broker.
            let has_only_broker = machine.files == ["broker.conf"];
            let block = if has_only_broker { commands.last() } else { commands.first() };
            // A nameserver without a file listens on the same port of all addresses, which are one host's here.
            let block = here.read(block.expect("commands")).replace("mqnamesrv >", "mqnamesrv -c namesrv.conf >");
            machine.terminal.types(&block);
        }
        let first = &mut machines[0].terminal;
        first.types(&here.read("export NAMESRV_ADDR=10.0.0.1:9876"));
        first.until("mqadmin clusterList", |said| said.lines().filter(|it| is_broker(it)).count() == brokers);
        first.types("mqadmin updateTopic -c DefaultCluster -t orders");
        first.types("mqadmin sendMessage -t orders -p 'first message'");
        first.until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
        // The slave of an ASYNC_MASTER may lack the last message.
        if heading == FIXED_ROLES && conf.is_none() {
            a_slave_becomes_master(&mut machines, &here);
        }
    }
}

fn a_slave_becomes_master(machines: &mut [Machine], here: &Here) {
    let mut commands = blocks(DEPLOYMENT).into_iter().filter(|it| it.0 == "Make a slave the master");
    let (Some((_, change)), None) = (commands.next(), commands.next()) else { panic!("the page has other commands") };
    let send = |text: &str| format!("mqadmin sendMessage -t orders -b broker-a -i 0 -p {text}");
    machines[0].terminal.until(&send("before"), |said| said.contains("SEND_OK"));
    // A slave copies topics every 3 s.
    let slave = here.read("10.0.0.2:10921");
    wait_until("the slave has the topic", TIMEOUT, || queries::knows_topic(&slave, "orders"));
    machines[0].terminal.types("kill -9 $(cat *.pid)");

    let left = &mut machines[1].terminal;
    left.types(&here.read(&change));
    let nameserver = here.read("10.0.0.2:9876");
    wait_until("clients find the new master", TIMEOUT, || {
        queries::master_address(&nameserver, "orders", "broker-a").as_ref() == Some(&slave)
    });
    left.types(&format!("export NAMESRV_ADDR={nameserver}"));
    left.until(&send("after"), |said| said.contains("SEND_OK"));
    let read = "mqadmin consumeMessage -t orders -b broker-a -i 0";
    left.until(read, |said| said.contains("BODY: before") && said.contains("BODY: after"));
}

/// Whether a line of `clusterList` shows a broker.
fn is_broker(line: &str) -> bool {
    let mut cells = line.split_whitespace();
    cells.next() == Some("DefaultCluster") && cells.next().is_some_and(|it| ["broker-a", "broker-b"].contains(&it))
}
