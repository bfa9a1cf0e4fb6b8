//! The servers of a run, the operator's tools, and what hosts and disks do to them.

use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::operations::{self, Answered, ClusterFile, Damage, LOG_FILE_BYTES, QUEUES, Set, Site, Step};
use baton_tests::process::binary;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, holds_within, java, logs, queries, record, wait_for, wait_until};
use proto::remoting::Frame;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// Longer than the default `fileReservedTime`.
const AGE: Duration = Duration::from_secs(100 * 3600);
/// Files that have not begun to go by then have a reason to stay. A later expiry is as right for the model.
const EXPIRY: Duration = Duration::from_millis(600);
/// The replica of the set A whose disk is bad. So the other two copies are always intact.
const DAMAGED: usize = 2;

pub struct Processes {
    /// To the masters, until the next fault or failed call.
    connections: BTreeMap<Set, Connection>,
    /// Ends before the cluster removes its folder.
    second: Option<Node>,
    cluster: Cluster,
    _archive: Option<TempDir>,
}

/// All else is as by default. Files are small, and the broker looks at them often and at each hour.
fn keys() -> Vec<String> {
    let hours = Vec::from_iter((0..24).map(|hour| format!("{hour:02}"))).join(";");
    let often = ["cleanResourceInterval=50", "messageDelayLevel=1s"].map(str::to_owned);
    [format!("mappedFileSizeCommitLog={LOG_FILE_BYTES}"), format!("deleteWhen={hours}")]
        .into_iter()
        .chain(often)
        .collect()
}

impl Site for Processes {
    const TARGET: &str = "operations";
    const HAS_TOOLS: bool = true;
    const HAS_INDEX: bool = true;

    fn start(has_archive: bool) -> Processes {
        let archive = has_archive.then(|| tempfile::tempdir().expect("temporary folder"));
        let mut broker_keys = keys();
        if let Some(folder) = &archive {
            broker_keys.push(format!("tieredStoreFilePath={}", folder.path().display()));
            broker_keys.extend(["tieredStorageLevel=NOT_IN_DISK", "tieredStoreGroupCommitTimeout=300"].map(Into::into));
        }
        let cluster = Cluster::start(ClusterSpec { broker_keys, ..ClusterSpec::one_controller() });
        Processes { connections: BTreeMap::new(), second: None, cluster, _archive: archive }
    }

    fn supports(_: Step) -> bool {
        true
    }

    fn call(&mut self, set: Set, request: Frame) -> Answered<Frame> {
        let mut connection = match self.connections.remove(&set) {
            Some(connection) => connection,
            None => Connection::open(&self.master(set)?, TIMEOUT).map_err(|error| error.to_string())?,
        };
        let answer = connection.call(request, TIMEOUT).map_err(|error| error.to_string())?;
        self.connections.insert(set, connection);
        Ok(answer)
    }

    fn command(&mut self, command: operations::Command<'_>, _: &[Set]) -> Answered<()> {
        use operations::Command::*;
        let line = match command {
            Apply { file, prunes, accepts_losses } => {
                let options = [prunes.then_some("--prune"), accepts_losses.then_some("--accept-losses")];
                return self.apply(&file, options.into_iter().flatten());
            }
            UpdateTopic { topic, changes } => {
                format!("updateTopic -c CLUSTER -t {topic} -r {QUEUES} -w {QUEUES} --attributes={changes}")
            }
            DeleteTopic(topic) => format!("deleteTopic -c CLUSTER -t {topic}"),
            UndeleteTopic(topic) => format!("undeleteTopic -c CLUSTER -t {topic}"),
            DeleteGroup(group) => format!("deleteSubGroup -c CLUSTER -g {group}"),
            Skip { group, topic } => format!("skipAccumulatedMessage -g {group} -t {topic}"),
            Rewind { group, topic } => format!("resetOffsetByTime -g {group} -t {topic} -s 1"),
            DeleteOffsets { group, topic } => format!("deleteConsumerOffset -g {group} -t {topic}"),
            RestoreTopic { topic, to } => format!("restoreTopic -b {} -t {topic} --to {to}", self.wait_archived()?),
            RetireSet => {
                self.mqadmin(&format!("retireSet -b {} -r 1s -w 10s -u -e", Set::B.name()))?;
                self.strike(Step::StopSet);
                return Ok(());
            }
        };
        self.mqadmin(&line).map(drop)
    }

