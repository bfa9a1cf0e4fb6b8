//! Runs the examples against `baton dev` as the pages for developers say, and compares what the pages show as output.

use crate::terminal::Terminal;
use crate::{README, TUTORIAL, blocks};
use baton_tests::examples::JavaProject;
use baton_tests::java::JAVA_TIMEOUT;
use baton_tests::process::{Process, binary};
use baton_tests::sdk::{Language, Program, Sdk};
use baton_tests::{TIMEOUT, wait_for};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const SEND: &str = include_str!("../../docs/SEND.md");
const CONSUME: &str = include_str!("../../docs/CONSUME.md");
const RETRIES: &str = include_str!("../../docs/RETRIES.md");
const ORDER: &str = include_str!("../../docs/ORDER.md");
const DELAYS: &str = include_str!("../../docs/DELAYS.md");
const TRANSACTIONS: &str = include_str!("../../docs/TRANSACTIONS.md");
const SPRING: &str = include_str!("../../docs/SPRING.md");
const TESTING: &str = include_str!("../../docs/TESTING.md");

/// `baton dev` on free ports, and a terminal beside it.
struct Dev {
    nameserver: String,
    endpoint: String,
    terminal: Terminal,
    _server: Process,
    folder: TempDir,
}

impl Dev {
    fn start() -> Dev {
        let folder = tempfile::Builder::new().prefix("baton-examples-").tempdir().expect("temporary folder");
        let mut command = Command::new(binary("baton"));
        command.args(["dev", "--port", "0", "--dir"]).arg(folder.path().join("data"));
        let server = Process::start("baton dev", command, &folder.path().join("dev.txt"));
        let ports: Value =
            wait_for("its ports", TIMEOUT, || server.output().lines().find_map(|line| line.parse().ok()));
        let [nameserver, endpoint] = ["namesrv", "grpc"].map(|key| ports[key].as_str().expect("an address").to_owned());
        let mut terminal = Terminal::open(folder.path(), "terminal");
        terminal.types(&format!("export NAMESRV_ADDR={nameserver}"));
        Dev { nameserver, endpoint, terminal, _server: server, folder }
    }

    /// Types the commands of a section, and returns its Java program once that has printed what the page shows.
    fn follow(&mut self, project: &JavaProject, page: &str, heading: &str) -> Process {
        let sections = blocks(page).into_iter().filter(|(title, _)| title == heading);
        let commands: String = sections.map(|(_, text)| text).collect();
        for line in commands.lines().filter(|line| line.starts_with("mqadmin ")) {
            self.terminal.types(line);
        }
        let line = commands.lines().find(|line| line.starts_with("java ")).expect("the section starts a program");
        let [_, _, _, program, argument] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let class = program.trim_end_matches(".java");
        let mut command = project.command(class, self.folder.path());
        command.arg(argument.replace("127.0.0.1:8081", &self.endpoint).replace("127.0.0.1:9876", &self.nameserver));
        let mut process = Process::start(class, command, &self.folder.path().join(format!("{class}.txt")));
        process.wait_for_output(output_behind(page, line), JAVA_TIMEOUT);
        process
    }
}

/// Returns the output that a page shows behind a command, without the id of a sent message, which differs each time.
fn output_behind<'a>(page: &'a str, command: &str) -> &'a str {
    let (_, behind) = page.split_once(command).expect("the command");
    let output = behind.split("```text\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an output");
    assert!(!output.is_empty(), "the page shows nothing behind `{command}`");
    if output.starts_with("sent ") { "sent " } else { output }
}

#[test]
fn the_java_examples_print_what_their_pages_show() {
    let (Some(sdk), Some(remoting)) = (JavaProject::find("java"), JavaProject::find("remoting")) else { return };
    let mut dev = Dev::start();
    // Each program is killed behind its last line, because closing a push consumer takes the SDK 20 s.
    for (project, page, heading) in [
        (&sdk, SEND, "Send one message"),
        (&sdk, CONSUME, "Let the SDK call you"),
        (&sdk, RETRIES, "Try a message again"),
        (&remoting, RETRIES, "Store a repeated send once"),
        (&sdk, ORDER, "With a gRPC SDK"),
        (&remoting, ORDER, "With the remoting client"),
        (&sdk, DELAYS, "Deliver a message later"),
    ] {
        dev.follow(project, page, heading).kill();
    }
    let transactions = dev.follow(&sdk, TRANSACTIONS, "Send with a transaction");
    assert!(!transactions.output().contains("declined"), "{}", transactions.output());
}

#[test]
fn the_spring_application_needs_no_preparation() {
    let Some(spring) = JavaProject::find("spring") else { return };
    let mut dev = Dev::start();
    let mut application = dev.follow(&spring, SPRING, "Use Spring");
    assert!(application.wait_for_end(JAVA_TIMEOUT).success(), "{}", application.output());
}

#[test]
fn the_first_message_of_the_tutorial_comes_back() {
    let (_, commands) = blocks(TUTORIAL).into_iter().find(|(title, _)| title == "One process").expect("the commands");
    let said = Dev::start().terminal.types(&commands);
    assert!(said.contains("sent to orders") && said.contains("hello\t"), "{said}");
}

/// The example of a test runs the README's program.
#[test]
fn the_python_test_passes_with_a_server_of_its_own() {
    assert!(README.contains("examples/python/orders.py") && TESTING.contains("python -m unittest test_orders"));
    let Some(sdk) = Sdk::find(Language::Python) else { return };
    let folder = tempfile::tempdir().expect("temporary folder");
    let example = sdk.command(Program::Example, folder.path());
    let python = Path::new(example.get_program()).display();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/python");
    let command = format!("cd '{}' && '{python}' -B -m unittest test_orders < /dev/null", examples.display());
    let said = Terminal::open(folder.path(), "terminal").types(&command);
    assert!(said.contains("Ran 1 test") && said.contains("OK"), "{said}");
}
