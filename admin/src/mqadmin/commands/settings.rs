//! The settings of brokers, nameservers and controllers, and the key-value settings that nameservers keep for clients.

use super::passwords;
use super::values::Values;
use crate::mqadmin::command::{Action, Change, Command, request as fields};
use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::servers::{Server, Servers};
use crate::mqadmin::table::Page;
use crate::mqadmin::{Context, note};
use anyhow::ensure;
use client::{Admin, AdminOptions};
use futures_util::future::join_all;
use node::properties::is_secret;
use proto::code::request;
use proto::header::{DeleteKvConfigRequest, PutKvConfigRequest, WritePermOfBrokerRequest};
use proto::remoting::Frame;
use serde_json::{Map, Value, json};

const CONTROLLERS: Opt =
    Opt { about: "Controller address list, eg: 192.168.0.1:9878;192.168.0.2:9878", ..super::CONTROLLER };

pub(super) const GET_OF_BROKERS: Command = Command {
    name: "getBrokerConfig",
    about: "Get broker config by cluster or special broker.",
    options: &[
        Opt::value("b", "brokerAddr", "get which broker").one_of_group(),
        Opt::value("c", "clusterName", "get which cluster").one_of_group(),
        passwords::SHOW,
        super::JSON,
    ],
    action: Action::of(&[request::GET_BROKER_CONFIG], &async |context, given| {
        let page = async |server: &Server| {
            let settings = context.admin.broker_config(&server.address).await?;
            Ok(page(given, &title(given, server), &server.address, &settings).and("\n".to_owned().into()))
        };
        Servers::Replicas.find(context, given).await?.show(context, page).await
    }),
};

pub(super) const GET_OF_NAMESERVERS: Command = Command {
    name: "getNamesrvConfig",
    about: "Get configs of name server.",
    options: &[passwords::SHOW, super::JSON],
    action: Action::of(&[request::GET_NAMESRV_CONFIG], &async |context, given| {
        let page = async |Server { address, .. }: &Server| {
            let answer = context.admin.succeed(address, Frame::request(request::GET_NAMESRV_CONFIG)).await?;
            Ok(page(given, address, address, &String::from_utf8_lossy(&answer.body)))
        };
        Servers::Nameservers.find(context, given).await?.show(context, page).await
    }),
};

pub(super) const GET_OF_CONTROLLERS: Command = Command {
    name: "getControllerConfig",
    about: "Get controller config.",
    options: &[CONTROLLERS, passwords::SHOW, super::JSON],
    action: Action::of(&[request::GET_CONTROLLER_CONFIG], &async |context, given| {
        let page = async |Server { address, .. }: &Server| {
            Ok(page(given, address, address, &context.admin.controller_config(address).await?))
        };
        Servers::Controllers.find(context, given).await?.show(context, page).await
    }),
};

pub(super) const UPDATE_OF_BROKERS: Command = Command {
    name: "updateBrokerConfig",
    about: "Update broker's config.",
    options: &[
        Opt::value("b", "brokerAddr", "update which broker"),
        Opt::value("c", "clusterName", "update which cluster"),
        Opt::boolean("a", "updateAllBroker", "update all brokers include slave"),
        Opt::value("k", "key", "config key").required(),
        Opt::value("v", "value", "config value").required(),
    ],
    action: Action::of(
        &[
            request::UPDATE_BROKER_CONFIG,
            request::GET_BROKER_HA_STATUS,
            request::GET_BROKER_CONFIG,
            request::CONTROLLER_GET_SYNC_STATE_DATA,
        ],
        &update_brokers,
    ),
};

pub(super) const UPDATE_OF_NAMESERVERS: Command = Command {
    name: "updateNamesrvConfig",
    about: "Update configs of name server.",
    options: &[Opt::value("k", "key", "config key").required(), Opt::value("v", "value", "config value").required()],
    action: Action::Change(Change {
        on: Servers::Nameservers,
        code: request::UPDATE_NAMESRV_CONFIG,
        request: property,
        done: |_, _| String::new(),
        summary: |given, done| changed("name server", given, done),
    }),
};

