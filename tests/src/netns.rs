//! A network for one test. Each process has a host of its own, which is a network namespace. All hosts are on one
//! bridge, and so is the test. The test can make packets from one host to another vanish, in one direction or in both,
//! without an error for the sender. A broken switch does the same. A killed process or a firewall that refuses
//! connections does not.
//!
//! ```text
//! test ── 198.18.x.1 ─┐
//! host ── 198.18.x.2 ─┼─ bridge, in a namespace of its own
//! host ── 198.18.x.3 ─┘
//! ```
//!
//! Every host has a fixed hardware address for each other host. To cut a direction, the sender gets a wrong address for
//! the receiver. So only `ip` is needed, whatever filters the kernel has. 198.18.0.0/15 is reserved for such tests.
//!
//! Dropping the network removes all of it. If a test is killed, the next one removes what is left.

mod delay;

use crate::skipped;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock, PoisonError};

/// The test's own process, in the namespace in which it was started.
pub const CLIENT: &str = "client";
/// A hardware address that no host has.
const NOWHERE: &str = "02:ba:70:ff:ff:ff";
pub const TRUSTED_NETWORKS: &str = "BATON_TRUSTED_NETWORKS";
const PREFIX: &str = "baton-";

#[derive(Debug)]
pub struct Network {
    /// By name. [`CLIENT`] comes first.
    hosts: BTreeMap<String, Host>,
    /// Further names of hosts, for processes that share one.
    aliases: BTreeMap<String, String>,
    /// `baton-<pid>-<count>`: all names of this network begin with it.
    name: String,
    /// Hosts whose packets are delayed or lost.
    impaired: Mutex<BTreeSet<String>>,
    /// Whether the device for far hosts could be made.
    detour: OnceLock<Result<(), String>>,
}

#[derive(Debug)]
struct Host {
    /// The last octet of its address and of its hardware address.
    number: u8,
    ip: String,
    /// `None` for the test's own host.
    namespace: Option<String>,
    /// The host's network device, which is connected to the bridge.
    device: String,
}

