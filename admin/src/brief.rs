//! `baton send`, `tail`, `status` and `health`: short commands. `mqadmin` has to keep RocketMQ's wide output.

mod health;
mod send;
mod status;
mod tail;

pub use health::{HealthArgs, health};
pub use send::{SendArgs, send};
pub use status::{StatusArgs, status};
pub use tail::{TailArgs, tail};

use anyhow::Context;
use client::{Admin, AdminError, AdminOptions, Signing};
use node::tls::ClientTls;
use proto::body::ClusterInfo;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
struct Common {
    /// Nameservers, host:port separated by `;`
    #[arg(short = 'n', long, env = "NAMESRV_ADDR", default_value = "127.0.0.1:9876", value_name = "ADDRESSES")]
    namesrv: String,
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
        let admin = Admin::new(AdminOptions {
            namesrv: client::nameservers(&self.namesrv),
            broker_credentials: credentials.clone(),
            credentials,
            signing: Signing::RocketMq,
            tls: self.tls_config.as_deref().map(|it| ClientTls::from_file(Some(it))).transpose()?.flatten(),
            ..AdminOptions::default()
        });
        match admin.cluster_info().await {
            Err(AdminError::Call(why)) => anyhow::bail!("{why}. Start `baton dev`, or name your nameservers with -n"),
            info => Ok((admin, info?)),
        }
    }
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
