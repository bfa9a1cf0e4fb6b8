//! Compares how long sends wait when the master is killed: with three controllers, and in a DLedger group.

use super::Place;
use crate::figures::{Round, Scenario, until};
use crate::table::Figures;
use admin::mqbench::demo;
use admin::mqbench::quick_start::{Form, Lifetime, Ports, QuickStart};
use tokio_util::sync::CancellationToken;

const FORMS: [(Form, &str); 2] = [
    (Form::Controllers, "kill -9 of the master, three controllers"),
    (Form::DLedger, "kill -9 of the master, DLedger group"),
];

pub(super) async fn measure(
    place: &Place<'_>,
    figures: &mut Figures,
    interrupt: &CancellationToken,
) -> anyhow::Result<()> {
    for (form, label) in FORMS {
        let folder = place.new_folder()?;
        let cluster = QuickStart::lay_out(folder.path(), place.programs, Ports::free()?, form)?;
        let mut processes = demo::start(&cluster, Lifetime::WithUs).await?;
        if form == Form::DLedger {
            until_another_leads(&cluster).await?;
        }
        let scenario = Scenario::KillMaster;
        let mut round = Round { scenario, label, cluster: &cluster, processes: &mut processes, figures, interrupt };
        round.run(place.round).await?;
    }
    Ok(())
}

/// Waits until the master's process does not lead the group's controllers. It gives up their leadership within some
/// seconds. If it dies before that, the others first have to elect a leader.
async fn until_another_leads(cluster: &QuickStart) -> anyhow::Result<()> {
    let (admin, broker_set) = (crate::figures::admin(cluster), cluster.form.broker_set());
    let (controllers, brokers) = (cluster.ports.controller_addresses(), cluster.ports.broker_addresses());
    let all = controllers.join(";");
    until("the master's process leads no controllers", async || {
        let leader = admin.controller_leader(&all).await.ok();
        let master = admin.master_address(broker_set).await.ok().flatten();
        let leader = controllers.iter().position(|it| Some(it) == leader.as_ref());
        let master = brokers.iter().position(|it| Some(it) == master.as_ref());
        leader.is_some() && master.is_some() && leader != master
    })
    .await
}
