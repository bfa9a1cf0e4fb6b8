//! A shell in a folder of its own. Its variables persist between commands, and servers keep running in the background.

use baton_tests::java::Java;
use baton_tests::netns::{Network, TRUSTED_NETWORKS};
use baton_tests::process::{Process, binary};
use baton_tests::{TIMEOUT, ask_within, started_again};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The shell types faster than a person. So `mqadmin` waits while its error says that a server is still starting or
/// connecting, or that an election is under way. Any other error ends the test.
const PRELUDE: &str = r#"set -e
# A command that fails ends the shell. Its servers must not outlive the test.
trap 'kill -9 0' EXIT
not_ready='connection refused|no broker is registered|is not known to the nameserver|No topic route|knows no broker set'
not_ready+='|knows a leader|no leader is known|not the leader|no master|compare their logs|try again'
not_ready+='|not on any other replica|in-sync replicas not enough'
# Runs a program, and also keeps its errors in `errors`.
noting_errors() {
    local status=0
    { errors=$("$@" < /dev/null 2>&1 >&3) || status=$?; } 3>&1
    [ -z "$errors" ] || echo "$errors" >&2
    return $status
}
mqadmin() {
    local deadline=$((SECONDS + 60))
    until noting_errors command mqadmin "$@"; do
        [[ $errors =~ $not_ready ]] && ((SECONDS < deadline)) || return 1
        sleep 0.2
    done
}
# As `java::again_if`: a JVM on a busy machine may load its classes for longer than its first request may take.
java() {
    noting_errors timeout 55 java "$@" && return
    [[ $errors =~ 'call timeout'|DEADLINE_EXCEEDED|TimeoutException ]] || return 1
    echo '-- java starts again --' >&2
    timeout 55 java "$@" < /dev/null
}
"#;
const JAVA_STARTS_AGAIN: &str = "-- java starts again --";

pub struct Terminal {
    shell: Process,
    folder: PathBuf,
    /// How many inputs have been run so far.
    done: usize,
}

impl Terminal {
    pub fn open(parent: &Path, name: &str) -> Terminal {
        Terminal::open_with(Command::new("bash"), parent, name)
    }

    /// On the host with this name, which trusts nobody.
    pub fn open_on(network: &Network, parent: &Path, name: &str) -> Terminal {
        let mut bash = network.command(name, Path::new("unshare"));
        bash.args(["--mount", "--propagation", "private", "bash"]).env_remove(TRUSTED_NETWORKS);
        Terminal::open_with(bash, parent, name)
    }

    fn open_with(mut bash: Command, parent: &Path, name: &str) -> Terminal {
        let folder = parent.join(name);
        std::fs::create_dir_all(&folder).expect("a folder");
        let programs = binary("mqadmin").parent().expect("the programs' folder").display().to_string();
        let path = std::env::var("PATH").unwrap_or_default();
        bash.args(["--noprofile", "--norc"]).current_dir(&folder);
        // The user's own settings must not reach the shell.
        bash.env("PATH", format!("{programs}:{path}")).env("HOME", &folder).env_remove("NAMESRV_ADDR");
        let shell = Process::start_told(name, bash, &parent.join(format!("{name}.txt")));
        let mut terminal = Terminal { shell, folder, done: 0 };
        terminal.types(PRELUDE);
        terminal
    }

    /// Types these lines, waits until they have run, and returns their output. A command that fails ends the shell and
    /// the test.
    #[track_caller]
    pub fn types(&mut self, text: &str) -> String {
        self.done += 1;
        let (before, mark) = (self.shell.output().len(), format!("-- typed {} --", self.done));
        self.shell.send_line(&format!("{}\necho '{mark}'", text.trim_end()));
        self.shell.wait_for_output(&mark, 2 * TIMEOUT);
        let said = self.shell.output()[before..].replace(&mark, "");
        if said.contains(JAVA_STARTS_AGAIN) {
            started_again("a Java client's first request has timed out");
        }
        said
    }

    /// Repeats a line until its output is as wanted, and returns the output.
    #[track_caller]
    pub fn until(&mut self, line: &str, is_wanted: impl Fn(&str) -> bool) -> String {
        let mut said = String::new();
        let found = ask_within(TIMEOUT, || {
            said = self.types(line);
            is_wanted(&said).then_some(())
        });
        assert!(found.is_some(), "`{line}` never said what is wanted; last:\n{said}");
        said
    }

    /// Prints the last lines of the logs that commands have written into this folder.
    fn print_logs(&self) {
        let files = std::fs::read_dir(&self.folder).into_iter().flatten().flatten().map(|it| it.path());
        for log in files.filter(|it| it.extension().is_some_and(|it| it == "log")) {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            println!("---- {}, its last lines:\n{}", log.display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }

    /// Makes RocketMQ's client available in this folder, as if it had been fetched there.
    pub fn has_java(&mut self, java: &Java) {
        let link = |to: &Path, name: &str| std::os::unix::fs::symlink(to, self.folder.join(name)).expect("a link");
        std::fs::create_dir(self.folder.join("target")).expect("a folder");
        link(java.libraries(), "target/java");
        link(&Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("examples"), "examples");
        // The client writes its logs to the user's home, which a JVM does not take from HOME.
        self.types("export JAVA_TOOL_OPTIONS=-Duser.home=$PWD");
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}
