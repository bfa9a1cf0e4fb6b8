//! `consumerProgress`: the offsets of a group in each queue, or one line for each group.

use super::consumer_connection::version;
use super::sorted;
use super::survey::cell;
use crate::mqadmin::java_text::seconds;
use crate::mqadmin::table::{Layout, Page, cells};
use client::MessageQueue;
use jiff::tz::TimeZone;
use proto::body::{ConsumeStats, ConsumerConnection};
use std::collections::BTreeMap;

const QUEUES: Layout = Layout {
    titles: &[
        "#Topic",
        "#Broker Name",
        "#QID",
        "#Broker Offset",
        "#Consumer Offset",
        "#Diff",
        "#Inflight",
        "#LastTime",
    ],
    header: "%-64s  %-32s  %-4s  %-20s  %-20s  %-20s %-20s%s",
    row: "%-64.64s  %-32.32s  %-4s  %-20s  %-20s  %-20s %-20s %s",
};

/// With `-s true`.
const QUEUES_WITH_READERS: Layout = Layout {
    titles: &[
        "#Topic",
        "#Broker Name",
        "#QID",
        "#Broker Offset",
        "#Consumer Offset",
        "#Client IP",
        "#Diff",
        "#Inflight",
        "#LastTime",
    ],
    header: "%-64s  %-32s  %-4s  %-20s  %-20s  %-20s %-20s %-20s%s",
    row: "%-64.64s  %-32.32s  %-4s  %-20s  %-20s  %-20s %-20s %-20s %s",
};

/// The list of all groups.
pub const GROUPS: Layout = Layout::new(
    &["#Group", "#Count", "#Version", "#Type", "#Model", "#TPS", "#Diff Total"],
    "%-64.64s  %-6s  %-24s %-5s  %-14s  %-7s  %s",
);

/// `readers` (`-s true`) adds a column with the client that reads each queue.
pub fn of_group(stats: &ConsumeStats, readers: Option<&BTreeMap<MessageQueue, String>>, zone: &TimeZone) -> Page {
    let (mut lag, mut in_flight) = (0, 0);
    let mut rows = Vec::new();
    for (queue, at) in sorted(&stats.offset_table) {
        let diff = at.lag();
        let pulled = at.in_flight();
        lag += diff;
        in_flight += pulled;
        let mut row = cells![queue.topic, queue.broker_name, queue.queue_id, at.broker_offset, at.consumer_offset];
        row.extend(readers.map(|it| it.get(queue).map_or("N/A", String::as_str).into()));
        row.extend(cells![diff, pulled, seconds(at.last_timestamp, zone)]);
        rows.push(row);
    }
    let layout = if readers.is_some() { QUEUES_WITH_READERS } else { QUEUES };
    let totals = format!(
        "\nConsume TPS: {:.2}\nConsume Diff Total: {lag}\nConsume Inflight Total: {in_flight}\n",
        stats.consume_tps
    );
    layout.page(rows).and(totals.into())
}

/// One line in the list of all groups. `None` is not known, and leaves its cells empty.
pub fn group(group: &str, stats: Option<&ConsumeStats>, connection: Option<&ConsumerConnection>) -> Page {
    let (tps, lag) = (cell(stats.map(|it| it.consume_tps as i64)), cell(stats.map(lag)));
    let Some(connection) = connection else { return GROUPS.row(cells![group, "", "", "", "", tps, lag]) };
    if connection.connection_set.is_empty() {
        return GROUPS.row(cells![group, 0, "OFFLINE", "", "", tps, lag]);
    }
    let pulls = connection.consume_type.as_deref() == Some("CONSUME_ACTIVELY");
    let oldest = connection.connection_set.iter().map(|it| it.version).min().unwrap_or_default();
    let (kind, model) = match pulls {
        true => ("PULL", ""),
        false => ("PUSH", connection.message_model.as_deref().unwrap_or_default()),
    };
    GROUPS.row(cells![group, connection.connection_set.len(), version(oldest), kind, model, tps, lag])
}

/// How many messages the group has still to consume.
pub fn lag(stats: &ConsumeStats) -> i64 {
    stats.offset_table.iter().map(|(_, it)| it.lag()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::body::{ClientConnectionInfo, OffsetWrapper};

    fn queue(queue_id: i32) -> MessageQueue {
        MessageQueue { broker_name: "broker-a".into(), queue_id, topic: "orders".into() }
    }

    fn stats() -> ConsumeStats {
        let at = |broker_offset, consumer_offset, last_timestamp| OffsetWrapper {
            broker_offset,
            consumer_offset,
            last_timestamp,
            pull_offset: consumer_offset + 1,
        };
        ConsumeStats {
            consume_tps: 1.5,
            offset_table: vec![(queue(1), at(9, 0, 0)), (queue(0), at(12, 5, 1_700_000_000_007))],
        }
    }

    #[test]
    fn queues_are_sorted_and_summed() {
        expect![[r"
            #Topic                                                            #Broker Name                      #QID  #Broker Offset        #Consumer Offset      #Diff                #Inflight           #LastTime
            orders                                                            broker-a                          0     12                    5                     7                    1                    2023-11-14 22:13:20
            orders                                                            broker-a                          1     9                     0                     9                    1                    N/A

            Consume TPS: 1.50
            Consume Diff Total: 16
            Consume Inflight Total: 2
        "]]
        .assert_eq(&of_group(&stats(), None, &TimeZone::UTC).text);
    }

    #[test]
    fn a_column_shows_who_has_a_queue() {
        let readers = BTreeMap::from([(queue(0), "10.0.0.7".to_owned())]);
        let text = of_group(&stats(), Some(&readers), &TimeZone::UTC).text;
        let column = text.find("#Client IP").expect("the column");
        let cells: Vec<&str> = text.lines().skip(1).take(2).map(|it| it[column..column + 20].trim()).collect();
        assert_eq!(cells, ["10.0.0.7", "N/A"]);
    }

    #[test]
    fn a_group_is_a_line() {
        let client = |version| ClientConnectionInfo { version, ..Default::default() };
        let online = ConsumerConnection {
            connection_set: vec![client(513), client(401)],
            consume_type: Some("CONSUME_PASSIVELY".into()),
            message_model: Some("CLUSTERING".into()),
            ..Default::default()
        };
        let offline = group("b", Some(&ConsumeStats::default()), Some(&ConsumerConnection::default()));
        let lines = GROUPS.header().and(group("a", Some(&stats()), Some(&online))).and(offline);
        assert_eq!(group("unknown", None, None).text.trim(), "unknown");
        expect![[r"
            #Group                                                            #Count  #Version                 #Type  #Model          #TPS     #Diff Total
            a                                                                 2       V4_9_4                   PUSH   CLUSTERING      1        16
            b                                                                 0       OFFLINE                                         0        0
        "]]
        .assert_eq(&lines.text);
    }
}
