//! The command line of `mqbroker restore`.

use crate::print_line;
use admin::instant;
use broker::restore::{self, Options};
use clap::{Args, Parser, Subcommand};
use jiff::tz::TimeZone;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Parser)]
pub struct Tools {
    #[command(subcommand)]
    pub tool: Tool,
}

#[derive(Debug, Subcommand)]
pub enum Tool {
    /// Make an empty store a copy of the broker set in the archive. The archive is only read
    Restore(Restore),
}

#[derive(Debug, Args)]
pub struct Restore {
    /// The broker's configuration, which names the archive, the set and the store
    #[arg(short = 'c', long = "configFile", value_name = "FILE")]
    pub config_file: Option<PathBuf>,
    /// Restore the set as it was then: -1h, 2027-01-04T09:30:00Z, or this host's time without the Z
    #[arg(long, value_name = "TIME", value_parser = milliseconds, conflicts_with = "follow")]
    #[arg(allow_hyphen_values = true)]
    until: Option<i64>,
    /// Go on as a standby until stopped. Then start the broker to take over
    #[arg(long)]
    follow: bool,
    /// Which life of the set, if it was restored before
    #[arg(long, value_name = "ID")]
    history: Option<String>,
    /// Leave users and policies out, if the shared secret of that time is lost and only they are encrypted
    #[arg(long)]
    without_users: bool,
    /// Only list the set's histories, and the time that each can restore
    #[arg(long, conflicts_with_all = ["until", "follow", "history", "without_users"])]
    list: bool,
    /// Settings that replace those of the file
    #[arg(value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
}

pub fn is_wanted() -> bool {
    std::env::args_os().nth(1).is_some_and(|first| first == "restore")
}

impl Restore {
    pub async fn run(self, config: &broker::Config, stop: &CancellationToken) -> anyhow::Result<()> {
        if self.list {
            return restore::list(config).await?.iter().try_for_each(|line| print_line(line));
        }
        let Restore { history, until, follow, without_users, .. } = self;
        let options = Options { history, until_ms: until, follows: follow, without_users };
        // A terminal that has closed must not end a restore of hours.
        restore::restore(config, &options, &|line| _ = print_line(line), stop).await
    }
}

fn milliseconds(text: &str) -> Result<i64, String> {
    instant::parse(text, &TimeZone::system()).ok_or_else(|| format!("want {}", instant::FORMS))
}
