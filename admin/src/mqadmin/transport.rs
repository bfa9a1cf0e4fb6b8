//! How `mqadmin` and `mqbench` connect to servers. Each passes the function with which it prints a note.

use super::options::refused;
use super::tools_file;
use client::AdminOptions;
use node::tls::ClientTls;
use std::path::Path;

#[derive(Default)]
pub(crate) struct Transport {
    pub tls: Option<ClientTls>,
    /// Nameservers give the brokers' addresses, and any process may have registered there.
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
            note("the file has no `tls.client.trustCertPath`, so every certificate is accepted");
        }
        Ok(())
    }

    /// Adds the keys in `tools.yml`. The result has no nameservers.
    pub fn admin_options(self, note: fn(&str)) -> anyhow::Result<AdminOptions> {
        let tools = tools_file::read(note)?;
        anyhow::ensure!(
            !self.signs_for_brokers || tools.credentials.is_some(),
            refused("--sign-for-brokers needs accessKey and secretKey in $ROCKETMQ_HOME/conf/tools.yml")
        );
        Ok(AdminOptions {
            broker_credentials: tools.credentials.clone().filter(|_| self.signs_for_brokers),
            credentials: tools.credentials,
            signing: tools.signing,
            tls: self.tls,
            ..AdminOptions::default()
        })
    }
}
