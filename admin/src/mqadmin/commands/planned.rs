//! `switchover`, `drain`, `undrain`, `freeze`, `thaw`, `pause` and `resume`: planned changes of master (S10). Only
//! Baton has these commands.

use super::super::command::{Action, Command};
use super::super::options::{Given, Opt, UsageError, refused};
use super::super::{Context, print};
use super::CONTROLLER;
use anyhow::ensure;
use proto::code::request;
use proto::header::{DrainRequest, PauseRequest, SwitchoverRequest, SwitchoverResponse};
use std::time::Duration;

pub(super) const SWITCHOVER: Command = Command {
    name: "switchover",
    about: "Move mastership to another replica without losing anything (Baton).",
    options: &[
        CONTROLLER,
        SET,
        Opt::value("i", "brokerId", "the replica that is to be master; without it the best of the SyncStateSet"),
        Opt::flag("d", "dry-run", "only say who would be master, how far behind it is, and what the risk is"),
        Opt::value("f", "freeze", "keep mastership from returning to the old master for so long, e.g. 10m"),
    ],
    action: Action::of(&[request::BATON_SWITCHOVER], &switchover),
};

pub(super) const DRAIN: Command = Command {
    name: "drain",
    about: "Keep mastership away from a host or a replica that is to be worked on (Baton).",
    options: &TARGET,
    action: Action::of(&[request::BATON_DRAIN], &async |context, given| {
        drain(context, given, Candidacy::Avoided).await
    }),
};

pub(super) const UNDRAIN: Command = Command {
    name: "undrain",
    about: "Let a drained host or replica be master again (Baton).",
    options: &TARGET,
    action: Action::of(&[request::BATON_DRAIN], &async |context, given| {
        drain(context, given, Candidacy::Allowed).await
    }),
};

const TARGET: [Opt; 4] = [
    CONTROLLER,
    Opt::value("s", "host", "an address host:port, or a host with all its replicas"),
    Opt::value("b", "brokerName", "the broker set, with -i"),
    Opt::value("i", "broker", "the id of a replica, with -b"),
];

pub(super) const FREEZE: Command = Command {
    name: "freeze",
    about: "Keep mastership from moving to a replica for a while (Baton).",
    options: &[CONTROLLER, SET, REPLICA_ID, Opt::value("f", "for", "how long, e.g. 90s, 10m, 2h").required()],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| {
        freeze(context, given, duration(given.required("f"))?).await
    }),
};

pub(super) const THAW: Command = Command {
    name: "thaw",
    about: "End the freeze of a replica early (Baton).",
    options: &[CONTROLLER, SET, REPLICA_ID],
    action: Action::of(&[request::BATON_CONTROLLERS], &async |context, given| {
        freeze(context, given, Duration::ZERO).await
    }),
};

const SET: Opt = Opt::value("b", "brokerName", "the broker set").required();
const REPLICA_ID: Opt = Opt::value("i", "broker", "the id of the replica").required();

pub(super) const PAUSE: Command = Command {
    name: "pause",
    about: "Stop automatic elections for a while; switchover and electMaster still work (Baton).",
    options: &[
        CONTROLLER,
        Opt::value("b", "brokerName", "the broker set; without it every set there is"),
        Opt::value("f", "for", "how long, e.g. 90s, 10m, 2h").required(),
    ],
    action: Action::of(&[request::BATON_PAUSE], &pause),
};

pub(super) const RESUME: Command = Command {
    name: "resume",
    about: "Let automatic elections go on (Baton).",
    options: &[CONTROLLER, Opt::value("b", "brokerName", "the broker set; without it every set there is")],
    action: Action::of(&[request::BATON_PAUSE], &async |context, given| paused(context, given, 0).await),
};

async fn switchover(context: &Context, given: &Given) -> anyhow::Result<()> {
    let broker_set = given.required("b");
    let dry_run = given.has("d");
    let freeze = given.get("f").map(duration).transpose()?;
    let what = SwitchoverRequest {
        broker_name: broker_set.to_owned(),
        broker_id: given.parse("i", super::REPLICA)?,
        master_broker_id: None,
        dry_run: Some(dry_run),
    };
    let leader = context.admin.controller_leader(given.required("a")).await?;
    let answer = match freeze {
        Some(time) => step_down(context, &leader, &what, time).await?,
        None => context.admin.switchover(&leader, &what).await?,
    };
    if !dry_run && answer.lacks_files == Some(true) {
        crate::mqadmin::note(LACKS_FILES);
    }
    print(&if dry_run { dry_run_text(broker_set, &answer) } else { switched_text(broker_set, &answer) })?;
    let Some(time) = freeze.filter(|_| !dry_run) else { return Ok(()) };
    print(&format!("replica {} of {broker_set}: frozen for {} s\n", answer.old_master_broker_id, time.as_secs()))
}

async fn step_down(
    context: &Context,
    leader: &str,
    what: &SwitchoverRequest,
    freeze: Duration,
) -> anyhow::Result<SwitchoverResponse> {
    let request = proto::remoting::Frame::request(request::BATON_SWITCHOVER).with_header(what);
    Ok(context.admin.succeed(leader, request.with_ext("forMills", freeze.as_millis())).await?.header()?)
}

async fn freeze(context: &Context, given: &Given, time: Duration) -> anyhow::Result<()> {
    let id: proto::BrokerId = given.parse("i", super::REPLICA)?.unwrap_or_default();
    let request = proto::remoting::Frame::request(request::BATON_CONTROLLERS)
        .with_ext("action", "freeze")
        .with_ext("brokerName", given.required("b"))
        .with_ext("brokerId", id)
        .with_ext("forMills", time.as_millis());
    let leader = context.admin.controller_leader(given.required("a")).await?;
    print(&String::from_utf8_lossy(&context.admin.succeed(&leader, request).await?.body))
}

