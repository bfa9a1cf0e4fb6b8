//! `baton send`, `tail`, `status` and `health`: short commands. `mqadmin` has to keep RocketMQ's wide output.

mod declare;
mod health;
mod send;
mod status;
mod tail;
mod trace;

pub use declare::{ApplyArgs, ExportArgs, apply, export};
pub use health::{HealthArgs, health};
pub use send::{SendArgs, send};
pub use status::{StatusArgs, status};
pub use tail::{TailArgs, tail};
pub use trace::{TraceArgs, trace};

use crate::profile::Profile;
use anyhow::Context;
use client::{Admin, AdminError, AdminOptions, Signing};
use node::tls::ClientTls;
use proto::body::ClusterInfo;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
struct Common {
    /// Nameservers, host:port separated by `;` [default: those of the profile, or 127.0.0.1:9876]
    #[arg(short = 'n', long, env = "NAMESRV_ADDR", value_name = "ADDRESSES")]
    namesrv: Option<String>,
    /// Sign as this user, whose password is in the environment's BATON_PASSWORD
    #[arg(long, env = "BATON_USER", value_name = "NAME")]
    user: Option<String>,
    /// Use TLS, with the tls.client keys in this file
    #[arg(long, value_name = "FILE")]
    tls_config: Option<PathBuf>,
    /// Print JSON, one object on each line
    #[arg(long)]
    json: bool,
}

impl Common {
    async fn connect(&self) -> anyhow::Result<(Admin, ClusterInfo)> {
        let password = || std::env::var("BATON_PASSWORD").context("--user needs the password in BATON_PASSWORD");
        let credentials = self.user.clone().map(|user| password().map(|it| (user, it))).transpose()?;
        let tls = self.tls_config.as_deref().map(|it| ClientTls::from_file(Some(it))).transpose()?.flatten();
        let profile = profile()?;
        let mut options = profile.admin_options(tls, false)?;
        if credentials.is_some() {
            let signing = Signing::RocketMq;
            options = AdminOptions { broker_credentials: credentials.clone(), credentials, signing, ..options };
        }
        options.namesrv = profile.nameservers(self.namesrv.as_deref());
        if options.namesrv.is_empty() {
            options.namesrv.push("127.0.0.1:9876".to_owned());
        }
        let admin = Admin::new(options);
        match admin.cluster_info().await {
            Err(AdminError::Call(why)) => anyhow::bail!("{why}. Start `baton dev`, or name your nameservers with -n"),
            info => Ok((admin, info?)),
        }
    }
}

fn profile() -> anyhow::Result<Profile> {
    Profile::find(|text| eprintln!("baton: note: {}", one_line(text)))
}

/// Escapes control characters, so that a client's text stays on its line and does not steer the terminal.
pub fn one_line(text: &str) -> String {
    text.chars().fold(String::new(), |mut line, it| {
        match it.is_control() {
            true => line.extend(it.escape_default()),
            false => line.push(it),
        }
        line
    })
}