pub(super) const UPDATE_OF_CONTROLLERS: Command = Command {
    name: "updateControllerConfig",
    about: "Update controller config.",
    options: &[
        CONTROLLERS,
        Opt::value("k", "key", "config key").required(),
        Opt::value("v", "value", "config value").required(),
    ],
    action: Action::Change(Change {
        on: Servers::Controllers,
        code: request::UPDATE_CONTROLLER_CONFIG,
        request: property,
        done: |_, _| String::new(),
        summary: |given, done| changed("controller", given, done),
    }),
};

pub(super) const PUT_KEY: Command = Command {
    name: "updateKvConfig",
    about: "Create or update KV config.",
    options: &[
        Opt::value("s", "namespace", "set the namespace").required(),
        Opt::value("k", "key", "set the key name").required(),
        Opt::value("v", "value", "set the key value").required(),
    ],
    action: Action::Change(Change {
        on: Servers::Nameservers,
        code: request::PUT_KV_CONFIG,
        request: |given| {
            let [namespace, key, value] = ["s", "k", "v"].map(|it| given.get(it).map(str::to_owned));
            Ok(fields().with_header(&PutKvConfigRequest { namespace, key, value }))
        },
        done: |_, _| String::new(),
        summary: |_, _| "create or update kv config to namespace success.\n".to_owned(),
    }),
};

pub(super) const DELETE_KEY: Command = Command {
    name: "deleteKvConfig",
    about: "Delete KV config.",
    options: &[
        Opt::value("s", "namespace", "set the namespace").required(),
        Opt::value("k", "key", "set the key name").required(),
    ],
    action: Action::Change(Change {
        on: Servers::Nameservers,
        code: request::DELETE_KV_CONFIG,
        request: |given| {
            let [namespace, key] = ["s", "k"].map(|it| given.get(it).map(str::to_owned));
            Ok(fields().with_header(&DeleteKvConfigRequest { namespace, key }))
        },
        done: |_, _| String::new(),
        summary: |_, _| "delete kv config from namespace success.\n".to_owned(),
    }),
};

pub(super) const WIPE_WRITE_PERM: Command = Command {
    name: "wipeWritePerm",
    about: "Wipe write perm of broker in all name server you defined in the -n param.",
    options: &[Opt::value("b", "brokerName", "broker name").required()],
    action: Action::of(&[request::WIPE_WRITE_PERM_OF_BROKER], &wipe_write_perm),
};

pub(super) const ADD_WRITE_PERM: Command = Command {
    name: "addWritePerm",
    about: "Add write perm of broker in all name server you defined in the -n param.",
    options: &[Opt::value("b", "brokerName", "broker name").required()],
    action: Action::of(&[request::ADD_WRITE_PERM_OF_BROKER], &async |context, given| {
        write_perm(context, given, request::ADD_WRITE_PERM_OF_BROKER, "add").await?;
        super::retire_set::end_retiring(context, given.required("b")).await
    }),
};

/// RocketMQ's tool leaves out the slaves unless `-a` is `true`. After a failover one of them leads with the old value.
async fn update_brokers(context: &Context, given: &Given) -> anyhow::Result<()> {
    let change = Change {
        on: Servers::ReplicasUnless("a"),
        code: request::UPDATE_BROKER_CONFIG,
        request: property,
        done: |_, address| format!("update broker config success, {address}\n"),
        summary: |_, _| String::new(),
    };
    let key = given.required("k");
    let is_address = ["brokerIP1", "brokerIP2", "brokerAddressByNetwork"].contains(&key);
    anyhow::ensure!(
        given.has("b") || !is_address,
        "each broker has a {key} of its own: name one with -b instead of -c"
    );
    change.run(context, given).await?;
    if let Some(address) = given.get("b").filter(|_| given.boolean("a") != Some(false) && !is_address)
        && context.admin.ha_status(address).await.is_ok_and(|it| !it.master || !it.ha_connection_info.is_empty())
    {
        note(&format!("the other replicas of this broker set keep their {key}; -c CLUSTER instead of -b changes all"));
    }
    if !given.has("b") && given.boolean("a") != Some(false) {
        note_replicas_that_are_down(context, given, &format!("keeps its {}", given.required("k"))).await;
    }
    Ok(())
}

