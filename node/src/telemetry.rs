//! Sets up the log output of a process.

use crate::background_writer::BackgroundWriter;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::time::Duration;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::time::uptime;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The target of events about requests that this process sends. They have the level TRACE.
pub(crate) const REQUESTS: &str = "requests";

/// Bytes of a log line. A line that quotes a peer's request must not fill the disk.
const LONGEST_LINE: usize = 16 << 10;

/// How long [`flush`] waits for a stderr that nobody may read.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);

/// The writer of a server's stderr, from [`init`] on.
static STDERR: OnceLock<BackgroundWriter> = OnceLock::new();

/// Prints each request that this process sends to stderr, with the seconds since this call.
pub fn print_requests() {
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false);
    let lines = lines.with_timer(uptime()).with_level(false).with_target(false);
    let only = Targets::new().with_target(REQUESTS, LevelFilter::TRACE);
    let _already = tracing_subscriber::registry().with(lines.with_filter(only)).try_init();
}

/// Logs to stderr. `RUST_LOG` chooses levels and targets (`info,ha=debug`), by default INFO. `BATON_LOG_FORMAT=json`
/// writes JSON lines. A process that already logs, such as a test, keeps its output.
pub fn init() {
    let report = |lines| tracing::warn!(lines, "log lines were dropped, because stderr did not take them");
    // Without a thread the lines are written directly.
    if let Ok(writer) = BackgroundWriter::start("log", io::stderr(), report) {
        STDERR.get_or_init(|| writer);
    }
    let wanted = std::env::var("RUST_LOG").ok().filter(|it| !it.is_empty());
    let parsed = wanted.as_ref().map(|it| it.parse::<Targets>());
    // raft-rs (target `slog`) reports every vote at INFO. Any peer can make h2 warn.
    let default = || {
        Targets::new()
            .with_default(LevelFilter::INFO)
            .with_targets([("slog", LevelFilter::WARN), ("h2", LevelFilter::ERROR)])
    };
    let (filter, refused) = match parsed {
        None => (default(), None),
        Some(Ok(filter)) => (filter, None),
        Some(Err(why)) => (default(), Some(why)),
    };
    let json = std::env::var("BATON_LOG_FORMAT").is_ok_and(|it| it == "json");
    let writer = move || LineLimit { out: Stderr, json };
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(io::stderr().is_terminal());
    let lines = if json { lines.json().boxed() } else { lines.boxed() };
    let _already = tracing_subscriber::registry().with(lines.with_filter(filter)).try_init();
    if let Some(why) = refused {
        tracing::warn!(value = wanted, %why, "RUST_LOG is ignored: write levels and targets, as in `info,ha=debug`");
    }
}

/// Writes a line to stderr behind the log's lines, and waits as [`flush`] does.
pub fn print_error(line: &str) {
    let _nobody_to_tell = Stderr.write_all(format!("{line}\n").as_bytes());
    flush();
}

/// Waits for the log's lines so far, but only for a moment. Call this before the process ends.
pub fn flush() {
    STDERR.get().inspect(|it| it.flush(FLUSH_WITHIN));
}

/// How many log lines stderr has not taken.
pub(crate) fn dropped_lines() -> u64 {
    STDERR.get().map_or(0, BackgroundWriter::dropped)
}

/// Takes one line in each write.
struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match STDERR.get() {
            Some(writer) => writer.write(line.to_vec()),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Keeps only the beginning of a line above [`LONGEST_LINE`]. The subscriber passes each line in one write.
struct LineLimit<W> {
    out: W,
    json: bool,
}

impl<W: Write> Write for LineLimit<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        const KEPT: usize = 1024;
        let bytes = line.len();
        if bytes <= LONGEST_LINE {
            return self.out.write_all(line).map(|()| bytes);
        }
        let beginning = String::from_utf8_lossy(&line[..KEPT]);
        let short = match self.json {
            true => format!("{}\n", serde_json::json!({ "beginning": beginning, "bytes": bytes })),
            false => format!("{beginning}… ({bytes} bytes)\n"),
        };
        self.out.write_all(short.as_bytes()).map(|()| bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_is_cut_and_stays_json() {
        let written = |json, size| {
            let mut writer = LineLimit { out: Vec::new(), json };
            writer.write_all(&vec![b'"'; size]).unwrap();
            writer.out
        };
        assert_eq!(written(false, LONGEST_LINE).len(), LONGEST_LINE);
        assert!(written(false, LONGEST_LINE + 1).len() < 2048);
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&written(true, 1 << 20)).unwrap()["bytes"], 1 << 20);
    }
}
