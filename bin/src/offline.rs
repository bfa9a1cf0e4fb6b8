//! `mqcontroller backup | restore | force-new-cluster`, which work on the data directory of a stopped controller.

use crate::print_line;
use anyhow::{Context, bail};
use clap::{Parser, Subcommand};
use controller::raft::offline;
use database::{Engine, Redb};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Tools for a controller's data directory. The controller must not be running.
#[derive(Debug, Parser)]
pub struct Offline {
    #[command(subcommand)]
    tool: Tool,
}

#[derive(Debug, Subcommand)]
enum Tool {
    /// Write everything a controller knows to a file
    Backup {
        /// Its controllerStorePath
        #[arg(long)]
        dir: PathBuf,
        /// A file that does not exist yet
        #[arg(long)]
        to: PathBuf,
    },
    /// Begin a new group of one controller from a backup, in an empty directory
    Restore {
        #[arg(long)]
        from: PathBuf,
        /// An empty directory, its controllerStorePath
        #[arg(long)]
        dir: PathBuf,
        /// Its controllerDLegerSelfId
        #[arg(long)]
        id: String,
        /// Where it is reached, host:port
        #[arg(long)]
        address: String,
        /// Do not ask: the sentence that would have to be typed
        #[arg(long)]
        confirm: Option<String>,
    },
    /// Make a directory that is left the group's only one: the last way out when most disks are lost
    ForceNewCluster {
        /// The controllerStorePath that is left
        #[arg(long)]
        dir: PathBuf,
        /// Do not ask: the sentence that would have to be typed
        #[arg(long)]
        confirm: Option<String>,
    },
}

/// Whether the command line has one of these commands.
pub fn is_offline() -> bool {
    std::env::args().nth(1).is_some_and(|it| ["backup", "restore", "force-new-cluster"].contains(&it.as_str()))
}

pub fn run(command: Offline, rocksdb: &'static dyn Engine) -> anyhow::Result<()> {
    match command.tool {
        Tool::Backup { dir, to } => {
            print_line(&format!("backed up {}", offline::backup(engine_of(&dir, rocksdb), &dir, &to)?))
        }
        Tool::Restore { from, dir, id, address, confirm } => {
            let what = "This begins a new group with what the backup knows; what happened since is forgotten. No \
                        controller of the old group may ever run again.";
            agree(what, confirm)?;
            let told = offline::restore(&from, rocksdb, &dir, &id, &address)?;
            print_line(&format!("restored {told}\n{NEXT_STEPS}"))
        }
        Tool::ForceNewCluster { dir, confirm } => {
            print_line(&format!("{}: {}", dir.display(), offline::describe(engine_of(&dir, rocksdb), &dir)?))?;
            let (elections, next) = match Redb.has_written(&dir) {
                true => (ELECTIONS_OF_DLEDGER, NEXT_STEPS_OF_DLEDGER),
                false => (ELECTIONS, NEXT_STEPS),
            };
            let what = format!(
                "This makes it the only controller of its group. What only the others knew is forgotten. {elections} \
                 No other controller of the old group may ever run again."
            );
            agree(&what, confirm)?;
            let told = offline::force_new_cluster(engine_of(&dir, rocksdb), &dir)?;
            print_line(&format!("done: {told}\n{next}"))
        }
    }
}

/// The engine that has written a data directory, or RocksDB for a new one. It may be that of a DLedger group's broker.
pub fn engine_of(directory: &Path, rocksdb: &'static dyn Engine) -> &'static dyn Engine {
    if Redb.has_written(directory) { &Redb } else { rocksdb }
}

/// Who becomes master after `force-new-cluster`.
const ELECTIONS: &str =
    "Masters are elected from these SyncStateSets: if one is out of date, acknowledged messages may be lost.";
const ELECTIONS_OF_DLEDGER: &str = "This is a DLedger group's directory, so these SyncStateSets are forgotten too. In \
    each set the newest log of a running replica wins: start all that are left, or acknowledged messages may be lost.";

/// What the operator has to do after `restore` or `force-new-cluster`.
const NEXT_STEPS: &str = "Next: start it; set controllerJoin=true in the other controllers' files, wipe their \
    directories, start them, and run `mqadmin addController -a CONTROLLERS --id ID --address ADDRESS` for each";
const NEXT_STEPS_OF_DLEDGER: &str = "Next: start this broker; set controllerJoin=true in the other brokers' files, \
    start them without their folders `controller`, and run `mqadmin addController -a THIS_ONE --id ID --address \
    ADDRESS` for each, with the addresses in dLegerPeers. Until then no dead master is replaced";

/// The text that a person has to type as a confirmation.
const SENTENCE: &str = "the other controllers are gone";

fn agree(what: &str, confirm: Option<String>) -> anyhow::Result<()> {
    let typed = match confirm {
        Some(it) => it,
        None => {
            let mut out = std::io::stdout().lock();
            write!(out, "{what}\nType `{SENTENCE}` to go on: ")
                .and_then(|()| out.flush())
                .context("cannot write to stdout")?;
            let mut line = String::new();
            std::io::stdin().read_line(&mut line).context("cannot read what was typed")?;
            line
        }
    };
    if typed.trim() != SENTENCE {
        bail!("nothing was changed: `{SENTENCE}` was not typed");
    }
    Ok(())
}
