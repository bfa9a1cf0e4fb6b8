//! Golden scripts with a client's requests and the links of its relay.

use super::*;
use std::error::Error;
use std::fmt::Write;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/forwarding/src/relay/scripts" as scripts => run_script }

const HOLD_MS: Millis = 2_500;

fn run_script(path: &Path) {
    let mut stage = Stage { relay: Relay::new(Order::OfArrival, HOLD_MS), now: 0, attempts: BTreeMap::new() };
    goldenscript::run(&mut stage, path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    Unordered,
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
    Pass(Millis),
}

struct Stage {
    relay: Relay,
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
        let arrived = |request_id: &RequestId, treatment| Input::Arrived { request_id: *request_id, treatment, age: 0 };
        let link = |set: &str, access| Input::Connected(Target { set: set.into(), address: "host:1".into(), access });
        let ended = |request_id: &RequestId, outcome| Input::Ended {
            request_id: *request_id,
            attempt: self.attempts[request_id],
            outcome,
        };
        let input = match step {
            Step::Unordered => {
                self.relay = Relay::new(Order::Any, HOLD_MS);
                return Ok(String::new());
            }
            Step::Pass(time) => return self.pass(*time),
            Step::Send(id) => arrived(id, Treatment::SEND),
            Step::Change(id) => arrived(id, Treatment::AT_MOST_ONCE),
            Step::Pull(id, patience) => arrived(id, Treatment { patience: *patience, ..Treatment::REPEATABLE }),
            Step::OldSend(id, age) => Input::Arrived { request_id: *id, treatment: Treatment::SEND, age: *age },
            Step::OldAck(id, age) => Input::Arrived { request_id: *id, treatment: Treatment::SETTLEMENT, age: *age },
            Step::Master(epoch) => link("a", Access::Master { epoch: *epoch }),
            Step::MasterOfOtherSet(epoch) => link("b", Access::Master { epoch: *epoch }),
            Step::Slave => link("a", Access::Replica),
            Step::Foreign => link("a", Access::Foreign),
            Step::Closing => Input::Closing,
            Step::Disconnected => Input::Disconnected,
            Step::Down => Input::SetIsDown,
            Step::Answered(id) => ended(id, AttemptOutcome::Answered),
            Step::Refused(id) => ended(id, AttemptOutcome::Refused),
        };
        self.step(input)
    }
}