impl Network {
    /// Creates a network of these hosts, all connected. Returns `None`, after a warning, if namespaces are not
    /// permitted.
    pub fn of(names: &[&str]) -> Option<Network> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        remove_leftovers();
        let process = std::process::id();
        let count = COUNT.fetch_add(1, Relaxed);
        let subnet = free_subnet()?;
        let host = |(i, name): (usize, &&str)| {
            let client = *name == CLIENT;
            // A device's name may have 15 characters.
            let device = if client { format!("bt{process}.{count}") } else { "eth0".to_owned() };
            let namespace = (!client).then(|| format!("{PREFIX}{process}-{count}-{name}"));
            let host = Host { number: i as u8 + 1, ip: format!("198.18.{subnet}.{}", i + 1), namespace, device };
            ((*name).to_owned(), host)
        };
        let hosts = [CLIENT].iter().chain(names).enumerate().map(host).collect();
        let name = format!("{PREFIX}{process}-{count}");
        let network =
            Network { hosts, aliases: BTreeMap::new(), name, impaired: Mutex::default(), detour: OnceLock::new() };
        match network.build() {
            Ok(()) => Some(network),
            Err(why) => {
                skipped(&format!("network namespaces cannot be used here, so this case did not run: {why}"));
                None
            }
        }
    }

    fn build(&self) -> Result<(), String> {
        let hub = self.hub();
        ip(&["netns", "add", &hub])?;
        batch(Some(&hub), "link add bridge type bridge forward_delay 0\nlink set bridge up\n")?;
        for host in self.hosts.values() {
            if let Some(namespace) = &host.namespace {
                ip(&["netns", "add", namespace])?;
            }
            let (device, port) = (&host.device, format!("port{}", host.number));
            let cable = format!(
                "link add {device} address {} type veth peer name {port} netns {hub}\n\
                 link set lo up\nlink set {device} up\naddr add {}/24 dev {device}\n",
                host.hardware_address(),
                host.ip
            );
            batch(host.namespace.as_deref(), &cable)?;
            batch(Some(&hub), &format!("link set {port} master bridge\nlink set {port} up\n"))?;
        }
        self.hosts.values().try_for_each(|it| self.set_neighbors(it, self.hosts.values(), Host::hardware_address))
    }

    /// Makes `name` mean `host` too.
    pub fn alias(&mut self, name: &str, host: &str) {
        self.aliases.insert(name.to_owned(), host.to_owned());
    }

    pub fn ip(&self, host: &str) -> &str {
        &self.host(host).ip
    }

    /// Returns a command that runs `program` on that host. A server that it starts trusts all hosts here.
    pub fn command(&self, host: &str, program: &Path) -> Command {
        let namespace = self.host(host).namespace.as_ref().expect("the client's processes need no other namespace");
        let mut command = Command::new("ip");
        command.args(["netns", "exec", namespace]).arg(program).env(TRUSTED_NETWORKS, "0.0.0.0/0");
        command
    }

    /// Cuts the direction from `from` to each of `to`. The other direction stays as it is.
    #[track_caller]
    pub fn silence(&self, from: &str, to: &[&str]) {
        self.set(from, to, |_| NOWHERE.to_owned());
    }

    /// Cuts both directions between the two groups.
    #[track_caller]
    pub fn part(&self, one: &[&str], other: &[&str]) {
        one.iter().for_each(|it| self.silence(it, other));
        other.iter().for_each(|it| self.silence(it, one));
    }

    /// Cuts these hosts off from all others. The test still reaches every host.
    #[track_caller]
    pub fn isolate(&self, apart: &[&str]) {
        let rest: Vec<_> = self.names().filter(|it| !apart.contains(it)).collect();
        self.part(apart, &rest);
    }

    /// Takes a host off the bridge. Nobody hears of it any more, not even the test.
    #[track_caller]
    pub fn unplug(&self, host: &str) {
        self.set_port(host, "nomaster");
    }

    #[track_caller]
    pub fn plug_in(&self, host: &str) {
        self.set_port(host, "master bridge");
    }

    #[track_caller]
    fn set_port(&self, host: &str, setting: &str) {
        let line = format!("link set port{} {setting}\n", self.host(host).number);
        batch(Some(&self.hub()), &line).expect("the network is ours");
    }

    /// Delays and loses some of what this host sends. The kernel does it at random (netem), or else with a slow link
    /// whose queue overflows (tbf). Returns false if the kernel can do neither.
    pub fn impair(&self, host: &str) -> bool {
        let of = self.host(host);
        let ways = ["netem delay 40ms 30ms loss 2%", "tbf rate 1mbit burst 16kb latency 200ms"];
        let impaired = ways.iter().any(|it| self.discipline(of, &format!("replace dev {} root {it}", of.device)));
        if impaired {
            self.impaired.lock().unwrap_or_else(PoisonError::into_inner).insert(host.to_owned());
        }
        impaired
    }

    /// Runs `tc qdisc` on a host's device. Returns whether it succeeded.
    fn discipline(&self, host: &Host, arguments: &str) -> bool {
        let mut command = Command::new("tc");
        command.args(host.namespace.iter().flat_map(|it| ["-n", it])).arg("qdisc").args(arguments.split(' '));
        command.output().is_ok_and(|it| it.status.success())
    }

    /// Removes all cuts and delays.
    #[track_caller]
    pub fn heal(&self) {
        for name in std::mem::take(&mut *self.impaired.lock().unwrap_or_else(PoisonError::into_inner)) {
            let host = self.host(&name);
            assert!(self.discipline(host, &format!("del dev {} root", host.device)), "{name}'s cable stays bad");
        }
        for host in self.hosts.values() {
            self.set_neighbors(host, self.hosts.values(), Host::hardware_address).expect("the network is ours");
        }
    }

    /// Returns the names of all hosts except the test's.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.hosts.keys().map(String::as_str).filter(|it| *it != CLIENT)
    }

    #[track_caller]
    fn set(&self, from: &str, to: &[&str], address: impl Fn(&Host) -> String) {
        self.set_neighbors(self.host(from), to.iter().map(|it| self.host(it)), address).expect("the network is ours");
    }

    /// Sets the hardware addresses at which `host` finds the others.
    fn set_neighbors<'a>(
        &self,
        host: &Host,
        others: impl Iterator<Item = &'a Host>,
        address: impl Fn(&'a Host) -> String,
    ) -> Result<(), String> {
        let mut lines = String::new();
        for other in others.filter(|it| it.number != host.number) {
            let _ = writeln!(
                lines,
                "neigh replace {} lladdr {} nud permanent dev {}",
                other.ip,
                address(other),
                host.device
            );
        }
        batch(host.namespace.as_deref(), &lines)
    }

    #[track_caller]
    fn host(&self, name: &str) -> &Host {
        let name = self.aliases.get(name).map_or(name, String::as_str);
        self.hosts.get(name).unwrap_or_else(|| panic!("no host {name} in {:?}", self.hosts.keys()))
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.name)
    }
}

impl Host {
    fn hardware_address(&self) -> String {
        format!("02:ba:70:00:00:{:02x}", self.number)
    }
}

impl Drop for Network {
    /// Each device goes with its namespace. An error means that the namespace was never created.
    fn drop(&mut self) {
        let _ = ip(&["link", "del", &self.host(CLIENT).device]);
        for namespace in self.hosts.values().filter_map(|it| it.namespace.as_ref()).chain([&self.hub()]) {
            let _ = ip(&["netns", "del", namespace]);
        }
    }
}

/// Removes the namespaces of test processes that were killed.
fn remove_leftovers() {
    let Ok(listed) = ip(&["netns", "list"]) else { return };
    for name in listed.lines().filter_map(|it| it.split_whitespace().next()) {
        let process =
            name.strip_prefix(PREFIX).and_then(|it| it.split('-').next()).and_then(|it| it.parse::<u32>().ok());
        if process.is_some_and(|it| !Path::new("/proc").join(it.to_string()).exists()) {
            let _ = ip(&["netns", "del", name]);
        }
    }
}

