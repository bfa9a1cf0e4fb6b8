//! Steers an SDK through its program in `tests/interop/grpc/drivers`, so that one test serves all languages.
//!
//! A command is a line of `key=value` fields between tabs: `id`, `client`, `do`, and those below. Commands run side by
//! side. Each is answered with its id, `ok` or `error`, and a text. Times are in seconds.
//!
//! | `do` | further fields | optional ones |
//! |---|---|---|
//! | `producer` | endpoints, topic | user, secret |
//! | `simple`, `push` | endpoints, topic, group | user, secret, tag, sql |
//! | `lite-simple`, `lite-push` | endpoints, topic, group, lite | user, secret |
//! | `send` | topic, body | tag, key, color, group, lite, priority, due, transaction (`commit`, `rollback`, `open`) |
//! | `recall` | topic, handle (the answer to `send`) | |
//! | `receive` | invisible | |
//! | `change` | invisible, body | |
//! | `ack` | body | |
//! | `close` | | |
//!
//! A driver knows only the commands of its library's [`Feature`]s. The producers of Node.js also take `timeout`.
//! The producers of Python and Node.js speak TLS if they get `tls`.
//!
//! The [remoting clients](super::Remoting) take their nameservers as endpoints, and a group for producers too. Go's
//! knows `producer`, `push` and a plain `send`. Java's know these:
//!
//! | `do` | further fields | optional ones |
//! |---|---|---|
//! | `producer`, `transactional` | endpoints, topic, group | timeout, heartbeat |
//! | `push`, `orderly`, `moody`; in 5.5 also `pop`, `lite-pull`, `replier` | endpoints, topic, group | tag |
//! | `send` | topic, body | async, group, transaction, tag, key, level |
//! | in 5.5 `request`, whose answer is the reply | topic, body, timeout | |
//!
//! In 5.5 each client also takes `routes`, the time between two lookups of its routes, and `lookup`, their timeout.
//! Producers and push consumers also take `user`, `secret` and `tls`.
//!
//! For each message that a client receives or is asked about, the program prints the client and a [`Delivery`]. A push
//! consumer fails the body `bad`, and takes 10 s for `slow`. A check commits the bodies that begin with `good`.
//! A `moody` consumer retries once. It fails `bad` for 1 s and `later` for 2 h, and takes 1 s for `slow` and 10 min for
//! `held`.

use super::{Feature, Library, Program, Sdk};
use crate::TIMEOUT;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;

pub type Fields<'a> = &'a [(&'a str, &'a str)];

/// The running program. It ends with its input, so it never outlives the test.
pub struct Driver {
    pub library: Library,
    child: Mutex<Child>,
    /// Who waits for the lines that begin with a number.
    listeners: Arc<Mutex<BTreeMap<u64, Sender<String>>>>,
    next_id: AtomicU64,
    home: TempDir,
}

/// A producer or consumer, with the SDK's default settings.
pub struct Client {
    driver: Arc<Driver>,
    id: u64,
    topic: String,
    deliveries: Mutex<Receiver<String>>,
}

#[derive(Debug)]
pub struct Delivery {
    pub body: String,
    pub attempt: u32,
    /// The tag, the keys and the property `color`.
    pub labels: [String; 3],
}

impl Driver {
    pub fn start(sdk: Sdk) -> Arc<Driver> {
        Driver::spawn(Library::Newest(sdk.language), |home| sdk.command(Program::Driver, home))
    }

    /// Its clients verify servers with the authority in this file, as docs/SECURITY.md says.
    pub fn start_trusting(sdk: Sdk, authority: &Path) -> Arc<Driver> {
        Driver::spawn(Library::Newest(sdk.language), |home| {
            let mut command = sdk.command(Program::Driver, home);
            // Go's driver has a variable of its own, because a host behind a proxy may set gRPC's for all programs.
            command.env("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", authority).env("BATON_AUTHORITY", authority);
            command
        })
    }

