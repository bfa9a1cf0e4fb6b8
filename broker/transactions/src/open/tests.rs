//! Golden scripts with what stands in the two queues, and what the master makes of it.

use super::*;
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/transactions/src/open/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

const POLICY: CheckPolicy = CheckPolicy { timeout_ms: 6_000, interval_ms: 30_000, max_checks: 2, max_stay_ms: 200_000 };

#[derive(goldenscript::Command)]
enum Step {
    /// `begin 5 3`: a mastership begins to read the half queue at 5 and the op queue at 3.
    Begin { half: i64, op: i64 },
    /// `half stored=1000`: the next half message is read. Says whether it had to be.
    Half {
        #[arg(key)]
        stored: Option<i64>,
        #[arg(key)]
        born: Option<i64>,
        /// Seconds.
        #[arg(key)]
        immunity: Option<i64>,
        #[arg(key)]
        checks: Option<i32>,
        #[arg(key)]
        original: Option<i64>,
        /// When the transaction was given up.
        #[arg(key)]
        listed: Option<i64>,
    },
    /// `op 7,8`: the next op entry names these half messages.
    Op(String),
    /// Both queues are read to their ends.
    Ready,
    /// A producer ends a transaction.
    End(i64),
    /// An operator resumes a transaction.
    Resume(i64),
    /// Claims what has to be moved.
    Move {
        #[arg(key)]
        at: Option<i64>,
    },
    /// A producer answers that it does not know.
    Answered(i64),
    /// The end or the copy was not appended.
    Release(i64),
    /// The log has lost the message.
    Gone(i64),
    /// The transactions that are due at this time.
    Due(i64),
    /// `checked 7 at=6000`
    Asked {
        half: i64,
        #[arg(key)]
        at: i64,
    },
    /// No producer of the group is connected.
    Absent {
        half: i64,
        #[arg(key)]
        at: i64,
    },
    /// Where a successor would read on.
    Progress,
}

#[derive(Default)]
struct Stage(OpenTransactions);

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let open = &mut self.0;
        Ok(match step {
            Step::Begin { half, op } => {
                *open = OpenTransactions::new(*half, *op);
                String::new()
            }
            Step::Half { stored, born, immunity, checks, original, listed } => {
                let at = open.next_half();
                if !open.wants_next_half() {
                    return Ok(format!("{at} has ended\n"));
                }
                let stored = stored.unwrap_or(0);
                let half = HalfMessage {
                    position: LogOffset::new(at * 100),
                    topic: "T".into(),
                    producer_group: "PG".into(),
                    since: born.unwrap_or(stored),
                    stored,
                    immunity_ms: immunity.map(|it| it * 1000),
                    checks: checks.unwrap_or(0),
                    original: *original,
                    listed: *listed,
                };
                format!("{at}: {:?}\n", open.on_half(half, &POLICY, stored))
            }
            Step::Op(named) => {
                let named: Vec<i64> = named.split(',').map(str::parse).collect::<Result<_, _>>()?;
                open.on_op(open.next_op(), &named);
                String::new()
            }
            Step::Ready => {
                open.caught_up();
                String::new()
            }
            Step::End(half) => format!("{:?}\n", open.claim(*half, ClaimedFor::End)),
            Step::Resume(half) => format!("{:?}\n", open.claim_given_up(*half)),
            Step::Answered(half) => {
                open.responded(*half);
                String::new()
            }
            Step::Move { at } => {
                let to_move: Vec<i64> = open.to_move(&POLICY, at.unwrap_or(0), 10).iter().map(|it| it.0).collect();
                to_move.iter().map(|it| format!("{it}: {:?}\n", open.claim(*it, ClaimedFor::Move))).collect()
            }
            Step::Release(half) => {
                open.release(*half);
                String::new()
            }
            Step::Gone(half) => format!("was open: {}\n", open.close(*half)),
            Step::Due(now) => {
                let due = open.due(&POLICY, *now, 10);
                due.iter().map(|it| format!("{} {:?}, {} before\n", it.half_offset, it.step, it.checks)).collect()
            }
            Step::Asked { half, at } => {
                open.checked(*half, &POLICY, *at);
                String::new()
            }
            Step::Absent { half, at } => {
                open.postpone(*half, &POLICY, *at);
                String::new()
            }
            Step::Progress => {
                let ((half, op), topics) = (open.progress(), open.by_topic().collect::<Vec<_>>());
                format!("half {half}, op {op}; open: {topics:?}\n")
            }
        })
    }
}

