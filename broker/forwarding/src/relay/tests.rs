//! Golden scripts with a client's requests and the links of its relay.

use super::*;
use proto::Epoch;
use std::error::Error;
use std::fmt::Write;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/forwarding/src/relay/scripts" as scripts => run_script }

const HOLD_MS: Millis = 2_500;

fn run_script(path: &Path) {
    let mut stage =
        Stage { relay: Relay::new(HOLD_MS), order: Order::OfConnection(1), now: 0, attempts: BTreeMap::new() };
    goldenscript::run(&mut stage, path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    Unordered,
    /// The next requests come on this connection.
    Connection(u64),
    Send(RequestId),
    /// A request that must not be executed twice, and that no log shows.
    Change(RequestId),
    Pull(RequestId, Millis),
    /// A send, or an acknowledgement, that has waited so long in its socket.
    OldSend(RequestId, Millis),
    OldAck(RequestId, Millis),
    /// A link to the master of this epoch.
    Master(Epoch),
    MasterOfOtherSet(Epoch),
    Slave,
    Foreign,
    Closing,
    Disconnected,
    Down,
    Answered(RequestId),
    Refused(RequestId),
    Lost(RequestId),
    Pass(Millis),
}

struct Stage {
    relay: Relay,
    order: Order,
    now: Millis,
    attempts: BTreeMap<RequestId, u32>,
}

impl Stage {
    fn step(&mut self, input: Input) -> Result<String, Box<dyn Error>> {
        let mut outputs = Vec::new();
        self.relay.step(self.now, input, &mut outputs);
        let mut text = String::new();
        for output in outputs {
            match output {
                Output::Send { request_id, attempt, repeat_age } => {
                    self.attempts.insert(request_id, attempt);
                    let mark = repeat_age.map(|age| format!(", as a repeat after {age} ms")).unwrap_or_default();
                    writeln!(text, "{} send {request_id}{mark}", self.now)?;
                }
                Output::Answer(request_id) => writeln!(text, "{} answer {request_id}", self.now)?,
                Output::Refuse(request_id, why) => writeln!(text, "{} refuse {request_id}: {why:?}", self.now)?,
            }
        }
        Ok(text)
    }

    /// Ticks only when the relay asks for it, as the driver does.
    fn pass(&mut self, time: Millis) -> Result<String, Box<dyn Error>> {
        let end = self.now + time;
        let mut text = String::new();
        while let Some(period) = self.relay.next_tick().filter(|period| self.now + period <= end) {
            self.now += period;
            text += &self.step(Input::Tick)?;
        }
        self.now = end;
        Ok(text)
    }
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let order = self.order;
        let aged = |id: &RequestId, treatment, age| Input::Arrived { request_id: *id, treatment, order, age };
        let arrived = |id, treatment| aged(id, treatment, 0);
        let link = |set: &str, access| Input::Connected(Target { set: set.into(), address: "host:1".into(), access });
        let ended = |request_id: &RequestId, outcome| Input::Ended {
            request_id: *request_id,
            attempt: self.attempts[request_id],
            outcome,
        };
        let input = match step {
            Step::Unordered => {
                self.order = Order::Any;
                return Ok(String::new());
            }
            Step::Connection(id) => {
                self.order = Order::OfConnection(*id);
                return Ok(String::new());
            }
            Step::Pass(time) => return self.pass(*time),
            Step::Send(id) => arrived(id, Treatment::SEND),
            Step::Change(id) => arrived(id, Treatment::AT_MOST_ONCE),
            Step::Pull(id, poll_ms) => arrived(id, Treatment { poll_ms: *poll_ms, ..Treatment::REPEATABLE }),
            Step::OldSend(id, age) => aged(id, Treatment::SEND, *age),
            Step::OldAck(id, age) => aged(id, Treatment::SETTLEMENT, *age),
            Step::Master(epoch) => link("a", Access::Master { epoch: *epoch }),
            Step::MasterOfOtherSet(epoch) => link("b", Access::Master { epoch: *epoch }),
            Step::Slave => link("a", Access::Replica),
            Step::Foreign => link("a", Access::Foreign),
            Step::Closing => Input::Closing,
            Step::Disconnected => Input::Disconnected,
            Step::Down => Input::SetIsDown,
            Step::Answered(id) => ended(id, AttemptOutcome::Answered),
            Step::Refused(id) => ended(id, AttemptOutcome::Refused),
            Step::Lost(id) => ended(id, AttemptOutcome::Lost),
        };
        self.step(input)
    }
}

/// What holds for any order of inputs.
mod laws {
    use super::*;
    use proptest::prelude::*;