    pub(super) fn spawn(library: Library, command_in: impl FnOnce(&Path) -> Command) -> Arc<Driver> {
        let home = tempfile::Builder::new().prefix("baton-sdk-").tempdir().expect("temporary folder");
        let (output, writer) = std::io::pipe().expect("a pipe");
        let mut command = command_in(home.path());
        command.stdin(Stdio::piped()).stdout(writer.try_clone().expect("a pipe")).stderr(writer);
        let child = Mutex::new(command.spawn().expect("the driver starts"));
        let driver = Driver { library, child, listeners: Arc::default(), next_id: 0.into(), home };
        let listeners = driver.listeners.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                match line.split_once('\t').and_then(|(id, rest)| Some((id.parse().ok()?, rest.to_owned()))) {
                    Some((id, rest)) => _ = listeners.lock().expect("listeners").get(&id).map(|it| it.send(rest)),
                    None => eprintln!("{library}: {line}"),
                }
            }
            listeners.lock().expect("listeners").clear();
        });
        Arc::new(driver)
    }

    /// Starts a client. `kind` is the command, such as `producer`.
    pub fn client(self: &Arc<Self>, kind: &str, endpoints: &str, topic: &str, more: Fields) -> Result<Client, String> {
        let (id, deliveries) = self.listen();
        let client = Client { driver: self.clone(), id, topic: topic.to_owned(), deliveries: Mutex::new(deliveries) };
        let first = endpoints.split(';').next().filter(|_| !self.library.has(Feature::SeveralEndpoints));
        client.call(kind, &[&[("endpoints", first.unwrap_or(endpoints))], more].concat())?;
        Ok(client)
    }

    /// Ends the program, so that all its open commands fail.
    pub fn kill(&self) {
        if let Ok(mut child) = self.child.lock() {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }

    fn listen(&self) -> (u64, Receiver<String>) {
        let (id, (sender, lines)) = (self.next_id.fetch_add(1, Ordering::Relaxed), channel());
        self.listeners.lock().expect("listeners").insert(id, sender);
        (id, lines)
    }

    fn call(&self, command: &str) -> Result<String, String> {
        let ((id, answer), mut child) = (self.listen(), self.child.lock().expect("the driver"));
        let written = child.stdin.as_mut().expect("a pipe").write_all(format!("id={id}\t{command}\n").as_bytes());
        drop(child);
        written.map_err(|why| format!("the driver has ended: {why}"))?;
        let answer = answer.recv_timeout(TIMEOUT).map_err(|why| format!("the driver does not answer: {why}"))?;
        self.listeners.lock().expect("listeners").remove(&id);
        answer.strip_prefix("ok\t").map(str::to_owned).ok_or(answer)
    }
}

/// With `BATON_KEEP`, a test that has failed keeps the SDK's logs.
impl Drop for Driver {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() && std::env::var_os("BATON_KEEP").is_some() {
            self.home.disable_cleanup(true);
            eprintln!("---- kept: {}", self.home.path().display());
        }
    }
}

impl Client {
    /// Runs a command on the client's topic. An error has the SDK's text.
    pub fn call(&self, command: &str, fields: Fields) -> Result<String, String> {
        let fields: String = fields.iter().flat_map(|&(key, value)| ["\t", key, "=", value]).collect();
        self.driver.call(&format!("client={}\tdo={command}\ttopic={}{fields}", self.id, self.topic))
    }

    /// Does the same, and panics if it fails.
    #[track_caller]
    pub fn run(&self, command: &str, fields: Fields) -> String {
        self.call(command, fields).expect(command)
    }

    #[track_caller]
    pub fn send(&self, body: &str, more: Fields) -> String {
        self.run("send", &[&[("body", body)], more].concat())
    }

    /// The next message that the SDK has handed to the program.
    pub fn delivery(&self, within: Duration) -> Option<Delivery> {
        let line = self.deliveries.lock().expect("deliveries").recv_timeout(within).ok()?;
        let words: Vec<_> = line.split('\t').map(str::to_owned).collect();
        let [body, attempt, labels @ ..] = <[String; 5]>::try_from(words).expect("five words");
        Some(Delivery { body, attempt: attempt.parse().expect("a number"), labels })
    }
}
