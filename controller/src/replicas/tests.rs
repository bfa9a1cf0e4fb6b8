//! Runs scripts of commands, and compares their outcomes and the state after each.

use super::explain::{self, HealthState, ReplicaHealth};
use super::*;
use proto::{BrokerId, Epoch};
use std::{collections::BTreeSet, error::Error, path::Path};

test_each_file::test_each_path! { in "./controller/src/replicas/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Machine::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

/// The state machine and a log index. The broker set is always `a`. Candidates are written
/// `id@epoch.max_offset[/<promised epoch>][p<priority>]`. A leading `maybe` means that the candidate may not become
/// master, a leading `far` that it is in another zone than the old master, and `damaged` that it has damage.
#[derive(Default)]
struct Machine {
    replicas: Replicas,
    index: u64,
}

#[derive(goldenscript::Command)]
enum Step {
    Apply {
        id: BrokerId,
        check_code: String,
        #[arg(key)]
        promised: Option<Epoch>,
    },
    Register {
        id: BrokerId,
        address: String,
        #[arg(key)]
        boot: Option<String>,
        #[arg(key)]
        unclean: Option<bool>,
        #[arg(key)]
        lost: Option<bool>,
        #[arg(key)]
        lost_tables: Option<bool>,
        /// The first process of its store.
        #[arg(key)]
        first: Option<String>,
        /// This process has got the id.
        #[arg(key)]
        new: Option<bool>,
        #[arg(key)]
        taken: Option<String>,
        #[arg(key)]
        newer: Option<bool>,
        #[arg(key)]
        promised: Option<Epoch>,
        #[arg(key)]
        withdrawn: Option<Epoch>,
    },
    /// The heartbeats show this epoch.
    Report {
        epoch: Epoch,
        #[arg(key)]
        master: Option<BrokerId>,
    },
    Elect {
        #[arg(optional)]
        alive: Vec<String>,
        #[arg(key)]
        by: Option<BrokerId>,
        #[arg(key)]
        designate: Option<bool>,
        #[arg(key)]
        min: Option<i32>,
        #[arg(key)]
        unclean: Option<bool>,
        /// An operator accepts the loss.
        #[arg(key)]
        ordered: Option<bool>,
        #[arg(key)]
        expect: Option<String>,
        #[arg(key)]
        at: Option<i64>,
    },
    Drain {
        id: BrokerId,
    },
    /// Each command takes a second.
    Freeze {
        id: BrokerId,
        seconds: i64,
    },
    Undrain {
        id: BrokerId,
    },
    Pause {
        until: i64,
    },
    /// A switchover was refused before there was a command.
    Note {
        why: String,
    },
    /// Prints which replica a switchover would make master. Changes nothing.
    Successor {
        #[arg(optional)]
        alive: Vec<String>,
        #[arg(key)]
        to: Option<BrokerId>,
    },
    Alter {
        set: Vec<BrokerId>,
        #[arg(key)]
        by: BrokerId,
        #[arg(key)]
        epoch: Epoch,
        #[arg(key)]
        set_epoch: i32,
        #[arg(key)]
        alive: String,
        #[arg(key)]
        min: Option<i32>,
        #[arg(key)]
        spare: Option<BrokerId>,
    },
    Fence {
        #[arg(key)]
        by: BrokerId,
        #[arg(key)]
        epoch: Epoch,
        #[arg(key)]
        set_epoch: i32,
    },
    RemoveDead {
        ids: Vec<BrokerId>,
        #[arg(key)]
        epoch: Epoch,
        #[arg(key)]
        set_epoch: i32,
        #[arg(key)]
        derives: Option<bool>,
    },
    Clean {
        #[arg(optional)]
        ids: Vec<BrokerId>,
        #[arg(key)]
        living: Option<bool>,
        #[arg(key)]
        alive: Option<String>,
    },
    /// Removes a replica for good. With `back` it may join again.
    Retire {
        id: BrokerId,
        #[arg(key)]
        alive: Option<String>,
        #[arg(key)]
        back: Option<bool>,
    },
    Next,
    History,
    /// The new master's heartbeat shows its epoch.
    Promoted {
        epoch: Epoch,
    },
    /// Prints every event in words.
    Events,
    /// Explains the present state, or that of `at` seconds after the beginning. `replica_health` is as in
    /// `1:alive,2:gone,3:4000`. A number means that the replica has been silent for so many milliseconds.
    Explain {
        #[arg(key)]
        at: Option<i64>,
        #[arg(key)]
        lives: Option<String>,
        #[arg(key)]
        heard_by: Option<String>,
        #[arg(key)]
        backoff: Option<u64>,
        #[arg(key)]
        paused: Option<i64>,
    },
    SnapshotRoundTrip,
    /// Restores the controllers from a `controller`, a `backup`, or a broker of a `dledger` group.
    BeginAnew {
        from: String,
    },
}

fn candidate(text: &str, min_in_sync: Option<i32>) -> Result<Candidate, Box<dyn Error>> {
    let (zone, text) = text.strip_prefix("far").map_or((Zone::Same, text), |it| (Zone::Other, it));
    let (has_damage, text) = text.strip_prefix("damaged").map_or((false, text), |it| (true, it));
    let (electable, text) = text.strip_prefix("maybe").map_or((true, text), |it| (false, it));
    let (text, priority) = text.split_once('p').unwrap_or((text, "2147483647"));
    let (text, promised) = text.split_once('/').map_or((text, None), |it| (it.0, Some(it.1)));
    let (id, log) = text.split_once('@').ok_or("want id@epoch.max_offset")?;
    let (epoch, max_offset) = log.split_once('.').ok_or("want id@epoch.max_offset")?;
    Ok(Candidate {
        id: id.parse()?,
        epoch: epoch.parse()?,
        promised: promised.map(str::parse).transpose()?,
        max_offset: max_offset.parse()?,
        priority: priority.parse()?,
        min_in_sync,
        electable,
        impairments: Impairments { has_damage, ..Impairments::default() },
        zone,
    })
}

fn ids(text: &str) -> Result<BTreeSet<BrokerId>, std::num::ParseIntError> {
    text.split(',').filter(|it| !it.is_empty()).map(str::parse).collect()
}

impl Machine {
    fn command(&self, step: &Step) -> Result<RaftCommand, Box<dyn Error>> {
        let broker_set = "a".to_owned();
        Ok(match step {
            Step::Apply { id, check_code, promised } => RaftCommand::ApplyBrokerId(ApplyBrokerId {
                cluster: "c".into(),
                broker_set,
                id: *id,
                check_code: check_code.clone(),
                max_sets: None,
                promised: *promised,
                at_ms: self.at(),
            }),
            Step::Register {
                id,
                address,
                boot,
                unclean,
                lost,
                lost_tables,
                first,
                new,
                taken,
                newer,
                promised,
                withdrawn,
            } => RaftCommand::Register(Register {
                broker_set,
                id: *id,
                address: address.clone(),
                ha_address: boot.as_ref().map(|_| format!("{address}-ha")),
                boot_id: boot.clone(),
                unclean: unclean.unwrap_or(false),
                first_boot_id: first.clone(),
                has_new_id: new.unwrap_or(false),
                has_lost: lost.unwrap_or(false),
                lacks_tables: lost_tables.unwrap_or(false),
                taken_by: taken.clone(),
                has_newer_log: newer.unwrap_or(false),
                promised: promised.unwrap_or(Epoch(0)),
                withdrawn: *withdrawn,
                at_ms: self.at(),
            }),
            Step::Report { epoch, master } => {
                RaftCommand::ReportEpoch(ReportEpoch { broker_set, epoch: *epoch, master: *master, at_ms: self.at() })
            }
            Step::Elect { alive, by, designate, min, unclean, ordered, expect, at } => RaftCommand::Elect(Elect {
                broker_set,
                broker_id: *by,
                mode: if designate.unwrap_or(false) { ElectMode::Designated } else { ElectMode::Best },
                promised: Epoch(0),
                alive: alive.iter().map(|it| candidate(it, *min)).collect::<Result<_, _>>()?,
                learners: Vec::new(),
                unclean: match (unclean, ordered) {
                    (_, Some(true)) => UncleanElection::Ordered,
                    (Some(true), _) => UncleanElection::Allowed,
                    _ => UncleanElection::Forbidden,
                },
                expect: match expect.as_deref().and_then(|it| it.split_once('@')) {
                    Some((master, epoch)) => Some((master.parse().ok(), epoch.parse()?)),
                    None => None,
                },
                cause: match by {
                    Some(id) if designate.unwrap_or(false) => Cause::Designated { id: *id },
                    Some(id) => Cause::Requested { by: *id },
                    None => Cause::ConnectionClosedAndRefused,
                },
                detected_ms: self.at() - 5,
                at_ms: at.unwrap_or_else(|| self.at()),
            }),
            Step::Alter { set, by, epoch, set_epoch, alive, min, spare } => {
                RaftCommand::AlterSyncStateSet(AlterSyncStateSet {
                    spare: *spare,
                    broker_set,
                    master: *by,
                    master_epoch: *epoch,
                    sync_state_set: set.iter().copied().collect(),
                    sync_state_set_epoch: *set_epoch,
                    alive: ids(alive)?,
                    min_in_sync: *min,
                    at_ms: self.at(),
                })
            }
            Step::Fence { by, epoch, set_epoch } => RaftCommand::Fence(Fence {
                broker_set,
                master: *by,
                master_epoch: *epoch,
                sync_state_set_epoch: *set_epoch,
                at_ms: self.at(),
            }),
            Step::RemoveDead { ids, epoch, set_epoch, derives } => RaftCommand::RemoveDead(RemoveDead {
                broker_set,
                ids: ids.iter().copied().collect(),
                master_epoch: *epoch,
                sync_state_set_epoch: *set_epoch,
                derives_minimum: *derives == Some(true),
                at_ms: self.at(),
            }),
            Step::Clean { ids: some, living, alive } => RaftCommand::Clean(Clean {
                broker_set,
                ids: (!some.is_empty()).then(|| some.iter().copied().collect()),
                living: if living.unwrap_or(false) { CleanLiving::Allow } else { CleanLiving::Refuse },
                alive: ids(alive.as_deref().unwrap_or_default())?,
                at_ms: self.at(),
            }),
            Step::Retire { id, alive, back } => RaftCommand::Retire(Retire {
                broker_set,
                id: *id,
                wanted: if back.unwrap_or(false) { Retired::No } else { Retired::Yes },
                alive: ids(alive.as_deref().unwrap_or_default())?,
                at_ms: self.at(),
            }),
            Step::Drain { id } => {
                RaftCommand::Drain(Drain { broker_set, id: *id, wanted: Drained::Yes, at_ms: self.at() })
            }
            Step::Freeze { id, seconds } => RaftCommand::Freeze(Freeze {
                broker_set,
                id: *id,
                until_ms: self.at() + seconds * 1_000,
                at_ms: self.at(),
            }),
            Step::Undrain { id } => {
                RaftCommand::Drain(Drain { broker_set, id: *id, wanted: Drained::No, at_ms: self.at() })
            }
            Step::Note { why } => RaftCommand::RecordRefusal(RecordRefusal {
                broker_set,
                operation: event_log::Operation::Switchover,
                why: why.clone(),
                at_ms: self.at(),
            }),
            Step::Pause { until } => RaftCommand::Pause(Pause { broker_set, until_ms: *until, at_ms: self.at() }),
            Step::Promoted { epoch } => RaftCommand::Promoted(PromotionTimes {
                broker_set,
                epoch: *epoch,
                committed_ms: self.at() - 991,
                promoted_ms: self.at() - 975,
            }),
            Step::Events | Step::Explain { .. } => return Err("not a command".into()),
            Step::Successor { .. } | Step::Next | Step::History | Step::SnapshotRoundTrip | Step::BeginAnew { .. } => {
                return Err("not a command".into());
            }
        })
    }

    /// The wall clock: noon, and one second more for each command.
    fn at(&self) -> i64 {
        1_795_262_400_000 + self.index as i64 * 1_000
    }

    fn explain(&self, at: Option<i64>, lives: &str, waiting: &explain::ElectionDelay) -> String {
        let life = |text: &str| {
            let (id, state) = text.split_once(':')?;
            let state = match state {
                "alive" => HealthState::Alive,
                "presumed" => HealthState::Presumed,
                "gone" => HealthState::Gone,
                "stalled" => HealthState::DiskStalled { probe_age_ms: 9_000 },
                ms => HealthState::Silent { for_ms: ms.parse().ok() },
            };
            let id = id.parse().ok()?;
            Some(ReplicaHealth {
                id,
                state,
                candidate: Some(Candidate { id, ..Candidate::default() }),
                slowness: proto::body::Slowness::Other,
            })
        };
        let lives = lives.split(',').filter_map(life).collect::<Vec<_>>();
        let at = at.map(|it| 1_795_262_400_000 + it * 1_000);
        self.replicas.get("a").map(|set| explain::explain(set, at, &lives, waiting)).unwrap_or_default()
    }

    fn state(&self) -> String {
        let Some(set) = self.replicas.get("a") else { return "no set".into() };
        let master = set.master.map_or("none".into(), |it| it.to_string());
        let (members, eligible) = (&set.sync_state_set, &set.eligible);
        format!(
            "master {master}@{} set {members:?}@{} eligible {eligible:?}",
            set.master_epoch, set.sync_state_set_epoch
        )
    }
}

fn told(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Refused(why) => format!("refused: {why}"),
        Outcome::Elected(it, members) => {
            format!("elected {:?} at {:?} among {members:?}", it.master, it.master_address)
        }
        Outcome::MasterStillAlive(_) => "master still alive".into(),
        Outcome::Registered(it) => format!("registered; master {:?}", it.master),
        Outcome::Altered(it) => format!("altered to {:?}@{}", it.sync_state_set, it.sync_state_set_epoch),
        other => format!("{other:?}"),
    }
}

