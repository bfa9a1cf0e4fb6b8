//! Golden scripts with requests and changes of the master, and where each request goes.

use super::*;
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/forwarding/src/queue/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    /// `limits hold=2500 count=3 bytes=100`, before anything else.
    Limits {
        #[arg(key)]
        hold: Option<Millis>,
        #[arg(key)]
        count: Option<usize>,
        #[arg(key)]
        bytes: Option<usize>,
    },
    /// `arrive 1 kind=append|blind|repeat`: request_id 1 in connection_id 1. The log cannot be searched for a blind
    /// request.
    Arrive {
        request_id: RequestId,
        #[arg(key)]
        connection_id: Option<ConnectionId>,
        /// The last byte of the client's address.
        #[arg(key)]
        from: Option<u8>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key)]
        bytes: Option<usize>,
        #[arg(key)]
        required_epoch: Option<Epoch>,
        #[arg(key)]
        append_epoch: Option<Epoch>,
        #[arg(key, optional)]
        has_predecessors: bool,
        #[arg(key, optional)]
        is_waiting_read: bool,
        #[arg(key)]
        age: Option<Millis>,
    },
    Complete(ConnectionId),
    Here(Epoch),
    Pausing(Epoch),
    There(Epoch),
    Nobody(Epoch),
    Leaving(Epoch),
    Began(RequestId),
    /// An answer to the last attempt, or to the one that is named.
    Answered {
        request_id: RequestId,
        #[arg(key)]
        attempt: Option<u32>,
    },
    Refused {
        request_id: RequestId,
        #[arg(key)]
        attempt: Option<u32>,
    },
    Lost {
        request_id: RequestId,
        #[arg(key)]
        attempt: Option<u32>,
    },
    LogMatches(Epoch),
    Found {
        request_id: RequestId,
        #[arg(key)]
        at: Epoch,
    },
    Absent {
        request_id: RequestId,
        #[arg(key)]
        at: Epoch,
    },
    Unclear {
        request_id: RequestId,
        #[arg(key)]
        at: Epoch,
    },
    Again {
        request_id: RequestId,
        #[arg(key)]
        at: Epoch,
    },
    Gone(RequestId),
    Wait(Millis),
}

struct Stage {
    now: Millis,
    queue: ForwardQueue,
    attempts: BTreeMap<RequestId, u32>,
}

fn queue(hold: Option<Millis>, count: Option<usize>, bytes: Option<usize>) -> ForwardQueue {
    ForwardQueue::new(QueueConfig {
        hold_ms: hold.unwrap_or(2_500),
        hold_count: count.unwrap_or(100),
        hold_bytes: bytes.unwrap_or(1_000),
        waiting_reads: count.unwrap_or(100),
        answer_ms: 5_000,
    })
}

impl Default for Stage {
    fn default() -> Stage {
        Stage { now: 0, queue: queue(None, None, None), attempts: BTreeMap::new() }
    }
}

impl Stage {
    fn ended(&self, request_id: RequestId, attempt: Option<u32>, outcome: AttemptOutcome) -> Input {
        let last = self.attempts.get(&request_id).copied().unwrap_or(0);
        Input::Ended { request_id, attempt: attempt.unwrap_or(last), outcome }
    }
}

fn address(host: u8) -> IpAddr {
    [10, 0, 0, host].into()
}

