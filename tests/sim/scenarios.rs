//! The four problems of elections as short schedules (README.md). Each is played twice: with all rules, and
//! without the rule that solves the problem. Below them are schedules for failures that seeds have found in Baton.

use crate::mutants::Mutant;
use crate::schedule::Schedule;
use crate::world::{Report, TraceMode, play};

const SEEDS: u64 = 4;

/// Plays a schedule under several seeds, with and without the rule. No run with it may break a rule. A schedule that
/// begins with `mixed` has one of RocketMQ's brokers, B3.
#[track_caller]
fn compare(trace: &str, without: Mutant) -> (Vec<Report>, Vec<Report>) {
    compare_under(SEEDS, trace, without)
}

#[track_caller]
fn compare_under(seeds: u64, trace: &str, without: Mutant) -> (Vec<Report>, Vec<Report>) {
    let told = |mutant| (1..=seeds).map(|seed| play_quiet(trace, seed, mutant)).collect();
    let (with, without): (Vec<Report>, Vec<Report>) = (told(None), told(Some(without)));
    for (seed, it) in (1..).zip(&with) {
        assert!(it.violation.is_none(), "seed {seed}: {:?}", it.violation);
        assert!(it.acknowledged > 100, "seed {seed}: {} messages are acknowledged", it.acknowledged);
    }
    (with, without)
}

fn play_quiet(trace: &str, network: u64, mutant: Option<Mutant>) -> Report {
    let schedule = Schedule { network, ..format!("quiet; {trace}").parse().expect("a schedule") };
    play(&schedule, mutant, TraceMode::Nothing)
}

fn broken(of: &[Report]) -> Vec<&'static str> {
    of.iter().filter_map(|it| it.violation.as_ref().map(|it| it.rule)).collect()
}

#[test]
fn split_brain_the_old_master_acknowledges_nothing_more() {
    let trace = "2998 ms: break a.master and a; 3000 ms: cut a.master <> servers for 6000 ms";
    let (with, without) = compare(trace, Mutant::ForgetsDisconnectedMembers);
    assert!(with.iter().all(|it| it.elections >= 2), "another master is elected meanwhile");
    assert!(broken(&without).contains(&"S3"), "{:?}", broken(&without));
}

#[test]
fn a_successor_knows_the_sends_whose_answers_were_lost() {
    let trace = "adaptive; calm at 6000 ms; 3000 ms: cut a > K1+K2+K3 for 500 ms; 3100 ms: kill a.master for 900 ms";
    let (_, without) = compare(trace, Mutant::StoresRepeats);
    assert!(broken(&without).contains(&"once"), "{:?}", broken(&without));
}

#[test]
fn a_notification_that_comes_late_is_not_believed() {
    let trace = "3000 ms: cut controllers > B1 for 1700 ms
        3200 ms: switch a; 3600 ms: switch a; 4000 ms: switch a; 4400 ms: switch a";
    let (_, without) = compare(trace, Mutant::BelievesLateNotices);
    assert!(broken(&without).contains(&"S2"), "some replica goes back to an older epoch");
}

#[test]
fn a_master_that_is_only_not_heard_for_a_moment_is_not_replaced() {
    let trace = "3000 ms: break controllers and a.master; 4000 ms: break controllers and a.master";
    let (with, without) = compare(trace, Mutant::TakesClosedForDead);
    let most = |of: &[Report]| of.iter().map(|it| it.elections).max().unwrap_or_default();
    // One at the beginning, and one after the final fault.
    assert!(most(&with) <= 2, "{} elections", most(&with));
    // A run ends at the first broken rule.
    let unasked = |it: &Report| it.violation.as_ref().is_some_and(|it| it.rule == "S6");
    assert!(without.iter().any(unasked), "a closed connection alone costs an election");
}

#[test]
fn data_after_an_election_the_tail_that_nobody_confirmed_is_cut() {
    let (_, without) = compare("3000 ms: cut a.master <> servers for 4000 ms", Mutant::SkipsCuts);
    // The slave's history already says that the new master wrote these bytes. Readers would see them next (S3).
    assert!(broken(&without).contains(&"S9"), "{:?}", broken(&without));
}

