//! Compares how many messages a second the forms accept. Forms are compared that have the same number of brokers.

use super::cluster::{Cluster, Form};
use super::{Place, Scenario};
use crate::steady_load::{self, PRODUCERS};
use crate::table::Figures;
use admin::mqbench::topic;
use client::routing::Aliases;

const TOPIC: &str = "deployments-load";

/// Each form with its number of brokers, and its name in the table.
const FORMS: [(Form, usize, &str); 5] = [
    (Form::Controllers, 3, "three brokers with controllers"),
    (Form::DLedger, 3, "DLedger group of three brokers"),
    (Form::Controllers, 2, "two brokers with controllers"),
    (Form::AsyncPair, 2, "ASYNC_MASTER and slave"),
    (Form::SyncPair, 2, "SYNC_MASTER and slave"),
];
/// The indices of a form and of the one with controllers to which it is compared.
const COMPARED: [(usize, usize, &str); 3] = [
    (1, 0, "DLedger group, share of three with controllers"),
    (3, 2, "ASYNC_MASTER, share of two with controllers"),
    (4, 2, "SYNC_MASTER, share of two with controllers"),
];

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut rates = [0.0; FORMS.len()];
    for turn in 0..FORMS.len() {
        let index = if place.round.is_multiple_of(2) { turn } else { FORMS.len() - 1 - turn };
        rates[index] = messages_per_second(place, FORMS[index].0, FORMS[index].1).await?;
    }
    for (rate, (_, _, name)) in rates.iter().zip(FORMS) {
        figures.add(Scenario::Throughput, name, "messages/s", *rate);
    }
    for (one, other, name) in COMPARED {
        figures.add(Scenario::Throughput, name, "%", rates[one] / rates[other] * 100.0);
    }
    Ok(())
}

async fn messages_per_second(place: &Place<'_>, form: Form, brokers: usize) -> anyhow::Result<f64> {
    let mut cluster = Cluster::start(place, form, brokers)?;
    cluster.whole().await?;
    topic::ensure(&cluster.admin, TOPIC, PRODUCERS).await?;
    let seen = steady_load::full_speed(&cluster.namesrv(), TOPIC, Aliases::Ignored).await?;
    // A cluster that has lost a replica meanwhile was faster than it should be.
    cluster.whole().await?;
    Ok(seen.per_second)
}