fn kind(text: Option<&str>) -> Result<RequestKind, Box<dyn Error>> {
    match text {
        None | Some("append") => Ok(RequestKind::Append { searchable: true }),
        Some("blind") => Ok(RequestKind::Append { searchable: false }),
        Some("repeat") => Ok(RequestKind::Repeatable),
        Some(other) => Err(format!("kind={other}: want append, blind or repeat").into()),
    }
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let searched = |request_id: &RequestId, at: &Epoch, searched| Input::Searched {
            request_id: *request_id,
            at: *at,
            searched,
        };
        let input = match step {
            Step::Limits { hold, count, bytes } => {
                self.queue = queue(*hold, *count, *bytes);
                return Ok(String::new());
            }
            Step::Arrive {
                request_id,
                connection_id,
                from,
                kind: name,
                bytes,
                required_epoch,
                append_epoch,
                has_predecessors,
                is_waiting_read,
                age,
            } => Input::Arrived(Arrival {
                request_id: *request_id,
                connection_id: connection_id.unwrap_or(1),
                from: address(from.unwrap_or(1)),
                kind: kind(name.as_deref())?,
                bytes: bytes.unwrap_or(10),
                required_epoch: *required_epoch,
                append_epoch: *append_epoch,
                has_predecessors: *has_predecessors,
                is_waiting_read: *is_waiting_read,
                patience: 0,
                age: age.unwrap_or(0),
            }),
            Step::Complete(connection_id) => Input::Complete(*connection_id),
            Step::Here(epoch) => Input::MasterLocation(MasterLocation::Local { epoch: *epoch }),
            Step::Pausing(epoch) => Input::MasterLocation(MasterLocation::Draining { epoch: *epoch }),
            Step::There(epoch) => Input::MasterLocation(MasterLocation::Remote { epoch: *epoch }),
            Step::Nobody(epoch) => Input::MasterLocation(MasterLocation::Unknown { epoch: *epoch }),
            Step::Leaving(epoch) => Input::MasterLocation(MasterLocation::ShuttingDown { epoch: *epoch }),
            Step::Began(request_id) => Input::Appended { request_id: *request_id, attempt: self.attempts[request_id] },
            Step::Answered { request_id, attempt } => self.ended(*request_id, *attempt, AttemptOutcome::Answered),
            Step::Refused { request_id, attempt } => self.ended(*request_id, *attempt, AttemptOutcome::Refused),
            Step::Lost { request_id, attempt } => self.ended(*request_id, *attempt, AttemptOutcome::Lost),
            Step::LogMatches(epoch) => Input::LogMatches(*epoch),
            Step::Found { request_id, at } => searched(request_id, at, SearchOutcome::Found),
            Step::Absent { request_id, at } => searched(request_id, at, SearchOutcome::Absent),
            Step::Unclear { request_id, at } => searched(request_id, at, SearchOutcome::Unclear),
            Step::Again { request_id, at } => searched(request_id, at, SearchOutcome::Again),
            Step::Gone(request_id) => Input::Gone(*request_id),
            Step::Wait(ms) => {
                self.now += ms;
                Input::Tick
            }
        };
        let mut out = Vec::new();
        self.queue.step(self.now, input, &mut out);
        let mut text = String::new();
        for output in out {
            if let Output::Send { request_id, attempt, .. } | Output::Run { request_id, attempt, .. } = output {
                self.attempts.insert(request_id, attempt);
            }
            text += &format!("{output:?}\n");
        }
        Ok(text)
    }
}

/// Every request ends once, in any order of inputs, and the requests of a connection are sent in order.
mod laws {
    use super::*;
    use proptest::prelude::*;

    fn input() -> impl Strategy<Value = (Millis, Input)> {
        let request_id = 1..12u64;
        let epoch = 1..5;
        let arrival = (request_id.clone(), 1..3u64, 0..3usize, prop::option::weighted(0.2, 1..5));
        let arrival = arrival.prop_map(|(request_id, connection_id, kind, required_epoch)| {
            let kind = [
                RequestKind::Append { searchable: true },
                RequestKind::Append { searchable: false },
                RequestKind::Repeatable,
            ][kind];
            let from = address(connection_id as u8);
            let (append_epoch, has_predecessors) = (None, false);
            Input::Arrived(Arrival {
                request_id,
                connection_id,
                from,
                kind,
                bytes: 1,
                required_epoch,
                append_epoch,
                has_predecessors,
                is_waiting_read: kind == RequestKind::Repeatable && request_id % 2 == 0,
                patience: 0,
                age: 0,
            })
        });
        let location = (0..5, epoch.clone()).prop_map(|(which, epoch)| {
            Input::MasterLocation(match which {
                0 => MasterLocation::Local { epoch },
                1 => MasterLocation::Draining { epoch },
                2 => MasterLocation::Remote { epoch },
                3 => MasterLocation::Unknown { epoch },
                _ => MasterLocation::ShuttingDown { epoch },
            })
        });
        let outcome =
            prop_oneof![Just(AttemptOutcome::Answered), Just(AttemptOutcome::Refused), Just(AttemptOutcome::Lost)];
        let ended = (request_id.clone(), 1..4u32, outcome);
        let ended = ended.prop_map(|(request_id, attempt, outcome)| Input::Ended { request_id, attempt, outcome });
        let searched = prop_oneof![
            Just(SearchOutcome::Found),
            Just(SearchOutcome::Absent),
            Just(SearchOutcome::Unclear),
            Just(SearchOutcome::Again)
        ];
        let searched = (request_id.clone(), epoch.clone(), searched);
        let searched = searched.prop_map(|(request_id, at, searched)| Input::Searched { request_id, at, searched });
        let began =
            (request_id.clone(), 1..4u32).prop_map(|(request_id, attempt)| Input::Appended { request_id, attempt });
        let input = prop_oneof![
            4 => arrival,
            2 => location,
            3 => ended,
            2 => searched,
            1 => began,
            1 => epoch.prop_map(Input::LogMatches),
            1 => request_id.prop_map(Input::Gone),
            1 => Just(Input::Tick),
        ];
        (0..400u64, input)
    }

