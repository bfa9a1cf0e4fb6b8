//! The command line of mqbench.

use super::quick_start::Form;
use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use serde::Serialize;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Parser)]
#[command(
    name = "mqbench",
    version,
    about = "Load, failover measurement and a demonstration cluster for RocketMQ brokers"
)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Send as fast as it is acknowledged, or at a given rate
    Send(SendArgs),
    /// Read a topic as fast as it comes
    Consume(ConsumeArgs),
    /// Send and consume at once, and measure the time from a send to its receipt
    EndToEnd(EndToEndArgs),
    /// Send through a change of master; then read everything back and account for every acknowledged message
    Failover(FailoverArgs),
    /// Start the quick-start cluster, kill its master under load, show what became of every message
    Demo(DemoArgs),
    /// Start the quick-start cluster and leave it running
    Up(UpArgs),
    /// Stop the cluster that `up` started
    Down(DownArgs),
}

#[derive(Debug, Clone, ClapArgs)]
pub struct Common {
    /// Nameservers, host:port separated by `;` [default: those of the profile]
    #[arg(short = 'n', long, env = "NAMESRV_ADDR", value_name = "ADDRESSES")]
    pub namesrv: Option<String>,
    /// Topic; created with one queue per producer (at least 8) if it does not exist
    #[arg(short = 't', long, default_value = "mqbench")]
    pub topic: String,
    /// Bytes per message body, at least 20. consume: bodies of another size count as errors
    #[arg(long, value_name = "BYTES")]
    pub size: Option<usize>,
    /// Parallel producers, or readers; each has connections of its own [default: 4; failover 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub producers: Option<u32>,
    /// Sends under way per producer [default: 64; failover 1, more gives up order across retries; end-to-end 16, or
    /// 4096 with --rate]. consume: messages asked for at once [default: 32]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub inflight: Option<u32>,
    /// Length of the run, such as 10, 500ms, 10s, 2m [default: 10s; failover 20s; consume until the end the topic has
    /// at the start]
    #[arg(long, value_parser = duration)]
    pub duration: Option<Duration>,
    #[command(flatten)]
    pub access: AccessArgs,
    #[command(flatten)]
    pub format: ResultFormat,
}

/// The same options as those of `mqadmin`.
#[derive(Debug, Clone, ClapArgs)]
pub struct AccessArgs {
    /// Sign for brokers with the profile's keys, even if they do not prove who they are
    #[arg(long)]
    pub sign_for_brokers: bool,
    /// Connect with TLS, and trust the system's authorities
    #[arg(long)]
    pub tls: bool,
    /// Connect with TLS and the tls.client keys in this file
    #[arg(long, value_name = "FILE")]
    pub tls_config: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ClapArgs)]
pub struct ResultFormat {
    /// Print the result as JSON, last on stdout
    #[arg(long)]
    json: bool,
}

impl ResultFormat {
    /// Prints the result as JSON, or as text for people.
    pub fn print<T: Serialize>(self, result: &T, text: &str) -> anyhow::Result<()> {
        crate::mqadmin::print(&if self.json { serde_json::to_string(result)? + "\n" } else { text.to_owned() })
    }
}

#[derive(Debug, Clone, ClapArgs)]
pub struct SendArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub sending: Sending,
    /// Send by gRPC, to the masters that the topic has at the start
    #[arg(long)]
    pub grpc: bool,
    /// Messages in each send. --rate and the results count messages, --inflight counts sends
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub batch: u32,
    /// Send each message as a transaction, and count those that consumers can see by the end. Nobody else may send to
    /// the topic
    #[arg(long, conflicts_with_all = ["grpc", "batch"])]
    pub transaction: bool,
}

