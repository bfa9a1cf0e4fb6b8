//! Follows the procedures of docs/RECOVERY.md. The commands come from the page, so tests run what operators do.

use crate::cluster::{BROKER_SET, CLUSTER_NAME, Cluster, Node};
use crate::process::binary;
use crate::{TIMEOUT, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;

const PAGE: &str = include_str!("recovery.txt");

/// Returns the code block below a heading of the page. `nth` counts from 0.
#[track_caller]
pub fn block(heading: &str, nth: usize) -> &'static str {
    let section = PAGE.split("\n## ").find(|it| it.lines().next() == Some(heading));
    let found = section.and_then(|it| it.split("```\n").skip(1).step_by(2).nth(nth));
    found.unwrap_or_else(|| panic!("no block {nth} below `{heading}`"))
}

/// Returns a shell that ends at the first line of `block` that fails.
fn shell(block: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", block]).envs([("CLUSTER", CLUSTER_NAME), ("BROKER_NAME", BROKER_SET)]);
    shell
}

impl Node {
    /// Runs a block of the page for this broker's store. `other` is the page's `$OTHER`.
    #[track_caller]
    pub fn recover(&self, block: &str, other: Option<&Path>) {
        let output = shell(block).env("STORE", self.store()).envs(other.map(|it| ("OTHER", it))).output();
        assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{block}: {output:?}");
    }

    /// Moves the store of this stopped broker away. Returns where that is now.
    #[track_caller]
    pub fn move_store_away(&self) -> PathBuf {
        self.recover(block("Copy a replica anew", 0), None);
        let beside = std::fs::read_dir(&self.folder).expect("its folder").flatten().map(|it| it.path());
        beside.filter(|it| it.with_extension("") == self.store()).max().expect("the old store")
    }
}

/// Step 7 of "Let one log lead": what becomes of the rest of the store whose log stays.
#[derive(Clone, Copy)]
pub enum Rest {
    Stays,
    /// The broker with this index has the tables.
    IsTakenFrom(usize),
}

impl Cluster {
    /// Steps 3 to 7 of "Let one log lead", for the broker with the index `stays`. Afterwards no broker runs.
    #[track_caller]
    pub fn keep_only_log_of(&mut self, stays: usize, rest: Rest) {
        const HEADING: &str = "Let one log lead";
        self.brokers.iter_mut().filter(|it| it.runs()).for_each(Node::kill);
        let old_store = |(at, it): (usize, &Node)| if at == stays { it.store() } else { it.move_store_away() };
        let old_stores: Vec<_> = self.brokers.iter().enumerate().map(old_store).collect();
        if !self.controllers.is_empty() {
            let mut forget = shell(&block(HEADING, 0).replace("mqadmin", "\"$MQADMIN\""));
            forget.env("MQADMIN", binary("mqadmin")).env("CONTROLLERS", self.controller_list());
            wait_until("the controllers forget the set", TIMEOUT, || {
                forget.output().is_ok_and(|it| it.status.success())
            });
        }
        self.brokers[stays].recover(block(HEADING, 1), None);
        if let Rest::IsTakenFrom(other) = rest {
            self.brokers[stays].recover(block(HEADING, 2), Some(&old_stores[other]));
        }
    }
}