#[test]
fn a_former_member_lacks_nothing_because_its_master_has_acknowledged_nothing_alone() {
    let trace = "pair; 3000 ms: kill a.slave for 3000 ms; 5000 ms: kill a.master for 4000 ms";
    let (_, without) = compare_under(1, trace, Mutant::AcksBelowMinimum);
    // A run ends at its first loss, which is that of a message or of a change to the tables.
    assert!(matches!(broken(&without)[..], ["S3" | "S13"]), "{:?}", broken(&without));
}

/// Each fault is over before a timeout could end.
#[test]
fn no_timeout_delays_the_successor_of_a_dead_host_or_a_killed_leader() {
    let faults = [
        ("pause a.master for 500 ms", "elects for set a: HeartbeatExpired"),
        ("cut a.master <> servers for 500 ms", "elects for set a: HeartbeatExpired"),
        ("kill leader for 900 ms; 5000 ms: kill a.master for 60 ms", "elects for set a: ConnectionClosedAndRefused"),
    ];
    for (fault, election) in faults {
        let schedule = format!("adaptive; calm at 6000 ms; 5000 ms: {fault}").parse().expect("a schedule");
        let Report { violation, trace, .. } = play(&schedule, None, TraceMode::Full);
        assert!(violation.is_none(), "{fault}: {violation:?}");
        // The master is killed once more at the end of each run.
        let elections: Vec<_> = trace.iter().filter(|it| it.contains("elects for")).collect();
        assert!(elections.len() == 2 && elections[0].contains(election), "{fault}: {elections:?}");
    }
}

/// The events of a run in which this replica is 30 ms away from all others for 14 s.
fn with_far(replica: &str, more: &str) -> Vec<String> {
    let schedule = format!("durable; calm at 18000 ms; 4000 ms: delay {replica} by 15 ms for 14000 ms; {more}");
    let Report { violation, trace, .. } = play(&schedule.parse().expect("a schedule"), None, TraceMode::Full);
    assert!(violation.is_none(), "{violation:?}");
    trace
}

#[test]
fn a_far_slave_becomes_a_spare_and_joins_when_the_master_dies() {
    let trace = with_far("a.slave", "9000 ms: kill a.master for 4000 ms");
    let accepted: Vec<_> = trace.iter().filter(|it| it.contains("proposal: Accepted")).collect();
    let mut since_spare = accepted.iter().skip_while(|it| !it.contains("spares: {3}"));
    assert!(since_spare.nth(1).is_some_and(|it| it.contains("members: {2, 3}")), "{accepted:#?}");
}

#[test]
fn a_far_master_hands_over_once() {
    let trace = with_far("a.master", "");
    let moves: Vec<_> = trace.iter().filter(|it| it.contains("moves the mastership")).collect();
    assert!(matches!(moves[..], [only] if only.contains("Slow(Distance")), "{moves:?}");
}

// ---- failures that seeds have found

/// The controllers may elect another master in spite of this one's lease, and the new one confirms more.
#[test]
fn a_master_that_hands_over_and_does_not_learn_that_it_has_acknowledges_nothing_alone() {
    let trace = "5000 ms: at the next drained master, after 0 ms: cut controllers > it for 1975 ms; 5000 ms: switch a";
    // Producers begin with B1, and as a slave it would pass their sends on to the new master.
    let (_, without) = compare(&format!("relaxed; 1500 ms: designate B1; {trace}"), Mutant::TrustsLeaseWhileDraining);
    assert!(!broken(&without).is_empty());
    assert!(play_quiet(trace, 1, None).violation.is_none(), "a strict one moves no consumer back");
}

