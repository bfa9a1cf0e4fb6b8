//! Keeps a server from starting that would cut off its clients: RocketMQ and earlier releases serve everybody.

use super::Settings;
use crate::listener::is_of_this_host;
use std::net::SocketAddr;
use std::path::Path;

const STEP: &str = "Add `trustedNetworks=0.0.0.0/0` to serve everybody, as RocketMQ and earlier releases do, or name \
                    the networks of your servers and clients there; `trustedNetworks=127.0.0.1` trusts no other host. \
                    `baton init` sets up a new cluster (docs/SECURITY.md)";

impl Settings {
    /// Fails if these settings do not say who gets in, although other hosts are likely to call: the server has
    /// `older_data`, or one of the `named` servers is elsewhere.
    pub async fn check_start(
        &self,
        listening: SocketAddr,
        named: impl IntoIterator<Item = String>,
        older_data: Option<&Path>,
    ) -> anyhow::Result<()> {
        if listening.ip().is_loopback() || !self.trusted_networks.is_empty() || !self.secret_file.is_empty() {
            return Ok(());
        }
        let refusal = |sign: String| {
            anyhow::anyhow!("`trustedNetworks` is missing: {sign}, and would refuse the clients on other hosts. {STEP}")
        };
        if let Some(folder) = older_data {
            return Err(refusal(format!("this server has older data in {}", folder.display())));
        }
        for address in named {
            // A name that cannot be resolved yet is not this host's.
            let found = crate::resolver::resolve(&address).await.unwrap_or_default();
            if !found.into_iter().any(is_of_this_host) {
                return Err(refusal(format!("this server names {address}")));
            }
        }
        tracing::info!("other hosts need a user, the secret, or a place in `trustedNetworks`");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_server_that_others_may_rely_on_has_to_say_who_gets_in() {
        let (everywhere, loopback) = ("0.0.0.0:1".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        let (here, elsewhere) = (|| ["127.0.0.1:9876".to_owned()], || ["192.0.2.1:9876".to_owned()]);
        let (silent, old) = (Settings::default(), Some(Path::new("store")));
        silent.check_start(everywhere, here(), None).await.unwrap();
        silent.check_start(loopback, elsewhere(), old).await.unwrap();
        for (named, data, sign) in [(here(), old, "older data in store"), (elsewhere(), None, "names 192.0.2.1")] {
            let why = silent.check_start(everywhere, named, data).await.unwrap_err().to_string();
            assert!(why.contains(sign) && why.contains("`trustedNetworks=0.0.0.0/0`"), "{why}");
        }
        let trusting = Settings { trusted_networks: "127.0.0.1".into(), ..Settings::default() };
        trusting.check_start(everywhere, elsewhere(), old).await.unwrap();
    }
}
