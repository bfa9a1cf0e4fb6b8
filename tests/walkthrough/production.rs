//! Follows docs/PRODUCTION.md on hosts that are network namespaces. Then it changes all credentials under load as
//! docs/SECURITY.md says, and replaces a disk as docs/LOST-DISK.md says.

mod load;

use crate::security::SECURITY;
use crate::terminal::Terminal;
use crate::{blocks, coverage, is_in_sync, strangers};
use baton_tests::examples::JavaProject;
use baton_tests::netns::Network;
use baton_tests::process::written;
use load::Load;
use node::tls::ClientTls;
use std::path::Path;
use std::process::Command;

pub const PRODUCTION: &str = include_str!("../../docs/PRODUCTION.md");
pub const LOST_DISK: &str = include_str!("../../docs/LOST-DISK.md");

/// The pages' 10.0.0.1 to 10.0.0.5: three servers, an application's host, and a proxy for other hosts.
const HOSTS: [&str; 5] = ["a", "b", "c", "application", "gateway"];
const IN_SYNC: &str = "mqadmin getSyncStateSet -b broker-a";

/// Gives the shell's mount namespace its own /etc, /var/lib and /run, and a `systemctl` that runs `baton run`.
const AS_IF_INSTALLED: &str = r#"cp -a /etc etc && mount --bind etc /etc && rm -rf /etc/baton
grep -q ^baton: /etc/passwd || echo baton:x:64999:64999::/var/lib/baton:/bin/false >> /etc/passwd
mkdir lib bin && mount --bind lib /var/lib && mount -t tmpfs run /run && mkdir -p /run/systemd/system
echo '#!/bin/sh
[ "$1" = enable ] || exit 0
setpriv --pdeathsig clear sh -c "echo \$\$ > servers.pid; exec baton run --dir /etc/baton" >> servers.log 2>&1 &' \
    > bin/systemctl
chmod +x bin/systemctl && PATH=$PWD/bin:$PATH"#;

const CAPTURE: &str = r#"python3 -c '
import socket
cable, capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)), open("capture", "wb", 0)
cable.bind(("eth0", 0))
capture.write(b"ready")
while True: capture.write(cable.recv(1 << 16))' &
until [ -s capture ]; do sleep 0.05; done"#;

/// Takes a URL and a login.
const HTTP_STATUS: &str = r#"python3 -c '
import base64, http.client, ssl, sys
_, _, server, path = sys.argv[1].split("/")
connection = http.client.HTTPSConnection(server, context=ssl.create_default_context(cafile="/etc/baton/ca.pem"))
connection.request("GET", "/" + path, headers={"Authorization": b"Basic " + base64.b64encode(sys.argv[2].encode())})
print(connection.getresponse().status)'"#;

struct Site {
    hosts: [Terminal; 5],
    network: Network,
    typed: Vec<String>,
    folder: tempfile::TempDir,
}

/// For a command that is meant to fail, which the terminal would otherwise repeat.
fn once(command: &str) -> String {
    format!("{} || true", command.trim_end().replace("mqadmin", "command mqadmin"))
}

impl Site {
    fn block(&mut self, page: &str, heading: &str, nth: usize) -> String {
        let block = blocks(page).into_iter().filter(|it| it.0 == heading).nth(nth);
        let (_, text) = block.unwrap_or_else(|| panic!("no block {nth} below `{heading}`"));
        self.typed.push(text.clone());
        (1..)
            .zip(HOSTS)
            .fold(text, |text, (number, host)| text.replace(&format!("10.0.0.{number}"), self.network.ip(host)))
    }

    #[track_caller]
    fn follow(&mut self, host: usize, page: &str, heading: &str, nth: usize) -> String {
        let block = self.block(page, heading, nth);
        self.hosts[host].types(&block)
    }

    fn path(&self, host: usize, file: &str) -> std::path::PathBuf {
        self.folder.path().join(HOSTS[host]).join(file)
    }

    /// Returns the two tokens.
    fn init(&mut self) -> [String; 2] {
        let said = self.follow(0, PRODUCTION, "2. Start the first host", 0);
        let tokens = said.lines().filter_map(|line| line.trim().strip_prefix("baton join ").map(str::to_owned));
        Vec::from_iter(tokens).try_into().expect("two tokens")
    }

