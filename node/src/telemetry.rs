//! Sets up the log output of a process.

mod log_file;

use crate::background_writer::BackgroundWriter;
use log_file::LogFile;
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
/// Where that writer writes, if there is a log file.
static TO_FILE: OnceLock<ToFile> = OnceLock::new();

/// Prints each request that this process sends to stderr, with the seconds since this call.
pub fn print_requests() {
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false);
    let lines = lines.with_timer(uptime()).with_level(false).with_target(false);
    let only = Targets::new().with_target(REQUESTS, LevelFilter::TRACE);
    let _already = tracing_subscriber::registry().with(lines.with_filter(only)).try_init();
}

/// Logs to stderr. `RUST_LOG` chooses levels and targets (`info,ha=debug`), by default INFO. `BATON_LOG_FORMAT=json`
/// writes JSON lines. `BATON_LOG_FILE` names a file that takes the lines instead, or with `BATON_LOG_STDERR=true` as
/// well. A process that already logs, such as a test, keeps its output.
pub fn init() {
    init_at(LevelFilter::INFO);
}

/// The same with another default level.
pub fn init_at(level: LevelFilter) {
    let path = std::env::var_os("BATON_LOG_FILE").filter(|it| !it.is_empty());
    let (file, is_on_stderr) = (path.as_ref().map(|it| LogFile::create(it.into())), is_set("BATON_LOG_STDERR", "true"));
    let out: Box<dyn Write + Send> = match &file {
        Some(Ok(file)) => Box::new(TO_FILE.get_or_init(|| ToFile { file: file.clone(), is_on_stderr })),
        _ => Box::new(io::stderr()),
    };
    let report = |lines| tracing::warn!(lines, "log lines were dropped, because stderr did not take them");
    // Without a thread the lines are written directly.
    if let Ok(writer) = BackgroundWriter::start("log", out, report) {
        STDERR.get_or_init(|| writer);
    }
    let wanted = std::env::var("RUST_LOG").ok().filter(|it| !it.is_empty());
    let parsed = wanted.as_ref().map(|it| it.parse::<Targets>());
    // raft-rs (target `slog`) reports every vote at INFO. Any peer can make h2 warn.
    let default =
        || Targets::new().with_default(level).with_targets([("slog", LevelFilter::WARN), ("h2", LevelFilter::ERROR)]);
    let (filter, refused) = match parsed {
        None => (default(), None),
        Some(Ok(filter)) => (filter, None),
        Some(Err(why)) => (default(), Some(why)),
    };
    let json = is_set("BATON_LOG_FORMAT", "json");
    let writer = move || LineLimit { out: Stderr, json };
    let lines =
        tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(file.is_none() && io::stderr().is_terminal());
    let lines = if json { lines.json().boxed() } else { lines.boxed() };
    let _already = tracing_subscriber::registry().with(lines.with_filter(filter)).try_init();
    if let (Some(path), Some(Err(why))) = (path, file) {
        tracing::warn!(?path, %why, "BATON_LOG_FILE cannot be written, so the log goes only to stderr");
    }
    if let Some(why) = refused {
        tracing::warn!(value = wanted, %why, "RUST_LOG is ignored: write levels and targets, as in `info,ha=debug`");
    }
}

fn is_set(variable: &str, value: &str) -> bool {
    std::env::var(variable).is_ok_and(|it| it == value)
}

/// Repeats a line of stdout in the log file, if there is one. RocketMQ's users look for `boot success` there.
pub fn copy_to_file(line: &str) {
    let _on_stdout_anyway = TO_FILE.get().map(|it| it.file.append(format!("{line}\n").as_bytes()));
}

/// Writes a line to stderr behind the log's lines, and waits as [`flush`] does.
pub fn print_error(line: &str) {
    let _nobody_to_tell = Stderr.write_all(format!("{line}\n").as_bytes());
    flush();
    if TO_FILE.get().is_some_and(|it| !it.is_on_stderr) {
        let _nobody_to_tell = writeln!(io::stderr(), "{line}");
    }
}

/// Waits for the log's lines so far, but only for a moment. Call this before the process ends.
pub fn flush() {
    STDERR.get().inspect(|it| it.flush(FLUSH_WITHIN));
}

/// How many log lines stderr has not taken.
pub(crate) fn dropped_lines() -> u64 {
    STDERR.get().map_or(0, BackgroundWriter::dropped)
}

struct ToFile {
    file: LogFile,
    is_on_stderr: bool,
}

/// Takes one line in each write. Stderr gets what the file refuses.
impl Write for &ToFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.file.append(line).is_err() || self.is_on_stderr {
            io::stderr().write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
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