/// Otherwise the next controller leader replaces the master in spite of its lease (S5).
#[test]
fn a_leader_that_has_handed_over_answers_no_heartbeat_as_leader() {
    // The heartbeat after that one arrives just after the transfer.
    let trace = |leader| {
        format!(
            "calm at 5000 ms; 2000 ms: cut {leader} > leader for 1400 ms
             2100 ms: at the next heartbeat, after 490 ms: transfer {leader}"
        )
    };
    // Few networks have the order of events that shows the bug.
    let mut runs = (1..=20).flat_map(|network| ["C1", "C2", "C3"].map(|leader| (trace(leader), network)));
    let breaks_s5 = |(trace, network): (String, u64)| {
        let Report { violation, .. } = play_quiet(&trace, network, None);
        assert!(violation.is_none(), "{trace}: network {network}: {violation:?}");
        broken(&[play_quiet(&trace, network, Some(Mutant::GrantsLeasesWithoutRaftLease))]) == ["S5"]
    };
    assert!(runs.any(breaks_s5));
}

/// Two replicas are elected in turn, and have no room to begin their epochs. The old master has, and leads again.
#[test]
fn an_election_whose_winner_cannot_begin_shuts_out_nobody() {
    let full = |(one, other)| {
        let trace = format!(
            "calm at 20000 ms; 3000 ms: fill {one} for 60000 ms; 3000 ms: fill {other} for 60000 ms
             3100 ms: kill a.master for 50 ms"
        );
        compare(&trace, Mutant::HidesThatItCannotLead)
    };
    let (with, without): (Vec<_>, Vec<_>) = [("B1", "B2"), ("B1", "B3"), ("B2", "B3")].map(full).into_iter().unzip();
    let least = |of: Vec<Vec<Report>>| of.iter().flatten().map(|it| it.acknowledged).min().unwrap_or_default();
    let (with, without) = (least(with), least(without));
    assert!(with > 2 * without, "{with} messages are acknowledged at least, {without} without the rule");
}

/// The master dies while a slave cannot write a promise. The slave takes its role when its disk has room again.
#[test]
fn a_slave_that_cannot_write_its_promise_copies_nothing_until_it_can() {
    let trace = "3000 ms: fill a.slave for 3000 ms refusing promises; 3100 ms: kill a.master for 500 ms";
    let (with, without) = compare(trace, Mutant::OverlooksRefusedPromise);
    assert!(with.iter().all(|it| it.uses.refused_promises > 1), "the slave tries again");
    assert!(broken(&without).contains(&"S2"), "{:?}", broken(&without));
}

/// The replica's log begins behind the last message of an idle queue. The replica leads when the next one comes.
/// The queue is in use after some 3 s and 11 s (`records::LAST_QUEUE_USED`).
#[test]
fn a_queue_whose_messages_have_all_expired_goes_on_where_it_ended() {
    let trace = "calm at 14000 ms; 2000 ms: designate B1; 4000 ms: wipe B3 for 2000 ms; 5990 ms: expire a
        6000 ms: cut R1 > a for 8000 ms; 7500 ms: designate B3";
    let (_, without) = compare_under(2, trace, Mutant::HidesQueueEnds);
    assert!(broken(&without).contains(&"S12"), "{:?}", broken(&without));
}

/// The slave was away. It has compared its history, and has not asked for bytes yet.
#[test]
fn files_that_a_slave_needs_stay_from_the_moment_when_it_connects() {
    let trace = "2000 ms: kill B3 for 4000 ms; 4000 ms: kill a.master for 50 ms
        5500 ms: at the next handshake, after 0 ms: expire a.master";
    // About a third of the seeds show the bug.
    let (_, without) = compare_under(3 * SEEDS, trace, Mutant::ExpiresUncopiedFiles);
    assert!(broken(&without).contains(&"S14"), "{:?}", broken(&without));
}

#[test]
fn a_replica_that_misses_deleted_files_begins_anew() {
    let trace = "quiet; 2500 ms: kill B3 for 6000 ms; 8000 ms: expire a";
    let report = play(&trace.parse().expect("a schedule"), None, TraceMode::Full);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert!(report.trace.iter().any(|it| it.contains("LeftBehind")), "{}", report.trace.join("\n"));
}