    fn set_up(&mut self) {
        let [for_servers, for_proxies] = self.init();
        let join = self.block(PRODUCTION, "3. Join the other hosts", 0).replace("TOKEN", &for_servers);
        self.hosts[1].types(&join);
        self.hosts[2].types(&format!("echo {for_servers} | baton join"));
        let join = self.block(PRODUCTION, "4. Give each application's host a proxy", 0);
        self.hosts[3].types(&join.replace("PROXY_TOKEN", &for_proxies));
        let gateway = self.block(PRODUCTION, "A proxy for other hosts", 0).replace("PROXY_TOKEN", &for_proxies);
        let without_systemd = self.block(PRODUCTION, "Without systemd", 0);
        let (_, run) = without_systemd.split_once('\n').expect("several commands");
        self.hosts[4].types(&format!("{} --dir node\n{run}", gateway.trim_end()));
        self.hosts[0].until(IN_SYNC, |said| (1..=3).all(|id| is_in_sync(said, id)));
        self.follow(0, PRODUCTION, "5. Create a topic and a user", 0);

        // A second run changes nothing, and another cluster's token is refused.
        self.hosts[0].types("mv bin/systemctl started; ln -s /bin/true bin/systemctl; sha1sum /etc/baton/* > sums");
        assert_eq!(self.init(), [for_servers, for_proxies.clone()]);
        let said = self.hosts[0].types(&format!("baton join {for_proxies} 2>&1 || sha1sum -c sums"));
        assert!(said.contains("Nothing was changed"), "{said}");
        self.hosts[0].types("mv started bin/systemctl");
    }

    fn check(&mut self) {
        let check = self.block(PRODUCTION, "6. Check the result", 0);
        let [send, switchover, read, doctor] = check.lines().collect::<Vec<_>>()[..] else { panic!("{check}") };
        let operator = &mut self.hosts[0];
        operator.until(send, |said| said.contains("SEND_OK"));
        operator.types(switchover);
        operator.until(read, |said| said.contains("BODY: first message"));
        // It may find fault with this machine's limits, but not with the settings.
        let said = operator.types(&once(doctor));
        assert!(!said.contains("SECURITY.md") && !said.contains("not examined"), "{said}");
        assert_eq!(operator.types("mqadmin listNameservers").matches(":9876").count(), 3);
        assert!(operator.types("baton status").contains("broker-a"));
        operator.types("mqbench send --duration 200ms --producers 1 --inflight 1");
        let stranger = once(&self.block(PRODUCTION, "6. Check the result", 1));
        let said = self.hosts[3].types(&stranger);
        assert!(said.contains("requests have to be signed"), "{said}");
    }

    fn javas_clients_log_in(&mut self) {
        self.hosts[3].until("baton health https://127.0.0.1:8080/health/ready || true", |it| it.contains("sets: 1"));
        let commands = self.block(PRODUCTION, "7. Connect the applications", 0);
        let (password, programs) = commands.split_once('\n').expect("several commands");
        self.hosts[3].types(password);
        for (project, line) in ["java", "remoting"].into_iter().zip(programs.replace("\\\n", "").lines()) {
            let Some(project) = JavaProject::find(project) else { continue };
            let command = project.command("LoggedIn", &self.path(3, ""));
            let line = as_typed(&command, line);
            let said = self.hosts[3].types(&line);
            assert!(said.contains("received hello from"), "{said}");
            if line.contains("trustCertPath") {
                let other = line.replace("/etc/baton/ca.pem", "../a/etc/baton/ca.pem");
                self.hosts[3].types(&format!("if command {other}; then false; fi"));
            }
        }
    }

    fn one_user_reads_the_metrics_of_all_servers(&mut self) {
        for port in [9876, 9878, 10911] {
            let url = format!("https://{}:{port}/metrics", self.network.ip("b"));
            let mut status =
                |password| self.hosts[3].types(&format!("{HTTP_STATUS} {url} shop:{password}")).trim().to_owned();
            assert_eq!([status("change-me"), status("wrong")], ["200", "401"], "{url}");
        }
    }

    fn the_proxies_sign_their_questions(&mut self) {
        for host in &mut self.hosts[..3] {
            let log = host.types("cat servers.log");
            let is_refusal = |line: &&str| line.contains("code=31060") && line.contains("username cannot be null");
            assert_eq!(log.lines().find(is_refusal), None);
        }
    }

    fn strangers_get_nothing(&self) {
        let trusting = |host, file| ClientTls::trusting(&self.path(host, file)).expect("an authority");
        let address = |host: usize, port: u16| format!("{}:{port}", self.network.ip(HOSTS[host]));
        for (host, port) in [(0, 9876), (1, 9878), (0, 10911), (1, 10911), (2, 10909)] {
            strangers::assert_closed(&address(host, port), trusting(0, "etc/baton/ca.pem"));
            strangers::assert_no_replication(&address(host, 10912));
        }
        strangers::assert_closed(&address(4, 8080), trusting(4, "node/ca.pem"));
        assert!(std::net::TcpStream::connect(address(3, 8080)).is_err(), "that proxy is for its own host");
    }

