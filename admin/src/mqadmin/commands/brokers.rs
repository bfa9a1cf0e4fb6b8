//! Commands that look at single brokers or tidy them up.

use super::{broker_epoch, sorted};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Change, Command, request as fields};
use crate::mqadmin::java_text::{instant, seconds};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Found, Outcome, Replicas, Server, Servers, sets_of};
use crate::mqadmin::table::{Layout, Page, cells};
use anyhow::Context as _;
use jiff::tz::TimeZone;
use proto::body::{ConsumeStatsList, HaClientRuntimeInfo, HaRuntimeInfo};
use proto::code::request;
use proto::header::{GetConsumeStatsInBrokerRequest, ResetMasterFlushOffsetRequest};
use proto::remoting::Frame;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const STATUS: Command = Command {
    name: "brokerStatus",
    about: "Fetch broker runtime status data.",
    options: &[
        Opt::value("b", "brokerAddr", "Broker address").one_of_group(),
        Opt::value("c", "clusterName", "which cluster").one_of_group(),
        super::JSON,
    ],
    action: Action::of(&[request::GET_BROKER_RUNTIME_INFO], &async |context, given| {
        let page = async |server: &Server| {
            let address = &server.address;
            let status = context.admin.broker_runtime_info(address).await?;
            let start = if given.has("b") { String::new() } else { format!("{address:<24} ") };
            let lines = status.iter().map(|(key, value)| format!("{start}{key:<32}: {value}\n")).collect();
            Ok(Page::of(lines, &json!({ "address": address, "status": status })))
        };
        Servers::Replicas.find(context, given).await?.show(context, page).await
    }),
};

pub(super) const HA_STATUS: Command = Command {
    name: "haStatus",
    about: "Fetch ha runtime status data.",
    options: &[
        Opt::value("c", "clusterName", "which cluster"),
        Opt::value("b", "brokerAddr", "which broker to fetch"),
        Opt::value("i", "interval", "the interval(second) of get info"),
        super::JSON,
    ],
    action: Action::of(&[request::GET_BROKER_HA_STATUS], &async |context, given| {
        let page = async |server: &Server| {
            let status = context.admin.ha_status(&server.address).await?;
            Ok(replication(&server.address, &status, &TimeZone::system()))
        };
        Servers::Masters.find(context, given).await?.show(context, page).await
    }),
};

pub(super) const EPOCH: Command = Command {
    name: "getBrokerEpoch",
    about: "Fetch broker epoch entries.",
    options: &[
        Opt::value("c", "clusterName", "which cluster").one_of_group(),
        Opt::value("b", "brokerName", "which broker to fetch").one_of_group(),
        Opt::value("i", "interval", "the interval(second) of get info"),
        super::JSON,
    ],
    action: Action::of(&[request::GET_BROKER_EPOCH_CACHE], &epochs),
};

pub(super) const CONSUMERS: Command = Command {
    name: "brokerConsumeStats",
    about: "Fetch broker consume stats data.",
    options: &[
        Opt::value("b", "brokerAddr", "Broker address").required(),
        Opt::value("t", "timeoutMillis", "request timeout Millis"),
        Opt::value("l", "level", "threshold of print diff"),
        Opt::boolean("o", "order", "order topic"),
        super::JSON_BESIDE_O,
    ],
    action: Action::of(&[request::GET_BROKER_CONSUME_STATS], &consumers),
};

pub(super) const RESET_FLUSH_OFFSET: Command = Command {
    name: "resetMasterFlushOffset",
    about: "Reset master flush offset in slave.",
    options: &[
        Opt::value("b", "brokerAddr", "which broker to reset"),
        Opt::value("o", "offset", "the offset to reset at"),
    ],
    action: Action::Change(Change {
        on: Servers::Replicas,
        code: request::RESET_MASTER_FLUSH_OFFSET,
        request: |given| {
            given.needed("b")?;
            given.needed("o")?;
            let master_flush_offset = given.parse("o", "an offset")?.unwrap_or_default();
            Ok(fields().with_header(&ResetMasterFlushOffsetRequest { master_flush_offset }))
        },
        done: |given, _| format!("reset master flush offset to {} success\n", given.required("o")),
        summary: |_, _| String::new(),
    }),
};