/// What only senders have.
#[derive(Debug, Clone, ClapArgs)]
pub struct Sending {
    /// Messages per second over all producers; latency then counts from when a message was due [default: as fast as
    /// possible]
    #[arg(long, value_name = "PER_SECOND", value_parser = rate)]
    pub rate: Option<f64>,
    /// Total time of one send, retries included
    #[arg(long, value_parser = duration, default_value = "3s")]
    pub send_timeout: Duration,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct ConsumeArgs {
    #[command(flatten)]
    pub common: Common,
    /// Receive and acknowledge by gRPC, as the group mqbench-grpc, which goes on where it has stopped
    #[arg(long)]
    pub grpc: bool,
    /// Read only the first so many queues [default: all]
    #[arg(long, value_name = "N", conflicts_with = "grpc", value_parser = clap::value_parser!(u32).range(1..))]
    pub queues: Option<u32>,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct EndToEndArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub sending: Sending,
    /// How the groups get their messages. Pop and gRPC acknowledge each by itself, as the SDKs do
    #[arg(long, value_enum, default_value_t)]
    pub consumer: Consumer,
    /// Consumer groups, each of which gets every message
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=1000))]
    pub groups: u16,
    /// The key of each message
    #[arg(long, value_enum, default_value_t)]
    pub keys: Keys,
    /// Pull from a slave of each broker set
    #[arg(long)]
    pub from_slave: bool,
    /// The address of this host from which producers connect [default: 127.0.0.2 for brokers on Linux's loopback]
    #[arg(long, value_name = "IP")]
    pub producer_address: Option<IpAddr>,
    /// The same for consumers. Brokers treat clients with one address as one host [default: 127.0.0.3]
    #[arg(long, value_name = "IP")]
    pub consumer_address: Option<IpAddr>,
    /// Load before the measurement begins
    #[arg(long, value_parser = duration, default_value = "1s")]
    pub warm_up: Duration,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Consumer {
    #[default]
    Pull,
    Pop,
    Grpc,
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub enum Keys {
    /// Scattered, as UUIDs are
    #[default]
    Random,
    /// Numbers that count up
    Counting,
    None,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct FailoverArgs {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    pub sending: Sending,
    /// Controllers, host:port separated by `;`: watched for the change of master
    #[arg(short = 'c', long, value_name = "ADDRESSES")]
    pub controller: String,
    /// Broker set to send to [default: the first that has the topic]
    #[arg(long, value_name = "NAME")]
    pub broker_name: Option<String>,
    /// SIGKILL this process (the master's; of a supervisor, the broker it has started) at --at. Without a process the
    /// caller does it
    #[arg(long, value_name = "PID", conflicts_with = "stop_pid")]
    pub kill_pid: Option<u32>,
    /// SIGSTOP this process at --at, SIGCONT at --resume-at or at the end
    #[arg(long, value_name = "PID")]
    pub stop_pid: Option<u32>,
    /// When, counted from the first send
    #[arg(long, value_parser = duration, default_value = "5s")]
    pub at: Duration,
    /// When the stopped process goes on
    #[arg(long, value_parser = duration, requires = "stop_pid")]
    pub resume_at: Option<Duration>,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct DemoArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// What decides which broker is master
    #[arg(long, value_enum, default_value_t)]
    pub form: Form,
    /// Bytes per message body
    #[arg(long, default_value_t = 1024, value_name = "BYTES")]
    pub size: usize,
    /// Parallel producers, each with one send under way
    #[arg(long, default_value_t = 8, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256))]
    pub producers: u32,
    /// Load before the master is killed
    #[arg(long, value_parser = duration, default_value = "5s")]
    pub before: Duration,
    /// Load after the old master is back
    #[arg(long, value_parser = duration, default_value = "3s")]
    pub after: Duration,
    /// Freeze the master instead of killing it. It then falls silent, as a host that loses power
    #[arg(long)]
    pub freeze: bool,
    /// Keep the folder with configuration, data and logs
    #[arg(long)]
    pub keep: bool,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct Programs {
    /// Folder of mqcontroller, mqnamesrv and mqbroker [default: that of this program]
    #[arg(long, value_name = "FOLDER")]
    pub bin_dir: Option<PathBuf>,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct UpArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Folder for configuration, data and logs
    #[arg(long, value_name = "FOLDER", default_value = "baton-cluster")]
    pub dir: PathBuf,
    /// What decides which broker is master
    #[arg(long, value_enum, default_value_t)]
    pub form: Form,
    /// Start the brokers with `mqbroker --supervised`
    #[arg(long)]
    pub supervised: bool,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct DownArgs {
    /// The folder given to `up`
    #[arg(long, value_name = "FOLDER", default_value = "baton-cluster")]
    pub dir: PathBuf,
}

/// Reads `10`, `500ms`, `1.5s` or `2m`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let with_unit = if text.ends_with(char::is_alphabetic) { text.to_owned() } else { format!("{text}s") };
    match humantime::parse_duration(&with_unit) {
        Ok(time) if time <= Duration::from_hours(24) => Ok(time),
        _ => Err("want a time such as 10, 500ms, 10s or 2m, at most a day".to_owned()),
    }
}

fn rate(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(rate) if (0.001..=1e9).contains(&rate) => Ok(rate),
        _ => Err("want messages per second, more than 0".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definition_is_sound() {
        Args::command().debug_assert();
    }

    #[test]
    fn times() {
        let read = |it| duration(it).map(|it| it.as_millis());
        assert_eq!([read("10"), read("500ms"), read("1.5s"), read("2m")], [Ok(10_000), Ok(500), Ok(1500), Ok(120_000)]);
        for wrong in ["", "x", "-1", "25h", "NaN", "inf", "100000"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_load_takes_the_common_options() {
        for command in ["send", "consume", "end-to-end", "failover"] {
            let mut line =
                vec!["mqbench", command, "--namesrv", "a:1", "--topic", "t", "--size", "100", "--producers", "2"];
            line.extend(["--inflight", "3", "--duration", "1s", "--json", "--sign-for-brokers", "--tls-config", "f"]);
            if command == "failover" {
                line.extend(["--controller", "a:2"]);
            }
            Args::try_parse_from(line).unwrap();
        }
    }
}