    fn credentials_change_under_load(&mut self) {
        let gateway = format!("{}:8080", self.network.ip("gateway"));
        let trust = self.path(4, "node/ca.pem");
        let with_old_password = Load::start(&gateway, &trust, "change-me");
        self.follow(0, SECURITY, "A password", 0);
        let load = Load::start(&gateway, &trust, "changed");
        with_old_password.goes_on();
        with_old_password.stop();
        self.follow(0, SECURITY, "A password", 1);
        let as_shop = |password| format!("BATON_USER=shop BATON_PASSWORD={password} baton send orders again 2>&1");
        self.hosts[3].until(&once(&as_shop("change-me")), |said| said.contains("check signature failed"));
        self.hosts[3].types(&as_shop("changed"));

        self.hosts[1].types("cp -r /etc/baton old");
        assert!(self.follow(0, SECURITY, "The secret", 0).contains("These 9 servers have a new secret"));
        load.goes_on();
        let said = self.hosts[1].types(&once(&format!("BATON_PROFILE=old/profile.yml {IN_SYNC}")));
        assert!(said.contains("does not fit the secret"), "{said}");

        // One of two changes at once may be refused. No host is locked out, so each can make the next change.
        self.hosts[1].types("baton rotate-secret > rotation.log 2>&1 &");
        self.hosts[2].types("baton rotate-secret || true");
        self.hosts[1].types("wait $! || true");
        assert!(self.hosts[0].types("baton rotate-secret").contains("These 9 servers have a new secret"));
        load.goes_on();

        for host in 0..3 {
            self.follow(host, SECURITY, "Certificates", 0);
            self.hosts[host].until("cat servers.log", |said| said.contains("serving the renewed certificate"));
        }
        // The next master needs new connections, with the new secret and the new certificates.
        self.hosts[1].types("mqadmin switchover -b broker-a");
        load.goes_on();
        load.stop();
    }

    fn a_disk_is_replaced(&mut self) {
        let said = self.follow(0, LOST_DISK, "1. Note the dead replica's id", 0);
        let is_lost =
            |host: &usize| said.contains(&format!("brokerId=3, brokerAddress='{}:", self.network.ip(HOSTS[*host])));
        let lost = (0..3).find(is_lost).unwrap_or_else(|| panic!("{said}"));
        let intact = (lost + 1) % 3;
        self.hosts[lost].types("kill -9 $(cat servers.pid)");
        self.hosts[intact].until(IN_SYNC, |said| said.contains("alive=false"));
        self.hosts[intact].types("ln -sf /bin/true bin/systemctl");
        let again = self.block(PRODUCTION, "2. Start the first host", 0);
        let said = self.hosts[intact].types(&again);
        let join = said.lines().find(|line| line.contains("baton join")).expect("the token");
        self.hosts[lost].types(&format!("rm -r /etc/baton /var/lib/baton\n{join}"));
        self.hosts[intact].until(IN_SYNC, |said| is_in_sync(said, 4));
        let said = self.follow(intact, LOST_DISK, "4. Remove the old id", 0);
        assert!(said.contains("replica 3 of broker-a is removed"), "{said}");
        let check = self.block(LOST_DISK, "5. Check the result", 0);
        self.hosts[intact].until(&check, |said| {
            said.contains("\tvoter\traft id 4") && !said.contains("NotInSyncReplica") && !said.contains("not heard")
        });
        self.hosts[lost].until("mqadmin printMsg -t orders", |said| said.contains("BODY: first message"));
    }

    fn nothing_was_in_the_clear(&self) {
        let secrets = written(&self.path(0, "etc/baton/secret"), 0).replace("former ", "");
        let words = ["first message", "hello from", load::BODY, "change-me", "broker-a", "orders"];
        for (host, name) in HOSTS[..3].iter().enumerate() {
            let capture = std::fs::read(self.path(host, "capture")).expect("a capture");
            let capture = String::from_utf8_lossy(&capture);
            assert!(capture.contains("baton-replica"), "the capture has what TLS leaves open");
            for word in words.into_iter().chain(secrets.lines()) {
                assert!(!capture.contains(word), "`{word}` has passed host {name} in the clear");
            }
        }
    }
}

/// The page's `line`, with the compiled program in place of its class path and its source.
fn as_typed(compiled: &Command, line: &str) -> String {
    let words: Vec<_> = line.split_whitespace().collect();
    let options = words.iter().filter(|word| word.starts_with("-D")).map(|word| word.to_string());
    let compiled = compiled.get_args().map(|word| format!("'{}'", word.display()));
    format!("java {} {}", Vec::from_iter(options.chain(compiled)).join(" "), words[words.len() - 1])
}

