//! The command line of `mqbroker restore`.

use crate::print_line;
use broker::restore::{self, Options};
use clap::{Args, Parser, Subcommand};
use jiff::Timestamp;
use jiff::civil::DateTime;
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
    /// Restore the set as it was then: 2027-01-04T09:30:00Z, or this host's time without the Z
    #[arg(long, value_name = "TIME", value_parser = milliseconds, conflicts_with = "follow")]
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

/// Also reads the two forms that mqadmin takes.
fn milliseconds(text: &str) -> Result<i64, &'static str> {
    let local = || {
        // A date alone would mean its midnight, which is easily a day too early.
        let has_time = text.contains(':');
        let civil =
            text.parse().or_else(|_| DateTime::strptime("%Y-%m-%d#%H:%M:%S:%3f", text)).ok().filter(|_| has_time)?;
        civil.to_zoned(TimeZone::system()).ok().map(|zoned| zoned.timestamp())
    };
    let time = text.parse::<Timestamp>().ok().or_else(local).map(Timestamp::as_millisecond);
    time.or(text.parse().ok().filter(|_| text.len() == 13))
        .ok_or("want a date and a time, such as 2027-01-04T09:30:00Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_as_logs_and_tools_print_it() {
        let forms = ["2027-01-04T09:30:00.250Z", "2027-01-04 17:30:00.25+08:00", "1799055000250"];
        assert_eq!(forms.map(milliseconds), [Ok(1_799_055_000_250); 3]);
        assert_eq!(milliseconds("2027-01-04#09:30:00:250"), milliseconds("2027-01-04 09:30:00.250"));
        assert!(milliseconds("2027-01-04 09:30").is_ok());
        assert!(["2027-01-04", "yesterday", "1799055000", ""].iter().all(|text| milliseconds(text).is_err()));
    }
}
