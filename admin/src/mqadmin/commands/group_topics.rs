//! Declares groups for topics, so that the brokers keep the messages for them before their first consumers come.

use crate::mqadmin::Context;
use crate::mqadmin::options::Given;
use crate::mqadmin::servers::{Found, Server, Servers};
use proto::body::SubscriptionGroupConfig;
use proto::topic::{group_of, is_system_group, is_system_topic, validate_group, validate_topic};

/// Declares each group among `resources` for each topic among them, and creates it if need be. Patterns name neither.
pub(super) async fn declare(context: &Context, given: &Given, resources: &[String]) -> anyhow::Result<()> {
    let is_topic = |name: &&str| validate_topic(name).is_ok() && !is_system_topic(name) && group_of(name).is_none();
    let topics: Vec<&str> = named(resources, "Topic").filter(is_topic).collect();
    for group in named(resources, "Group").filter(|name| validate_group(name).is_ok() && !is_system_group(name)) {
        let put = async |Server { address, .. }: &Server| {
            let new = || SubscriptionGroupConfig { group_name: group.to_owned(), ..Default::default() };
            let mut config = context.admin.group_config(address, group).await?.unwrap_or_else(new);
            // A request has only the changes of attributes.
            config.attributes.clear();
            config.topics.get_or_insert_default().extend(topics.iter().map(|topic| ((*topic).to_owned(), 0)));
            context.admin.create_group(address, &config).await?;
            Ok(String::new())
        };
        Servers::Masters.find(context, given).await?.each(put).await?.result()?;
        for topic in &topics {
            let undo = format!("mqadmin deleteConsumerOffset -g {group} -t {topic}");
            context.show(format!("group {group} is owed the messages of {topic}; if it never reads them: {undo}\n"))?;
        }
    }
    Ok(())
}

fn named<'a>(resources: &'a [String], kind: &'a str) -> impl Iterator<Item = &'a str> {
    let parts = resources.iter().filter_map(|resource| resource.split_once(':'));
    parts.filter(move |(given, _)| given.eq_ignore_ascii_case(kind)).map(|(_, name)| name)
}

pub(super) async fn is_declared(context: &Context, masters: &Found, group: &str, topic: &str) -> anyhow::Result<bool> {
    for Server { address, .. } in &masters.servers {
        let topics = context.admin.group_config(address, group).await?.and_then(|config| config.topics);
        if topics.is_some_and(|topics| topics.contains_key(topic)) {
            return Ok(true);
        }
    }
    Ok(false)
}