    fn input() -> impl Strategy<Value = Input> {
        let treatment = prop::sample::select(vec![Treatment::SEND, Treatment::AT_MOST_ONCE, Treatment::REPEATABLE]);
        let arrived = (treatment, 1..3u64).prop_map(|(treatment, connection)| Input::Arrived {
            request_id: 0,
            treatment,
            order: Order::OfConnection(connection),
            age: 0,
        });
        let access = prop_oneof![4 => (1..6).prop_map(|epoch| Access::Master { epoch: Epoch(epoch) }), 1 => Just(Access::Foreign)];
        let connected =
            access.prop_map(|access| Input::Connected(Target { set: "a".into(), address: "host:1".into(), access }));
        let outcome =
            prop::sample::select(vec![AttemptOutcome::Answered, AttemptOutcome::Refused, AttemptOutcome::Lost]);
        let ended = (0..12u64, 1..4u32, outcome);
        let ended = ended.prop_map(|(request_id, attempt, outcome)| Input::Ended { request_id, attempt, outcome });
        let other = prop::sample::select(vec![Input::Closing, Input::Disconnected, Input::SetIsDown, Input::Tick]);
        prop_oneof![2 => arrived, 2 => connected, 4 => ended, 2 => other]
    }

    /// What the test knows of an open request.
    struct Known {
        kind: RequestKind,
        order: Order,
        /// The attempt that a broker has now.
        under_way: Option<u32>,
        /// The last broker that may have executed it.
        doubtful_at: Option<Target>,
    }

    proptest! {
        #[test]
        fn requests_end_once_keep_their_order_and_are_executed_twice_only_if_they_may(
            inputs in prop::collection::vec((0..400u64, input()), 0..200)
        ) {
            let (mut relay, mut now, mut out) = (Relay::new(HOLD_MS), 0, Vec::new());
            let (mut open, mut next_id, mut target) = (BTreeMap::<RequestId, Known>::new(), 0, None::<Target>);
            let with_disconnects = inputs.into_iter().flat_map(|(wait, input)| match input {
                Input::Connected(_) | Input::SetIsDown => vec![(wait, Input::Disconnected), (0, input)],
                _ => vec![(wait, input)],
            });
            for (wait, mut input) in with_disconnects.chain([(0, Input::Disconnected), (1_000_000, Input::Tick)]) {
                now += wait;
                let lose = |request: &mut Known| request.under_way.take().map(|_| request.doubtful_at = target.clone());
                match &mut input {
                    Input::Arrived { request_id, treatment, order, .. } => {
                        (*request_id, next_id) = (next_id, next_id + 1);
                        let known = Known { kind: treatment.kind, order: *order, under_way: None, doubtful_at: None };
                        open.insert(*request_id, known);
                    }
                    Input::Connected(next) => target = Some(next.clone()),
                    Input::Disconnected => open.values_mut().for_each(|request| _ = lose(request)),
                    Input::Ended { request_id, attempt, outcome } => match open.get_mut(request_id) {
                        Some(request) if request.under_way != Some(*attempt) => continue,
                        Some(request) if *outcome == AttemptOutcome::Lost => _ = lose(request),
                        Some(request) => request.under_way = None,
                        None => {}
                    },
                    _ => {}
                }
                relay.step(now, input, &mut out);
                for output in out.drain(..) {
                    match output {
                        Output::Send { request_id, attempt, repeat_age } => {
                            let request = &open[&request_id];
                            let is_overtaken = |other: &Known| other.order == request.order && other.under_way.is_none();
                            prop_assert!(!open.range(..request_id).any(|(_, other)| is_overtaken(other)));
                            if let (Some(earlier), false) = (&request.doubtful_at, request.kind == RequestKind::Repeatable) {
                                let is_looked_up = repeat_age.is_some() && target.as_ref().unwrap().succeeds(earlier);
                                prop_assert!(request.kind == RequestKind::Send && is_looked_up, "{request_id} is sent again");
                            }
                            prop_assert_eq!(open.get_mut(&request_id).unwrap().under_way.replace(attempt), None);
                        }
                        Output::Answer(request_id) => prop_assert!(open.remove(&request_id).is_some()),
                        Output::Refuse(request_id, why) => {
                            let request = open.remove(&request_id).expect("a request ends once");
                            let may_be_stored = request.doubtful_at.is_some() && request.kind != RequestKind::Repeatable;
                            prop_assert_eq!(why == ForwardRefusal::Unknown, may_be_stored);
                        }
                    }
                }
            }
            prop_assert!(open.is_empty() && relay.requests.is_empty() && relay.held.is_empty());
        }
    }
}
