//! Sets a production cluster up with one command on each host: `baton init` on the first, `baton join` on the others.
//!
//! The token has all that a host needs, so the hosts may be set up and started in any order. `files` says what a host
//! gets, and `folder` writes it. `run` starts such a folder, and `rotation` changes the cluster's secret.

mod files;
mod folder;
mod host;
mod outdated;
pub mod rotation;
pub mod run;
mod token;

use crate::print_line;
use anyhow::{Context, bail, ensure};
use folder::Folder;
use host::Host;
use std::io::IsTerminal;
use std::path::PathBuf;
use token::{Cluster, ServerKeys, Token};

#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// The addresses or names of the cluster's hosts, this one among them, separated by commas
    #[arg(long, required = true, value_delimiter = ',', value_name = "A,B,C")]
    hosts: Vec<Host>,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// What `baton init` has printed. Without it, or with `-`, it is read from the standard input
    token: Option<String>,
    /// Make this host a replica of a further broker set, such as broker-b. It gets no nameserver or controller
    #[arg(long, requires = "host", value_name = "NAME", value_parser = plain_name)]
    set: Option<String>,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
struct Place {
    /// Write files and data into this folder, for `baton run`, instead of starting the servers under systemd
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Which host this is. A proxy then serves other hosts at this address, too
    #[arg(long, value_name = "ADDRESS")]
    host: Option<Host>,
    /// The rack or data centre of this host. With zones, each acknowledged message is in two of them
    #[arg(long, value_name = "NAME", value_parser = plain_name)]
    zone: Option<String>,
}

pub fn init(InitArgs { hosts, place }: InitArgs) -> anyhow::Result<()> {
    Host::check_list(&hosts)?;
    let folder = Folder::new(place.dir.as_deref())?;
    let token = match folder.token()? {
        None => Token::generate(hosts)?,
        Some(token) if token.is_for_servers() && token.cluster.hosts == hosts => token,
        Some(other) => return Err(folder.taken(&other.cluster)),
    };
    set_up(&folder, &token, place, None)?;
    let for_proxies = Token { cluster: token.cluster.clone(), for_servers: None };
    print_line(&format!(
        "\nOn each other host of the cluster, run this. Keep it secret, because it opens everything:\n\n  \
         baton join {token}\n\nOn each application's host, run this. It starts a proxy, and opens nothing else:\n\n  \
         baton join {for_proxies}"
    ))
}

pub async fn join(JoinArgs { token, set, place }: JoinArgs) -> anyhow::Result<()> {
    let given: Token = token.filter(|it| it != "-").map_or_else(read_token, Ok)?.parse()?;
    let folder = Folder::new(place.dir.as_deref())?;
    let token = match folder.token()? {
        None => given,
        Some(mut own)
            if own.cluster.certificate == given.cluster.certificate
                && own.is_for_servers() == given.is_for_servers() =>
        {
            if let (Some(keys), Some(ServerKeys { secret, .. })) = (&mut own.for_servers, &given.for_servers) {
                let is_own = |host: &Host| place.host.as_ref().map_or_else(|| host.is_this_one(), |own| own == host);
                let others: Vec<_> = own.cluster.hosts.iter().filter(|host| !is_own(host)).collect();
                if outdated::is_replaced(&keys.secret, secret, &others).await? {
                    folder.replace_secret(secret)?;
                    keys.secret.clone_from(secret);
                    eprintln!("baton: note: the cluster refuses this host's secret, so it now has the token's");
                }
            }
            if own.to_string() != given.to_string() {
                eprintln!("baton: note: this host keeps its credentials, which differ from the token's (SECURITY.md)");
            }
            own
        }
        Some(other) => return Err(folder.taken(&other.cluster)),
    };
    set_up(&folder, &token, place, set.as_deref())
}

/// A name that a topic could have, as each set has a topic of its name.
fn plain_name(name: &str) -> Result<String, String> {
    proto::topic::validate_topic(name).map(|()| name.to_owned()).map_err(|_| "want letters, digits, `-` or `_`".into())
}

fn read_token() -> anyhow::Result<String> {
    let input = std::io::stdin();
    if input.is_terminal() {
        eprintln!("Paste the token that `baton init` has printed:");
    }
    let line = input.lines().find(|line| !line.as_ref().is_ok_and(|it| it.trim().is_empty()));
    line.context("no token was given: pass the one that `baton init` has printed")?.context("the standard input")
}

fn set_up(folder: &Folder, token: &Token, Place { host, zone, .. }: Place, set: Option<&str>) -> anyhow::Result<()> {
    let zone = zone.as_deref();
    let (files, units) = match (&token.for_servers, set.zip(host.as_ref())) {
        (Some(keys), Some((set, host))) => {
            ensure!(!token.cluster.hosts.contains(host), "{host} has a replica of the first set: choose another host");
            (files::of_broker(&folder.paths, &token.cluster, keys, host, set, zone), &["mqbroker"][..])
        }
        (None, Some(_)) => bail!("--set needs the token for servers, and this is the one for proxies"),
        (Some(keys), None) => {
            let own = own_index(&token.cluster, host)?;
            (files::of_server(&folder.paths, &token.cluster, keys, own, zone), &["mqnamesrv", "mqbroker"][..])
        }
        (None, None) => {
            ensure!(zone.is_none(), "--zone is for the hosts of servers, and this is the token for proxies");
            let authority = folder.own_authority()?;
            (files::of_proxy(&folder.paths, &token.cluster, &authority, host.as_ref()), &["mqproxy"][..])
        }
    };
    let written = folder.write(token, &files)?;
    for name in &written.kept {
        eprintln!("baton: note: {name} has other settings, and stays as it is");
    }
    print_line(&folder.start(units, &written)?)
}

fn own_index(cluster: &Cluster, given: Option<Host>) -> anyhow::Result<usize> {
    let hosts = Host::list(&cluster.hosts);
    if let Some(given) = given {
        let index = cluster.hosts.iter().position(|host| *host == given);
        return index.with_context(|| format!("--host {given} is none of the cluster's hosts, {hosts}"));
    }
    let own: Vec<_> = (0..cluster.hosts.len()).filter(|index| cluster.hosts[*index].is_this_one()).collect();
    ensure!(own.len() < 2, "this host has several of the addresses {hosts}: choose one with --host");
    match own[..] {
        [index] => Ok(index),
        _ => bail!("this host has none of the addresses {hosts}: say with --host which one leads to it"),
    }
}