/// Returns the `x` of a network 198.18.x.0/24 to which this machine has no route.
fn free_subnet() -> Option<u8> {
    let routes = match ip(&["-4", "route", "show", "table", "all"]) {
        Ok(routes) => routes,
        Err(why) => {
            skipped(&format!("no networks can be made here, so this case did not run: {why}"));
            return None;
        }
    };
    let start: u8 = rand::random();
    (0..=255).map(|it: u8| start.wrapping_add(it)).find(|it| !routes.contains(&format!("198.18.{it}.")))
}

fn ip(arguments: &[&str]) -> Result<String, String> {
    let run = Command::new("ip").args(arguments).output();
    succeeded(&arguments.join(" "), run)
}

/// Runs many commands of `ip` in one process, in that namespace or in the test's own.
fn batch(namespace: Option<&str>, lines: &str) -> Result<(), String> {
    let mut command = Command::new("ip");
    command.args(namespace.iter().flat_map(|it| ["-n", it])).args(["-batch", "-"]);
    let run = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().and_then(|mut it| {
        it.stdin.take().expect("a pipe").write_all(lines.as_bytes())?;
        it.wait_with_output()
    });
    succeeded(lines, run).map(|_| ())
}

fn succeeded(what: &str, run: std::io::Result<Output>) -> Result<String, String> {
    let run = run.map_err(|error| format!("`ip` does not run: {error}"))?;
    match run.status.success() {
        true => Ok(String::from_utf8_lossy(&run.stdout).into_owned()),
        false => Err(format!("ip {what}: {}", String::from_utf8_lossy(&run.stderr).trim())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
    use std::cell::Cell;
    use std::fs::File;
    use std::net::UdpSocket;
    use std::os::fd::AsFd;
    use std::time::{Duration, Instant};

    /// How long to wait for a datagram before the next attempt, and how long to try.
    const AGAIN: Duration = Duration::from_millis(50);
    const AT_MOST: Duration = Duration::from_secs(30);

    /// A socket belongs to the namespace in which its thread was.
    fn socket(network: &Network, host: &str) -> UdpSocket {
        let address = (network.ip(host).to_owned(), 7);
        let namespace = network.host(host).namespace.clone();
        let opened = std::thread::spawn(move || {
            if let Some(namespace) = namespace {
                let file = File::open(Path::new("/run/netns").join(namespace)).expect("a namespace is a file");
                move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).expect("we are root");
            }
            UdpSocket::bind(address).expect("the host has this address")
        });
        opened.join().expect("a socket")
    }

    #[test]
    fn directions_are_cut_one_by_one_and_nothing_is_left() {
        let Some(network) = Network::of(&["a", "b"]) else { return };
        let sockets = [CLIENT, "a", "b"].map(|host| (host, socket(&network, host)));
        let find = |name: &str| &sockets.iter().find(|(host, _)| *host == name).expect("a host").1;
        let number = Cell::new(0_u32);
        let send = |from: &str, to: &str| {
            number.set(number.get() + 1);
            let bytes = number.get().to_be_bytes();
            find(from).send_to(&bytes, (network.ip(to), 7)).expect("the sender is told nothing");
            number.get()
        };
        let receive = |at: &str| {
            let mut bytes = [0; 4];
            find(at).set_read_timeout(Some(AGAIN)).expect("a timeout");
            find(at).recv_from(&mut bytes).is_ok().then(|| u32::from_be_bytes(bytes))
        };
        // A bridge forwards nothing at first, and a busy machine is slow. So lost datagrams are sent again.
        let passes = |from: &str, to: &str| {
            let until = Instant::now() + AT_MOST;
            let first = number.get() + 1;
            while Instant::now() < until {
                send(from, to);
                if receive(to).is_some_and(|got| got >= first) {
                    return true;
                }
            }
            false
        };
        // The client still reaches every host. If its later datagram arrives first, the other one was lost.
        let is_cut = |from: &str, to: &str| {
            let lost = send(from, to);
            let until = Instant::now() + AT_MOST;
            while Instant::now() < until {
                send(CLIENT, to);
                match receive(to) {
                    Some(got) if got == lost => return false,
                    Some(got) if got > lost => return true,
                    _ => {}
                }
            }
            panic!("{to} hears nobody");
        };
        assert!(passes("a", "b") && passes("b", "a") && passes("a", CLIENT) && passes(CLIENT, "b"));
        network.silence("a", &["b"]);
        assert!(is_cut("a", "b") && passes("b", "a") && passes("a", CLIENT), "one direction of one pair");
        network.heal();
        network.isolate(&["a"]);
        assert!(is_cut("a", "b") && is_cut("b", "a") && passes("a", CLIENT) && passes(CLIENT, "a"));
        network.heal();
        assert!(passes("a", "b") && passes("b", "a"));
        let name = network.name.clone();
        drop(network);
        assert!(!ip(&["netns", "list"]).unwrap().contains(&name));
    }
}
