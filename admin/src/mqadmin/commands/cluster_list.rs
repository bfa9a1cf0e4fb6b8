//! `clusterList`: every broker with its load.

use proto::BrokerId;
use proto::body::{BrokerData, ClusterInfo};
use serde::Serialize;
use std::collections::BTreeMap;

/// A broker's answer to GET_BROKER_RUNTIME_INFO (28), or `None` if it did not answer.
pub type RuntimeInfo = Option<BTreeMap<String, String>>;

/// One line of the table: a broker address of a cluster.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub cluster: String,
    #[serde(rename = "brokerName")]
    pub broker_set: String,
    #[serde(rename = "brokerId")]
    pub id: BrokerId,
    pub address: String,
    pub runtime: RuntimeInfo,
}

/// Returns the rows without runtime information, ordered by cluster, set and replica id.
pub fn rows(info: &ClusterInfo, cluster: Option<&str>) -> Vec<Row> {
    let mut rows = Vec::new();
    let wanted = |name: &str| cluster.is_none_or(|it| it == name);
    for (name, sets) in info.cluster_addr_table.iter().filter(|(name, _)| wanted(name)) {
        for data in sets.iter().filter_map(|set| info.broker_addr_table.get(set)) {
            rows.extend(replicas(name, data));
        }
    }
    rows
}

fn replicas<'a>(cluster: &'a str, data: &'a BrokerData) -> impl Iterator<Item = Row> + 'a {
    data.broker_addrs.iter().map(move |(id, address)| Row {
        cluster: cluster.to_owned(),
        broker_set: data.broker_name.clone(),
        id: *id,
        address: address.clone(),
        runtime: None,
    })
}

/// Returns the plain table. `now` is the wall clock in milliseconds since 1970. The age of the oldest message is
/// computed from it.
pub fn table(rows: &[Row], now: i64) -> String {
    let mut out = format!(
        "{:<22}  {:<22}  {:<4}  {:<22} {:<16}  {:>16}  {:>30}  {:<22}  {:<11}  {:<12}  {:<8}  {:<10}\n",
        "#Cluster Name",
        "#Broker Name",
        "#BID",
        "#Addr",
        "#Version",
        "#InTPS(LOAD)",
        "#OutTPS(LOAD)",
        "#Timer(Progress)",
        "#PCWait(ms)",
        "#Hour",
        "#SPACE",
        "#ACTIVATED"
    );
    for row in rows {
        out += &line(row, now);
    }
    out
}

fn line(row: &Row, now: i64) -> String {
    let cells = Cells { table: row.runtime.as_ref() };
    // A store without messages reports 0 or less, and has no age. RocketMQ shows the hours since 1970.
    let oldest: Option<i64> = cells.number("earliestMessageTimeStamp").filter(|it| *it > 0);
    let hours = oldest.map_or(0.0, |it| (now - it) as f64 / 3_600_000.0);
    format!(
        "{:<22}  {:<22}  {:<4}  {:<22} {:<16}  {:>16}  {:>30}  {:<22}  {:>11}  {:<12}  {:<8}  {:>10}\n",
        row.cluster,
        row.broker_set,
        row.id,
        row.address,
        cells.text("brokerVersionDesc"),
        cells.in_tps(),
        cells.out_tps(),
        cells.timer(),
        cells.text("pageCacheLockTimeMills"),
        format!("{hours:.2}"),
        format!("{:.4}", cells.number("commitLogDiskRatio").unwrap_or(0.0f64)),
        cells.text("brokerActive").eq_ignore_ascii_case("true"),
    )
}

/// Takes cells from a broker's answer. For a broker that did not answer they are empty or zero.
struct Cells<'a> {
    table: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Cells<'a> {
    fn get(&self, key: &str) -> Option<&'a str> {
        self.table?.get(key).map(String::as_str)
    }

    /// A broker that has not answered has empty cells. `missing` stands for a figure that its answer lacks.
    fn text_or(&self, key: &str, missing: &'a str) -> &'a str {
        self.table.map_or("", |_| self.get(key).unwrap_or(missing))
    }

    /// Returns `null` for a key that the answer lacks, as Java does.
    fn text(&self, key: &str) -> &'a str {
        self.text_or(key, "null")
    }

    fn number<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.get(key)?.trim().parse().ok()
    }

    /// Returns the first of three figures, which is that of the last ten seconds.
    fn first_of(&self, key: &str) -> f64 {
        self.get(key).and_then(|it| it.split(' ').next()?.parse().ok()).unwrap_or(0.0)
    }

    fn in_tps(&self) -> String {
        let (size, wait) = (self.text("sendThreadPoolQueueSize"), self.text("sendThreadPoolQueueHeadWaitTimeMills"));
        format!("{:>9.2}({size},{wait}ms)", self.first_of("putTps"))
    }

    fn out_tps(&self) -> String {
        let (size, wait) = (self.text("pullThreadPoolQueueSize"), self.text("pullThreadPoolQueueHeadWaitTimeMills"));
        // Old brokers do not have these keys.
        let (ack_size, ack_wait) =
            (self.text_or("ackThreadPoolQueueSize", "N"), self.text_or("ackThreadPoolQueueHeadWaitTimeMills", "N"));
        format!("{:>9.2}({size},{wait}ms|{ack_size},{ack_wait}ms)", self.first_of("getTransferredTps"))
    }

    /// As in Java, a missing figure and all those after it are zero.
    fn timer(&self) -> String {
        let read: Option<i64> = self.number("timerReadBehind");
        let offset: Option<i64> = read.and_then(|_| self.number("timerOffsetBehind"));
        let congested: Option<i64> = offset.and_then(|_| self.number("timerCongestNum"));
        let enqueue: Option<f32> = congested.and_then(|_| self.number("timerEnqueueTps"));
        let dequeue: Option<f32> = enqueue.and_then(|_| self.number("timerDequeueTps"));
        format!(
            "{}-{}({:.1}w, {:.1}, {:.1})",
            read.unwrap_or(0),
            offset.unwrap_or(0),
            congested.unwrap_or(0) as f32 / 10_000.0,
            enqueue.unwrap_or(0.0),
            dequeue.unwrap_or(0.0)
        )
    }
}

