//! The files of one host. Pure.

use super::host::Host;
use super::token::{Cluster, ServerKeys};
use node::tls::{Authority, certificate_pem};
use std::path::PathBuf;

const HEADING: &str = "# Written by `baton init` or `baton join`, which keep your changes.";
pub const SECRET: &str = "secret";
pub const AUTHORITY: &str = "authority.pem";
pub const PROFILE: &str = "profile.yml";
pub const NAMESERVER: &str = "namesrv.conf";
pub const BROKER: &str = "broker.conf";
pub const PROXY: &str = "proxy.conf";
const TRUST: &str = "ca.pem";

const CLUSTER_NAME: &str = "baton";
const FIRST_SET: &str = "broker-a";
pub const NAMESERVER_PORT: u16 = 9876;
const CONTROLLER_PORT: u16 = 9878;

/// Absolute paths.
pub struct Paths {
    pub files: PathBuf,
    pub data: PathBuf,
}

pub struct File {
    pub name: &'static str,
    pub text: String,
    /// Whether the host's other users may read it.
    pub is_public: bool,
}

fn private(name: &'static str, text: String) -> File {
    File { name, text, is_public: false }
}

fn addresses(cluster: &Cluster, port: u16) -> String {
    cluster.hosts.iter().map(|host| host.with_port(port)).collect::<Vec<_>>().join(";")
}

fn tls(paths: &Paths, host: Option<&Host>) -> String {
    let (files, host) = (paths.files.display(), host.map(|host| format!("{host};")).unwrap_or_default());
    format!(
        "tls.server.authorityPath={files}/{AUTHORITY}\n\
         tls.server.names={host}localhost;127.0.0.1\n\
         tls.client.trustCertPath={files}/{TRUST}\n"
    )
}

/// Several hosts on one computer have loopback addresses, and each listens only on its own.
fn bind(host: &Host) -> String {
    if host.is_loopback() { format!("bindAddress={host}\n") } else { String::new() }
}

fn access(paths: &Paths, host: &Host) -> String {
    let (files, bind, tls) = (paths.files.display(), bind(host), tls(paths, Some(host)));
    format!(
        "{bind}secretFile={files}/{SECRET}\n\
         authenticationEnabled=true\n\
         tls.server.mode=enforcing\n\
         {tls}"
    )
}

/// For the host with this index.
pub fn of_server(paths: &Paths, cluster: &Cluster, keys: &ServerKeys, own: usize, zone: Option<&str>) -> Vec<File> {
    let (data, host, nameservers) = (paths.data.display(), &cluster.hosts[own], addresses(cluster, NAMESERVER_PORT));
    let member = |(index, host): (usize, &Host)| format!("n{index}-{}", host.with_port(CONTROLLER_PORT));
    let members = cluster.hosts.iter().enumerate().map(member).collect::<Vec<_>>().join(";");
    let access = access(paths, host);
    let nameserver = format!(
        "{HEADING}\n\
         rocketmqHome={data}\n\
         namesrvPeers={nameservers}\n\
         enableControllerInNamesrv=true\n\
         controllerDLegerPeers={members}\n\
         controllerDLegerSelfId=n{own}\n\
         controllerStorePath={data}/controller\n\
         {access}"
    );
    let mut files = of_broker(paths, cluster, keys, host, FIRST_SET, zone);
    files.push(private(NAMESERVER, nameserver));
    files
}

pub fn of_broker(
    paths: &Paths,
    cluster: &Cluster,
    keys: &ServerKeys,
    host: &Host,
    set: &str,
    zone: Option<&str>,
) -> Vec<File> {
    let zone = zone.map(|zone| format!("brokerZone={zone}\n")).unwrap_or_default();
    let (data, access) = (paths.data.display(), access(paths, host));
    let (nameservers, controllers) = (addresses(cluster, NAMESERVER_PORT), addresses(cluster, CONTROLLER_PORT));
    let (ServerKeys { secret, admin_password, .. }, proxy_password) = (keys, &cluster.proxy_password);
    let broker = format!(
        "{HEADING}\n\
         brokerClusterName={CLUSTER_NAME}\n\
         brokerName={set}\n\
         brokerIP1={host}\n\
         {zone}\
         namesrvAddr={nameservers}\n\
         enableControllerMode=true\n\
         controllerAddr={controllers}\n\
         storePathRootDir={data}/broker\n\
         {access}\
         haTlsMode=enforcing\n\
         authorizationEnabled=true\n\
         initAuthenticationUser={{\"username\":\"admin\",\"password\":\"{admin_password}\"}}\n\
         initProxyUser={{\"username\":\"proxy\",\"password\":\"{proxy_password}\"}}\n"
    );
    let profile = format!(
        "{}controllerAddr: '{controllers}'\n\
         accessKey: admin\n\
         secretKey: '{admin_password}'\n\
         secretFile: {SECRET}\n",
        profile(cluster)
    );
    let authority = Authority { certificate: cluster.certificate.clone(), key: keys.authority_key.clone() };
    vec![
        private(SECRET, format!("{secret}\n")),
        private(AUTHORITY, authority.pem()),
        File { name: TRUST, text: certificate_pem(&cluster.certificate), is_public: true },
        private(PROFILE, profile),
        private(BROKER, broker),
    ]
}

/// A proxy has an `own` authority, because with the cluster's it could pose as a server. Without `host` it serves only
/// the applications beside it, which need no TLS.
pub fn of_proxy(paths: &Paths, cluster: &Cluster, own: &Authority, host: Option<&Host>) -> Vec<File> {
    let listening = host.map_or("bindAddress=127.0.0.1\n".to_owned(), |it| bind(it) + "tls.server.mode=enforcing\n");
    let (nameservers, password, tls) = (addresses(cluster, NAMESERVER_PORT), &cluster.proxy_password, tls(paths, host));
    let proxy = format!(
        "{HEADING}\n\
         namesrvAddr={nameservers}\n\
         innerClientAuthenticationCredentials={{\"accessKey\":\"proxy\",\"secretKey\":\"{password}\"}}\n\
         authenticationEnabled=true\n\
         {listening}\
         tls.enable=true\n\
         {tls}"
    );
    let trust = certificate_pem(&own.certificate) + &certificate_pem(&cluster.certificate);
    vec![
        private(AUTHORITY, own.pem()),
        File { name: TRUST, text: trust, is_public: true },
        File { name: PROFILE, text: profile(cluster), is_public: true },
        private(PROXY, proxy),
    ]
}

fn profile(cluster: &Cluster) -> String {
    let nameservers = addresses(cluster, NAMESERVER_PORT);
    format!("{HEADING}\nnamesrvAddr: '{nameservers}'\nclusterName: {CLUSTER_NAME}\ntrustCertPath: {TRUST}\n")
}
