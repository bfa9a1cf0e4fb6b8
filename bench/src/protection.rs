//! `baton-bench protection`: measures what checksums, TLS between replicas and the archive cost in sends. For each, two
//! clusters take turns: one with it, and one without. A send that fails ends the run.

use crate::pair::{Cluster, Variant, start_both};
use crate::rate;
use crate::sends::{PRODUCERS_AT_WORK, Sends};
use crate::table::Figures;
use admin::mqbench::args::Programs;
use admin::mqbench::demo;
use anyhow::bail;
use clap::ValueEnum;
use std::net::TcpListener;
use std::path::Path;
use std::process::ExitCode;

const WITHOUT: &str = "without";
const WITH: &str = "with";
const TOPIC: &str = "protection-sends";
const SECRET: &str = "controllerAccessKey=bench\ncontrollerSecretKey=not-a-secret";
/// The turns are short, so a longer interval would put the uploads into those of the other cluster.
const ARCHIVED: &str = "tieredStorageLevel=NOT_IN_DISK\ntieredStoreGroupCommitTimeout=100";

#[derive(Debug, Clone, clap::Args)]
pub struct ProtectionArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How often each is measured, each time on new clusters
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub rounds: u32,
    /// Only these; may be repeated [default: all]
    #[arg(long, value_name = "PROTECTION")]
    pub only: Vec<Protection>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Protection {
    Checksums,
    Tls,
    /// An archive in a folder
    Archive,
    /// An archive in a bucket that never answers
    HungBucket,
}

impl Protection {
    fn name(self) -> &'static str {
        match self {
            Protection::Checksums => "checksums",
            Protection::Tls => "TLS",
            Protection::Archive => "archive",
            Protection::HungBucket => "hung bucket",
        }
    }

    /// The brokers' lines without it and with it.
    fn keys(self, folder: &Path, silent: &TcpListener) -> std::io::Result<[String; 2]> {
        let bucket = "objectStoreBucket=bench\nobjectStoreAccessKey=bench\nobjectStoreSecretKey=not-a-secret";
        Ok(match self {
            Protection::Checksums => ["enabledAppendPropCRC=false".to_owned(), String::new()],
            Protection::Tls => ["disabled", "enforcing"].map(|mode| format!("{SECRET}\nhaTlsMode={mode}")),
            Protection::Archive => [String::new(), format!("{ARCHIVED}\ntieredStoreFilePath={}", folder.display())],
            Protection::HungBucket => {
                [String::new(), format!("{ARCHIVED}\n{bucket}\nobjectStoreEndpoint=http://{}", silent.local_addr()?)]
            }
        })
    }
}

pub async fn run(args: ProtectionArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let protections = if args.only.is_empty() { Protection::value_variants() } else { &args.only };
    let mut figures = Figures::default();
    let measuring = async {
        for round in 1..=args.rounds {
            for protection in protections {
                eprintln!("{}: round {round} of {}", protection.name(), args.rounds);
                measure(&programs, *protection, round, &mut figures).await?;
            }
        }
        anyhow::Ok(())
    };
    let interrupt = node::shutdown::on_signals();
    let Some(measured) = interrupt.run_until_cancelled(measuring).await else { bail!("interrupted") };
    measured?;
    let names: Vec<_> = protections.iter().map(|protection| protection.name()).collect();
    print!("{}\n{}", figures.text(), figures.ratios(WITHOUT, WITH, &names));
    Ok(ExitCode::SUCCESS)
}

async fn measure(programs: &Path, protection: Protection, round: u32, figures: &mut Figures) -> anyhow::Result<()> {
    let folder = tempfile::Builder::new().prefix("baton-bench-").tempdir()?;
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let [without, with] = protection.keys(folder.path(), &silent)?;
    let variant = |label, keys| Variant { label, programs: programs.to_owned(), broker_keys: vec![keys] };
    let mut variants = [variant(WITHOUT, without), variant(WITH, with)];
    variants.rotate_left(round as usize % 2);
    let clusters = start_both(&variants).await?;
    let sends =
        async |cluster: &Cluster| anyhow::Ok(Sends::varied(&cluster.master_with_topics(&[TOPIC]).await?, TOPIC));
    let rates = rate::compare(sends(&clusters[0]).await?, sends(&clusters[1]).await?, PRODUCERS_AT_WORK).await?;
    for (cluster, rate) in clusters.iter().zip(rates) {
        figures.add(cluster.label, protection.name(), "messages/s", rate);
        let memory = format!("{}: most memory of a server, without mapped files", protection.name());
        figures.add(cluster.label, &memory, "MiB", cluster.most_anonymous_mib()?);
    }
    Ok(())
}
