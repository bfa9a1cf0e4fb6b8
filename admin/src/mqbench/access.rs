//! How mqbench signs and encrypts: with the options and the profile of `mqadmin`.

use super::args::{AccessArgs, Common};
use crate::mqadmin::transport::Transport;
use crate::profile::Profile;
use client::{AdminOptions, ConsumerOptions, ProducerOptions, Signing};
use node::remoting::ClientOptions;
use node::tls::ClientTls;

/// Gives each kind of client its options. By default they neither sign nor use TLS.
#[derive(Clone, Default)]
pub(super) struct Access(AdminOptions);

fn note(text: &str) {
    eprintln!("mqbench: note: {text}");
}

impl Common {
    pub(super) fn nameservers(&self) -> anyhow::Result<Vec<String>> {
        // `Access::read` prints the notes.
        let all = Profile::find(|_| ())?.nameservers(self.namesrv.as_deref());
        if all.is_empty() { Err(client::AdminError::NoNameserver.into()) } else { Ok(all) }
    }
}

impl Access {
    pub fn read(args: &AccessArgs) -> anyhow::Result<Access> {
        let mut transport = Transport { signs_for_brokers: args.sign_for_brokers, ..Transport::default() };
        if args.tls || args.tls_config.is_some() {
            transport.use_tls(args.tls_config.as_deref(), note)?;
        }
        transport.admin_options(&Profile::find(note)?).map(Access)
    }

    pub fn tls(&self) -> Option<&ClientTls> {
        self.0.tls.as_ref()
    }

    pub fn admin(&self, namesrv: Vec<String>) -> AdminOptions {
        AdminOptions { namesrv, ..self.0.clone() }
    }

    pub fn producer(&self, namesrv: Vec<String>) -> ProducerOptions {
        let ClientOptions { credentials, signing, tls, .. } = self.remoting();
        ProducerOptions { namesrv, credentials, signing, tls, ..ProducerOptions::default() }
    }

    pub fn consumer(&self, namesrv: Vec<String>) -> ConsumerOptions {
        let ClientOptions { credentials, signing, tls, .. } = self.remoting();
        ConsumerOptions { namesrv, credentials, signing, tls, ..ConsumerOptions::default() }
    }

    /// For connections to brokers.
    pub fn remoting(&self) -> ClientOptions {
        let (credentials, signing) = (self.0.broker_credentials.clone(), self.0.broker_signing());
        ClientOptions { credentials, signing, tls: self.0.tls.clone(), ..ClientOptions::default() }
    }

    pub fn grpc(&self) -> anyhow::Result<ClientOptions> {
        let options = self.remoting();
        anyhow::ensure!(
            options.credentials.is_none() || options.signing == Signing::RocketMq,
            "gRPC has only RocketMQ's signature, which `controllerAclStrict` rules out: use a tools.yml with a user's \
             name and password, and without that line"
        );
        Ok(options)
    }
}
