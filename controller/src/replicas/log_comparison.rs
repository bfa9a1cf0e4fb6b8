//! What an election by the newest log waits for, and how snapshots store that.

use proto::BrokerId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogComparison {
    /// The last member of the SyncStateSet, if it has restarted and may have lost messages. Other replicas may have
    /// kept more. The next master is chosen by its log, and this replica has to take part.
    pub unclean_last: Option<BrokerId>,
    /// Whether that member certainly lacks messages. All other replicas then have to take part, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_all: bool,
    /// Whether that member has lost its tables. Otherwise it has the newest ones (S13).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_lacks_tables: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(default, alias = "is_forgotten")]
    in_sync_unknown: bool,
    #[serde(flatten)]
    comparison: LogComparison,
}

pub(super) fn serialize<S: Serializer>(comparison: &Option<LogComparison>, serializer: S) -> Result<S::Ok, S::Error> {
    Stored { in_sync_unknown: comparison.is_some(), comparison: comparison.unwrap_or_default() }.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<LogComparison>, D::Error> {
    Stored::deserialize(deserializer).map(|it| it.in_sync_unknown.then_some(it.comparison))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::BrokerSet;
    use proto::Epoch;

    #[test]
    fn a_snapshot_has_the_comparison_as_fields_of_its_set() {
        let last = LogComparison { unclean_last: Some(BrokerId(2)), awaits_all: true, last_lacks_tables: true };
        for (comparison, fields) in [
            (None, r#"false,"unclean_last":null"#),
            (Some(LogComparison::default()), r#"true,"unclean_last":null"#),
            (Some(last), r#"true,"unclean_last":2,"awaits_all":true,"last_lacks_tables":true"#),
        ] {
            let set = BrokerSet { comparison, automatic_elections: [(Epoch(1), 2)].into(), ..BrokerSet::default() };
            let json = serde_json::to_string(&set).expect("JSON");
            assert!(json.contains(&format!(r#"_epoch":0,"in_sync_unknown":{fields},"sync_state_set""#)), "{json}");
            for json in [json.replace("in_sync_unknown", "is_forgotten"), json] {
                assert_eq!(serde_json::from_str::<BrokerSet>(&json).expect("read"), set);
            }
        }
    }
}