impl goldenscript::Runner for Machine {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        match step {
            Step::Next => Ok(format!("next id {}", self.replicas.next_broker_id("a"))),
            Step::History => {
                let lines = self.replicas.get("a").into_iter().flat_map(|it| it.events.role_changes());
                let line = |it: &RoleChange| {
                    let unclean = if it.is_unclean() { " UNCLEAN" } else { "" };
                    format!("{:?} -> {:?} epoch {}: {:?}{unclean}", it.from, it.to, it.epoch, it.cause)
                };
                Ok(lines.map(line).collect::<Vec<_>>().join("\n"))
            }
            Step::Successor { alive, to } => {
                let alive = alive.iter().map(|it| candidate(it, None)).collect::<Result<Vec<_>, _>>()?;
                let set = self.replicas.get("a").ok_or("no set")?;
                Ok(set
                    .successor(&alive, *to, self.at())
                    .map_or_else(|why| format!("no: {why}"), |it| format!("{it:?}")))
            }
            Step::Events => {
                let events = self.replicas.get("a").into_iter().flat_map(|it| &it.events.events);
                Ok(events.map(|it| format!("{} {}\n", explain::time(it.at_ms), explain::describe_event(it))).collect())
            }
            Step::Explain { at, lives, heard_by, backoff, paused } => {
                let waiting = explain::ElectionDelay {
                    backoff_ms: *backoff,
                    heard_by: heard_by.clone(),
                    paused_until_ms: *paused,
                    preferred: None,
                };
                Ok(self.explain(*at, lives.as_deref().unwrap_or_default(), &waiting))
            }
            Step::SnapshotRoundTrip => {
                let back: Replicas = serde_json::from_slice(&serde_json::to_vec(&self.replicas)?)?;
                assert_eq!(back, self.replicas);
                Ok("same".into())
            }
            Step::BeginAnew { from } => {
                self.index += 1;
                let from = match from.as_str() {
                    "backup" => RestoredFrom::Backup,
                    "dledger" => RestoredFrom::DLedgerBroker,
                    _ => RestoredFrom::Controller,
                };
                self.replicas.bump_epochs_after_restore(self.index, from);
                Ok(self.state())
            }
            _ => {
                self.index += 1;
                let command = self.command(step)?;
                // Encode and decode the command as the Raft log does, so that its encoding is tested too.
                let command = serde_json::from_slice(&serde_json::to_vec(&command)?)?;
                let outcome = self.replicas.apply(self.index, command);
                Ok(format!("{}\n{}", told(&outcome), self.state()))
            }
        }
    }
}
