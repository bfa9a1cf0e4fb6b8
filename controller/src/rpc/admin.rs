//! Operators' requests: cleaning (1011) and configuration (1009, 1010).

use super::{Failure, Service, code_of, unexpected};
use crate::config::Config;
use crate::replicas::{CleanLiving, Outcome};
use node::atomic_file::{self, Readers};
use node::properties::{self, NotChanged, write_settings};
use proto::BrokerId;
use proto::code::response;
use proto::header::CleanBrokerDataRequest;
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;
use tracing::info;

impl Service {
    pub(super) async fn clean_broker_data(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let request: CleanBrokerDataRequest = request.header()?;
        let living =
            if request.is_clean_living_broker.unwrap_or(false) { CleanLiving::Allow } else { CleanLiving::Refuse };
        let ids =
            request.broker_controller_ids_to_clean.as_deref().filter(|it| !it.trim().is_empty()).map(ids).transpose();
        let ids = ids.map_err(|e| {
            let text =
                format!("Please set the option <brokerControllerIdsToClean> according to the format, exception: {e}");
            Failure::Text(response::CONTROLLER_INVALID_CLEAN_BROKER_METADATA, text)
        })?;
        match self.leader.clean(request.broker_name, ids, living).await? {
            Outcome::Cleaned => Ok(Frame::response(response::SUCCESS)),
            Outcome::Refused(why) => Ok(Frame::error(code_of(&why), why.to_string())),
            other => Err(unexpected(&other)),
        }
    }

    /// This controller's effective configuration, sorted.
    pub(super) fn get_config(&self) -> Frame {
        let mut told = crate::Config::clone(&self.config.load());
        told.access = told.access.in_force();
        Frame::response(response::SUCCESS).with_body(sorted(&node::properties::print(&told)))
    }

    /// Changes the settings of this controller only, as RocketMQ does. Baton's tool prints the answer's body,
    /// RocketMQ's does not read it.
    pub(super) async fn update_config(&self, request: &Frame) -> Result<Frame, Failure> {
        let refuse = |text: String| Failure::Text(response::SYSTEM_ERROR, text);
        let body = std::str::from_utf8(&request.body).map_err(|e| refuse(format!("body of request 1009: {e}")))?;
        let current = self.config.load_full();
        let kept = current.is_read_back();
        let is_changeable = |key: &str| kept || Config::is_read_anew(key);
        let updated = properties::update(&*current, body, &current.config_black_list, is_changeable);
        let (changed, settings) = updated.map_err(|why| match why {
            NotChanged::BlackListed => Failure::Text(response::NO_PERMISSION, why.to_string()),
            NotChanged::ReadAtStart(key) => {
                let where_to_keep = current.where_to_keep();
                refuse(format!("nothing was changed: `{key}` is read only at the start; {where_to_keep}"))
            }
            NotChanged::Unfit(_) => refuse(why.to_string()),
        })?;
        let (fallback_ip, dledger_brokers) = (current.fallback_ip, current.dledger_brokers);
        let changed = Config { file: current.file.clone(), fallback_ip, dledger_brokers, ..changed };
        // The next start must not fail because of the file.
        current.check_change(&changed).map_err(refuse)?;
        settings.iter().for_each(|(key, value)| info!(key, value, "updateControllerConfig"));
        let (text, path) = (sorted(&node::properties::print_with_secrets(&changed)), changed.persist_path());
        let told = match settings.iter().find(|(key, _)| !Config::is_read_anew(key)) {
            _ if !kept => format!("until the controller is started again; {}", changed.where_to_keep()),
            Some((key, _)) => format!("`{key}` takes effect when the controller is started again"),
            None => String::new(),
        };
        self.config.store(Arc::new(changed));
        if let Some(path) = path {
            let write = move || match kept {
                // The operator's own file. It may have the keys of a nameserver, too.
                true => write_settings(&path, &settings),
                false => atomic_file::replace(&path, text.as_bytes(), Readers::OwnerOnly),
            };
            let written = tokio::task::spawn_blocking(write).await;
            let written = written.map_err(std::io::Error::other).and_then(|it| it);
            written.map_err(|e| refuse(format!("changed, but not written to configStorePath: {e}")))?;
        }
        Ok(Frame::response(response::SUCCESS).with_body(told))
    }
}

fn ids(text: &str) -> Result<BTreeSet<BrokerId>, std::num::ParseIntError> {
    text.split(';').map(str::trim).filter(|it| !it.is_empty()).map(str::parse).collect()
}

fn sorted(text: &str) -> String {
    let mut lines = text.lines().collect::<Vec<_>>();
    lines.sort_unstable();
    lines.join("\n") + "\n"
}
