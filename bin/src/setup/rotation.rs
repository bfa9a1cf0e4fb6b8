//! `baton rotate-secret`: takes all servers of the profile's cluster through the [steps](Step) to a new secret.

use super::token::random_word;
use crate::print_line;
use admin::profile::Profile;
use anyhow::{Context, bail, ensure};
use client::{Admin, AdminOptions, Signing};
use node::access::{Secret, SecretChange, Step};
use node::tls::SecretTls;
use std::collections::BTreeSet;

const UNCHANGED: &str = "the secret was not changed";

struct Servers {
    all: BTreeSet<String>,
    /// Where each change begins. It is a broker, because profiles may spell the other servers' addresses differently.
    arbiter: String,
}

pub async fn rotate_secret() -> anyhow::Result<()> {
    let profile = Profile::find(|text| eprintln!("baton: note: {text}"))?;
    let secret = profile.secret()?.context("the profile has no `secretFile`: run this on a host of the cluster")?;
    ensure!(profile.has_nameservers(None), "NAMESRV_ADDR names other nameservers than the profile: unset it");
    let connect = || connect(profile.nameservers(None), &secret);
    let Servers { all: servers, arbiter } = servers(&profile, &connect()?).await.context(UNCHANGED)?;
    let new = secret.keys().unfinished_change().map_or_else(random_word, str::to_owned);
    let take = async |step, server: &str| {
        let request = SecretChange { step, secret: new.clone() }.request();
        // A server that shares the secret's file with another one may find the step there first, and then ends its
        // connections. Repeating a step changes nothing.
        if connect()?.succeed(server, request.clone()).await.is_err() {
            connect()?.succeed(server, request).await?;
        }
        anyhow::Ok(())
    };
    take(Step::Begin, &arbiter).await.context(UNCHANGED)?;
    // From here on a second run finds the new secret, and goes on with it.
    secret.change(Step::Accept, &new)?;
    for step in [Step::Accept, Step::Use, Step::Retire] {
        for server in &servers {
            take(step, server)
                .await
                .context("the change is not finished, and the cluster works meanwhile; run this again to finish it")?;
        }
        secret.change(step, &new)?;
    }
    print_line(&format!(
        "These {} servers have a new secret, and refuse the old one: {}\n\
         Copy the secret's file to your backups: the old secret no longer opens the archive.",
        servers.len(),
        Vec::from_iter(servers).join(" ")
    ))
}

/// Each server proves the secret, and gets nothing in plain text.
pub(super) fn connect(namesrv: Vec<String>, secret: &Secret) -> anyhow::Result<Admin> {
    let credentials = Some(secret.credentials());
    Ok(Admin::new(AdminOptions {
        namesrv,
        broker_credentials: credentials.clone(),
        credentials,
        signing: Signing::Mutual,
        tls: Some(SecretTls::new(secret.clone())?.into()),
        ..AdminOptions::default()
    }))
}

/// Also the replicas that are down, which would otherwise be locked out.
async fn servers(profile: &Profile, admin: &Admin) -> anyhow::Result<Servers> {
    let mut all: BTreeSet<String> = admin.namesrv().iter().cloned().collect();
    all.extend(client::nameservers(profile.controller_addr.as_deref().unwrap_or_default()));
    let info = admin.cluster_info().await?;
    if let Some(set) = admin.absent_sets(&info).await.keys().next() {
        bail!("broker set {set} is down, and would be locked out: start it, or give it up with `retireSet --lost`");
    }
    let mut brokers = BTreeSet::new();
    for (name, set) in info.broker_addr_table {
        let Some(broker) = set.broker_addrs.values().next() else { continue };
        let config = admin.broker_config(broker).await?;
        let value = |key| config.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
        let controllers = value("controllerAddr=");
        all.extend([value("namesrvAddr="), controllers].into_iter().flat_map(client::nameservers));
        brokers.extend(set.broker_addrs.into_values());
        if !controllers.is_empty() {
            let known = admin.sync_state_data(&admin.controller_leader(controllers).await?, &[name]).await?;
            let replicas = known.replicas_info_table.into_values();
            let replicas = replicas.flat_map(|it| it.in_sync_replicas.into_iter().chain(it.not_in_sync_replicas));
            brokers.extend(replicas.map(|replica| replica.broker_address));
        }
    }
    let arbiter = brokers.first().context("no broker is registered yet")?.clone();
    all.append(&mut brokers);
    Ok(Servers { all, arbiter })
}
