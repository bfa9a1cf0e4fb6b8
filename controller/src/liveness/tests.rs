//! Runs scripts of inputs at virtual times, and compares every output.

use super::*;
use crate::replicas::{Replica, Zone};
use proto::{BrokerId, Epoch};
use std::{error::Error, path::Path};

test_each_file::test_each_path! { in "./controller/src/liveness/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Table::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

/// Broker set `a`, whose replicas `1..=3` are at `h1..h3`. Every heartbeat has a timeout of 2000 ms, unless a script
/// says otherwise. Each step prints its outputs.
struct Table {
    liveness: Liveness,
    now: Millis,
    /// The last probe of each replica, which `probed` answers.
    attempts: BTreeMap<BrokerId, u64>,
    firewall: bool,
    /// The last question to the witnesses, which `testify` answers.
    inquiry: Option<Inquiry>,
}

impl Default for Table {
    fn default() -> Self {
        let settings = Settings {
            unclean: UncleanElection::Forbidden,
            proof_of_death: true,
            disk_stall: 1_000,
            default_timeout: 2_000,
            review_interval: 60_000,
            leader_overlap: 0,
            wall_ahead: 0,
            indirect_check_wait: 0,
            flap_changes: 0,
            flap_window: 60_000,
            dledger_brokers: 0,
            preferred_delay: None,
        };
        Table {
            liveness: Liveness::new(settings),
            now: 10_000,
            attempts: BTreeMap::new(),
            firewall: false,
            inquiry: None,
        }
    }
}

#[derive(goldenscript::Command)]
enum Step {
    /// A replica with a log from before it had controllers asks for an id.
    Older {
        end: i64,
    },
    /// The committed state.
    View {
        #[arg(optional)]
        set: Vec<BrokerId>,
        #[arg(key)]
        master: Option<BrokerId>,
        #[arg(key)]
        epoch: Epoch,
        #[arg(key)]
        boots: Option<String>,
        #[arg(key)]
        paused_until: Option<i64>,
        /// Number of automatic changes of master so far, one per second, the last one now.
        #[arg(key)]
        flips: Option<i64>,
        /// How many milliseconds the clock of the leader that proposed them was ahead.
        #[arg(key)]
        ahead: Option<i64>,
        /// Prefix of the replicas' HA addresses: `<ha><id>`.
        #[arg(key)]
        ha: Option<String>,
        #[arg(key)]
        drained: Option<BrokerId>,
        /// Until when replica 1 is frozen.
        #[arg(key)]
        frozen_until: Option<i64>,
        /// A replica that an operator has removed.
        #[arg(key)]
        retired: Option<BrokerId>,
        /// The controllers do not remember who was in sync.
        #[arg(key)]
        in_sync_unknown: Option<bool>,
        /// The largest id that is registered.
        #[arg(key)]
        known: Option<BrokerId>,
        /// The id that another store has just taken back.
        #[arg(key)]
        taken_back: Option<BrokerId>,
    },
    Beat {
        id: BrokerId,
        #[arg(key)]
        on: u64,
        #[arg(key)]
        epoch: Option<Epoch>,
        #[arg(key)]
        end: Option<i64>,
        #[arg(key)]
        boot: Option<String>,
        #[arg(key)]
        disk: Option<Millis>,
        #[arg(key)]
        zone: Option<String>,
        /// `asyncLearner=true`.
        #[arg(key)]
        learner: Option<bool>,
        /// Its disk lacks something that a master has to serve.
        #[arg(key)]
        damage: Option<bool>,
        #[arg(key)]
        priority: Option<i32>,
        #[arg(key)]
        set: Option<String>,
        #[arg(key)]
        lease: Option<String>,
        #[arg(key)]
        promised: Option<Epoch>,
        #[arg(key)]
        timeout: Option<Millis>,
        /// The replica acknowledges only what its whole set has.
        #[arg(key)]
        strict: Option<bool>,
        /// The replica will never write again.
        #[arg(key)]
        failed: Option<bool>,
        /// The replica leaves its pace to the controller, and announces this interval.
        #[arg(key)]
        every: Option<Millis>,
        /// How long a sync usually takes, and in the worst second.
        #[arg(key)]
        sync: Option<Millis>,
        #[arg(key)]
        worst: Option<Millis>,
        /// The round trip to the nearest other replica.
        #[arg(key)]
        nearest: Option<Millis>,
    },
    /// All replicas send heartbeats each 50 ms for this time. Prints the last answer to replica 1.
    Steady {
        ms: Millis,
        #[arg(key)]
        relaxed: Option<bool>,
        /// The replicas keep to their own interval.
        #[arg(key)]
        fixed: Option<bool>,
    },
    /// These slaves do not hear the master.
    Testify {
        #[arg(optional)]
        deaf: Vec<BrokerId>,
        /// A slave that does.
        #[arg(key)]
        hears: Option<BrokerId>,
        /// When another controller has heard it.
        #[arg(key)]
        ago: Option<Millis>,
    },
    /// Moves the clock without a tick.
    Stall {
        ms: Millis,
    },
    /// A replica registers. A former master names its SyncStateSet.
    Registered {
        #[arg(optional)]
        set: Vec<BrokerId>,
        #[arg(key)]
        id: BrokerId,
        /// The epoch of its last role. A new process has none.
        #[arg(key)]
        role_epoch: Option<Epoch>,
    },
    /// Why a broker that asks for an election is refused.
    Ask,
    /// Why a replica may not be the first master of its set.
    First {
        id: BrokerId,
    },
    /// The controller's process stood still for this time.
    StandStill {
        ms: Millis,
    },
    /// Until when an election that an operator has chosen must wait.
    LeaseUntil {
        chosen: BrokerId,
    },
    /// Whether clients can write to the set.
    Served,
    /// Which replica that cannot lead has a newer log than this one.
    Newer {
        chosen: BrokerId,
    },
    /// Which id a new replica gets, and how long it has to wait for that.
    FreeId {
        has_past: Option<bool>,
    },
    Closed {
        connection: u64,
    },
    Probed {
        id: BrokerId,
        result: String,
    },
    /// This address accepted a connection. Without `firewall` the listen addresses do so at once.
    Reached {
        id: BrokerId,
        address: String,
    },
    Firewall,
    Leading,
    Following,
    ProposalDecided,
    /// `enableElectUncleanMaster=true`.
    AllowUnclean,
    /// Mastership moves to a replica that has been preferred for this time.
    Prefer {
        delay: Millis,
    },
    /// Another set, whose master is on the host of replica `on` of set `a`.
    Elsewhere {
        name: String,
        #[arg(key)]
        on: BrokerId,
    },
    Removed,
    /// A planned change begins.
    Switching,
    /// The move to the preferred replica has ended.
    Returned {
        #[arg(key)]
        set: Option<String>,
    },
    /// Moves the clock, with a tick whenever one is due.
    Pass {
        ms: Millis,
    },
    NoProof,
    /// The previous leader may grant leases for so long beside this one.
    Overlap {
        ms: Millis,
    },
    /// Elections wait this long at most for the other controllers.
    IndirectCheck {
        wait: Millis,
    },
    /// Another controller heard the replica so many milliseconds ago, or not at all.
    Witnessed {
        id: BrokerId,
        #[arg(key)]
        ago: Option<Millis>,
        /// How many masters that controller hears.
        #[arg(key)]
        masters: Option<usize>,
    },
    /// This many automatic changes within a minute delay further elections.
    Flaps {
        most: usize,
    },
}

fn view(
    set: &[BrokerId],
    master: Option<BrokerId>,
    master_epoch: Epoch,
    boots: Option<&str>,
    ha: Option<&str>,
) -> BrokerSet {
    let of = |prefix: Option<&str>, id: BrokerId| prefix.map(|it| format!("{it}{id}"));
    let replica = |id: BrokerId| Replica {
        address: format!("h{id}"),
        boot_id: of(boots, id),
        ha_address: of(ha, id),
        ..Default::default()
    };
    BrokerSet {
        name: "a".into(),
        replicas: (1..=3).map(BrokerId).map(|id| (id, replica(id))).collect(),
        master,
        master_epoch,
        sync_state_set: set.iter().copied().collect(),
        sync_state_set_epoch: master_epoch.get() * 10 + set.len() as i32,
        min_in_sync: 1,
        ..Default::default()
    }
}

fn beat(id: BrokerId, strict: bool, every: Option<Millis>) -> Step {
    Step::Beat {
        id,
        on: id.get() as u64,
        boot: Some(format!("b{id}")),
        strict: Some(strict),
        every,
        sync: None,
        worst: None,
        nearest: None,
        epoch: None,
        end: None,
        disk: None,
        zone: None,
        learner: None,
        damage: None,
        priority: None,
        set: None,
        lease: None,
        promised: None,
        timeout: None,
        failed: None,
    }
}

fn flipped(now: i64, flips: i64) -> BTreeMap<Epoch, i64> {
    (1..=flips).map(|epoch| (Epoch(epoch as i32), now - (flips - epoch) * 1_000)).collect()
}

fn told(output: &Output) -> String {
    match output {
        Output::Answer { lease, registered, master_epoch, interval, .. } => {
            let pace = interval.map(|it| format!(", every {it} ms")).unwrap_or_default();
            let again = if *registered { "" } else { ", register again" };
            format!("answer: lease {lease:?}, epoch {master_epoch:?}{again}{pace}")
        }
        Output::Probe { id, addresses, .. } => format!("probe {id} at {}", addresses.join(" and ")),
        Output::Reach { id, address, .. } => format!("reach {id} at {address}"),
        Output::Elect { expect, cause, alive, .. } => {
            let zone = |zone| if zone == Zone::Other { " (other zone)" } else { "" };
            let electable = |it: bool| if it { "" } else { "?" };
            let alive = alive.iter().map(|it| format!("{}{}{}", electable(it.electable), it.id, zone(it.zone)));
            format!("elect instead of {expect:?}: {cause:?}; alive {:?}", alive.collect::<Vec<_>>())
        }
        Output::ReportEpoch { epoch, .. } => format!("report epoch {epoch}"),
        Output::RemoveDead { ids, .. } => format!("remove dead {ids:?}"),
        Output::Notify { id, .. } => format!("notify {id}"),
        Output::CheckIndirectly { id, .. } => format!("ask the other controllers about {id}"),
        Output::AskWitnesses(it) => format!("ask the witnesses of {}, who wait {} ms", it.master, it.wait),
        Output::FailBack { broker_set, from, to, slowness: None } => {
            format!("{broker_set} returns from {from} to {to}")
        }
        Output::FailBack { broker_set, from, to, slowness: Some(why) } => {
            format!("{broker_set} moves from {from} to {to}: {why}")
        }
        Output::TransferLeadership { to } => format!("hand the leadership over to {to}"),
        Output::Flapping { changes, wait, .. } => format!("flapping: {changes} changes, wait {wait}"),
    }
}

impl Table {
    fn step(&mut self, input: Input) -> String {
        let mut out = Vec::new();
        self.liveness.step(self.now, input, &mut out);
        let accepts = |it: &Output| match it {
            Output::Reach { broker_set, id, address } if !self.firewall && address.starts_with('h') => {
                Some(Input::Reached { broker_set: broker_set.clone(), id: *id, address: address.clone() })
            }
            _ => None,
        };
        let (accepted, out): (Vec<_>, Vec<_>) = out.into_iter().partition(|it| accepts(it).is_some());
        for input in accepted.iter().filter_map(accepts) {
            self.liveness.step(self.now, input, &mut Vec::new());
        }
        for it in &out {
            if let Output::AskWitnesses(inquiry) = it {
                self.inquiry = Some(inquiry.clone());
            }
            if let Output::Probe { id, attempt, .. } = it {
                self.attempts.insert(*id, *attempt);
            }
        }
        out.iter().map(|it| format!("{} {}\n", self.now, told(it))).collect()
    }

    fn pass(&mut self, ms: Millis) -> String {
        let (end, mut all) = (self.now + ms, String::new());
        while let Some(due) = self.liveness.next_due().filter(|it| *it <= end) {
            self.now = self.now.max(due);
            all += &self.step(Input::Tick);
        }
        self.now = end;
        all
    }
}

impl goldenscript::Runner for Table {
    type Command = Step;

    fn run(&mut self, step: &Step, _context: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let broker_set = "a".to_owned();
        let input = match step {
            Step::Pass { ms } => return Ok(self.pass(*ms)),
            Step::Ask => return Ok(self.liveness.election_delay(self.now, "a").unwrap_or_default()),
            Step::First { id } => {
                return Ok(self.liveness.lacks_messages(self.now, "a", Some(*id)).unwrap_or_default());
            }
            Step::Steady { ms, relaxed, fixed } => {
                let (strict, every) = (relaxed.is_none(), fixed.is_none().then_some(50));
                let (mut between, mut last) = (String::new(), String::new());
                for _ in 0..ms / 50 {
                    between += &self.pass(50);
                    for id in [3, 2, 1].map(BrokerId) {
                        last = self.run(&beat(id, strict, every), _context)?;
                    }
                }
                return Ok(between + &last);
            }
            Step::Testify { deaf, hears, ago } => {
                let slaves = deaf.iter().map(|it| (*it, false)).chain(hears.map(|it| (it, true))).collect();
                let testimony = Testimony { controllers: Vec::from_iter(*ago), slaves };
                Input::Testified(self.inquiry.clone().ok_or("nobody was asked")?, testimony)
            }
            Step::Stall { ms } => {
                self.now += ms;
                return Ok(String::new());
            }
            Step::Older { end } => Input::OlderMessages { broker_set, end: *end },
            Step::StandStill { ms } => {
                self.now += ms;
                Input::StoodStill
            }
            Step::LeaseUntil { chosen } => {
                return Ok(format!("{:?}", self.liveness.lease_until(self.now, "a", *chosen)));
            }
            Step::Newer { chosen } => {
                return Ok(format!("{:?}", self.liveness.newer_unelectable(self.now, "a", *chosen)));
            }
            Step::Served => return Ok(format!("{}", self.liveness.is_served(self.now, "a"))),
            Step::FreeId { has_past } => {
                return Ok(format!("{:?}", self.liveness.first_free_id(self.now, "a", *has_past == Some(true))));
            }
            Step::IndirectCheck { wait } => {
                self.liveness.settings.indirect_check_wait = *wait;
                return Ok(String::new());
            }
            Step::Flaps { most } => {
                self.liveness.settings.flap_changes = *most;
                return Ok(String::new());
            }
            Step::AllowUnclean => {
                self.liveness.settings.unclean = UncleanElection::Allowed;
                return Ok(String::new());
            }
            Step::Prefer { delay } => {
                self.liveness.settings.preferred_delay = Some(*delay);
                return Ok(String::new());
            }
            Step::Elsewhere { name, on } => {
                let other = view(&[BrokerId(1), BrokerId(2)], Some(*on), Epoch(1), Some("b"), None);
                Input::View(Arc::new(BrokerSet { name: name.clone(), ..other }))
            }
            Step::Registered { set, id, role_epoch } => Input::Registered {
                broker_set,
                id: *id,
                master_epoch: self.liveness.view("a").map_or(Epoch(0), |it| it.master_epoch),
                last_role: role_epoch.map(|epoch| LastRole { epoch, sync_state_set: set.iter().copied().collect() }),
            },
            Step::Removed => Input::Removed { broker_set },
            Step::Switching => Input::SwitchoverBegan { broker_set },
            Step::Returned { set } => Input::FailbackEnded { broker_set: set.clone().unwrap_or(broker_set) },
            Step::Overlap { ms } => {
                self.liveness.settings.leader_overlap = *ms;
                return Ok(String::new());
            }
            Step::NoProof => {
                self.liveness.settings.proof_of_death = false;
                return Ok(String::new());
            }
            Step::View {
                set,
                master,
                epoch,
                boots,
                paused_until,
                flips,
                ahead,
                ha,
                drained,
                frozen_until,
                retired,
                in_sync_unknown,
                known,
                taken_back,
            } => {
                let (paused_until_ms, known) = (paused_until.unwrap_or(0), known.unwrap_or(BrokerId(3)));
                let mut view = view(set, *master, *epoch, boots.as_deref(), ha.as_deref());
                view.replicas.retain(|id, _| *id <= known);
                for (id, replica) in &mut view.replicas {
                    replica.first_boot_id = (Some(*id) != *taken_back).then(|| "first".to_owned());
                }
                Input::View(Arc::new(BrokerSet {
                    paused_until_ms,
                    drained: drained.iter().copied().collect(),
                    frozen: frozen_until.iter().map(|it| (BrokerId(1), *it)).collect(),
                    retired: retired.iter().copied().collect(),
                    comparison: in_sync_unknown.unwrap_or(false).then(Default::default),
                    next_id: known.next(),
                    automatic_elections: flipped(self.now as i64 + ahead.unwrap_or(0), flips.unwrap_or(0)),
                    ..view
                }))
            }
            Step::Beat {
                id,
                on,
                epoch,
                end,
                boot,
                disk,
                zone,
                learner,
                damage,
                priority,
                set,
                lease,
                promised,
                timeout,
                strict,
                failed,
                every,
                sync,
                worst,
                nearest,
            } => Input::Heartbeat(Heartbeat {
                broker_set: set.clone().unwrap_or(broker_set),
                id: *id,
                connection: *on,
                address: format!("h{id}"),
                timeout: timeout.unwrap_or(2_000),
                pace: every.map(|interval| Pace { interval, round_trip: 0 }),
                epoch: epoch.unwrap_or(Epoch(1)),
                promised: *promised,
                max_offset: end.unwrap_or(100),
                confirm_offset: 0,
                priority: priority.unwrap_or(i32::MAX),
                boot_id: boot.clone(),
                min_in_sync: None,
                disk_probe_age: if *failed == Some(true) { Some(FAILED_DISK_AGE) } else { *disk },
                impairments: crate::replicas::Impairments { has_damage: *damage == Some(true), ..Default::default() },
                release: None,
                remembered_version: 0,
                min_offset: None,
                zone: zone.clone(),
                latencies: Latencies {
                    sync: sync.map(|usual| Latency { usual, worst: worst.unwrap_or(usual) }),
                    neighbour: nearest.map(|usual| Latency { usual, worst: usual }),
                },
                is_learner: *learner == Some(true),
                profile: if *strict == Some(true) { Profile::Strict } else { Profile::Relaxed },
                raft_lease: if lease.as_deref() == Some("lost") { RaftLease::NotHeld } else { RaftLease::Held },
            }),
            Step::Closed { connection } => Input::Closed { connection: *connection },
            Step::Probed { id, result } => {
                let result = match result.as_str() {
                    "alive" => Probed::Alive,
                    "refused" => Probed::Refused,
                    "unknown" => Probed::Unknown,
                    other => return Err(format!("no such result: {other}").into()),
                };
                let attempt = self.attempts.get(id).copied().unwrap_or_default();
                Input::Probed { broker_set, id: *id, attempt, result }
            }
            Step::Reached { id, address } => Input::Reached { broker_set, id: *id, address: address.clone() },
            Step::Firewall => {
                self.firewall = true;
                return Ok(String::new());
            }
            Step::Leading => Input::Leading,
            Step::Following => Input::Following,
            Step::Witnessed { id, ago, masters } => {
                let masters = masters.unwrap_or(0);
                let heard = ago.map(|ago| IndirectHeartbeat { ago, by: "n1".to_owned(), masters });
                Input::IndirectlyChecked { broker_set, id: *id, heard: heard.into_iter().collect() }
            }
            Step::ProposalDecided => Input::ProposalDecided { broker_set },
        };
        Ok(self.step(input))
    }
}
