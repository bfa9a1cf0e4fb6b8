//! Handles UPDATE_BROKER_CONFIG (25) and GET_BROKER_CONFIG (26).

use super::work::detached;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, refuse, success};
use catalog::Change;
use config::Config;
use messaging::Broker;
use node::clock::wall_ms;
use node::properties::{NotChanged, Origin, saved_for_restart, write_settings};
use node::remoting::Connection;
use proto::body::DataVersion;
use proto::code::response;
use proto::header::GetBrokerConfigResponse;
use proto::remoting::Frame;
use std::sync::Arc;

pub(super) fn get(broker: &Broker) -> HandledNow {
    let text: String = broker.replica.live().lines().iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    let version = DataVersion {
        counter: 0,
        state_version: 0,
        timestamp: broker.replica.statistics.boot_timestamp.min(wall_ms()),
    };
    let version = String::from_utf8_lossy(&proto::json::to_vec(&version)).into_owned();
    Ok(success().with_header(&GetBrokerConfigResponse { version }).with_body(text))
}

/// Changes what this broker can change while it runs, and writes all settings into the file with which it was started.
/// Baton's `mqadmin` prints the answer's body, RocketMQ's does not read it.
pub(super) fn update(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    detached(&server.configuration_tasks, change(server.clone(), command))
}

async fn change(server: Arc<Server>, command: Frame) -> HandledNow {
    let (broker, _turn) = (&server.broker, server.configuring.lock().await);
    let old = broker.replica.live().clone();
    let (new, mut settings) = old.updated(&String::from_utf8_lossy(&command.body)).map_err(|why| match why {
        NotChanged::BlackListed => refuse(response::NO_PERMISSION, why.to_string()),
        NotChanged::ReadAtStart(_) | NotChanged::Unfit(_) => refuse(response::SYSTEM_ERROR, why.to_string()),
    })?;
    settings.iter().for_each(|(key, value)| tracing::info!(key, value, "an operator has changed the configuration"));
    let (file, changes) = (new.file.clone(), follow_up(&new, &settings));
    let is_changed = |note: &String| settings.iter().any(|it| note.contains(&it.0));
    let mut notes: Vec<_> = config::disk_space::capped_levels(&new).filter(is_changed).collect();
    for (key, _) in settings.iter().filter(|it| new.origins.get(&it.0) == Some(&Origin::CommandLine)) {
        notes.push(format!("remove `{key}` from the broker's command line, which overrides its file at each start"));
    }
    if settings.extract_if(.., |it| new.is_only_announced(&it.0)).count() > 0 {
        notes.push("the broker listens as before, and Baton's nameservers tell clients the new address".to_owned());
    }
    let is_in_force = settings.iter().all(|it| Config::is_read_anew(&it.0));
    notes.extend(saved_for_restart(&settings, Config::is_read_anew));
    if settings.iter().any(|it| it.0 == "namesrvAddr") {
        server.namesrv_addr.send_replace(new.namesrv_addr.clone());
    }
    broker.replica.set_live(new);
    // A slave's registration has its permission too.
    broker.topics.register_soon();
    // The value is in force now. So nothing may keep it from the file, or make the answer say otherwise.
    if let Err(why) = broker.topics.change_locally(changes).await {
        notes.push(format!("changed, but the routes do not show it yet ({why}); repeat the command"));
    }
    let Some(file) = file.filter(|_| !settings.is_empty()) else {
        notes.push("until the broker is started again; to keep it, write it into its file".to_owned());
        return Ok(success().with_body(notes.join("; ")));
    };
    let path = file.display().to_string();
    let written = node::task::blocking(move || write_settings(&file, &settings)).await;
    match written.map_err(std::io::Error::other).and_then(|it| it) {
        Ok(()) => {}
        // A ConfigMap is read-only.
        Err(why) if is_in_force => {
            notes.push(format!("changed until the broker is started again, but not written into {path}: {why}"));
        }
        Err(why) => {
            let remark = format!("not saved for the next start, because it cannot be written into {path}: {why}");
            return Err(refuse(response::SYSTEM_ERROR, remark));
        }
    }
    Ok(success().with_body(notes.join("; ")))
}

/// What a master changes in its tables, so that the named settings have their effect. It does not matter whether they
/// differ from the old ones, because an operator repeats a command that has failed here.
fn follow_up(new: &Config, settings: &[(String, String)]) -> Vec<Change> {
    let is_named = |key: &str| settings.iter().any(|it| it.0 == key);
    let mut changes = Vec::new();
    if new.auto_create_topic_enable && is_named("autoCreateTopicEnable") {
        changes.push(Change::CreateTopic(catalog::topics::auto_create_template(new.default_topic_queue_nums)));
    }
    // Nameservers take a topic's new permission only with a new version of the table.
    if is_named("brokerPermission") {
        changes.push(Change::Adopt);
    }
    changes
}
