//! `baton apply` makes a cluster match a file of topics, groups and users, and `baton export` writes such a file.
//!
//! Both use the requests of RocketMQ's tools on each master, so they also work without a declaration. `file` reads the
//! file, `tables` the cluster, and `plan` compares them.

mod export;
mod file;
mod losses;
mod plan;
mod policy_size;
mod tables;

use super::{Common, one_line};
use anyhow::{Context, bail};
use client::AdminError;
use file::ClusterFile;
use plan::{Plan, Step};
use proto::body::{CHECK_ONLY, KNOWS_OLD_PASSWORDS};
use proto::code::request;
use proto::header::{DeleteTopicInNamesrvRequest, UserRequest};
use proto::remoting::Frame;
use std::io::Write;
use std::path::PathBuf;
use tables::Cluster;

#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// The file of topics, groups and users, as `baton export` writes it
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Only print the difference
    #[arg(long)]
    dry_run: bool,
    /// Also remove the topics, groups and users that the file lacks
    #[arg(long)]
    prune: bool,
    /// Also make the changes that shorten a retention, let unread messages expire, or end an order
    #[arg(long)]
    accept_losses: bool,
    #[command(flatten)]
    cluster: ExportArgs,
}

#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    /// The cluster, if the nameservers know several
    #[arg(short, long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl ExportArgs {
    async fn read(&self, prunes: bool) -> anyhow::Result<(client::Admin, Cluster)> {
        let (admin, info) = self.common.connect().await?;
        let cluster = Cluster::read(&admin, &info, self.cluster.as_deref(), prunes).await?;
        Ok((admin, cluster))
    }
}

pub async fn export(args: ExportArgs) -> anyhow::Result<()> {
    let file = export::of(&args.read(false).await?.1);
    let text = if args.common.json { serde_json::to_string(&file)? + "\n" } else { node::yaml::text(&file)? };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

pub async fn apply(args: ApplyArgs) -> anyhow::Result<()> {
    const UNCHANGED: &str = "nothing was changed";
    let file = ClusterFile::read(&args.file).context(UNCHANGED)?;
    let (admin, cluster) = args.cluster.read(args.prune).await.context(UNCHANGED)?;
    let Plan { steps, mut lines, losses, pruned_topics, with_two_passwords } =
        plan::of(&file, &cluster, args.prune).context(UNCHANGED)?;
    for Step { master, request } in steps.iter().filter(|step| step.is_list()) {
        let checked = admin.succeed(master, request.clone().with_ext(CHECK_ONLY, true)).await;
        checked.map_err(|refusal| file.locate(request.code, refusal)).context(UNCHANGED)?;
    }
    // RocketMQ's broker would end the old password, and report success.
    for (master, name) in with_two_passwords {
        let question =
            Frame::request(request::AUTH_GET_USER).with_header(&UserRequest { username: Some(name.clone()) });
        if !admin.succeed(&master, question).await.context(UNCHANGED)?.ext.contains_key(KNOWS_OLD_PASSWORDS) {
            bail!("{UNCHANGED}: {master} cannot keep two passwords for {name}; give the application a second user");
        }
    }
    for (topic, masters) in &pruned_topics {
        let (mut messages, mut sets) = (0, Vec::new());
        for (set, master) in masters {
            let queues = admin.topic_stats(master, topic).await.context(UNCHANGED)?.offset_table;
            messages += queues.iter().map(|(_, queue)| queue.max_offset - queue.min_offset).sum::<i64>();
            sets.push(set.as_str());
        }
        lines.push(format!("- topic {topic} on {}: loses {messages} messages", sets.join(", ")));
    }
    lines.extend(losses.iter().map(|loss| format!("! {loss}")));
    for line in &lines {
        let line =
            if args.cluster.common.json { serde_json::json!({ "change": line }).to_string() } else { one_line(line) };
        writeln!(std::io::stdout(), "{line}")?;
    }
    if lines.is_empty() && !args.cluster.common.json {
        writeln!(std::io::stdout(), "cluster {} matches the file", cluster.name)?;
    }
    if args.dry_run {
        return Ok(());
    }
    if let Some(loss) = losses.first().filter(|_| !args.accept_losses) {
        bail!("{UNCHANGED}: {loss}. Put the line back into the file, or accept each line with `!` by --accept-losses");
    }
    for Step { master, request } in steps {
        admin.succeed(&master, request).await.context("only a part was changed; run this again")?;
    }
    for topic in pruned_topics.into_keys().filter(|topic| !file.has_topic(topic)) {
        let header = DeleteTopicInNamesrvRequest { topic, cluster_name: Some(cluster.name.clone()) };
        for nameserver in admin.namesrv() {
            let deleted =
                admin.succeed(nameserver, Frame::request(request::DELETE_TOPIC_IN_NAMESRV).with_header(&header));
            match deleted.await {
                // One that is down learns the routes anew from the brokers.
                Ok(_) | Err(AdminError::Call(_)) => {}
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }
    Ok(())
}