    proptest! {
        #[test]
        fn every_request_ends_once_and_none_is_sent_twice_unless_it_may(
            inputs in prop::collection::vec(input(), 0..200)
        ) {
            let mut queue = queue(None, Some(8), None);
            let (mut now, mut out) = (0, Vec::new());
            let mut known: BTreeMap<RequestId, Arrival> = BTreeMap::new();
            let mut ended = BTreeSet::new();
            // Requests that may be in some log: they were sent, and no certain result has come back.
            let mut doubtful: BTreeSet<RequestId> = BTreeSet::new();
            // Requests that the log of this epoch's master lacks. They are in doubt again under the next master.
            let mut absent: BTreeMap<RequestId, Epoch> = BTreeMap::new();
            let mut searches: BTreeSet<RequestId> = BTreeSet::new();
            let mut attempts: BTreeMap<RequestId, u32> = BTreeMap::new();
            let mut location = MasterLocation::Unknown { epoch: 0 };
            for (wait, mut input) in inputs.into_iter().chain([(1_000_000, Input::Tick)]) {
                now += wait;
                match &mut input {
                    Input::Arrived(it) if known.contains_key(&it.request_id) => continue,
                    Input::Arrived(it) => drop(known.insert(it.request_id, *it)),
                    // Epochs only grow (S1).
                    Input::MasterLocation(it) if it.epoch() < location.epoch() => continue,
                    Input::MasterLocation(it) => {
                        doubtful.extend(absent.keys().filter(|_| it.epoch() > location.epoch()));
                        location = *it;
                    }
                    Input::Ended { request_id, attempt, outcome: AttemptOutcome::Refused }
                        if attempts.get(request_id) == Some(attempt)
                            && absent.get(request_id).is_none_or(|at| *at == location.epoch()) =>
                    {
                        doubtful.remove(request_id);
                    }
                    // No log of a later master than the present one is searched.
                    Input::Searched { at, .. } if *at > location.epoch() => continue,
                    Input::Searched { request_id, at, searched } => {
                        let asked = searches.remove(request_id);
                        if asked && *searched == SearchOutcome::Absent {
                            absent.insert(*request_id, *at);
                            doubtful.retain(|it| it != request_id || *at < location.epoch());
                        }
                    }
                    _ => {}
                }
                queue.step(now, input, &mut out);
                for output in out.drain(..) {
                    match output {
                        Output::Send { request_id, attempt, .. } | Output::Run { request_id, attempt, .. } => {
                            let arrival = known[&request_id];
                            prop_assert!(!ended.contains(&request_id));
                            let again = !doubtful.insert(request_id);
                            prop_assert!(
                                !again || arrival.kind == RequestKind::Repeatable, "{request_id} is sent again"
                            );
                            attempts.insert(request_id, attempt);
                            let sent = matches!(output, Output::Send { .. });
                            prop_assert!(!sent || arrival.required_epoch.is_none(), "{request_id} makes a second hop");
                        }
                        Output::Answer(request_id) | Output::Refuse(request_id, _) | Output::Forget(request_id) => {
                            prop_assert!(ended.insert(request_id), "{request_id} ends twice");
                        }
                        Output::SearchLog { request_id, at } => {
                            prop_assert!(doubtful.contains(&request_id));
                            searches.insert(request_id);
                            prop_assert_eq!(at, location.epoch());
                        }
                    }
                }
            }
            // A request leaves `Executing` only when the driver reports its append or its end. All others end by time.
            let waiting = known.keys().filter(|it| !ended.contains(it)).count();
            prop_assert_eq!(queue.requests.len(), waiting);
            let entering = |it: &Request| matches!(it.state, State::Executing { .. });
            prop_assert!(queue.requests.values().all(entering));
            prop_assert!(queue.in_doubt.is_empty());
            let mut taken = Taken::default();
            queue.requests.values().filter(|it| it.has_place).for_each(|it| taken.add(it.bytes));
            let budgets = [&queue.budget, &queue.budget_of_waiting_reads];
            let count = budgets.iter().map(|budget| budget.taken.count).sum();
            let bytes = budgets.iter().map(|budget| budget.taken.bytes).sum();
            prop_assert_eq!(Taken { count, bytes }, taken);
            let by_address = budgets.iter().flat_map(|budget| budget.taken_by.values());
            prop_assert_eq!(by_address.map(|own| own.count).sum::<usize>(), taken.count);
        }
    }
}