    fn strike(&mut self, step: Step) {
        self.connections.clear();
        match step {
            Step::StopSet => self.stop_second(),
            Step::KillMaster => self.kill_master(),
            Step::Damage(damage) => self.damage(damage),
            _ => self.start_second(),
        }
    }

    fn age_files(&mut self) {
        self.cluster.wait_equal_logs();
        let running = || self.cluster.brokers.iter().chain(&self.second).filter(|node| node.runs());
        let files = || Vec::from_iter(running().flat_map(|node| logs::files(&node.commit_log())).map(|it| it.1));
        for node in running() {
            let end = wait_for("a replica names its log's end", TIMEOUT, || queries::log_end(&node.address));
            for (_, path) in logs::files(&node.commit_log()).iter().filter(|it| it.0 + (LOG_FILE_BYTES as i64) < end) {
                // The broker may delete the file at this moment.
                let _ = File::options().write(true).open(path).and_then(|it| it.set_modified(SystemTime::now() - AGE));
            }
        }
        while let before = files()
            && holds_within(EXPIRY, || files() != before)
        {}
    }

    fn now_ms(&self) -> i64 {
        SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
    }

    fn pause(&mut self) {
        std::thread::sleep(Duration::from_millis(50));
    }
}

impl Processes {
    /// The master that the nameserver names.
    fn master(&self, set: Set) -> Answered<String> {
        let master = queries::master_address(self.cluster.nameserver(), CLUSTER_NAME, set.name());
        master.ok_or_else(|| format!("the nameserver knows no master of {}", set.name()))
    }

    /// Returns the master of the set A, once its archive has this moment.
    fn wait_archived(&self) -> Answered<String> {
        let (master, moment) = (self.master(Set::A)?, self.now_ms());
        wait_until("the archive has caught up", TIMEOUT, || {
            let printed = self.cluster.mqadmin_by_nameserver(&["archiveStatus", "-b", &master, "-o", "json"]).stdout;
            let status: Value = serde_json::from_slice(&printed).unwrap_or_default();
            status.get(0).unwrap_or(&status)["newestMs"].as_i64() > Some(moment)
        });
        Ok(master)
    }

    fn mqadmin(&self, line: &str) -> Answered<String> {
        self.cluster.mqadmin_line(&line.replace("CLUSTER", CLUSTER_NAME))
    }

