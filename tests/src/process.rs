//! A child process in a process group of its own. Its output goes to a file, and it never outlives the test.

use crate::{ask_within, wait_until};
use rustix::process::{Pid, Signal};
use std::cell::Cell;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

/// Returns the path of a program under test. It is in the folder `BATON_PROGRAMS`, or else in `target/<profile>/`,
/// above the folder of the running test.
pub fn binary(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the running test has a path");
    let build = test.ancestors().find(|it| it.ends_with("build")).expect("the test is in target/<profile>/build");
    let path = std::env::var_os("BATON_PROGRAMS").map_or(build.with_file_name(name), |it| Path::new(&it).join(name));
    assert!(path.exists(), "{} is missing: build what is tested first (make programs)", path.display());
    path
}

pub struct Process {
    pub name: String,
    child: Child,
    log: PathBuf,
    /// Where the output of this run begins. A restarted process appends to the same file.
    log_start: u64,
    /// The test's folder may be deleted before this is dropped.
    opened_log: File,
    ended: Option<ExitStatus>,
}

impl Process {
    /// Starts `command`, and appends its output to `log`.
    pub fn start(name: &str, mut command: Command, log: &Path) -> Process {
        command.stdin(Stdio::null());
        Process::start_as_is(name, command, log)
    }

    /// Does the same for a program that reads [commands](Process::send_line).
    pub fn start_told(name: &str, mut command: Command, log: &Path) -> Process {
        command.stdin(Stdio::piped());
        Process::start_as_is(name, command, log)
    }

    fn start_as_is(name: &str, mut command: Command, log: &Path) -> Process {
        let out = OpenOptions::new().create(true).append(true).open(log).expect("log file");
        let log_start = out.metadata().expect("log file").len();
        command.stdout(out.try_clone().expect("log file")).stderr(out).process_group(0);
        // SAFETY: only one async-signal-safe system call runs between fork and exec.
        unsafe {
            command.pre_exec(|| {
                rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
                Ok(())
            });
        }
        let child = spawn(command).unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        let opened_log = File::open(log).expect("log file");
        Process { name: name.to_owned(), child, log: log.to_owned(), log_start, opened_log, ended: None }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the memory in use, in KiB.
    #[track_caller]
    pub fn resident_kib(&self) -> u64 {
        self.status_kib("VmRSS:")
    }

    /// Returns the memory in use without mapped files, in KiB.
    #[track_caller]
    pub fn anonymous_kib(&self) -> u64 {
        self.status_kib("RssAnon:")
    }

    /// Returns the most memory that was ever in use, in KiB.
    #[track_caller]
    pub fn peak_kib(&self) -> u64 {
        self.status_kib("VmHWM:")
    }

    /// Returns how long the process has computed, in ms. This does not depend on what else the machine does.
    pub fn cpu_ms(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.id())).expect("the process runs");
        // The name in parentheses may contain spaces. The times are the 12th and 13th fields behind it, in 10 ms.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        fields.skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum::<u64>() * 10
    }

    #[track_caller]
    fn status_kib(&self, key: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).expect("the process runs");
        let line = status.lines().find_map(|it| it.strip_prefix(key)).expect(key);
        line.trim().trim_end_matches("kB").trim().parse().expect("KiB")
    }

    /// Writes a line to the standard input. The process must come from [`Process::start_told`].
    #[track_caller]
    pub fn send_line(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().expect("started with an input");
        let told = input.write_all(format!("{line}\n").as_bytes()).and_then(|()| input.flush());
        told.unwrap_or_else(|error| panic!("{} does not listen ({error}):\n{}", self.name, tail(&self.output(), 40)));
    }

    /// Returns what this run has written so far.
    pub fn output(&self) -> String {
        written(&self.log, self.log_start)
    }

    /// Waits for `text` in the output. Panics if the process ends first, or after `within`.
    #[track_caller]
    pub fn wait_for_output(&mut self, text: &str, within: Duration) {
        let outcome = ask_within(within, || {
            // In this order, so that text which the process wrote before its end is not missed.
            let ended = self.has_ended();
            let said = self.output().contains(text);
            (said || ended.is_some()).then_some((said, ended))
        });
        let why = match outcome {
            Some((true, _)) => return,
            Some((false, ended)) => format!("ended ({ended:?}) before it said `{text}`"),
            None => format!("has not said `{text}` within {within:?}"),
        };
        panic!("{} {why}:\n{}", self.name, self.output());
    }

    pub fn has_ended(&mut self) -> Option<ExitStatus> {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().expect("a child can be waited for");
        }
        self.ended
    }

    #[track_caller]
    pub fn wait_for_end(&mut self, within: Duration) -> ExitStatus {
        let Some(status) = ask_within(within, || self.has_ended()) else {
            panic!("{} has not ended within {within:?}:\n{}", self.name, self.output());
        };
        status
    }

    /// Sends SIGKILL, and returns when the kernel has ended the process and closed its sockets.
    pub fn kill(&mut self) {
        if self.has_ended().is_none() {
            self.signal(Signal::KILL);
            self.ended = Some(self.child.wait().expect("a child can be waited for"));
        }
    }

    /// Sends SIGSTOP, and waits until every thread has stopped. The kernel may take a while to deliver the signal.
    #[track_caller]
    pub fn pause(&mut self) {
        self.begin_pause();
        let tasks = format!("/proc/{}/task", self.child.id());
        wait_until("all threads have stopped", Duration::from_secs(10), || {
            std::fs::read_dir(&tasks).is_ok_and(|it| it.flatten().all(|task| is_stopped(&task.path())))
        });
    }

    /// Sends SIGSTOP, and does not wait.
    pub fn begin_pause(&mut self) {
        self.signal(Signal::STOP);
    }

    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, and returns the exit status.
    #[track_caller]
    pub fn terminate(&mut self, within: Duration) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end(within)
    }

    fn signal(&mut self, signal: Signal) {
        assert!(self.has_ended().is_none(), "{} has ended by itself:\n{}", self.name, tail(&self.output(), 40));
        let group = Pid::from_raw(self.child.id() as i32).expect("a process id is positive");
        rustix::process::kill_process_group(group, signal).expect("our own child can be signalled");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() || EXPECTS_SKIPS.get() {
            return;
        }
        self.opened_log.seek(SeekFrom::Start(self.log_start)).expect("log file");
        let mut lines = BufReader::new(&self.opened_log).split(b'\n').map_while(Result::ok);
        let skip = lines.find_map(|line| String::from_utf8(line).ok().filter(|it| it.contains(SKIP_WARNING)));
        assert_eq!(skip, None, "{} has skipped messages; call `expect_skips` if the test asks for that", self.name);
    }
}