#[test]
fn a_cluster_is_set_up_closed_gets_new_credentials_under_load_and_survives_a_lost_disk() {
    let Some(network) = Network::of(&HOSTS) else { return };
    let folder = tempfile::Builder::new().prefix("baton-production-").tempdir().expect("temporary folder");
    let mut hosts = HOSTS.map(|name| Terminal::open_on(&network, folder.path(), name));
    hosts[..4].iter_mut().for_each(|host| drop(host.types(AS_IF_INSTALLED)));
    hosts[..3].iter_mut().for_each(|host| drop(host.types(CAPTURE)));
    let mut site = Site { hosts, network, typed: Vec::new(), folder };

    site.set_up();
    site.check();
    site.javas_clients_log_in();
    site.one_user_reads_the_metrics_of_all_servers();
    site.the_proxies_sign_their_questions();
    site.strangers_get_nothing();
    site.credentials_change_under_load();
    site.a_disk_is_replaced();
    site.nothing_was_in_the_clear();

    for page in [PRODUCTION, LOST_DISK] {
        coverage::assert_typed(page, &site.typed);
    }
}

#[test]
fn one_host_is_set_up_in_a_folder_restarts_its_nameserver_and_stops_in_order() {
    let Some(network) = Network::of(&["a"]) else { return };
    let folder = tempfile::Builder::new().prefix("baton-folder-").tempdir().expect("temporary folder");
    let mut host = Terminal::open_on(&network, folder.path(), "a");
    let (_, block) = blocks(PRODUCTION).into_iter().find(|it| it.0 == "Without systemd").expect("the section");
    host.types(&block.replace("10.0.0.1,10.0.0.2,10.0.0.3", "10.0.0.1").replace("10.0.0.1", network.ip("a")));
    host.types("mqadmin updateTopic -t orders");
    host.until("mqadmin sendMessage -t orders -p first", |said| said.contains("SEND_OK"));
    assert_eq!(host.types("find node -type f -perm /077").trim(), "node/ca.pem");
    // The two servers share the secret's file, and each closes its connections when it finds a retired secret there.
    host.types("for round in $(seq 40); do baton rotate-secret; done");
    host.types("kill -9 $(pgrep -P $(jobs -p %1) -f ^mqnamesrv)");
    host.until("cat node.log", |said| said.contains("mqnamesrv has died"));
    host.until("mqadmin sendMessage -t orders -p second || true", |said| said.contains("SEND_OK"));
    host.types("kill %1; wait %1");
    assert!(!Path::new(&folder.path().join("a/node/data/broker/abort")).exists(), "the broker has stopped cleanly");
}

#[test]
fn a_further_set_joins_with_one_command_and_has_the_applied_topics() {
    let Some(network) = Network::of(&["a", "b"]) else { return };
    let folder = tempfile::Builder::new().prefix("baton-folder-").tempdir().expect("temporary folder");
    let [mut first, mut further] = ["a", "b"].map(|name| Terminal::open_on(&network, folder.path(), name));
    let join_command = |first: &mut Terminal| {
        let said = first.types(&format!("baton init --hosts {} --dir node", network.ip("a")));
        let join = said.lines().map(str::trim).find(|line| line.starts_with("baton join ")).expect("the token");
        format!("{join} --set broker-b --host {} --zone west --dir node", network.ip("b"))
    };
    let outdated = join_command(&mut first);
    let run = "baton run --dir node >> node.log 2>&1 &\nexport BATON_PROFILE=$PWD/node/profile.yml";
    first.types(run);
    first.types("echo 'topics: [{name: orders}]' > cluster.yaml");
    first.until("baton apply -f cluster.yaml || true", |said| said.contains("matches the file"));

    // The newer token wins, in whichever order they come.
    first.types("baton rotate-secret");
    further.types(&format!("{outdated}\n{}\n{outdated}\n{run}", join_command(&mut first)));
    let host = network.ip("b");
    further.until("mqadmin sendMessage -t orders -b broker-b -i 0 -p first", |said| said.contains("SEND_OK"));
    let zone = further.types(&format!("mqadmin getBrokerConfig -b {host}:10911 | grep brokerZone"));
    assert!(zone.contains("west"), "{zone}");

    further.types("kill %1; wait %1");
    first.until("mqadmin clusterList || true", |said| !said.contains(&format!("{host}:10911")));
    let said = first.types("command baton rotate-secret 2>&1 || true");
    assert!(said.contains("broker set broker-b is down"), "{said}");
}