/// The slave hears of the deletion when the master has stopped waiting for it. Then both delete the old messages.
#[test]
fn a_deletion_that_a_slave_does_not_confirm_in_time_reaches_all_replicas() {
    for network in 1..=SEEDS {
        let trace = "pair; 4000 ms: cut B1 <> B2 for 4000 ms; 4010 ms: delete a";
        let schedule = Schedule { network, ..trace.parse().expect("a schedule") };
        let report = play(&schedule, None, TraceMode::Nothing);
        assert!(report.violation.is_none(), "seed {network}: {:?}", report.violation);
        assert!(report.acknowledged > 100, "seed {network}: {} messages are acknowledged", report.acknowledged);
    }
}

/// The master dies before, while and after its slave learns of the deletion. The successor finishes it, or nobody has
/// deleted anything.
#[test]
fn a_deletion_during_which_the_master_dies_leaves_the_same_messages_everywhere() {
    for tenths in 1..=20 {
        let (whole, rest) = (4000 + tenths / 10, tenths % 10);
        let trace = format!("pair; 4000 ms: delete a; {whole}.{rest} ms: kill a.master for 500 ms");
        let schedule: Schedule = trace.parse().expect("a schedule");
        let violation = play(&schedule, None, TraceMode::Nothing).violation;
        assert!(violation.is_none(), "{trace}: {violation:?}");
    }
}

/// After any of these faults, producers and consumers get what they are promised of messages that wait or are popped.
#[test]
fn what_waits_and_what_is_popped_outlives_any_single_fault() {
    let faults = [
        "kill a.master for 500 ms",
        "pause a.master for 4000 ms",
        "cut a.master <> servers for 4000 ms",
        "power off a.master for 500 ms keeping 30 %",
        "kill a for 500 ms",
        "switch a",
    ];
    for (network, fault) in (1..).zip(faults) {
        let trace = format!("busy; calm at 9000 ms; 4000 ms: {fault}");
        let schedule = Schedule { network, ..trace.parse().expect("a schedule") };
        let Report { violation, uses, .. } = play(&schedule, None, TraceMode::Nothing);
        assert!(violation.is_none(), "{fault}: {violation:?}");
        let least = [uses.committed, uses.rolled_back, uses.timers, uses.popped_again].into_iter().min();
        // Each producer recalls one timer at a time, after up to three seconds.
        assert!(least > Some(10) && uses.recalled > 2 && uses.renewed.min(uses.dead_letters) > 0, "{fault}: {uses}");
    }
}

/// The same with planted bugs, each with the rule that it breaks.
#[test]
fn a_bug_in_what_waits_or_is_popped_is_seen() {
    let (nothing, failover) = ("no acts", "4000 ms: kill a.master for 500 ms");
    let bugs = [
        (Mutant::ForgetsOpenTransactions, "delivery", failover),
        (Mutant::TakesUnknownForCommitted, "withdrawn", nothing),
        (Mutant::RoundsTimersDown, "early", nothing),
        (Mutant::RecallsInVain, "withdrawn", nothing),
        (Mutant::ForgetsWhatIsPopped, "delivery", failover),
        (Mutant::ForgetsAcknowledgedPops, "once", failover),
        (Mutant::ShowsPoppedTooSoon, "once", nothing),
    ];
    for (mutant, rule, fault) in bugs {
        let schedule: Schedule = format!("busy; calm at 6000 ms; {fault}").parse().expect("a schedule");
        let broken = play(&schedule, Some(mutant), TraceMode::Nothing).violation;
        assert_eq!(broken.as_ref().map(|it| it.rule), Some(rule), "{mutant:?}: {broken:?}");
    }
}

