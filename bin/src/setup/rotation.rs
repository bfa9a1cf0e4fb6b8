//! `baton rotate-secret`: takes all servers of the profile's cluster through the [steps](Step) to a new secret.

use super::token::random_word;
use crate::print_line;
use admin::profile::Profile;
use anyhow::{Context, ensure};
use client::{Admin, AdminOptions, Signing};
use node::access::{Secret, SecretChange, Step};
use node::tls::SecretTls;
use std::collections::BTreeSet;

pub async fn rotate_secret() -> anyhow::Result<()> {
    let profile = Profile::find(|text| eprintln!("baton: note: {text}"))?;
    let secret = profile.secret()?.context("the profile has no `secretFile`: run this on a host of the cluster")?;
    ensure!(profile.has_nameservers(None), "NAMESRV_ADDR names other nameservers than the profile: unset it");
    let servers = servers(&profile, &connect(&profile, &secret)?).await.context("the secret was not changed")?;
    let new = secret.keys().unfinished_change().map_or_else(random_word, str::to_owned);
    // From here on a second run finds the new secret, and goes on with it.
    secret.change(Step::Accept, &new)?;
    for step in [Step::Accept, Step::Use, Step::Retire] {
        let (admin, change) = (connect(&profile, &secret)?, SecretChange { step, secret: new.clone() });
        for server in &servers {
            // A server that shares the secret's file with another one may find the step there first, and then ends its
            // connections. Repeating a step changes nothing.
            let taken = match admin.succeed(server, change.request()).await {
                Err(_) => connect(&profile, &secret)?.succeed(server, change.request()).await,
                taken => taken,
            };
            taken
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
fn connect(profile: &Profile, secret: &Secret) -> anyhow::Result<Admin> {
    let credentials = Some(secret.credentials());
    Ok(Admin::new(AdminOptions {
        namesrv: profile.nameservers(None),
        broker_credentials: credentials.clone(),
        credentials,
        signing: Signing::Mutual,
        tls: Some(SecretTls::new(secret.clone())?.into()),
        ..AdminOptions::default()
    }))
}

/// Also the replicas that are down, which would otherwise be locked out.
async fn servers(profile: &Profile, admin: &Admin) -> anyhow::Result<BTreeSet<String>> {
    let mut all: BTreeSet<String> = admin.namesrv().iter().cloned().collect();
    all.extend(client::nameservers(profile.controller_addr.as_deref().unwrap_or_default()));
    let sets = admin.cluster_info().await?.broker_addr_table;
    ensure!(!sets.is_empty(), "no broker is registered yet");
    for (name, set) in sets {
        let Some(broker) = set.broker_addrs.values().next() else { continue };
        let config = admin.broker_config(broker).await?;
        let value = |key| config.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
        let controllers = value("controllerAddr=");
        all.extend([value("namesrvAddr="), controllers].into_iter().flat_map(client::nameservers));
        all.extend(set.broker_addrs.into_values());
        if !controllers.is_empty() {
            let known = admin.sync_state_data(&admin.controller_leader(controllers).await?, &[name]).await?;
            let replicas = known.replicas_info_table.into_values();
            let replicas = replicas.flat_map(|it| it.in_sync_replicas.into_iter().chain(it.not_in_sync_replicas));
            all.extend(replicas.map(|replica| replica.broker_address));
        }
    }
    Ok(all)
}
