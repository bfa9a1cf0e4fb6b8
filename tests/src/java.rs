//! Fetches RocketMQ's Java programs and runs them.

use crate::cluster::{Cluster, Node};
use crate::process::Process;
use crate::{loudly, skipped, started_again, wait_for};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;
use std::time::Duration;

const VERSION: &str = "5.5.0";

/// The JVMs of the tests run for seconds, and share few cores. These options save processor time at their start, and
/// allow what RocketMQ's Netty does, so that the JVM prints no warning.
pub(crate) const QUICK_START: [&str; 7] = [
    "--enable-native-access=ALL-UNNAMED",
    "--sun-misc-unsafe-memory-access=allow",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
];

/// What RocketMQ's servers need from the JDK, with little memory.
const SERVER_OPTIONS: [&str; 8] = [
    "-Xms256m",
    "-Xmx1g",
    "-XX:MaxDirectMemorySize=1g",
    "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
    "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    "--add-opens=java.base/java.lang=ALL-UNNAMED",
];

/// A JVM takes seconds where Baton's processes take milliseconds, and several JVMs share a few cores.
pub const JAVA_TIMEOUT: Duration = Duration::from_secs(90);

/// Makes RocketMQ's broker wait for its whole set before it acknowledges, and lets it run on a small machine whose
/// disk is up to 90 % full. Without the last two keys an idle broker takes a third of a core.
pub const JAVA_KEYS: [&str; 8] = [
    "allAckInSyncStateSet=true",
    "cleanFileForciblyEnable=false",
    "diskMaxUsedSpaceRatio=98",
    // A master copies a page of its topics before it reads their version. A slave that asks while a topic is created
    // may get the new version without the topic, and then misses the topic until the next change.
    "enableSplitMetadata=false",
    "registerNameServerPeriod=10000",
    "waitTimeMillsInSendQueue=3000",
    "timerFlushIntervalMs=60000",
    "transactionMetricFlushInterval=300",
];

/// RocketMQ's logging prints a hundred lines about itself when a program starts, which would hide the program's own.
pub(crate) const QUIET_LOGGING: &str =
    "-Dlogback.statusListenerClass=org.apache.rocketmq.logging.ch.qos.logback.core.status.NopStatusListener";

/// RocketMQ's client, tools and servers, ready to run.
pub struct Java {
    libraries: PathBuf,
    /// A temporary home. Otherwise RocketMQ writes logs and offsets to the user's home.
    home: tempfile::TempDir,
    /// The programs' options `-Dkey=value`.
    properties: Vec<String>,
}

impl Java {
    /// Returns `None`, after a warning, if there is no JDK, or if RocketMQ is neither cached nor can be fetched.
    pub fn find() -> Option<Java> {
        static LIBRARIES: OnceLock<Result<PathBuf, String>> = OnceLock::new();
        Java::with(LIBRARIES.get_or_init(|| libraries("interop/java/pom.xml")))
    }

    /// Does the same for RocketMQ's proxy and broker.
    pub fn with_proxy() -> Option<Java> {
        Java::with(&libraries("interop/grpc/pom.xml"))
    }

    fn with(libraries: &Result<PathBuf, String>) -> Option<Java> {
        match libraries {
            Ok(libraries) => {
                let home = tempfile::Builder::new().prefix("baton-java-").tempdir().expect("temporary folder");
                scratch(home.path());
                Some(Java { libraries: libraries.clone(), home, properties: Vec::new() })
            }
            Err(why) => {
                skipped(&format!("no Java peer here, so what needs one did not run: {why}"));
                None
            }
        }
    }

    /// Returns the folder with the client's libraries, as `mvn dependency:copy-dependencies` fills it.
    pub fn libraries(&self) -> &Path {
        &self.libraries
    }

    /// Makes the admin tool sign its requests from now on.
    pub fn sign(&self, access_key: &str, secret: &str) {
        let text = format!("accessKey: {access_key}\nsecretKey: \"{secret}\"\n");
        std::fs::write(self.home.path().join("conf/tools.yml"), text).expect("tools.yml");
    }

    /// Adds a system property, `key=value`, for the programs started from now on.
    pub fn set(&mut self, property: &str) {
        self.properties.push(format!("-D{property}"));
    }

