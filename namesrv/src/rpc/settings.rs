//! Reads and changes the nameserver's own settings over the network (318, 319).

use super::{Answer, Content, Nameserver, Save, success};
use crate::Config;
use node::properties::{NotChanged, saved_for_restart};
use proto::code::response;
use proto::remoting::Frame;

impl Nameserver {
    pub(super) fn update_config(&mut self, request: &Frame) -> Answer {
        let (config, changes) = match self.config.updated(&String::from_utf8_lossy(&request.body)) {
            Ok(it) => it,
            Err(e @ NotChanged::BlackListed) => return Frame::error(response::NO_PERMISSION, e.to_string()).into(),
            Err(e) => return Frame::error(response::SYSTEM_ERROR, e.to_string()).into(),
        };
        for (key, value) in &changes {
            tracing::info!(key, value, "an operator has changed the configuration");
        }
        let told = saved_for_restart(&changes, Config::is_read_anew).unwrap_or_default();
        self.config = config;
        self.changed.extend(changes);
        self.settings_revision += 1;
        Answer { command: success().with_body(told), save: Some(self.saved_config()) }
    }

    /// As RocketMQ, the nameserver keeps changes in the file with which it was started. Without one it writes a file
    /// for the operator to read.
    fn saved_config(&self) -> Save {
        match &self.config.file {
            // All changes since the start, because only the newest of several waiting ones is written.
            Some(file) => {
                let settings = self.changed.clone().into_iter().collect();
                Save { path: file.clone(), content: Content::Settings(settings) }
            }
            None => {
                let text = sorted(&node::properties::print_with_secrets(&self.config));
                Save { path: self.config.store_path(), content: Content::Whole(text.into_bytes()) }
            }
        }
    }

    pub(super) fn get_config(&self) -> Frame {
        let told = crate::Config { access: self.config.access.clone().in_force(), ..self.config.clone() };
        node::tls::with_expiry(success().with_body(sorted(&node::properties::print(&told))))
    }
}

/// Sorts `key=value` lines by key, as Java does.
fn sorted(text: &str) -> String {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines.iter().flat_map(|line| [line, "\n"]).collect()
}
