//! Sets a server's console up from its configuration and the environment.

use admin::console::{Mode, Options};
use anyhow::{Context, bail};
use node::access::Secret;
use node::listener::ExtraRoutes;
use node::tls::{ClientTls, SecretTls, Settings};

pub fn of_nameserver(config: &namesrv::Config) -> anyhow::Result<ExtraRoutes> {
    routes(&config.tls, config.access.secret().map_err(anyhow::Error::msg)?, config.access.published())
}

pub fn of_broker(config: &broker::Config) -> anyhow::Result<ExtraRoutes> {
    routes(&config.tls, config.secret()?, config.access.published().chain(config.broker_ip1.clone()))
}

pub fn of_controller(config: &controller::Config) -> anyhow::Result<controller::Pages> {
    let secret = config.access.secret().map_err(anyhow::Error::msg)?;
    let names = config.access.published().chain([config.peers()?.own_address().to_owned()]);
    Ok(controller::Pages { routes: routes(&config.tls, secret, names)?, users: None })
}

fn routes(tls: &Settings, secret: Option<Secret>, names: impl Iterator<Item = String>) -> anyhow::Result<ExtraRoutes> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty());
    let mode = match variable("BATON_CONSOLE").as_ref().map(|it| it.to_string_lossy()).as_deref() {
        None | Some("full") => Mode::Full,
        Some("read-only") => Mode::ReadOnly,
        Some("overview") => Mode::Overview,
        Some(other) => bail!("BATON_CONSOLE is {other:?}: want full, read-only or overview"),
    };
    let tls = match variable("BATON_CONSOLE_TLS") {
        Some(file) => ClientTls::from_file(Some(file.as_ref())).context("BATON_CONSOLE_TLS")?,
        None => ClientTls::anonymous(tls)?,
    };
    let signs_for_any_broker = variable("BATON_CONSOLE_SIGN_FOR_BROKERS").is_some_and(|it| it == "true");
    let as_peer = secret.map(SecretTls::new).transpose()?.map(Into::into);
    Ok(admin::console::routes(Options { mode, tls, as_peer, names: names.collect(), signs_for_any_broker }))
}