    /// Compiles and starts one of `tests/interop/java/*.java`.
    pub fn start(&self, program: &str, arguments: &[&str]) -> Process {
        Process::start(program, self.program(program, arguments), &self.log(program))
    }

    /// Does the same for a program that reads commands from its standard input.
    pub fn start_told(&self, program: &str, arguments: &[&str]) -> Process {
        Process::start_told(program, self.program(program, arguments), &self.log(program))
    }

    fn program(&self, program: &str, arguments: &[&str]) -> Command {
        static CLASSES: OnceLock<Result<PathBuf, String>> = OnceLock::new();
        let classes = CLASSES.get_or_init(|| compile(&self.libraries)).as_ref().unwrap_or_else(|why| panic!("{why}"));
        let mut command = self.command();
        command.arg("-cp").arg(format!("{}/*:{}", self.libraries.display(), classes.display()));
        command.args(["Launcher", program.trim_end_matches(".java")]).args(arguments);
        command
    }

    fn log(&self, program: &str) -> PathBuf {
        self.home.path().join(format!("{program}.log"))
    }

    /// Runs RocketMQ's mqadmin, and returns its output without the logging framework's own lines. Panics if it fails.
    #[track_caller]
    pub fn mqadmin(&self, nameservers: &str, arguments: &[&str]) -> String {
        let run = self.run_mqadmin(nameservers, arguments);
        let printed = text(&run);
        assert!(run.status.success() && run.stderr.is_empty(), "mqadmin {arguments:?}: {}\n{printed}", run.status);
        printed
    }

    /// Returns what mqadmin prints when it may fail. Its exit status says nothing.
    pub fn mqadmin_says(&self, nameservers: &str, arguments: &[&str]) -> String {
        text(&self.run_mqadmin(nameservers, arguments))
    }

    /// Runs the tool again if its first question, to the nameserver, has timed out. It has changed nothing then.
    fn run_mqadmin(&self, nameservers: &str, arguments: &[&str]) -> Output {
        let mut command = self.program("org.apache.rocketmq.tools.command.MQAdminStartup", arguments);
        command.args(["-n", nameservers]);
        let began_too_slowly = |run: &Output| {
            let errors = String::from_utf8_lossy(&run.stderr);
            errors.contains("RemotingTimeoutException") && errors.contains("getBrokerClusterInfo")
        };
        again_if(began_too_slowly, || command.output().expect("java runs"))
    }

    /// Makes `broker` run RocketMQ's broker from the next start on, with the same configuration and store.
    pub fn takes_over(&self, broker: &mut Node) {
        self.runs(broker, "org.apache.rocketmq.broker.BrokerStartup");
    }

    /// Makes `node` run a JVM with the main class `main` from the next start on.
    pub fn runs(&self, node: &mut Node, main: &str) {
        let home = node.folder.join("java");
        scratch(&home);
        let mut arguments: Vec<_> = SERVER_OPTIONS.iter().chain(&QUICK_START).map(|it| it.to_string()).collect();
        arguments.extend(class_archive(&self.libraries));
        // With TLS each start would search for RSA keys, which takes a random number of seconds.
        arguments.push("-Dtls.server.mode=disabled".to_owned());
        arguments.push(QUIET_LOGGING.to_owned());
        arguments.push(format!("-Duser.home={}", home.display()));
        arguments.push(format!("-Djava.io.tmpdir={}/tmp", home.display()));
        arguments.push(format!("-Drocketmq.home.dir={}", home.display()));
        arguments.extend(["-cp".to_owned(), format!("{}/*", self.libraries.display()), main.to_owned()]);
        let on_host = node.on_host();
        node.run_with(move || {
            let mut command = on_host(Path::new("java"));
            command.args(&arguments);
            command
        });
        node.is_jvm = true;
    }

    /// Returns how to start a server that is measured, with the JVM's own choice of compilers and collector.
    pub fn optimized(&self, main: &'static str) -> impl Fn() -> Command + use<> {
        let (home, libraries) = (self.home.path().to_owned(), self.libraries.join("*"));
        move || {
            let folders = ["user.home", "java.io.tmpdir", "rocketmq.home.dir", "RMQ_PROXY_HOME"];
            let mut command = Command::new("java");
            command.args(SERVER_OPTIONS).args(folders.map(|it| format!("-D{it}={}", home.display())));
            command.args(["-Xms1g", QUIET_LOGGING, "-cp"]).arg(&libraries).arg(main).current_dir(&home);
            command
        }
    }