/// Names the replicas that a command for the whole cluster has not reached. `effect` says what that means for each.
pub(super) async fn note_replicas_that_are_down(context: &Context, given: &Given, effect: &str) {
    let running = match Servers::Replicas.find(context, given).await {
        Ok(found) => found.servers,
        Err(why) => return note(&format!("a replica that is down {effect}; cannot look for one: {why}")),
    };
    let sets: Vec<&[Server]> = running.chunk_by(|one, other| one.broker_set == other.broker_set).collect();
    for (set, down) in sets.iter().zip(join_all(sets.iter().map(|it| replicas_that_are_down(context, it))).await) {
        let set = &set[0].broker_set;
        match down.map(|it| it.join(", ")) {
            Ok(down) if down.is_empty() => {}
            Ok(down) => note(&format!("{down} of {set} is down and {effect}; repeat this when it is back")),
            Err(why) => note(&format!("a replica of {set} that is down {effect}; cannot look for one: {why}")),
        }
    }
}

/// The addresses of a set's other replicas. Nameservers forget these, so only a set with controllers has any.
async fn replicas_that_are_down(context: &Context, running: &[Server]) -> anyhow::Result<Vec<String>> {
    let Server { address, broker_set, .. } = &running[0];
    let config = context.admin.broker_config(address).await?;
    let controllers = Vec::from_iter(Values::parse(&config).controllers()).join(";");
    if controllers.is_empty() {
        return Ok(Vec::new());
    }
    // A broker names these controllers, so they get signatures only if brokers do.
    let admin = match context.credentials {
        Some(_) => context.admin.clone(),
        None => Admin::new(AdminOptions { tls: context.tls.clone(), ..AdminOptions::default() }),
    };
    let leader = admin.controller_leader(&controllers).await?;
    let sets = admin.sync_state_data(&leader, std::slice::from_ref(broker_set)).await?.replicas_info_table;
    let all = sets.into_values().flat_map(|it| it.in_sync_replicas.into_iter().chain(it.not_in_sync_replicas));
    let (reached, others): (Vec<_>, Vec<_>) =
        all.partition(|it| running.iter().any(|s| s.address == it.broker_address));
    // With `brokerAddressByNetwork` this host knows the replicas by other addresses than the controllers do.
    Ok(others.into_iter().filter(|it| !it.alive || !reached.is_empty()).map(|it| it.broker_address).collect())
}

async fn wipe_write_perm(context: &Context, given: &Given) -> anyhow::Result<()> {
    write_perm(context, given, request::WIPE_WRITE_PERM_OF_BROKER, "wipe").await?;
    note(
        "Baton's nameservers keep this until addWritePerm. RocketMQ's forget it when the broker registers a change: \
         there run `mqadmin updateBrokerConfig -b HOST:PORT -k brokerPermission -v 4` for each replica",
    );
    Ok(())
}

pub(super) async fn write_perm(context: &Context, given: &Given, code: i32, verb: &str) -> anyhow::Result<()> {
    let set = given.required("b");
    let request = Frame::request(code).with_header(&WritePermOfBrokerRequest { broker_name: set.to_owned() });
    let change = async |Server { address, .. }: &Server| {
        let answer = context.admin.succeed(address, request.clone()).await?;
        // The answers to both requests have one field, the number of topics.
        let topics = answer.ext.get(&format!("{verb}TopicCount")).unwrap_or("0");
        ensure!(topics != "0", "{address}: no topic of broker set {set} is known here; see `mqadmin clusterList`");
        if let Some(remark) = &answer.remark {
            note(&format!("{address}: {remark}"));
        }
        Ok(format!("{verb} write perm of broker[{set}] in name server[{address}] OK, {topics}\n"))
    };
    Servers::Nameservers.find(context, given).await?.each(change).await?.result()
}

