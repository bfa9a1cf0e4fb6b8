//! `history` and `explain`: what happened to a broker set, and why it has its present master. Only Baton has these
//! commands. Times are UTC.

use super::{CONTROLLER, stale};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, UsageError};
use crate::mqadmin::table::Page;
use futures_util::future::join_all;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::body::{HistoryLine, ReplicaIdentity};
use proto::code::request;
use proto::header::BatonHistoryRequest;
use std::time::Duration;

/// Longest wait for a replica. People run `explain` when replicas hang.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const HISTORY: Command = Command {
    name: "history",
    about: "Baton: what happened to a broker set: changes of master and of the SyncStateSet, and refusals.",
    options: &[
        CONTROLLER,
        Opt::value("b", "brokerName", "which broker set").required(),
        // `-n` is taken: it names the nameserver in every command.
        Opt::value("m", "most", "only the newest so many, 20 if not given"),
        stale::STALE,
        super::JSON,
    ],
    action: Action::of(&[request::BATON_HISTORY], &history),
};

pub(super) const EXPLAIN: Command = Command {
    name: "explain",
    about: "Baton: why a broker set has the master it has, or none.",
    options: &[
        CONTROLLER,
        Opt::value("b", "brokerName", "which broker set").required(),
        Opt::value("at", "at", "at this time (UTC) instead of now, as in '2026-11-21 12:03'"),
    ],
    action: Action::of(
        &[request::GET_BROKER_HA_STATUS, request::CONTROLLER_GET_SYNC_STATE_DATA, request::BATON_EXPLAIN],
        &explain,
    ),
};

async fn history(context: &Context, given: &Given) -> anyhow::Result<()> {
    // People try `-n 20`, which cannot be the address of a nameserver.
    let most = given.get("n").and_then(|it| it.parse().ok());
    let most = given.parse("m", "how many events")?.or(most);
    let lines = if given.has("s") {
        let header = BatonHistoryRequest { broker_name: given.required("b").to_owned(), most };
        let request = proto::remoting::Frame::request(request::BATON_HISTORY).with_header(&header);
        proto::json::from_slice(&stale::ask(context, given, request).await?.body)?
    } else {
        let leader = context.admin.controller_leader(given.required("a")).await?;
        context.admin.history(&leader, given.required("b"), most).await?
    };
    let data = lines.iter().filter_map(|it| serde_json::to_value(it).ok()).collect();
    context.show(Page { text: text(given.required("b"), &lines), data })
}

async fn explain(context: &Context, given: &Given) -> anyhow::Result<()> {
    let at = given.get("at").map(instant).transpose()?;
    let leader = context.admin.controller_leader(given.required("a")).await?;
    context.show(context.admin.explain(&leader, given.required("b"), at).await?)?;
    if at.is_some() {
        return Ok(());
    }
    context.show(troubles(context, &leader, given.required("b")).await?)
}

/// Asks the replicas outside the SyncStateSet why they copy nothing. The controllers do not know that.
async fn troubles(context: &Context, leader: &str, broker_set: &str) -> anyhow::Result<String> {
    let sets = context.admin.sync_state_data(leader, &[broker_set.to_owned()]).await?.replicas_info_table;
    let all = || sets.values().flat_map(|it| it.in_sync_replicas.iter().chain(&it.not_in_sync_replicas));
    let alive_at = |address: &str| all().find(|it| it.alive && it.broker_address == address).map(|it| it.broker_id);
    // A running replica with a failed disk does not count as alive, so all are asked.
    let outside = sets.values().flat_map(|it| &it.not_in_sync_replicas);
    let admin = context.admin.with_timeout(REPLICA_TIMEOUT);
    let ask = async |it: &ReplicaIdentity| {
        let (id, address) = (it.broker_id, &it.broker_address);
        if let Some(owner) = alive_at(address).filter(|_| !it.alive) {
            return format!(
                "Broker {id} has the address of broker {owner}, {address}. If it is a second process, give each its \
                 own `brokerIP1`. If broker {owner} has replaced it, remove it with `mqadmin removeBroker`.\n"
            );
        }
        match admin.ha_status(address).await.map(|it| it.ha_client_runtime_info.baton_trouble) {
            Ok(Some(trouble)) => format!("Broker {id} ({address}) says: {trouble}.\n"),
            Ok(None) => String::new(),
            Err(_) if !it.alive => String::new(),
            Err(e) => format!("Broker {id} ({address}) does not say whether it copies, so see its log: {e}\n"),
        }
    };
    Ok(join_all(outside.map(ask)).await.concat())
}

fn text(broker_set: &str, lines: &[HistoryLine]) -> String {
    if lines.is_empty() {
        return format!("nothing has happened to {broker_set} yet\n");
    }
    let line = |it: &HistoryLine| format!("{}  #{:<8} {}\n", utc(it.at_ms), it.index, it.text);
    format!("{:<23}  {:<9} event\n", "time (UTC)", "index") + &lines.iter().map(line).collect::<String>()
}

fn utc(millis: i64) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(at) => at.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
        Err(_) => millis.to_string(),
    }
}

/// Returns milliseconds since 1970. A time that names no zone is in UTC, as those that `history` prints.
fn instant(text: &str) -> Result<i64, UsageError> {
    let ill_typed = || UsageError::IllTyped { option: "at", value: text.to_owned(), want: crate::instant::FORMS };
    crate::instant::parse(text, &TimeZone::UTC).ok_or_else(ill_typed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn an_event_is_a_line() {
        let line = |index, at_ms, text: &str| HistoryLine { index, at_ms, text: text.into(), ..Default::default() };
        let lines =
            [line(7, 1_795_262_587_120, "master none -> 1, epoch 1"), line(1234567, 0, "election refused: why")];
        expect![[r"
            time (UTC)               index     event
            2026-11-21 12:03:07.120  #7        master none -> 1, epoch 1
            1970-01-01 00:00:00.000  #1234567  election refused: why
        "]]
        .assert_eq(&text("broker-a", &lines));
        assert_eq!(text("broker-a", &[]), "nothing has happened to broker-a yet\n");
    }

    #[test]
    fn a_time_may_be_written_as_people_write_it() {
        for text in [
            "2026-11-21 12:03:07.12",
            "2026-11-21T12:03:07.120",
            "2026-11-21T12:03:07.12Z",
            "2026-11-21 20:03:07.12+08:00",
            "2026-11-21#12:03:07:120",
            "1795262587120",
        ] {
            assert_eq!(instant(text).unwrap(), 1_795_262_587_120, "{text}");
        }
        assert_eq!(instant("2026-11-21 12:03").unwrap(), 1_795_262_580_000);
        let error = instant("noon").unwrap_err().to_string();
        assert!(error.starts_with("option -at is `noon`: want `now`, a time ago such as -1h"), "{error}");
    }
}
