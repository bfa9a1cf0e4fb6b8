//! Golden scripts of one connection, seen from the slave.

use super::*;
use proto::{BrokerId, Epoch};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/ha/src/replica/slave/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    /// Replica 2, which has promised this epoch. `java` and `fixed` say what its master is.
    Slave {
        #[arg(key)]
        promised: Epoch,
        #[arg(key, optional)]
        java: bool,
        #[arg(key, optional)]
        fixed: bool,
        #[arg(key, optional)]
        compared: usize,
    },
    Connected {
        #[arg(pos, optional)]
        entries: Option<String>,
        #[arg(key)]
        min: Offset,
        #[arg(key)]
        max: Offset,
        #[arg(key, optional)]
        confirm: Offset,
    },
    /// Where the log of a master with a fixed role begins and ends.
    Log {
        #[arg(key)]
        min: Offset,
        #[arg(key)]
        max: Offset,
    },
    Handshake {
        entries: Vec<String>,
        #[arg(key)]
        max: Offset,
    },
    Transfer {
        offset: Offset,
        #[arg(key)]
        size: usize,
        #[arg(key)]
        epoch: Epoch,
        #[arg(key, optional)]
        confirm: Offset,
    },
    /// The master tells the offset of its oldest byte.
    Oldest(Offset),
    Appended(usize),
    Same(usize),
    Different,
    /// The connection ends. Prints how long the slave waits before the next one.
    Ended,
    Reportable(Offset),
    Wait(Millis),
}

#[derive(Default)]
struct Stage {
    now: Millis,
    core: Option<Slave>,
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let input = match step {
            Step::Slave { promised, java, fixed, compared } => {
                let peer = match (*java, *fixed) {
                    (_, true) => Peer::Fixed,
                    (true, false) => Peer::Java,
                    (false, false) => Peer::Baton,
                };
                self.core = Some(Slave::new(config(*promised, peer, *compared)));
                return Ok(String::new());
            }
            Step::Connected { entries, min, max, confirm } => {
                let entries: Vec<String> = entries.iter().flat_map(|it| it.split(' ')).map(str::to_owned).collect();
                Input::Connected(LogFacts {
                    history: EpochHistory::from_entries(parse(&entries)?)?,
                    min: *min,
                    max: *max,
                    confirm: *confirm,
                })
            }
            Step::Log { min, max } => Input::MasterLog(MasterLog { min: *min, max: *max }),
            Step::Handshake { entries, max } => {
                let entries = parse(entries)?;
                let last_epoch = entries.last().map_or(Epoch::NONE, |it| it.epoch);
                Input::Packet(MasterPacket::Handshake(MasterHandshake { max_offset: *max, last_epoch, entries }))
            }
            Step::Transfer { offset, size, epoch, confirm } => Input::Packet(MasterPacket::Transfer(TransferHeader {
                body_size: *size,
                offset: *offset,
                epoch: *epoch,
                epoch_start: 0,
                confirm_offset: *confirm,
            })),
            Step::Ended => {
                let core = self.core.as_mut().ok_or("no slave")?;
                return Ok(format!("again after {} ms\n", core.on_ended(super::DisconnectCause::ByConnection)));
            }
            Step::Oldest(offset) => Input::Oldest(*offset),
            Step::Same(size) => Input::Same(*size),
            Step::Different => Input::Different,
            Step::Appended(size) => Input::Appended(*size),
            Step::Reportable(offset) => Input::Reportable(*offset),
            Step::Wait(ms) => {
                self.now += ms;
                Input::Tick
            }
        };
        let mut out = Vec::new();
        self.core.as_mut().ok_or("no slave")?.step(self.now, input, &mut out);
        Ok(out.iter().map(|it| format!("{it:?}\n")).collect())
    }
}

fn config(promised: Epoch, peer: Peer, compared_bytes: usize) -> SlaveConfig {
    SlaveConfig {
        me: BrokerId(2),
        set_digest: 0,
        promised,
        peer,
        sync_from_last_file: false,
        async_learner: false,
        compared_bytes,
        heartbeat_ms: 5000,
        housekeeping_ms: 20000,
    }
}

fn parse(entries: &[String]) -> Result<Vec<EpochEntry>, Box<dyn Error>> {
    let one = |it: &String| -> Result<EpochEntry, Box<dyn Error>> {
        let (epoch, start) = it.split_once('@').ok_or("want epoch@start")?;
        Ok(EpochEntry { epoch: epoch.parse()?, start: start.parse()? })
    };
    entries.iter().map(one).collect()
}

/// The master may only be slow to begin epoch 5. Otherwise its epoch 4 is empty, and an unclean election has lost ours.
#[test]
fn a_java_master_has_long_to_begin_its_epoch_before_confirmed_messages_are_cut() {
    let entries = vec![EpochEntry { epoch: Epoch(3), start: 0 }, EpochEntry { epoch: Epoch(4), start: 4000 }];
    let tries_until_cut = |confirm| {
        let mut slave = Slave::new(config(Epoch(5), Peer::Java, 0));
        let history = EpochHistory::from_entries(entries.clone()).expect("a history");
        (1..).find(|_| {
            let mut out = Vec::new();
            slave.step(
                0,
                Input::Connected(LogFacts { history: history.clone(), min: 0, max: 4300, confirm }),
                &mut out,
            );
            let handshake = MasterHandshake { max_offset: 4300, last_epoch: Epoch(4), entries: entries.clone() };
            slave.step(0, Input::Packet(MasterPacket::Handshake(handshake)), &mut out);
            out.contains(&Output::Truncate { to: 4000, epoch: Epoch(4) })
        })
    };
    assert_eq!([4000, 4001].map(tries_until_cut), [Some(20), Some(1_200)]);
}
