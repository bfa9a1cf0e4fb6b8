//! What the server programs share: the command line, the configuration file, the start, the success line and the exit
//! code.
//!
//! The exit code is 0 after SIGTERM, SIGINT, `-h` and `-p`. It is 1 if the command line or a file is wrong, and if the
//! server cannot start or fails. It is 130 if a second SIGINT cuts the stop short.

mod allocator;
pub mod command_line;
mod console;
mod dev;
pub mod dledger;
pub mod ignored_keys;
mod local_proxy;
pub mod notify;
mod offline;
pub mod programs;
mod proxy_file;
pub mod restore;
mod setup;
mod supervise;

pub use command_line::{BrokerArgs, ServerArgs, parse};
pub use ignored_keys::Program;

use anyhow::Context;
use ignored_keys::Effect;
use node::background_writer::BackgroundWriter;
use node::properties::{self, Loaded, UnknownKey};
use serde::Serialize;
use std::future::Future;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Logs warnings about a configuration that is good enough to start with. `unknown` has the keys that none of
/// `programs` reads. Without a warning they would silently do nothing.
pub fn report(programs: &[Program], remarks: &[String], unknown: &[UnknownKey]) {
    remarks.iter().for_each(|it| tracing::warn!("{it}"));
    let mut unmissed = Vec::new();
    for it in unknown {
        let UnknownKey { origin, key, nearest, .. } = it;
        match (programs.iter().find_map(|program| ignored_keys::effect(*program, it)), nearest) {
            (Some(Effect::None(_)), _) => unmissed.push(key.as_str()),
            (Some(Effect::Differs(reason)), _) => tracing::warn!("{origin}: `{key}` has no effect here: {reason}"),
            (None, Some(nearest)) => {
                tracing::warn!("{origin}: unknown key `{key}` is ignored; did you mean `{nearest}`?");
            }
            (None, None) => tracing::warn!("{origin}: unknown key `{key}` is ignored"),
        }
    }
    if !unmissed.is_empty() {
        tracing::info!("no effect here, `-p` says why: {}", unmissed.join(", "));
    }
}

/// Which part of a configuration is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Print {
    All,
    /// Everything except the defaults.
    Given,
}

/// Prints `key=value` lines below comments that say where the values come from.
pub fn print_config<T: Serialize>(what: Print, loaded: &Loaded<T>) -> anyhow::Result<()> {
    let text = properties::print_with_origins(loaded);
    let given = text.split(&format!("# {}\n", properties::DEFAULTS)).next().unwrap_or_default();
    print_line(if what == Print::Given { given } else { &text }.trim_end())
}

/// Prints the keys without effect that [`report`] names in one line, each with its reason, as comments.
pub fn print_unmissed(programs: &[Program], unknown: &[UnknownKey]) -> anyhow::Result<()> {
    let mut heading = Some("# no effect here\n");
    for it in unknown {
        let effect = programs.iter().find_map(|program| ignored_keys::effect(*program, it));
        if let Some(Effect::None(reason)) = effect {
            print_line(&format!("{}# {}: {reason}", heading.take().unwrap_or_default(), it.key))?;
        }
    }
    Ok(())
}

/// Reports that the server accepts requests: on stdout, and to the process that has started it.
/// It serves on if nobody reads stdout, as after its terminal was closed.
pub fn serving(line: &str) {
    // Whoever waits for the line finds the log of the start before it.
    node::telemetry::flush();
    node::telemetry::copy_to_file(line);
    if let Ok(stdout) = BackgroundWriter::start("stdout", std::io::stdout(), |_| ()) {
        stdout.write(format!("{line}\n").into_bytes());
    }
    notify::ready();
    for address in node::listener::socket_activation::unclaimed() {
        tracing::warn!(%address, "a socket was handed over that no port in the configuration is for; connections to it \
            are never answered");
    }
}

/// Writes a line of a result to stdout, and flushes.
pub fn print_line(line: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).context("cannot write to stdout")
}

/// After so many tasks a busy worker thread looks for new data on sockets. With tokio's 61, clients would wait longer
/// while others keep the worker busy. One look takes about a microsecond.
const EVENT_INTERVAL: u32 = 8;

/// Runs a server on its own runtime until it ends. `workers` is the number of the runtime's threads.
pub fn serve<F>(program: &str, workers: usize, body: impl FnOnce(CancellationToken) -> F) -> ExitCode
where
    F: Future<Output = anyhow::Result<()>>,
{
    end_on_panic();
    node::ownership::keep_new_files_private();
    node::parent::watch();
    node::listener::raise_file_limit();
    let outcome = runtime(workers).and_then(|runtime| {
        allocator::purge_periodically().context("cannot start threads")?;
        let outcome = runtime.block_on(async {
            node::shutdown::survive_hangup();
            let stop = node::shutdown::on_signals();
            body(stop).await
        });
        // The server has finished its work. Names that are still being resolved may take minutes.
        runtime.shutdown_background();
        outcome
    });
    finish(program, outcome)
}

/// Starts the threads of one server. Two servers in a process each have their own, so that neither stalls the other.
pub fn runtime(workers: usize) -> anyhow::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(workers).event_interval(EVENT_INTERVAL).enable_all().build().context("cannot start threads")
}

/// Ends the process soon, even if the calling thread gets stuck on a stderr that nobody reads.
fn abort_soon() {
    const LAST_WORDS: Duration = Duration::from_secs(3);
    let _without_limit = std::thread::Builder::new().spawn(|| {
        std::thread::sleep(LAST_WORDS);
        std::process::abort()
    });
}

/// Makes a panic on any thread end the process, after its message is on stderr.
///
/// Otherwise a server that has lost a task would still send heartbeats, and the controllers would take it for healthy.
/// A dead process is replaced at once by another replica, and later restarted by its supervisor.
pub fn end_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        abort_soon();
        print(panic);
        std::process::abort();
    }));
}

/// Returns the exit code. If it is not 0, the reason goes to stderr.
pub fn finish(program: &str, outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => {
            node::telemetry::flush();
            ExitCode::SUCCESS
        }
        Err(error) => {
            node::telemetry::print_error(&format!("{program}: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::end_on_panic;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    const CHILD: &str = "BATON_TEST_PANICS";
    const SIGABRT: i32 = 6;

    /// The test runs itself again in another process, where one thread panics.
    #[test]
    fn a_panic_on_one_thread_ends_the_process() {
        if std::env::var_os(CHILD).is_some() {
            end_on_panic();
            let _lost = std::thread::spawn(|| panic!("a task is lost")).join();
            return;
        }
        let test = std::env::current_exe().expect("this test");
        let name = "tests::a_panic_on_one_thread_ends_the_process";
        let ended = Command::new(test).args(["--exact", name, "--nocapture"]).env(CHILD, "1").output().expect("runs");
        assert_eq!(ended.status.signal(), Some(SIGABRT), "{ended:?}");
        assert!(String::from_utf8_lossy(&ended.stderr).contains("a task is lost"), "{ended:?}");
    }
}
