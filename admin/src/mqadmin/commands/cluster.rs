//! `clusterList`: all brokers, with what each says about itself.

use super::cluster_list;
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Outcome, sets_of};
use crate::mqadmin::table::Page;
use anyhow::bail;
use futures_util::future::join_all;
use proto::code::request;

pub(super) const LIST: Command = Command {
    name: "clusterList",
    about: "List cluster infos.",
    options: &[
        Opt::flag("m", "moreStats", "Print more stats"),
        Opt::value("i", "interval", "specify intervals numbers, it is in seconds"),
        Opt::value("c", "clusterName", "which cluster"),
        super::JSON,
    ],
    action: Action::of(&[request::GET_BROKER_CLUSTER_INFO, request::GET_BROKER_RUNTIME_INFO], &list),
};

async fn list(context: &Context, given: &Given) -> anyhow::Result<()> {
    let info = context.admin.cluster_info().await?;
    if let Some(cluster) = given.get("c") {
        sets_of(&info, cluster)?;
    }
    let mut rows = cluster_list::rows(&info, given.get("c"));
    let answers = join_all(rows.iter().map(|it| context.admin.broker_runtime_info(&it.address))).await;
    let mut outcome = Outcome::default();
    for (row, answer) in rows.iter_mut().zip(answers) {
        row.runtime = outcome.add(&row.address, answer);
    }
    let text = match given.has("m") {
        true => cluster_list::totals_table(&rows),
        false => cluster_list::table(&rows, node::clock::wall_ms()),
    };
    let data = rows.iter().filter_map(|it| serde_json::to_value(it).ok()).collect();
    context.show(Page { text, data })?;
    match (outcome.done.is_empty(), outcome.failed.is_empty()) {
        (true, true) => bail!("no broker is registered with the nameserver: the brokers' logs say why"),
        (_, true) => Ok(()),
        (true, _) => bail!("brokers that did not answer have empty cells: {}", outcome.failed.join("; ")),
        _ => outcome.result(),
    }
}