#[test]
fn a_topic_whose_transactions_stay_open_does_not_stop_the_others() {
    let mut open = OpenTransactions::default();
    let prepare = |topic: &str| {
        open.on_half(HalfMessage { topic: topic.into(), ..HalfMessage::default() }, &POLICY, 0);
        (open.is_full("stuck"), open.is_full("other"))
    };
    let seen = ["stuck", "stuck", "stuck", "a", "b", "c"].map(prepare);
    assert_eq!(seen[1..], [(false, false), (true, false), (true, false), (true, false), (true, true)]);
}

#[test]
fn the_position_of_a_half_message_is_known_before_it_is_read() {
    let mut open = OpenTransactions::new(7, 0);
    open.appended(7, LogOffset::new(4096));
    assert_eq!(
        [(7, 4096), (7, 4097), (8, 4096)].map(|(half, at)| open.is_at(half, LogOffset::new(at))),
        [true, false, false]
    );
    open.on_op(0, &[7]);
    assert!(!open.wants_next_half());
    open.caught_up();
    assert!(!open.is_at(7, LogOffset::new(4096)), "its transaction has ended");
}

/// A successor that reads from the offsets of any moment finds the same transactions open.
mod laws {
    use super::*;
    use proptest::prelude::*;

    /// A log of half messages (`None`) and op entries, which name half messages before them.
    fn log() -> impl Strategy<Value = Vec<Option<Vec<usize>>>> {
        let entry = prop_oneof![2 => Just(None), 3 => prop::collection::vec(0..40usize, 1..4).prop_map(Some)];
        prop::collection::vec(entry, 0..80)
    }

    /// The half queue's length, and what each op entry names.
    fn queues(log: &[Option<Vec<usize>>]) -> (i64, Vec<Vec<i64>>) {
        let (mut halves, mut ops) = (0, Vec::new());
        for entry in log {
            match entry {
                None => halves += 1,
                Some(named) if halves > 0 => ops.push(named.iter().map(|it| *it as i64 % halves).collect()),
                Some(_) => {}
            }
        }
        (halves, ops)
    }

    fn read(open: &mut OpenTransactions, (halves, ops): &(i64, Vec<Vec<i64>>)) {
        for op in open.next_op()..ops.len() as i64 {
            open.on_op(op, &ops[op as usize]);
        }
        while open.next_half() < *halves {
            if open.wants_next_half() {
                open.on_half(HalfMessage::default(), &POLICY, 0);
            }
        }
        open.caught_up();
    }

    fn are_open(open: &OpenTransactions) -> Vec<i64> {
        open.open.keys().copied().collect()
    }

    proptest! {
        #[test]
        fn a_successor_finds_what_is_open(log in log(), read_to in 0..80usize) {
            let whole = queues(&log);
            let mut master = OpenTransactions::default();
            read(&mut master, &queues(&log[..read_to.min(log.len())]));
            let (half, op) = master.progress();
            read(&mut master, &whole);
            let mut successor = OpenTransactions::new(half, op);
            read(&mut successor, &whole);
            let named: BTreeSet<i64> = whole.1.iter().flatten().copied().collect();
            let real: Vec<i64> = (0..whole.0).filter(|it| !named.contains(it)).collect();
            prop_assert_eq!(are_open(&master), real.clone());
            prop_assert_eq!(are_open(&successor), real);
        }
    }
}