pub(super) const CLEAN_QUEUES: Command = Command {
    name: "cleanExpiredCQ",
    about: "Clean expired ConsumeQueue on broker.",
    options: &[Opt::value("b", "brokerAddr", "Broker address"), Opt::value("c", "cluster", "clustername")],
    action: clean(request::CLEAN_EXPIRED_CONSUMEQUEUE),
};

pub(super) const CLEAN_LOG: Command = Command {
    name: "deleteExpiredCommitLog",
    about: "Delete expired CommitLog files.",
    options: &[Opt::value("b", "brokerAddr", "Broker address"), Opt::value("c", "cluster", "clustername")],
    action: clean(request::DELETE_EXPIRED_COMMITLOG),
};

pub(super) const CLEAN_TOPICS: Command = Command {
    name: "cleanUnusedTopic",
    about: "Clean unused topic on broker.",
    options: &[Opt::value("b", "brokerAddr", "Broker address"), Opt::value("c", "cluster", "cluster name")],
    action: clean(request::CLEAN_UNUSED_TOPIC),
};

const fn clean(code: i32) -> Action {
    Action::Change(Change {
        on: Servers::AllReplicas,
        code,
        request: |_| Ok(fields()),
        done: |_, _| String::new(),
        summary: |_, _| "success\n".to_owned(),
    })
}

const REPLICATION: Layout = Layout {
    titles: &["#SlaveAddr", "#SlaveAckOffset", "#Diff", "#TransferSpeed(KB/s)", "#Status", "#TransferFromWhere"],
    header: "%-32s  %-16s %16s %16s %16s %16s",
    row: "%-32s  %-16s %16s %16.2f %16s %16s",
};

/// Shows a master's slaves, or a slave's connection to its master.
fn replication(address: &str, status: &HaRuntimeInfo, zone: &TimeZone) -> Page {
    let speed = |bytes: i64| bytes as f64 / 1024.0;
    if !status.master {
        let HaClientRuntimeInfo { master_addr, max_offset, master_flush_offset, .. } = &status.ha_client_runtime_info;
        let it = &status.ha_client_runtime_info;
        let text = format!(
            "\n#MasterAddr\t{}\n#CommitLogMaxOffset\t{max_offset}\n#TransferSpeed(KB/s)\t{:.2}\n#LastReadTime\t{}\n\
             #LastWriteTime\t{}\n#MasterFlushOffset\t{master_flush_offset}\n",
            master_addr.as_deref().unwrap_or("null"),
            speed(it.transferred_byte_in_second),
            instant(it.last_read_timestamp, zone),
            instant(it.last_write_timestamp, zone)
        );
        // RocketMQ's tool has no such line.
        let text = text + &it.baton_trouble.as_ref().map_or(String::new(), |it| format!("#Trouble\t{it}\n"));
        return Page::of(text, &json!({ "address": address, "status": status }));
    }
    let title = format!(
        "\n#MasterAddr\t{address}\n#MasterCommitLogMaxOffset\t{}\n#SlaveNum\t{}\n#InSyncSlaveNum\t{}\n",
        status.master_commit_log_max_offset,
        status.ha_connection_info.len(),
        status.in_sync_slave_nums
    );
    let rows = status.ha_connection_info.iter().map(|it| {
        let state = if it.in_sync { "OK" } else { "Fall Behind" };
        let speed = speed(it.transferred_byte_in_second);
        cells![it.addr, it.slave_ack_offset, it.diff, speed, state, it.transfer_from_where]
    });
    // RocketMQ's tool has no such lines.
    let catching_up = status.ha_connection_info.iter().filter_map(|it| {
        let (missing, left) = (it.diff as f64 / f64::from(1 << 20), it.baton_seconds_left?);
        Some(format!("{} catches up: {missing:.0} MiB and about {left} s left\n", it.addr))
    });
    let text = title + &REPLICATION.page(rows).text + &catching_up.collect::<String>();
    Page::of(text, &json!({ "address": address, "status": status }))
}

