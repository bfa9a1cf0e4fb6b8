//! Real HTTP/2 proxies in front of brokers. Each balances single calls, and ends TLS on a second port.

use baton_tests::cluster::free_port;
use baton_tests::process::Process;
use baton_tests::{TIMEOUT, debian, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::process::Command;
use tempfile::TempDir;

pub struct Proxy {
    pub address: String,
    pub tls_address: String,
    process: Process,
    _folder: TempDir,
}

/// The files of a proxy that has not started yet.
struct Setup {
    address: String,
    tls_address: String,
    /// Has the certificate and its key in `tls.pem`.
    folder: TempDir,
}

impl Proxy {
    /// Opens a connection to a broker for each call, as `grpc_pass` does without `keepalive`.
    pub fn nginx(brokers: &[&str]) -> Option<Proxy> {
        let mut command = debian::nginx()?;
        let setup = Setup::new();
        let Setup { address, tls_address, folder } = &setup;
        let servers: String = brokers.iter().map(|broker| format!("server {broker}; ")).collect();
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;"));
        let temporary = temporary.join(" ");
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr;
            events {{ worker_connections 1000; }}
            http {{
                access_log off; {temporary}
                upstream brokers {{ {servers}}}
                server {{
                    listen {address} http2;
                    listen {tls_address} http2 ssl;
                    ssl_certificate tls.pem; ssl_certificate_key tls.pem;
                    location / {{ grpc_pass grpc://brokers; }}
                }}
            }}"
        );
        command.args(["-e", "stderr", "-c", "proxy.conf", "-p"]).arg(folder.path());
        Some(setup.start("nginx", command, &config))
    }

    /// Brings the calls of all clients on one connection to each broker.
    pub fn haproxy(brokers: &[&str]) -> Option<Proxy> {
        let mut command = debian::haproxy()?;
        let setup = Setup::new();
        let Setup { address, tls_address, .. } = &setup;
        let server = |(number, broker)| format!("server broker-{number} {broker} proto h2\n");
        let servers: String = brokers.iter().enumerate().map(server).collect();
        let config = format!(
            "global
                nbthread 1
                maxconn 400
            listen brokers
                mode http
                timeout connect 1m
                timeout client 1h
                timeout server 1h
                bind {address} proto h2
                bind {tls_address} ssl crt tls.pem alpn h2
                http-request capture req.hdr(x-mq-client-id) len 200
                log stdout format raw local0
                log-format 'call %s:%bp %hr'
                balance roundrobin
                http-reuse always
                {servers}"
        );
        command.args(["-db", "-f", "proxy.conf"]);
        Some(setup.start("haproxy", command, &config))
    }

    /// The most client ids that HAProxy has logged for one of its connections to a broker.
    pub fn most_clients_on_a_connection(&self) -> usize {
        let log = self.process.output();
        let mut clients: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (connection, client) in log.lines().filter_map(|line| line.strip_prefix("call ")?.split_once(' ')) {
            clients.entry(connection).or_default().insert(client);
        }
        clients.values().map(BTreeSet::len).max().unwrap_or(0)
    }
}

impl Setup {
    fn new() -> Setup {
        let folder = tempfile::Builder::new().prefix("baton-proxy-").tempdir().expect("temporary folder");
        let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let pem = identity.cert.pem() + &identity.signing_key.serialize_pem();
        std::fs::write(folder.path().join("tls.pem"), pem).expect("a file");
        let free_address = || format!("127.0.0.1:{}", free_port());
        Setup { address: free_address(), tls_address: free_address(), folder }
    }

    fn start(self, name: &str, mut command: Command, config: &str) -> Proxy {
        let Setup { address, tls_address, folder } = self;
        std::fs::write(folder.path().join("proxy.conf"), config).expect("a file");
        command.current_dir(folder.path());
        let mut process = Process::start(name, command, &folder.path().join("proxy.log"));
        wait_until("the proxy listens", TIMEOUT, || {
            assert!(process.has_ended().is_none(), "{name} has ended:\n{}", process.output());
            [&address, &tls_address].into_iter().all(|address| TcpStream::connect(address).is_ok())
        });
        Proxy { address, tls_address, process, _folder: folder }
    }
}
