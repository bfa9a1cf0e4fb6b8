//! The `key=value` lines with which a server tells its settings.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Values(pub BTreeMap<String, String>);

impl Values {
    pub fn parse(text: &str) -> Values {
        Values(text.lines().filter_map(|it| it.split_once('=')).map(|(key, it)| (key.into(), it.into())).collect())
    }

    pub fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    pub fn is_on(&self, key: &str) -> bool {
        self.text(key) == "true"
    }

    pub fn number(&self, key: &str) -> Option<f64> {
        self.text(key).parse().ok()
    }

    /// A value that is a list in JSON.
    pub fn list<T: serde::de::DeserializeOwned>(&self, key: &str) -> Vec<T> {
        serde_json::from_str(self.text(key)).unwrap_or_default()
    }

    pub fn controllers(&self) -> BTreeSet<String> {
        let list = |key| node::properties::list(self.text(key));
        match self.is_on("enableDLegerCommitLog") {
            true => list("dLegerPeers").filter_map(|it| Some(it.split_once('-')?.1.to_owned())).collect(),
            false => list("controllerAddr").filter(|_| self.is_on("enableControllerMode")).map(Into::into).collect(),
        }
    }
}
