//! Starts `mqproxy` for a cluster.

use crate::cluster::{free_port, free_proxy_port};
use crate::process::{Process, binary, tail};
use crate::{Cluster, TIMEOUT, http, wait_until};
use std::process::Command;

pub struct Mqproxy {
    /// What remoting clients take for their nameserver.
    pub remoting: String,
    pub grpc: String,
    pub process: Process,
}

impl Mqproxy {
    /// Starts it on loopback and free ports, and waits until it is ready. `keys` are `key=value`.
    pub fn start(cluster: &Cluster, keys: &[&str]) -> Mqproxy {
        Mqproxy::start_at("127.0.0.1", cluster, keys)
    }

    /// Does the same at another address of the test's host.
    pub fn start_at(ip: &str, cluster: &Cluster, keys: &[&str]) -> Mqproxy {
        Mqproxy::start_on_ports(ip, [free_proxy_port(), free_port()], cluster, keys)
    }

    /// `ports` are those for remoting and for gRPC.
    pub fn start_on_ports(ip: &str, ports: [u16; 2], cluster: &Cluster, keys: &[&str]) -> Mqproxy {
        let mut command = Command::new(binary("mqproxy"));
        command.args([format!("bindAddress={ip}"), format!("remotingListenPort={}", ports[0])]);
        command.arg(format!("grpcServerPort={}", ports[1])).args(keys);
        Mqproxy::run(command, ip, ports, cluster)
    }

    /// Runs a command that makes the proxy listen at `ip` and `ports`.
    pub fn run(mut command: Command, ip: &str, ports: [u16; 2], cluster: &Cluster) -> Mqproxy {
        let [remoting, grpc] = ports.map(|port| format!("{ip}:{port}"));
        command.args(["-n", &cluster.nameserver_list()]).env_remove("NAMESRV_ADDR").env("HOME", cluster.folder());
        let mut process = Process::start("mqproxy", command, &cluster.folder().join(format!("proxy-{remoting}.log")));
        process.wait_for_output("rocketmq-proxy startup successfully", TIMEOUT);
        let proxy = Mqproxy { remoting, grpc, process };
        wait_until("the proxy is ready", TIMEOUT, || http::status(&proxy.remoting, "/health/ready") == 200);
        proxy
    }

    /// `name` stands between `baton_proxy_` and `_total`.
    pub fn counter(&self, name: &str) -> f64 {
        http::metric(&self.remoting, &format!("baton_proxy_{name}_total")).expect("the proxy has this counter")
    }

    pub fn counters(&self) -> String {
        format!("the proxy has counted {} moves and {} repeats", self.counter("moves"), self.counter("repeats"))
    }
}

impl Drop for Mqproxy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- mqproxy ({}), its last lines:\n{}", self.remoting, tail(&self.process.output(), 40));
        }
    }
}