/// Returns the table of `-m`: the message counts of yesterday and today.
pub fn totals_table(rows: &[Row]) -> String {
    let mut out = format!(
        "{:<16}  {:<32} {:>14} {:>14} {:>14} {:>14}\n",
        "#Cluster Name", "#Broker Name", "#InTotalYest", "#OutTotalYest", "#InTotalToday", "#OutTotalToday"
    );
    for row in rows {
        let cells = Cells { table: row.runtime.as_ref() };
        let total = |what: &str, when: &str| cells.number::<i64>(&format!("msg{what}Total{when}"));
        let difference = |what: &str, to: &str, from: &str| Some(total(what, to)? - total(what, from)?);
        let yesterday = |what| difference(what, "TodayMorning", "YesterdayMorning").unwrap_or(0);
        let today = |what| difference(what, "TodayNow", "TodayMorning").unwrap_or(0);
        out += &format!(
            "{:<16}  {:<32} {:>14} {:>14} {:>14} {:>14}\n",
            row.cluster,
            row.broker_set,
            yesterday("Put"),
            yesterday("Get"),
            today("Put"),
            today("Get")
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    fn info() -> ClusterInfo {
        let data = BrokerData {
            broker_addrs: BTreeMap::from([
                (BrokerId(0), "10.0.0.1:10911".into()),
                (BrokerId(2), "10.0.0.2:10911".into()),
            ]),
            broker_name: "broker-a".into(),
            cluster: "DefaultCluster".into(),
            ..BrokerData::default()
        };
        ClusterInfo {
            broker_addr_table: BTreeMap::from([("broker-a".into(), data)]),
            cluster_addr_table: BTreeMap::from([("DefaultCluster".into(), ["broker-a".into()].into())]),
        }
    }

    fn runtime(pairs: &[(&str, &str)]) -> RuntimeInfo {
        Some(pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect())
    }

    #[test]
    fn the_table_is_rocketmqs() {
        let mut rows = rows(&info(), None);
        rows[0].runtime = runtime(&[
            ("brokerActive", "true"),
            ("brokerVersionDesc", "V5_3_3"),
            ("putTps", "0.00 0.00 0.00"),
            ("getTransferredTps", "0.00 0.00 0.00"),
            ("sendThreadPoolQueueSize", "0"),
            ("sendThreadPoolQueueHeadWaitTimeMills", "0"),
            ("pullThreadPoolQueueSize", "0"),
            ("pullThreadPoolQueueHeadWaitTimeMills", "0"),
            ("ackThreadPoolQueueSize", "0"),
            ("ackThreadPoolQueueHeadWaitTimeMills", "0"),
            ("pageCacheLockTimeMills", "0"),
            ("earliestMessageTimeStamp", "1000"),
            ("commitLogDiskRatio", "0.25"),
        ]);
        expect![[r"
            #Cluster Name           #Broker Name            #BID  #Addr                  #Version              #InTPS(LOAD)                   #OutTPS(LOAD)  #Timer(Progress)        #PCWait(ms)  #Hour         #SPACE    #ACTIVATED
            DefaultCluster          broker-a                0     10.0.0.1:10911         V5_3_3                 0.00(0,0ms)               0.00(0,0ms|0,0ms)  0-0(0.0w, 0.0, 0.0)               0  12.34         0.2500          true
            DefaultCluster          broker-a                2     10.0.0.2:10911                                  0.00(,ms)                   0.00(,ms|,ms)  0-0(0.0w, 0.0, 0.0)                  0.00          0.0000         false
        "]]
        .assert_eq(&table(&rows, 1000 + 44_424_000));
    }

    #[test]
    fn totals_are_differences() {
        let mut rows = rows(&info(), Some("DefaultCluster"));
        rows[0].runtime = runtime(&[
            ("msgPutTotalYesterdayMorning", "10"),
            ("msgPutTotalTodayMorning", "30"),
            ("msgPutTotalTodayNow", "35"),
            ("msgGetTotalYesterdayMorning", "0"),
            ("msgGetTotalTodayMorning", "7"),
            ("msgGetTotalTodayNow", "8"),
        ]);
        expect![[r"
            #Cluster Name     #Broker Name                       #InTotalYest  #OutTotalYest  #InTotalToday #OutTotalToday
            DefaultCluster    broker-a                                     20              7              5              1
            DefaultCluster    broker-a                                      0              0              0              0
        "]]
        .assert_eq(&totals_table(&rows));
    }

    #[test]
    fn another_cluster_is_left_out() {
        assert!(rows(&info(), Some("Other")).is_empty());
    }
}
