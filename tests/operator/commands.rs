//! What operators get from mqadmin: each command succeeds, and sends the requests that docs/COMMANDS.md lists.

use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::every_command::Scene;
use baton_tests::process::binary;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// These look for servers: a topic's brokers, all brokers, the controllers' leader, the declared sets.
const LOOK_UPS: [i32; 4] = [105, 106, 1005, 31060];
/// Commands that need another cluster. `tests/walkthrough/group.rs`, `doctor.rs` and `tests/chaos` run them.
const ELSEWHERE: [&str; 6] =
    ["addController", "removeController", "doctor", "archiveStatus", "restoreTopic", "retireSet"];
/// Baton's brokers have nothing to reset.
const REFUSED: &str = "resetMasterFlushOffset";
/// It repeats until its output is closed.
const ENDLESS: &str = "clusterRT";
/// Requests for RocketMQ's brokers only. They leave a reset to the consumers, each replica has users of its own, and
/// they have no traces.
const FOR_ROCKETMQ: [(&str, &[i32]); 7] = [
    ("queryMsgById", &[203, 208, 300]),
    ("queryMsgByOffset", &[203, 208, 300]),
    ("queryMsgByUniqueKey", &[203, 208, 300]),
    ("resetOffsetByTime", &[15, 208]),
    ("skipAccumulatedMessage", &[15, 30, 208]),
    ("copyUser", &[3001]),
    ("copyAcl", &[3006]),
];
/// Requests for replicas outside the SyncStateSet only. `tests/chaos/explained.rs` has such a replica.
const FOR_OUTSIDERS: [(&str, &[i32]); 1] = [("explain", &[907])];
/// Requests for groups that filter by tag, which the scene's group does not.
const FOR_FILTERS: [(&str, &[i32]); 1] = [("explainConsumer", &[11])];

struct Run {
    took: Duration,
    is_done: bool,
    requests: BTreeSet<i32>,
    said: String,
}

fn run(scene: &Scene, line: &str) -> Run {
    let mut command = Command::new(binary("mqadmin"));
    command.arg("--requests").args(line.split(' ')).args(["-n", scene.cluster.nameserver()]);
    command.env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME").current_dir(scene.cluster.folder());
    let began = Instant::now();
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("mqadmin runs");
    let mut answered = None;
    if line.starts_with(ENDLESS) {
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let lines = output.lines().take(2).filter(Result::is_ok).count();
        answered = Some((began.elapsed(), lines == 2));
    }
    let ended = child.wait_with_output().expect("mqadmin ends");
    let (took, is_done) = answered.unwrap_or_else(|| (began.elapsed(), ended.status.success()));
    let errors = String::from_utf8_lossy(&ended.stderr);
    let code = |it: &str| it.split_once(" request ")?.1.split(' ').next()?.parse().ok();
    let requests = errors.lines().filter_map(code).collect();
    Run { took, is_done, requests, said: String::from_utf8_lossy(&ended.stdout).into_owned() + &errors }
}

/// The rows of docs/COMMANDS.md, without commands that send nothing.
fn documented() -> BTreeMap<&'static str, BTreeSet<i32>> {
    let rows = include_str!("../../docs/COMMANDS.md").lines().filter_map(|it| it.strip_prefix("| `"));
    let row = |it: &'static str| {
        let (name, rest) = it.split_once('`')?;
        let codes = rest.trim_end_matches([' ', '|']).rsplit('|').next()?;
        Some((name, codes.split(',').map(|it| it.trim().parse()).collect::<Result<_, _>>().ok()?))
    };
    rows.filter_map(row).collect()
}

fn command_lines(scene: &Scene) -> impl Iterator<Item = String> {
    // RocketMQ's tool changes other brokers with the first line, and lacks the options of the others. So the lines that
    // both tools run do not have them.
    scene.lines().into_iter().chain([
        format!("updateBrokerConfig -c {CLUSTER_NAME} -k fileReservedTime -v 72"),
        format!("createUser -c {CLUSTER_NAME} -u shop -p old --allow Topic:orders,Group:shop"),
        format!("updateUser -c {CLUSTER_NAME} -u shop -p new --keepOldPassword"),
    ])
}

/// Prints how long each command takes:
/// `cargo test -p baton-tests --test operator -- --ignored command_figures --nocapture`
#[test]
#[ignore = "a measurement, for an idle machine"]
fn command_figures() {
    /// A command that takes longer on an idle cluster waits for something.
    const PROMPT: Duration = Duration::from_millis(500);
    let scene = Scene::start();
    let mut times: Vec<_> = command_lines(&scene).map(|line| (run(&scene, &line).took, line)).collect();
    times.sort();
    let ms = |at: usize| times[at].0.as_secs_f64() * 1000.0;
    println!("| command lines | fastest, ms | median, ms | slowest, ms |\n|---|---|---|---|");
    println!("| {} | {:.0} | {:.0} | {:.0} |", times.len(), ms(0), ms(times.len() / 2), ms(times.len() - 1));
    times.iter().rev().take(5).for_each(|(took, line)| println!("{took:?}: {line}"));
    assert!(times.iter().all(|(took, _)| *took <= PROMPT), "a command waits for something");
}

#[test]
fn every_command_succeeds_and_sends_what_is_documented() {
    let scene = Scene::start();
    let mut sent = BTreeMap::<String, BTreeSet<i32>>::new();
    let mut wrong = Vec::new();
    for line in command_lines(&scene) {
        let name = line.split(' ').next().unwrap_or_default().to_owned();
        let Run { is_done, requests, said, .. } = run(&scene, &line);
        if is_done != (name != REFUSED) {
            wrong.push(format!("{line}\n{said}"));
        }
        sent.entry(name).or_default().extend(requests);
    }
    for (name, codes) in documented().into_iter().filter(|it| !ELSEWHERE.contains(&it.0)) {
        let mut sent = sent.remove(name).unwrap_or_default();
        sent.retain(|it| !LOOK_UPS.contains(it) || codes.contains(it));
        sent.extend(
            FOR_ROCKETMQ.iter().chain(&FOR_OUTSIDERS).chain(&FOR_FILTERS).filter(|it| it.0 == name).flat_map(|it| it.1),
        );
        if sent != codes {
            wrong.push(format!("{name}: docs/COMMANDS.md has {codes:?}, and the command sends {sent:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