    fn apply<'a>(&self, file: &ClusterFile, options: impl Iterator<Item = &'a str>) -> Answered<()> {
        let topic = |(name, attributes): (&&str, &BTreeMap<String, String>)| {
            let mut attributes = attributes.clone();
            let kind = attributes.remove("message.type");
            json!({ "name": name, "type": kind, "queues": QUEUES, "attributes": attributes })
        };
        let groups = Vec::from_iter(file.groups.iter().map(|name| json!({ "name": name })));
        let file = json!({ "topics": Vec::from_iter(file.topics.iter().map(topic)), "groups": groups }).to_string();
        let path = self.cluster.folder().join("cluster.yaml");
        fs::write(&path, file).expect("a file in the run's folder");
        let mut baton = Command::new(binary("baton"));
        baton.args(["apply", "-n", self.cluster.nameserver(), "-f"]).arg(path).args(options);
        let ended = baton.env_remove("ROCKETMQ_HOME").output().expect("baton runs");
        if ended.status.success() { Ok(()) } else { Err(java::text(&ended)) }
    }

    fn start_second(&mut self) {
        let keys = keys();
        let prepare =
            || self.cluster.prepare_replica("second", Set::B.name(), &Vec::from_iter(keys.iter().map(|it| &**it)));
        self.second.get_or_insert_with(prepare).start();
        wait_until("the second set serves", TIMEOUT, || self.master(Set::B).is_ok());
    }

    fn stop_second(&mut self) {
        self.second.as_mut().expect("a second set").stop();
        wait_until("the nameserver forgets the second set", TIMEOUT, || self.master(Set::B).is_err());
    }

    fn kill_master(&mut self) {
        let (before, master) = (self.cluster.wait_whole(), self.cluster.wait_master());
        self.cluster.brokers[master].kill();
        self.cluster.wait_master_after(before.master_epoch);
        self.cluster.brokers[master].start();
        self.wait_serving();
    }

    fn wait_serving(&self) {
        wait_until("the nameserver knows the master", TIMEOUT, || {
            self.master(Set::A) == Ok(self.cluster.wait_whole().master_address)
        });
    }

    /// Damages one copy while its replica is stopped, and makes that replica the master.
    fn damage(&mut self, damage: Damage) {
        self.cluster.wait_equal_logs();
        // A slave takes its master's tables, so those of the replica that starts first matter.
        let stopped = if damage == Damage::Offsets { vec![0, 1, DAMAGED] } else { vec![DAMAGED] };
        stopped.iter().for_each(|replica| _ = self.cluster.brokers[*replica].stop());
        if damage != Damage::Offsets {
            self.cluster.wait_whole();
        }
        let node = &self.cluster.brokers[DAMAGED];
        let log = Vec::from_iter(logs::files(&node.commit_log()).into_iter().map(|(_, path)| path));
        match damage {
            Damage::NewestMessage => _ = log.iter().rev().find(|file| change_byte(file, last_body)),
            Damage::OldestFile if log.iter().filter(|file| last_body(&read(file)).is_some()).count() < 2 => {}
            Damage::OldestFile => fs::remove_file(&log[0]).expect("the oldest file"),
            Damage::Pack => _ = blocks(&node.store()).first().map(|block| change_byte(block, |it| Some(it.len() / 2))),
            Damage::Offsets => _ = change_byte(&node.store().join("config/consumerOffset.json"), first_offset),
        }
        stopped.iter().rev().for_each(|replica| self.cluster.brokers[*replica].start());
        self.cluster.wait_whole();
        if self.cluster.wait_master() != DAMAGED {
            self.cluster.switch_to(DAMAGED);
        }
        self.wait_serving();
    }
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).expect("a file of a stopped replica")
}

/// Flips one bit. Of a digit up to 1 that makes a higher one. False if `find` finds no place.
fn change_byte(path: &Path, find: impl Fn(&[u8]) -> Option<usize>) -> bool {
    let (mut content, modified) = (read(path), fs::metadata(path).and_then(|it| it.modified()).expect("a time"));
    let Some(at) = find(&content) else { return false };
    content[at] ^= 8;
    fs::write(path, content).expect("written");
    File::options().write(true).open(path).and_then(|file| file.set_modified(modified)).expect("its time");
    true
}

/// The place of the last record's body in a file of the log.
fn last_body(file: &[u8]) -> Option<usize> {
    const HEADER: usize = 88;
    let starts = std::iter::successors(Some(0), |at| Some(at + record::decode(&file[*at..]).ok()?.1));
    starts.filter(|at| record::decode(&file[*at..]).is_ok()).last().map(|at| at + HEADER)
}

/// The first digit of a group's offset in a queue 0 of the table's text.
fn first_offset(table: &[u8]) -> Option<usize> {
    let text = std::str::from_utf8(table).ok()?;
    let entry = text.find("@billing")?;
    let value = entry + text[entry..].find(['0'])? + 1;
    Some(value + text[value..].find(|it: char| it.is_ascii_digit())?)
}

fn blocks(store: &Path) -> Vec<PathBuf> {
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_block = |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes()[0].is_ascii_digit());
    let mut blocks = Vec::from_iter(entries(store.join("packs")).flat_map(entries).filter(is_block));
    blocks.sort();
    blocks
}
