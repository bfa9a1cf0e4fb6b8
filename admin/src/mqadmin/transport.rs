//! How `mqadmin` and `mqbench` connect to servers. Each passes the function with which it prints a note.

use super::options::refused;
use crate::profile::Profile;
use client::AdminOptions;
use node::tls::ClientTls;
use std::path::Path;

#[derive(Default)]
pub(crate) struct Transport {
    pub tls: Option<ClientTls>,
    /// See [`Profile::admin_options`].
    pub signs_for_brokers: bool,
    /// Whether the user sees each request on stderr.
    pub prints_requests: bool,
}

impl Transport {
    /// A file with `tls.client` keys counts more than none, in whichever order they come.
    pub fn use_tls(&mut self, file: Option<&Path>, note: fn(&str)) -> anyhow::Result<()> {
        if file.is_some() || self.tls.is_none() {
            self.tls = ClientTls::from_file(file)?;
        }
        if file.is_some() && self.tls.as_ref().is_some_and(|it| !it.checks_servers()) {
            note("the file has `tls.test.mode.enable=true`, so every certificate is accepted");
        }
        Ok(())
    }

    /// The result has no nameservers.
    pub fn admin_options(self, profile: &Profile) -> anyhow::Result<AdminOptions> {
        let options = profile.admin_options(self.tls, self.signs_for_brokers)?;
        anyhow::ensure!(
            !self.signs_for_brokers || options.credentials.is_some(),
            refused("--sign-for-brokers needs accessKey and secretKey in $ROCKETMQ_HOME/conf/tools.yml")
        );
        Ok(options)
    }
}