/// What a broker logs when a group misses messages, and nobody has asked for it.
pub const SKIP_WARNING: &str = "a group is moved past messages that it has not read";

thread_local! {
    static EXPECTS_SKIPS: Cell<bool> = const { Cell::new(false) };
}

/// Every test fails whose broker logs [`SKIP_WARNING`], unless it has called this.
pub fn expect_skips() {
    EXPECTS_SKIPS.set(true);
}

/// Returns the text of a log from this byte on, or nothing if there is no log.
pub fn written(log: &Path, from: u64) -> String {
    let mut text = Vec::new();
    if let Ok(mut file) = File::open(log) {
        let _ = file.seek(SeekFrom::Start(from)).and_then(|_| file.read_to_end(&mut text));
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns the last `lines` lines of `text`.
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<_> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// One thread starts all children, and lives as long as the test process. The kernel sends the death signal when the
/// *thread* that forked has ended, and each test has its own thread.
fn spawn(command: Command) -> std::io::Result<Child> {
    type Job = (Command, Sender<std::io::Result<Child>>);
    static SPAWNER: OnceLock<Mutex<Sender<Job>>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (jobs, queue) = channel::<Job>();
        std::thread::spawn(move || {
            for (mut command, answer) in queue {
                let _ = answer.send(command.spawn());
            }
        });
        Mutex::new(jobs)
    });
    let (answer, child) = channel();
    spawner.lock().expect("spawner").send((command, answer)).expect("spawner");
    child.recv().expect("spawner")
}

/// The state in `/proc/PID/task/TID/stat` follows the name, which may itself contain parentheses and blanks.
fn is_stopped(task: &std::path::Path) -> bool {
    let stat = std::fs::read_to_string(task.join("stat")).unwrap_or_default();
    stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with('T'))
}
