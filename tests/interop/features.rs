//! What applications do with RocketMQ, one case for each feature, with a master killed half way.
//!
//! Each case is a program with RocketMQ's own client. The same cases run with Baton's servers and, as a control, with
//! RocketMQ's. FEATURES.md lists them.

use baton_tests::cluster::Node;
use baton_tests::cpp::Cpp;
use baton_tests::go::Go;
use baton_tests::java::{JAVA_KEYS, Java};
use baton_tests::process::Process;
use baton_tests::{Cluster, ClusterSpec, ask_within, queries};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Clients look for a new master every 30 s, and heartbeat as often. A dozen applications share two cores.
const STEP_TIMEOUT: Duration = Duration::from_secs(200);

pub struct Feature {
    /// What the feature is, as a reader of FEATURES.md knows it.
    pub name: &'static str,
    pub client: Client,
    /// What the program is told at first; some need nothing.
    begin: Option<&'static str>,
    /// What it says when the master can die.
    half: &'static str,
    /// What it is told when there is a new master.
    go_on: &'static str,
    /// What it says when everything came that had to come.
    end: &'static str,
}

/// The language of the client, and what it runs.
#[derive(Clone, Copy)]
pub enum Client {
    /// A case of `tests/interop/cpp`.
    Cpp(&'static str),
    /// A case of `tests/interop/go`.
    Go(&'static str),
    /// A program of `tests/interop/java`, and its arguments after the nameservers and the topic.
    Java(&'static str, &'static [&'static str]),
}

const fn go(name: &'static str, case: &'static str) -> Feature {
    Feature { name, client: Client::Go(case), begin: None, half: "HALF", go_on: "go on", end: "DONE" }
}

const fn cpp(name: &'static str, case: &'static str) -> Feature {
    Feature { client: Client::Cpp(case), ..go(name, case) }
}

const fn java(
    name: &'static str,
    (program, arguments): (&'static str, &'static [&'static str]),
    half: &'static str,
    end: &'static str,
) -> Feature {
    Feature { name, client: Client::Java(program, arguments), begin: None, half, go_on: "go on", end }
}

const fn told(feature: Feature, begin: &'static str, go_on: &'static str) -> Feature {
    Feature { begin: Some(begin), go_on, ..feature }
}

pub const FEATURES: &[Feature] = &[
    go("Send and wait for the answer", "sync"),
    go("Send asynchronously", "async"),
    go("Send one-way", "one-way"),
    go("Send a batch", "batch"),
    go("Send and consume in order", "ordered"),
    go("Consume by tags", "tag"),
    go("Consume by SQL92", "sql"),
    go("Delay levels", "delay"),
    go("Transactions, with checks of open ones", "transaction"),
    go("Retries and dead letters", "retry"),
    go("Request and reply", "request"),
    cpp("Send and wait for the answer", "sync"),
    cpp("Send asynchronously", "async"),
    cpp("Send one-way", "one-way"),
    cpp("Send a batch", "batch"),
    cpp("Send and consume in order", "ordered"),
    cpp("Consume by tags", "tag"),
    cpp("Delay levels", "delay"),
    cpp("Retries", "retry"),
    cpp("Broadcasting", "broadcast"),
    cpp("Pull consumers", "pull"),
    java("Create a topic, pull, list offsets and replicas", ("Failover.java", &["50", "50"]), "READY 50", "DONE"),
    java("Consume by SQL92", ("SqlFilters.java", &["20"]), "HALF", "PULLED"),
    java("Transactions, with checks of open ones", ("Transactions.java", &["outlive", "5"]), "PREPARED 5", "SEEN 5"),
    java("Retries and dead letters in order", ("Redelivery.java", &["orderly", "5"]), "FAILED 10", "DEAD 5"),
    java("Pop consumers", ("Pop.java", &["5"]), "FAILED 10", "CONSUMED 30"),
    told(java("Request and reply", ("RequestReply.java", &[]), "ANSWERED 5 ", "ANSWERED 10 "), "ask 5", "ask 5"),
    told(java("Find by key and id", ("FindMessages.java", &[]), "SENT 5", "FOUND 5 "), "send 5", "find"),
    java("Light message queues (LMQ)", ("LightQueues.java", &[]), "HALF", "DONE"),
    java("Messages for a chosen time, and recall", ("Timers.java", &["5", "60", "2000"]), "WAITING 15", "SEEN 15"),
    java("Pop in order", ("Features.java", &["pop-in-order"]), "HALF", "DONE"),
    java("Reset offsets of a running consumer", ("Features.java", &["reset"]), "HALF", "DONE"),
    java("Message trace", ("Features.java", &["trace"]), "HALF", "DONE"),
    java("Automatic batches (`autoBatch`)", ("Features.java", &["auto-batch"]), "HALF", "DONE"),
    java("Broadcasting", ("Features.java", &["broadcast"]), "HALF", "DONE"),
];

/// A cluster in which every feature is switched on that is off by default.
pub fn spec() -> ClusterSpec {
    let keys = [
        "autoCreateSubscriptionGroup=true",
        "enableLmq=true",
        "enableMultiDispatch=true",
        "enablePropertyFilter=true",
        "messageDelayLevel=1s 2s 20s 1s 1s 1s",
        "recallMessageEnable=true",
        "traceTopicEnable=true",
        "transactionCheckInterval=1000",
        "transactionCheckMax=10000",
        "transactionTimeOut=1000",
    ];
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    JAVA_KEYS.iter().chain(&keys).fold(spec, |spec, key| spec.broker_key(key))
}

/// A feature under test.
struct Running<'a> {
    feature: &'a Feature,
    program: Option<Process>,
    /// The temporary home of a Java program.
    _home: Option<Java>,
    outcome: Result<(), String>,
}

/// Runs all features of the client in this language. Panics if one of them does not work.
#[track_caller]
pub fn all_work(language: &str) {
    // A cluster prints its logs only if it is still there at the panic.
    let mut cluster = Cluster::start(spec());
    let outcomes = run(&mut cluster, FEATURES.iter().filter(|it| it.language() == language));
    let failed: Vec<_> = outcomes.iter().filter_map(|(it, outcome)| Some((it.name, outcome.as_ref().err()?))).collect();
    assert!(failed.is_empty(), "{failed:#?}");
}

/// Runs these features at once, and kills the master when each of them is half way. Returns what went wrong with each.
pub fn run<'a>(
    cluster: &mut Cluster,
    features: impl IntoIterator<Item = &'a Feature>,
) -> Vec<(&'a Feature, Result<(), String>)> {
    cluster.whole_within(STEP_TIMEOUT).expect("all brokers are in the set");
    let clients = (Cpp::find(), Go::find());
    let mut running: Vec<Running<'a>> = features.into_iter().map(|it| start(cluster, &clients, it)).collect();
    running.iter_mut().for_each(|it| it.says(it.feature.half));

    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    running.iter_mut().for_each(|it| it.send_line(it.feature.go_on));
    cluster.brokers[master].launch();
    running.iter_mut().for_each(|it| it.says(it.feature.end));
    running.into_iter().map(|it| (it.feature, it.outcome)).collect()
}

fn start<'a>(cluster: &Cluster, (cpp, go): &(Option<Cpp>, Option<Go>), feature: &'a Feature) -> Running<'a> {
    // One that is tried again must not find the messages of its first attempt.
    static TOPICS: AtomicUsize = AtomicUsize::new(0);
    let topic = format!("feature-{}", TOPICS.fetch_add(1, Ordering::Relaxed));
    let nameservers = cluster.nameserver_list();
    cluster.create_topic_everywhere(&topic, 2);
    let mut java = None;
    let program = match feature.client {
        Client::Cpp(case) => cpp.as_ref().map(|it| it.start_told(&nameservers, &topic, case)),
        Client::Go(case) => go.as_ref().map(|it| it.start_told(&nameservers, &topic, case)),
        Client::Java(program, arguments) => {
            if program == "Pop.java" {
                let_pop(cluster, &topic);
            }
            let arguments = [&[nameservers.as_str(), topic.as_str()], arguments].concat();
            java = Java::find();
            java.as_mut().map(|it| {
                // The client looks for its group's new retry topic every second instead of every 20.
                it.set("rocketmq.client.rebalance.waitInterval=1000");
                it.start_told(program, &arguments)
            })
        }
    };
    let outcome = if program.is_some() { Ok(()) } else { Err("its client is not on this machine".to_owned()) };
    let is_java = java.is_some();
    let mut running = Running { feature, program, _home: java, outcome };
    feature.begin.into_iter().for_each(|it| running.send_line(it));
    if is_java {
        // Each JVM compiles its program first. If many did so at once, their first requests would time out.
        running.says(feature.half);
    }
    running
}

/// Makes the group of Pop.java pop. Baton's slaves refuse the request and copy the mode at once. RocketMQ's copy it
/// only every 10 s.
fn let_pop(cluster: &Cluster, topic: &str) {
    cluster.create_group("popping");
    let ask = |it: &Node| queries::let_pop(&it.address, topic, "popping").is_ok_and(|it| it.code == queries::OK);
    let accepted = cluster.brokers.iter().filter(|it| ask(it)).count();
    assert!(accepted > 0, "the master sets the mode");
}

impl Feature {
    pub fn language(&self) -> &'static str {
        match self.client {
            Client::Cpp(_) => "C++",
            Client::Go(_) => "Go",
            Client::Java(..) => "Java",
        }
    }
}

impl Running<'_> {
    fn send_line(&mut self, line: &str) {
        if let (Ok(()), Some(program)) = (&self.outcome, &mut self.program)
            && program.has_ended().is_none()
        {
            program.send_line(line);
        }
    }

    /// Waits until the program says this. Otherwise its last lines are what went wrong.
    fn says(&mut self, text: &str) {
        let (Ok(()), Some(program)) = (&self.outcome, &mut self.program) else { return };
        let said = ask_within(STEP_TIMEOUT, || {
            let has_ended = program.has_ended().is_some();
            let has_said = program.output().contains(text);
            (has_said || has_ended).then_some(has_said)
        });
        if said != Some(true) {
            let output = program.output();
            let wrong = output.lines().find(|it| it.starts_with("WRONG")).or(output.lines().last());
            self.outcome = Err(format!("want `{text}`, there is `{}`", wrong.unwrap_or_default()));
        }
    }
}
