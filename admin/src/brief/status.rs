//! `baton status`: brokers, topics and groups, without those that every broker has.

use super::{Common, one_line};
use crate::mqadmin::print;
use client::{Admin, AdminError};
use futures_util::future::join_all;
use proto::body::BrokerData;
use proto::{MASTER_ID, topic};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    #[command(flatten)]
    common: Common,
}

#[derive(Default, Serialize)]
struct Status {
    brokers: Vec<Replica>,
    topics: BTreeMap<String, Topic>,
    groups: BTreeMap<String, Group>,
    problems: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replica {
    broker_name: String,
    role: &'static str,
    address: String,
    messages_in_per_second: Option<f64>,
    disk_used_ratio: Option<f64>,
}

#[derive(Default, Serialize)]
struct Topic {
    queues: usize,
    messages: i64,
}

#[derive(Default, Serialize)]
struct Group {
    consumers: usize,
    backlog: i64,
}

/// Prints what it has found, and fails if that is not all.
pub async fn status(args: StatusArgs) -> anyhow::Result<()> {
    let ((admin, cluster), mut status) = (args.common.connect().await?, Status::default());
    for set in cluster.broker_addr_table.values() {
        status.add_replicas(&admin, set).await;
        let problem = match set.broker_addrs.get(&MASTER_ID) {
            Some(master) => status.add_tables(&admin, set, master).await.err().map(|it| it.to_string()),
            None => Some(format!("{} has no master", set.broker_name)),
        };
        status.problems.extend(problem);
    }
    status.problems.extend(admin.absent_sets(&cluster).await.keys().map(|set| format!("{set} is down, and left out")));
    status.problems.extend(status.brokers.is_empty().then(|| "no broker is registered".to_owned()));
    status.problems.dedup();
    print(&if args.common.json { serde_json::to_string(&status)? + "\n" } else { status.text() })?;
    let (problems, namesrv) = (status.problems.join("; "), admin.namesrv().join(";"));
    anyhow::ensure!(problems.is_empty(), "{problems}; `mqadmin doctor -n '{namesrv}'` looks for the cause");
    Ok(())
}

impl Status {
    async fn add_replicas(&mut self, admin: &Admin, set: &BrokerData) {
        let answers = join_all(set.broker_addrs.values().map(|it| admin.broker_runtime_info(it))).await;
        for ((id, address), answer) in set.broker_addrs.iter().zip(answers) {
            let figures = answer.inspect_err(|why| self.problems.push(why.to_string())).unwrap_or_default();
            let figure = |key: &str| figures.get(key)?.split(' ').next()?.parse().ok();
            self.brokers.push(Replica {
                broker_name: set.broker_name.clone(),
                role: if *id == MASTER_ID { "master" } else { "slave" },
                address: address.clone(),
                messages_in_per_second: figure("putTps"),
                disk_used_ratio: figure("commitLogDiskRatio"),
            });
        }
    }

    async fn add_tables(&mut self, admin: &Admin, set: &BrokerData, master: &str) -> Result<(), AdminError> {
        let of_set = [set.broker_name.clone(), set.cluster.clone(), format!("{}_REPLY_TOPIC", set.cluster)];
        let is_hidden =
            |it: &String| of_set.contains(it) || topic::is_system_topic(it) || it.starts_with(topic::RETRY_PREFIX);
        for name in admin.all_topic_config(master).await?.topic_config_table.into_keys().filter(|it| !is_hidden(it)) {
            let queues = admin.topic_stats(master, &name).await?.offset_table;
            let topic = self.topics.entry(name).or_default();
            topic.queues += queues.len();
            topic.messages += queues.iter().map(|(_, it)| it.max_offset - it.min_offset).sum::<i64>();
        }
        let groups = admin.all_group_config(master).await?.subscription_group_table;
        for name in groups.into_keys().filter(|it| !topic::is_system_group(it)) {
            let queues = admin.consume_stats(master, &name, None).await?.offset_table;
            let consumers = admin.consumer_connection(master, &name).await?.map_or(0, |it| it.connection_set.len());
            let group = self.groups.entry(name).or_default();
            group.consumers = group.consumers.max(consumers);
            group.backlog += queues.iter().map(|(_, it)| it.lag()).sum::<i64>();
        }
        Ok(())
    }

    fn text(&self) -> String {
        let rounded = |it: Option<f64>| it.map_or("?".to_owned(), |it| format!("{it:.0}"));
        let brokers = self.brokers.iter().map(|it| {
            let (rate, disk) = (rounded(it.messages_in_per_second), rounded(it.disk_used_ratio.map(|it| it * 100.0)));
            [it.broker_name.clone(), it.role.to_owned(), it.address.clone(), rate, disk + " %"]
        });
        let topics =
            self.topics.iter().map(|(name, it)| [name.clone(), it.queues.to_string(), it.messages.to_string()]);
        let groups =
            self.groups.iter().map(|(name, it)| [name.clone(), it.consumers.to_string(), it.backlog.to_string()]);
        let tables = [
            table(["BROKER", "ROLE", "ADDRESS", "IN/S", "DISK"], brokers),
            table(["TOPIC", "QUEUES", "MESSAGES"], topics),
            table(["GROUP", "CONSUMERS", "BACKLOG"], groups),
        ];
        tables.join("\n")
    }
}

fn table<const N: usize>(titles: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = [titles.map(one_line)].into_iter().chain(rows.map(|it| it.map(|it| one_line(&it)))).collect();
    if rows.len() == 1 {
        return format!("No {}s yet.\n", titles[0].to_lowercase());
    }
    let widths: [usize; N] = std::array::from_fn(|at| rows.iter().map(|it| it[at].chars().count()).max().unwrap_or(0));
    let line =
        |row: &[String; N]| row.iter().zip(widths).map(|(it, width)| format!("{it:width$}  ")).collect::<String>();
    rows.iter().map(|it| format!("{}\n", line(it).trim_end())).collect()
}
