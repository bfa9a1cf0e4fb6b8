//! Runs the commands of the manual as they are written there. The pages' three machines, and later a fourth, are
//! loopback addresses here, and the ports are free ones.

mod controllers;
mod coverage;
mod examples;
mod forms;
mod group;
mod moves;
mod one_machine;
mod procedures;
mod production;
mod security;
mod strangers;
mod terminal;

use baton_tests::cluster::{FIXED_HEARTBEATS, free_broker_port, free_port, free_proxy_port};
use baton_tests::java::Java;
use std::path::Path;
use terminal::Terminal;

const README: &str = include_str!("../../README.md");
const TUTORIAL: &str = include_str!("../../docs/TUTORIAL.md");
const DEPLOYMENT: &str = include_str!("../../docs/DEPLOYMENT.md");
const MIGRATION: &str = include_str!("../../docs/MIGRATION.md");
const OPERATING: &str = include_str!("../../docs/OPERATING.md");
const RECOVERY: &str = include_str!("../../docs/RECOVERY.md");
const CONTROLLER: &str = include_str!("../../docs/CONTROLLER.md");
const PROXY: &str = include_str!("../../docs/PROXY.md");
const BACKLOG: &str = include_str!("../../docs/BACKLOG.md");

/// Lines that begin like this are left out: the programs are built and downloaded already.
const NOT_TYPED: [&str; 2] = ["make ", "mvn "];

/// Returns the code blocks without a language, each with the heading above it.
fn blocks(page: &str) -> Vec<(String, String)> {
    let (mut heading, mut found, mut block) = (String::new(), Vec::new(), None::<String>);
    let mut is_plain = true;
    for line in page.lines() {
        match &mut block {
            Some(text) if line == "```" => {
                found.extend(is_plain.then(|| (heading.clone(), std::mem::take(text))));
                block = None;
            }
            Some(text) => *text += &format!("{line}\n"),
            None if line.starts_with("```") => (block, is_plain) = (Some(String::new()), line == "```"),
            None if line.starts_with('#') => heading = line.trim_start_matches(['#', ' ']).to_owned(),
            None => {}
        }
    }
    found
}

