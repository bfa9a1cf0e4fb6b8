//! RocketMQ's commands for controllers. They also work with RocketMQ's controllers.

use super::{CONTROLLER, controller, stale};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, UsageError, refused};
use crate::mqadmin::servers::sets_of;
use crate::mqadmin::table::Page;
use anyhow::{bail, ensure};
use client::Loss;
use proto::code::request;
use proto::header::{CleanBrokerDataRequest, ElectMasterRequest};
use serde_json::json;

/// [`CONTROLLER`] as RocketMQ's help writes it for some commands.
const ADDRESS: Opt = Opt { about: "The address of controller", ..CONTROLLER };

pub(super) const SYNC_STATE_SET: Command = Command {
    name: "getSyncStateSet",
    about: "Fetch syncStateSet for target brokers.",
    options: &[
        CONTROLLER,
        Opt::value("c", "clusterName", "which cluster"),
        Opt::value("b", "brokerName", "which broker to fetch"),
        Opt::value("i", "interval", "the interval(second) of get info"),
        stale::STALE,
        super::JSON,
    ],
    action: Action::of(&[request::CONTROLLER_GET_SYNC_STATE_DATA], &sync_state_set),
};

pub(super) const METADATA: Command = Command {
    name: "getControllerMetaData",
    about: "Get controller cluster's metadata.",
    options: &[CONTROLLER, super::JSON],
    action: Action::of(&[request::CONTROLLER_GET_METADATA_INFO], &metadata),
};

pub(super) const ELECT: Command = Command {
    name: "electMaster",
    about: "Re-elect the specified broker as master.",
    options: &[
        ADDRESS,
        Opt::value("b", "brokerId", "The id of the broker which requires to become master").required(),
        Opt::value("bn", "brokerName", "The broker name of the replicas that require to be manipulated").required(),
        Opt::value("c", "clusterName", "the clusterName of broker").required(),
        UNCLEAN,
    ],
    action: Action::of(&[request::CONTROLLER_ELECT_MASTER], &elect_master),
};

const UNCLEAN: Opt = Opt::flag(
    "u",
    "unclean",
    "Baton: also if the broker may lack messages; over a live member only with enableElectUncleanMaster",
);

pub(super) const CLEAN: Command = Command {
    name: "cleanBrokerMetadata",
    about: "Clean metadata of broker on controller.",
    options: &[
        ADDRESS,
        Opt::value(
            "b",
            "brokerControllerIdsToClean",
            "The brokerController id list which requires to clean metadata. eg: 1;2;3, means that clean broker-1, \
             broker-2 and broker-3",
        ),
        Opt::value("bn", "brokerName", "The broker name of the replicas that require to be manipulated").required(),
        Opt::value("c", "clusterName", "The clusterName of broker"),
        Opt::flag("l", "cleanLivingBroker", "Whether clean up living brokers,default value is false"),
    ],
    action: Action::of(&[request::CLEAN_BROKER_DATA], &clean),
};

async fn sync_state_set(context: &Context, given: &Given) -> anyhow::Result<()> {
    let names: Vec<String> = match (given.get("b"), given.get("c")) {
        (Some(set), _) => vec![set.to_owned()],
        (None, Some(cluster)) => {
            let info = context.admin.cluster_info().await?;
            sets_of(&info, cluster)?.iter().map(|it| it.broker_name.clone()).collect()
        }
        (None, None) => bail!(UsageError::MissingRequired(vec!["b or c".to_owned()])),
    };
    let (answer, asked) = if given.has("s") {
        let request = proto::remoting::Frame::request(request::CONTROLLER_GET_SYNC_STATE_DATA)
            .with_body(proto::json::to_vec(&names));
        (proto::json::from_slice(&stale::ask(context, given, request).await?.body)?, given.required("a").to_owned())
    } else {
        let leader = context.admin.controller_leader(given.required("a")).await?;
        (context.admin.sync_state_data(&leader, &names).await?, leader)
    };
    for (name, info) in &answer.replicas_info_table {
        let record = json!({ "brokerName": name, "replicas": info });
        context.show(Page::of(controller::sync_state_set(name, info), &record))?;
    }
    let unknown: Vec<&str> =
        names.iter().filter(|it| !answer.replicas_info_table.contains_key(*it)).map(String::as_str).collect();
    if !unknown.is_empty() {
        bail!(
            "controller {asked} knows no broker set {}; names are case-sensitive, see `mqadmin clusterList`. Brokers \
             with fixed roles have no controllers",
            unknown.join(", ")
        );
    }
    Ok(())
}

async fn metadata(context: &Context, given: &Given) -> anyhow::Result<()> {
    let mut failures = Vec::new();
    for address in client::nameservers(given.required("a")) {
        match context.admin.controller_metadata(&address).await {
            Ok(it) => {
                let record = json!({
                    "group": it.group,
                    "leaderId": it.controller_leader_id,
                    "leaderAddress": it.controller_leader_address,
                    "peers": it.peers,
                });
                return context.show(Page::of(controller::metadata(&it), &record));
            }
            Err(error) => failures.push(error.to_string()),
        }
    }
    bail!("no controller answered: {}", failures.join("; "))
}

async fn elect_master(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (cluster, set) = (given.required("c"), given.required("bn"));
    let election = ElectMasterRequest {
        cluster_name: Some(cluster.to_owned()),
        broker_name: set.to_owned(),
        broker_id: given.parse("b", super::REPLICA)?,
        designate_elect: Some(true),
        invoke_time: Some(node::clock::wall_ms()),
        promised_epoch: None,
        boot_id: None,
    };
    let leader = context.admin.controller_leader(given.required("a")).await?;
    let loss = if given.has("u") { Loss::Accepted } else { Loss::Refused };
    let elected = context.admin.elect_master(&leader, &election, loss).await?;
    context.show(controller::elected(cluster, set, &elected.header, elected.body.broker_member_group.as_ref()))
}

async fn clean(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (set, living) = (given.required("bn"), given.has("l"));
    let (cluster, ids) = (given.get("c").filter(|it| !it.is_empty()), given.get("b"));
    let which = "cleanLivingBroker option is false, clusterName option can not be empty: give -c, or -l";
    ensure!(living || cluster.is_some(), refused(which));
    if let Some(wrong) = ids.into_iter().flat_map(|it| it.split(';')).find(|it| it.trim().parse::<i64>().is_err()) {
        let want = "numbers with `;` between them, as in 1;2;3";
        bail!(UsageError::IllTyped { option: "b", value: wrong.to_owned(), want });
    }
    let what = CleanBrokerDataRequest {
        cluster_name: cluster.map(str::to_owned),
        broker_name: set.to_owned(),
        broker_controller_ids_to_clean: ids.map(str::to_owned),
        is_clean_living_broker: Some(living),
        invoke_time: Some(node::clock::wall_ms()),
    };
    let leader = context.admin.controller_leader(given.required("a")).await?;
    context.admin.clean_broker_data(&leader, &what).await?;
    // RocketMQ has this blank before the end of the line.
    context.show(format!("clear broker {set} metadata from controller success! \n"))
}