    /// Makes every process of the cluster run RocketMQ's own program from the next start on.
    pub fn takes_over_all(&self, cluster: &mut Cluster) {
        cluster.controllers.iter_mut().for_each(|it| self.runs(it, "org.apache.rocketmq.controller.ControllerStartup"));
        cluster.nameservers.iter_mut().for_each(|it| self.runs(it, "org.apache.rocketmq.namesrv.NamesrvStartup"));
        cluster.brokers.iter_mut().for_each(|it| self.takes_over(it));
    }

    fn command(&self) -> Command {
        let mut command = Command::new("java");
        let home = self.home.path();
        command.args(QUICK_START).args(class_archive(&self.libraries)).args(["-Xmx256m", QUIET_LOGGING]);
        command.arg(format!("-Duser.home={}", home.display()));
        command.arg(format!("-Djava.io.tmpdir={}/tmp", home.display()));
        command.args(&self.properties);
        command.current_dir(home).env("ROCKETMQ_HOME", home).env_remove("NAMESRV_ADDR");
        command
    }
}

/// Runs a program once or twice. RocketMQ's clients load classes during their first request, and on a busy machine
/// that can take longer than the request's timeout. `began_too_slowly` recognizes such a run.
pub fn again_if<T>(began_too_slowly: impl Fn(&T) -> bool, mut run: impl FnMut() -> T) -> T {
    let first = run();
    if !began_too_slowly(&first) {
        return first;
    }
    started_again("a Java client's first request has timed out");
    run()
}

/// Creates the folders that RocketMQ reads and that JVMs write to.
fn scratch(home: &Path) {
    for folder in ["conf", "tmp"] {
        std::fs::create_dir_all(home.join(folder)).expect("scratch folder");
    }
}

/// Starts a cluster of RocketMQ's processes in the order that they need, and waits until all brokers are in the set.
#[track_caller]
pub fn start_all(cluster: &mut Cluster) {
    cluster.nameservers.iter_mut().for_each(|it| it.start());
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
    wait_for("Java's controllers have a leader", JAVA_TIMEOUT, || cluster.leader());
    cluster.brokers.iter_mut().for_each(|it| it.launch());
    cluster.brokers.iter_mut().for_each(|it| it.wait_booted());
    cluster.wait_whole();
}