/// The commands of the pages, with the addresses and ports of this test.
struct Pages {
    ports: [(&'static str, String); 4],
    typed: Vec<String>,
}

impl Pages {
    fn new() -> Pages {
        let (nameserver, controller, broker) = (free_port(), free_port(), free_broker_port());
        let ports = [("9876", nameserver), ("9878", controller), ("10911", broker), ("8080", free_proxy_port())];
        Pages { ports: ports.map(|(name, port)| (name, port.to_string())), typed: Vec::new() }
    }

    fn block(&mut self, page: &str, heading: &str, nth: usize) -> String {
        let block = blocks(page).into_iter().filter(|it| it.0 == heading).nth(nth);
        let (_, text) = block.unwrap_or_else(|| panic!("no block {nth} below `{heading}`"));
        self.typed.push(text.clone());
        let lines = text.lines().filter(|it| !NOT_TYPED.iter().any(|skipped| it.starts_with(skipped)));
        let text: String = lines.map(|it| format!("{it}\n")).collect();
        let text = text.replace("mqproxy -n", "mqproxy remotingListenPort=8080 grpcServerPort=0 -n");
        // The steps rely on a master that stays, however busy the machine is.
        self.here(&text.replace("\nenableControllerMode=", &format!("\n{FIXED_HEARTBEATS}\nenableControllerMode=")))
    }

    fn here(&self, text: &str) -> String {
        self.ports.iter().fold(text.replace("10.0.0.", "127.0.0."), |text, (name, port)| text.replace(name, port))
    }
}

/// The second line of the tutorial's recipe, on each of its machines.
const SECOND_LINES: [&str; 3] = ["HERE=$A ID=n0", "HERE=$B ID=n1", "HERE=$C ID=n2"];

/// Starts the cluster of the tutorial, machine by machine.
fn cluster(pages: &mut Pages, folder: &Path) -> Vec<Terminal> {
    let start = pages.block(TUTORIAL, "A cluster of your own", 0);
    let talk = pages.block(TUTORIAL, "A cluster of your own", 1);
    let names: String = talk.lines().take(2).map(|it| format!("{it}\n")).collect();
    assert!(start.contains(SECOND_LINES[0]), "{start}");
    let mut machines: Vec<Terminal> = SECOND_LINES
        .iter()
        .enumerate()
        .map(|(at, second)| {
            let mut machine = Terminal::open(folder, &format!("machine-{}", at + 1));
            machine.types(&start.replace(SECOND_LINES[0], second));
            machine.types(&names);
            machine
        })
        .collect();
    machines[0].until("mqadmin clusterList", |said| said.matches("broker-a ").count() == 3);
    machines[0].types(&talk);
    machines[0].until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
    machines
}

const IN_SYNC: &str = "mqadmin getSyncStateSet -a \"$CONTROLLERS\" -b broker-a";

fn is_in_sync(said: &str, id: i64) -> bool {
    said.lines().any(|it| it.starts_with("InSyncReplica:") && it.contains(&format!("brokerId={id},")))
}

/// Returns the number of the machine whose broker has this id, counted from 0.
fn machine_of(said: &str, id: i64) -> usize {
    let line = said.lines().find(|it| it.contains(&format!("brokerId={id},"))).unwrap_or_else(|| panic!("{said}"));
    let host = line.split("brokerAddress='127.0.0.").nth(1).and_then(|it| it.split(':').next());
    host.and_then(|it| it.parse::<usize>().ok()).unwrap_or_else(|| panic!("{line}")) - 1
}

#[test]
fn the_pages_can_be_typed_as_they_stand() {
    let folder = tempfile::Builder::new().prefix("baton-walkthrough-").tempdir().expect("temporary folder");
    let mut pages = Pages::new();
    let mut machines = cluster(&mut pages, folder.path());

    let java = pages.block(TUTORIAL, "A first message from Java", 0);
    let progress = pages.block(BACKLOG, "1. Measure the backlog", 0);
    let why = pages.block(BACKLOG, "2. Ask for the reason", 0);
    if let Some(peer) = Java::find() {
        machines[0].has_java(&peer);
        let said = machines[0].types(&java);
        assert!(said.contains("SEND_OK") && said.contains("received: hello from Java"), "{said}");
        let said = machines[0].types(&why);
        assert!(said.contains("Nobody is connected as consumer group first-consumer."), "{said}");
        let said = machines[0].types(&progress);
        assert!(said.contains("Consume Diff Total: "), "{said}");
    } else {
        let said = machines[0].types(&why);
        assert!(said.contains("No consumer has ever connected as group first-consumer."), "{said}");
    }
    let said = machines[0].types(&pages.block(OPERATING, "Why is there no master, or another one?", 0));
    assert!(said.contains("master none -> "), "{said}");

    let proxy = pages.block(PROXY, "Start it", 0);
    let (start, send) = proxy.split_once('\n').expect("two commands");
    machines[0].types(start);
    machines[0].until(send, |said| said.contains("SEND_OK"));
    machines[0].types("kill $(cat proxy.pid)");

    the_master_is_killed(&mut pages, &mut machines);
    a_replica_comes_and_one_goes(&mut pages, &mut machines, folder.path());
    a_running_broker_is_changed(&mut pages, &mut machines);
    a_lost_machine_is_replaced(&mut pages, &mut machines);
    planned_changes_are_made(&mut pages, &mut machines[0]);

    for page in [README, BACKLOG, OPERATING, PROXY] {
        coverage::assert_typed(page, &pages.typed);
    }
    for page in [TUTORIAL, DEPLOYMENT, MIGRATION] {
        coverage::assert_typed_here_or_elsewhere(page, &pages.typed);
    }
}

fn the_master_is_killed(pages: &mut Pages, machines: &mut [Terminal]) {
    let is_whole = |said: &str| (1..=3).all(|id| is_in_sync(said, id)) && !said.contains("alive=false");
    let said = machines[0].until(IN_SYNC, is_whole);
    let master = said.lines().find_map(|line| line.strip_prefix("#MasterBrokerId\t")?.parse().ok()).expect("a master");
    let machine = &mut machines[machine_of(&said, master)];
    let steps = pages.block(TUTORIAL, "Kill the master", 0);
    let (kill, look) = steps.split_once("sleep 1\n").expect("a pause behind the kill");
    machine.types(kill);
    machine.until(look, |said| said.contains(&format!("master {master} -> ")) && said.contains("BODY: first message"));
    machine.types(&pages.block(TUTORIAL, "Kill the master", 1));
    machine.until(IN_SYNC, is_whole);
}

fn a_replica_comes_and_one_goes(pages: &mut Pages, machines: &mut Vec<Terminal>, folder: &Path) {
    // "give the new machine the same file with its own addresses and an empty store".
    let start = pages.block(TUTORIAL, "A cluster of your own", 0).replace("HERE=$A ID=n0", "HERE=127.0.0.4");
    let broker = start.split("cat > broker.conf").nth(1).expect("the broker's file");
    let broker: String = broker.lines().filter(|it| !it.starts_with("mqnamesrv")).map(|it| format!("{it}\n")).collect();
    let head: String = start.lines().take(2).map(|it| format!("{it}\n")).collect();
    let mut fourth = Terminal::open(folder, "machine-4");
    fourth.types(&format!("{head}cat > broker.conf{broker}"));
    machines.push(fourth);
    let wait = pages.block(OPERATING, "Add a replica", 0);
    let said = machines[0].until(wait.trim(), |said| is_in_sync(said, 4));

    let retire = pages.block(OPERATING, "Retire a replica", 0);
    let first = machine_of(&said, 1);
    // This works at the first attempt, although the process is still ending.
    let said = machines[first].types(&retire.replace("mqadmin", "command mqadmin"));
    assert!(said.contains("replica 1 of broker-a is removed"), "{said}");

    // A removed replica that is started again stays out, and its log says why. `addBroker` allows it to return.
    let again = start.lines().last().expect("the broker's start").to_owned();
    machines[first].types(&again);
    machines[first].until("cat broker.log", |said| said.contains("was removed by an operator"));
    assert!(!machines[first].types(IN_SYNC).contains("brokerId=1,"));
    machines[first].types("mqadmin addBroker -a \"$CONTROLLERS\" -b broker-a -i 1");
    machines[first].until(IN_SYNC, |said| is_in_sync(said, 1));
}

fn a_running_broker_is_changed(pages: &mut Pages, machines: &mut [Terminal]) {
    let change = pages.block(OPERATING, "Change a running broker", 0);
    let said = machines[1].types(&change);
    assert!(said.contains("traceTopicEnable=true"), "{said}");
    machines[1].until(IN_SYNC, |said| (1..=4).all(|id| is_in_sync(said, id)));
    machines[1].until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
}

fn a_lost_machine_is_replaced(pages: &mut Pages, machines: &mut [Terminal]) {
    let lost = machine_of(&machines[0].types(IN_SYNC), 3);
    let machine = &mut machines[lost];
    machine.types("kill -9 $(cat namesrv.pid) $(cat broker.pid)\nrm -r controller broker *.conf *.log *.pid");

    // The new machine has the old address, the same files and empty folders.
    let recipe = pages.block(TUTORIAL, "A cluster of your own", 0).replace(SECOND_LINES[0], SECOND_LINES[lost]);
    machine.types(&recipe);
    machine.until(IN_SYNC, |said| is_in_sync(said, 5));
    let remove = pages.block(production::LOST_DISK, "4. Remove the old id", 0);
    let said = machine.types(&format!("{} -a \"$CONTROLLERS\"", remove.trim_end()));
    assert!(said.contains("replica 3 of broker-a is removed"), "{said}");
    machine.until("mqadmin listControllers -a \"$CONTROLLERS\"", |said| said.contains("\tvoter\traft id 4"));
    machine.until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
}

fn planned_changes_are_made(pages: &mut Pages, machine: &mut Terminal) {
    for heading in ["Take a host out of service", "Move mastership", "Pause elections"] {
        machine.types(&pages.block(OPERATING, heading, 0));
    }
    machine.until("mqadmin consumeMessage -t orders", |said| said.contains("BODY: first message"));
}
