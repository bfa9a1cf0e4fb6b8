//! Measures the memory that a broker needs for an idle gRPC client.

use super::Scenario;
use super::broker::Broker;
use crate::rounds::Place;
use crate::table::Figures;
use anyhow::Context;
use node::remoting::ClientOptions;
use node::tls::{Settings, Tls};
use proto::grpc::v2::settings::PubSub;
use proto::grpc::v2::telemetry_command::Command;
use proto::grpc::v2::{self, Resource};

const CLIENTS: usize = 2_000;

/// Each client is a producer with a connection and a Telemetry stream, as those of the SDKs are.
pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    node::listener::raise_file_limit();
    let publishing = v2::Publishing { topics: vec![Resource::named("features-idle")], ..Default::default() };
    let settings = v2::Settings { pub_sub: Some(PubSub::Publishing(publishing)), ..Default::default() };
    let settings = v2::TelemetryCommand { status: None, command: Some(Command::Settings(settings.into())) };
    let unchecked = node::properties::parse::<Settings>("", "tls.enable=true\ntls.test.mode.enable=true")?.config;
    for (name, folder, tls) in [("memory of one", "plain", None), ("with TLS", "tls", Tls::new(&unchecked)?.client)] {
        let broker = Broker::start(place, folder, &["tls.test.mode.enable=true"], ClientOptions::default()).await?;
        let (before, options, mut open) =
            (broker.idle_mib().await?, ClientOptions { tls, ..Default::default() }, Vec::new());
        for number in 0..CLIENTS {
            let client =
                node::grpc::Client::connect(&broker.clients.address, &format!("idle-{number}"), &options).await?;
            let mut telemetry = client.open("Telemetry").await?;
            telemetry.write(&settings)?;
            telemetry.read::<v2::TelemetryCommand>().await?.context("the broker has not answered the settings")?;
            open.push((client, telemetry));
        }
        figures.add(Scenario::Grpc, name, "KiB", (broker.idle_mib().await? - before) * 1024.0 / CLIENTS as f64);
    }
    Ok(())
}