/// Here `-b` is the name of a broker set.
async fn epochs(context: &Context, given: &Given) -> anyhow::Result<()> {
    let info = context.admin.cluster_info().await?;
    let sets = match given.get("b") {
        Some(name) => {
            let set = info.broker_addr_table.get(name);
            vec![set.with_context(|| format!("the nameserver knows no broker set {name}; see `mqadmin clusterList`"))?]
        }
        None => sets_of(&info, given.required("c"))?,
    };
    let mut outcome = Outcome::default();
    for server in Found::of(sets, Replicas::All).servers {
        if let Some(epochs) = &outcome.add(&server.address, context.admin.broker_epoch(&server.address).await) {
            context.show(Page::of(broker_epoch::text(&server.address, epochs), epochs))?;
        }
    }
    outcome.result()
}

const CONSUMPTION: Layout = Layout::new(
    &["#Topic", "#Group", "#Broker Name", "#QID", "#Broker Offset", "#Consumer Offset", "#Diff", "#LastTime"],
    "%-64.64s  %-64s  %-32.32s  %-4s  %-20s  %-20s  %-20s  %s",
);

async fn consumers(context: &Context, given: &Given) -> anyhow::Result<()> {
    // A broker with many groups needs more time than other requests have.
    let timeout = Duration::from_millis(given.parse("t", "milliseconds")?.unwrap_or(50_000));
    let least = given.parse("l", "a number of messages")?.unwrap_or(0);
    let header = GetConsumeStatsInBrokerRequest { is_order: Some(given.is_true("o")) };
    let request = Frame::request(request::GET_BROKER_CONSUME_STATS).with_header(&header);
    let all: ConsumeStatsList = context.admin.with_timeout(timeout).body(given.required("b"), request).await?;
    let rows = consumption(&all, least, &TimeZone::system());
    context.show(CONSUMPTION.page(rows).and(format!("\nDiff Total: {}\n", all.total_diff).into()))
}

/// Returns the queues with at least so many messages to consume. As in RocketMQ, queues that were never consumed are
/// left out.
fn consumption(all: &ConsumeStatsList, least: i64, zone: &TimeZone) -> Vec<Vec<Value>> {
    let mut rows = Vec::new();
    for (group, topics) in all.consume_stats_list.iter().flatten() {
        for (queue, at) in topics.iter().flat_map(|it| sorted(&it.offset_table)) {
            let diff = at.lag();
            if diff >= least && at.last_timestamp > 0 {
                let (name, id, time) = (&queue.broker_name, queue.queue_id, seconds(at.last_timestamp, zone));
                rows.push(cells![queue.topic, group, name, id, at.broker_offset, at.consumer_offset, diff, time]);
            }
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::body::HaConnectionRuntimeInfo;

    #[test]
    fn replication_is_shown_from_either_side() {
        let slave = HaConnectionRuntimeInfo {
            addr: "10.0.0.2:4711".into(),
            diff: 5 << 20,
            slave_ack_offset: 95,
            transferred_byte_in_second: 1536,
            baton_seconds_left: Some(3495),
            ..Default::default()
        };
        let master = HaRuntimeInfo {
            ha_connection_info: vec![slave],
            master: true,
            master_commit_log_max_offset: 100,
            ..Default::default()
        };
        let at = HaClientRuntimeInfo {
            master_addr: Some("10.0.0.1:10912".into()),
            max_offset: 95,
            last_read_timestamp: 1_700_000_000_007,
            ..Default::default()
        };
        let slave = HaRuntimeInfo { ha_client_runtime_info: at, ..Default::default() };
        let text = |status| replication("10.0.0.1:10911", status, &TimeZone::UTC).text;
        expect![[r"

            #MasterAddr	10.0.0.1:10911
            #MasterCommitLogMaxOffset	100
            #SlaveNum	1
            #InSyncSlaveNum	0
            #SlaveAddr                        #SlaveAckOffset             #Diff #TransferSpeed(KB/s)          #Status #TransferFromWhere
            10.0.0.2:4711                     95                        5242880             1.50      Fall Behind                0
            10.0.0.2:4711 catches up: 5 MiB and about 3495 s left

            #MasterAddr	10.0.0.1:10912
            #CommitLogMaxOffset	95
            #TransferSpeed(KB/s)	0.00
            #LastReadTime	2023-11-14 22:13:20,007
            #LastWriteTime	
            #MasterFlushOffset	0
        "]]
        .assert_eq(&(text(&master) + &text(&slave)));
    }
}