/// Messages that RocketMQ's master acknowledged may be lost. Messages that Baton's next master acknowledges may not.
#[test]
fn after_a_master_of_rocketmqs_one_of_ours_promises_anew() {
    let trace = "mixed; calm at 90000 ms; 10000 ms: designate B1; 45000 ms: designate B3; 60000 ms: designate B1
        75000 ms: cut a.master <> servers for 6000 ms";
    let (with, without) = compare(trace, Mutant::ForgetsDisconnectedMembers);
    assert!(with.iter().all(|it| it.java_led && it.elections >= 4), "one of RocketMQ's has led, then others");
    let anew: Vec<Report> = without.into_iter().filter(|it| it.java_led && it.virtual_time > 75_000_000).collect();
    assert!(broken(&anew).contains(&"S3"), "{:?}", broken(&anew));
}

/// Schedules that reveal rare planted bugs. Each breaks the named rule under some seed with the bug. The same run
/// without the bug breaks none.
const RARE: [(Mutant, &str, &str); 23] = [
    (
        Mutant::TakesClosedLeaderForDead,
        "S5",
        "adaptive; calm at 4000 ms; 3000 ms: break controllers and leader
         3000.5 ms: cut controllers > leader for 500 ms",
    ),
    (Mutant::IgnoresSlavesThatHear, "S6", "adaptive; calm at 6000 ms; 5000 ms: cut a.master > controllers for 900 ms"),
    (
        Mutant::IgnoresControllersThatHear,
        "S6",
        "adaptive; calm at 6000 ms; 5000 ms: cut a.master > leader+a for 900 ms",
    ),
    (Mutant::TakesNoAnswerForSilence, "S6", "adaptive; calm at 6000 ms; 5000 ms: cut a > controllers for 900 ms"),
    (Mutant::SuspectsWithinTheLease, "S5", "adaptive; calm at 6000 ms; 5000 ms: pause a.master for 900 ms"),
    (
        Mutant::TakesSilenceForRefusal,
        "S3",
        "3000 ms: at the next joining, after 0.3 ms: cut controllers > it for 2500 ms
         3001 ms: kill a.slave for 300 ms",
    ),
    (
        Mutant::DropsEmptyEpochs,
        "S9",
        "3000 ms: at the next handshake, after 0.1 ms: cut a.master <> servers for 7000 ms
         3001 ms: kill a.master for 40 ms; 7500 ms: switch a",
    ),
    (
        Mutant::CountsLeaseFromItsAnswer,
        "S5",
        "3000 ms: at the next heartbeat, after 0.5 ms: cut controllers > it for 450 ms",
    ),
    (Mutant::GrantsLeasesWithoutRaftLease, "S5", "3000 ms: pause leader for 1200 ms"),
    (Mutant::GrantsLeasesWhileSwitching, "S10", "3000 ms: cut a.slave > a.master for 900 ms; 3005 ms: switch a"),
    (Mutant::DrainsWithoutWaiting, "S10", "relaxed; 2900 ms: cut a.master > a for 500 ms; 3000 ms: switch a"),
    (
        Mutant::TakesUnreachableForDead,
        "S6",
        "3000 ms: break controllers and a.master; 3000.5 ms: cut a.master > controllers for 1400 ms",
    ),
    (
        Mutant::HidesHostRestart,
        "S3",
        "pair; 3000 ms: kill a.slave for 3000 ms; 3001 ms: power off a.master for 100 ms keeping 0 %",
    ),
    (
        Mutant::HidesOlderStore,
        "S13",
        "pair; 3000 ms: restore a.master after 3000 ms; 4500 ms: switch a
         5500 ms: cut a.slave <> controllers for 5000 ms",
    ),
    (
        Mutant::KeepsEpochsBeyondTheEnd,
        "S9",
        "pair; 3000 ms: switch a; 3100 ms: power off a.slave for 100 ms keeping 0 %",
    ),
    (
        Mutant::BeginsLostSetsAnew,
        "S1",
        "2000 ms: kill a.master for 2000 ms; 3000 ms: switch a; 5000 ms: wipe controllers for 300 ms",
    ),
    (
        Mutant::OverlooksFrozenClock,
        "S5",
        "relaxed; 3000 ms: freeze a.master for 5000 ms; 3000 ms: cut controllers > a.master for 6000 ms",
    ),
    (
        Mutant::DesignatesAtOnce,
        "S5",
        "relaxed; 1500 ms: designate B1; 5000 ms: designate a.slave; 5000 ms: cut servers > a.master for 4000 ms",
    ),
    // RocketMQ's broker finds its master within half a minute.
    (
        Mutant::SkipsCutsUnderJava,
        "S9",
        "mixed; calm at 65000 ms; 10000 ms: designate B1
         50000 ms: cut B1 <> servers for 6000 ms; 50000.1 ms: designate B3",
    ),
    (
        Mutant::BelievesJavaLabels,
        "S9",
        "mixed; calm at 65000 ms; 10000 ms: designate B1
         50000 ms: kill B2 for 4000 ms; 51000 ms: designate B3",
    ),
    (Mutant::AwaitsBytesUnderJava, "S14", "mixed; calm at 60000 ms; 10000 ms: designate B1; 50000 ms: designate B3"),
    (Mutant::PromisesNothingToJava, "S2", "mixed; calm at 60000 ms; 10000 ms: designate B1; 50000 ms: designate B3"),
    // RocketMQ's master leads an epoch without a byte, so its history leaves out the next epoch that it leads.
    (
        Mutant::TakesJavaForBaton,
        "S14",
        "mixed; calm at 80000 ms; 10000 ms: designate B1; 50000 ms: cut K1+K2+K3 > a for 30000 ms
         52000 ms: designate B3; 70000 ms: designate B1; 70300 ms: designate B3",
    ),
];