/// Whether a replica may be master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Candidacy {
    Allowed,
    Avoided,
}

async fn drain(context: &Context, given: &Given, candidacy: Candidacy) -> anyhow::Result<()> {
    let what = DrainRequest {
        host: given.get("s").map(str::to_owned),
        broker_name: given.get("b").map(str::to_owned),
        broker_id: given.parse("i", super::REPLICA)?,
        drain: candidacy == Candidacy::Avoided,
    };
    let is_clear = what.host.is_some() != (what.broker_name.is_some() && what.broker_id.is_some());
    ensure!(is_clear, refused("say what: --host ADDRESS, or -b BROKER_SET and --broker ID"));
    let leader = context.admin.controller_leader(given.required("a")).await?;
    print(&context.admin.drain(&leader, &what).await?)
}

async fn pause(context: &Context, given: &Given) -> anyhow::Result<()> {
    let pause = duration(given.required("f"))?;
    paused(context, given, pause.as_millis() as i64).await
}

async fn paused(context: &Context, given: &Given, for_mills: i64) -> anyhow::Result<()> {
    let what = PauseRequest { broker_name: given.get("b").map(str::to_owned), for_mills };
    let leader = context.admin.controller_leader(given.required("a")).await?;
    print(&context.admin.pause_elections(&leader, &what).await?)
}

/// Reads a time such as `90s`, `10m` or `2h`.
fn duration(text: &str) -> Result<Duration, UsageError> {
    duration_in("f", text)
}

pub(super) fn duration_in(option: &'static str, text: &str) -> Result<Duration, UsageError> {
    let allowed = Duration::from_secs(1)..=Duration::from_hours(30 * 24);
    let want = "a number with s, m or h, e.g. 10m; at most 30 days (720h)";
    let ill_typed = || UsageError::IllTyped { option, value: text.to_owned(), want };
    humantime::parse_duration(text).ok().filter(|time| allowed.contains(time)).ok_or_else(ill_typed)
}

const LACKS_FILES: &str = "the successor lacks the oldest log files: consumers skip their messages while it is master";

pub(crate) fn risk(response: &SwitchoverResponse) -> String {
    if response.lacks_files == Some(true) {
        LACKS_FILES.to_owned()
    } else if response.in_sync_others < response.min_in_sync_replicas.max(1) {
        format!(
            "{} other member(s), minInSyncReplicas is {}: writes stop if the present master goes away afterwards",
            response.in_sync_others, response.min_in_sync_replicas
        )
    } else if response.in_sync_others == 1 {
        "no third copy: while one of the two is away there is a single one".to_owned()
    } else {
        "none known".to_owned()
    }
}

fn dry_run_text(broker_set: &str, response: &SwitchoverResponse) -> String {
    let risk = risk(response);
    format!(
        "{broker_set}: would make {} at {} the master in place of {} (dry run: nothing was changed)\n\
         lag: {} bytes by the last heartbeats\nrisk: {risk}\n",
        response.master_broker_id, response.master_address, response.old_master_broker_id, response.lag
    )
}

fn switched_text(broker_set: &str, response: &SwitchoverResponse) -> String {
    format!(
        "{broker_set}: {} at {} is the master in place of {}, epoch {} from offset {}\n\
         drained in {} ms, elected in {} ms\n",
        response.master_broker_id,
        response.master_address,
        response.old_master_broker_id,
        response.master_epoch,
        response.end_offset.unwrap_or_default(),
        response.drain_mills.unwrap_or_default(),
        response.elect_mills.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use proto::{BrokerId, Epoch};

    fn answer(in_sync_others: i32) -> SwitchoverResponse {
        SwitchoverResponse {
            old_master_broker_id: BrokerId(1),
            master_broker_id: BrokerId(2),
            master_address: "127.0.0.1:10921".into(),
            master_epoch: Epoch(4),
            lag: 312,
            lacks_files: None,
            in_sync_others,
            min_in_sync_replicas: 2,
            end_offset: Some(9000),
            drain_mills: Some(3),
            elect_mills: Some(11),
        }
    }

    #[test]
    fn a_dry_run_names_candidate_lag_and_risk() {
        expect![[r"
            broker-a: would make 2 at 127.0.0.1:10921 the master in place of 1 (dry run: nothing was changed)
            lag: 312 bytes by the last heartbeats
            risk: none known
        "]]
        .assert_eq(&dry_run_text("broker-a", &answer(2)));
        let risk = dry_run_text("broker-a", &answer(1)).lines().last().unwrap_or_default().to_owned();
        expect![
            "risk: 1 other member(s), minInSyncReplicas is 2: writes stop if the present master goes away afterwards"
        ]
        .assert_eq(&risk);
    }

    #[test]
    fn a_switchover_tells_who_is_master_and_how_long_it_took() {
        expect![[r"
            broker-a: 2 at 127.0.0.1:10921 is the master in place of 1, epoch 4 from offset 9000
            drained in 3 ms, elected in 11 ms
        "]]
        .assert_eq(&switched_text("broker-a", &answer(2)));
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("10m").unwrap(), Duration::from_secs(600));
        for wrong in ["", "10", "m", "0s", "721h", "31d", "-1s", "é"] {
            let error = format!("{:#}", duration(wrong).unwrap_err());
            assert!(error.starts_with(&format!("option -f is `{wrong}`: want a number with s, m or h")), "{error}");
        }
    }
}