/// Returns stdout, then stderr, without the lines at the beginning that the logging framework prints about itself.
pub fn text(run: &Output) -> String {
    let all = format!("{}{}", String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    let about_logging = |it: &&str| it.contains("|-INFO in") || it.contains("|-WARN in");
    let skipped = all.lines().take_while(about_logging).count();
    let lines = all.lines().skip(if skipped == 0 { 0 } else { skipped + 1 });
    lines.map(|it| format!("{it}\n")).collect()
}

/// Returns the class path of RocketMQ's libraries and of the programs in `tests/interop/java`.
pub(crate) fn class_path() -> Result<String, String> {
    let libraries = libraries("interop/java/pom.xml")?;
    let classes = compile(&libraries).unwrap_or_else(|why| panic!("{why}"));
    Ok(format!("{}/*:{}", libraries.display(), classes.display()))
}

/// Returns the folder with the cached libraries of `pom`, a path from `tests/`. Fetches them first if necessary.
pub fn libraries(pom: &str) -> Result<PathBuf, String> {
    succeeds(Command::new("javac").arg("-version"))?;
    let pom = Path::new(env!("CARGO_MANIFEST_DIR")).join(pom);
    // The folder's name contains a checksum of the list of libraries, so a changed list is fetched anew.
    let list = crc32fast::hash(&std::fs::read(&pom).expect("a source file"));
    cached(&format!("java-peer-{VERSION}-{list:08x}"), |folder| {
        loudly(&format!("fetching the libraries of {} from Maven Central", pom.display()));
        fetch_libraries(&pom, folder)
    })
}

pub(crate) fn fetch_libraries(pom: &Path, folder: &Path) -> Result<(), String> {
    let mut maven = Command::new("mvn");
    maven.args(["-q", "-B", "-f"]).arg(pom).arg("dependency:copy-dependencies");
    succeeds(maven.arg(format!("-DoutputDirectory={}", folder.display())))
}

/// Returns the options with which a JVM maps the classes that mqadmin loads (class data sharing). That saves each start
/// half a second of processor time. Returns none if this JVM cannot archive them.
fn class_archive(libraries: &Path) -> Vec<String> {
    static OPTIONS: OnceLock<Vec<String>> = OnceLock::new();
    let archive = || {
        let version = Command::new("java").arg("-version").output().map_err(|it| it.to_string())?.stderr;
        let key = crc32fast::hash(&[&version, libraries.as_os_str().as_encoded_bytes()].concat());
        cached(&format!("java-classes-{key:08x}"), |folder| {
            scratch(folder);
            let mut java = Command::new("java");
            java.args(QUICK_START).env("ROCKETMQ_HOME", folder).arg(format!("-Duser.home={}", folder.display()));
            java.arg(format!("-XX:ArchiveClassesAtExit={}/classes.jsa", folder.display()));
            java.arg("-cp").arg(format!("{}/*", libraries.display()));
            succeeds(java.args(["org.apache.rocketmq.tools.command.MQAdminStartup", "topicList", "-n", "127.0.0.1:1"]))
        })
    };
    let options =
        |it: PathBuf| vec![format!("-XX:SharedArchiveFile={}/classes.jsa", it.display()), "-Xlog:cds*=off".into()];
    OPTIONS.get_or_init(|| archive().map(options).unwrap_or_default()).clone()
}

/// Returns the folder with the classes of `tests/interop/java`. Compiling them at each start would take seconds.
fn compile(libraries: &Path) -> Result<PathBuf, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("interop/java");
    let failed = |error| format!("{}: {error}", folder.display());
    let mut files: Vec<_> = std::fs::read_dir(&folder).map_err(failed)?.flatten().map(|it| it.path()).collect();
    files.retain(|it| it.is_file());
    files.sort();
    let mut checksum = crc32fast::Hasher::new();
    for file in &files {
        checksum.update(&std::fs::read(file).map_err(failed)?);
    }
    cached(&format!("java-programs-{:08x}", checksum.finalize()), |classes| {
        let mut javac = Command::new("javac");
        javac.args(["-proc:none", "-cp"]).arg(format!("{}/*", libraries.display())).arg("-d").arg(classes);
        succeeds(javac.args(files.iter().filter(|it| it.extension().is_some_and(|it| it == "java"))))
    })
}

/// Returns this folder of the user's cache. If it is missing, `fetch` creates and fills it.
pub fn cached(name: &str, fetch: impl FnOnce(&Path) -> Result<(), String>) -> Result<PathBuf, String> {
    let home = std::env::var("HOME").map_err(|_| "HOME is not set".to_owned())?;
    let cache = Path::new(&home).join(".cache/baton");
    let folder = cache.join(name);
    if folder.exists() {
        return Ok(folder);
    }
    std::fs::create_dir_all(&cache).map_err(|error| format!("{}: {error}", cache.display()))?;
    // Each test is a process, and several may want the same folder at once.
    let _lock = locked(&cache.join(format!("{name}.lock")))?;
    if folder.exists() {
        return Ok(folder);
    }
    // The download goes to a temporary folder and is renamed. So an interrupted download does not count.
    let aside = tempfile::tempdir_in(&cache).map_err(|error| format!("{}: {error}", cache.display()))?;
    let fetched = aside.path().join(name);
    fetch(&fetched)?;
    std::fs::rename(&fetched, &folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    Ok(folder)
}

/// Waits until no other process holds this file, and holds it until the result is dropped.
pub(crate) fn locked(path: &Path) -> Result<File, String> {
    let file = File::create(path).and_then(|file| file.lock().map(|()| file));
    file.map_err(|error| format!("{}: {error}", path.display()))
}

pub fn succeeds(command: &mut Command) -> Result<(), String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let run = command.output().map_err(|error| format!("`{program}` does not run: {error}"))?;
    if run.status.success() { Ok(()) } else { Err(format!("`{program}` failed ({}):\n{}", run.status, text(&run))) }
}