#[test]
fn what_is_rare_is_seen_where_it_is_told() {
    for (mutant, rule, trace) in RARE {
        let reveals = |seed: &u64| broken(&[play_quiet(trace, *seed, Some(mutant))]) == [rule];
        let Some(seed) = (1..=SEEDS).find(reveals) else { panic!("{mutant:?} does not break {rule}") };
        let Report { violation, acknowledged, .. } = play_quiet(trace, seed, None);
        assert!(violation.is_none(), "{trace}: network {seed}: {violation:?}");
        assert!(acknowledged > 100, "{trace}: network {seed}: {acknowledged} messages are acknowledged");
    }
}

/// S13. Each planted bug comes with its faults.
#[test]
fn a_successor_knows_what_consumers_were_told() {
    let failover = "5000 ms: kill a.master for 500 ms";
    let bugs = [
        (Mutant::AnswersConsumersAlone, "5000 ms: cut a.master <> servers for 4000 ms"),
        (Mutant::LosesJournal, "4500 ms: kill a for 500 ms"),
        (Mutant::AcknowledgesUnappliedUpdates, failover),
        (Mutant::PassesNoLocksOn, failover),
        (Mutant::JoinsWithoutUpdates, "2000 ms: kill B1 for 4000 ms; 6500 ms: designate B1"),
    ];
    for (mutant, faults) in bugs {
        let (with, without) = compare_under(2, &format!("calm at 9000 ms; {faults}"), mutant);
        for Report { uses, .. } in with {
            assert!(uses.offsets.min(uses.locks).min(uses.popped_in_order) > 2, "{faults}: {uses}");
        }
        let rules = broken(&without);
        assert!(rules.iter().any(|rule| ["commit", "lock", "fifo"].contains(rule)), "{mutant:?}: {rules:?}");
    }
}

#[test]
fn a_repeat_does_not_bring_back_a_message_whose_topic_was_deleted() {
    let schedule = "seed 478; calm at 10842 ms; without loss; without duplicates; 2000 ms: kill C2 for 7242 ms; \
                    2000 ms: kill C3 for 7242 ms; 7202.957 ms: delete a; 10184.428 ms: delete a; \
                    10742.774 ms: kill a.master for 446 ms";
    let violation = play(&schedule.parse().expect("a schedule"), None, TraceMode::Nothing).violation;
    assert!(violation.is_none(), "{violation:?}");
}