fn title(given: &Given, server: &Server) -> String {
    match &server.master {
        Some(master) => format!("My Master: {master}=====Slave: {}", server.address),
        None if given.has("b") => server.address.clone(),
        None => format!("Master: {}", server.address),
    }
}

/// Shows `key=value` lines. Java prints the keys in the order of its hash table, Baton in the order of the answer.
fn page(given: &Given, title: &str, address: &str, properties: &str) -> Page {
    // RocketMQ's servers tell their secrets.
    let shown = |(key, value)| (key, if is_secret(key) { passwords::shown(given, value) } else { value });
    let pairs = || properties.lines().filter_map(|it| it.split_once('=')).map(shown);
    let rows: String = pairs().map(|(key, value)| format!("{key:<50}=  {value}\n")).collect();
    let config: Map<String, Value> = pairs().map(|(key, value)| (key.to_owned(), value.into())).collect();
    Page::of(format!("============{title}============\n{rows}"), &json!({ "address": address, "config": config }))
}

/// Returns the line with `-k` and `-v`. Text that would be more than one key is refused.
fn property(given: &Given) -> anyhow::Result<Frame> {
    let (key, value) = (given.required("k"), given.required("v"));
    ensure!(!key.is_empty() && !key.contains('='), refused(format!("option -k: `{key}` is no key")));
    let is_line = ![key, value].iter().any(|it| it.contains(['\n', '\r']));
    ensure!(is_line, refused("a key and its value are one line"));
    Ok(fields().with_body(format!("{key}={value}\n")))
}

fn changed(servers: &str, given: &Given, done: &[String]) -> String {
    let (key, value) = (given.required("k"), given.required("v"));
    let value = if is_secret(key) { passwords::shown(given, value) } else { value };
    format!("update {servers} config success![{}]\n{key} : {value}\n", done.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqadmin::options::parse;
    use expect_test::expect;

    #[test]
    fn a_configuration_is_a_table_with_a_title() {
        let page = page(&Given::default(), "h:9878", "h:9878", "controllerType=DLedger\npeers=n0-a=b\n");
        expect![[r"
            ============h:9878============
            controllerType                                    =  DLedger
            peers                                             =  n0-a=b
        "]]
        .assert_eq(&page.text);
        let json = r#"{"address":"h:9878","config":{"controllerType":"DLedger","peers":"n0-a=b"}}"#;
        assert_eq!(page.data[0].to_string(), json);
    }

    #[test]
    fn a_secret_is_printed_only_on_demand() {
        let printed = |option: &str| {
            let given = parse(GET_OF_NAMESERVERS.options, &[option.to_owned()]).expect("options");
            let page = page(&given, "h:1", "h:1", "initAuthenticationUser=hush\n");
            (page.text.contains("hush"), page.data[0].to_string().contains("hush"))
        };
        assert_eq!(["", "--showPassword"].map(printed), [(false, false), (true, true)]);
    }

    #[test]
    fn one_key_at_a_time_is_changed() {
        let line = |key: &str, value: &str| {
            let args = ["-b", "a:1", "-k", key, "-v", value].map(str::to_owned);
            property(&parse(UPDATE_OF_BROKERS.options, &args).expect("options")).map(|it| it.body)
        };
        assert_eq!(line("a", "b=c").unwrap(), "a=b=c\n");
        for (key, value) in [("", "x"), ("a=b", "x"), ("a", "x\nb=y"), ("a\rb", "x")] {
            assert!(line(key, value).is_err(), "{key:?} {value:?}");
        }
    }
}
