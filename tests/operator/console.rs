//! The console on real processes: in Chromium, and by its calls.

mod access;
mod api;
pub mod browser;
mod details;
mod faults;
mod messages;
mod picture;
mod trends;
mod views;

use baton_tests::process::{Process, binary};
use baton_tests::{TIMEOUT, queries, wait_for, wire};
use serde_json::Value;
use std::process::Command;
use tempfile::TempDir;

/// `baton dev` on free ports.
struct Dev {
    nameserver: String,
    broker: String,
    process: Process,
    _folder: TempDir,
}

impl Dev {
    fn start(settings: &[&str], environment: &[(&str, &str)]) -> Dev {
        let folder = tempfile::tempdir().expect("temporary folder");
        let mut command = Command::new(binary("baton"));
        command.args(["dev", "--port", "0", "--dir"]).arg(folder.path().join("data")).args(settings);
        command.envs(environment.iter().copied());
        let mut process = Process::start("baton dev", command, &folder.path().join("log"));
        process.wait_for_output("\"console\"", TIMEOUT);
        let ports: Value = wait_for("its ports", TIMEOUT, || process.output().lines().find_map(|it| it.parse().ok()));
        let [nameserver, broker] = ["namesrv", "broker"].map(|it| ports[it].as_str().expect("an address").to_owned());
        Dev { nameserver, broker, process, _folder: folder }
    }

    #[track_caller]
    fn ask(&self, request: proto::remoting::Frame) -> proto::remoting::Frame {
        let answer = wire::call(&self.broker, request, TIMEOUT).expect("the broker answers");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        answer
    }
}
